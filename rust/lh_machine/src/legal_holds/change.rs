//! Executes ChangeLegalHold: places a hold on a case, or lifts one (07/E-8170, E-8172).

use super::{HOLDS_ID, held_history, id_below, root_of};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    admin::{LegalHold, legal_hold::Action},
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal::{ChangeLegalHold, ChildRun, LegalHolds},
    key,
    limits::run_start,
    run::{TreeRecord, encoding::tree_record::new_auxiliary, related_runs::Children, waits::early_events},
    signatures::ledger,
    version::LEGAL_HOLDS,
};

/// Maximum number of holds in force on one case, and of the lifted ones that its root remembers.
const HOLDS_MAX: usize = 100;

impl CommandBehavior for ChangeLegalHold {
    /// A full disk admits it like the deletions that it prevents.
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("ChangeLegalHold", AdmissionClass::Removal)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        vec![key::run(tenant, &root_of(&self.root_id)), holds_key(self, tenant), ledger::key(tenant, &self.root_id)]
    }

    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        if MachineVersion::from_stamp(stamp).is_before(LEGAL_HOLDS) {
            return Err(empty_command());
        }
        let record_key = holds_key(self, tenant);
        let mut holds = match state.record(&record_key).map(|record| &record.kind) {
            Some(TreeRecord::LegalHolds(holds)) => (**holds).clone(),
            _ => LegalHolds::default(),
        };
        let action = Action { principal: self.principal.clone(), reason: self.reason.clone(), time_ms: stamp.now_ms };
        match self.lifted_number {
            Some(number) => lift(state, (tenant, &self.root_id), &mut holds, number, action),
            None => place(state, (tenant, &self.root_id), &mut holds, action)?,
        }
        let mut record = state.take_auxiliary(&record_key).unwrap_or_else(|| {
            Box::new(new_auxiliary(tenant, &id_below(&self.root_id, HOLDS_ID.to_owned()), Children::new()))
        });
        record.kind = TreeRecord::LegalHolds(Box::new(holds));
        held_history::settle(state, stamp, record, effects);
        ledger::review(state, stamp, tenant, &self.root_id, effects);
        Ok(Reply::Done)
    }
}

fn holds_key(command: &ChangeLegalHold, tenant: &str) -> Vec<u8> {
    key::run(tenant, &id_below(&command.root_id, HOLDS_ID.to_owned()))
}

fn place(
    state: &mut State,
    (tenant, root): (&str, &str),
    holds: &mut LegalHolds,
    action: Action,
) -> Result<(), Rejection> {
    if holds.in_force.iter().flat_map(|hold| &hold.placed).any(|placed| placed.reason == action.reason) {
        return Ok(());
    }
    let refused = |text: String| Err(Rejection::new(RejectionCode::FailedPrecondition, text));
    let root_key = key::run(tenant, &root_of(root));
    let run = state.run(&root_key);
    if run.is_some_and(|run| run_start::is_undecided(run) || run.is_being_deleted() && run.history.renewal.is_none()) {
        return refused(format!("WfRun {root} is about to change: try again."));
    }
    if !ledger::is_tree_stored(state, tenant, root) && state.record(&ledger::key(tenant, root)).is_none() {
        return Err(Rejection::new(RejectionCode::NotFound, format!("Couldn't find WfRun {root}.")));
    }
    if holds.in_force.len() >= HOLDS_MAX {
        return refused(format!("The case {root} has {HOLDS_MAX} holds, which is the maximum."));
    }
    let known = run.iter().flat_map(|run| &run.history.lifted_holds).chain(&holds.in_force);
    let hold = LegalHold {
        wf_run_id: Some(root_of(root)),
        number: known.map(|hold| hold.number).max().unwrap_or(0) + 1,
        wf_spec_name: run.map(|run| run.spec.id.name.clone()).unwrap_or_default(),
        placed: Some(action),
        lifted: None,
    };
    holds.in_force.push(hold);
    // `is_deleted` keeps other code from treating the mark as a child run that exists.
    let mark = ChildRun {
        id: HOLDS_ID.to_owned(),
        is_deleted: true,
        next_held_item: holds.expired_before,
        ..Default::default()
    };
    early_events::change_any_children(state, &root_key, |children| {
        children.entry(HOLDS_ID.to_owned()).or_insert(mark);
    });
    Ok(())
}

/// Lifts the hold with this number. It need not be in force, so that the command can be repeated.
fn lift(state: &mut State, (tenant, root): (&str, &str), holds: &mut LegalHolds, number: u32, action: Action) {
    let Some(index) = holds.in_force.iter().position(|hold| hold.number == number) else { return };
    let lifted = LegalHold { lifted: Some(action), ..holds.in_force.remove(index) };
    let root_key = key::run(tenant, &root_of(root));
    if let Some(mut run) = state.take_run(&root_key) {
        if run.history.lifted_holds.len() >= HOLDS_MAX {
            run.history.lifted_holds.remove(0);
        }
        run.history.lifted_holds.push(lifted);
        state.put_run(run);
    }
    if holds.in_force.is_empty() {
        early_events::change_any_children(state, &root_key, |children| {
            holds.expired_before = children.remove(HOLDS_ID).map_or(holds.expired_before, |mark| mark.next_held_item);
        });
    }
}
