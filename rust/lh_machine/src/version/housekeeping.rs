//! Versions what deployments declare about schedules, retention and titles.

use super::BehaviorChange;

/// A schedule keeps the module that has declared it. Before version 19, it did not (07/E-3211).
pub const DECLARED_SCHEDULES: BehaviorChange = BehaviorChange::since(19);

/// A child can inherit the retention period of its parent. Before version 19, such a child was
/// kept forever (03/E-3221).
pub const INHERITED_RETENTION: BehaviorChange = BehaviorChange::since(19);

/// The title of a searchable record has values of the records in it. Before version 19, it had
/// them only if the record had no values of its own (07/E-3240).
pub const NESTED_TITLES: BehaviorChange = BehaviorChange::since(19);

/// The counts of a day include its deleted runs, by their last status, since version 23 (07/E-8210).
pub const DELETED_RUN_COUNTS: BehaviorChange = BehaviorChange::since(23);
