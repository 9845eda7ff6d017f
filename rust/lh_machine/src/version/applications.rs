//! Versions what the machine knows about applications.

use super::BehaviorChange;

/// A call of another application's task gets the options that its owner has deployed. Before
/// version 20, it always had those of its node (04/E-4210).
pub const OWNER_OPTIONS: BehaviorChange = BehaviorChange::since(20);
