//! Tests limits on runs: how many of a workflow run at a time, and what happens to those that would exceed it.

use lh_machine::{
    Reply,
    admin::{Limit, limit::WhenFull},
    internal::command::Kind,
    key::MetaKind,
    pb::{self, LhStatus},
};

use super::shards::{ClaimedTask, Shards, run_of};

pub fn one_run(by: &str, when_full: WhenFull) -> Limit {
    Limit { running: Some(1), by: by.to_owned(), when_full: when_full as i32, ..Default::default() }
}

/// Delivers all messages, and returns the status of each run; `None` = it does not exist.
pub fn statuses<const COUNT: usize>(shards: &mut Shards, ids: [&str; COUNT]) -> [Option<LhStatus>; COUNT] {
    shards.deliver_all();
    ids.map(|id| shards.status(id))
}

pub fn claim_all(shards: &mut Shards) -> Vec<ClaimedTask> {
    shards.deliver_all();
    let count = shards.states.len();
    // A claim of the task of a deleted run returns none.
    (0..10 * count).filter_map(|number| shards.claim(number % count, false)).collect()
}

/// 04/L-7: a run that must wait is STARTING and executes nothing; it starts when the one before has ended, also after a
/// restart. Other customers are not concerned.
#[test]
fn runs_of_a_customer_wait_for_each_other() {
    let mut shards = Shards::new(3);
    shards.put_run_limit("one-order", one_run("customer", WhenFull::Wait));
    [("a1", "a"), ("a2", "a"), ("a3", "a"), ("b1", "b")]
        .into_iter()
        .for_each(|(id, customer)| shards.start(id, customer, 0));
    let (running, waiting) = (Some(LhStatus::Running), Some(LhStatus::Starting));
    assert_eq!(statuses(&mut shards, ["a1", "a2", "a3", "b1"]), [running, waiting, waiting, running]);
    (0..3).for_each(|shard| shards.restart(shard));
    for id in ["a1", "a2", "a3"] {
        let tasks = claim_all(&mut shards);
        let task = tasks.iter().find(|task| run_of(task) == id).unwrap();
        assert!(tasks.iter().all(|task| run_of(task) == id || run_of(task) == "b1"));
        shards.report(task);
    }
    assert_eq!(statuses(&mut shards, ["a3", "b1"]), [Some(LhStatus::Completed), running]);
}

/// 04/L-7: a refused run does not exist afterwards, and its id can be used again.
#[test]
fn a_run_is_refused() {
    let mut shards = Shards::new(2);
    shards.put_run_limit("one-order", one_run("", WhenFull::Refuse));
    shards.start("first", "a", 0);
    assert_eq!(statuses(&mut shards, ["first"]), [Some(LhStatus::Running)]);
    let reply = shards.try_start("second", "a", 0).unwrap();
    assert!(matches!(reply, Reply::RequestedWfRun { limit, .. } if limit == "one-order"));
    assert_eq!(statuses(&mut shards, ["second"]), [None]);
    let first = claim_all(&mut shards).pop().unwrap();
    shards.report(&first);
    shards.deliver_all();
    shards.start("second", "a", 0);
    assert_eq!(statuses(&mut shards, ["first", "second"]), [Some(LhStatus::Completed), Some(LhStatus::Running)]);
}

/// 04/L-7: the newest run takes the place of the older ones, also of those that still wait.
#[test]
fn a_run_is_replaced() {
    let mut shards = Shards::new(2);
    shards.put_run_limit("one-order", one_run("customer", WhenFull::Replace));
    shards.start("first", "a", 0);
    shards.deliver_all();
    let ended = Some(LhStatus::Exception);
    ["second", "third"].into_iter().for_each(|id| shards.start(id, "a", 0));
    assert_eq!(statuses(&mut shards, ["first", "second", "third"]), [ended, ended, Some(LhStatus::Running)]);
}

