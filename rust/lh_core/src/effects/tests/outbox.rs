//! Tests the delivery of messages between shards that the test simulates.
#![allow(clippy::unwrap_used)]

use lh_machine::{MachineConfig, Reply, internal::ApplyDefinitions};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;
use crate::ports::{ReplySender, ShardError};
use crate::{
    effects::shard_registry::ShardHandles,
    ports::{ShardHandle, ShardMessage},
};

struct Bench {
    shards: Arc<ShardRegistry>,
    handles: Option<ShardHandles>,
    outbox: Arc<Outbox>,
    run: Vec<UnboundedReceiver<ShardMessage>>,
    meta: UnboundedReceiver<ShardMessage>,
    failures: Arc<Mutex<Vec<String>>>,
}

impl Bench {
    fn new() -> Self {
        let handle = |shard| {
            let (inbox, receiver) = unbounded_channel();
            (ShardHandle::new(shard, inbox), receiver)
        };
        let ((zero, run_zero), (one, run_one), (meta_handle, meta)) =
            (handle(0), handle(1), handle(MachineConfig::META_SHARD));
        let shards = Arc::new(ShardRegistry::default());
        let failures = Arc::new(Mutex::new(Vec::new()));
        let sink = failures.clone();
        let outbox = {
            let on_undeliverable = Arc::new(move |failure: ServerFailure| sink.lock().unwrap().push(failure.message));
            Arc::new(Outbox::new(shards.clone(), on_undeliverable, ClusterMachineVersion::default()))
        };
        let handles = Some(ShardHandles { run: vec![zero, one].into(), meta: meta_handle });
        Self { shards, handles, outbox, run: vec![run_zero, run_one], meta, failures }
    }

    fn connect(&mut self) {
        self.shards.set_handles(self.handles.take().unwrap());
    }

    fn send(&self, target_shard: u32, sequence: u64) {
        let definitions = ApplyDefinitions { sequence, writes: Vec::new() };
        let kind = Some(command::Kind::ApplyDefinitions(definitions));
        let command = Command { tenant: String::new(), kind };
        self.outbox.send(MachineConfig::META_SHARD, vec![OutboxMessage { target_shard, sequence, command }]);
    }

    /// Returns the sequences of the next messages to a run shard, which come in one command.
    async fn next_messages(&mut self, shard: usize) -> (Vec<u64>, ReplySender) {
        let sequence = |kind| match kind {
            command::Kind::ApplyDefinitions(message) => message.sequence,
            other => panic!("unexpected {other:?}"),
        };
        match proposal(self.run[shard].recv().await) {
            (command::Kind::MessageGroup(group), reply) => {
                (group.messages.into_iter().map(|message| sequence(message.kind.unwrap())).collect(), reply)
            }
            (kind, reply) => (vec![sequence(kind)], reply),
        }
    }

    /// Returns the (target, sequence) of the next acknowledgement to the source.
    async fn next_acknowledgement(&mut self) -> ((u32, u64), ReplySender) {
        match proposal(self.meta.recv().await) {
            (command::Kind::OutboxAcknowledged(ack), reply) => ((ack.target_shard, ack.sequence), reply),
            other => panic!("unexpected {other:?}"),
        }
    }
}

fn proposal(message: Option<ShardMessage>) -> (command::Kind, ReplySender) {
    let Some(ShardMessage::Propose { command, reply: Some(reply) }) = message else { panic!("not a proposal") };
    (command.kind.unwrap(), reply)
}

fn done(reply: ReplySender) {
    reply.send(Ok(Reply::Done)).unwrap();
}

/// Messages are delivered in order, and acknowledged to their source. Those that wait share one command and one
/// acknowledgement. Effects before the shard handles are set are kept.
#[tokio::test]
async fn in_order_and_acknowledged() {
    let mut bench = Bench::new();
    bench.send(0, 7);
    bench.send(0, 8);
    bench.connect();
    let (sequences, reply) = bench.next_messages(0).await;
    assert_eq!(sequences, [7, 8]);
    done(reply);
    let (acknowledged, acknowledgement) = bench.next_acknowledgement().await;
    assert_eq!(acknowledged, (0, 8));
    bench.send(0, 9);
    let (sequences, reply) = bench.next_messages(0).await;
    assert_eq!(sequences, [9], "it does not wait for the acknowledgement");
    done(reply);
    done(acknowledgement);
    assert_eq!(bench.next_acknowledgement().await.0, (0, 9));
}

