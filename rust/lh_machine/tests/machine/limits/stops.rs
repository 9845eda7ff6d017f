//! Tests what stops, cancellations and corrections mean for permits.

use lh_machine::{
    admin::{Limit, limit::WhenFull},
    internal::{CancelWfRun, SetVariable, command::Kind},
    pb,
};

use super::shards::{ClaimedTask, Shards, run_of};
use crate::scripted::{language, world::wf_run_id};

fn one_per_customer() -> Limit {
    Limit { running: Some(1), by: "customer".to_owned(), ..Default::default() }
}

fn start_all(shards: &mut Shards, ids: &[&str]) {
    for id in ids {
        shards.start(id, "a", 0);
        shards.deliver_all();
    }
}

fn control(shards: &mut Shards, id: &str, kind: impl FnOnce(Option<pb::WfRunId>) -> Kind) {
    shards.command(shards.shard_of(id), kind(Some(wf_run_id(id)))).reply.unwrap().unwrap();
    shards.deliver_all();
}

fn stop(wf_run_id: Option<pb::WfRunId>) -> Kind {
    Kind::StopWfRun(pb::StopWfRunRequest { wf_run_id, thread_run_number: 0 })
}

fn cancel(wf_run_id: Option<pb::WfRunId>) -> Kind {
    Kind::CancelWfRun(CancelWfRun { wf_run_id, ..Default::default() })
}

/// Claims all tasks of two shards. The claim of a withdrawn attempt returns none.
fn claim_all(shards: &mut Shards) -> Vec<ClaimedTask> {
    shards.deliver_all();
    (0..20).filter_map(|number| shards.claim(number % 2, false)).collect()
}

fn runs_of(tasks: &[ClaimedTask]) -> Vec<String> {
    let mut runs: Vec<String> = tasks.iter().map(run_of).collect();
    runs.sort();
    runs
}

/// 04/TW-15a: a withdrawn attempt returns its permit or leaves the line for one, and needs one again when it resumes.
#[test]
fn withdrawn_attempts_return_their_permits() {
    let mut shards = Shards::new(2);
    shards.put_limit("one", one_per_customer());
    start_all(&mut shards, &["has", "waits", "last"]);
    control(&mut shards, "waits", stop);
    control(&mut shards, "has", cancel);
    let tasks = claim_all(&mut shards);
    assert_eq!(runs_of(&tasks), ["last"]);
    control(&mut shards, "waits", |wf_run_id| {
        Kind::ResumeWfRun(pb::ResumeWfRunRequest { wf_run_id, thread_run_number: 0 })
    });
    assert!(claim_all(&mut shards).is_empty());
    shards.report(&tasks[0]);
    assert_eq!(runs_of(&claim_all(&mut shards)), ["waits"]);
}

/// 03/E-710: a cancelled run returns its permit, or stops waiting for one.
#[test]
fn cancelled_runs_return_their_permits() {
    let mut shards = Shards::new(2);
    shards.put_run_limit("one", one_per_customer());
    start_all(&mut shards, &["has", "waits", "last"]);
    control(&mut shards, "waits", cancel);
    control(&mut shards, "has", cancel);
    let tasks = claim_all(&mut shards);
    assert_eq!(runs_of(&tasks), ["last"]);
    shards.report(&tasks[0]);
    shards.deliver_all();
    assert_eq!(shards.stored_permits(), 0);
}

/// 04/L-7: the queued task of a replaced run is withdrawn. Under version 8, it is executed.
#[test]
fn a_replaced_run_executes_nothing() {
    for (version, executed) in [(8, &["new", "old"][..]), (9, &["new"])] {
        let mut shards = Shards::new(2);
        shards.version = version;
        shards.put_run_limit("newest", Limit { when_full: WhenFull::Replace as i32, ..one_per_customer() });
        start_all(&mut shards, &["old", "new"]);
        assert_eq!(runs_of(&claim_all(&mut shards)), executed);
    }
}

/// 03/E-752: an attempt whose key is corrected needs the permit of the new key.
#[test]
fn a_correction_changes_the_key() {
    let mut shards = Shards::new(2);
    shards.put_limit("one", one_per_customer());
    start_all(&mut shards, &["first", "second"]);
    control(&mut shards, "first", |wf_run_id| {
        let (name, value) = ("customer".to_owned(), Some(language::literal("str:b")));
        Kind::SetVariable(SetVariable { wf_run_id, name, value, ..Default::default() })
    });
    assert_eq!(runs_of(&claim_all(&mut shards)), ["first", "second"]);
}
