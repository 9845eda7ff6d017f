//! Runs the simulator from the command line.
//!
//! `lh_sim --seed N` simulates one seed twice and prints its trace hash. `lh_sim --seeds N [--first N]` simulates many.
//! Both take `--servers N` for a cluster, `--moves` for one in which three servers store each shard and replicas move,
//! `--slots` for runs that move between shards, `--scripts` for resumable workflows, `--late` for late reports,
//! `--files` for files that pass between runs and schedules, and
//! `--outages` for outages that exceed the timeouts of tasks.
//!
//! `lh_sim check FILE` checks a recorded history. With `--acknowledged N --ended N`, the history must show at least so
//! many acknowledged calls and ended servers.
//!
//! `lh_sim mutants --seeds N [--only NAME]` runs every planted bug with N seeds.
//!
//! The exit code is 1 if a rule was violated, or if a planted bug was not found.

mod mutants;

use std::{
    fs::File,
    io::BufReader,
    process::ExitCode,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use lh_sim::{
    checker,
    fault_counts::FaultCounts,
    history,
    run::{self, Report, Scenario},
};

/// Violations of one seed that are printed.
const VIOLATIONS_PRINTED_MAX: usize = 5;

/// Number of seeds in which every kind of fault and recovery must occur, because seeds without one prove nothing about
/// it.
const SEEDS_FOR_FULL_COVERAGE: u64 = 200;

/// Rules which ensure that acknowledged work exists and was done once.
const SAFETY_RULES: [&str; 12] = ["I1", "I2", "I3", "I4", "I7", "I8", "I10", "I12", "I15", "I17", "I26", "I27"];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let number = |name: &str| {
        let at = words.iter().position(|word| *word == name)?;
        words.get(at + 1)?.parse::<u64>().ok()
    };
    let scenario = Scenario {
        servers: number("--servers").unwrap_or(1).max(1),
        moves_replicas: words.contains(&"--moves"),
        moves_slots: words.contains(&"--slots"),
        has_scripts: words.contains(&"--scripts"),
        has_late_reports: words.contains(&"--late"),
        has_files: words.contains(&"--files"),
        has_outages: words.contains(&"--outages"),
    };
    if scenario.moves_replicas && scenario.servers < 4 {
        eprintln!("--moves needs --servers 4 or more: three servers store each shard");
        return ExitCode::from(2);
    }
    match (words.first(), number("--seed"), number("--seeds")) {
        (Some(&"check"), ..) => {
            let minimum = CoverageMin {
                acknowledged: number("--acknowledged").unwrap_or_default(),
                ended: number("--ended").unwrap_or_default(),
            };
            check(words.get(1).copied().unwrap_or_default(), &minimum)
        }
        (Some(&"mutants"), ..) => {
            let only = words.iter().position(|word| *word == "--only").and_then(|at| words.get(at + 1));
            mutants::run_all(number("--first").unwrap_or(1), number("--seeds").unwrap_or(20), only.copied())
        }
        (_, Some(seed), _) => one(seed, scenario, words.contains(&"--history")),
        (_, _, Some(seeds)) => many(number("--first").unwrap_or(1), seeds, scenario),
        _ => {
            eprintln!(
                "usage: lh_sim --seed N [--servers N [--moves]] [--slots] [--scripts] [--late] [--files] [--outages] [--history] \
                 | --seeds N [--first N] [--servers N [--moves]] [--slots] [--scripts] [--late] [--files] [--outages] \
                 | check FILE [--acknowledged N] [--ended N]"
            );
            ExitCode::from(2)
        }
    }
}

