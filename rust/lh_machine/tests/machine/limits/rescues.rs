//! Tests rescues that revive ancestors which have limits.

use lh_machine::{
    admin::Limit,
    internal::{CancelWfRun, command::Kind},
    key::MetaKind,
    pb::{self, LhStatus},
};
use prost::Message;

use super::{
    runs::{claim_all, statuses},
    shards::{ClaimedTask, Shards, run_id},
};
use crate::scripted::language;

const RUNNING: Option<LhStatus> = Some(LhStatus::Running);
const STARTING: Option<LhStatus> = Some(LhStatus::Starting);
const COMPLETED: Option<LhStatus> = Some(LhStatus::Completed);

/// A release, its build, and the order that the build waits for.
const FIRST: [&str; 3] = ["first", "first_build", "first_build_order"];

fn define(shards: &mut Shards, name: &str, body: &str) {
    shards.define(MetaKind::WfSpec, name, &[0, 0], Some(language::wf_spec(name, "", body).encode_to_vec()));
}

fn limit_to_one(shards: &mut Shards, workflow: &str) {
    let (name, workflow) = (workflow.to_owned(), workflow.to_owned());
    shards.store_limit(&Limit { name, workflow, running: Some(1), ..Default::default() });
}

fn fail(shards: &mut Shards, (shard, task): ClaimedTask) {
    let status = pb::TaskStatus::TaskFailed as i32;
    let failed = pb::ReportTaskRun { task_run_id: task.task_run_id, status, ..Default::default() };
    shards.command(shard, Kind::ReportTask(failed)).reply.unwrap().unwrap();
}

fn rescue(shards: &mut Shards, id: &str) {
    let rescue = pb::RescueThreadRunRequest { wf_run_id: Some(run_id(id)), ..Default::default() };
    shards.command(shards.shard_of(id), Kind::RescueThreadRun(rescue)).reply.unwrap().unwrap();
}

/// Lets the first release fail in its grandchild, starts a second one, and rescues the first. Returns the task of the
/// second one.
fn rescued_beside_a_rival(version: u32, limited: &[&str]) -> (Shards, ClaimedTask) {
    let mut shards = Shards::new(2);
    shards.version = version;
    define(&mut shards, "build", "run_child order id=str:order -> wait_child @1-run_child -> exit");
    define(&mut shards, "release", "run_child build id=str:build -> wait_child @1-run_child -> exit");
    limited.iter().for_each(|workflow| limit_to_one(&mut shards, workflow));
    shards.run_wf("release", "first", []).unwrap();
    let task = claim_all(&mut shards).remove(0);
    fail(&mut shards, task);
    assert_eq!(statuses(&mut shards, FIRST), [Some(LhStatus::Error); 3]);
    shards.run_wf("release", "second", []).unwrap();
    let task = claim_all(&mut shards).remove(0);
    rescue(&mut shards, FIRST[2]);
    (shards, task)
}

/// 04/L-7: the highest run without a permit waits, and all below it. A repeated rescue changes nothing.
#[test]
fn ancestors_wait_for_their_permits() {
    for (limited, expected) in [
        (&["release"][..], [STARTING; 3]),
        (&["build"], [RUNNING, STARTING, STARTING]),
        (&["order"], [RUNNING, RUNNING, STARTING]),
        (&["release", "build", "order"], [STARTING; 3]),
    ] {
        let (mut shards, rival) = rescued_beside_a_rival(9, limited);
        assert_eq!(statuses(&mut shards, FIRST), expected, "{limited:?}");
        rescue(&mut shards, FIRST[2]);
        (0..2).for_each(|shard| shards.restart(shard));
        assert!(claim_all(&mut shards).is_empty());
        assert_eq!(statuses(&mut shards, FIRST), expected, "{limited:?}");
        shards.report(&rival);
        let tasks = claim_all(&mut shards);
        assert_eq!((tasks.len(), statuses(&mut shards, FIRST)), (1, [RUNNING; 3]), "{limited:?}");
        shards.report(&tasks[0]);
        assert_eq!(statuses(&mut shards, FIRST), [COMPLETED; 3]);
        assert_eq!(shards.stored_permits(), 0);
    }
}

/// 04/L-7
#[test]
fn ancestors_needed_no_permit_in_version_8() {
    let (mut shards, _) = rescued_beside_a_rival(8, &["release"]);
    assert_eq!(statuses(&mut shards, FIRST), [RUNNING; 3]);
}

/// 04/L-7: the runs below continue without it, like those of any deleted parent.
#[test]
fn a_rescue_does_not_wait_for_a_deleted_ancestor() {
    let (mut shards, _) = rescued_beside_a_rival(9, &["release"]);
    let delete = pb::DeleteWfRunRequest { id: Some(run_id("first")) };
    shards.command(shards.shard_of("first"), Kind::DeleteWfRun(delete));
    assert_eq!(statuses(&mut shards, FIRST), [None, RUNNING, RUNNING]);
}

/// 04/L-7, 03/E-710: whichever run of a waiting rescue is cancelled, all end and no permit remains.
#[test]
fn a_waiting_rescue_can_be_cancelled() {
    for id in FIRST {
        let (mut shards, rival) = rescued_beside_a_rival(9, &["release", "build", "order"]);
        let cancel = CancelWfRun { wf_run_id: Some(run_id(id)), ..Default::default() };
        shards.command(shards.shard_of(id), Kind::CancelWfRun(cancel)).reply.unwrap().unwrap();
        shards.report(&rival);
        assert!(claim_all(&mut shards).is_empty());
        assert_eq!(statuses(&mut shards, FIRST), [Some(LhStatus::Exception); 3], "{id}");
        assert_eq!(shards.stored_permits(), 0);
    }
}

/// 04/L-7: each child waits for the thread of the parent that has failed with it.
#[test]
fn several_rescues_wait_for_one_parent() {
    let mut shards = Shards::new(1);
    let thread = |name| format!(" | {name} : run_child order id=str:{name} -> wait_child @1-run_child -> exit");
    define(
        &mut shards,
        "release",
        &format!("start a -> start b -> sleep int:1 -> wait int:1 int:2 -> exit{}{}", thread("a"), thread("b")),
    );
    limit_to_one(&mut shards, "release");
    shards.run_wf("release", "first", []).unwrap();
    claim_all(&mut shards).into_iter().for_each(|task| fail(&mut shards, task));
    shards.now_ms += 1000;
    shards.settle();
    shards.run_wf("release", "second", []).unwrap();
    let rivals = claim_all(&mut shards);
    let ids = ["first", "first_a", "first_b"];
    ids[1..].iter().for_each(|id| rescue(&mut shards, id));
    assert_eq!(statuses(&mut shards, ids), [STARTING; 3]);
    rivals.iter().for_each(|task| shards.report(task));
    shards.now_ms += 1000;
    shards.settle();
    claim_all(&mut shards).iter().for_each(|task| shards.report(task));
    assert_eq!(statuses(&mut shards, ids), [COMPLETED; 3]);
}
