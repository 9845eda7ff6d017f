//! Versions what helps operators through the outage of a service that tasks call.

use super::BehaviorChange;

/// `EndBackoff` exists, which it does since version 20 (04/E-4810).
pub const END_BACKOFF: BehaviorChange = BehaviorChange::since(20);

/// A failed run can have a longer retention. Replicas before version 20 do not read that field of
/// a policy (03/E-4820).
pub const FAILED_RUN_RETENTION: BehaviorChange = BehaviorChange::since(20);
