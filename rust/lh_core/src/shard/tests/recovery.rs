//! Tests restarts: acknowledged changes survive, claimed tasks are not claimed again, inconsistent data is refused.

use std::collections::BTreeMap;

use lh_machine::{
    Command,
    internal::{FireTimer, UnclaimTask, command::Kind},
    key, pb,
};
use tokio::sync::oneshot;

use super::{
    server::{Server, Setup, TENANT, TIMEOUT, report, wf_run_id},
    service::finish,
};
use crate::{
    ports::{Disk, ShardError, ShardMessage, Store},
    shard::{OpenError, log::segment_name, testing::MemoryStore},
};

async fn server() -> Server {
    let server = Setup::new(1).start();
    server.define("chain", 3).await.unwrap();
    server
}

/// Returns the records of the store without the applied entry, which a restart changes by adding an entry to the log.
async fn records(server: &Server) -> BTreeMap<Vec<u8>, Vec<u8>> {
    server.flush(0).await;
    let mut content = server.setup.stores[0].content();
    content.remove(&key::applied());
    content
}

/// I1, I16: after a crash before anything was persisted, the log alone produces the same records, byte for byte.
#[tokio::test]
async fn the_log_alone_produces_the_same_state() {
    let server = server().await;
    finish(&server, "done").await;
    server.poll();
    server.run("chain", "claimed").await.unwrap();
    server.effects.task().await;
    server.run("chain", "queued").await.unwrap();
    let before = records(&server).await;
    let server = server.crash().start();
    assert_eq!(server.wf_run("done").await.status(), pb::LhStatus::Completed);
    assert_eq!(records(&server).await, before);
}

/// A replica with many entries to apply (after a restart, or a follower under load) fetches the records of many entries
/// at once: each start of a run must check whether its id exists.
#[tokio::test]
async fn records_of_many_entries_are_fetched_at_once() {
    const RUNS: u64 = 50;
    let server = server().await;
    for number in 0..RUNS {
        server.run("chain", &format!("run-{number}")).await.unwrap();
    }
    let server = server.crash().start();
    assert_eq!(server.wf_run("run-49").await.status(), pb::LhStatus::Running);
    let store = &server.setup.stores[0];
    assert!(store.reads() >= RUNS, "each was looked up");
    assert!(store.read_calls() < RUNS / 5, "{} reads", store.read_calls());
}

/// 04/TW-22, TW-23, TW-24: a claimed attempt is not delivered again after a crash and its report still counts; a queued
/// one is delivered.
#[tokio::test]
async fn claims_survive_a_crash() {
    let server = server().await;
    server.poll();
    server.run("chain", "claimed").await.unwrap();
    let claimed = server.effects.task().await;
    server.run("chain", "queued").await.unwrap();
    let server = server.crash().start();
    let poll = server.poll();
    let task = server.effects.task().await;
    assert_eq!(task.poll_id, poll);
    assert_eq!(task.task.task_run_id.as_ref().unwrap().wf_run_id, Some(wf_run_id("queued")));
    server.report(&claimed).await.unwrap();
    server.poll();
    let next = server.effects.task().await;
    assert_eq!(next.task.task_run_id.unwrap().wf_run_id, Some(wf_run_id("claimed")));
    assert!(server.effects.undelivered().is_empty());
}

/// I1: repeated crashes with a store that persisted at some point in between lose nothing acknowledged.
#[tokio::test]
async fn crash_after_crash_loses_nothing() {
    let mut server = server().await;
    for round in 0..5 {
        for number in 0..20 {
            server.run("chain", &format!("run-{round}-{number}")).await.unwrap();
        }
        if round % 2 == 1 {
            server.flush(0).await;
            server.setup.stores[0].persist().unwrap();
        }
        server = server.crash().start();
    }
    for round in 0..5 {
        for number in 0..20 {
            assert_eq!(server.wf_run(&format!("run-{round}-{number}")).await.status(), pb::LhStatus::Running);
        }
    }
    for _ in 0..100 {
        server.poll();
        server.effects.task().await;
    }
}

