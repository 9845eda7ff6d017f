//! Tests that limits count work that began before them, or under another key.

use lh_machine::{
    RejectionCode,
    admin::{Limit, limit::WhenFull},
    internal::{SetVariable, UnclaimTask, command::Kind},
    key::MetaKind,
    pb::{self, LhStatus},
};

use super::{
    runs::{claim_all, statuses},
    shards::{Shards, run_id, run_of},
};
use crate::{properties::random::Random, scripted::language::literal};

const RUNNING: Option<LhStatus> = Some(LhStatus::Running);
const STARTING: Option<LhStatus> = Some(LhStatus::Starting);

fn of_runs(running: u32, by: &str) -> Limit {
    let (name, workflow) = ("orders".to_owned(), "order".to_owned());
    Limit { name, workflow, running: Some(running), by: by.to_owned(), ..Default::default() }
}

fn of_tasks(running: u32, by: &str) -> Limit {
    Limit { name: "bank".to_owned(), task: "charge".to_owned(), workflow: String::new(), ..of_runs(running, by) }
}

/// 04/L-10: also stopped runs, and runs that are in the store only. Each counts once.
#[test]
fn a_new_limit_counts_runs() {
    let mut shards = Shards::new(3);
    ["a", "b", "c"].into_iter().for_each(|id| shards.start(id, "ann", 0));
    let tasks = claim_all(&mut shards);
    let stop = pb::StopWfRunRequest { wf_run_id: Some(run_id(&run_of(&tasks[2]))), thread_run_number: 0 };
    shards.command(tasks[2].0, Kind::StopWfRun(stop));
    shards.report(&tasks[2]);
    (0..3).for_each(|shard| shards.restart(shard));
    (0..2).for_each(|_| shards.count_limit(&of_runs(2, "")));
    shards.start("later", "ann", 0);
    shards.report(&tasks[0]);
    assert_eq!(statuses(&mut shards, ["later"]), [STARTING]);
    assert_eq!(shards.uses("orders"), [(String::new(), [2, 0, 1])]);
    shards.report(&tasks[1]);
    assert_eq!(statuses(&mut shards, ["later"]), [RUNNING]);
}

/// 04/L-10: work that arrives while the limit is counting gets the answer that it would get afterwards.
#[test]
fn nothing_starts_while_a_limit_is_counting() {
    let ended = Some(LhStatus::Exception);
    for (when_full, expected) in [
        (WhenFull::Wait, [RUNNING, RUNNING, STARTING]),
        (WhenFull::Refuse, [RUNNING, RUNNING, None]),
        (WhenFull::Replace, [ended, RUNNING, RUNNING]),
    ] {
        let mut shards = Shards::new(2);
        for id in ["z-oldest", "old"] {
            shards.start(id, "ann", 0);
            shards.now_ms += 1;
        }
        let limit = Limit { when_full: when_full as i32, ..of_runs(2, "customer") };
        shards.store_limit(&Limit { is_counting: true, ..limit.clone() });
        shards.start("new", "ann", 0);
        shards.settle();
        assert_ne!(shards.status("new"), RUNNING);
        (0..2).for_each(|shard| shards.restart(shard));
        shards.count_limit(&limit);
        assert_eq!(statuses(&mut shards, ["z-oldest", "old", "new"]), expected, "{when_full:?}");
    }
}

/// 04/L-10: a pool ends a bounded number of runs in one command, and continues by itself.
#[test]
fn a_new_run_replaces_many_older_ones() {
    let mut shards = Shards::new(1);
    let ids: Vec<String> = (0..600).map(|number| format!("old-{number}")).collect();
    ids.iter().for_each(|id| shards.start(id, "ann", 0));
    shards.count_limit(&Limit { when_full: WhenFull::Replace as i32, ..of_runs(1, "") });
    shards.start("new", "ann", 0);
    shards.deliver_one((0, 0));
    assert_eq!(shards.messages[&(0, 0)].len(), lh_machine::limits::GRANTS_MAX);
    shards.settle();
    assert!(ids.iter().all(|id| shards.status(id) == Some(LhStatus::Exception)));
    assert_eq!(shards.status("new"), RUNNING);
}

/// 04/L-10, TW-23: a counted attempt that no worker has got asks for a permit like any other.
#[test]
fn a_counted_attempt_that_returns_to_its_queue_waits() {
    let mut shards = Shards::new(1);
    ["a", "b"].into_iter().for_each(|id| shards.start(id, "ann", 0));
    let tasks = claim_all(&mut shards);
    shards.count_limit(&of_tasks(1, ""));
    let task = tasks[0].1.clone();
    shards.command(0, Kind::UnclaimTask(UnclaimTask { task_run_id: task.task_run_id, attempt_number: 0 }));
    assert!(claim_all(&mut shards).is_empty());
    shards.report(&tasks[1]);
    assert_eq!(claim_all(&mut shards).len(), 1);
}

/// 04/L-10: the start of running work counts in its period.
#[test]
fn a_new_limit_counts_the_starts_of_running_work() {
    let mut shards = Shards::new(1);
    shards.start("a", "ann", 0);
    let task = claim_all(&mut shards).remove(0);
    shards.now_ms += 400;
    (0..2).for_each(|_| shards.count_limit(&Limit { running: None, starts: 1, period_ms: 1000, ..of_tasks(1, "") }));
    shards.report(&task);
    shards.start("b", "ann", 0);
    assert!(claim_all(&mut shards).is_empty());
    assert_eq!(shards.uses("bank"), [(String::new(), [0, 1, 1])]);
    shards.now_ms += 600;
    shards.settle();
    assert_eq!(claim_all(&mut shards).len(), 1);
}

