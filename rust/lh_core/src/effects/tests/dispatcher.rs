//! Tests the dispatcher with fake shards: which poll gets which task, and what happens to the polls of closed streams.
#![allow(clippy::unwrap_used)]

use std::{sync::Barrier, thread};

use lh_machine::MachineConfig;
use tokio::sync::mpsc::{UnboundedReceiver, error::TryRecvError, unbounded_channel};

use super::*;
use crate::ports::{ClaimSource, PollDemand};
use crate::{effects::shard_registry::ShardHandles, ports::ShardHandle};

const POLL_BYTES_MAX: usize = 10_000_000;

/// A dispatcher over two run shards whose inboxes the test reads.
struct Bench {
    dispatcher: Dispatcher,
    inboxes: Vec<UnboundedReceiver<ShardMessage>>,
}

impl Bench {
    fn new() -> Self {
        let shards = Arc::new(ShardRegistry::default());
        let (mut run, mut inboxes) = (Vec::new(), Vec::new());
        for shard in 0..2 {
            let (inbox, receiver) = unbounded_channel();
            run.push(ShardHandle::new(shard, inbox));
            inboxes.push(receiver);
        }
        let meta = ShardHandle::new(MachineConfig::META_SHARD, unbounded_channel().0);
        shards.set_handles(ShardHandles { run: Vec::into(run), meta });
        Self { dispatcher: Dispatcher::new(shards, POLL_BYTES_MAX, Default::default()), inboxes }
    }

    fn poll(&self, stream: u64, task_def: &str, client: &str) {
        self.dispatcher.enqueue(stream, request(task_def, client)).unwrap();
    }

    /// Takes up to `limit` polls of `default`/`charge` for shard 0; returns their numbers and clients.
    fn take(&self, limit: usize) -> (Vec<u64>, Vec<String>) {
        let claims = self.dispatcher.take_polls(demand(0, limit, 0));
        claims.into_iter().map(|claim| (claim.poll_id, claim.client_id)).unzip()
    }

    /// Takes polls for tasks of a shard that have waited since then; returns their clients.
    fn take_for(&self, shard: u32, limit: usize, since_ms: i64) -> Vec<String> {
        self.dispatcher.take_polls(demand(shard, limit, since_ms)).into_iter().map(|claim| claim.client_id).collect()
    }

    /// Returns the messages to shard 0 or 1 since the last call: `wait` for a waiting poll, `unclaim <task>` for an
    /// undone claim.
    fn messages(&mut self, shard: usize) -> Vec<String> {
        let mut messages = Vec::new();
        while let Ok(message) = self.inboxes[shard].try_recv() {
            messages.push(match message {
                ShardMessage::PollWaiting { tenant, task_def } => format!("wait {tenant}/{task_def}"),
                ShardMessage::Propose { command, reply: None } => match command.kind {
                    Some(command::Kind::UnclaimTask(undo)) => {
                        let guid = undo.task_run_id.unwrap().task_guid;
                        format!("unclaim {}/{guid} attempt {}", command.tenant, undo.attempt_number)
                    }
                    other => panic!("unexpected {other:?}"),
                },
                other => panic!("unexpected {other:?}"),
            });
        }
        messages
    }

    /// Returns how many messages shards 0 and 1 got since the last call.
    fn message_counts(&mut self) -> (usize, usize) {
        (self.messages(0).len(), self.messages(1).len())
    }
}

fn demand(shard: u32, queued: usize, since_ms: i64) -> PollDemand<'static> {
    PollDemand {
        shard,
        tenant: "default",
        task_def: "charge",
        queued_tasks: queued,
        expected_tasks: 0,
        holders: &[],
        since_ms,
    }
}

fn request(task_def: &str, client: &str) -> pb::PollTaskRequest {
    pb::PollTaskRequest {
        task_def_id: Some(pb::TaskDefId { name: task_def.into() }),
        client_id: client.into(),
        task_worker_version: Some("7".into()),
        ..Default::default()
    }
}

