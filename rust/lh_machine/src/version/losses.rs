//! Versions the rules by which no work of a run is lost without an error.

use super::BehaviorChange;

/// A run records the machine version with which it began. Before version 23, none did (03/E-7500).
pub const FIRST_VERSIONS: BehaviorChange = BehaviorChange::since(23);

/// A run cleans up however it ends. Before version 23, a start replaced a run without its cleanup, a failed run cleaned
/// up only on request, and a cancellation could not delete (03/E-7510 to E-7512).
pub const UNIFORM_CLEANUP: BehaviorChange = BehaviorChange::since(23);

/// A sender can ask that an event is refused unless its run is open, since version 23 (05/E-7520).
pub const OPEN_RUN_EVENTS: BehaviorChange = BehaviorChange::since(23);

/// The WorkflowEvents of a run outlast its generation, if that began with version 23 or later (03/E-7521).
pub const LASTING_WORKFLOW_EVENTS: BehaviorChange = BehaviorChange::since(23);

/// The retention spares a run that waits for a rescue. Before version 23, it deleted that run too (03/E-7530).
pub const RETAINED_FAILURES: BehaviorChange = BehaviorChange::since(23);

/// A run whose cleanup fails is in ERROR, if it began with version 23 or later. Other runs end as cancelled (03/E-8000).
pub const FAILED_CLEANUPS: BehaviorChange = BehaviorChange::since(23);

/// An event for a handler that is closed for good is refused, since version 23 (05/E-8011).
pub const CLOSED_HANDLERS: BehaviorChange = BehaviorChange::since(23);

/// A child without a retention goes with its parent. Before version 23, it was kept forever (03/E-8150).
pub const CASE_RETENTION: BehaviorChange = BehaviorChange::since(23);

/// A case can have a legal hold, since version 23 (07/E-8170).
pub const LEGAL_HOLDS: BehaviorChange = BehaviorChange::since(23);
