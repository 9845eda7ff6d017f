//! Versions the pauses of tasks.

use super::BehaviorChange;

/// An attempt of a paused task has no permit. Before version 23, it kept those of the limits whose names precede that
/// of the pause (04/E-8200).
pub const PAUSES_WITHOUT_PERMITS: BehaviorChange = BehaviorChange::since(23);
