//! Tests a running server: claims in the batch, reads of acknowledged writes, rejections, failures.

use std::sync::atomic::Ordering;

use lh_machine::{
    MachineConfig, Read, Reply, admin,
    internal::{self, command::Kind},
    key::{self, MetaKind},
    pb::{self, variable_value::Value},
};
use prost::Message;

use super::server::{CHUNK_BYTES, Server, Setup, TENANT, report, run_wf, wf_run_id};
use crate::{
    ports::{ShardError, ShardMessage},
    shard::limits,
};

async fn server() -> Server {
    let server = Setup::new(1).start();
    server.define("chain", 3).await.unwrap();
    server
}

/// Runs `id` to its end with one poll per task.
pub async fn finish(server: &Server, id: &str) {
    server.run("chain", id).await.unwrap();
    for _ in 0..3 {
        server.poll();
        let task = server.effects.task().await;
        server.report(&task).await.unwrap();
    }
    assert_eq!(server.wf_run(id).await.status(), pb::LhStatus::Completed);
}

/// 04/TW-20, TW-21: a run advances through its tasks, each one is dispatched to a waiting poll, and reads see
/// acknowledged writes.
#[tokio::test]
async fn a_run_goes_through_its_tasks() {
    let server = server().await;
    finish(&server, "a").await;
    let missing = server.read(0, Read::WfRun(wf_run_id("b"))).await;
    assert!(
        matches!(missing, Err(ShardError::Rejected(rejected)) if rejected.code == lh_machine::RejectionCode::NotFound)
    );
}

/// 04/TW-22 and the design's one round trip per task: the claim of the next task is in the log entry of the report, so
/// a task costs one sync.
#[tokio::test]
async fn the_claim_is_in_the_batch_of_the_report() {
    let server = server().await;
    server.poll();
    server.run("chain", "a").await.unwrap();
    let task = server.effects.task().await;
    server.poll();
    let before = server.setup.disk.syncs();
    server.report(&task).await.unwrap();
    assert_eq!(server.effects.undelivered().len(), 1, "the next task is dispatched before the reply to the report");
    assert_eq!(server.setup.disk.syncs(), before + 1);
}

/// Later commands may overtake one that waits for its records. It is not applied once its caller has disconnected,
/// because its effect must not follow that of a command the caller sent afterwards.
#[tokio::test]
async fn an_abandoned_command_is_not_applied_later() {
    let server = server().await;
    drop(server.send_command(0, run_wf("chain", "a")));
    server.run("chain", "a").await.expect("the first start was not applied");
}

/// Large commands have a queue of their own (`heavy_commands.rs`): a small one that arrives after many of them gets its
/// reply before most of them, and all get one in the end.
#[tokio::test]
async fn small_commands_overtake_large_ones() {
    const LARGE: usize = 8;
    let mut setup = Setup::new(1);
    setup.log.segment_bytes = 4 << 20;
    let server = setup.start();
    server.define("chain", 3).await.unwrap();
    let large = |number: usize| {
        let mut kind = run_wf("chain", &format!("large-{number}"));
        if let Kind::RunWf(internal::RunWf { request: Some(request), .. }) = &mut kind {
            let value = Value::Str("x".repeat(limits::CHUNKS_PER_BATCH_MAX * CHUNK_BYTES));
            request
                .variables
                .insert("unknown".to_owned(), pb::VariableValue { value: Some(value), type_notes: Vec::new() });
        }
        kind
    };
    server.run("chain", "other-commands").await.unwrap();
    let mut receivers: Vec<_> = (0..LARGE).map(|number| server.send_command(0, large(number))).collect();
    server.run("chain", "small").await.unwrap();
    receivers.retain_mut(|receiver| receiver.try_recv().is_err());
    assert!(receivers.len() > LARGE / 2, "{} of {LARGE} are pending", receivers.len());
    for receiver in receivers {
        let error = receiver.await.unwrap().unwrap_err();
        assert!(matches!(error, ShardError::Rejected(_)), "{error}");
    }
}

/// 04/TW-21: a poll whose claim found no task keeps waiting and gets a later one.
#[tokio::test]
async fn a_poll_without_a_task_keeps_waiting() {
    let server = server().await;
    server.run("chain", "a").await.unwrap();
    let first = server.poll();
    assert_eq!(server.effects.task().await.poll_id, first);
    let second = server.poll();
    // This command could add a task to the queue, but it is rejected because the run exists.
    server.run("chain", "a").await.unwrap_err();
    server.effects.returned(second).await;
    server.run("chain", "b").await.unwrap();
    assert_eq!(server.effects.task().await.poll_id, second);
}

