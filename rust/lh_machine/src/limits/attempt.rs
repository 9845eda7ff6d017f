//! Applies limits to an attempt: it is queued once it has all permits that it needs.
//!
//! It is SCHEDULED meanwhile, but in no queue.

use super::{ApplicableLimits, DefinedLimit, Requester, permits};
use crate::{
    Effects, Stamp, State,
    command::unclaim_task::return_to_front,
    internal::{LimitState, PermitDecision},
    invariants::invariant_broken,
    key,
    node::task::{self, QueueEnd},
    pb::TaskStatus,
    run::{Run, TaskRunRef, control::open_tasks},
    state::Context,
    step_queues,
};

/// Schedules the last attempt of a TaskRun: it waits for its permits, then in the queue, in the order that the limits
/// of its TaskDef and WfSpec define.
pub fn schedule(run: &mut Run, at: TaskRunRef, task_def: &str, end: QueueEnd, context: &mut Context<'_>) {
    let requester = Requester::Attempt { at, task_def };
    let order = requester.order(run, context);
    let Some((_, state)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    state.limits = order.map(|order| Box::new(LimitState { order: Some(order), ..Default::default() }));
    if permits::request_missing(run, requester, false, context) {
        match end {
            QueueEnd::Front => return_to_front(run, at, context),
            QueueEnd::Back => enqueue(run, at, context),
        }
    }
}

/// Appends the last attempt to its queue.
pub(crate) fn enqueue(run: &mut Run, at: TaskRunRef, context: &mut Context<'_>) {
    let (id, tenant) = (run.id(), run.tenant.clone());
    let Some((task_run, state)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    let queue = step_queues::of_attempt(task_run, state);
    if let Some(order) = state.limits.as_mut().and_then(|limits| limits.order.as_mut()) {
        context.queues.set_next_round(&tenant, &queue, order);
    }
    let entry = task::queue_entry(id, at, &task_run.attempts, state);
    state.queue_sequence = context.queues.push(&tenant, &queue, entry, context.writes);
}

/// Takes the queued attempts of paused tasks out of their queues if they have permits, which they give back. They wait
/// for the end of the pause instead (04/E-8200).
pub(super) fn withdraw_paused(run: &mut Run, context: &mut Context<'_>) {
    for at in open_tasks(run) {
        let Some(task_def) = run.task(at).map(|task_run| task::task_def_name(task_run).to_owned()) else { continue };
        let requester = Requester::Attempt { at, task_def: &task_def };
        let mut limits = requester.limits(run, context).into_iter().flat_map(ApplicableLimits::with_permits);
        if !limits.any(DefinedLimit::is_pause) || requester.state(run).is_none_or(|state| state.permits.is_empty()) {
            continue;
        }
        let tenant = run.tenant.clone();
        let Some((task_run, state)) = run.task_mut(at).filter(|(it, _)| it.status() == TaskStatus::TaskScheduled)
        else {
            continue;
        };
        let sequence = std::mem::take(&mut state.queue_sequence);
        context.queues.invalidate(&tenant, &step_queues::of_attempt(task_run, state), sequence, context.writes);
        if permits::request_missing(run, requester, false, context) {
            enqueue(run, at, context);
        }
    }
}

/// Records a permit that an attempt has got. The attempt is queued unless it needs another permit.
pub(crate) fn on_granted(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    message: &PermitDecision,
    effects: &mut Effects,
) {
    let Some(holder) = &message.holder else { return invariant_broken("the message has a holder") };
    let requester = Requester::of_holder(holder);
    let (Requester::Attempt { at, .. }, Some(id)) = (requester, &holder.wf_run_id) else { return };
    let Some(mut run) = state.take_run(&key::run(tenant, id)) else { return };
    if !permits::record_grant(&mut run, message) {
        state.return_run(run);
        return;
    }
    let mut context = state.context(stamp, effects);
    if permits::request_missing(&mut run, requester, false, &mut context) {
        enqueue(&mut run, at, &mut context);
    }
    state.put_run(run);
}
