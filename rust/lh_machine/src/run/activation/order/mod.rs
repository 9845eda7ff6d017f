//! Inserts outcomes into the inbox in the order in which the workflow should see them (03/E-1574).
//!
//! The *inbox* has the outcomes that the workflow has not received yet, and a new outcome usually goes to its end.
//! `events` and `keys` let an event overtake what has happened after it, and this file lets the retries of a rescue
//! overtake.
//!
//! Suppose that a task races with other work, and fails during an outage. The other work ends before the rescue, so the
//! outage would decide the race. If a failure has such rivals, no activation begins until the retried tasks have ended,
//! and their outcomes take the position that their errors had in the inbox.

pub(super) mod events;
pub(in crate::run) mod keys;

use super::{activations_mut, node_type, retries};
use crate::{
    internal::{PendingOutcome, RetriesFirst},
    pb::node_run::NodeType,
    run::{NodeRunRef, Run, milliseconds},
};

/// Makes the next activation wait for the retry of a failed operation. `place` is the index in the inbox at which the
/// outcome of the first such retry is inserted.
pub(crate) fn put_first(run: &mut Run, failed: &PendingOutcome, place: usize, now_ms: i64) {
    let Some(outcome) = failed.outcome.as_ref().filter(|_| retries::is_retriable_error(failed)) else { return };
    let first = RetriesFirst { operations: Vec::new(), place: place as u32, since_ms: now_ms, until_ms: 0 };
    activations_mut(run).retries_first.get_or_insert(first).operations.push(outcome.operation);
}

/// Limits the wait for the retries to `timeout_ms` from now; 0 means no limit. The workflow has a timeout of this
/// length beside the retried tasks, but only an activation can start its timer again (03/E-1822).
pub(crate) fn limit(run: &mut Run, timeout_ms: i64, now_ms: i64) {
    let activations = activations_mut(run);
    activations.rescued_ms = 0;
    if let Some(first) = activations.retries_first.as_mut().filter(|_| timeout_ms > 0) {
        (first.until_ms, activations.rescued_ms) = (now_ms.saturating_add(timeout_ms), now_ms);
    }
}

/// Returns the time at which the wait for the retries ends at the latest.
pub(in crate::run) fn until_ms(run: &Run) -> Option<i64> {
    Some(run.history.activations.as_deref()?.retries_first.as_ref()?.until_ms).filter(|until_ms| *until_ms > 0)
}

/// Returns whether the next activation must still wait for a retried task. It does not wait for other retried
/// operations, because those may end only after other branches have continued.
pub(super) fn is_waiting(run: &Run, now_ms: i64) -> bool {
    let Some(first) = run.history.activations.as_deref().and_then(|it| it.retries_first.as_ref()) else { return false };
    let is_retrying = |number: i32| {
        let step = super::branch(run, number).and_then(|branch| branch.step.as_ref());
        step.is_some_and(|step| first.operations.contains(&step.operation))
            && run.current_node_ref(number).is_some_and(|at| matches!(node_type(run, at), Some(NodeType::Task(_))))
    };
    run.history.cancellation.is_none()
        && until_ms(run).is_none_or(|until_ms| now_ms < until_ms)
        && run.wf_run.thread_runs.iter().any(|thread| is_retrying(thread.number))
}

/// Adds the outcome of a NodeRun to the inbox, at its proper position. A timer that has expired since the rescue or
/// rerun also ends the wait for the retries.
pub(super) fn insert(run: &mut Run, node_ref: NodeRunRef, pending: PendingOutcome) {
    let expiry_ms = match node_type(run, node_ref) {
        Some(NodeType::Sleep(sleep)) => sleep.maturation_time.as_ref().map(milliseconds),
        _ => None,
    };
    let place_of_event = events::place(run, node_ref);
    let activations = activations_mut(run);
    activations.retries_first.take_if(|first| expiry_ms > Some(first.since_ms));
    let mut place = place_of_event.unwrap_or(activations.inbox.len());
    if let Some((first, outcome)) = activations.retries_first.as_mut().zip(pending.outcome.as_ref())
        && first.operations.contains(&outcome.operation)
    {
        place = place.min(first.place as usize);
        first.place += 1;
    }
    // No outcome may overtake the results on which a join has already acted.
    if place < activations.inbox.len() {
        place = place.max(super::joins::fixed_outcomes(activations));
    }
    activations.inbox.insert(place, pending);
}
