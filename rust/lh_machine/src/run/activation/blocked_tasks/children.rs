//! Lets the workflows of a tree catch up from the top (03/E-4460, decision 112).
//!
//! A child that went first could complete although its parent is about to give it up, and so would never clean up.

use super::{ancestor_keys, lag};
use crate::{
    MachineVersion, Stamp, State,
    pb::node_run::NodeType,
    run::{NodeRunRef, Run, activation::node_type},
    state::Context,
    version::BLOCKED_TASKS,
};

/// Returns whether the workflow of a run waits while an ancestor lags. The lag may in turn wait for a cancelled run.
pub(super) fn follows_ancestors(run: &Run) -> bool {
    run.history.cancellation.is_none() && run.history.activations.as_deref().is_some_and(|it| it.replay.is_none())
}

/// Returns the key of the nearest ancestor that lags, given a function that finds runs.
pub(super) fn lagging_ancestor<'a>(run: &Run, now_ms: i64, find: impl Fn(&[u8]) -> Option<&'a Run>) -> Option<Vec<u8>> {
    ancestor_keys(run).find(|key| find(key).is_some_and(|ancestor| lag::is_lagging(ancestor, now_ms)))
}

/// Returns whether the activation that a report carries must be dropped.
pub(in crate::run) fn blocks_early_activation(run: &Run, state: &State, stamp: &Stamp) -> bool {
    MachineVersion::from_stamp(stamp).is_at_least(BLOCKED_TASKS)
        && lagging_ancestor(run, stamp.now_ms, |key| state.run(key)).is_some()
}

/// Returns whether the outcome of a NodeRun must wait for an activation. A standalone run may have no worker.
pub(in crate::run) fn holds_shortcut(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> bool {
    context.machine_version.is_at_least(BLOCKED_TASKS)
        && !run.spec.is_standalone
        && lagging_ancestor(run, context.now_ms, |key| context.related_runs.get(key)).is_some()
        && !matches!(node_type(run, node_ref), Some(NodeType::Entrypoint(_)))
}
