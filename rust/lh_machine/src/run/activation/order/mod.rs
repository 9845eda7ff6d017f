//! Gives the outcome of a retried task the place of its failure, before what has happened in the outage (03/E-1574).
//!
//! `events` gives an event its place by the time of its arrival, and `keys` does so for one with a correlation key.

pub(super) mod events;
pub(in crate::run) mod keys;

use super::{activations_mut, node_type, retries};
use crate::{
    internal::{PendingOutcome, RetriesFirst},
    pb::node_run::NodeType,
    run::{NodeRunRef, Run, milliseconds},
};

/// Has the next activation wait for the retry of an error. `place` is that of the error in the inbox.
pub(super) fn put_first(run: &mut Run, failed: &PendingOutcome, place: usize, now_ms: i64) {
    let Some(outcome) = failed.outcome.as_ref().filter(|_| retries::is_retriable_error(failed)) else { return };
    let first = RetriesFirst { operations: Vec::new(), place: place as u32, since_ms: now_ms, until_ms: 0 };
    activations_mut(run).retries_first.get_or_insert(first).operations.push(outcome.operation);
}

/// Ends that wait after a timeout, which only a worker can start again (03/E-1822). 0 is none.
pub(super) fn limit(run: &mut Run, timeout_ms: i64, now_ms: i64) {
    let activations = activations_mut(run);
    activations.rescued_ms = 0;
    if let Some(first) = activations.retries_first.as_mut().filter(|_| timeout_ms > 0) {
        (first.until_ms, activations.rescued_ms) = (now_ms.saturating_add(timeout_ms), now_ms);
    }
}

/// Returns the time at which the wait ends at the latest.
pub(in crate::run) fn until_ms(run: &Run) -> Option<i64> {
    Some(run.history.activations.as_deref()?.retries_first.as_ref()?.until_ms).filter(|until_ms| *until_ms > 0)
}

/// Returns whether no activation may begin, because such a retry is open. Other operations than tasks may wait for the
/// other branches.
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

/// Adds the outcome of a NodeRun to the inbox. A timer that has expired since the repair ends the wait.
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
    if place < activations.inbox.len() {
        place = place.max(super::joins::fixed_outcomes(activations));
    }
    activations.inbox.insert(place, pending);
}