fn dispatch(poll_id: u64, guid: &str) -> TaskDispatch {
    let task_run_id = pb::TaskRunId { wf_run_id: None, task_guid: guid.into() };
    let task = pb::ScheduledTask { task_run_id: Some(task_run_id), attempt_number: 3, ..Default::default() };
    TaskDispatch { poll_id, task }
}

/// Returns what a stream received: task guids, `finished`, or `closed <reason>`.
fn received(deliveries: &mut UnboundedReceiver<Delivery>) -> Vec<String> {
    let mut received = Vec::new();
    loop {
        received.push(match deliveries.try_recv() {
            Ok(Delivery::Task { task, .. }) => task.task_run_id.unwrap().task_guid,
            Ok(Delivery::Finished) => "finished".into(),
            Ok(Delivery::Closed(reason)) => format!("closed {reason}"),
            Err(TryRecvError::Empty | TryRecvError::Disconnected) => return received,
        });
    }
}

/// 04/TW-21: waiting polls are served in the order of their arrival, whichever stream they are on.
#[test]
fn first_come_first_served() {
    let bench = Bench::new();
    let (one, _one) = bench.dispatcher.open_stream("default");
    let (two, _two) = bench.dispatcher.open_stream("default");
    bench.poll(one, "charge", "a");
    bench.poll(two, "charge", "b");
    bench.poll(one, "ship", "other");
    bench.poll(one, "charge", "c");
    assert_eq!(bench.take(2).1, ["a", "b"]);
    assert_eq!(bench.take(9).1, ["c"]);
    assert_eq!(bench.take(9).1, [""; 0]);
}

/// 04/E-2001: a task that is about to be scheduled gets a poll of the worker that has its run, if that has one.
#[test]
fn a_run_stays_with_its_worker() {
    let bench = Bench::new();
    let (stream, _stream) = bench.dispatcher.open_stream("default");
    for worker in ["a", "a", "b", "c", "c", "d"] {
        bench.poll(stream, "charge", worker);
    }
    let holders = [Some("d"), None, Some("d"), Some("c")];
    let claims = bench.dispatcher.take_polls(PollDemand { expected_tasks: 4, holders: &holders, ..demand(0, 1, 0) });
    let workers: Vec<_> = claims.iter().map(|claim| claim.client_id.as_str()).collect();
    assert_eq!(workers, ["a", "d", "a", "b", "c"]);
}

/// 04/TW-20: tasks of all shards, oldest first; a shard that requests polls too early is notified when it is its turn.
#[test]
fn the_shard_with_the_oldest_task_comes_first() {
    let mut bench = Bench::new();
    let (stream, _stream) = bench.dispatcher.open_stream("default");
    bench.poll(stream, "charge", "a");
    assert_eq!(bench.take_for(0, 5, 1_000), ["a"]);
    assert_eq!(bench.take_for(1, 5, 500), [""; 0]);
    bench.poll(stream, "charge", "b");
    bench.poll(stream, "charge", "c");
    assert_eq!(bench.message_counts(), (2, 2));
    assert_eq!(bench.take_for(0, 4, 1_001), [""; 0], "shard 1 has older ones");
    assert_eq!(bench.message_counts(), (0, 1));
    assert_eq!(bench.take_for(1, 1, 500), ["b"]);
    assert_eq!(bench.message_counts(), (1, 0), "shard 1 has no more");
    assert_eq!(bench.take_for(0, 4, 1_001), ["c"]);
    assert_eq!(bench.message_counts(), (0, 0));
}

