//! Versions how the machine passes on Python calls.

use super::BehaviorChange;

/// A task gets its argument binding, and the marks of omitted arguments. Before version 19, it got only the
/// inputs of its TaskDef (04/E-3300).
pub const ARGUMENT_BINDINGS: BehaviorChange = BehaviorChange::since(19);
