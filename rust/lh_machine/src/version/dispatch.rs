//! Versions how activations reach their workers and return from them.

use super::BehaviorChange;

/// A claim can name its entry. Replicas before version 20 would take the first entry (04/E-4900).
pub const NAMED_CLAIMS: BehaviorChange = BehaviorChange::since(20);

/// A result that cannot be decoded has its own error message, which it has since version 20.
pub const UNDECODABLE_RESULT_ERROR: BehaviorChange = BehaviorChange::since(20);
