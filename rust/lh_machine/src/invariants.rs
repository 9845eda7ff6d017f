//! Reports states that cannot happen, so that they differ from things that may be gone.
//!
//! A timer may fire for a run that was deleted, and the machine then just returns. But a task that a command has just
//! looked at cannot be missing a few lines later:
//!
//! ```text
//! let Some(run) = state.take_run(key) else { return };                                       // may be gone
//! let Some(task) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };   // cannot happen
//! ```
//!
//! With debug assertions, as in tests, the simulator and the fuzzer, the second case panics. A release skips the step
//! and reports it, because the same command would otherwise stop the shard again at each restart.

use std::{
    fmt,
    panic::Location,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

static VIOLATIONS: AtomicU64 = AtomicU64::new(0);
static REPORTER: OnceLock<fn(&InvariantViolation)> = OnceLock::new();

/// A state that cannot happen, but has.
#[derive(Debug)]
pub struct InvariantViolation {
    /// What should have been true.
    pub invariant: &'static str,
    /// The line that has found it to be false.
    pub location: &'static Location<'static>,
    /// The number of violations in this process, including this one.
    pub count: u64,
}

impl fmt::Display for InvariantViolation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the machine expected that {} at {}", self.invariant, self.location)
    }
}

/// Sets the function that logs violations. Only the first call in a process has an effect.
pub fn set_reporter(reporter: fn(&InvariantViolation)) {
    REPORTER.get_or_init(|| reporter);
}

/// Returns the number of violations in this process.
pub fn violation_count() -> u64 {
    VIOLATIONS.load(Ordering::Relaxed)
}

/// Counts and reports that `invariant` is false. Panics if debug assertions are on.
#[cold]
#[track_caller]
pub(crate) fn invariant_broken(invariant: &'static str) {
    let count = VIOLATIONS.fetch_add(1, Ordering::Relaxed) + 1;
    let violation = InvariantViolation { invariant, location: Location::caller(), count };
    if let Some(reporter) = REPORTER.get() {
        reporter(&violation);
    }
    debug_assert!(false, "{violation}");
}

#[cfg(test)]
mod tests {
    use std::panic;

    use super::*;

    static REPORTED: OnceLock<String> = OnceLock::new();

    #[test]
    fn a_violation_is_counted_and_reported_and_panics_in_tests() {
        set_reporter(|violation| {
            REPORTED.get_or_init(|| violation.to_string());
        });
        let before = violation_count();
        let outcome = panic::catch_unwind(|| invariant_broken("the sample holds"));
        assert_eq!(outcome.is_err(), cfg!(debug_assertions));
        assert_eq!(violation_count(), before + 1);
        let reported = REPORTED.get().unwrap();
        assert!(reported.starts_with(&format!("the machine expected that the sample holds at {}", file!())));
    }
}
