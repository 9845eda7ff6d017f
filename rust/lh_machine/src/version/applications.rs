//! Versions what the machine knows about applications.

use super::BehaviorChange;

/// A call of another application's task gets the options that its owner has deployed. Before
/// version 20, it always had those of its node (04/E-4210).
pub const OWNER_OPTIONS: BehaviorChange = BehaviorChange::since(20);

/// The exception of a child run gets the aliases that its application has deployed. Before version 22, it had only
/// those that its worker knew (03/E-6410).
pub const CHILD_EXCEPTION_ALIASES: BehaviorChange = BehaviorChange::since(22);
