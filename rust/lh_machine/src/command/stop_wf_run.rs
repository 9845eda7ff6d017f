//! Executes StopWfRun: halts a thread manually, with all threads below it (03/E-701).

use crate::{
    Effects, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    key,
    missing_records::ancestor_records,
    pb::{self, thread_halt_reason::Reason},
    run::{Run, advance, control::cancellation, halt},
};

impl CommandBehavior for pb::StopWfRunRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("StopWfRun", AdmissionClass::ExistingWork)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.wf_run_id.as_ref())
    }

    /// Halts the thread. A thread that has ended or is already halted manually does not change.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let mut run = take(state, tenant, self.wf_run_id.as_ref(), self.thread_run_number)?;
        let mut context = state.context_with_ancestors(tenant, &run.id(), stamp, effects);
        halt::halt(&mut run, self.thread_run_number, Reason::ManualHalt(pb::ManualHalt { meaning_of_life: true }));
        let run = advance::advance(run, &mut context);
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        Ok(Reply::Done)
    }
}

/// Takes the run of a request that lets one of its threads continue.
///
/// # Errors
/// Those of [`take`]; `FAILED_PRECONDITION` if the run was cancelled or replaced.
pub(super) fn take_to_continue(
    state: &mut State,
    tenant: &str,
    id: Option<&pb::WfRunId>,
    thread: i32,
) -> Result<Box<Run>, Rejection> {
    let run = id.and_then(|id| state.run(&key::run(tenant, id))).filter(|run| !run.is_being_deleted());
    run.map_or(Ok(()), cancellation::require_not_cancelled)?;
    take(state, tenant, id, thread)
}

/// Takes the run of a request about one of its threads.
///
/// # Errors
/// `NOT_FOUND` for an unknown run or one that is being deleted, `INVALID_ARGUMENT` for a number that no thread ever
/// had.
pub(super) fn take(
    state: &mut State,
    tenant: &str,
    id: Option<&pb::WfRunId>,
    thread: i32,
) -> Result<Box<Run>, Rejection> {
    let id = id.ok_or_else(|| Rejection::invalid("Missing required field wf_run_id."))?;
    let run_key = key::run(tenant, id);
    let id_text = || key::path(id).join("_");
    if state.run(&run_key).is_some_and(|run| run.history.renewal.is_some()) {
        let text = format!("WfRun {} is about to continue as new: try again.", id_text());
        return Err(Rejection::new(crate::RejectionCode::Unavailable, text));
    }
    let run = state.run(&run_key).filter(|run| !run.is_being_deleted());
    let run = run.ok_or_else(|| Rejection::missing("WfRun", &id_text()))?;
    if !(0..=run.wf_run.greatest_threadrun_number).contains(&thread) {
        return Err(Rejection::invalid(format!("WfRun {} has no thread {thread}.", id_text())));
    }
    state.take_run(&run_key).ok_or_else(|| Rejection::missing("WfRun", &id_text()))
}
