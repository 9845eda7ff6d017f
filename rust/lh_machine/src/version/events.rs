//! Versions how events are addressed, typed and numbered.

use super::BehaviorChange;

/// The sequence number of an expired event is not used again. Before version 22, the next event could get it, and
/// then overtook an earlier timeout (03/E-6400).
pub const UNIQUE_EVENT_SEQUENCES: BehaviorChange = BehaviorChange::since(22);

/// An event for a run can have a correlation key (05/E-6401).
pub const KEYED_RUN_EVENTS: BehaviorChange = BehaviorChange::since(22);

/// A version can have its own types for its events. Before version 22, the type of the ExternalEventDef always applied
/// (05/E-6402).
pub const OWN_EVENT_TYPES: BehaviorChange = BehaviorChange::since(22);
