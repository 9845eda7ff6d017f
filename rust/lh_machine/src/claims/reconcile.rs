//! Executes ClaimSettlement, which says what has become of a claim (04/E-2301, E-2310, E-2311).
//!
//! A worker may say that the attempt never arrived (`Missing`), that it leaves the attempt for later (`Deferred`), that
//! it still has the attempt (`Held`), or that it begins a quarantined attempt (`BeginsApart`). `Disconnected` means
//! that the server has lost contact with the worker.

use super::late_reports;
use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    admin::{
        ClaimSettlement, TaskClaim,
        claim_settlement::{Evidence, Outcome},
    },
    command::{
        self, AdmissionClass, CommandBehavior, CommandProperties,
        unclaim_task::{self, QueuePosition},
    },
    internal::{UnclaimTask, deadline::ClaimState},
    key,
    missing_records::ancestor_records,
    mutants::{self, Mutant},
    node::task_heartbeats,
    run::{Run, TaskRunRef},
    version::{CLAIM_RECONCILIATION, OUTAGE_TOLERANCE},
};

impl CommandBehavior for ClaimSettlement {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("SettleClaim", AdmissionClass::ExistingWork)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        let task_run_id = self.claim.as_ref().and_then(|claim| claim.task_run_id.as_ref());
        ancestor_records(tenant, task_run_id.and_then(|id| id.wf_run_id.as_ref()))
    }

    /// Changes nothing unless the claim is the present one of its attempt, so that the command may be late or repeated.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let is_known = MachineVersion::from_stamp(stamp).is_at_least(CLAIM_RECONCILIATION);
        let claim = self.claim.as_ref().filter(|_| is_known).ok_or_else(command::empty_command)?;
        let outcome = Outcome::try_from(self.outcome).map_err(|_| command::empty_command())?;
        let Some(id) = &claim.task_run_id else { return Ok(Reply::Done) };
        let (Some(wf_run_id), Some(at)) = (&id.wf_run_id, TaskRunRef::parse(&id.task_guid)) else {
            return Ok(Reply::Done);
        };
        let run_key = key::run(tenant, wf_run_id);
        let Some(before) = state.run(&run_key).and_then(|run| state_if_present(run, at, claim)) else {
            let awaited = state.run(&run_key).and_then(|run| late_reports::find(run, id, claim.attempt_number));
            if let Some((index, _)) = awaited.filter(|(_, it)| outcome == Outcome::Missing && super::is_same(it, claim))
            {
                late_reports::take_late_report((state, stamp, effects), &run_key, |run, context| {
                    late_reports::store_never_began(run, index, context);
                });
            }
            return Ok(Reply::Done);
        };
        let is_weighed = MachineVersion::from_stamp(stamp).is_at_least(OUTAGE_TOLERANCE);
        let evidence = if is_weighed { self.evidence() } else { Evidence::Silence };
        let after = match outcome {
            Outcome::Missing | Outcome::Deferred => {
                let place = if outcome == Outcome::Missing { QueuePosition::Front } else { QueuePosition::End };
                let unclaim = UnclaimTask { task_run_id: Some(id.clone()), attempt_number: claim.attempt_number };
                unclaim_task::revert(&unclaim, place, state, stamp, tenant, effects);
                return Ok(Reply::Done);
            }
            Outcome::Held => ClaimState { is_disconnected: false, is_closed: false, ..before },
            Outcome::Disconnected if evidence == Evidence::Exit => {
                task_heartbeats::end_lost_attempt(
                    (state, stamp, effects),
                    (&run_key, at),
                    "The worker's process is gone",
                );
                return Ok(Reply::Done);
            }
            Outcome::Disconnected => {
                let is_closed = before.is_closed || evidence == Evidence::ClosedConnection;
                ClaimState { is_disconnected: true, is_closed, ..before }
            }
            Outcome::BeginsApart => ClaimState { has_begun_apart: true, ..before },
        };
        if let Some(mut run) = state.take_run(&run_key) {
            super::set_state(&mut run, at, after);
            if after.is_closed != before.is_closed {
                task_heartbeats::update_leader(&run, at, effects);
            }
            state.put_run(run);
        }
        Ok(Reply::Done)
    }
}

/// Returns the state of a claim if it is that of the running attempt.
fn state_if_present(run: &Run, at: TaskRunRef, claim: &TaskClaim) -> Option<ClaimState> {
    let state = super::state_of(run, at)?;
    let present = super::describe(run, at, state)?;
    (super::is_same(&present, claim) || mutants::is_on(Mutant::LaterClaimReconciled)).then_some(state)
}