/// A regular stop leaves everything in the store, and a restart continues from there.
#[tokio::test]
async fn a_stopped_server_continues_after_a_restart() {
    let server = server().await;
    server.poll();
    server.run("chain", "a").await.unwrap();
    let task = server.effects.task().await;
    let receiver = server.send_command(0, report(&task));
    let setup = server.stop().await;
    receiver.await.unwrap().unwrap();
    let server = setup.start();
    for _ in 0..2 {
        server.poll();
        let task = server.effects.task().await;
        server.report(&task).await.unwrap();
    }
    assert_eq!(server.wf_run("a").await.status(), pb::LhStatus::Completed);
    assert_eq!(server.meta().await.len(), 2);
}

/// 04/TW-23: the poll of a claim disconnects because the server stops. The claim is undone before the stop completes,
/// so that the task is available after the restart.
#[tokio::test]
async fn a_claim_is_undone_while_the_server_stops() {
    let server = server().await;
    server.run("chain", "a").await.unwrap();
    server.poll();
    let task = server.effects.task().await.task;
    let undo = UnclaimTask { task_run_id: task.task_run_id.clone(), attempt_number: task.attempt_number };
    let command = Command { tenant: TENANT.to_owned(), kind: Some(Kind::UnclaimTask(undo)) };
    let (reply, stopped) = oneshot::channel();
    server.send(0, ShardMessage::Stop { reply });
    server.send(0, ShardMessage::Propose { command: Box::new(command), reply: None });
    stopped.await.unwrap();
    let server = server.crash().start();
    server.poll();
    assert_eq!(server.effects.task().await.task.task_run_id, task.task_run_id);
}

/// A server with a full disk still stops, and acknowledged changes are there after a restart.
#[tokio::test]
async fn a_server_with_a_full_disk_stops() {
    let server = server().await;
    server.run("chain", "a").await.unwrap();
    server.setup.disk.set_free(0);
    while !matches!(server.run("chain", "b").await, Err(ShardError::DiskFull(_))) {
        tokio::task::yield_now().await;
    }
    let server = server.stop().await.start();
    assert_eq!(server.wf_run("a").await.status(), pb::LhStatus::Running);
}

/// I10: timers are armed again after a crash, from the log or from the store, and fire.
#[tokio::test]
async fn timers_are_armed_after_a_crash() {
    for persisted in [false, true] {
        let server = Setup::new(1).start();
        server.define("sleeper", 0).await.unwrap();
        server.run("sleeper", "a").await.unwrap();
        let timer = server.effects.timer("a").await;
        if persisted {
            server.flush(0).await;
            server.setup.stores[0].persist().unwrap();
        }
        let server = server.crash().start();
        assert_eq!(server.effects.timer("a").await, timer);
        server.setup.clock.wall_ms.store(timer.due_ms, std::sync::atomic::Ordering::SeqCst);
        let due = FireTimer {
            wf_run_id: Some(wf_run_id("a")),
            due_ms: timer.due_ms,
            was_missed: false,
            ..Default::default()
        };
        server.propose(0, Kind::FireTimer(due)).await.unwrap();
        assert_eq!(server.wf_run("a").await.status(), pb::LhStatus::Completed);
    }
}

/// An undelivered change of definitions is sent again after a crash, and applied once.
#[tokio::test]
async fn undelivered_definitions_arrive_after_a_crash() {
    let server = Setup::new(2).start();
    server.effects.hold_outbox.store(true, std::sync::atomic::Ordering::SeqCst);
    let definition = server.define("chain", 1);
    tokio::select! {
        biased;
        _ = definition => panic!("acknowledged before the shards have it"),
        () = async { while server.meta().await.is_empty() { tokio::task::yield_now().await } } => {}
    }
    let server = server.crash().start();
    server.define("other", 1).await.unwrap();
    server.run("chain", "a").await.unwrap();
}

