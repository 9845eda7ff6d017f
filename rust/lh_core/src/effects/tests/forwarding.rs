//! Tests two dispatchers of one cluster with fake shards: a worker that polls at one gets tasks that the other one's
//! shard claims.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use lh_machine::{MachineConfig, internal::command};

use super::*;
use crate::{
    effects::shard_registry::{ShardHandles, ShardRegistry},
    ports::{ClaimSource, Delivery, PollService, ShardHandle},
};

/// The shard that the server of the worker leads, and the shard that the other server leads.
const LOCAL_SHARD: u32 = 0;
const REMOTE_SHARD: u32 = 1;

/// A message to a shard that is not about waiting polls.
enum ShardRequest {
    Forwarded(String, pb::PollTaskRequest, ForwardedPoll),
    Unclaimed(String),
}

struct Server {
    dispatcher: Dispatcher,
    inboxes: Vec<UnboundedReceiver<ShardMessage>>,
    results: UnboundedReceiver<ForwardedPollResult>,
}

impl Server {
    fn new() -> Self {
        let shards = Arc::new(ShardRegistry::default());
        let (run, inboxes) = (0..2)
            .map(|shard| {
                let (inbox, receiver) = unbounded_channel();
                (ShardHandle::new(shard, inbox), receiver)
            })
            .unzip();
        let meta = ShardHandle::new(MachineConfig::META_SHARD, unbounded_channel().0);
        shards.set_handles(ShardHandles { run: Vec::into(run), meta });
        let dispatcher = Dispatcher::new(shards, usize::MAX, Default::default());
        let results = dispatcher.forward_results.receiver().unwrap();
        Self { dispatcher, inboxes, results }
    }

    fn open(&self) -> (u64, UnboundedReceiver<Delivery>) {
        self.dispatcher.open_stream("default")
    }

    fn poll(&self, stream: u64, client: &str) {
        let task_def_id = Some(pb::TaskDefId { name: "charge".to_owned() });
        let request = pb::PollTaskRequest { task_def_id, client_id: client.to_owned(), ..Default::default() };
        self.dispatcher.enqueue(stream, request).unwrap();
    }

    /// Reports that the leader of the remote shard has this many tasks, the oldest of which was scheduled at
    /// `since_ms`.
    fn report_backlog(&self, tasks: usize, since_ms: i64) {
        let backlog = TaskBacklog { tenant: "default".to_owned(), task_def: "charge".to_owned(), tasks, since_ms };
        self.dispatcher.on_remote_backlog(REMOTE_SHARD, vec![backlog]);
    }

    /// Takes polls for tasks of a shard that have waited since then; returns their numbers and clients.
    fn take(&self, shard: u32, queued: usize, since_ms: i64) -> Vec<(u64, String)> {
        let claims = self.dispatcher.take_polls(demand(shard, queued, since_ms));
        claims.into_iter().map(|claim| (claim.poll_id, claim.client_id)).collect()
    }

    /// Returns the requests that the shards got since the last call.
    fn requests(&mut self) -> Vec<ShardRequest> {
        let mut requests = Vec::new();
        for inbox in &mut self.inboxes {
            while let Ok(message) = inbox.try_recv() {
                match message {
                    ShardMessage::PollWaiting { .. } => {}
                    ShardMessage::ForwardPoll { tenant, poll, forwarded_poll } => {
                        requests.push(ShardRequest::Forwarded(tenant, poll, forwarded_poll))
                    }
                    ShardMessage::Propose { command, reply: None } => match command.kind {
                        Some(command::Kind::UnclaimTask(undo)) => {
                            requests.push(ShardRequest::Unclaimed(undo.task_run_id.unwrap().task_guid));
                        }
                        other => panic!("unexpected {other:?}"),
                    },
                    other => panic!("unexpected {other:?}"),
                }
            }
        }
        requests
    }

