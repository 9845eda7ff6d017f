//! Versions how timers are stored and fired.

use super::BehaviorChange;

/// The timers of permit pools are also listed in a table of their own. Before version 20, a shard
/// had to read all timers to find them (08/E-4000).
pub const POOL_TIMER_TABLE: BehaviorChange = BehaviorChange::since(20);

/// A finished run outlasts a timer that fires before the end of its retention. Before version 20,
/// a clock that was set back deleted it (08/E-4001).
pub const RETENTION_DUE_CHECK: BehaviorChange = BehaviorChange::since(20);

/// The timers of Python workflows start over when a clock is corrected. Before version 22, they counted as instants
/// (03/E-6720).
pub const WORKFLOW_TIMERS_RESTART: BehaviorChange = BehaviorChange::since(22);
