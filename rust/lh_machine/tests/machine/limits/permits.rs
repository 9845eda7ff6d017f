//! Tests limits on the number of running tasks and on their starts, with permits that several shards exchange.

use std::collections::BTreeMap;

use lh_machine::{
    admin::Limit,
    internal::{UnclaimTask, command::Kind},
    key::{self, MetaKind},
    pb,
};

use super::shards::{ClaimedTask, Shards, run_of};
use crate::properties::random::Random;

fn running(running: u32, by: &str) -> Limit {
    Limit { running: Some(running), by: by.to_owned(), ..Default::default() }
}

/// Claims a task of any shard, if one may start.
fn claim(shards: &mut Shards) -> Option<ClaimedTask> {
    shards.deliver_all();
    (0..shards.states.len()).find_map(|shard| shards.claim(shard, false))
}

/// 04/L-5: over all shards, and for each customer, no more tasks run than allowed. A permit returns with a report.
#[test]
fn only_so_many_tasks_run_at_a_time() {
    let mut shards = Shards::new(3);
    shards.put_limit("bank", running(3, ""));
    shards.put_limit("customer", running(2, "customer"));
    (0..6).for_each(|number| shards.start(&format!("a{number}"), "a", 0));
    (0..2).for_each(|number| shards.start(&format!("b{number}"), "b", 0));
    let first: Vec<_> = std::iter::from_fn(|| claim(&mut shards)).collect();
    assert_eq!(first.len(), 3);
    assert_eq!(first.iter().filter(|task| run_of(task).starts_with('a')).count(), 2, "customer a has two permits");
    shards.report(&first[0]);
    let second: Vec<_> = std::iter::from_fn(|| claim(&mut shards)).collect();
    assert_eq!(second.len(), 1);
}

/// 04/L-5: an attempt that times out returns its permit, and so does one that was deleted, once it cannot run any more.
#[test]
fn a_permit_returns_when_its_attempt_has_ended() {
    let mut shards = Shards::new(2);
    shards.put_limit("bank", running(1, ""));
    ["first", "second", "third"].into_iter().for_each(|id| shards.start(id, "a", 0));
    let first = claim(&mut shards).unwrap();
    assert!(claim(&mut shards).is_none());
    shards.now_ms += 60_000;
    shards.fire_due();
    let second = claim(&mut shards).unwrap();
    assert_ne!(run_of(&first), run_of(&second));
    let id = pb::WfRunId { id: run_of(&second), parent_wf_run_id: None };
    shards.command(second.0, Kind::DeleteWfRun(pb::DeleteWfRunRequest { id: Some(id) }));
    assert!(claim(&mut shards).is_none(), "its worker may still work");
    shards.now_ms += 60_000;
    shards.fire_due();
    assert!(claim(&mut shards).is_some());
}

/// 04/L-6: any period has no more starts than allowed, however long the tasks take.
#[test]
fn starts_are_counted_for_a_period() {
    let mut shards = Shards::new(2);
    shards.put_limit("mails", Limit { starts: 2, period_ms: 1_000, ..Default::default() });
    (0..5).for_each(|number| shards.start(&format!("run-{number}"), "a", 0));
    let mut starts = Vec::new();
    while starts.len() < 5 {
        while let Some(task) = claim(&mut shards) {
            starts.push(shards.now_ms);
            shards.report(&task);
        }
        shards.deliver_all();
        shards.now_ms += 300;
        shards.fire_due();
    }
    assert!(starts.windows(3).all(|three| three[2] - three[0] >= 1_000), "{starts:?}");
}

/// 04/L-6: a period ends although its timer fired too early, because the clock was set back at that moment.
#[test]
fn a_timer_that_fires_too_early_is_armed_again() {
    let mut shards = Shards::new(1);
    shards.put_limit("mails", Limit { starts: 1, period_ms: 1_000, ..Default::default() });
    ["first", "second"].into_iter().for_each(|id| shards.start(id, "a", 0));
    let first = claim(&mut shards).unwrap();
    shards.report(&first);
    shards.deliver_all();
    let due_ms = shards.next_timer_ms().unwrap();
    shards.now_ms = due_ms - 1;
    shards.fire_next();
    assert!(claim(&mut shards).is_none());
    shards.now_ms = due_ms;
    assert!(shards.fire_due());
    assert!(claim(&mut shards).is_some());
}

