//! Tests limits: the order in which tasks are executed, and how many at a time.

mod counting;
mod keys;
mod permits;
mod refusals;
mod rescues;
mod runs;
pub mod shards;
mod stops;

use lh_machine::{
    admin::Limit,
    internal::{UnclaimTask, command::Kind},
    key::MetaKind,
};
use shards::{Shards, run_of};

fn by_urgency_and_customer() -> Limit {
    Limit { priority_by: "urgency".to_owned(), fair_by: "customer".to_owned(), ..Default::default() }
}

/// Claims and reports all tasks of the first shard; returns the ids of their runs.
fn drain(shards: &mut Shards) -> Vec<String> {
    let mut order = Vec::new();
    while let Some(task) = shards.claim(0, false) {
        order.push(run_of(&task));
        shards.report(&task);
    }
    order
}

/// 04/L-2: the higher priority comes first; within one, customers take turns. The order survives a restart.
#[test]
fn tasks_are_claimed_by_priority_and_in_turns() {
    for restarts in [false, true] {
        let mut shards = Shards::new(1);
        shards.put_limit("urgency", by_urgency_and_customer());
        for (id, customer, urgency) in
            [("a1", "a", 0), ("a2", "a", 0), ("a3", "a", 0), ("b1", "b", 0), ("a4", "a", 5), ("b2", "b", 0)]
        {
            shards.start(id, customer, urgency);
            if restarts {
                shards.restart(0);
            }
        }
        assert_eq!(drain(&mut shards), ["a4", "a1", "b1", "a2", "b2", "a3"]);
    }
}

/// 04/L-3: a claim of the oldest task ignores the order, so that no task waits forever.
#[test]
fn the_oldest_task_can_be_claimed() {
    let mut shards = Shards::new(1);
    shards.put_limit("urgency", by_urgency_and_customer());
    [("old", 0), ("new", 1), ("last", 1)].into_iter().for_each(|(id, urgency)| shards.start(id, "a", urgency));
    assert_eq!(run_of(&shards.claim(0, true).unwrap()), "old");
    assert_eq!(run_of(&shards.claim(0, false).unwrap()), "new");
}

/// 04/L-4: a limit also orders what waits already; such tasks count as those of one customer.
#[test]
fn a_new_limit_concerns_waiting_tasks() {
    let mut shards = Shards::new(1);
    ["a1", "a2", "a3"].into_iter().for_each(|id| shards.start(id, "a", 9));
    shards.put_limit("urgency", by_urgency_and_customer());
    shards.start("b1", "b", 0);
    shards.start("c1", "c", 1);
    shards.define(MetaKind::Limit, "urgency", &[], None);
    shards.start("d1", "d", 9);
    assert_eq!(drain(&mut shards), ["c1", "a1", "b1", "a2", "a3", "d1"]);
}

/// 04/TW-23: a task whose worker has disconnected is the next of its priority.
#[test]
fn an_undelivered_task_returns_to_the_front_of_its_priority() {
    let mut shards = Shards::new(1);
    shards.put_limit("urgency", by_urgency_and_customer());
    [("a1", 0), ("a2", 0), ("a3", 0)].into_iter().for_each(|(id, urgency)| shards.start(id, "a", urgency));
    let (shard, task) = shards.claim(0, false).unwrap();
    shards.start("urgent", "b", 1);
    let unclaim = UnclaimTask { task_run_id: task.task_run_id, attempt_number: task.attempt_number };
    shards.command(shard, Kind::UnclaimTask(unclaim));
    shards.restart(0);
    assert_eq!(drain(&mut shards), ["urgent", "a1", "a2", "a3"]);
}
