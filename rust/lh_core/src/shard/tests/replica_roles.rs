//! Tests that a server gives up a shard and gets it back while it runs: its callers notice nothing.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use lh_machine::{MachineConfig, pb::LhStatus};
use tokio::sync::oneshot;

use super::server::{Server, Setup, definitions, run_wf};
use crate::{
    ports::{CommitReplica, GroupRequest, ShardError, ShardMessage, Store, StoredReplica},
    shard,
};

/// Closes the replica of a shard, which another server leads by now.
async fn close(server: &Server) {
    server.effects.control.changes.store(1, SeqCst);
    server.effects.until_leadership_lost(&[0]).await;
    let (reply, receiver) = oneshot::channel();
    server.send(0, ShardMessage::Group(GroupRequest::CloseReplica { reply }));
    receiver.await.unwrap().unwrap();
}

/// Opens a replica with the store that the closed one has left.
async fn open(server: &Server, commit: impl FnOnce() -> io::Result<()> + Send + 'static) -> Result<(), ShardError> {
    let store: Arc<dyn Store> = Arc::new(server.setup.stores[0].clone());
    // The files of a copied store are synced.
    store.persist().unwrap();
    let state = shard::load(MachineConfig { shard: 0, run_shards: 1 }, &store).unwrap();
    let replica = Box::new(StoredReplica { state, store });
    let (reply, receiver) = oneshot::channel();
    let commit = CommitReplica(Box::new(commit));
    server.send(0, ShardMessage::Group(GroupRequest::OpenReplica { replica, commit, reply }));
    receiver.await.unwrap()
}

/// I1: while the server has no replica, it forwards requests. The new replica continues after the entries of its store,
/// also after a crash.
#[tokio::test]
async fn a_replica_is_closed_and_opened_while_its_server_runs() {
    let server = Setup::new(1).start();
    server.propose(MachineConfig::META_SHARD, definitions("chain", 1)).await.unwrap();
    server.run("chain", "stored").await.unwrap();
    server.flush(0).await;
    close(&server).await;

    let error = server.run("chain", "remote").await.unwrap_err();
    assert!(matches!(error, ShardError::Unavailable(_)), "{error}");
    assert_eq!(server.effects.forwarded(), [run_wf("chain", "remote")]);

    server.effects.control.changes.store(2, SeqCst);
    let is_committed = Arc::<AtomicBool>::default();
    let committed = is_committed.clone();
    open(&server, move || {
        committed.store(true, SeqCst);
        Ok(())
    })
    .await
    .unwrap();
    assert!(is_committed.load(SeqCst));
    server.until_led(0).await;
    server.run("chain", "new").await.unwrap();

    let server = server.crash().start();
    assert_eq!(server.wf_run("stored").await.status(), LhStatus::Running);
    assert_eq!(server.wf_run("new").await.status(), LhStatus::Running);
    server.stop().await;
}

/// I1: the new replica may be the same member of the group, so it needs all entries that the former one has confirmed.
#[tokio::test]
async fn a_store_that_is_older_than_the_former_log_is_refused() {
    let server = Setup::new(1).start();
    server.propose(MachineConfig::META_SHARD, definitions("chain", 1)).await.unwrap();
    server.flush(0).await;
    server.run("chain", "logged").await.unwrap();
    close(&server).await;
    let error = open(&server, || Ok(())).await.unwrap_err();
    assert!(error.to_string().contains("lacks entries that this server has confirmed"), "{error}");
    server.stop().await;
}

/// Without the record that the server has the store, nothing may be confirmed: the next start would not use it.
#[tokio::test]
async fn an_uncommitted_replica_does_not_run() {
    let server = Setup::new(1).start();
    server.propose(MachineConfig::META_SHARD, definitions("chain", 1)).await.unwrap();
    server.flush(0).await;
    close(&server).await;
    let error = open(&server, || Err(io::Error::other("the disk is full"))).await.unwrap_err();
    assert_eq!(error, ShardError::Unavailable("the disk is full".to_owned()));
    assert!(server.run("chain", "remote").await.is_err());
    assert_eq!(server.effects.forwarded(), [run_wf("chain", "remote")]);
    server.stop().await;
}

/// A leader must stay open, because it has clients, and perhaps entries that no other replica has.
#[tokio::test]
async fn a_leader_is_not_closed() {
    let server = Setup::new(1).start();
    server.until_led(0).await;
    let (reply, receiver) = oneshot::channel();
    server.send(0, ShardMessage::Group(GroupRequest::CloseReplica { reply }));
    assert!(matches!(receiver.await.unwrap(), Err(ShardError::Unavailable(_))));
    server.stop().await;
}
