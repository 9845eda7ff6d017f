//! Does the same as its parent module for resumable workflows: the scripted worker executes random scripts, while
//! operators stop, cancel, correct, rescue, rerun and migrate their runs.
//!
//! `workers` claims and reports · `operators` applies the operations · `rules` has what must hold. The worker itself
//! checks each request: its rows are complete, and a branch waits for each of its outcomes.

mod operators;
mod rules;
mod workers;

use lh_machine::{
    Rejection, Reply,
    internal::command::Kind,
    key::{self, MetaKind},
    pb,
};
use lh_scripted::{RowCache, definitions, random_script};
use prost::Message;

use self::{rules::RunFacts, workers::ClaimedTask};
use super::{
    client::Client,
    model::{Checked, require},
    scenario::{Counts, brief},
};
use crate::{limits::shards::Shards, properties::random::Random};

/// Number of operations and other occurrences of a seed, before everything is brought to its end.
const MOVES: usize = 120;

/// Rounds in which all runs must end once everything that they wait for is provided.
const ROUNDS_MAX: usize = 400;

/// Number of revisions of the workflow `order`.
const REVISIONS: i32 = 3;

/// What must happen at least once in ten seeds.
pub const OCCURRENCES: [&str; 12] = [
    "start",
    "stop",
    "resume",
    "cancel",
    "correct",
    "rescue",
    "rerun",
    "migrate",
    "early activation",
    "read rows",
    "stage rows",
    "completed run",
];

/// The state of one seed.
struct ScriptScenario {
    shards: Shards,
    random: Random,
    runs: Vec<RunFacts>,
    /// Attempts that workers have received and not reported.
    held: Vec<ClaimedTask>,
    cache: RowCache,
    /// Whether many tasks fail, so that there are runs to rescue.
    is_fragile: bool,
    counts: Counts,
    is_traced: bool,
    last_number: i64,
}

/// Runs one seed, and adds its operations to `counts`.
pub fn run_seed(seed: u64, is_traced: bool, counts: &mut Counts) -> Checked {
    let mut scenario = ScriptScenario::new(Random::new(seed), is_traced);
    let outcome = scenario.play();
    if is_traced {
        scenario.print_runs();
    }
    scenario.counts.into_iter().for_each(|(operation, count)| *counts.entry(operation).or_default() += count);
    outcome
}

impl ScriptScenario {
    /// Creates shards with the revisions of `order`, which runs `part`, which runs `leaf`.
    fn new(mut random: Random, is_traced: bool) -> Self {
        let mut shards = Shards::new(1 + random.below(2));
        let mut define = |kind, name: &str, numbers: &[i32], value| shards.define(kind, name, numbers, Some(value));
        for task_def in definitions::task_defs() {
            define(MetaKind::TaskDef, &task_def.id.as_ref().unwrap().name, &[], task_def.encode_to_vec());
        }
        define(MetaKind::ExternalEventDef, definitions::EVENT, &[], definitions::event_def().encode_to_vec());
        // The NodeRuns of a long run leave its record.
        let length = if random.one_in(10) { 30 } else { 5 };
        for (name, length, revisions, child) in
            [("leaf", 2, 1, ""), ("part", 2, 1, "leaf"), ("order", length, REVISIONS, "part")]
        {
            let text = random_script(length, !child.is_empty(), &mut |limit| random.below(limit));
            if is_traced {
                println!("{name}: {text}");
            }
            for revision in 0..revisions {
                let wf_spec = definitions::wf_spec(name, revision, &text, child);
                // `Shards` has an `order` of its own.
                shards.define(MetaKind::WfSpec, name, &[0, revision], None);
                shards.define(MetaKind::WfSpec, name, &[0, revision], Some(wf_spec.encode_to_vec()));
            }
        }
        for revision in 0..REVISIONS - 1 {
            let name = format!("from-{revision}");
            let plan = definitions::migration_plan(&name, "order", revision);
            shards.define(MetaKind::MigrationPlan, &name, &[], Some(plan.encode_to_vec()));
        }
        let (is_fragile, counts) = (random.one_in(2), Counts::new());
        Self {
            shards,
            random,
            runs: Vec::new(),
            held: Vec::new(),
            cache: RowCache::default(),
            is_fragile,
            counts,
            is_traced,
            last_number: 0,
        }
    }

