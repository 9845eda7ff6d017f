//! Checks edges (X-12..X-19): their sinks, conditions and mutations.

use super::view::ThreadSpecView;
use super::{Reason, condition, mutation};
use crate::{extensions, pb};

/// Checks all edges of a node.
pub(super) fn require_all(view: &ThreadSpecView<'_>, node_name: &str, node: &pb::Node) -> Result<(), Reason> {
    for edge in &node.outgoing_edges {
        require(view, (node_name, node), edge)
            .map_err(|reason| format!("Edge with sink node {} invalid: {reason}", edge.sink_node_name))?;
    }
    Ok(())
}

fn require(view: &ThreadSpecView<'_>, (node_name, node): (&str, &pb::Node), edge: &pb::Edge) -> Result<(), Reason> {
    if edge.sink_node_name == node_name && !extensions::has_mark(node, extensions::AWAITED) {
        return Err("Self loop not allowed!".to_owned());
    }
    let Some(sink) = view.thread.nodes.get(&edge.sink_node_name) else {
        return Err(format!("refers to missing node {}", edge.sink_node_name));
    };
    if matches!(sink.node, Some(pb::node::Node::Entrypoint(_))) {
        return Err("the ENTRYPOINT node cannot be the sink of an edge".to_owned());
    }
    match &edge.edge_condition {
        Some(pb::edge::EdgeCondition::Condition(expression)) => condition::require(view, expression)?,
        Some(pb::edge::EdgeCondition::LegacyCondition(legacy)) => condition::require_legacy(view, legacy)?,
        None => {}
    }
    edge.variable_mutations.iter().try_for_each(|mutation| mutation::require(view, node_name, mutation))
}
