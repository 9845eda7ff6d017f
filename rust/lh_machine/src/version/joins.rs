//! Versions how the server waits for the branches of Python workflows.

use super::BehaviorChange;

/// The result of an activation can have joins. Before version 19, every outcome caused an
/// activation (03/E-2700).
pub const JOINS: BehaviorChange = BehaviorChange::since(19);

/// An early activation ends the joins of its run, and can have their results. Before version 21, it
/// had only the result of its own report (03/E-5080).
pub const EARLY_JOINS: BehaviorChange = BehaviorChange::since(21);

/// An early activation can have a packed result, and workers may put long texts behind the rows of a change. Before
/// version 22, a packed result was ignored, and a request had a large value only as its first one (03/E-6100).
pub const LONG_TEXTS: BehaviorChange = BehaviorChange::since(22);