/// 04/L-7: a run that waits can be stopped, resumed and deleted; the next one gets the permit of a deleted run.
#[test]
fn a_waiting_run_can_be_stopped_and_deleted() {
    let mut shards = Shards::new(2);
    shards.put_run_limit("one-order", one_run("", WhenFull::Wait));
    let ids = ["first", "second", "third"];
    for id in ids {
        shards.start(id, "a", 0);
        shards.deliver_all();
    }
    let wf_run_id = |id: &str| Some(pb::WfRunId { id: id.to_owned(), parent_wf_run_id: None });
    let stop = pb::StopWfRunRequest { wf_run_id: wf_run_id("second"), thread_run_number: 0 };
    shards.command(shards.shard_of("second"), Kind::StopWfRun(stop));
    assert_eq!(statuses(&mut shards, ["second"]), [Some(LhStatus::Halted)]);
    let resume = pb::ResumeWfRunRequest { wf_run_id: wf_run_id("second"), thread_run_number: 0 };
    shards.command(shards.shard_of("second"), Kind::ResumeWfRun(resume));
    assert_eq!(statuses(&mut shards, ["second"]), [Some(LhStatus::Starting)]);
    assert_eq!(shards.wf_run("second").unwrap().thread_runs[0].status(), LhStatus::Starting);
    for id in ["first", "second"] {
        let delete = pb::DeleteWfRunRequest { id: wf_run_id(id) };
        shards.command(shards.shard_of(id), Kind::DeleteWfRun(delete));
        shards.deliver_all();
    }
    assert_eq!(statuses(&mut shards, ids), [None, None, Some(LhStatus::Running)]);
    let third = claim_all(&mut shards).pop().unwrap();
    shards.report(&third);
    shards.deliver_all();
    assert_eq!(shards.stored_permits(), 0);
}

/// 04/L-7: a run that was stopped and resumed while it waited executes its tasks when it is its turn.
#[test]
fn a_resumed_run_starts_in_its_turn() {
    let mut shards = Shards::new(1);
    shards.put_run_limit("one-order", one_run("", WhenFull::Wait));
    for id in ["first", "second"] {
        shards.start(id, "a", 0);
        shards.deliver_all();
    }
    let wf_run_id = Some(pb::WfRunId { id: "second".to_owned(), parent_wf_run_id: None });
    let stop = pb::StopWfRunRequest { wf_run_id: wf_run_id.clone(), thread_run_number: 0 };
    shards.command(0, Kind::StopWfRun(stop));
    shards.command(0, Kind::ResumeWfRun(pb::ResumeWfRunRequest { wf_run_id, thread_run_number: 0 }));
    for id in ["first", "second"] {
        let task = claim_all(&mut shards).pop().unwrap();
        assert_eq!(run_of(&task), id);
        shards.report(&task);
    }
    assert_eq!(statuses(&mut shards, ["first", "second"]), [Some(LhStatus::Completed); 2]);
}

/// 04/L-4, L-7: after the deletion of the limit, all waiting runs start.
#[test]
fn a_deleted_limit_releases_waiting_runs() {
    let mut shards = Shards::new(2);
    shards.put_run_limit("one-order", one_run("", WhenFull::Wait));
    ["first", "second", "third"].into_iter().for_each(|id| shards.start(id, "a", 0));
    shards.deliver_all();
    shards.define(MetaKind::Limit, "one-order", &[], None);
    shards.fire_due();
    assert_eq!(statuses(&mut shards, ["first", "second", "third"]), [Some(LhStatus::Running); 3]);
}

/// 04/L-7: the rescue of a failed run waits until the run has a permit again.
#[test]
fn a_rescue_waits_for_a_permit() {
    let mut shards = Shards::new(2);
    shards.put_run_limit("one-order", one_run("", WhenFull::Refuse));
    shards.start("first", "a", 0);
    let (shard, task) = claim_all(&mut shards).pop().unwrap();
    let failed = pb::ReportTaskRun {
        task_run_id: task.task_run_id,
        status: pb::TaskStatus::TaskFailed as i32,
        ..Default::default()
    };
    shards.command(shard, Kind::ReportTask(failed)).reply.unwrap().unwrap();
    assert_eq!(statuses(&mut shards, ["first"]), [Some(LhStatus::Error)]);
    shards.start("second", "a", 0);
    shards.deliver_all();
    let wf_run_id = Some(pb::WfRunId { id: "first".to_owned(), parent_wf_run_id: None });
    let rescue = pb::RescueThreadRunRequest { wf_run_id, ..Default::default() };
    shards.command(shard, Kind::RescueThreadRun(rescue)).reply.unwrap().unwrap();
    assert_eq!(statuses(&mut shards, ["first"]), [Some(LhStatus::Starting)]);
    for id in ["second", "first"] {
        let tasks = claim_all(&mut shards);
        assert_eq!(tasks.iter().map(run_of).collect::<Vec<_>>(), [id]);
        shards.report(&tasks[0]);
    }
    assert_eq!(statuses(&mut shards, ["first", "second"]), [Some(LhStatus::Completed); 2]);
    assert_eq!(shards.stored_permits(), 0);
}
