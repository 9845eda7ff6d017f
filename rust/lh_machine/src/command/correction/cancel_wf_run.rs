//! Executes CancelWfRun: ends a run for good, with all runs below it, and keeps its history (03/E-710).

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal, key,
    missing_records::family_records,
    read::public_wf_run,
    run::{
        control::cancellation::{self, CANCELLED, Cleanup, MESSAGE_START, REPLACED},
        failure,
    },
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
        let refused = |text: String| Rejection::new(RejectionCode::FailedPrecondition, text);
        if MachineVersion::from_stamp(stamp).is_before(RUN_CANCELLATION) {
            return Err(refused("A WfRun can be cancelled once all servers of the cluster are upgraded.".to_owned()));
        }
        let id = self.wf_run_id.as_ref().ok_or_else(|| Rejection::invalid("Missing required field wf_run_id."))?;
        if self.reason.len() > REASON_BYTES_MAX {
            let bytes = self.reason.len();
            return Err(Rejection::invalid(format!("The reason has {bytes} bytes; it can have {REASON_BYTES_MAX}.")));
        }
        let (run_key, id_text) = (key::run(tenant, id), key::path(id).join("_"));
        let run = state.run(&run_key).filter(|run| !run.is_being_deleted() || run.history.renewal.is_some());
        let run = run.ok_or_else(|| Rejection::missing("WfRun", &id_text))?;
        if cancellation::has_ended_for_good(run) && ![CANCELLED, REPLACED].contains(&cancellation::failure_name(run)) {
            let status = run.wf_run.status().as_str_name();
            return Err(refused(format!("WfRun {id_text} cannot be cancelled: it has ended, and is {status}.")));
        }
        let cleanup = match (self.force, self.cleanup) {
            (true, true) => return Err(Rejection::invalid("force and cleanup exclude each other.")),
            (true, false) => Cleanup::Skipped,
            (false, false) => Cleanup::OfOpenRuns,
            (false, true) if MachineVersion::from_stamp(stamp).is_at_least(REPAIR_OPTIONS) => Cleanup::OfFailedRuns,
            (false, true) => {
                return Err(refused("A failed WfRun can clean up once all servers are upgraded.".to_owned()));
            }
        };
        let failure = failure::technical(CANCELLED, message(self));
        cancellation::cancel_tree(state, stamp, (tenant, id), (failure, cleanup), effects);
        let wf_run = state.run(&run_key).map(|run| public_wf_run(run, MachineVersion::from_stamp(stamp)));
        Ok(Reply::WfRun(Box::new(wf_run.unwrap_or_default())))
    }
}

fn message(command: &internal::CancelWfRun) -> String {
    let by = if command.principal.is_empty() { String::new() } else { format!(" by {}", command.principal) };
    match command.reason.trim() {
        "" => format!("{MESSAGE_START}{by}."),
        reason => format!("{MESSAGE_START}{by}: {reason}"),
    }
}