    fn play(&mut self) -> Checked {
        for _ in 0..MOVES {
            match self.random.below(20) {
                0..=3 => self.operate()?,
                4..=9 => self.claim_any()?,
                10..=16 => self.report_any()?,
                17 => self.post_any_event(),
                18 => self.restart(),
                _ => {
                    let ms = self.random.pick(&[1, 1, 500, 2_001, 5_002]);
                    self.pass_time(ms);
                }
            }
        }
        self.finish()?;
        (0..self.runs.len()).try_for_each(|at| self.check_ended_run(at))?;
        self.erase()
    }

    /// Resumes and rescues all runs, and provides what they wait for: every run must end, and leave no task behind.
    fn finish(&mut self) -> Checked {
        self.trace(|| "finish".to_owned());
        for _ in 0..ROUNDS_MAX {
            self.complete_all_tasks()?;
            let mut is_busy = false;
            for at in 0..self.runs.len() {
                is_busy |= self.unblock(at)?;
            }
            if !is_busy && !self.shards.has_tasks() {
                return Ok(());
            }
            self.pass_time(1_000 * definitions::SLEEP_SECONDS);
        }
        let open =
            self.runs.iter().filter_map(|run| self.client().wf_run(&run.id)).filter(|run| run.end_time.is_none());
        let open: Vec<String> = open.map(|run| format!("{} is {:?}", brief(&run.id), run.status())).collect();
        require(false, "every run ends", || format!("runs or tasks remain: {open:?}"))
    }

    fn client(&self) -> Client<'_> {
        Client(&self.shards)
    }

    /// Returns a number that is greater than all earlier ones.
    fn fresh_number(&mut self) -> i64 {
        self.last_number += 1;
        self.last_number
    }

    fn trace(&self, text: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:>8} {}", self.shards.now_ms, text());
        }
    }

    fn count(&mut self, occurrence: &'static str) {
        *self.counts.entry((occurrence, true)).or_default() += 1;
    }

    /// Applies a command about a run. Each command has a time of its own, so that times show their order.
    fn command(&mut self, operation: &'static str, id: &pb::WfRunId, kind: Kind) -> Result<Reply, Rejection> {
        self.pass_time(1);
        let reply = self.shards.command(self.shards.shard_of(key::root_id(id)), kind).reply.unwrap();
        self.trace(|| {
            format!("{operation} {}: {}", key::path(id).join("_"), reply.as_ref().err().map_or("ok", |it| &it.message))
        });
        *self.counts.entry((operation, reply.is_ok())).or_default() += 1;
        reply
    }

    /// Moves the clock from timer to timer.
    fn pass_time(&mut self, ms: i64) {
        let end_ms = self.shards.now_ms + ms;
        while self.shards.now_ms < end_ms {
            let next_ms = self.shards.next_timer_ms().map_or(end_ms, |due_ms| due_ms.min(end_ms));
            self.shards.now_ms = next_ms.max(self.shards.now_ms + 1);
            self.shards.settle();
        }
    }

    fn restart(&mut self) {
        self.trace(|| "restart".to_owned());
        self.shards.restart(self.random.below(self.shards.states.len()));
    }

    fn print_runs(&self) {
        for run in &self.runs {
            let Some(wf_run) = self.client().wf_run(&run.id) else { continue };
            println!(
                "{} {:?} {:?}",
                key::path(&run.id).join("_"),
                wf_run.status(),
                wf_run.thread_runs[0].error_message
            );
            for thread in &wf_run.thread_runs {
                let nodes = (0..=thread.current_node_position)
                    .filter_map(|at| self.client().node_run(&run.id, thread.number, at));
                let nodes: Vec<String> = nodes.map(|node| format!("{} {:?}", node.node_name, node.status())).collect();
                println!(
                    "  {} {:?} {}\n    {}",
                    thread.number,
                    thread.status(),
                    brief(&thread.halt_reasons),
                    nodes.join(", ")
                );
            }
        }
    }
}
