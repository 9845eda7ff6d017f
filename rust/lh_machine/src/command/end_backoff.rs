//! Executes EndBackoff: queues the next attempt of a TaskRun before its backoff is over (04/E-4810).

use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal, key,
    missing_records::ancestor_records,
    node::task,
    pb::{self, TaskStatus},
    run::{Run, TaskRunRef, advance},
    version::END_BACKOFF,
};

impl CommandBehavior for internal::EndBackoff {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("EndBackoff", AdmissionClass::ExistingWork)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref()))
    }

    /// Does what the deadline of the retry would do, and removes that deadline. The run's timer may stay armed, but it
    /// then finds nothing due (decision 004).
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        if MachineVersion::from_stamp(stamp).is_before(END_BACKOFF) {
            return Err(empty_command());
        }
        let refusal = || Rejection::new(RejectionCode::FailedPrecondition, "The TaskRun is not in a backoff.");
        let id = self.task_run_id.as_ref().ok_or_else(refusal)?;
        let wf_run_id = id.wf_run_id.as_ref().ok_or_else(refusal)?;
        let run_key = key::run(tenant, wf_run_id);
        let at = state.run(&run_key).and_then(|run| find_in_backoff(run, id)).ok_or_else(refusal)?;
        let mut run = state.take_run(&run_key).ok_or_else(refusal)?;
        let mut context = state.context_with_ancestors(tenant, wf_run_id, stamp, effects);
        run.deadlines.retain(|deadline| !task::is_retry_of(deadline, at));
        task::schedule_attempt(&mut run, at, &mut context);
        let run = advance::advance(run, &mut context);
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        Ok(Reply::Done)
    }
}

/// Returns the TaskRun with this id if only a backoff delays its next attempt. A withdrawn attempt has no deadline.
fn find_in_backoff(run: &Run, id: &pb::TaskRunId) -> Option<TaskRunRef> {
    let at = TaskRunRef::parse(&id.task_guid)?;
    let task_run = run.task(at).filter(|task_run| task_run.id.as_ref() == Some(id))?;
    let is_in_backoff = task_run.status() == TaskStatus::TaskPending && !task::is_suspended(run, at);
    (is_in_backoff && !run.is_being_deleted()).then_some(at)
}
