//! Ends tasks whose first attempt no worker has taken in time (04/E-1635).

use super::task;
use crate::{
    extensions::EXPIRES,
    internal::deadline::{Kind, TaskExpiry},
    pb::{self, TaskStatus, variable_value::Value},
    run::{NodeRunRef, Run, TaskRunRef, VariableRef, control::withdrawal, task_run_ref, waits::deadline},
    state::Context,
    version::RETRY_OPTIONS,
};

/// Gives a new TaskRun its deadline, if the run has one for its tasks.
pub(super) fn start(run: &mut Run, node_ref: NodeRunRef, context: &Context<'_>) {
    if !run.spec.has_expiry || context.machine_version.is_before(RETRY_OPTIONS) {
        return;
    }
    let variable = run.variables.get(&VariableRef::new(0, EXPIRES));
    if let Some(&Value::Int(seconds @ 1..)) = variable.and_then(|it| it.value.as_ref()?.value.as_ref()) {
        let due_ms = context.now_ms.saturating_add(seconds.saturating_mul(1000));
        deadline::add(run, node_ref, due_ms, Kind::TaskExpiry(TaskExpiry {}));
    }
}

/// Returns whether the task has expired, although its timer has not fired yet, as after an outage.
pub fn is_due(run: &Run, at: TaskRunRef, now_ms: i64) -> bool {
    run.deadlines.iter().any(|it| {
        matches!(it.kind, Some(Kind::TaskExpiry(_)))
            && it.due_ms <= now_ms
            && TaskRunRef::node(NodeRunRef::new(it.thread_run_number, it.position)) == at
            && is_unstarted(run, at)
    })
}

/// Ends the TaskRun without a retry, unless a worker has taken it.
pub fn on_timer(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) {
    let at = TaskRunRef::node(node_ref);
    if !is_unstarted(run, at) {
        return;
    }
    if run.task(at).is_some_and(|task_run| task_run.status() == TaskStatus::TaskScheduled) {
        withdrawal::unschedule(run, at, context);
    }
    task_run_ref::clear_deadlines(run, at);
    let message = "It expired in its queue, before a worker took it.";
    task::end_unstarted(run, at, (TaskStatus::TaskTimeout, pb::LhErrorType::Timeout), message, context);
}

fn is_unstarted(run: &Run, at: TaskRunRef) -> bool {
    run.task(at).is_some_and(|task_run| {
        task_run.attempts.len() == 1 && matches!(task_run.status(), TaskStatus::TaskScheduled | TaskStatus::TaskPending)
    })
}
