//! Versions the limits whose starts have weights.

use super::BehaviorChange;

/// A start counts as much as an input of its task says. Before version 21, each start counted as 1
/// (04/E-5660).
pub const WEIGHTED_STARTS: BehaviorChange = BehaviorChange::since(21);