/// A message does not wait for those that are under way. Its command repeats them, because it may arrive first.
#[tokio::test(start_paused = true)]
async fn overlapping_commands_keep_the_order() {
    let mut bench = Bench::new();
    bench.connect();
    let mut replies = Vec::new();
    for sequence in 1..=SENDERS_MAX as u64 {
        bench.send(0, sequence);
        let (sequences, reply) = bench.next_messages(0).await;
        assert_eq!(sequences, (1..=sequence).collect::<Vec<_>>());
        replies.push(reply);
    }
    bench.send(0, 100);
    sleep(RETRY_DELAY_MAX).await;
    assert!(bench.run[0].try_recv().is_err(), "the number of commands is limited");
    done(replies.pop().unwrap());
    let (acknowledged, acknowledgement) = bench.next_acknowledgement().await;
    assert_eq!(acknowledged, (0, SENDERS_MAX as u64));
    let (sequences, reply) = bench.next_messages(0).await;
    assert_eq!(sequences, [100]);
    done(reply);
    replies.into_iter().for_each(done);
    done(acknowledgement);
    let (acknowledged, acknowledgement) = bench.next_acknowledgement().await;
    assert_eq!(acknowledged, (0, 100));
    done(acknowledgement);
    sleep(RETRY_DELAY_MAX).await;
    assert!(!bench.outbox.is_busy());
}

/// A large message is written to the target's log once.
#[tokio::test(start_paused = true)]
async fn large_messages_are_not_repeated() {
    let mut bench = Bench::new();
    bench.connect();
    let kind = Some(command::Kind::ApplyDefinitions(ApplyDefinitions { sequence: 1, writes: Vec::new() }));
    let command = Command { tenant: "x".repeat(REPEATED_BYTES_MAX), kind };
    bench.outbox.send(MachineConfig::META_SHARD, vec![OutboxMessage { target_shard: 0, sequence: 1, command }]);
    let (_, reply) = bench.next_messages(0).await;
    bench.send(0, 2);
    sleep(RETRY_DELAY_MAX).await;
    done(reply);
    assert_eq!(bench.next_messages(0).await.0, [2]);
}

/// A command has a limited number of messages. Servers of an older release know single messages only.
#[tokio::test]
async fn groups_are_limited() {
    let mut bench = Bench::new();
    (0..300).for_each(|sequence| bench.send(0, sequence));
    bench.connect();
    let (sequences, reply) = bench.next_messages(0).await;
    assert_eq!(sequences, (0..GROUP_MESSAGES_MAX as u64).collect::<Vec<_>>());
    bench.outbox.machine_version.set([6].into_iter());
    done(reply);
    done(bench.next_acknowledgement().await.1);
    assert_eq!(bench.next_messages(0).await.0, [GROUP_MESSAGES_MAX as u64]);
}

/// A metadata write is acknowledged when every run shard has applied it, not before.
#[tokio::test]
async fn delivered_waits_for_every_target() {
    let mut bench = Bench::new();
    bench.connect();
    bench.send(0, 5);
    bench.send(1, 5);
    bench.send(1, 6);
    let outbox = bench.outbox.clone();
    let mut delivered = tokio::spawn(async move { outbox.wait_delivered(MachineConfig::META_SHARD, 5).await });
    let (_, zero) = bench.next_messages(0).await;
    let (_, one) = bench.next_messages(1).await;
    done(zero);
    assert_eq!(bench.next_acknowledgement().await.0, (0, 5));
    assert!(!delivered.is_finished());
    done(one);
    // Messages to other shards do not matter.
    (&mut delivered).await.unwrap();
    bench.outbox.wait_delivered(MachineConfig::META_SHARD, 4).await;
}

/// A message that a shard cannot take now is sent again, before later ones.
#[tokio::test(start_paused = true)]
async fn messages_are_repeated_in_order() {
    let mut bench = Bench::new();
    bench.connect();
    bench.send(0, 1);
    bench.send(0, 2);
    for _ in 0..5 {
        let (sequences, reply) = bench.next_messages(0).await;
        assert_eq!(sequences, [1, 2]);
        reply.send(Err(ShardError::Unavailable("starting".into()))).unwrap();
    }
    bench.send(0, 3);
    let (sequences, reply) = bench.next_messages(0).await;
    assert_eq!(sequences[..2], [1, 2]);
    done(reply);
    assert_eq!(bench.next_acknowledgement().await.0, (0, *sequences.last().unwrap()));
    assert!(bench.failures.lock().unwrap().is_empty());
}

/// A message that its target can never apply is a bug: the server stops.
#[tokio::test]
async fn an_impossible_message_fails_the_server() {
    let mut bench = Bench::new();
    bench.connect();
    bench.send(1, 1);
    let (_, reply) = bench.next_messages(1).await;
    reply.send(Err(ShardError::Internal("4f".into()))).unwrap();
    while bench.failures.lock().unwrap().is_empty() {
        tokio::task::yield_now().await;
    }
    assert!(bench.failures.lock().unwrap()[0].contains("shard 1 refused"));
}
