//! Executes WAIT_FOR_CONDITION nodes: the condition is evaluated on every step, that is, after every command and every
//! mutation of the run (03/E-463).

use super::NodeProgress;
use crate::{
    pb::{self, wait_for_condition_node::NodeCondition},
    run::{NodeRunRef, Run, failure, scope::RunScope},
    state::Context,
    value::{Scope, condition},
};

/// Finishes the node once the condition holds.
pub(super) fn progress(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> NodeProgress {
    let Some(node_run) = run.node_run(node_ref) else { return NodeProgress::Waiting };
    let node = run
        .spec_of(node_ref.thread)
        .node(&node_run.thread_spec_name, &node_run.node_name)
        .and_then(|node| node.node.as_ref());
    let Some(pb::node::Node::WaitForCondition(node)) = node else { return NodeProgress::Waiting };
    let scope = RunScope::of(run, node_ref.thread, context);
    let holds = match &node.node_condition {
        Some(NodeCondition::Condition(condition)) => condition::condition_holds(condition, &scope),
        Some(NodeCondition::LegacyCondition(legacy)) => condition::legacy_holds(legacy, &scope),
        None => Ok(true),
    };
    match holds.map_err(|error| scope.mask_error(error)) {
        Ok(true) => NodeProgress::done(context),
        Ok(false) => NodeProgress::Waiting,
        Err(error) => NodeProgress::Failed(failure::value_failure("VAR_SUB_ERROR", error)),
    }
}
