//! Versions what a new release of a program means for the runs of earlier releases and of other applications.

use super::BehaviorChange;

/// The retention of the latest version also protects a run. Before version 21, only that of its
/// own version did (03/E-5430).
pub const LATEST_RETENTION: BehaviorChange = BehaviorChange::since(21);

/// A parent gets the result of a child with its own field names. Before version 21, it got the
/// result unchanged (03/E-5441).
pub const RENAMED_CHILD_RESULTS: BehaviorChange = BehaviorChange::since(21);

/// An exception also gets the names under which its caller knows a renamed class. Before version
/// 21, it had only those that its worker had reported (04/E-5450).
pub const EXCEPTION_ALIASES: BehaviorChange = BehaviorChange::since(21);

/// A rescue can be confined to certain workflows. Replicas before version 21 do not read that
/// field of the request (08/E-5422).
pub const CONFINED_RESCUES: BehaviorChange = BehaviorChange::since(21);

/// A result with a member of an enum that the run's version lacks needs a worker. Before version 23, shortcuts
/// compared it like any other value (03/E-2460).
pub const UNKNOWN_MEMBERS: BehaviorChange = BehaviorChange::since(23);

/// No text is a float. In version 22, `NaN`, `Infinity` and `-Infinity` were (03/E-6309).
pub const FINITE_TEXTS: BehaviorChange = BehaviorChange::since(23);

/// From outside Python, a file must be base64, and a decimal must be finite. In version 22, any other text stood for
/// its UTF-8, and `Infinity` was a decimal (03/E-6302, E-6309).
pub const STRICT_FOREIGN_TEXTS: BehaviorChange = BehaviorChange::since(23);
