//! Versions the forms that record and restrict who answers them.

use super::BehaviorChange;

/// The forms of `ask_signed` can open. Before version 20, their steps fail (06/E-4706).
pub const SIGNED_FORMS: BehaviorChange = BehaviorChange::since(20);
