//! Tests that bugs planted in the engine are found within a few seeds (reliability I1, I15, I16, I18). `make
//! sim-mutants` runs all of them with more seeds.
#![allow(missing_docs)]

use lh_machine::mutants::{self, Mutant};
use lh_sim::run;

/// Seeds in which a planted bug must be found at least once.
const SEEDS: u64 = 12;

#[test]
fn planted_bugs_are_found() {
    use Mutant::*;
    // A seed takes a second or more.
    for mutant in [
        AckBeforeSync,
        IndexEntryKept,
        UnflushedTimerMissed,
        EvictedTimerForgotten,
        EventPostedAheadLost,
        HeartbeatIgnored,
        CommitWithoutQuorum,
        ParkedMessageLost,
        LaterClaimReconciled,
        LateResultTakenForNeverBegun,
        LateResultLostByRescue,
        LateResultEndsRunningRetry,
    ] {
        let found = (1..=SEEDS).find(|seed| !run::run_mutant(*seed, mutant).violations.is_empty());
        assert!(found.is_some(), "{mutant:?} is not found in {SEEDS} seeds");
        assert!(!mutants::is_on(mutant), "the next run is without the planted bug");
    }
}
