//! Versions what the key of a child run means.

use super::BehaviorChange;

/// A Python workflow that repeats the key of a child waits for the first child. Before version 21,
/// the repeated call failed (03/E-5100).
pub const KEYED_CHILD_JOINS: BehaviorChange = BehaviorChange::since(21);
