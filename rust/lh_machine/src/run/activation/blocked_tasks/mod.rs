//! Blocks tasks while a workflow has not reacted to something that may make it cancel them (03/E-4400, decision 098).
//!
//! Take `await asyncio.wait_for(charge(), 60)`, with no worker for an hour. The timer expires, but only an activation
//! can turn that into the cancellation of `charge`. When the workers return, `charge` could begin first, an hour too
//! late. Only the workflow knows what a timeout, a failure or an event cancels, so the server blocks the tasks of the
//! run and of its descendants until the workflow has caught up.
//!
//! Attempts are blocked only when they are claimed. Until a worker would get it, an attempt stays in its queue, in its
//! backoff or behind its limit. The cost thus depends on the number of blocked attempts, and not on the size of their
//! run.
//!
//! `lag` says since when a workflow lags · `late_answers` refuses late answers to forms · `children` blocks the
//! workflows of child runs · `old_logs` has the rule of machine version 19.

pub(in crate::run) mod children;
pub(in crate::run) mod lag;
pub(crate) mod late_answers;
pub(in crate::run) mod old_logs;

use crate::{
    Effects, MachineVersion, Stamp, State, key,
    node::task::{self, QueueEnd},
    pb::{self, LhStatus},
    run::{NodeRunRef, Run, TaskRunRef, control::withdrawal, inherited_variables},
    state::Context,
    version::BLOCKED_TASKS,
};

/// Yields the keys of the runs above a run, nearest first.
fn ancestor_keys(run: &Run) -> impl Iterator<Item = Vec<u8>> {
    let lineage = std::iter::successors(run.wf_run.id.as_ref(), |id| id.parent_wf_run_id.as_deref());
    lineage.skip(1).map(|id| key::run(&run.tenant, id))
}

/// Returns whether a task is the current node of a thread with this status, and is neither a reminder nor an
/// activation.
fn may_block(run: &Run, at: TaskRunRef, status: LhStatus) -> bool {
    let is_waiting = |thread: &pb::ThreadRun| thread.status() == status && NodeRunRef::current(thread) == at.node_run;
    at.reminder.is_none()
        && run.thread(at.node_run.thread).is_some_and(is_waiting)
        && run.nodes.get(&at.node_run).is_some_and(|record| record.activation.is_none())
}

/// Returns the task of the activation that is due, unless its thread has halted.
fn due_activation(run: &Run) -> Option<TaskRunRef> {
    let node_ref = super::node_ref_of(run.history.activations.as_deref()?.current?);
    (run.thread(node_ref.thread)?.status() == LhStatus::Running).then(|| TaskRunRef::node(node_ref))
}

/// Blocks an attempt that is about to be claimed, if its run or an ancestor lags, or if its run has failed with an
/// expired timer. `sequence` is that of its queue entry. Returns whether the attempt was withdrawn.
pub(crate) fn block(
    run: &mut Run,
    (sequence, at): (u64, TaskRunRef),
    (state, stamp, effects): (&mut State, &Stamp, &mut Effects),
) -> bool {
    if MachineVersion::from_stamp(stamp).is_before(BLOCKED_TASKS) {
        return false;
    }
    let ancestor_key = children::lagging_ancestor(run, stamp.now_ms, |key| state.run(key));
    let waits_for_worker = match due_activation(run) == Some(at) {
        true => ancestor_key.is_some() && children::follows_ancestors(run),
        false => {
            (ancestor_key.is_some() || lag::is_lagging(run, stamp.now_ms)) && may_block(run, at, LhStatus::Running)
        }
    };
    let waits_for_rescue =
        lag::has_failed_with_expired_timer(run, stamp.now_ms) && may_block(run, at, LhStatus::Halting);
    if !waits_for_worker && !waits_for_rescue {
        return false;
    }
    if run.task_mut(at).is_none_or(|(_, task_state)| task_state.queue_sequence != sequence) {
        return false;
    }
    withdrawal::unschedule(run, at, &mut state.context(stamp, effects));
    if waits_for_rescue {
        // The thread can now finish halting. It schedules the attempt when it resumes.
        inherited_variables::send_recheck(&run.tenant, run.id(), &mut state.context(stamp, effects));
        return true;
    }
    run.history.has_held_tasks = true;
    if let Some(mut ancestor) = ancestor_key.and_then(|key| state.take_run(&key)) {
        add_blocked_run(&mut ancestor, run.id());
        state.put_run(ancestor);
    }
    true
}

/// Notes in a lagging ancestor that a run waits for it, so that `release_descendants` finds the run.
fn add_blocked_run(ancestor: &mut Run, id: pb::WfRunId) {
    ancestor.history.held_runs.insert(key::path(&id).join("/"), id);
}

/// Updates the lag of a run that has been advanced, and schedules its blocked attempts unless a lag remains. Returns
/// whether it has scheduled any.
pub(in crate::run) fn release(run: &mut Run, context: &mut Context<'_>) -> bool {
    let (now_ms, version) = (context.now_ms, context.machine_version);
    if version.is_before(BLOCKED_TASKS) {
        return false;
    }
    run.history.has_held_tasks |= old_logs::has_unmarked_blocks(run);
    lag::update(run, context);
    if !run.history.has_held_tasks {
        return false;
    }
    let ancestor_key = children::lagging_ancestor(run, now_ms, |key| context.related_runs.get(key));
    let waits_for_ancestor = ancestor_key.is_some();
    if let Some(ancestor) = ancestor_key.and_then(|key| context.related_runs.get_mut(key)) {
        add_blocked_run(ancestor, run.id());
    }
    run.history.has_held_tasks = waits_for_ancestor || lag::is_lagging(run, now_ms);
    let activation = due_activation(run).filter(|_| !(waits_for_ancestor && children::follows_ancestors(run)));
    let mut blocked = Vec::from_iter(activation);
    if !run.history.has_held_tasks {
        let tasks = run.wf_run.thread_runs.iter().map(NodeRunRef::current).map(TaskRunRef::node);
        blocked.extend(tasks.filter(|at| may_block(run, *at, LhStatus::Running)));
    }
    blocked.retain(|at| task::is_suspended(run, *at) && !withdrawal::is_withheld(run, *at, version));
    // These attempts had reached the front of their queues. From the back of a long queue, they could meet the next lag
    // again and again.
    blocked.iter().rev().for_each(|at| withdrawal::reinstate(run, *at, QueueEnd::Front, context));
    !blocked.is_empty()
}

/// Tells the relatives of a run that its workflow has caught up, if it has: the descendants that are blocked for the
/// run, and the parent that has cancelled it.
pub(in crate::run) fn notify_relatives(run: &mut Run, context: &mut Context<'_>) {
    if context.machine_version.is_before(BLOCKED_TASKS) {
        return;
    }
    if !run.history.held_runs.is_empty() && !lag::is_lagging(run, context.now_ms) {
        release_descendants(run, context);
    }
    lag::report_cancellation(run, &mut context.related_runs);
}

/// Sends a message to each run whose attempts are blocked for this run, so that a later command advances it.
pub(crate) fn release_descendants(run: &mut Run, context: &mut Context<'_>) {
    for id in std::mem::take(&mut run.history.held_runs).into_values() {
        inherited_variables::send_recheck(&run.tenant, id, context);
    }
}
