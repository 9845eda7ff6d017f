//! Takes a timeout back after a late report, as long as the workflow has not reacted to it (04/E-2812).
//!
//! | How far the timeout has come | What happens |
//! |---|---|
//! | the task has ended, but its thread is halted | the task gets another attempt |
//! | the failure waits for an activation | it is void, and its step begins again |
//! | the run has failed | it is rescued, together with the runs that have failed because of it |
//!
//! A timeout that is taken back is *overruled*. That applies only if the server had lost contact with the worker
//! (`was_silent`), not if the function took too long.

use super::{has_late_report, number_of, task_of};
use crate::{
    Effects, Stamp, State,
    admin::{OperationOutcome, operation_outcome::Kind},
    internal::{Activations, RescuedThread, TimedOutAttempt, timed_out_attempt::Word},
    node::task,
    operations::{
        migrate::whole,
        rescue::{self, failed_handlers, resumable_rescue},
    },
    pb::{self, LhStatus, TaskStatus, node::Node},
    run::{NodeRunRef, Run, control::abandonment::is_abandoned, is_terminal},
    state::Context,
};

/// Returns whether a late report overrules its timeout: lost contact has caused the timeout, and no other attempt has
/// begun since.
pub(super) fn counts(run: &Run, entry: &TimedOutAttempt) -> bool {
    let Some(task_run) = run.task(task_of(entry)) else { return false };
    let has_other = task_run.attempts.iter().skip(number_of(entry) + 1).any(|attempt| attempt.start_time.is_some());
    let is_needed = !is_cancelled(run) && !is_abandoned(run, task_of(entry).node_run);
    entry.word() != Word::Awaited && entry.was_silent && !has_other && is_needed
}

fn is_cancelled(run: &Run) -> bool {
    run.is_cancelled() || run.history.cancellation.is_some()
}

/// Returns whether the failure of a NodeRun is overruled, so that its step must begin again.
///
/// It is not overruled after a correction or a migration. The step might then make a different call, to which the late
/// report does not apply.
fn is_overruled_at(run: &Run, node_ref: NodeRunRef) -> bool {
    let mut reports = run.history.timed_out_attempts.iter().filter(|entry| task_of(entry).node_run == node_ref);
    let mut written = run.history.activations.iter().flat_map(|activations| activations.written.values());
    reports.any(|entry| counts(run, entry))
        && !written.any(|is_corrected| *is_corrected)
        && whole::pending(run).is_none()
        && run.node_run(node_ref).is_some_and(|it| it.wf_spec_id.as_ref() == Some(&run.spec_of(node_ref.thread).id))
}

/// Returns whether an outcome is a failure that is overruled.
pub(crate) fn is_overruled(run: &Run, outcome: &OperationOutcome) -> bool {
    outcome.kind() == Kind::Failed && is_overruled_at(run, NodeRunRef::new(outcome.thread_run_number, outcome.position))
}

/// Lets the call of a late report continue if its timeout has stopped at a halted thread, or at the handler of an
/// event.
pub(super) fn reopen_call(run: &mut Run, entry: &TimedOutAttempt, context: &mut Context<'_>) {
    let at = task_of(entry);
    if !counts(run, entry) || run.task(at).is_none_or(|task_run| task_run.status() != TaskStatus::TaskTimeout) {
        return;
    }
    if run.node_run(at.node_run).is_some_and(|node_run| is_terminal(node_run.status())) {
        let overruled = undone_outcomes(run).filter(|outcome| is_overruled(run, outcome));
        let operations: Vec<u64> = overruled.map(|outcome| outcome.operation).collect();
        return failed_handlers::release(run, &operations);
    }
    let Some(thread) = run.thread(at.node_run.thread).filter(|it| NodeRunRef::current(it) == at.node_run) else {
        return;
    };
    let status = thread.status();
    if is_terminal(status) || run.wf_run.status() == LhStatus::Completed {
        return;
    }
    if let Some((task_run, _)) = run.task_mut(at) {
        task::push_pending_attempt(task_run);
        task_run.total_attempts = task_run.total_attempts.max(task_run.attempts.len() as i32);
    }
    // Any other thread schedules the attempt when it resumes.
    if status == LhStatus::Running {
        task::schedule_attempt(run, at, context);
    }
}

/// Rescues a run that has failed by a timeout that is overruled. If that is impossible, the run stays as it is.
pub(crate) fn continue_failed_run(state: &mut State, stamp: &Stamp, run_key: &[u8], effects: &mut Effects) {
    if !state.run(run_key).is_some_and(|run| run.wf_run.status() == LhStatus::Error && has_late_report(run)) {
        return;
    }
    let Some(run) = state.take_run(run_key) else { return };
    let (tenant, id) = (run.tenant.clone(), run.id());
    let context = state.context_with_ancestors(&tenant, &id, stamp, effects);
    let threads = threads_to_rescue(&run, &context);
    let related_runs = context.related_runs;
    state.return_run(run);
    related_runs.into_runs().for_each(|(ancestor, _)| state.return_run(ancestor));
    for rescued in threads.into_iter().map(automatic_rescue) {
        drop(rescue::execute(state, stamp, (&tenant, &id), &rescued, effects));
    }
}

