//! Replays the rule by which logs of machine version 19 blocked attempts.
//!
//! In that version, the cancellation of a run withdrew the attempts of all branches at once, except for steps with
//! `is_shielded`. Nothing else blocked an attempt.

use crate::{
    MachineVersion,
    node::task::{self, QueueEnd},
    pb::LhStatus,
    run::{
        NodeRunRef, Run, TaskRunRef,
        activation::{branch, control, is_ending},
        control::withdrawal,
    },
    state::Context,
    version::{BLOCKED_TASKS, POSTPONED_CANCELLATION},
};

fn is_being_cancelled(run: &Run, version: MachineVersion) -> bool {
    run.history.cancellation.is_some()
        && run.spec.is_resumable
        && version.is_at_least(POSTPONED_CANCELLATION)
        && version.is_before(BLOCKED_TASKS)
}

/// Returns whether a worker has asked the server not to cancel the operation of a thread.
pub fn is_shielded(run: &Run, thread: i32) -> bool {
    branch(run, thread).and_then(|it| it.step.as_ref()).is_some_and(|step| step.is_shielded)
}

/// Returns whether the old rule may have blocked attempts of a run when the server was upgraded. The old rule did not
/// mark the run, but the present rule must release those attempts.
pub(super) fn has_unmarked_blocks(run: &Run) -> bool {
    run.history.cancellation.is_some() && run.spec.is_resumable
}

/// Thread 0 is left out, because its operation is cancelled without an activation.
fn is_operation_of_branch(run: &Run, node_ref: NodeRunRef) -> bool {
    node_ref.thread != 0
        && branch(run, node_ref.thread).is_some()
        && run.nodes.get(&node_ref).is_some_and(|record| record.activation.is_none())
}

fn awaits_decision(run: &Run) -> bool {
    control::has_undelivered_cancellation(run) && !is_ending(run)
}

/// Returns whether no attempt of a task may begin before the next activation.
pub fn is_blocked(run: &Run, at: TaskRunRef, version: MachineVersion) -> bool {
    is_being_cancelled(run, version)
        && is_operation_of_branch(run, at.node_run)
        && !is_shielded(run, at.node_run.thread)
        && awaits_decision(run)
}

/// Withdraws the blocked attempts. After the activation, it schedules the attempts that the workflow has not cancelled.
pub fn update(run: &mut Run, context: &mut Context<'_>) {
    if !is_being_cancelled(run, context.machine_version) {
        return;
    }
    let is_blocking = awaits_decision(run);
    let running = run.wf_run.thread_runs.iter().filter(|thread| thread.status() == LhStatus::Running);
    let operations = running.map(NodeRunRef::current).filter(|node_ref| is_operation_of_branch(run, *node_ref));
    for at in operations.map(TaskRunRef::node).collect::<Vec<_>>() {
        if is_blocking {
            withdrawal::enforce(run, at, context);
        } else if task::is_suspended(run, at) && !withdrawal::is_withheld(run, at, context.machine_version) {
            withdrawal::reinstate(run, at, QueueEnd::Back, context);
        }
    }
}
