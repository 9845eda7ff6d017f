//! Applies random operations at random moments to runs of random workflows, on one or two shards, and checks the rules of
//! docs/control.md against a reference model.
//!
//! ```text
//!   program.rs ──► compile.rs ──► scenario.rs ◄── operations.rs, starts.rs (operators), surroundings.rs (workers, staff, clock)
//!                                     │ replies and attempts; client.rs: public reads
//!                                     ▼
//!                                  model/, spans.rs
//! ```
//!
//! `activations/` does the same for resumable workflows.
//!
//! `make control-seeds` runs more seeds (`SEEDS=100000 FIRST=0`), or prints one (`SEED=7`).

mod activations;
mod client;
mod compile;
mod keys;
mod limit_changes;
mod model;
mod operations;
mod program;
mod scenario;
mod spans;
mod starts;
mod surroundings;

use std::{collections::BTreeMap, ops::Range};

use keys::KeyKind;
use lh_machine::mutants::{self, Mutant};
use model::Checked;
use scenario::{Counts, Scenario};

use crate::properties::random::Random;

/// Number of seeds of `make test-rest`.
const SEEDS_DEFAULT: u64 = 300;

/// The same for resumable workflows.
const SCRIPT_SEEDS_DEFAULT: u64 = 40;

/// Number of operations and other occurrences of a seed, before everything is brought to its end.
const MOVES: usize = 90;

/// The operations that must be accepted at least once in ten seeds.
const OPERATIONS: [&str; 12] = [
    "start",
    "keyed start",
    "repeated start",
    "stop",
    "resume",
    "cancel",
    "correct",
    "correct key",
    "rescue",
    "rerun",
    "migrate",
    "span",
];

/// Number of seeds in which each planted fault must be found.
const SEEDS_FOR_MUTANTS: u64 = 3_000;

/// Number of seeds that are printed for each broken rule.
const EXAMPLES_MAX: usize = 5;

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().filter(|text| !text.is_empty()).map(|text| text.parse().unwrap())
}

/// Runs one seed, prints it if it is traced, and adds its operations to the counts.
type RunSeed = fn(u64, bool, &mut Counts) -> Checked;

/// Runs one seed, and adds its operations to `counts`.
fn run_seed(seed: u64, is_traced: bool, counts: &mut Counts) -> Checked {
    let mut random = Random::new(seed);
    let key_kind = random.pick(&KeyKind::ALL);
    let workflows = scenario::workflows(&mut random, key_kind);
    for (name, versions) in workflows.iter().filter(|_| is_traced) {
        versions.iter().for_each(|version| println!("{name}: {}\n", version.text.replace(" | ", "\n  | ")));
    }
    let mut scenario = Scenario::new(&workflows, random, key_kind, is_traced);
    let outcome = play(&mut scenario);
    for run in scenario.model.runs.iter().filter(|run| is_traced && !run.is_deleted) {
        println!("{} {:?} {:?}", run.name(), run.status(), run.inputs);
        for thread in run.threads() {
            let steps = run.visits.get(&thread.number).into_iter().flatten().map(|visit| visit.describe());
            let (status, reasons) = (thread.status(), &thread.halt_reasons);
            println!("  {} {} {status:?} {reasons:?}", thread.number, thread.thread_spec_name);
            println!("    {}", steps.collect::<Vec<_>>().join(", "));
        }
    }
    scenario.counts.into_iter().for_each(|(operation, count)| *counts.entry(operation).or_default() += count);
    outcome
}

fn play(scenario: &mut Scenario<'_>) -> Checked {
    if !scenario.model.has_priorities && scenario.random.one_in(4) {
        let current = std::mem::replace(&mut scenario.shards.version, 8);
        scenario.model.is_before_upgrade = true;
        (0..MOVES / 3).try_for_each(|_| scenario.act_before_upgrade())?;
        scenario.trace(|| "upgrade".to_owned());
        (scenario.shards.version, scenario.model.is_before_upgrade) = (current, false);
        scenario.model.old_runs = scenario.model.runs.len();
    }
    for _ in 0..scenario.random.below(3) {
        scenario.change_limit()?;
        while scenario.continue_count()? {}
    }
    for _ in 0..MOVES {
        if scenario.random.one_in(3) { scenario.operate() } else { scenario.act() }?;
        // Messages between shards are usually faster than people, but not always.
        while !scenario.random.one_in(8) && scenario.deliver()? {}
        while !scenario.random.one_in(4) && scenario.continue_count()? {}
    }
    scenario.finish()?;
    scenario.repeat_starts()?;
    scenario.check_ended_spans()?;
    scenario.erase()?;
    scenario.check_whole_traces()
}

