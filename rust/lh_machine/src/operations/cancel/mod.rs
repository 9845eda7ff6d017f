//! Executes CancelWfRun: ends a run for good, with all runs below it, and keeps its history (03/E-710).
//!
//! `cancellation` ends the runs, and `failed_cleanup` keeps those whose cleanup has failed. `repeated_cancellation`
//! lets a parent interrupt the cleanup of a child, and `succession` lets a new run wait for the cleanup of the run that
//! it replaces.

pub mod cancellation;
pub(crate) mod failed_cleanup;
pub(crate) mod repeated_cancellation;
pub(crate) mod succession;

use self::cancellation::{CANCELLED, Cleanup, MESSAGE_START};
use super::{
    gate::{self, Access, Admission, Change, Operation},
    rescue::cancelled_children,
};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal, key,
    missing_records::family_records,
    pb,
    read::public_wf_run,
    run::{Run, failure},
    version::{REPAIR_OPTIONS, RUN_CANCELLATION, UNIFORM_CLEANUP},
};

/// Maximum length of a reason, in bytes. It is part of the WfRun, which every list and every poll for its end returns.
const REASON_BYTES_MAX: usize = 1000;

impl CommandBehavior for internal::CancelWfRun {
    fn properties(&self) -> CommandProperties<'_> {
        let class = if self.deletes { AdmissionClass::Removal } else { AdmissionClass::ExistingWork };
        CommandProperties::new("CancelWfRun", class)
    }

    fn records(&self, state: &State, tenant: &str, claims_before: usize) -> Vec<Vec<u8>> {
        let mut keys = family_records(state, tenant, self.wf_run_id.as_ref());
        if self.deletes {
            keys.extend(pb::DeleteWfRunRequest { id: self.wf_run_id.clone() }.records(state, tenant, claims_before));
        }
        keys
    }

    /// Cancels the run. A run that was cancelled or replaced before keeps its first reason.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        if version.is_before(RUN_CANCELLATION) {
            return Err(refused("A WfRun can be cancelled once all servers of the cluster are upgraded."));
        }
        if self.reason.len() > REASON_BYTES_MAX {
            let bytes = self.reason.len();
            return Err(Rejection::invalid(format!("The reason has {bytes} bytes; it can have {REASON_BYTES_MAX}.")));
        }
        let Admission { id, plan: cleanup, .. } = gate::admit(self, state, stamp, tenant)?;
        let failure = failure::technical(CANCELLED, message(self));
        cancellation::cancel_tree(state, stamp, (tenant, &id), (failure, cleanup), effects);
        if self.deletes && version.is_at_least(UNIFORM_CLEANUP) {
            return delete_after_cleanup(state, stamp, tenant, id, effects);
        }
        let wf_run = state.run(&key::run(tenant, &id)).map(|run| public_wf_run(run, version));
        Ok(Reply::WfRun(Box::new(wf_run.unwrap_or_default())))
    }
}

impl Operation for internal::CancelWfRun {
    type Plan = Cleanup;

    fn wf_run_id(&self) -> Option<&pb::WfRunId> {
        self.wf_run_id.as_ref()
    }

    fn access(&self) -> Access<'_> {
        Access::Cancel
    }

    fn plan(&self, state: &State, run: &Run, stamp: &Stamp) -> Result<Cleanup, Rejection> {
        if self.deletes {
            crate::legal_holds::require_none(state, &run.tenant, key::root_id(&run.id()))?;
        }
        // A deletion waits for the rescue instead, as if the cleanup had failed a moment later.
        if !self.force && !self.deletes {
            failed_cleanup::require_none(run)?;
        }
        match (self.force, self.cleanup) {
            (true, true) => Err(Rejection::invalid("force and cleanup exclude each other.")),
            (true, false) => Ok(Cleanup::Skipped),
            (false, false) if may_be_undone(state, run) => Ok(Cleanup::OfOpenRuns),
            (false, false) => Ok(Cleanup::usual(MachineVersion::from_stamp(stamp))),
            (false, true) if MachineVersion::from_stamp(stamp).is_at_least(REPAIR_OPTIONS) => Ok(Cleanup::OfFailedRuns),
            (false, true) => Err(refused("A failed WfRun can clean up once all servers are upgraded.")),
        }
    }

    fn change<'a>(&'a self, _plan: &'a Self::Plan) -> Change<'a> {
        Change::Nothing
    }
}

/// Returns whether the rescue of a run's parent would continue the run, which a cleanup would rule out (03/E-1820).
fn may_be_undone(state: &State, run: &Run) -> bool {
    let id = run.id();
    let parent = id.parent_wf_run_id.as_deref().and_then(|parent| state.run(&key::run(&run.tenant, parent)));
    parent.is_some_and(|parent| cancelled_children::is_listed(parent, &id.id))
}

/// Deletes a cancelled run now, or has its retention timer do that when its cleanup has ended (03/E-7512).
fn delete_after_cleanup(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    id: pb::WfRunId,
    effects: &mut Effects,
) -> Result<Reply, Rejection> {
    let run_key = key::run(tenant, &id);
    let is_cleaning_up = state
        .run(&run_key)
        .is_some_and(|run| run.has_failed_cleanup() || !run.is_terminal() && run.history.renewal.is_none());
    let Some(mut run) = is_cleaning_up.then(|| state.take_run(&run_key)).flatten() else {
        return pb::DeleteWfRunRequest { id: Some(id) }.apply(state, stamp, tenant, effects);
    };
    run.history.is_deleted_at_end = true;
    state.put_run(run);
    Ok(Reply::Done)
}

fn refused(text: &str) -> Rejection {
    Rejection::new(RejectionCode::FailedPrecondition, text)
}

fn message(command: &internal::CancelWfRun) -> String {
    let by = if command.principal.is_empty() { String::new() } else { format!(" by {}", command.principal) };
    match command.reason.trim() {
        "" => format!("{MESSAGE_START}{by}."),
        reason => format!("{MESSAGE_START}{by}: {reason}"),
    }
}
