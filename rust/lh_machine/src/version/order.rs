//! Versions the order in which a Python workflow sees its events and its cancellation.

use super::BehaviorChange;

/// An event precedes the outcomes that are younger. Before version 19, it followed all outcomes that
/// had arrived when a node claimed it (03/E-2900).
pub const EVENT_ARRIVAL_ORDER: BehaviorChange = BehaviorChange::since(19);

/// A workflow can postpone the cancellation of its run, even beyond its end. Before version 19, the
/// server cancelled its operations at once, and the run always ended as cancelled (03/E-2902, E-2903).
pub const POSTPONED_CANCELLATION: BehaviorChange = BehaviorChange::since(19);