/// 04/TW-20: queued tasks are dispatched to a poll that arrives later.
#[tokio::test]
async fn a_late_poll_gets_the_oldest_task() {
    let server = server().await;
    for id in ["a", "b", "c"] {
        server.run("chain", id).await.unwrap();
    }
    for id in ["a", "b", "c"] {
        server.poll();
        let task = server.effects.task().await;
        assert_eq!(task.task.task_run_id.unwrap().wf_run_id.unwrap().id, id);
    }
}

/// 04/L-3: one claim in nine takes the oldest task, even if its run must be fetched first.
#[tokio::test]
async fn the_oldest_task_keeps_its_turn_while_its_run_is_fetched() {
    let mut setup = Setup::new(1);
    setup.memory_bytes = 0;
    let server = setup.start();
    server.define("chain", 1).await.unwrap();
    server.run("chain", "oldest").await.unwrap();
    let limit = admin::Limit { name: "urgent".into(), task: "task".into(), priority: Some(1), ..Default::default() };
    let write = internal::meta_write::Write {
        key: key::meta(MetaKind::Limit, TENANT, "urgent", &[]),
        value: Some(limit.encode_to_vec()),
    };
    let write = Kind::MetaWrite(internal::MetaWrite { writes: vec![write], ..Default::default() });
    server.propose(MachineConfig::META_SHARD, write).await.unwrap();
    for number in 0..20 {
        server.run("chain", &format!("urgent-{number}")).await.unwrap();
    }
    let mut claimed = Vec::new();
    for _ in 0..9 {
        server.flush(0).await;
        server.poll();
        claimed.push(server.effects.task().await.task.task_run_id.unwrap().wf_run_id.unwrap().id);
    }
    assert_eq!(claimed[..8], (0..8).map(|number| format!("urgent-{number}")).collect::<Vec<_>>());
    assert_eq!(claimed[8], "oldest");
}

/// A flush makes the fetches in progress stale. Claims, commands and reads succeed although each fetch takes as long as
/// many flushes, as it does in an overloaded server.
#[tokio::test]
async fn fetches_succeed_between_continuous_flushes() {
    let mut setup = Setup::new(1);
    setup.memory_bytes = 0;
    let server = setup.start();
    server.define("chain", 1).await.unwrap();
    server.run("chain", "evicted").await.unwrap();
    server.flush(0).await;
    server.setup.stores[0].delay_reads(std::time::Duration::from_millis(100));
    let flushes = async {
        for number in 0..u64::MAX {
            server.define(&format!("other-{number}"), 1).await.unwrap();
            server.flush(0).await;
        }
    };
    let run = async {
        server.poll();
        let task = server.effects.task().await;
        server.flush(0).await;
        server.report(&task).await.unwrap();
        server.flush(0).await;
        server.wf_run("evicted").await.status()
    };
    tokio::select! {
        () = flushes => unreachable!("they never end"),
        status = run => assert_eq!(status, pb::LhStatus::Completed),
    }
}

/// Read-your-writes for scans: after a flush the store has every record, and the applied entry with them.
#[tokio::test]
async fn a_flush_brings_the_store_up_to_date() {
    let server = server().await;
    server.run("chain", "a").await.unwrap();
    server.flush(0).await;
    let content = server.setup.stores[0].content();
    assert!(content.contains_key(&key::run(TENANT, &wf_run_id("a"))));
    assert!(content.contains_key(&key::applied()));
    let writes = server.setup.stores[0].writes();
    server.flush(0).await;
    assert_eq!(server.setup.stores[0].writes(), writes, "nothing changed, nothing is written");
}

