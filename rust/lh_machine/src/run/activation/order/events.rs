//! Lets a workflow see an event before whatever has happened after it, however late its worker comes (03/E-2900).
//!
//! An event enters the inbox only when a `receive` claims it, and a loop reaches its next `receive` only in an
//! activation. Suppose that events A and B arrive, and then a timer expires, while no worker is there. The inbox has A
//! and the timer, so the workflow would time out although B came in time.
//!
//! To prevent that, each outcome notes the latest unclaimed event that is older than itself. A request ends before such
//! an outcome, here after A. The workflow can then ask for B, and B is inserted into the inbox before the timer.

use super::keys;
use crate::{
    admin::OperationOutcome,
    internal::PendingOutcome,
    pb::node_run::NodeType,
    run::{
        NodeRunRef, Run,
        activation::{node_ref_of, node_type},
        milliseconds,
    },
};

/// Returns the sequence number of the event that a NodeRun has claimed.
fn claimed_by(run: &Run, node_ref: NodeRunRef) -> Option<u64> {
    let NodeType::ExternalEvent(waiting) = node_type(run, node_ref)? else { return None };
    run.events.posted(waiting.external_event_id.as_ref()?).map(|posted| posted.sequence)
}

/// Returns the sequence number of the latest unclaimed event that precedes the outcome of a NodeRun, or 0. A timer
/// counts from its due time, because in a stopped run its NodeRun ends only later.
pub(in crate::run::activation) fn latest_before(run: &Run, node_ref: NodeRunRef) -> u64 {
    let happened_ms = match node_type(run, node_ref) {
        Some(NodeType::Sleep(sleep)) => sleep.maturation_time.as_ref().map(milliseconds),
        _ => keys::stored_ms(run, node_ref),
    };
    let own_sequence = claimed_by(run, node_ref).unwrap_or(u64::MAX);
    run.events.latest_unclaimed(own_sequence, happened_ms.unwrap_or(i64::MAX)).unwrap_or(0)
}

/// Returns the index in the inbox for the outcome of a NodeRun that has claimed an event, if outcomes that happened
/// later are already there. The event never overtakes an outcome that the current activation has got.
pub(super) fn place(run: &Run, node_ref: NodeRunRef) -> Option<usize> {
    let sequence = claimed_by(run, node_ref)?;
    let activations = run.history.activations.as_deref().filter(|it| it.retries_first.is_none())?;
    let current = activations.current.and_then(|at| run.nodes.get(&node_ref_of(at))?.activation.as_deref());
    let delivered = current.map_or(0, |activation| activation.outcomes as usize);
    let stored_ms = keys::stored_ms(run, node_ref);
    let is_younger = |pending: &PendingOutcome| {
        let Some(outcome) = &pending.outcome else { return false };
        outcome.earlier_event >= sequence || stored_ms.is_some() && outcome.wait_end_ms > stored_ms
    };
    activations.inbox.iter().skip(delivered).position(is_younger).map(|index| delivered + index)
}

/// Returns whether a request must end between two outcomes, because `first` may lead to the `receive` of an event that
/// precedes `second`. The calls of a fan-out stay together. A run that is being cancelled gets all outcomes at once, so
/// that the cancellation is not delayed.
pub(in crate::run::activation) fn separates(run: &Run, first: &OperationOutcome, second: &OperationOutcome) -> bool {
    let follows_unclaimed = second.earlier_event != 0
        && (first.node_name != second.node_name || first.earlier_event != second.earlier_event)
        && run.events.latest_unclaimed(second.earlier_event + 1, i64::MAX).is_some();
    run.history.cancellation.is_none() && (follows_unclaimed || keys::may_lie_between(first, second))
}