/// 04/TW-20: a task that a batch may add waits for older ones of other shards. No shard waits for it, because it may
/// not be added.
#[test]
fn no_shard_waits_for_an_expected_task() {
    let mut bench = Bench::new();
    let (stream, _stream) = bench.dispatcher.open_stream("default");
    bench.poll(stream, "charge", "a");
    let expected = |since_ms| PollDemand { expected_tasks: 2, ..demand(0, 0, since_ms) };
    assert_eq!(bench.dispatcher.take_polls(expected(0)).len(), 1);
    bench.poll(stream, "charge", "b");
    assert_eq!(bench.take_for(1, 3, 1_000), ["b"]);
    bench.poll(stream, "charge", "c");
    bench.message_counts();
    assert_eq!(bench.dispatcher.take_polls(expected(2_000)).len(), 0);
    assert_eq!(bench.message_counts(), (0, 1));
    assert_eq!(bench.take_for(1, 0, 3_000), [""; 0]);
    assert_eq!(bench.message_counts(), (1, 0), "it got none, and is notified");
    assert_eq!(bench.dispatcher.take_polls(expected(2_000)).len(), 1);
}

/// 04/TW-20: a shard with precedence that has no task any more, or does not claim polls, does not block the others.
#[test]
fn no_shard_blocks_others_for_ever() {
    let mut bench = Bench::new();
    let (stream, _stream) = bench.dispatcher.open_stream("default");
    bench.poll(stream, "charge", "a");
    assert_eq!(bench.take_for(0, 5, 0), ["a"]);
    bench.poll(stream, "charge", "b");
    bench.message_counts();
    assert_eq!(bench.take_for(1, 1, 1_000), [""; 0]);
    assert_eq!(bench.message_counts(), (1, 0));
    assert_eq!(bench.take_for(0, 0, 2_000), [""; 0], "its task was stopped");
    assert_eq!(bench.message_counts(), (0, 1));
    assert_eq!(bench.take_for(1, 1, 1_000), ["b"]);

    assert_eq!(bench.take_for(0, 5, 0), [""; 0]);
    bench.poll(stream, "charge", "c");
    assert_eq!(bench.take_for(1, 1, 1_000), [""; 0]);
    bench.message_counts();
    bench.dispatcher.release_unclaimed();
    assert_eq!(bench.message_counts(), (0, 1));
    assert_eq!(bench.take_for(1, 1, 1_000), ["c"]);
}

/// 04/TW-34d: tenants and TaskDefs do not mix; the claim carries the data of the poll.
#[test]
fn queues_do_not_mix() {
    let bench = Bench::new();
    let (other, _other) = bench.dispatcher.open_stream("acme");
    bench.poll(other, "charge", "a");
    assert_eq!(bench.take(9).1, [""; 0]);
    let claims = bench.dispatcher.take_polls(PollDemand { tenant: "acme", ..demand(0, 9, 0) });
    assert_eq!(claims.len(), 1);
    assert_eq!((claims[0].task_def_name.as_str(), claims[0].client_id.as_str()), ("charge", "a"));
    assert_eq!(claims[0].task_worker_version.as_deref(), Some("7"));
}

/// 04/TW-34a, TW-34c: several polls on one stream, each answered once, in the order in which tasks come.
#[test]
fn each_poll_is_answered_once() {
    let mut bench = Bench::new();
    let (stream, mut deliveries) = bench.dispatcher.open_stream("default");
    bench.poll(stream, "charge", "a");
    bench.poll(stream, "charge", "a");
    assert!(bench.dispatcher.has_waiting_polls());
    let (polls, _) = bench.take(9);
    assert!(!bench.dispatcher.has_waiting_polls());
    bench.dispatcher.deliver_tasks(0, vec![dispatch(polls[1], "second"), dispatch(polls[0], "first")]);
    assert_eq!(received(&mut deliveries), ["second", "first"]);
    assert_eq!(bench.messages(0), ["wait default/charge"]);
}

/// All shards are notified of the first poll of a queue. Later, a shard is notified once after it has lacked a poll.
#[test]
fn only_shards_that_lack_polls_are_notified() {
    let mut bench = Bench::new();
    let (stream, _deliveries) = bench.dispatcher.open_stream("default");
    bench.poll(stream, "charge", "a");
    assert_eq!((bench.messages(0).len(), bench.messages(1).len()), (1, 1));
    bench.take(1);
    bench.poll(stream, "charge", "b");
    assert_eq!((bench.messages(0).len(), bench.messages(1).len()), (0, 0));
    bench.take(2);
    bench.poll(stream, "charge", "c");
    bench.poll(stream, "charge", "d");
    assert_eq!((bench.messages(0).len(), bench.messages(1).len()), (1, 0));
}

