//! Versions how forms move between people, and how large they can be.

use super::BehaviorChange;

/// A user can hand a task to a colleague (06/E-5750).
pub const HAND_OVERS: BehaviorChange = BehaviorChange::since(21);

/// An answer that a validator refuses returns to its author. Before version 21, it went to the first owner (06/E-5755).
pub const RETURNED_ANSWERS: BehaviorChange = BehaviorChange::since(21);

/// A form can begin with as many bytes as a value can have, instead of 1,047,000 (06/E-5742).
pub const LARGE_PREFILLS: BehaviorChange = BehaviorChange::since(21);

/// A deputy answers the forms of an absent user, and the runs that people start are indexed (06/E-9120, E-9140).
pub const DEPUTIES: BehaviorChange = BehaviorChange::since(23);

/// A shard counts its changes, so that an idle server need not look for new forms (06/E-9116).
pub const COUNTED_CHANGES: BehaviorChange = BehaviorChange::since(23);
