//! Selects how attempts are treated whose workers were out of contact.

use super::BehaviorChange;

/// Outages postpone timeouts, late reports count, and evidence of a death ends an attempt. Before
/// version 19, only timers decided (04/E-2800 to E-2822).
pub const OUTAGE_TOLERANCE: BehaviorChange = BehaviorChange::since(19);

/// An outage also postpones a timeout in the time that an earlier outage has added for reconnecting. Before version
/// 22, that time could be lost (04/E-6700).
pub const REPEATED_OUTAGES: BehaviorChange = BehaviorChange::since(22);
