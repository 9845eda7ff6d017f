//! Ends the next attempt of a call with a late result, so that finished work is not done again (04/E-2811).
//!
//! A *call* is a task together with all its retries and rescues. A *late result* is the result that a worker reports
//! after its attempt has timed out. If the call has a further attempt that no worker has yet, that attempt *adopts* the
//! result and ends at once.

use super::{attempt_mut, error_result, has_late_report, task_of};
use crate::{
    internal::{DescribeFailure, TimedOutAttempt, timed_out_attempt::Word},
    invariants::invariant_broken,
    mutants::{self, Mutant},
    pb::{self, TaskStatus},
    run::{
        NodeRunRef, Run, TaskRunRef,
        control::{abandonment::is_abandoned, withdrawal},
        metric_events, task_run_ref, timestamp,
    },
    state::Context,
};

/// Stands for the worker in an attempt that has the result of an earlier one.
const ADOPTING_WORKER: &str = "late report";

/// Applies the reports whose calls have an attempt that no worker has yet. Returns whether any task has ended as a
/// result.
pub(crate) fn adopt_results(run: &mut Run, context: &mut Context<'_>) -> bool {
    if !has_late_report(run) {
        return false;
    }
    let current = run.wf_run.thread_runs.iter().map(|thread| TaskRunRef::node(NodeRunRef::current(thread)));
    let repetitions: Vec<TaskRunRef> = current.filter(|at| is_unstarted_repetition(run, *at)).collect();
    let mut has_adopted = false;
    for at in repetitions {
        let entries = std::mem::take(&mut run.history.timed_out_attempts);
        let is_report_of_call =
            |entry: &TimedOutAttempt| entry.word() != Word::Awaited && call_of(run, task_of(entry)) == call_of(run, at);
        let (reports, others): (Vec<_>, Vec<_>) = entries.into_iter().partition(is_report_of_call);
        run.history.timed_out_attempts = others;
        let results = reports.into_iter().filter(|entry| entry.word() == Word::Finished);
        if let Some(entry) = results.max_by_key(|entry| entry.status() == TaskStatus::TaskSuccess) {
            adopt(run, at, entry, context);
            has_adopted = true;
        }
    }
    has_adopted
}

/// Forgets the late errors of a run, because a rescue is meant to execute their tasks again.
pub(crate) fn forget_errors(run: &mut Run) {
    let is_error = |it: &TimedOutAttempt| it.word() == Word::Finished && it.status() != TaskStatus::TaskSuccess;
    run.history.timed_out_attempts.retain(|entry| !is_error(entry));
}

/// Returns what identifies the call of a task across retries and rescues, as its idempotency key does.
fn call_of(run: &Run, at: TaskRunRef) -> Option<&pb::TaskRunId> {
    let record = run.nodes.get(&at.node_run)?;
    match record.task_state.as_ref()?.replaced.first() {
        Some(first) if !mutants::is_on(Mutant::LateResultLostByRescue) => first.task_run.as_ref(),
        _ => record.task_run.as_ref()?.id.as_ref(),
    }
}

fn is_unstarted_repetition(run: &Run, at: TaskRunRef) -> bool {
    let Some(task_run) = run.task(at) else { return false };
    let is_unstarted = match task_run.status() {
        TaskStatus::TaskScheduled | TaskStatus::TaskPending => true,
        TaskStatus::TaskRunning => mutants::is_on(Mutant::LateResultEndsRunningRetry),
        _ => false,
    };
    let is_repetition = task_run.attempts.len() > 1 || call_of(run, at) != task_run.id.as_ref();
    is_unstarted && is_repetition && !is_abandoned(run, at.node_run)
}

/// Moves a late result to the last attempt of a task, and ends the task with it.
fn adopt(run: &mut Run, at: TaskRunRef, entry: TimedOutAttempt, context: &mut Context<'_>) {
    let Some(late) = attempt_mut(run, &entry) else { return invariant_broken("the late attempt exists") };
    let note = error_result(pb::LhErrorType::Timeout, "The worker has reported late. The next attempt has its result.");
    let now = Some(timestamp(context.now_ms));
    let adopted = pb::TaskAttempt {
        status: entry.status,
        task_worker_id: ADOPTING_WORKER.to_owned(),
        schedule_time: now,
        start_time: now,
        end_time: now,
        masked_value: late.masked_value,
        result: late.result.replace(note),
        ..pb::TaskAttempt::default()
    };
    if run.task(at).is_some_and(|task_run| task_run.status() == TaskStatus::TaskScheduled) {
        withdrawal::unschedule(run, at, context);
    }
    task_run_ref::clear_deadlines(run, at);
    let Some((task_run, state)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    task_run.attempts.pop();
    let attempt_number = task_run.attempts.len() as i32;
    // A version that the run has moved to may mask the result.
    let masked_value = adopted.masked_value || crate::node::task::is_masked(state);
    task_run.attempts.push(pb::TaskAttempt { masked_value, ..adopted });
    task_run.status = entry.status;
    if entry.cause.is_some() {
        state.described = Some(Box::new(DescribeFailure { task_run_id: None, attempt_number, cause: entry.cause }));
    }
    metric_events::record_ended(run, at, true, context);
}
