//! Executes CancelWfRun: ends a run for good, with all runs below it, and keeps its history (03/E-710).
//!
//! `cancellation` ends the runs, and `repeated_cancellation` lets a parent interrupt the cleanup of a child.

pub mod cancellation;
pub(crate) mod repeated_cancellation;

use self::cancellation::{CANCELLED, Cleanup, MESSAGE_START};
use super::gate::{self, Access, Admission, Change, Operation};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal, key,
    missing_records::family_records,
    pb,
    read::public_wf_run,
    run::{Run, failure},
    version::{REPAIR_OPTIONS, RUN_CANCELLATION},
};

/// Maximum length of a reason, in bytes. It is part of the WfRun, which every list and every poll for its end returns.
const REASON_BYTES_MAX: usize = 1000;

impl CommandBehavior for internal::CancelWfRun {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("CancelWfRun", AdmissionClass::ExistingWork)
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        family_records(state, tenant, self.wf_run_id.as_ref())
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

    fn plan(&self, _state: &State, _run: &Run, stamp: &Stamp) -> Result<Cleanup, Rejection> {
        match (self.force, self.cleanup) {
            (true, true) => Err(Rejection::invalid("force and cleanup exclude each other.")),
            (true, false) => Ok(Cleanup::Skipped),
            (false, false) => Ok(Cleanup::OfOpenRuns),
            (false, true) if MachineVersion::from_stamp(stamp).is_at_least(REPAIR_OPTIONS) => Ok(Cleanup::OfFailedRuns),
            (false, true) => Err(refused("A failed WfRun can clean up once all servers are upgraded.")),
        }
    }

    fn change<'a>(&'a self, _plan: &'a Self::Plan) -> Change<'a> {
        Change::Nothing
    }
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
