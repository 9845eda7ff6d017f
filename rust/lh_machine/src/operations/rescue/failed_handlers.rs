//! Records the event handlers that have failed, and lets a rescue continue them (03/E-2320 to E-2323).
//!
//! An error in the handler of one event does not fail the run. But if the handler simply ended, its event would be
//! lost. So the worker stops the handler just before the error, and a rescue can continue it from there:
//!
//! * If a task has failed, the worker does not raise the error in the handler. The handler is *blocked*: it waits as
//!   if the task were still being retried. The *blocking failure* stays among the postponed outcomes.
//! * For any other error, the worker *pauses* the branch before the code that would raise the error.
//!
//! A handler that has ended with its error all the same is only recorded, so that people can see it.
//!
//! Here, a *handler* is workflow code that reacts to an event. Outcomes normally wait for the workflow in the *inbox*.
//! A *postponed* outcome has been set aside from there, because the workflow has not taken it. In a `FailedHandler`, an
//! `operation` of 0 means that the handler is not blocked, and a `paused_branch` of 0 that it is not paused.

use super::forced::kept_steps;
use crate::{
    Rejection, RejectionCode,
    admin::{self, ActivationRequest, ActivationResult, HandlerFailure},
    internal::{Activations, FailedHandler, PendingOutcome, RunHistory},
    pb::{LhStatus, WfRunId},
    run::{
        Run,
        activation::{activations_mut, control, retries},
    },
    value::truncate::truncate_middle,
};

/// Maximum number of the blocking failures of a run. Each has the inputs of its task in the record of the run.
const BLOCKING_MAX: usize = 200;

/// Maximum number of the paused branches of a run. Each has its message in the record of the run.
const PAUSED_MAX: usize = 1_000;

/// Number of the latest handlers that a run remembers after they have ended with an error.
const ENDED_MAX: usize = 100;

/// Maximum length of the message of a failed handler, in bytes.
const MESSAGE_BYTES_MAX: usize = 500;

fn operation_of(pending: &PendingOutcome) -> u64 {
    pending.outcome.as_ref().map_or(0, |outcome| outcome.operation)
}

/// Returns whether a handler still waits for a rescue: its branch is paused, or its failure is still postponed.
fn is_waiting(history: &RunHistory, handler: &FailedHandler) -> bool {
    let mut postponed = history.activations.iter().flat_map(|activations| &activations.postponed);
    handler.paused_branch != 0
        || handler.operation != 0 && postponed.any(|pending| operation_of(pending) == handler.operation)
}

/// Returns the operations whose failures block a handler.
pub(crate) fn blocking_operations(history: &RunHistory) -> Vec<u64> {
    waiting(history).map(|handler| handler.operation).filter(|operation| *operation != 0).collect()
}

/// Returns the handlers that wait for a rescue.
pub(crate) fn waiting(history: &RunHistory) -> impl Iterator<Item = &FailedHandler> {
    history.failed_handlers.iter().filter(|handler| is_waiting(history, handler))
}

/// Returns the child runs whose failures block a handler.
pub(crate) fn blocking_children(history: &RunHistory) -> Vec<WfRunId> {
    let operations = blocking_operations(history);
    let postponed = history.activations.iter().flat_map(|activations| &activations.postponed);
    postponed.filter(|pending| operations.contains(&operation_of(pending))).filter_map(retries::awaited_child).collect()
}

/// Removes the records of the handlers that wait for a rescue, and returns them.
pub(crate) fn take_waiting(history: &mut RunHistory) -> Vec<FailedHandler> {
    let handlers = std::mem::take(&mut history.failed_handlers);
    let (waiting, ended) = handlers.into_iter().partition(|handler| is_waiting(history, handler));
    history.failed_handlers = ended;
    waiting
}

