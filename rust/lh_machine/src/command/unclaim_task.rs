//! Executes UnclaimTask: reverts a claim whose poll disconnected before any byte of the task was sent (04/TW-23).

use crate::{
    Effects, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal, key,
    limits::{Requester, permits},
    missing_records::ancestor_records,
    node::task,
    pb::TaskStatus,
    run::{
        self, Run, TaskRunRef, advance,
        control::{corrected_inputs, withdrawal},
        task_run_ref,
    },
    state::Context,
    step_queues,
};

impl CommandBehavior for internal::UnclaimTask {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("UnclaimTask", AdmissionClass::ExistingWork)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref()))
    }

    /// Returns the attempt to the front of its queue, with the same number, or withdraws it if its thread was stopped
    /// meanwhile. An attempt that has progressed since does not change.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let Some(task_run_id) = &self.task_run_id else { return Ok(Reply::Done) };
        let Some(wf_run_id) = &task_run_id.wf_run_id else { return Ok(Reply::Done) };
        let Some(at) = TaskRunRef::parse(&task_run_id.task_guid) else { return Ok(Reply::Done) };
        let Some(mut run) = state.take_run(&key::run(tenant, wf_run_id)) else { return Ok(Reply::Done) };
        let mut context = state.context_with_ancestors(tenant, wf_run_id, stamp, effects);
        let (mut is_undone, mut is_corrected) = (false, false);
        if let Some((task_run, task_state)) = run.task_mut(at)
            && task_run.attempts.len() as i64 - 1 == i64::from(self.attempt_number)
            && let Some(attempt) = task_run.attempts.last_mut()
            && attempt.status() == TaskStatus::TaskRunning
        {
            attempt.set_status(TaskStatus::TaskScheduled);
            attempt.start_time = None;
            attempt.task_worker_id.clear();
            attempt.task_worker_version = None;
            task_run.set_status(TaskStatus::TaskScheduled);
            is_corrected = task_state.corrected.is_some();
            let name = task_run.task_def_id.as_ref().map(|id| id.name.clone()).unwrap_or_default();
            let requester = Requester::Attempt { at, task_def: &name };
            if task_state.limits.is_none() || permits::on_unclaimed(&mut run, requester, &mut context) {
                return_to_front(&mut run, at, &mut context);
            }
            is_undone = true;
        }
        if is_undone {
            task_run_ref::clear_deadlines(&mut run, at);
            run::deadline::update_timer(&mut run, &mut context);
            if is_corrected || withdrawal::is_withheld(&run, at, context.machine_version) {
                corrected_inputs::update_scheduled(&mut run, at, &mut context);
                withdrawal::enforce(&mut run, at, &mut context);
                run = advance::advance(run, &mut context);
            }
        }
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        Ok(Reply::Done)
    }
}

fn return_to_front(run: &mut Run, at: TaskRunRef, context: &mut Context<'_>) {
    let (id, tenant) = (run.id(), run.tenant.clone());
    let Some((task_run, state)) = run.task_mut(at) else { return };
    let queue = step_queues::of_attempt(task_run, state);
    if let Some(order) = state.limits.as_mut().and_then(|limits| limits.order.as_mut()) {
        context.queues.set_first_round(&tenant, &queue, order);
    }
    let entry = task::queue_entry(id, at, &task_run.attempts, state);
    state.queue_sequence = context.queues.push_front(&tenant, &queue, entry, context.writes);
}
