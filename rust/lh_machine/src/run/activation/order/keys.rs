//! Orders an event with a correlation key by the time at which the key has stored it (03/E-2904).
//!
//! Such an event stays at the shard of its key until a `receive` asks for it, so the run cannot know that it exists. It
//! might be older than the end of any other *wait*, which is a timer, an event or a user task. In a workflow with
//! correlation keys, the end of a wait therefore begins a new request. That request is sent only after the awaited keys
//! have been asked for the events that they have.

use crate::{
    admin::OperationOutcome,
    pb::node_run::NodeType,
    run::{NodeRunRef, Run, activation::node_type, milliseconds},
};

/// Returns the time at which the wait of a completed NodeRun has ended. Returns `None` for other nodes than waits, and
/// in a workflow without correlation keys.
pub(in crate::run::activation) fn wait_end_ms(run: &Run, node_ref: NodeRunRef) -> Option<i64> {
    if run.spec.keyed_events.is_empty() {
        return None;
    }
    let time = match node_type(run, node_ref)? {
        NodeType::Sleep(sleep) => sleep.maturation_time,
        NodeType::ExternalEvent(waiting) => waiting.event_time,
        NodeType::UserTask(_) => run.nodes.get(&node_ref)?.user_task_run.as_ref()?.events.last()?.time,
        _ => None,
    };
    stored_ms(run, node_ref).or(time.as_ref().map(milliseconds))
}

/// Returns when the correlation key stored the event that a NodeRun has claimed, or `None` if the event has no key.
pub(in crate::run::activation) fn stored_ms(run: &Run, node_ref: NodeRunRef) -> Option<i64> {
    let NodeType::ExternalEvent(waiting) = node_type(run, node_ref)? else { return None };
    run.events.posted(waiting.external_event_id.as_ref()?)?.stored_at_key_ms
}

/// Returns whether an event that is still at its key may have happened between two outcomes. Outcomes of the same node,
/// as in a fan-out, are never separated.
pub(super) fn may_lie_between(first: &OperationOutcome, second: &OperationOutcome) -> bool {
    second.wait_end_ms.is_some() && first.node_name != second.node_name
}

/// Returns whether the awaited keys must have sent their events before the next activation begins.
pub(in crate::run) fn need_check(run: &Run) -> bool {
    let idle = run.history.activations.as_deref().filter(|activations| activations.current.is_none());
    let next = idle.and_then(|activations| activations.inbox.first()?.outcome.as_ref());
    run.history.cancellation.is_none() && next.is_some_and(|outcome| outcome.wait_end_ms.is_some())
}