/// A poll whose claim found no task is served before later ones, and a shard that has lacked it is notified.
#[test]
fn a_poll_returns_to_its_position() {
    let mut bench = Bench::new();
    let (stream, _deliveries) = bench.dispatcher.open_stream("default");
    for client in ["a", "b", "c"] {
        bench.poll(stream, "charge", client);
    }
    let (polls, _) = bench.take(3);
    assert_eq!(bench.dispatcher.take_polls(demand(1, 1, 0)), []);
    bench.messages(1);
    bench.dispatcher.requeue(polls);
    assert_eq!(bench.messages(1), ["wait default/charge"]);
    bench.poll(stream, "charge", "d");
    assert_eq!(bench.take(9).1, ["a", "b", "c", "d"]);
}

/// 04/TW-34h: closing a stream withdraws its waiting polls; others stay.
#[test]
fn polls_of_a_closed_stream_are_withdrawn() {
    let bench = Bench::new();
    let (gone, mut deliveries) = bench.dispatcher.open_stream("default");
    let (stays, _stays) = bench.dispatcher.open_stream("default");
    bench.poll(gone, "charge", "gone");
    bench.poll(stays, "charge", "stays");
    bench.dispatcher.close(gone, &mut deliveries);
    assert_eq!(bench.take(9).1, ["stays"]);
    assert!(!bench.dispatcher.has_waiting_polls());
}

/// 04/TW-23: a claim whose stream is gone is undone at the shard that made it; so is a task that was not written.
#[test]
fn a_claim_for_a_gone_stream_is_undone() {
    let mut bench = Bench::new();
    let (stream, mut deliveries) = bench.dispatcher.open_stream("default");
    bench.poll(stream, "charge", "a");
    bench.poll(stream, "charge", "a");
    let (polls, _) = bench.take(9);
    bench.dispatcher.deliver_tasks(1, vec![dispatch(polls[0], "unwritten")]);
    bench.dispatcher.close(stream, &mut deliveries);
    bench.dispatcher.deliver_tasks(1, vec![dispatch(polls[1], "late")]);
    assert_eq!(bench.messages(1)[1..], ["unclaim default/unwritten attempt 3", "unclaim default/late attempt 3"]);
    assert_eq!(bench.messages(0).len(), 1, "shard 0 made no claim");
}

/// 04/TW-23: shards and connections may have threads of their own. A task that is delivered while its stream closes is
/// not lost.
#[test]
fn a_task_that_is_delivered_while_its_stream_closes_is_undone() {
    let mut bench = Bench::new();
    for _ in 0..1_000 {
        let (stream, mut deliveries) = bench.dispatcher.open_stream("default");
        bench.poll(stream, "charge", "a");
        let (polls, _) = bench.take(1);
        bench.messages(0);
        let start = Barrier::new(2);
        thread::scope(|scope| {
            scope.spawn(|| {
                start.wait();
                bench.dispatcher.deliver_tasks(0, vec![dispatch(polls[0], "task")]);
            });
            start.wait();
            bench.dispatcher.close(stream, &mut deliveries);
        });
        assert_eq!(bench.messages(0), ["unclaim default/task attempt 3"]);
    }
}

/// 04/TW-23: a returned poll whose stream is gone is dropped.
#[test]
fn a_returned_poll_of_a_gone_stream_is_dropped() {
    let bench = Bench::new();
    let (stream, mut deliveries) = bench.dispatcher.open_stream("default");
    bench.poll(stream, "charge", "a");
    let (polls, _) = bench.take(9);
    bench.dispatcher.close(stream, &mut deliveries);
    bench.dispatcher.requeue(polls);
    assert_eq!(bench.take(9).1, [""; 0]);
    assert!(!bench.dispatcher.has_waiting_polls());
}

