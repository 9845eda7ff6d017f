//! Tests the calls that watch runs. A follower here is a client that follows a run, not a replica.
#![allow(clippy::unwrap_used)]

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use lh_machine::{
    admin::{FollowWfRunResponse, TaskProgress},
    internal::{ProgressBatch, RunWatch, run_watch::Kind},
    key, pb,
};
use prost::Message;
use tokio::sync::oneshot::{self, error::TryRecvError};

use crate::{
    effects::{limits, run_watches::RunWatches},
    ports::{Clock, RunChange, RunChangeKind, ShardError, WatchedCommands},
};

type Reply = oneshot::Receiver<Result<Vec<u8>, ShardError>>;

#[derive(Default)]
struct ManualClock(AtomicU64);

impl Clock for ManualClock {
    fn wall_us(&self) -> i64 {
        7
    }

    fn monotonic_ns(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

fn run_id() -> pb::WfRunId {
    pb::WfRunId { id: "a".to_owned(), parent_wf_run_id: None }
}

fn request(watches: &RunWatches, kind: Kind) -> Reply {
    let (reply, receiver) = oneshot::channel();
    let request = RunWatch { tenant: "acme".to_owned(), wf_run_id: Some(run_id()), kind: Some(kind), wait_ms: 0 };
    watches.handle(3, request, reply);
    receiver
}

fn report(watches: &RunWatches, numbers: impl IntoIterator<Item = i64>, bytes: usize) {
    let text = Some(pb::variable_value::Value::Str("x".repeat(bytes)));
    let value = Some(pb::VariableValue { value: text, type_notes: Vec::new() });
    let message = |number| TaskProgress { number, value: value.clone(), ..TaskProgress::default() }.encode_to_vec();
    let messages = numbers.into_iter().map(message).collect();
    assert!(request(watches, Kind::Progress(ProgressBatch { messages })).try_recv().unwrap().is_ok());
}

/// Returns the news that a follower has received: numbers of messages, whether the run has changed, and the position.
fn news(reply: &mut Reply) -> (Vec<i64>, bool, Vec<u8>) {
    let news = FollowWfRunResponse::decode(&*reply.try_recv().unwrap().unwrap()).unwrap();
    (news.progress.iter().map(|message| message.number).collect(), news.has_changed, news.position)
}

fn change(watches: &RunWatches, kind: RunChangeKind) {
    watches.on_runs_changed(vec![RunChange { run_key: key::run("acme", &run_id()), kind }]);
}

/// A follower gets everything once: what is kept at first, later each message and each change. Repeated messages are
/// dropped.
#[test]
fn followers_get_news_once() {
    let watches = RunWatches::new(Arc::new(ManualClock::default()));
    assert_eq!(watches.watched_commands(), WatchedCommands::None);
    report(&watches, [1, 2], 1);
    let (numbers, has_changed, position) = news(&mut request(&watches, Kind::Follow(Vec::new())));
    assert_eq!((numbers, has_changed), (vec![1, 2], true));
    assert_eq!(watches.watched_commands(), WatchedCommands::All);

    let mut waiting = request(&watches, Kind::Follow(position));
    assert_eq!(waiting.try_recv(), Err(TryRecvError::Empty));
    report(&watches, [2, 3], 1);
    let (numbers, has_changed, position) = news(&mut waiting);
    assert_eq!((numbers, has_changed), (vec![3], false));

    change(&watches, RunChangeKind::Other);
    let (numbers, has_changed, position) = news(&mut request(&watches, Kind::Follow(position)));
    assert_eq!((numbers, has_changed), (vec![], true), "the change came between two calls");
    let mut waiting = request(&watches, Kind::Follow(position));
    change(&watches, RunChangeKind::Other);
    assert!(news(&mut waiting).1);
}

/// A late follower gets text in pages. Beyond the limit, the older half is dropped (11/E-5650).
#[test]
fn progress_is_limited() {
    let watches = RunWatches::new(Arc::new(ManualClock::default()));
    report(&watches, 1..=256, limits::RUN_PROGRESS_BYTES / 256);
    let (first_page, _, position) = news(&mut request(&watches, Kind::Follow(Vec::new())));
    assert_eq!(first_page, Vec::from_iter(130..162));
    let (second_page, ..) = news(&mut request(&watches, Kind::Follow(position)));
    assert_eq!(second_page, Vec::from_iter(162..194));
}

/// Only commands that can stop a task end the wait for a stop.
#[test]
fn waits_for_a_stop() {
    let watches = RunWatches::new(Arc::new(ManualClock::default()));
    let mut waiting = request(&watches, Kind::Stop(true));
    assert_eq!(watches.watched_commands(), WatchedCommands::Stops);
    change(&watches, RunChangeKind::Other);
    assert_eq!(waiting.try_recv(), Err(TryRecvError::Empty));
    change(&watches, RunChangeKind::Stop);
    assert_eq!(waiting.try_recv(), Ok(Ok(Vec::new())));
}

/// A wait for the end of a run needs no other commands, and only the end answers it.
#[test]
fn waits_for_the_end() {
    let watches = RunWatches::new(Arc::new(ManualClock::default()));
    let mut waiting = request(&watches, Kind::End(true));
    assert_eq!(watches.watched_commands(), WatchedCommands::Ends);
    change(&watches, RunChangeKind::Other);
    change(&watches, RunChangeKind::Stop);
    assert_eq!(waiting.try_recv(), Err(TryRecvError::Empty));
    change(&watches, RunChangeKind::End);
    assert_eq!(waiting.try_recv(), Ok(Ok(Vec::new())));
}

/// When another server leads the shard, all calls go there.
#[test]
fn waits_end_with_the_leadership() {
    let watches = RunWatches::new(Arc::new(ManualClock::default()));
    let position = news(&mut request(&watches, Kind::Follow(Vec::new()))).2;
    let mut waiting = [Kind::Follow(position), Kind::Stop(true), Kind::End(true)].map(|kind| request(&watches, kind));
    watches.on_leadership_lost(4);
    assert_eq!(waiting[0].try_recv(), Err(TryRecvError::Empty));
    watches.on_leadership_lost(3);
    assert_eq!(waiting.each_mut().map(|reply| reply.try_recv()), [const { Ok(Err(ShardError::NotLeader)) }; 3]);
    assert_eq!(watches.watched_commands(), WatchedCommands::None);
}

/// Runs that no caller watches any more cost nothing, and their progress is dropped later.
#[test]
fn forgets_runs() {
    let clock = Arc::new(ManualClock::default());
    let watches = RunWatches::new(clock.clone());
    report(&watches, [1], 1);
    let position = news(&mut request(&watches, Kind::Follow(Vec::new()))).2;
    drop(request(&watches, Kind::Follow(position.clone())));
    drop(request(&watches, Kind::Stop(true)));
    clock.0.store(limits::FOLLOWER_TTL.as_nanos() as u64 + 1, Relaxed);
    change(&watches, RunChangeKind::Other);
    assert_eq!(watches.watched_commands(), WatchedCommands::None);
    let (numbers, has_changed, _) = news(&mut request(&watches, Kind::Follow(position)));
    assert_eq!((numbers, has_changed), (vec![], true), "changes were not counted meanwhile");
    clock.0.fetch_add(limits::PROGRESS_TTL.as_nanos() as u64, Relaxed);
    change(&watches, RunChangeKind::Other);
    assert_eq!(news(&mut request(&watches, Kind::Follow(Vec::new()))).0, [0; 0]);
}