/// Tells an activation which branches stay paused.
pub(crate) fn add_paused(request: &mut ActivationRequest, history: &RunHistory, activations: &Activations) {
    if activations.pauses_handlers {
        let branches = history.failed_handlers.iter().map(|handler| handler.paused_branch);
        request.paused_branches = branches.filter(|branch| *branch != 0).collect();
        request.pausable = PAUSED_MAX.saturating_sub(request.paused_branches.len()) as u32;
        request.dismissed_events.clone_from(&activations.dismissed_events);
    }
}

/// Returns how many further blocking failures a run can have.
pub(crate) fn free_capacity(history: &RunHistory) -> u32 {
    BLOCKING_MAX.saturating_sub(blocking_operations(history).len()) as u32
}

/// Returns the failed handlers of a run as clients see them.
pub(crate) fn public(history: &RunHistory, status: LhStatus) -> impl Iterator<Item = admin::FailedHandler> {
    history.failed_handlers.iter().map(move |handler| admin::FailedHandler {
        event: handler.event.clone(),
        message: handler.message.clone(),
        failed_ms: handler.failed_ms,
        is_held: !crate::run::is_terminal(status) && is_waiting(history, handler),
        ..Default::default()
    })
}

/// Updates the list of failed handlers from the result of an activation. `rescue::consume` must already have moved the
/// postponed failures out of the inbox.
pub(crate) fn on_committed(run: &mut Run, result: &ActivationResult, now_ms: i64) {
    activations_mut(run).dismissed_events.retain(|event| !result.finished_events.contains(event));
    if run.history.failed_handlers.is_empty() && result.handler_failures.is_empty() {
        return;
    }
    // A handler may have several blocking failures, as in `gather`. So a new failure replaces only the record of the
    // same operation or branch, unless the handler has ended.
    let is_outdated = |handler: &FailedHandler| {
        let is_same = |failure: &HandlerFailure| {
            [(handler.operation, handler.paused_branch), (0, 0)].contains(&(failure.operation, failure.paused_branch))
        };
        let mut of_event = result.handler_failures.iter().filter(|failure| failure.event == handler.event);
        result.finished_events.contains(&handler.event) || of_event.any(is_same)
    };
    let mut handlers = std::mem::take(&mut run.history.failed_handlers);
    handlers.retain(|handler| !is_outdated(handler));
    for HandlerFailure { event, message, operation, paused_branch } in result.handler_failures.iter().cloned() {
        let message = truncate_middle(&message, MESSAGE_BYTES_MAX).unwrap_or(message);
        handlers.push(FailedHandler {
            event,
            message,
            operation,
            paused_branch,
            failed_ms: now_ms,
            is_outdated: false,
        });
    }
    let ended = handlers.iter().filter(|handler| !is_waiting(&run.history, handler)).count();
    let forgotten = handlers.extract_if(.., |handler| !is_waiting(&run.history, handler));
    forgotten.take(ended.saturating_sub(ENDED_MAX)).for_each(drop);
    run.history.failed_handlers = handlers;
}

/// Marks the blocking failures of the `outdated` operations, whose arguments the new version computes in another way. A
/// rescue then has a worker make these calls again, instead of retrying them with the old arguments (03/E-2325).
pub(crate) fn on_migrated(run: &mut Run, outdated: &[u64]) {
    for handler in &mut run.history.failed_handlers {
        handler.is_outdated |= outdated.contains(&handler.operation);
    }
}

/// Copies the failed handlers of a run that continues as new (see `renewal`) to its next generation, as handlers that
/// have ended.
pub(crate) fn inherit(run: &mut Run, earlier: &RunHistory) {
    let ended = earlier.failed_handlers.iter().map(|handler| FailedHandler {
        operation: 0,
        paused_branch: 0,
        ..handler.clone()
    });
    run.history.failed_handlers = ended.collect();
}

