//! Records the nodes that have had effects since a failure, so that a refused rescue can name them (03/E-1963).
//!
//! The refusal says, for example, "Since its failure, the workflow has begun or cancelled refund". When a workflow gets
//! a second failure, the server cannot know which of the two will end the run: the first may have been caught long ago,
//! or its cleanup may still be running. So each of the latest failures has its own list of nodes, and the origin of the
//! run's failure selects among them at the end.

use std::mem::take;

use crate::{
    MachineVersion,
    internal::{Activations, HandledFailure},
    run::Run,
    version::LATER_NODES_PER_FAILURE,
};

/// Maximum number of nodes in a list.
pub const LATER_NODES_MAX: usize = 5;

/// Number of lists that are kept for earlier failures.
const HANDLED_FAILURES_MAX: usize = 2;

/// Adds a node to a list, unless the list already has it or is full.
pub(crate) fn add(nodes: &mut Vec<String>, name: &str) {
    if nodes.len() < LATER_NODES_MAX && !nodes.iter().any(|it| it == name) {
        nodes.push(name.to_owned());
    }
}

/// Forgets all nodes.
pub(crate) fn clear(activations: &mut Activations) {
    activations.later_nodes.clear();
    activations.failed_nodes.clear();
    activations.handled_failures.clear();
}

/// Begins a new list, because the workflow receives a timeout, its cancellation or the failures of the `failed` nodes.
pub(crate) fn begin<'a>(
    activations: &mut Activations,
    mut failed: impl Iterator<Item = &'a String>,
    version: MachineVersion,
) {
    let Activations { later_nodes, failed_nodes, handled_failures, .. } = activations;
    // Old logs have a single list, which is cleared unless one of its own nodes has failed.
    if version.is_before(LATER_NODES_PER_FAILURE) {
        if !failed.any(|name| later_nodes.contains(name)) {
            later_nodes.clear();
        }
        return;
    }
    if !later_nodes.is_empty() {
        handled_failures.push(HandledFailure { failed_nodes: take(failed_nodes), later_nodes: take(later_nodes) });
        handled_failures.drain(..handled_failures.len().saturating_sub(HANDLED_FAILURES_MAX));
    }
    failed.for_each(|name| add(failed_nodes, name));
}

/// Forgets the nodes whose failures a rescue undoes, but keeps the lists. If the rescued failure happened in the
/// cleanup after an earlier failure, the earlier failure will end the run again.
pub(crate) fn on_rescue(activations: &mut Activations, version: MachineVersion) {
    begin(activations, std::iter::empty(), version);
    activations.failed_nodes.clear();
}

/// Returns the nodes that have had effects since the failure that has ended a run. If no list belongs to that failure,
/// returns the latest list that is not empty.
pub fn since_failure(run: &Run) -> Vec<String> {
    let Some(activations) = run.history.activations.as_deref() else { return Vec::new() };
    let mut lists: Vec<_> = activations.handled_failures.iter().map(|it| (&it.failed_nodes, &it.later_nodes)).collect();
    lists.extend([(&activations.failed_nodes, &activations.later_nodes)].into_iter().filter(|it| !it.1.is_empty()));
    let origin = run.threads.get(&0).and_then(|main| main.origin.as_deref());
    let own = origin.and_then(|origin| lists.iter().rposition(|(failed, _)| failed.contains(&origin.node_name)));
    let mut nodes = Vec::new();
    for (_, later) in &lists[own.unwrap_or(lists.len().saturating_sub(1))..] {
        later.iter().for_each(|name| add(&mut nodes, name));
    }
    nodes
}
