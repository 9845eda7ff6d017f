//! Executes ResumeWfRun: reverts the effect of StopWfRun on a thread (03/E-702).

use super::gate::{self, Access, Change, Operation};
use crate::{
    Effects, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    missing_records::ancestor_records,
    pb::{self, ThreadType, thread_halt_reason::Reason},
    run::{Run, advance, halt, is_terminal},
};

impl CommandBehavior for pb::ResumeWfRunRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("ResumeWfRun", AdmissionClass::ExistingWork)
            .deferrable()
            .advancing(self.wf_run_id.as_ref())
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.wf_run_id.as_ref())
    }

    /// Removes the thread's `manual_halt` and advances the run. Has no effect if there is none.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let id = gate::admit(self, state, stamp, tenant)?.id;
        let mut run = gate::take(state, tenant, &id)?;
        let mut context = state.context_with_ancestors(tenant, &id, stamp, effects);
        release(&mut run, self.thread_run_number);
        let run = advance::advance(run, &mut context);
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        Ok(Reply::Done)
    }
}

impl Operation for pb::ResumeWfRunRequest {
    type Plan = ();

    fn wf_run_id(&self) -> Option<&pb::WfRunId> {
        self.wf_run_id.as_ref()
    }

    fn access(&self) -> Access<'_> {
        Access::Continue(self.thread_run_number)
    }

    fn plan(&self, _state: &State, _run: &Run, _stamp: &Stamp) -> Result<(), Rejection> {
        Ok(())
    }

    fn change<'a>(&'a self, _plan: &'a Self::Plan) -> Change<'a> {
        Change::Nothing
    }
}

/// Removes the manual halt. A child whose parent has ended meanwhile stays halted, because it
/// would run as an orphan (03/E-703).
fn release(run: &mut Run, number: i32) {
    // A rerun lacks the threads that had not begun at its moment.
    let Some(thread) = run.thread(number) else { return };
    let parent = (thread.r#type() == ThreadType::Child).then_some(thread.parent_thread_id).flatten();
    let orphan_of = parent.filter(|parent| run.thread(*parent).is_some_and(|parent| is_terminal(parent.status())));
    // An archived thread has completed, and does not change.
    let Some(thread) = run.thread_mut(number) else { return };
    let before = thread.halt_reasons.len();
    thread.halt_reasons.retain(|present| !matches!(present.reason, Some(Reason::ManualHalt(_))));
    if thread.halt_reasons.len() != before
        && let Some(parent) = orphan_of
    {
        halt::halt(run, number, halt::parent_halted(parent));
    }
}