/// 08/E-4000: a pool knows its timer after a restart, whichever version has armed it. Only a store that version 20 has
/// never written needs all timers for that.
#[test]
fn the_timer_of_a_pool_survives_an_upgrade() {
    for (arming_version, next_version) in [(19, 19), (19, 20), (20, 20)] {
        let mut shards = Shards::with_version(1, arming_version);
        shards.put_limit("mails", Limit { starts: 1, period_ms: 1_000, ..Default::default() });
        ["first", "second"].into_iter().for_each(|id| shards.start(id, "a", 0));
        let first = claim(&mut shards).unwrap();
        shards.report(&first);
        shards.deliver_all();
        shards.restart(0);
        shards.version = next_version;
        shards.define(key::MetaKind::TaskDef, "unrelated", &[], None);
        shards.restart(0);
        assert_eq!(shards.states[0].needs_table(key::TABLE_TIMER), next_version == 19);
        shards.now_ms += 1_000;
        assert!(shards.fire_due());
        assert!(claim(&mut shards).is_some());
    }
}

/// 04/L-4: a limit that is newer than the queue applies to it, a higher one lets more tasks start, and after its deletion
/// all start.
#[test]
fn a_changed_limit_concerns_waiting_tasks() {
    let mut shards = Shards::new(2);
    (0..6).for_each(|number| shards.start(&format!("run-{number}"), "a", 0));
    let count = |shards: &mut Shards| {
        shards.fire_due();
        // A claim of a task that must wait returns its poll.
        let found: Vec<_> = (0..20).filter_map(|_| claim(shards)).collect();
        found.len()
    };
    shards.put_limit("bank", running(1, ""));
    assert_eq!(count(&mut shards), 1);
    shards.put_limit("bank", running(3, ""));
    assert_eq!(count(&mut shards), 2);
    shards.count_limit(&Limit { name: "bank".to_owned(), task: "charge".to_owned(), ..running(5, "urgency") });
    assert_eq!(count(&mut shards), 2, "those of the former limit count");
    shards.start("last", "a", 0);
    assert_eq!(count(&mut shards), 0);
    shards.define(MetaKind::Limit, "bank", &[], None);
    assert_eq!(count(&mut shards), 2);
    assert_eq!(shards.stored_permits(), 0);
}

/// 04/L-4: a lower number also applies to tasks that have a permit, but no worker yet.
#[test]
fn a_lower_limit_concerns_queued_tasks() {
    let mut shards = Shards::new(2);
    shards.put_limit("bank", running(6, ""));
    (0..6).for_each(|number| shards.start(&format!("run-{number}"), "a", 0));
    let first = claim(&mut shards).unwrap();
    shards.put_limit("bank", running(2, ""));
    let found: Vec<_> = (0..20).filter_map(|_| claim(&mut shards)).collect();
    assert_eq!(found.len(), 1);
    shards.report(&first);
    let found: Vec<_> = (0..20).filter_map(|_| claim(&mut shards)).collect();
    assert_eq!(found.len(), 1);
}

/// Random runs, reports, time-outs, deletions, disconnections, restarts and changes of the limits. 04/L-3, L-5, L-6.
struct Chaos {
    shards: Shards,
    random: Random,
    /// Tasks that workers execute, with the time at which each times out.
    working: Vec<(ClaimedTask, i64)>,
    customers: BTreeMap<String, String>,
    /// Times of starts, with the tasks.
    starts: Vec<(i64, ClaimedTask)>,
    limits: (u32, u32, u32),
}

const PERIOD_MS: i64 = 5_000;
const TIMEOUT_MS: i64 = 60_000;
const RUNS_MAX: usize = 12;