/// Simulates one seed twice. Both simulations must have the same trace hash.
fn one(seed: u64, scenario: Scenario, prints_history: bool) -> ExitCode {
    let report = run::run(seed, scenario);
    if prints_history {
        print!("{}", history::to_json_lines(&report.lines));
    }
    let second_hash = run::run(seed, scenario).hash;
    eprintln!("{}", summary(&report));
    show(&report);
    if second_hash != report.hash {
        eprintln!(
            "seed {seed}: the second run was another one ({second_hash:016x}): the simulator is not deterministic"
        );
        return ExitCode::FAILURE;
    }
    if report.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Simulates the seeds `first..first + seeds` on all cores.
fn many(first: u64, seeds: u64, scenario: Scenario) -> ExitCode {
    let start = Instant::now();
    let next = Arc::new(AtomicU64::new(first));
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads: Vec<_> = (0..cores)
        .map(|_| {
            let next = next.clone();
            std::thread::spawn(move || {
                let mut totals = Totals::default();
                loop {
                    let seed = next.fetch_add(1, Ordering::SeqCst);
                    if seed >= first + seeds {
                        return totals;
                    }
                    totals.add(&run::run(seed, scenario));
                }
            })
        })
        .collect();
    let mut totals = Totals::default();
    for thread in threads {
        totals.join(thread.join().expect("the simulator does not panic"));
    }
    let seconds = start.elapsed().as_secs_f64();
    println!(
        "{seeds} seeds from {first} with {} servers: {} acknowledged operations judged, \
         {} of them lost or done twice; {} seeds with violations",
        scenario.servers, totals.acknowledged, totals.safety_violations, totals.violated_seeds,
    );
    println!("happened: {}", totals.fault_counts);
    println!(
        "{} unknown calls, {} deliveries, {} early activations, {} ended servers, {} other disturbances; \
         answers {:.1} s after the faults at most, {} steps at most; {:.1} seeds/s, {:.0} simulated seconds per second",
        totals.unknown,
        totals.delivered,
        totals.early_activations,
        totals.ended,
        totals.disturbed,
        totals.answered_ms as f64 / 1_000.0,
        totals.most_steps,
        seeds as f64 / seconds,
        totals.simulated_ms as f64 / 1_000.0 / seconds,
    );
    let missing = totals.fault_counts.missing(scenario);
    if !missing.is_empty() {
        println!("never happened: {}", missing.join(", "));
    }
    let is_proof = totals.violated_seeds == 0 && (seeds < SEEDS_FOR_FULL_COVERAGE || missing.is_empty());
    if is_proof { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

#[derive(Default)]
struct Totals {
    violated_seeds: u64,
    /// Violations of `SAFETY_RULES`.
    safety_violations: usize,
    acknowledged: usize,
    unknown: usize,
    delivered: usize,
    early_activations: usize,
    ended: usize,
    disturbed: usize,
    fault_counts: FaultCounts,
    simulated_ms: u64,
    answered_ms: u64,
    most_steps: u64,
}

impl Totals {
    fn add(&mut self, report: &Report) {
        if !report.violations.is_empty() {
            eprintln!("{}", summary(report));
            show(report);
        }
        self.join(Self {
            violated_seeds: u64::from(!report.violations.is_empty()),
            safety_violations: report
                .violations
                .iter()
                .filter(|violation| SAFETY_RULES.contains(&violation.rule))
                .count(),
            acknowledged: report.coverage.acknowledged,
            unknown: report.coverage.unknown,
            delivered: report.coverage.delivered,
            early_activations: report.coverage.early_activations,
            ended: report.coverage.server_exits,
            disturbed: report.coverage.disturbances,
            fault_counts: report.fault_counts,
            simulated_ms: report.simulated_ms,
            answered_ms: report.answered_ms,
            most_steps: report.steps,
        });
    }

    fn join(&mut self, other: Self) {
        self.violated_seeds += other.violated_seeds;
        self.acknowledged += other.acknowledged;
        self.unknown += other.unknown;
        self.delivered += other.delivered;
        self.early_activations += other.early_activations;
        self.ended += other.ended;
        self.disturbed += other.disturbed;
        self.fault_counts += other.fault_counts;
        self.safety_violations += other.safety_violations;
        self.simulated_ms += other.simulated_ms;
        self.answered_ms = self.answered_ms.max(other.answered_ms);
        self.most_steps = self.most_steps.max(other.most_steps);
    }
}

/// Minimum coverage of a history.
struct CoverageMin {
    acknowledged: u64,
    ended: u64,
}

fn check(path: &str, minimum: &CoverageMin) -> ExitCode {
    let lines = File::open(path).and_then(|file| history::read_json_lines(BufReader::new(file)));
    match lines {
        Ok(lines) => {
            let violations = checker::check(&lines);
            let coverage = checker::coverage(&lines);
            println!("{} lines, {coverage:?}, {} violations", lines.len(), violations.len());
            violations.iter().for_each(|violation| println!("  {violation}"));
            if (coverage.acknowledged as u64) < minimum.acknowledged || (coverage.server_exits as u64) < minimum.ended {
                println!("too little happened to show anything");
                return ExitCode::FAILURE;
            }
            if violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("{path}: {error}");
            ExitCode::from(2)
        }
    }
}

fn summary(report: &Report) -> String {
    let Report { seed, hash, coverage, simulated_ms, lines, .. } = report;
    format!(
        "seed {seed}: trace {hash:016x}, {} lines, {coverage:?}, {:.1} simulated seconds, {} violations",
        lines.len(),
        *simulated_ms as f64 / 1_000.0,
        report.violations.len()
    )
}

fn show(report: &Report) {
    report.violations.iter().take(VIOLATIONS_PRINTED_MAX).for_each(|violation| eprintln!("  {violation}"));
}