fn automatic_rescue(thread_run_number: i32) -> RescuedThread {
    RescuedThread { thread_run_number, is_automatic: true, ..Default::default() }
}

fn threads_to_rescue(run: &Run, context: &Context<'_>) -> Vec<i32> {
    let parent_of = |below: &&Run| context.related_runs.parent(&below.tenant, &below.id());
    if std::iter::successors(Some(run), parent_of).any(is_cancelled) || has_reacted(run) {
        return Vec::new();
    }
    let mut threads: Vec<i32> = if resumable_rescue::applies(run) {
        causes(run).find(|outcome| is_overruled(run, outcome)).map(|_| 0).into_iter().collect()
    } else {
        let failed = run.wf_run.thread_runs.iter().filter(|thread| thread.status() == LhStatus::Error);
        let overruled = failed.map(NodeRunRef::current).filter(|node_ref| is_overruled_at(run, *node_ref));
        overruled.filter(|node_ref| makes_same_call(run, *node_ref, context)).map(|it| it.thread).collect()
    };
    threads.retain(|thread| {
        let ancestors = rescue::ancestors_of_rescue(run, &automatic_rescue(*thread), &context.related_runs);
        rescue::failed_threads(run, *thread).contains(&0)
            && ancestors.is_ok_and(|ancestors| !ancestors.iter().any(|(ancestor, _)| has_reacted(ancestor)))
    });
    threads
}

/// Returns whether a node of a run without activations would give its task the same inputs again.
fn makes_same_call(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> bool {
    let Some(Node::Task(node)) = run.node_of(node_ref).and_then(|node| node.node.as_ref()) else { return false };
    let Some(task_run) = run.nodes.get(&node_ref).and_then(|record| record.task_run.as_ref()) else { return false };
    let Ok(task_def) = task::task_def(run, node_ref, node, context) else { return false };
    let inputs = task::inputs(run, node_ref, node, &task_def, context);
    run.migration.is_none()
        && task_def.id == task_run.task_def_id
        && inputs.is_ok_and(|inputs| inputs == task_run.input_variables)
}

/// Returns whether a failed run has done something that a rescue would accept, but that only a person may overrule: it
/// has executed a failure handler, or cancelled work that would begin again. The savepoint, the state to which a rescue
/// returns, lists that work.
fn has_reacted(run: &Run) -> bool {
    if !resumable_rescue::applies(run) {
        return run.wf_run.thread_runs.iter().any(|thread| {
            let is_handler = thread.r#type() == pb::ThreadType::FailureHandler;
            is_handler && thread.status() != LhStatus::Completed || rescue::origin(run, thread.number).is_some()
        });
    }
    let Some(savepoint) = activations(run).and_then(|it| it.savepoint.as_ref()) else { return false };
    let is_harmless = |operation: &u64| {
        let outcome = undone_outcomes(run).find(|outcome| outcome.operation == *operation);
        outcome.is_some_and(|it| it.kind() != Kind::Cancelled || !matches!(node_of(run, it), Some(Node::Task(_))))
    };
    !savepoint.cancelled_children.is_empty() || !savepoint.cancelled.iter().all(is_harmless)
}

/// Rescues a run with activations, but retries only the overruled tasks and the waits for children. The workflow gets
/// all other failures again, because their tasks may have had effects.
pub(crate) fn rescue_overruled(run: &mut Run, context: &mut Context<'_>) {
    let is_retried =
        |it: &&OperationOutcome| is_overruled(run, it) || matches!(node_of(run, it), Some(Node::WaitForChildWf(_)));
    let retried = causes(run).filter(is_retried).map(|outcome| outcome.operation).collect();
    if let Some(failure) = run.history.activations.as_deref_mut().and_then(|it| it.failure.as_mut()) {
        failure.operations = retried;
        failure.further_operations.clear();
    }
    resumable_rescue::rescue(run, false, context);
    if let Some(activations) = run.history.activations.as_deref_mut() {
        activations.earlier_failures.clear();
    }
}

fn activations(run: &Run) -> Option<&Activations> {
    run.history.activations.as_deref()
}

/// Returns the outcomes that the workflow has not got, or that a rescue would give it again.
fn undone_outcomes(run: &Run) -> impl Iterator<Item = &OperationOutcome> {
    let pending = activations(run).into_iter().flat_map(|activations| {
        let saved = activations.savepoint.iter().flat_map(|savepoint| &savepoint.outcomes);
        saved.chain(&activations.inbox).chain(&activations.postponed)
    });
    pending.filter_map(|pending| pending.outcome.as_ref())
}

/// Returns the outcomes among [`undone_outcomes`] that have failed the run.
fn causes(run: &Run) -> impl Iterator<Item = &OperationOutcome> {
    let failure = activations(run).and_then(|activations| activations.failure.as_ref());
    undone_outcomes(run).filter(move |outcome| failure.is_some_and(|it| it.operations.contains(&outcome.operation)))
}

fn node_of<'a>(run: &'a Run, outcome: &OperationOutcome) -> Option<&'a Node> {
    run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &outcome.node_name)?.node.as_ref()
}
