//! Refuses an event whose handler the workflow has closed for good, with `finish_handlers()` (05/E-8011).
//!
//! Only the edges of the WfSpec say whether a handler or a `receive` can still follow. In doubt, the event is accepted.

use std::collections::BTreeSet;

use crate::{
    MachineVersion, Rejection, RejectionCode,
    extensions::{ACTIVATION_NODE, RENEWING, REPEATED, has_mark},
    key,
    pb::{self, node::Node},
    run::{NodeRunRef, Run, is_terminal},
    version::CLOSED_HANDLERS,
};

/// End of the name of the node that stands for a call of `finish_handlers()`.
const CLOSING_SUFFIX: &str = "-finish-handlers-WAIT_FOR_CONDITION";

/// Start of the name of a request, whose sender waits for a reply and so learns of a closed handler (03/E-6404).
const REQUEST_PREFIX: &str = "request-";

/// Rejects an event that only a closed handler could have taken.
///
/// # Errors
/// `FAILED_PRECONDITION` if the run has closed the handler, and nothing that takes the event can follow.
pub(crate) fn require_open(run: &Run, event: &str, version: MachineVersion) -> Result<(), Rejection> {
    let is_active = run.spec.is_resumable && !run.is_terminal() && !run.is_being_deleted();
    if version.is_before(CLOSED_HANDLERS) || !is_active || event.starts_with(REQUEST_PREFIX) || !is_closed(run, event) {
        return Ok(());
    }
    let id = key::path(&run.id()).join("_");
    let text = format!("The event was not sent: run {id} has closed its handler of {event} with finish_handlers().");
    Err(Rejection::new(RejectionCode::FailedPrecondition, text).because("RUN_ENDED", &[]))
}

fn is_closed(run: &Run, event: &str) -> bool {
    let takes = |node: &pb::Node| matches!(&node.node, Some(Node::ExternalEvent(it)) if it.external_event_def_id.iter().any(|id| id.name == event));
    let open = run.wf_run.thread_runs.iter().filter(|thread| !is_terminal(thread.status())).map(NodeRunRef::current);
    if open.clone().any(|node_ref| run.node_of(node_ref).is_some_and(takes)) {
        return false;
    }
    let Some(thread) = run.spec.thread(&run.spec.wf_spec.entrypoint_thread_name) else { return false };
    let current: Vec<&str> = open.filter_map(|at| Some(run.node_run(at)?.node_name.as_str())).collect();
    let closing = thread.nodes.keys().map(String::as_str).filter(|name| name.ends_with(CLOSING_SUFFIX)).collect();
    let may_take = |name: &str| thread.nodes.get(name).is_some_and(|node| takes(node) || has_mark(node, RENEWING));
    current.first().is_some_and(|main| reachable(thread, closing).contains(main))
        && !current.contains(&ACTIVATION_NODE)
        && thread.nodes.values().any(|node| takes(node) && has_mark(node, REPEATED))
        && !reachable(thread, current).into_iter().any(may_take)
}

/// Returns the nodes in `pending`, and those that the code can reach from them.
fn reachable<'a>(thread: &'a pb::ThreadSpec, mut pending: Vec<&'a str>) -> BTreeSet<&'a str> {
    let mut reached = BTreeSet::new();
    while let Some(name) = pending.pop() {
        if let Some(node) = thread.nodes.get(name).filter(|_| name != ACTIVATION_NODE)
            && reached.insert(name)
        {
            pending.extend(node.outgoing_edges.iter().map(|edge| edge.sink_node_name.as_str()));
        }
    }
    reached
}
