//! Executes UnclaimTask and DeclineTask, which both revert a claim without using up the attempt.
//!
//! UnclaimTask is for a poll that disconnected before any byte of the task was sent (04/TW-23). DeclineTask is for a
//! worker that cannot execute the task (04/E-1300).

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    admin::Misfit,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    extensions::COMPUTING_TASK,
    incompatible_tasks, internal,
    invariants::invariant_broken,
    key,
    limits::{Requester, attempt, permits},
    missing_records::ancestor_records,
    node::task,
    operations::correct::corrected_inputs,
    pb::{self, TaskStatus},
    run::{self, Run, TaskRunRef, advance, control::withdrawal, task_run_ref},
    state::Context,
    step_queues,
    version::{DECLINED_CLAIM_CHECK, DECLINED_TASKS, INCARNATIONS},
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
        revert(self, QueuePosition::Front, state, stamp, tenant, effects);
        Ok(Reply::Done)
    }
}

impl CommandBehavior for internal::DeclineTask {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("DeclineTask", AdmissionClass::ExistingWork)
    }

    fn records(&self, state: &State, tenant: &str, claims_before: usize) -> Vec<Vec<u8>> {
        self.claim.iter().flat_map(|claim| claim.records(state, tenant, claims_before)).collect()
    }

    /// Reverts the claim, and appends the attempt to a side queue (see `incompatible_tasks.rs`).
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let (Some(claim), Some(incompatibility), true) =
            (&self.claim, &self.misfit, MachineVersion::from_stamp(stamp).is_at_least(DECLINED_TASKS))
        else {
            return Err(super::empty_command());
        };
        let run_id = claim.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref());
        let at = claim.task_run_id.as_ref().and_then(|id| TaskRunRef::parse(&id.task_guid));
        let task_run = run_id.and_then(|id| state.run(&key::run(tenant, id))?.task(at?));
        // A worker appends `+` to the key if it cannot execute this one task, as opposed to the whole version.
        let is_valid = |task_run: &pb::TaskRun| {
            task_run.id == claim.task_run_id
                && task::task_def_name(task_run) != COMPUTING_TASK
                && incompatible_tasks::key_of(task_run)
                    == incompatibility.key.strip_suffix('+').unwrap_or(&incompatibility.key)
        };
        if !task_run.is_some_and(is_valid) {
            return Err(Rejection::invalid("There is no such task that can be declined under this key."));
        }
        let holder = task_run.and_then(|task_run| task_run.attempts.last()).map(|attempt| &attempt.task_worker_id);
        let is_foreign = !self.worker.is_empty() && holder != Some(&self.worker);
        if !(is_foreign && MachineVersion::from_stamp(stamp).is_at_least(DECLINED_CLAIM_CHECK)) {
            revert(claim, QueuePosition::Aside(incompatibility), state, stamp, tenant, effects);
        }
        Ok(Reply::Done)
    }
}

/// Where an attempt waits after its claim is reverted.
#[derive(Clone, Copy)]
pub(crate) enum QueuePosition<'a> {
    /// The front of its queue.
    Front,
    /// The end of its queue.
    End,
    /// The end of a side queue.
    Aside(&'a Misfit),
}

/// Reverts the claim of an attempt, if it is running.
pub(crate) fn revert(
    claim: &internal::UnclaimTask,
    position: QueuePosition<'_>,
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    effects: &mut Effects,
) {
    let Some(task_run_id) = &claim.task_run_id else { return };
    let Some(wf_run_id) = &task_run_id.wf_run_id else { return };
    let Some(at) = TaskRunRef::parse(&task_run_id.task_guid) else { return };
    let Some(mut run) = state.take_run(&key::run(tenant, wf_run_id)) else { return };
    let mut context = state.context_with_ancestors(tenant, wf_run_id, stamp, effects);
    let (mut is_undone, mut is_corrected) = (false, false);
    if let Some((task_run, task_state)) = run.task_mut(at)
        && (task_run.id == claim.task_run_id || context.machine_version.is_before(INCARNATIONS))
        && task_run.attempts.len() as i64 - 1 == i64::from(claim.attempt_number)
        && let Some(attempt) = task_run.attempts.last_mut()
        && attempt.status() == TaskStatus::TaskRunning
    {
        attempt.set_status(TaskStatus::TaskScheduled);
        attempt.start_time = None;
        attempt.task_worker_id.clear();
        attempt.task_worker_version = None;
        task_run.set_status(TaskStatus::TaskScheduled);
        if let QueuePosition::Aside(incompatibility) = position {
            incompatible_tasks::set_aside(task_run, task_state, incompatibility);
        }
        is_corrected = task_state.corrected.is_some();
        let name = task_run.task_def_id.as_ref().map(|id| id.name.clone()).unwrap_or_default();
        let requester = Requester::Attempt { at, task_def: &name };
        if task_state.limits.is_none() || permits::on_unclaimed(&mut run, requester, &mut context) {
            match position {
                QueuePosition::End | QueuePosition::Aside(_) => attempt::enqueue(&mut run, at, &mut context),
                QueuePosition::Front => return_to_front(&mut run, at, &mut context),
            }
        }
        is_undone = true;
    }
    if is_undone {
        task_run_ref::clear_deadlines(&mut run, at);
        run::waits::deadline::update_timer(&mut run, &mut context);
        if is_corrected || withdrawal::is_withheld(&run, at, context.machine_version) {
            corrected_inputs::update_scheduled(&mut run, at, &mut context);
            withdrawal::enforce(&mut run, at, &mut context);
            run = advance::advance(run, &mut context);
        }
    }
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}

/// Puts the last attempt before the others in its queue.
pub(crate) fn return_to_front(run: &mut Run, at: TaskRunRef, context: &mut Context<'_>) {
    let (id, tenant) = (run.id(), run.tenant.clone());
    let Some((task_run, state)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    let queue = step_queues::of_attempt(task_run, state);
    if let Some(order) = state.limits.as_mut().and_then(|limits| limits.order.as_mut()) {
        context.queues.set_first_round(&tenant, &queue, order);
    }
    let entry = task::queue_entry(id, at, &task_run.attempts, state);
    state.queue_sequence = context.queues.push_front(&tenant, &queue, entry, context.writes);
}
