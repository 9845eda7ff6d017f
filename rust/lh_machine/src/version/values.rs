//! Selects how values are masked.

use super::BehaviorChange;

/// A mask can cover single fields of JSON. Before version 19, it covered a whole value (03/E-3110).
pub const FIELD_MASKS: BehaviorChange = BehaviorChange::since(19);
