//! Simulates a few seeds in every test run: no acknowledged work is lost or done twice, and a seed always gives the
//! same history (reliability I1 to I4, I7 to I11, I13, I15, I16, I18, I22; 03/E-960 to E-963, 04/TW-22, TW-23, TW-24).
#![allow(missing_docs)]

use lh_sim::run::{self, Scenario};

/// Seeds of this test; `make sim SEEDS=500` runs more of them.
const SEEDS: u64 = 10;

/// Short seeds with several servers, as seed and number of servers. `make sim SERVERS=3` runs more of them.
const CLUSTERS: [(u64, u64); 2] = [(4, 2), (2, 3)];

/// Seeds in which runs move between shards, as seed and number of servers.
const SLOT_MOVES: [(u64, u64); 3] = [(1, 1), (2, 1), (1, 3)];

/// Seeds with scripted workflows, as seed and number of servers. `make sim SCRIPTS=1` runs more of them.
const SCRIPTS: [(u64, u64); 4] = [(4, 1), (14, 1), (16, 1), (4, 3)];

/// A seed in which several replicas move.
const MOVING_SEED: u64 = 1;

/// Seeds in which the missing rewrite must be found at least once.
const SEEDS_WITHOUT_REPAIRS: u64 = 30;

#[test]
fn no_seed_finds_a_violation() {
    let (mut acknowledged, mut ended, mut results) = (0, 0, 0);
    for seed in 1..=SEEDS {
        let report = run::run(seed, Scenario::of(1));
        assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
        acknowledged += report.coverage.acknowledged;
        ended += report.coverage.server_exits;
        results += report.coverage.results;
    }
    assert!(results > 20, "runs get beyond their first steps: completed ones have {results} results");
    assert!(acknowledged > 500 && ended > 30, "the seeds did something: {acknowledged} calls, {ended} ended servers");
}

/// In these seeds, a broken stream claims again while the stamps stand still, unseen children hold all permits, the
/// settlement of a lost attempt continues a failed run, a scripted workflow gives back an event, and its rescue
/// includes a child.
#[test]
fn no_seed_finds_a_violation_in_a_rare_but_right_history() {
    for (seed, has_scripts) in [(130, false), (327, false), (401, false), (43, true), (139, true)] {
        let report = run::run(seed, Scenario { has_scripts, ..Scenario::of(1) });
        assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
    }
}

/// Any one of three servers may crash, pause, be isolated or be replaced: all of them keep the acknowledged work, and
/// the cluster continues (I1 to I20).
#[test]
fn no_seed_of_a_cluster_finds_a_violation() {
    let (mut acknowledged, mut ended, mut disturbed) = (0, 0, 0);
    for (seed, servers) in CLUSTERS {
        let report = run::run(seed, Scenario::of(servers));
        assert!(servers < 3 || run::run(seed, Scenario::of(servers)).hash == report.hash, "a seed is one run");
        assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
        acknowledged += report.coverage.acknowledged;
        ended += report.coverage.server_exits;
        disturbed += report.coverage.disturbances;
    }
    assert!(acknowledged > 200 && ended > 10, "the seeds did something: {acknowledged} calls, {ended} ended servers");
    assert!(disturbed > 10, "the seeds had {disturbed} other faults");
}

/// The same with three copies of each shard on five servers, while replicas and runs move (I24).
#[test]
fn no_seed_with_moving_replicas_finds_a_violation() {
    let report = run::run(MOVING_SEED, Scenario { moves_replicas: true, moves_slots: true, ..Scenario::of(5) });
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    assert!(report.coverage.acknowledged > 50, "the seed did something: {}", report.coverage.acknowledged);
}

/// The same while runs move between shards: no message to them is lost, and none arrives twice.
#[test]
fn no_seed_with_moving_runs_finds_a_violation() {
    for (seed, servers) in SLOT_MOVES {
        let report = run::run(seed, Scenario { moves_slots: true, ..Scenario::of(servers) });
        assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
        assert!(report.coverage.acknowledged > 20, "the seed did something: {}", report.coverage.acknowledged);
    }
}

/// The same with resumable workflows, on one server and in a cluster whose runs move between shards (I27).
#[test]
fn no_seed_with_activations_finds_a_violation() {
    for (seed, servers) in SCRIPTS {
        let report = run::run(seed, Scenario { has_scripts: true, moves_slots: servers > 1, ..Scenario::of(servers) });
        assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
        assert!(report.coverage.early_activations > 0, "the seed did something: {:?}", report.coverage);
    }
}

/// The same while words come late, with and without activations, and while runs move (I28; 04/E-2810 to E-2812).
#[test]
fn no_seed_with_late_reports_finds_a_violation() {
    let mut late_results = 0;
    for (has_scripts, moves_slots) in [(true, false), (true, true), (false, true)] {
        let scenario = Scenario { has_late_reports: true, has_scripts, moves_slots, ..Scenario::of(1) };
        let report = run::run(3, scenario);
        assert!(report.violations.is_empty(), "{scenario:?}: {:?}", report.violations);
        late_results += report.coverage.late_results;
    }
    assert!(late_results > 0, "the seeds did something");
}

/// The same while files pass between runs and schedules, which move between shards (I30; 03/E-9403, E-9404).
#[test]
fn no_seed_with_files_finds_a_violation() {
    for seed in 1..=3 {
        let report = run::run(seed, Scenario { has_files: true, moves_slots: true, ..Scenario::of(1) });
        assert!(report.violations.is_empty(), "seed {seed}: {:?}", report.violations);
    }
}

/// After a failed sync a server must not trust what it reads of the last write. If the log is not rewritten at
/// the start, some seeds lose acknowledged work.
#[test]
fn a_missing_repair_is_found() {
    let found = (1..=SEEDS_WITHOUT_REPAIRS).find(|seed| !run::run_without_repairs(*seed).violations.is_empty());
    assert!(found.is_some(), "not found in {SEEDS_WITHOUT_REPAIRS} seeds");
}
