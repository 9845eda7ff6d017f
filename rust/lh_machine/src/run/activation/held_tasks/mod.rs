//! Holds attempts back while a workflow lags behind something that may make it cancel them (03/E-4400, decision 098).
//!
//! Only the workflow knows what a timeout, a failure or an event cancels, so the server waits for its answer. The claim
//! is the only gate: an attempt stays in its queue, in its backoff or behind its limit, and is withdrawn only when a
//! worker would get it. The cost thus depends on the number of the held attempts, and not on the size of their run.
//!
//! `lag` says since when a workflow lags · `late_answers` does the same job for forms · `old_logs` has the earlier rule.

pub(in crate::run) mod lag;
pub(crate) mod late_answers;
pub(in crate::run) mod old_logs;

use crate::{
    Effects, MachineVersion, Stamp, State, key,
    node::task::{self, QueueEnd},
    pb::{self, LhStatus},
    run::{NodeRunRef, Run, TaskRunRef, control::withdrawal, inherited_variables},
    state::Context,
};

/// Yields the keys of the runs above a run, nearest first.
fn ancestor_keys(run: &Run) -> impl Iterator<Item = Vec<u8>> {
    let lineage = std::iter::successors(run.wf_run.id.as_ref(), |id| id.parent_wf_run_id.as_deref());
    lineage.skip(1).map(|id| key::run(&run.tenant, id))
}

/// Returns whether a thread with this status waits for a task that is no activation.
fn may_hold(run: &Run, at: TaskRunRef, status: LhStatus) -> bool {
    let is_waiting = |thread: &pb::ThreadRun| thread.status() == status && NodeRunRef::current(thread) == at.node_run;
    at.reminder.is_none()
        && run.thread(at.node_run.thread).is_some_and(is_waiting)
        && run.nodes.get(&at.node_run).is_some_and(|record| record.activation.is_none())
}

/// Withdraws the attempt whose queue entry has this `sequence` if its run or an ancestor lags. Returns whether it did.
pub(crate) fn hold(
    run: &mut Run,
    (sequence, at): (u64, TaskRunRef),
    (state, stamp, effects): (&mut State, &Stamp, &mut Effects),
) -> bool {
    if !MachineVersion::from_stamp(stamp).waits_for_workflows() {
        return false;
    }
    let is_lagging = |run: &Run| lag::is_lagging(run, stamp.now_ms);
    let ancestor_key = ancestor_keys(run).find(|key| state.run(key).is_some_and(is_lagging));
    let waits_for_worker = (ancestor_key.is_some() || is_lagging(run)) && may_hold(run, at, LhStatus::Running);
    let waits_for_rescue =
        lag::has_failed_with_expired_timer(run, stamp.now_ms) && may_hold(run, at, LhStatus::Halting);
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
        add_held_run(&mut ancestor, run.id());
        state.put_run(ancestor);
    }
    true
}

fn add_held_run(ancestor: &mut Run, id: pb::WfRunId) {
    ancestor.history.held_runs.insert(key::path(&id).join("/"), id);
}

/// Schedules the held attempts of a run that has come to rest, unless a lag remains. Returns whether it did.
pub(in crate::run) fn release(run: &mut Run, context: &mut Context<'_>) -> bool {
    let (now_ms, version) = (context.now_ms, context.machine_version);
    if !version.waits_for_workflows() {
        return false;
    }
    run.history.has_held_tasks |= old_logs::has_unmarked_holds(run);
    lag::update(run, context);
    if !run.history.has_held_tasks || lag::is_lagging(run, now_ms) {
        return false;
    }
    let related_runs = &mut context.related_runs;
    let lagging = ancestor_keys(run).find(|key| related_runs.get(key).is_some_and(|it| lag::is_lagging(it, now_ms)));
    if let Some(ancestor) = lagging.and_then(|key| related_runs.get_mut(key)) {
        add_held_run(ancestor, run.id());
        return false;
    }
    run.history.has_held_tasks = false;
    let tasks = run.wf_run.thread_runs.iter().map(NodeRunRef::current).map(TaskRunRef::node);
    let is_held = |at: &TaskRunRef| {
        task::is_suspended(run, *at)
            && may_hold(run, *at, LhStatus::Running)
            && !withdrawal::is_withheld(run, *at, version)
    };
    let held: Vec<TaskRunRef> = tasks.filter(is_held).collect();
    // They have had their turn. From the back of a long queue, they could meet the next lag again and again.
    held.iter().rev().for_each(|at| withdrawal::reinstate(run, *at, QueueEnd::Front, context));
    !held.is_empty()
}

/// Tells the relatives of a run that has been advanced if its workflow has caught up.
pub(in crate::run) fn notify_relatives(run: &mut Run, context: &mut Context<'_>) {
    if !context.machine_version.waits_for_workflows() {
        return;
    }
    if !run.history.held_runs.is_empty() && !lag::is_lagging(run, context.now_ms) {
        release_descendants(run, context);
    }
    lag::report_cancellation(run, &mut context.related_runs);
}

/// Has later commands advance the runs whose attempts are held for this run.
pub(crate) fn release_descendants(run: &mut Run, context: &mut Context<'_>) {
    for id in std::mem::take(&mut run.history.held_runs).into_values() {
        inherited_variables::send_recheck(&run.tenant, id, context);
    }
}
