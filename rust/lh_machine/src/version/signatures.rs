//! Versions the forms that record and restrict who answers them.

use super::BehaviorChange;

/// The forms of `ask_signed` can open. Before version 20, their steps fail (06/E-4706).
pub const SIGNED_FORMS: BehaviorChange = BehaviorChange::since(20);

/// Signatures have accounts and the values shown, runs have starters, and changing signed values must be forced.
/// Before version 21, people were compared only by name, and any value could change (06/E-5700 to E-5720).
pub const SIGNED_VALUES: BehaviorChange = BehaviorChange::since(21);

/// Signatures are indexed by their time and outlive their NodeRuns, and a migration of a signed run needs an override.
/// Before version 22, a signature was deleted with its run, and any migration was accepted (06/E-6511, E-6520).
pub const LASTING_SIGNATURES: BehaviorChange = BehaviorChange::since(22);

/// A form with `shows=` can open. Before version 22, its step fails (06/E-6503).
pub const DECLARED_VALUES: BehaviorChange = BehaviorChange::since(22);

/// An answer to a signed form never gets another person's draft, and a colleague may take a form that has returned to
/// its author. Before version 22, drafts were merged, and the claim was refused (06/E-6530, E-6531).
pub const PRIVATE_DRAFTS: BehaviorChange = BehaviorChange::since(22);

/// Workers watch the values of signed forms, and a rerun does not use a signature twice. Before version 23, the step of
/// such a form fails, and a rerun could repeat a signed payment (06/E-8110, E-8130).
pub const WATCHED_VALUES: BehaviorChange = BehaviorChange::since(23);
