//! Selects how requests from other interfaces and languages than Python's client are understood.

use super::BehaviorChange;

/// A time that is converted to a TIMESTAMP keeps its offset. Before version 21, it arrived in UTC
/// (03/E-5300).
pub const TIMESTAMP_OFFSETS: BehaviorChange = BehaviorChange::since(21);

/// The repetition of a masked answer may omit fields. Before version 21, it needed all (06/U-92).
pub const PARTIAL_REPEATED_ANSWERS: BehaviorChange = BehaviorChange::since(21);

/// The failure of a task has the first frames of a stack trace. Before version 21, it had only the
/// first line (04/E-5330).
pub const STACK_FRAMES: BehaviorChange = BehaviorChange::since(21);

/// A rescue can supply the result of a task in any thread. Before version 21, that needed a run with
/// activations (03/E-5331).
pub const SUPPLIED_THREAD_RESULTS: BehaviorChange = BehaviorChange::since(21);

/// An interval of whole days keeps its local time. Before version 21, a day had 24 hours (07/E-5340).
pub const CALENDAR_DAYS: BehaviorChange = BehaviorChange::since(21);
