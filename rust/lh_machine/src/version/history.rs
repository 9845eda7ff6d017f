//! Selects what a run records about its past.

use super::BehaviorChange;

/// A rerun records that it has begun among steps that were chosen together. Before version 19, a
/// further rerun from an earlier one of them never started the others (03/E-1153).
pub const SPLIT_DECISIONS: BehaviorChange = BehaviorChange::since(19);

/// A run records its rescues, migrations and cancellations. Before version 19, it recorded only
/// corrections (03/E-3400).
pub const INTERVENTION_RECORDS: BehaviorChange = BehaviorChange::since(19);

/// An activation that fails its run keeps its call trace. Before version 19, it did not (03/E-3401).
pub const FAILED_ACTIVATION_TRACES: BehaviorChange = BehaviorChange::since(19);