/// Returns the number of seeds that break each rule with some of them, and the number of operations.
fn run_seeds(
    run_seed: RunSeed,
    seeds: Range<u64>,
    is_traced: bool,
) -> (BTreeMap<&'static str, (usize, Vec<String>)>, Counts) {
    let (mut violations, mut counts) = (BTreeMap::<_, (usize, Vec<String>)>::new(), Counts::new());
    for seed in seeds {
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| run_seed(seed, is_traced, &mut counts)));
        let panicked = || Err(model::Violation { rule: "nothing panics", text: String::new() });
        if let Err(violation) = outcome.unwrap_or_else(|_| panicked()) {
            let (count, examples) = violations.entry(violation.rule).or_default();
            *count += 1;
            examples.extend((*count <= EXAMPLES_MAX).then(|| format!("SEED={seed}: {}", violation.text)));
        }
    }
    (violations, counts)
}

#[test]
fn operations_keep_the_rules_in_every_combination() {
    check_seeds(run_seed, SEEDS_DEFAULT, &OPERATIONS);
}

/// 03/E-1102, E-1103, E-1107, E-1110 to E-1112, E-1120, E-1121, E-1153, E-1156, E-1181
#[test]
fn resumable_runs_keep_the_rules_in_every_combination() {
    check_seeds(activations::run_seed, SCRIPT_SEEDS_DEFAULT, &activations::OCCURRENCES);
}

/// Checks that no seed breaks a rule, and that each of the `operations` is accepted at least once in ten seeds.
fn check_seeds(run_seed: RunSeed, seeds_default: u64, operations: &[&'static str]) {
    let (only, first) = (setting("CONTROL_SEED"), setting("CONTROL_FIRST").unwrap_or(0));
    let count = setting("CONTROL_SEEDS").unwrap_or(crate::seeds::count(seeds_default));
    let seeds = only.map_or(first..first + count, |seed| seed..seed + 1);
    let (violations, counts) = run_seeds(run_seed, seeds.clone(), only.is_some());
    println!("seeds {seeds:?}; operations (name, accepted): {counts:?}");
    assert!(violations.is_empty(), "{violations:#?}");
    // A machine that refuses everything breaks no rule.
    for operation in operations.iter().filter(|_| only.is_none()) {
        let accepted = counts.get(&(operation, true)).copied().unwrap_or(0);
        assert!(accepted * 10 >= seeds.clone().count(), "{operation} was accepted {accepted} times");
    }
}

#[test]
fn each_planted_fault_is_found() {
    find_planted_faults(run_seed, &Mutant::OF_CONTROL);
}

#[test]
fn each_planted_fault_of_activations_is_found() {
    find_planted_faults(activations::run_seed, &Mutant::OF_ACTIVATIONS);
}

/// Checks that each fault breaks a rule in some seed that keeps all rules without it.
fn find_planted_faults(run_seed: RunSeed, faults: &[Mutant]) {
    let first_seed = |mutant| {
        let violation = |seed, mutant| {
            mutants::switch(mutant);
            run_seed(seed, false, &mut Counts::new()).err()
        };
        let found = (0..SEEDS_FOR_MUTANTS).find_map(|seed| Some((seed, violation(seed, Some(mutant))?.rule)));
        found.filter(|(seed, _)| violation(*seed, None).is_none())
    };
    let found: Vec<_> = faults.iter().map(|mutant| (mutant, first_seed(*mutant))).collect();
    found.iter().for_each(|found| println!("{found:?}"));
    assert!(found.iter().all(|(_, seed)| seed.is_some()));
}