/// Returns whether a rescue applies to the failed handlers of a run. It does so unless the run itself has failed in a
/// way that this rescue continues.
pub(crate) fn are_rescued(run: &Run, is_forced: bool) -> bool {
    let status = run.wf_run.status();
    let continues_run = status == LhStatus::Error || (is_forced && status == LhStatus::Exception);
    !run.history.failed_handlers.is_empty() && !continues_run
}

/// Checks that a rescue can continue a failed handler.
///
/// # Errors
/// `FAILED_PRECONDITION` if the run has ended or no handler waits for a rescue.
pub(crate) fn require_waiting(run: &Run) -> Result<(), Rejection> {
    if run.is_terminal() || waiting(&run.history).next().is_none() {
        let text = "The failed handlers of this WfRun have ended, so a rescue cannot continue them. Send their events \
                    again under new ids if that is safe, and dismiss the failures.";
        return Err(Rejection::new(RejectionCode::FailedPrecondition, text));
    }
    Ok(())
}

/// Makes an activation due if any of these handlers is paused. Their records must have been removed, so that the
/// request no longer lists their branches as paused.
fn resume(run: &mut Run, handlers: &[FailedHandler]) {
    if handlers.iter().any(|handler| handler.paused_branch != 0) {
        activations_mut(run).is_due = true;
        control::discard_result(run);
    }
}

/// Starts the operations of the blocking failures again, and continues the paused branches.
pub(crate) fn retry(run: &mut Run) {
    let operations = blocking_operations(&run.history);
    let retried = take_waiting(&mut run.history);
    resume(run, &retried);
    let outdated: Vec<u64> =
        retried.iter().filter(|handler| handler.is_outdated).map(|handler| handler.operation).collect();
    for pending in take_postponed(run, &operations) {
        if outdated.contains(&operation_of(&pending)) {
            call_again(run, pending);
        } else {
            retries::retry_later(run, pending);
        }
    }
}

/// Moves the blocking failures of these operations back to the inbox, after late reports have overruled them. In the
/// inbox, an overruled failure is replaced by a retry, so the workflow never sees it (04/E-2812).
pub(crate) fn release(run: &mut Run, operations: &[u64]) {
    let mut released = blocking_operations(&run.history);
    released.retain(|operation| operations.contains(operation));
    if released.is_empty() || matches!(run.wf_run.status(), LhStatus::Completed | LhStatus::Exception) {
        return;
    }
    run.history.failed_handlers.retain(|handler| !released.contains(&handler.operation));
    let failures = take_postponed(run, &released);
    activations_mut(run).inbox.extend(failures);
}

/// Has a worker execute the statement with a failed call again. The task keeps its idempotency key if its arguments
/// stay the same.
fn call_again(run: &mut Run, pending: PendingOutcome) {
    activations_mut(run).kept_steps.extend(pending.retry.as_ref().map(kept_steps::of_retry));
    if let Some(outcome) = pending.outcome {
        retries::set_outdated(run, outcome);
    }
}

/// Forgets all failed handlers. The handlers that wait for a rescue get their errors now, and so end.
pub(crate) fn dismiss(run: &mut Run) {
    let operations = if run.is_terminal() { Vec::new() } else { blocking_operations(&run.history) };
    if !run.is_terminal() && activations_mut(run).pauses_handlers {
        let dismissed = take_waiting(&mut run.history);
        resume(run, &dismissed);
        activations_mut(run).has_dismissed_handlers = true;
        activations_mut(run).dismissed_events.extend(dismissed.into_iter().map(|handler| handler.event));
    }
    run.history.failed_handlers.clear();
    for mut pending in take_postponed(run, &operations) {
        pending.outcome.iter_mut().for_each(|outcome| outcome.is_dismissed = true);
        activations_mut(run).inbox.push(pending);
    }
}

fn take_postponed(run: &mut Run, operations: &[u64]) -> Vec<PendingOutcome> {
    activations_mut(run).postponed.extract_if(.., |pending| operations.contains(&operation_of(pending))).collect()
}
