//! Versions how the server waits for the branches of Python workflows.

use super::BehaviorChange;

/// The result of an activation can have joins. Before version 19, every outcome caused an
/// activation (03/E-2700).
pub const JOINS: BehaviorChange = BehaviorChange::since(19);

/// An early activation ends the joins of its run, and can have their results. Before version 21, it
/// had only the result of its own report (03/E-5080).
pub const EARLY_JOINS: BehaviorChange = BehaviorChange::since(21);

/// An early activation can have a packed result, and workers may put long texts behind the rows of a change, and send
/// variables as pieces. Before version 22, packed results and pieces were ignored, and a request had a large value only
/// as its first one (03/E-6100, E-6104).
pub const LONG_TEXTS: BehaviorChange = BehaviorChange::since(22);

/// The joins of a result can have queued calls. Before version 22, only a worker began them (03/E-2704).
pub const QUEUED_CALLS: BehaviorChange = BehaviorChange::since(22);

/// A run with very many threads archives the completed ones in batches. Before version 22, it archived each at once
/// (03/E-921).
pub const ARCHIVED_BATCHES: BehaviorChange = BehaviorChange::since(22);

/// The result of a child run that only fills its parent's inbox moves only the thread that waits for it. Before version
/// 22, the parent made a pass over all its threads (03/E-2700).
pub const SINGLE_WAITS: BehaviorChange = BehaviorChange::since(22);