/// 04/TW-34f: half-close withdraws waiting polls; claims in progress are delivered, then the stream finishes.
#[test]
fn half_close_waits_for_claims_in_progress() {
    let bench = Bench::new();
    let (stream, mut deliveries) = bench.dispatcher.open_stream("default");
    for _ in 0..3 {
        bench.poll(stream, "charge", "a");
    }
    let (polls, _) = bench.take(2);
    bench.dispatcher.half_close(stream);
    assert_eq!(bench.take(9).1, [""; 0], "the waiting poll is withdrawn");
    assert_eq!(received(&mut deliveries), [""; 0]);
    bench.dispatcher.deliver_tasks(0, vec![dispatch(polls[0], "task")]);
    assert_eq!(received(&mut deliveries), ["task"]);
    bench.dispatcher.requeue(vec![polls[1]]);
    assert_eq!(received(&mut deliveries), ["finished"]);
    assert_eq!(bench.take(9).1, [""; 0], "a returned poll does not wait again");
}

/// 04/TW-34f: with nothing in progress the stream finishes at once.
#[test]
fn half_close_of_an_idle_stream() {
    let bench = Bench::new();
    let (stream, mut deliveries) = bench.dispatcher.open_stream("default");
    bench.poll(stream, "charge", "a");
    bench.dispatcher.half_close(stream);
    assert_eq!(received(&mut deliveries), ["finished"]);
}

/// 04/TW-34i: shutdown closes open and new streams, accepts no polls and makes no claims.
#[test]
fn shutdown_closes_streams() {
    let bench = Bench::new();
    let (stream, mut open) = bench.dispatcher.open_stream("default");
    bench.poll(stream, "charge", "a");
    bench.dispatcher.close_all("going down");
    let (_, mut late) = bench.dispatcher.open_stream("default");
    assert_eq!(received(&mut open), ["closed going down"]);
    assert_eq!(received(&mut late), ["closed going down"]);
    assert_eq!(bench.take(9).1, [""; 0]);
    let error = bench.dispatcher.enqueue(stream, request("charge", "a")).unwrap_err();
    assert_eq!(error, ShardError::Unavailable("going down".into()));
}

/// 04/TW-25: a claim that is not completed within 10 s closes its stream, and no other one. If its task is delivered
/// later, the claim is undone.
#[tokio::test(start_paused = true)]
async fn a_claim_that_takes_too_long_closes_its_stream() {
    let mut bench = Bench::new();
    let (slow, mut deliveries) = bench.dispatcher.open_stream("default");
    let (other, mut undisturbed) = bench.dispatcher.open_stream("default");
    bench.poll(slow, "charge", "a");
    bench.poll(slow, "charge", "a");
    bench.poll(other, "charge", "b");
    let (polls, _) = bench.take(1);
    tokio::time::advance(limits::CLAIM_DEADLINE - limits::CLAIM_CHECK_INTERVAL).await;
    bench.dispatcher.close_overdue();
    assert_eq!(received(&mut deliveries), [""; 0]);
    tokio::time::advance(limits::CLAIM_CHECK_INTERVAL).await;
    bench.dispatcher.close_overdue();
    let error = ShardError::Unavailable("Task claim could not be processed in time".into());
    assert_eq!(received(&mut deliveries), [format!("closed {error}")]);
    assert_eq!(received(&mut undisturbed), [""; 0]);
    assert_eq!(bench.take(9).1, ["b"], "its other polls do not wait any longer");
    bench.dispatcher.close(slow, &mut deliveries);
    bench.messages(0);
    bench.dispatcher.deliver_tasks(0, vec![dispatch(polls[0], "late")]);
    assert_eq!(bench.messages(0), ["unclaim default/late attempt 3"]);
}