/// 04/L-10: a running run takes its permit along, and a waiting one asks the pool of its new key.
#[test]
fn a_corrected_run_counts_under_its_new_key() {
    let mut shards = Shards::new(2);
    shards.count_limit(&of_runs(1, "customer"));
    let correct = |shards: &mut Shards, id: &str, value: &str| {
        let (wf_run_id, name, value) = (Some(run_id(id)), "customer".to_owned(), Some(literal(value)));
        let command = SetVariable { wf_run_id, name, value, ..Default::default() };
        shards.command(shards.shard_of(id), Kind::SetVariable(command)).reply.unwrap().unwrap();
        shards.settle();
    };
    for id in ["a", "b"] {
        shards.start(id, "ann", 0);
        shards.settle();
    }
    correct(&mut shards, "a", "str:bob");
    shards.start("c", "bob", 0);
    assert_eq!(statuses(&mut shards, ["a", "b", "c"]), [RUNNING, RUNNING, STARTING]);
    correct(&mut shards, "c", "str:eve");
    assert_eq!(shards.uses("orders"), ["ann", "bob", "eve"].map(|name| (name.to_owned(), [1, 0, 0])));
}

/// 04/L-10: a waiting run takes the place of its corrected priority.
#[test]
fn a_corrected_priority_moves_a_waiting_run() {
    for (version, expected) in [(8, [RUNNING, STARTING]), (9, [STARTING, RUNNING])] {
        let mut shards = Shards::new(2);
        shards.version = version;
        shards.store_limit(&Limit { priority_by: "urgency".to_owned(), ..of_runs(1, "") });
        for (id, urgency) in [("first", 0), ("early", 1), ("late", 0)] {
            shards.start(id, "ann", urgency);
            shards.settle();
        }
        let (wf_run_id, name, value) = (Some(run_id("late")), "urgency".to_owned(), Some(literal("int:2")));
        let command = SetVariable { wf_run_id, name, value, ..Default::default() };
        shards.command(shards.shard_of("late"), Kind::SetVariable(command)).reply.unwrap().unwrap();
        shards.settle();
        assert_eq!(shards.uses("orders")[0].1, [1, 0, 2]);
        let tasks = claim_all(&mut shards);
        shards.report(&tasks[0]);
        assert_eq!(statuses(&mut shards, ["early", "late"]), expected, "version {version}");
    }
}

/// 04/L-10
#[test]
fn version_8_counts_nothing() {
    let mut shards = Shards::new(1);
    shards.version = 8;
    shards.start("old", "ann", 0);
    shards.store_limit(&Limit { is_counting: true, ..of_runs(1, "") });
    assert_eq!(shards.count_work("old", "orders").unwrap_err().code, RejectionCode::InvalidArgument);
    shards.start("new", "ann", 0);
    assert_eq!(statuses(&mut shards, ["old", "new"]), [RUNNING; 2]);
}

/// 04/L-10: after each random change of the limits, work starts exactly if its key has room. All permits return.
#[test]
fn changed_limits_count_random_work() {
    for seed in 0..60 {
        let mut random = Random::new(seed);
        let mut shards = Shards::new(1 + random.below(3));
        let is_of_tasks = random.one_in(2);
        let new_limit = if is_of_tasks { of_tasks } else { of_runs };
        let (mut limit, mut keys, mut working) = (None::<Limit>, Vec::new(), Vec::new());
        for _ in 0..40 {
            match random.below(8) {
                0 => {
                    limit = Some(new_limit(1 + random.below(3) as u32, random.pick(&["", "customer", "urgency"])));
                    limit.iter().for_each(|limit| shards.count_limit(limit));
                }
                1 if random.one_in(3) => {
                    limit.take().into_iter().for_each(|limit| shards.define(MetaKind::Limit, &limit.name, &[], None));
                }
                2 => shards.restart(random.below(shards.states.len())),
                3 if !working.is_empty() => shards.report(&working.swap_remove(random.below(working.len()))),
                _ => {
                    keys.push((random.pick(&["ann", "bob"]), random.below(2)));
                    let (customer, urgency) = keys[keys.len() - 1];
                    shards.start(&(keys.len() - 1).to_string(), customer, urgency as i64);
                }
            }
            let key_of =
                |id: &str| match (limit.as_ref().map(|limit| limit.by.as_str()), keys[id.parse::<usize>().unwrap()]) {
                    (Some("customer"), (customer, _)) => customer.to_owned(),
                    (Some("urgency"), (_, urgency)) => urgency.to_string(),
                    _ => String::new(),
                };
            let running_max = limit.as_ref().and_then(|limit| limit.running).map_or(usize::MAX, |max| max as usize);
            let rivals =
                |working: &[_], id: &str| working.iter().filter(|it| key_of(&run_of(it)) == key_of(id)).count();
            shards.settle();
            // A claim of a task whose permit is outdated requests another one.
            for task in [(); 8].into_iter().flat_map(|()| claim_all(&mut shards)) {
                assert!(rivals(&working, &run_of(&task)) < running_max, "seed {seed}: too many");
                working.push(task);
            }
            for id in (0..keys.len()).map(|number| number.to_string()) {
                let waits =
                    shards.status(&id) != Some(LhStatus::Completed) && !working.iter().any(|it| run_of(it) == id);
                assert!(!waits || rivals(&working, &id) >= running_max, "seed {seed}: {id} waits in vain");
            }
        }
        while let Some(task) = working.pop() {
            shards.report(&task);
            working.extend(claim_all(&mut shards));
        }
        assert_eq!(shards.stored_permits(), 0, "seed {seed}");
    }
}