/// I22: runs are evicted. Commands, claims and reads load them again, from the current flush set or the store.
#[tokio::test]
async fn evicted_runs_are_fetched() {
    let mut setup = Setup::new(1);
    setup.memory_bytes = 0;
    let server = setup.start();
    server.define("chain", 3).await.unwrap();
    let ids: Vec<String> = (0..50).map(|number| format!("run-{number:02}")).collect();
    for id in &ids {
        server.run("chain", id).await.unwrap();
    }
    for _round in 0..3 {
        server.flush(0).await;
        let mut tasks = Vec::new();
        for _ in &ids {
            server.poll();
            tasks.push(server.effects.task().await);
        }
        server.flush(0).await;
        let receivers: Vec<_> = tasks.iter().map(|task| server.send_command(0, report(task))).collect();
        for receiver in receivers {
            receiver.await.unwrap().unwrap();
        }
    }
    server.flush(0).await;
    for id in &ids {
        assert_eq!(server.wf_run(id).await.status(), pb::LhStatus::Completed);
    }
    let result = server.run("chain", "run-07").await;
    assert!(
        matches!(result, Err(ShardError::Rejected(error)) if error.code == lh_machine::RejectionCode::AlreadyExists)
    );
}

/// A change of definitions is acknowledged only when every run shard has applied it.
#[tokio::test]
async fn metadata_is_acknowledged_when_all_shards_have_it() {
    let server = Setup::new(3).start();
    server.effects.hold_outbox.store(true, Ordering::SeqCst);
    let mut definition = Box::pin(server.define("chain", 1));
    let snapshot = tokio::select! {
        biased;
        _ = &mut definition => panic!("acknowledged before the shards have it"),
        snapshot = async { while server.meta().await.is_empty() { tokio::task::yield_now().await } server.meta().await } => snapshot,
    };
    assert_eq!(snapshot.len(), 2);
    // A second client that defines the same finds it stored, and must wait as well.
    let mut delivery = Box::pin(server.deliver());
    tokio::select! {
        biased;
        _ = &mut delivery => panic!("delivered before the shards have it"),
        _ = server.meta() => {}
    }
    server.effects.release_outbox();
    assert_eq!(delivery.await, Ok(Reply::Done));
    assert!(matches!(definition.await, Ok(Reply::MetaWritten { sequence: 1 })));
    for shard in 0..3 {
        server.propose(shard, run_wf("chain", "a")).await.unwrap();
    }
}

/// I11: the shard's time stands still while the wall clock is slightly behind.
#[tokio::test]
async fn time_waits_for_a_clock_that_goes_back() {
    let server = server().await;
    server.run("chain", "a").await.unwrap();
    server.setup.clock.wall_ms.store(1_000_000 - limits::CLOCK_SET_BACK_MIN_MS, Ordering::SeqCst);
    server.run("chain", "b").await.unwrap();
    let (a, b) = (server.wf_run("a").await, server.wf_run("b").await);
    assert_eq!(a.start_time, b.start_time);
    server.setup.clock.wall_ms.store(2_000_000, Ordering::SeqCst);
    server.run("chain", "c").await.unwrap();
    assert_eq!(server.wf_run("c").await.start_time.unwrap().seconds, 2_000);
}

/// A clock that was hours ahead is corrected, before or during a restart. Timers that are armed then are not
/// late.
#[tokio::test]
async fn time_follows_a_clock_that_was_wrong() {
    let server = server().await;
    server.setup.clock.wall_ms.store(30_000_000, Ordering::SeqCst);
    server.run("chain", "a").await.unwrap();
    server.setup.clock.wall_ms.store(1_000_000, Ordering::SeqCst);
    let server = server.crash().start();
    server.run("chain", "b").await.unwrap();
    assert_eq!(server.wf_run("b").await.start_time.unwrap().seconds, 1_000);
    server.poll();
    server.poll();
    server.effects.task().await;
    server.effects.task().await;
    assert_eq!(server.effects.timer("b").await.due_ms, 1_000_000 + 3_600_000, "the task's timeout");
}

/// I1: below the reserve new runs are refused, and existing ones finish. With enough space new runs are
/// accepted again.
#[tokio::test]
async fn a_disk_below_its_reserve_refuses_new_runs_only() {
    let server = server().await;
    server.poll();
    server.run("chain", "a").await.unwrap();
    let task = server.effects.task().await;
    server.setup.disk.set_free(limits::RESERVE_BYTES - 1);
    let reason = loop {
        match server.run("chain", "probe").await {
            Err(ShardError::DiskFull(reason)) => break reason,
            _ => tokio::task::yield_now().await,
        }
    };
    assert!(reason.contains("disk"), "{reason}");
    server.report(&task).await.unwrap();
    assert_eq!(server.wf_run("a").await.status(), pb::LhStatus::Running);
    server.setup.disk.set_free(u64::MAX);
    while let Err(error) = server.run("chain", "b").await {
        assert!(matches!(error, ShardError::DiskFull(_)), "{error}");
    }
}

