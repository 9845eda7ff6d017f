//! Selects the behaviour of rescues and reruns that use a fix.

use super::BehaviorChange;

/// A worker executes a new version against the recorded steps before a rescue or a rerun uses it,
/// and whether any failure of a handler waits for a rescue. Before version 19, a rescued run moved afterwards, or
/// continued with its old code (03/E-3000 to E-3021).
pub const REPLAYED_FIXES: BehaviorChange = BehaviorChange::since(19);