impl Chaos {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let shards = Shards::new(1 + random.below(3));
        let mut chaos = Self {
            shards,
            random,
            working: Vec::new(),
            customers: BTreeMap::new(),
            starts: Vec::new(),
            limits: (3, 2, 4),
        };
        chaos.put_limits();
        chaos.shards.put_run_limit("runs", running(RUNS_MAX as u32, ""));
        chaos
    }

    fn put_limits(&mut self) {
        let (all, each, starts) = self.limits;
        self.shards.put_limit("all", Limit { priority_by: "urgency".to_owned(), ..running(all, "") });
        self.shards.put_limit("each", running(each, "customer"));
        self.shards.put_limit("rate", Limit { starts, period_ms: PERIOD_MS, ..Default::default() });
    }

    fn step(&mut self) {
        match self.random.below(16) {
            0..=2 if self.customers.len() < 60 => {
                let (id, customer) = (format!("run-{}", self.customers.len()), self.random.pick(&["a", "b", "c"]));
                self.shards.start(&id, customer, self.random.below(3) as i64);
                self.customers.insert(id, customer.to_owned());
            }
            3..=8 => {
                let pair = self.shards.messages.keys().copied().collect::<Vec<_>>();
                if !pair.is_empty() {
                    let pair = self.random.pick(&pair);
                    self.shards.deliver_one(pair);
                }
            }
            9 | 10 => {
                let (shard, takes_oldest) = (self.random.below(self.shards.states.len()), self.random.one_in(4));
                self.claim(shard, takes_oldest);
            }
            11 | 12 if !self.working.is_empty() => {
                let at = self.random.below(self.working.len());
                let (task, _) = self.working.swap_remove(at);
                self.shards.try_report(&task);
            }
            13 if !self.working.is_empty() && self.random.one_in(3) => {
                let at = self.random.below(self.working.len());
                let ((shard, task), _) = self.working[at].clone();
                if self.random.one_in(2) {
                    // The worker goes on.
                    let id = task.task_run_id.and_then(|id| id.wf_run_id);
                    self.shards.command(shard, Kind::DeleteWfRun(pb::DeleteWfRunRequest { id }));
                } else {
                    let (unclaimed, _) = self.working.swap_remove(at);
                    self.starts.retain(|(_, task)| *task != unclaimed);
                    let unclaim = UnclaimTask { task_run_id: task.task_run_id, attempt_number: task.attempt_number };
                    self.shards.command(shard, Kind::UnclaimTask(unclaim));
                }
            }
            14 if self.random.one_in(8) => {
                let mut most = |most: usize| 1 + self.random.below(most) as u32;
                self.limits = (most(4), most(3), most(5));
                self.put_limits();
            }
            14 => {
                let ms = self.random_ms();
                self.pass_time(ms);
            }
            _ => {
                let shard = self.random.below(self.shards.states.len());
                self.shards.restart(shard);
            }
        }
    }

    fn check_runs(&self) {
        let statuses = self.customers.keys().filter_map(|id| self.shards.status(id));
        let running = statuses.filter(|status| *status == pb::LhStatus::Running).count();
        assert!(running <= RUNS_MAX, "{running} runs are running");
    }

    fn random_ms(&mut self) -> i64 {
        if self.random.one_in(10) { TIMEOUT_MS } else { self.random.below(2_000) as i64 }
    }

    fn pass_time(&mut self, ms: i64) {
        self.shards.now_ms += ms;
        self.shards.fire_due();
        // A worker stops at the timeout.
        let now_ms = self.shards.now_ms;
        self.working.retain(|(_, until_ms)| *until_ms > now_ms);
    }

    fn claim(&mut self, shard: usize, takes_oldest: bool) {
        let Some(task) = self.shards.claim(shard, takes_oldest) else { return };
        self.starts.push((self.shards.now_ms, task.clone()));
        self.working.push((task, self.shards.now_ms + TIMEOUT_MS));
        let (all, each, starts) = self.limits;
        assert!(self.working.len() <= all as usize, "{} tasks run", self.working.len());
        for customer in ["a", "b", "c"] {
            let of_customer = self.working.iter().filter(|(task, _)| self.customers[&run_of(task)] == customer).count();
            assert!(of_customer <= each as usize, "{of_customer} tasks of {customer} run");
        }
        let begin_ms = self.shards.now_ms - PERIOD_MS;
        let recent = self.starts.iter().filter(|(started_ms, _)| *started_ms > begin_ms).count();
        assert!(recent <= starts as usize, "{recent} starts in a period");
    }

    /// Ends all work; every task must get its turn, and all permits must return.
    fn finish(&mut self) {
        for _ in 0..2_000 {
            self.shards.deliver_all();
            (0..self.shards.states.len()).for_each(|shard| self.claim(shard, false));
            for (task, _) in std::mem::take(&mut self.working) {
                self.shards.try_report(&task);
            }
            self.shards.deliver_all();
            let has_tasks = self.shards.has_tasks();
            match self.shards.next_timer_ms() {
                Some(due_ms) => self.pass_time((due_ms - self.shards.now_ms).max(0)),
                None if !has_tasks => break,
                None => {}
            }
        }
        assert!(!self.shards.has_tasks(), "a task waits forever");
        (0..self.shards.states.len()).for_each(|shard| self.shards.restart(shard));
        assert_eq!(self.shards.stored_permits(), 0, "permits have not returned");
    }
}

/// Never more attempts than allowed, permits return, and nothing starves: `LIMIT_SEEDS=100000` runs more seeds.
#[test]
fn limits_hold_for_random_histories() {
    let seeds = std::env::var("LIMIT_SEEDS").map_or(40, |text| text.parse().unwrap());
    for seed in 0..seeds {
        let outcome = std::panic::catch_unwind(|| {
            let mut chaos = Chaos::new(seed);
            for _ in 0..400 {
                chaos.step();
                chaos.check_runs();
            }
            chaos.finish();
        });
        assert!(outcome.is_ok(), "seed {seed}");
    }
}

/// The timer of a pool belongs to no schedule and no run.
#[test]
fn a_pool_has_a_root_of_its_own() {
    let id = pb::WfRunId { id: lh_machine::placement::permit_root("bank/customer/a/b"), parent_wf_run_id: None };
    let timer = key::timer(5, "default", &id);
    assert_eq!(key::permit_pool_of_timer(&timer).as_deref(), Some("bank/customer/a/b"));
    assert!(!lh_machine::placement::is_schedule(&id.id));
}