/// A store on a full disk is retried. Nothing is lost, reads continue, and flush requests are rejected.
#[tokio::test]
async fn a_store_on_a_full_disk_is_retried() {
    retries_until_there_is_space(std::io::ErrorKind::StorageFull).await;
}

/// The same for an exceeded disk quota.
#[tokio::test]
async fn a_store_with_an_exceeded_quota_is_retried() {
    retries_until_there_is_space(std::io::ErrorKind::QuotaExceeded).await;
}

async fn retries_until_there_is_space(full: std::io::ErrorKind) {
    let server = server().await;
    server.setup.stores[0].fail(Some(full));
    server.run("chain", "a").await.unwrap();
    let (reply, flushed) = tokio::sync::oneshot::channel();
    server.send(0, ShardMessage::Flush { reply });
    while !matches!(server.run("chain", "b").await, Err(ShardError::DiskFull(_))) {
        assert!(server.failures.lock().unwrap().is_empty(), "{full} fails the server");
        tokio::task::yield_now().await;
    }
    assert_eq!(server.wf_run("a").await.status(), pb::LhStatus::Running);
    assert!(matches!(flushed.await.unwrap(), Err(ShardError::DiskFull(_))), "a request that was waiting");
    let (reply, flushed) = tokio::sync::oneshot::channel();
    server.send(0, ShardMessage::Flush { reply });
    assert!(matches!(flushed.await.unwrap(), Err(ShardError::DiskFull(_))), "a later request");
    server.setup.stores[0].fail(None);
    loop {
        let (reply, flushed) = tokio::sync::oneshot::channel();
        server.send(0, ShardMessage::Flush { reply });
        match flushed.await.unwrap() {
            Ok(()) => break,
            Err(error) => assert!(matches!(error, ShardError::DiskFull(_)), "{error}"),
        }
        tokio::task::yield_now().await;
    }
    assert!(server.setup.stores[0].content().contains_key(&key::run(TENANT, &wf_run_id("a"))));
    assert!(server.failures.lock().unwrap().is_empty());
}

/// I1: after a failed sync the failure hook is called and nothing is acknowledged.
#[tokio::test]
async fn a_failed_sync_fails_the_server() {
    let server = server().await;
    server.setup.disk.fail_sync(1);
    let receiver = server.send_command(0, run_wf("chain", "a"));
    assert!(server.failure().await.contains("injected sync failure"));
    drop(server.crash());
    assert!(receiver.await.is_err(), "the command is not acknowledged");
}

/// A store error other than a full disk fails the shard.
#[tokio::test]
async fn a_failing_store_fails_the_shard() {
    let server = server().await;
    server.setup.stores[0].fail(Some(std::io::ErrorKind::InvalidData));
    server.run("chain", "a").await.unwrap();
    assert!(server.failure().await.contains("store: writing failed"));
    assert!(matches!(server.run("chain", "b").await, Err(ShardError::Unavailable(_))));
}

/// Metadata is read as a snapshot with versions.
#[tokio::test]
async fn metadata_can_be_read_as_a_snapshot() {
    let server = server().await;
    let before = server.meta().await;
    server.define("other", 1).await.unwrap();
    let after = server.meta().await;
    assert_eq!((before.len(), after.len()), (2, 3));
    let task_def = key::meta(key::MetaKind::TaskDef, TENANT, "task", &[]);
    assert!(after[&task_def].version > before[&task_def].version);
    assert!(pb::TaskDef::decode(&*after[&task_def].value).is_ok());
    assert_eq!(server.effects.undelivered().len(), 0);
    let meta = server.propose(MachineConfig::META_SHARD, run_wf("chain", "a")).await;
    assert!(meta.is_err(), "the metadata group runs nothing");
}

/// A caller that disconnects during a fetch finds the records in memory when it retries, however slow the store is.
#[tokio::test]
async fn fetched_records_are_cached_for_a_retry() {
    let server = server().await;
    drop(server.send_command(0, run_wf("chain", "a")));
    server.run("chain", "b").await.unwrap();
    let reads = server.setup.stores[0].reads();
    server.run("chain", "a").await.unwrap();
    assert_eq!(server.setup.stores[0].reads(), reads);
}
