//! Tests a new leader whose shard lacks definitions that the metadata group has (02/G-4).

use std::sync::atomic::Ordering::SeqCst;

use lh_machine::{MachineConfig, Read, Reply};
use tokio::sync::oneshot::{Receiver, error::TryRecvError};

use super::server::{Server, Setup, definitions, run_wf, wf_run_id};
use crate::{ports::ShardError, shard::limits};

/// Returns a server whose run shard has not received the WfSpec `late`, and the pending start of a run of it.
async fn waiting_start() -> (Server, Receiver<Result<Reply, ShardError>>) {
    let server = Setup::new(1).start();
    server.define("chain", 1).await.unwrap();
    server.effects.hold_outbox.store(true, SeqCst);
    let _deployment = server.send_command(MachineConfig::META_SHARD, definitions("late", 1));
    server.effects.until_held().await;
    let mut start = server.send_command(0, run_wf("late", "a"));
    // Reads do not wait. After a flush, the shard has applied every command that does not wait either.
    server.read(0, Read::WfRun(wf_run_id("a"))).await.unwrap_err();
    server.flush(0).await;
    assert_eq!(start.try_recv(), Err(TryRecvError::Empty));
    (server, start)
}

#[tokio::test]
async fn commands_wait_for_the_definitions_in_order() {
    let (server, first) = waiting_start().await;
    let second = server.send_command(0, run_wf("chain", "a"));
    server.effects.release_outbox();
    first.await.unwrap().unwrap();
    assert!(matches!(second.await.unwrap(), Err(ShardError::Rejected(_))), "the id is taken");
    assert_eq!(server.wf_run("a").await.wf_spec_id.unwrap().name, "late");
}

/// The metadata group may have lost its majority before it sent the definitions.
#[tokio::test]
async fn a_shard_continues_if_the_definitions_do_not_arrive() {
    let (server, start) = waiting_start().await;
    server.setup.clock.advance_ns(limits::MISSED_DEFINITIONS_WAIT_NS);
    assert!(matches!(start.await.unwrap(), Err(ShardError::Rejected(_))));
    server.run("chain", "b").await.unwrap();
}

#[tokio::test]
async fn waiting_commands_get_a_reply_when_the_leadership_ends() {
    let (server, start) = waiting_start().await;
    server.effects.control.changes.store(1, SeqCst);
    assert!(matches!(start.await.unwrap(), Err(ShardError::Unavailable(_))));

    let (server, start) = waiting_start().await;
    server.stop().await;
    assert!(matches!(start.await.unwrap(), Err(ShardError::Unavailable(_))));
}