    /// Returns the polls that were forwarded since the last call, with their clients.
    fn forwarded(&mut self) -> Vec<(String, ForwardedPoll)> {
        let forwarded = self.requests().into_iter().map(|request| match request {
            ShardRequest::Forwarded(tenant, poll, forwarded_poll) => {
                assert_eq!((tenant.as_str(), poll.task_def_id.unwrap().name.as_str()), ("default", "charge"));
                (poll.client_id, forwarded_poll)
            }
            ShardRequest::Unclaimed(guid) => panic!("{guid} was unclaimed"),
        });
        forwarded.collect()
    }

    fn unclaimed(&mut self) -> Vec<String> {
        let unclaimed = self.requests().into_iter().map(|request| match request {
            ShardRequest::Unclaimed(guid) => guid,
            ShardRequest::Forwarded(..) => panic!("a poll was forwarded"),
        });
        unclaimed.collect()
    }

    /// Handles the results that have arrived; returns their number.
    fn handle_results(&mut self) -> usize {
        let mut count = 0;
        while let Ok(result) = self.results.try_recv() {
            self.dispatcher.on_forward_result(result);
            count += 1;
        }
        count
    }

    /// Accepts a poll of another server for shard 1, which this server leads and which has tasks.
    fn accept(&self, (client_id, forwarded_poll): (String, ForwardedPoll)) {
        let poll = pb::PollTaskRequest { client_id, ..Default::default() };
        self.dispatcher.accept_forwarded_poll(demand(REMOTE_SHARD, 1, 0), poll, forwarded_poll);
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

fn task(guid: &str) -> pb::ScheduledTask {
    let task_run_id = Some(pb::TaskRunId { wf_run_id: None, task_guid: guid.to_owned() });
    pb::ScheduledTask { task_run_id, ..Default::default() }
}

fn received(deliveries: &mut UnboundedReceiver<Delivery>) -> Vec<String> {
    let mut received = Vec::new();
    while let Ok(delivery) = deliveries.try_recv() {
        received.push(match delivery {
            Delivery::Task { shard, task } => format!("{} of shard {shard}", task.task_run_id.unwrap().task_guid),
            Delivery::Finished => "finished".to_owned(),
            Delivery::Closed(why) => format!("closed {why}"),
        });
    }
    received
}

/// 04/TW-20: the task of a shard that another server leads reaches the worker, and the claim has the worker's name.
#[test]
fn a_forwarded_poll_returns_a_task() {
    let (mut sender, mut receiver) = (Server::new(), Server::new());
    let (stream, mut deliveries) = sender.open();
    sender.poll(stream, "a");
    sender.poll(stream, "b");
    assert_eq!(sender.forwarded().len(), 0, "no backlog was reported");
    sender.report_backlog(1, 0);
    let mut forwarded = sender.forwarded();
    assert_eq!(forwarded.len(), 1, "one task, one poll");
    receiver.accept(forwarded.remove(0));
    let claims = receiver.take(REMOTE_SHARD, 1, 0);
    assert_eq!(claims[0].1, "a");
    receiver.dispatcher.deliver_tasks(REMOTE_SHARD, vec![TaskDispatch { poll_id: claims[0].0, task: task("far") }]);
    assert_eq!((sender.handle_results(), receiver.unclaimed().len()), (1, 0));
    assert_eq!(received(&mut deliveries), ["far of shard 1"]);
    assert_eq!(sender.take(LOCAL_SHARD, 9, 0).len(), 1, "the other one still waits");
}

/// A leader that has reported its backlog gets polls as they arrive, and no more than it needs.
#[test]
fn polls_are_forwarded_as_they_arrive() {
    let mut sender = Server::new();
    let (stream, _deliveries) = sender.open();
    sender.report_backlog(2, 0);
    for client in ["a", "b", "c"] {
        sender.poll(stream, client);
    }
    let forwarded = sender.forwarded();
    assert_eq!(forwarded.iter().map(|(client, _)| client.as_str()).collect::<Vec<_>>(), ["a", "b"]);
}

/// Polls with local tasks are not forwarded, unless the remote tasks have waited much longer: otherwise, a worker that
/// is always busy with the tasks of one server would never get those of others.
#[test]
fn local_tasks_come_first() {
    let mut sender = Server::new();
    let (stream, _deliveries) = sender.open();
    sender.poll(stream, "a");
    assert_eq!(sender.take(LOCAL_SHARD, 5, 10_000).len(), 1, "it has four more");
    sender.report_backlog(5, 10_000 - limits::LOCAL_TASKS_ADVANTAGE_MS);
    sender.poll(stream, "b");
    assert_eq!(sender.forwarded().len(), 0);
    assert_eq!(sender.take(LOCAL_SHARD, 4, 10_000).len(), 1);
    sender.report_backlog(5, 9_999 - limits::LOCAL_TASKS_ADVANTAGE_MS);
    sender.poll(stream, "c");
    assert_eq!(sender.forwarded().len(), 1);
}

/// 04/TW-23: wherever a forwarded poll is lost, it returns to its previous position, and the leader has to report its
/// backlog again.
#[test]
fn a_lost_poll_returns_to_its_position() {
    let mut sender = Server::new();
    let (stream, _deliveries) = sender.open();
    sender.report_backlog(5, 0);
    sender.poll(stream, "a");
    let forwarded = sender.forwarded();
    sender.report_backlog(0, 0);
    sender.poll(stream, "b");
    drop(forwarded);
    assert_eq!(sender.handle_results(), 1);
    assert_eq!(sender.forwarded().len(), 0);
    let clients: Vec<String> = sender.take(LOCAL_SHARD, 9, 0).into_iter().map(|(_, client)| client).collect();
    assert_eq!(clients, ["a", "b"]);
}

/// 04/E-2302: if the leader may have claimed a task for a poll, only a worker that reconciles its claims is told.
#[test]
fn an_uncertain_claim_ends_the_stream_of_a_worker_that_reconciles() {
    for (reconciles, is_uncertain) in [(true, true), (true, false), (false, true)] {
        let mut sender = Server::new();
        let (stream, mut deliveries) = sender.open();
        let origin = reconciles.then_some(lh_machine::admin::PollOrigin { worker: 7, stream: 1, ..Default::default() });
        if let Some(origin) = origin {
            sender.dispatcher.set_origin(stream, origin);
        }
        sender.report_backlog(1, 0);
        sender.poll(stream, "a");
        let (_, forwarded_poll) = sender.forwarded().remove(0);
        assert_eq!(forwarded_poll.origin, origin);
        if is_uncertain {
            forwarded_poll.give_up();
        } else {
            drop(forwarded_poll);
        }
        assert_eq!(sender.handle_results(), 1);
        let is_closed = received(&mut deliveries).iter().any(|delivery| delivery.starts_with("closed"));
        assert_eq!(is_closed, reconciles && is_uncertain);
        assert_eq!(sender.take(LOCAL_SHARD, 9, 0).len(), usize::from(!is_closed), "otherwise the poll waits again");
    }
}

/// 04/E-2302: a worker that has withdrawn its polls reconciles only if its stream ends with an error.
#[test]
fn an_uncertain_claim_fails_a_half_closed_stream() {
    let mut sender = Server::new();
    let (stream, mut deliveries) = sender.open();
    sender.dispatcher.set_origin(stream, lh_machine::admin::PollOrigin { worker: 7, stream: 1, ..Default::default() });
    sender.report_backlog(1, 0);
    sender.poll(stream, "a");
    let (_, forwarded_poll) = sender.forwarded().remove(0);
    sender.dispatcher.half_close(stream);
    forwarded_poll.give_up();
    assert_eq!(sender.handle_results(), 1);
    let received = received(&mut deliveries);
    assert!(received[0].starts_with("closed"), "{received:?}");
}

/// 04/TW-23: a task for a poll whose server cannot be reached any more, or whose stream is gone by now, is unclaimed.
#[test]
fn an_undeliverable_task_is_unclaimed() {
    let (mut sender, mut receiver) = (Server::new(), Server::new());
    let (stream, mut deliveries) = sender.open();
    sender.report_backlog(2, 0);
    sender.poll(stream, "a");
    sender.poll(stream, "b");
    let forwarded = sender.forwarded();
    sender.dispatcher.half_close(stream);
    for poll in forwarded {
        receiver.accept(poll);
    }
    let claims = receiver.take(REMOTE_SHARD, 2, 0);
    receiver
        .dispatcher
        .deliver_tasks(REMOTE_SHARD, vec![TaskDispatch { poll_id: claims[0].0, task: task("no stream") }]);
    sender.dispatcher.close(stream, &mut deliveries);
    sender.handle_results();
    assert_eq!(sender.unclaimed(), ["no stream"]);
    drop(sender);
    receiver
        .dispatcher
        .deliver_tasks(REMOTE_SHARD, vec![TaskDispatch { poll_id: claims[1].0, task: task("no server") }]);
    assert_eq!(receiver.unclaimed(), ["no server"]);
}

/// 04/TW-34f: a client that has closed its side waits for its forwarded polls, and no longer.
#[test]
fn a_half_closed_stream_waits_for_its_forwarded_polls() {
    let mut sender = Server::new();
    let (stream, mut deliveries) = sender.open();
    sender.report_backlog(1, 0);
    sender.poll(stream, "a");
    let forwarded = sender.forwarded();
    sender.dispatcher.half_close(stream);
    assert_eq!(received(&mut deliveries), [""; 0]);
    drop(forwarded);
    sender.handle_results();
    assert_eq!(received(&mut deliveries), ["finished"]);
}

/// Polls of local workers are served first; forwarded polls that are not needed are then returned at once.
#[test]
fn forwarded_polls_come_last() {
    let (mut sender, receiver) = (Server::new(), Server::new());
    let (stream, _deliveries) = sender.open();
    sender.report_backlog(9, 0);
    ["a", "b", "c"].into_iter().for_each(|client| sender.poll(stream, client));
    let (local, _local) = receiver.open();
    receiver.poll(local, "own");
    for poll in sender.forwarded() {
        receiver.accept(poll);
    }
    let clients: Vec<String> = receiver.take(REMOTE_SHARD, 2, 0).into_iter().map(|(_, client)| client).collect();
    assert_eq!(clients, ["own", "a"]);
    assert_eq!(sender.handle_results(), 2, "no task is left for the others");
    assert!(!receiver.dispatcher.has_waiting_polls());
}

/// No forwarded poll stays for long: not if no shard claims it, not if another peer leads, not if the server stops.
#[test]
fn every_forwarded_poll_is_returned() {
    let (mut sender, receiver) = (Server::new(), Server::new());
    let (stream, _deliveries) = sender.open();
    let mut forward = || {
        sender.handle_results();
        sender.report_backlog(1, 0);
        sender.poll(stream, "a");
        receiver.accept(sender.forwarded().remove(0));
        assert_eq!(sender.handle_results(), 0);
    };
    forward();
    receiver.dispatcher.expire_forwarded();
    receiver.dispatcher.expire_forwarded();
    assert!(!receiver.dispatcher.has_waiting_polls(), "no shard claimed it");
    forward();
    receiver.dispatcher.on_leadership_lost(REMOTE_SHARD);
    assert!(!receiver.dispatcher.has_waiting_polls(), "another peer leads");
    forward();
    receiver.dispatcher.close_all("going down");
    assert!(!receiver.dispatcher.has_waiting_polls());
    assert_eq!(sender.handle_results(), 1);
}

/// After a claim that found no task, the poll is offered to the shard once more, and the shard decides.
#[test]
fn a_forwarded_poll_is_offered_again() {
    let (mut sender, mut receiver) = (Server::new(), Server::new());
    let (stream, _deliveries) = sender.open();
    sender.report_backlog(1, 0);
    sender.poll(stream, "a");
    receiver.accept(sender.forwarded().remove(0));
    let claims = receiver.take(REMOTE_SHARD, 1, 0);
    receiver.dispatcher.requeue(vec![claims[0].0]);
    assert_eq!(sender.handle_results(), 0);
    let reoffered = receiver.forwarded();
    assert_eq!(reoffered[0].0, "a");
    drop(reoffered);
    assert_eq!(sender.handle_results(), 1);
}

/// A backlog that is not reported again expires: its leader may be gone.
#[tokio::test(start_paused = true)]
async fn backlogs_expire() {
    let mut sender = Server::new();
    let (stream, _deliveries) = sender.open();
    sender.report_backlog(1, 0);
    tokio::time::advance(limits::REMOTE_BACKLOG_TTL).await;
    sender.dispatcher.expire_forwarded();
    assert!(!sender.dispatcher.has_waiting_polls());
    sender.poll(stream, "a");
    assert_eq!(sender.forwarded().len(), 0);
}

/// 04/E-4011: the poll that follows a local task waits a moment for the next local task, but no longer.
#[tokio::test(start_paused = true)]
async fn a_new_poll_is_kept_for_a_moment() {
    let mut sender = Server::new();
    let (stream, _deliveries) = sender.open();
    sender.poll(stream, "a");
    assert_eq!(sender.take(LOCAL_SHARD, 1, 0).len(), 1);
    sender.report_backlog(5, 0);
    sender.poll(stream, "b");
    sender.poll(stream, "c");
    assert_eq!(sender.forwarded().len(), 0);
    assert_eq!(sender.take(LOCAL_SHARD, 1, 0)[0].1, "b");
    tokio::time::sleep_until(sender.dispatcher.release_kept_polls().unwrap()).await;
    assert_eq!(sender.dispatcher.release_kept_polls(), None);
    assert_eq!(sender.forwarded()[0].0, "c");
}

/// A leader returns a poll, and asks for another right afterwards. Its request may arrive first.
#[tokio::test(start_paused = true)]
async fn a_returned_poll_does_not_cancel_a_newer_request() {
    let mut sender = Server::new();
    let (stream, _deliveries) = sender.open();
    sender.poll(stream, "a");
    sender.report_backlog(1, 0);
    drop(sender.forwarded());
    tokio::time::advance(std::time::Duration::from_millis(1)).await;
    sender.report_backlog(1, 0);
    assert_eq!(sender.handle_results(), 1);
    assert_eq!(sender.forwarded().len(), 1);
}

/// 04/E-6101: polls travel with reports for as long as their leader has tasks for them.
#[test]
fn a_poll_accompanies_a_report_only_to_a_shard_that_has_used_the_previous_one() {
    let mut sender = Server::new();
    let (stream, _deliveries) = sender.open();
    ["a", "b", "c"].into_iter().for_each(|client| sender.poll(stream, client));
    let take = |sender: &Server, shard| sender.dispatcher.take_accompanying_poll(shard, "default", "charge");
    assert!(take(&sender, REMOTE_SHARD).is_none());
    sender.report_backlog(1, 0);
    sender.forwarded().remove(0).1.complete(REMOTE_SHARD, Box::new(task("far"))).unwrap();
    sender.handle_results();
    assert!(take(&sender, LOCAL_SHARD).is_none());
    let (poll, forwarded_poll) = take(&sender, REMOTE_SHARD).unwrap();
    assert_eq!((poll.client_id.as_str(), forwarded_poll.precedes_report), ("b", true));
    drop(forwarded_poll);
    sender.handle_results();
    assert!(take(&sender, REMOTE_SHARD).is_none(), "the leader had no task");
    assert_eq!(sender.take(LOCAL_SHARD, 9, 0).len(), 2, "the returned poll waits again");
}