/// I22: the log is compacted up to the persisted entry, and a crash afterwards recovers from there.
#[tokio::test]
async fn the_log_is_compacted_and_stays_bounded() {
    let mut setup = Setup::new(1);
    setup.log.segment_bytes = 16 << 10;
    setup.log.persist_bytes = 32 << 10;
    let server = setup.start();
    server.define("chain", 3).await.unwrap();
    let first = server.setup.disk.list().unwrap()[0].clone();
    let mut number = 0;
    while server.setup.disk.list().unwrap().contains(&first) {
        number += 1;
        server.run("chain", &format!("run-{number}")).await.unwrap();
        server.flush(0).await;
    }
    let server = server.crash().start();
    for number in 1..=number {
        assert_eq!(server.wf_run(&format!("run-{number}")).await.status(), pb::LhStatus::Running);
    }
    server.run("chain", "after").await.unwrap();
}

/// Everything that was in the log leaves the disk on request, also from shards without new commands, and nothing is lost.
#[tokio::test]
async fn the_log_expires() {
    let server = Setup::new(2).start();
    server.define("chain", 3).await.unwrap();
    server.run("chain", "a-very-personal-id").await.unwrap();
    let segments = |server: &Server| server.setup.disk.list().unwrap();
    let before = segments(&server);
    tokio::time::timeout(TIMEOUT, server.segment_pins.expire()).await.expect("the segments are deleted").unwrap();
    assert!(segments(&server).iter().all(|name| !before.contains(name)));
    let server = server.crash().start();
    assert_eq!(server.wf_run("a-very-personal-id").await.status(), pb::LhStatus::Running);
    server.run("chain", "after").await.unwrap();
}

/// Expired entries that the archive lacks leave the disk as soon as they are archived, without another write.
#[tokio::test]
async fn archived_entries_expire() {
    let server = Setup::new(1).start();
    server.define("chain", 1).await.unwrap();
    server.run("chain", "a").await.unwrap();
    let has_segment = |number| server.setup.disk.list().unwrap().contains(&segment_name(number));
    let first = server.segment_pins.retain(Some(0)).unwrap();
    let mut expired = server.segment_pins.expire();
    let last = loop {
        tokio::task::yield_now().await;
        let extent = server.segment_pins.retain(Some(0)).unwrap();
        if extent.last > first.last + 1 {
            break extent.last;
        }
    };
    assert!(has_segment(first.first) && expired.try_recv().is_err());
    server.segment_pins.retain(Some(last));
    tokio::time::timeout(TIMEOUT, expired).await.expect("the segments are deleted").unwrap();
    assert!(!has_segment(first.first));
}

/// I21: a store with entries that the log lacks, a store older than the compacted log, or another shard count is
/// refused.
#[tokio::test]
async fn inconsistent_data_is_refused() {
    let server = server().await;
    server.run("chain", "a").await.unwrap();
    let stopped = server.stop().await;

    let mut lost_log = stopped.clone();
    lost_log.disk = Setup::new(1).disk;
    assert!(matches!(lost_log.try_open(), Err(OpenError::StoreAhead { shard: 0, log: 0, .. })));

    let mut lost_store = stopped.clone();
    lost_store.stores[0] = MemoryStore::default();
    assert!(matches!(lost_store.try_open(), Err(OpenError::StoreBehind { shard: 0, store: 0, .. })));

    let mut damaged = stopped.clone();
    damaged.stores[0] = stopped.stores[0].crash();
    damaged.stores[0].write(&[(key::applied(), Some(vec![1, 0xFF]))].into()).unwrap();
    assert!(matches!(damaged.try_open(), Err(OpenError::Damaged { shard: 0, .. })));

    let server = Setup::new(2).start();
    server.define("chain", 1).await.unwrap();
    let mut fewer = server.stop().await;
    fewer.stores.remove(0);
    assert!(matches!(fewer.try_open(), Err(OpenError::UnknownShard { shard: 1, run_shards: 1 })));
    assert!(stopped.try_open().is_ok());
}