/// A stream cannot make the server store any number of polls.
#[test]
fn polls_per_stream_are_bounded() {
    let bench = Bench::new();
    let (stream, _deliveries) = bench.dispatcher.open_stream("default");
    for _ in 0..limits::MAX_WAITING_POLLS_PER_STREAM {
        bench.poll(stream, "charge", "a");
    }
    assert!(matches!(bench.dispatcher.enqueue(stream, request("charge", "a")), Err(ShardError::Exhausted(_))));
}

/// The polls of all streams together have a memory limit. A poll that is answered or withdrawn frees memory.
#[test]
fn polls_of_all_streams_are_bounded() {
    let bench = Bench::new();
    let long = "c".repeat(1_000_000);
    let mut streams = Vec::new();
    let error = loop {
        let (stream, deliveries) = bench.dispatcher.open_stream("default");
        streams.push((stream, deliveries));
        if let Err(error) = bench.dispatcher.enqueue(stream, request("charge", &long)) {
            break error;
        }
    };
    assert!(matches!(error, ShardError::Exhausted(_)));
    assert_eq!(streams.len(), 10, "nine polls of a little more than a megabyte");
    let last = streams[9].0;
    let (first, deliveries) = &mut streams[0];
    bench.dispatcher.close(*first, deliveries);
    bench.poll(last, "charge", &long);
    let (polls, _) = bench.take(1);
    bench.dispatcher.deliver_tasks(0, vec![dispatch(polls[0], "a")]);
    bench.poll(last, "charge", &long);
    assert!(bench.dispatcher.enqueue(last, request("charge", &long)).is_err());
}

/// A stream that does not read gets no more tasks than it may leave unread, other streams get
/// theirs, and its polls return to their previous position when it has read.
#[test]
fn a_stream_that_does_not_read_is_skipped() {
    let mut bench = Bench::new();
    let (slow, mut unread) = bench.dispatcher.open_stream("default");
    let (quick, _read) = bench.dispatcher.open_stream("default");
    for _ in 0..20 {
        bench.poll(slow, "charge", "slow");
    }
    bench.poll(quick, "charge", "quick");
    let megabyte = "x".repeat(1 << 20);
    let (first, _) = bench.take(1);
    bench.dispatcher.deliver_tasks(0, vec![dispatch(first[0], &megabyte)]);
    let (polls, clients) = bench.take(10);
    assert_eq!(clients, ["slow", "slow", "slow", "quick"], "four megabytes are unread or on their way to it");
    let tasks = polls.iter().map(|poll| dispatch(*poll, &megabyte)).collect();
    bench.dispatcher.deliver_tasks(0, tasks);
    assert!(!bench.dispatcher.has_waiting_polls());
    bench.messages(0);
    unread.try_recv().unwrap();
    bench.dispatcher.on_tasks_read(slow, 1);
    assert_eq!(bench.messages(0), ["wait default/charge"]);
    assert_eq!(bench.take(10).1, ["slow"]);
    bench.dispatcher.close(slow, &mut unread);
    assert!(!bench.dispatcher.has_waiting_polls());
}

/// 04/TW-79: a poll that has waited since before the end of an upgrade gets no step of another workflow.
#[test]
fn a_poll_moves_to_the_queue_of_its_workflow_when_the_cluster_is_upgraded() {
    let bench = Bench::new();
    let take = |task_def, limit| -> Vec<String> {
        let claims = bench.dispatcher.take_polls(PollDemand { task_def, ..demand(0, limit, 0) });
        claims.into_iter().map(|claim| claim.client_id).collect()
    };
    bench.dispatcher.machine_version.set([10].into_iter());
    let (stream, _deliveries) = bench.dispatcher.open_stream("default");
    for (client, workflow) in [("first", "w"), ("second", "w"), ("released", "")] {
        let poll = pb::PollTaskRequest { workflow: workflow.into(), ..request("python-step", client) };
        bench.dispatcher.enqueue(stream, poll).unwrap();
    }
    assert_eq!(take("python-step", 1), ["first"]);
    bench.dispatcher.machine_version.set([11].into_iter());
    assert_eq!(take("python-step", 9), ["released"]);
    assert_eq!(take("python-step/w", 9), ["second"]);
}
