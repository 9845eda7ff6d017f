//! Lets the workflows of a tree catch up from the top (03/E-4460, decision 098).
//!
//! Suppose that a parent's timeout around a child run has expired while no worker was there. If the child's activation
//! came first, the child could complete although its parent is about to cancel it, and so would never clean up. The
//! activations and shortcuts of a run therefore wait while one of its ancestors *lags*, which means that the ancestor's
//! workflow has not reacted to an outcome or a due timer within a grace period (see `lag`).

use super::{ancestor_keys, lag};
use crate::{
    MachineVersion, Stamp, State,
    pb::node_run::NodeType,
    run::{NodeRunRef, Run, activation::node_type},
    state::Context,
    version::BLOCKED_TASKS,
};

/// Returns whether the activations of a run wait while an ancestor lags. A run with a pending replay is exempt, because
/// a replay only computes a state and begins no operation. A cancelled run is exempt too, because the ancestor's lag
/// may last until that run has reacted.
pub(super) fn follows_ancestors(run: &Run) -> bool {
    run.history.cancellation.is_none() && run.history.activations.as_deref().is_some_and(|it| it.replay.is_none())
}

/// Returns the key of the nearest ancestor that lags, given a function that finds runs.
pub(super) fn lagging_ancestor<'a>(run: &Run, now_ms: i64, find: impl Fn(&[u8]) -> Option<&'a Run>) -> Option<Vec<u8>> {
    ancestor_keys(run).find(|key| find(key).is_some_and(|ancestor| lag::is_lagging(ancestor, now_ms)))
}

/// Returns whether the early activation in a report must be dropped, because an ancestor of the run lags.
pub(in crate::run) fn blocks_early_activation(run: &Run, state: &State, stamp: &Stamp) -> bool {
    MachineVersion::from_stamp(stamp).is_at_least(BLOCKED_TASKS)
        && lagging_ancestor(run, stamp.now_ms, |key| state.run(key)).is_some()
}

/// Returns whether a run must not take a shortcut after a NodeRun, because an ancestor lags. The outcome then waits for
/// an activation. A standalone run is exempt, because it may have no worker for activations. The ENTRYPOINT node is
/// exempt too: its shortcut only begins the workflow, and reacts to no outcome.
pub(in crate::run) fn holds_shortcut(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> bool {
    context.machine_version.is_at_least(BLOCKED_TASKS)
        && !run.spec.is_standalone
        && lagging_ancestor(run, context.now_ms, |key| context.related_runs.get(key)).is_some()
        && !matches!(node_type(run, node_ref), Some(NodeType::Entrypoint(_)))
}
