//! Simulates outages that last longer than the timeouts of tasks: an attempt that has finished in time never times out
//! (I29; 04/E-2800, E-6700).
#![allow(missing_docs)]

use lh_machine::mutants::Mutant;
use lh_sim::{
    history::HistoryEvent,
    plan::OutageCause,
    run::{self, Scenario},
};

/// Returns the seeds of a test. `LH_OUTAGE_SEEDS` sets their number, and `make sim OUTAGES=1` runs them faster.
fn seeds(usual: u64) -> impl Iterator<Item = u64> {
    1..=std::env::var("LH_OUTAGE_SEEDS").map_or(usual, |count| count.parse().expect("a number of seeds"))
}

fn check(seeds: impl Iterator<Item = u64>, servers: u64) {
    let (mut finished, mut violations) = (0, Vec::new());
    for seed in seeds {
        let report = run::run(seed, Scenario { has_outages: true, ..Scenario::of(servers) });
        finished += report.lines.iter().filter(|line| matches!(line.event, HistoryEvent::Finished { .. })).count();
        violations.extend(report.violations.iter().map(|violation| format!("seed {seed}: {violation}")));
    }
    assert!(violations.is_empty(), "{violations:#?}");
    assert!(finished > 5, "the seeds did something: {finished} attempts have finished in time");
}

#[test]
fn no_seed_charges_an_outage_to_a_task() {
    check(seeds(4), 1);
}

#[test]
fn no_seed_of_a_cluster_charges_an_outage_to_a_task() {
    check(seeds(1), 3);
}

#[test]
fn planted_charges_of_outages_are_found() {
    for (mutant, cause) in [
        (Mutant::FullDiskCharged, OutageCause::FullDisk),
        (Mutant::RefusalCharged, OutageCause::Refusal),
        (Mutant::ClockStepCharged, OutageCause::ClockStep),
    ] {
        // An attempt must be running when the outage begins, which about one seed in ten has for a full disk.
        let mut seeds = (1..=400).filter(|seed| OutageCause::of_seed(*seed) == cause);
        let is_found = |seed| run::run_mutant(seed, mutant).violations.iter().any(|it| it.rule == "I29");
        assert!(seeds.any(is_found), "{mutant:?} is not found");
    }
}
