//! Versions the forms that record and restrict who answers them.

use super::BehaviorChange;

/// The forms of `ask_signed` can open. Before version 20, their steps fail (06/E-4706).
pub const SIGNED_FORMS: BehaviorChange = BehaviorChange::since(20);

/// Signatures have accounts and the values shown, runs have starters, and changing signed values must be forced.
/// Before version 21, people were compared only by name, and any value could change (06/E-5700 to E-5720).
pub const SIGNED_VALUES: BehaviorChange = BehaviorChange::since(21);
