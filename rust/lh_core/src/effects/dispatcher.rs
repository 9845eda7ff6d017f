//! Queues polls in the order of their arrival until a shard claims a task for them (04/TW-21).
//!
//! ```text
//!   enqueue ──► waiting ──take_polls──► reserved ──deliver_tasks──► the stream
//!                  ▲                       │ requeue: the claim found no task, back to the previous position
//!                  └───────────────────────┘          (a poll whose stream is gone: its claim is undone, TW-23)
//! ```
//!
//! A poll of a stream that has left too many tasks unread is *parked* when its turn comes: it leaves its queue, and
//! returns to its position when the stream has caught up.
//!
//! A claim that takes too long (the shard cannot write) closes the stream, so that its worker polls another server
//! (TW-25).
//!
//! A poll goes to the shard whose tasks have waited longest. A shard that asks for polls while another shard has older
//! tasks gets no poll, and that other shard is notified that a poll waits (`dispatcher/claim_source.rs`). Polls that no
//! local shard needs are forwarded to leaders on other servers (`dispatcher/forwarding.rs`).
//!
//! A *backlog* is the report of such a leader that it has tasks but no polls for them. Before a poll is forwarded, it
//! may be *kept* for a few milliseconds, because a local task is likely to need it (`dispatcher/kept_polls.rs`).

mod claim_source;
mod forwarding;
mod kept_polls;
mod notification;
mod reservation;
mod side_queues;
mod step_polls;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use foldhash::HashMap;
use lh_machine::{
    Command, TaskDispatch,
    admin::PollOrigin,
    extensions::COMPUTING_TASK,
    internal::{UnclaimTask, command},
    pb,
};
use prost::Message;
use tokio::{
    sync::{
        Notify,
        mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    },
    time::{Instant, sleep_until},
};

use self::{
    forwarding::{ForwardOrigin, ForwardResults, RemoteBacklogs},
    kept_polls::{KeptPolls, LocalUse},
    notification::{PollNotification, Subscribers},
    reservation::PollReservation,
};
use crate::{
    effects::{limits, shard_registry::ShardRegistry, waiting_shards::WaitingShards},
    ports::{ClusterMachineVersion, Delivery, PollService, ShardError, ShardMessage},
};

/// Waiting polls of all streams of this server.
pub struct Dispatcher {
    shards: Arc<ShardRegistry>,
    state: Mutex<DispatcherState>,
    /// Number of waiting polls in all queues, readable without the lock.
    waiting: AtomicUsize,
    /// Bytes that unanswered polls may use.
    poll_bytes_max: usize,
    /// Whether other servers have reported backlogs; readable without the lock.
    has_remote_backlog: AtomicBool,
    /// Results of forwarded polls.
    forward_results: ForwardResults,
    /// Wakes [`Self::run_maintenance`] when polls are kept, so that it forwards them when their time is over.
    on_polls_kept: Notify,
    machine_version: ClusterMachineVersion,
}

#[derive(Default)]
struct DispatcherState {
    /// Waiting polls by tenant and TaskDef. The order of the numbers is the order of arrival (TW-21), so that a poll
    /// that is put back gets its previous position.
    queues: HashMap<Arc<str>, HashMap<Arc<str>, PollQueue>>,
    /// Polls that are named in claims, by number.
    reserved: HashMap<u64, ReservedPoll>,
    streams: HashMap<u64, PollStream>,
    /// The latest number that was given out. Polls and streams share this counter.
    last_number: u64,
    /// Bytes that unanswered polls use.
    poll_bytes: usize,
    /// Reason why streams are closed, from the start of the shutdown.
    close_reason: Option<String>,
    /// Backlogs of other servers.
    remote_backlogs: RemoteBacklogs,
    /// Kept polls, which are forwarded to those servers if they still wait at their deadline. The earliest comes first.
    kept_polls: VecDeque<KeptPolls>,
    /// `last_number` at the latest check of forwarded polls. The next check returns the forwarded polls up to this
    /// number.
    last_checked_poll: u64,
    /// Whether the cluster supports a queue of built-in steps for each workflow. If not, all polls for built-in steps
    /// share one queue (`dispatcher/step_polls.rs`).
    separates_steps: bool,
}

/// Waiting polls of one TaskDef.
#[derive(Default)]
struct PollQueue {
    /// Polls of local streams by number, which is the order of arrival.
    polls: BTreeMap<u64, WaitingPoll>,
    /// Polls of other servers. They are claimed when no local poll waits.
    forwarded_polls: BTreeMap<u64, WaitingPoll>,
    /// Whether a local stream has ever polled this queue.
    has_local_worker: bool,
    /// How recently local shards have taken polls, which decides whether new polls are kept or forwarded.
    local_use: LocalUse,
    /// Shards of other servers that have answered the latest forwarded poll with a task.
    remote_consumers: BTreeSet<u32>,
    /// Shards that have tasks but no polls for them.
    waiting_shards: WaitingShards,
    /// Shards that must be notified of the next poll.
    subscribers: Subscribers,
}

/// An unanswered request of a stream, on this server or another one.
struct WaitingPoll {
    /// Number of the poll's stream; 0 for a poll of another server.
    stream: u64,
    client_id: String,
    task_worker_version: Option<String>,
    /// For a poll of `python-step`, the TaskDef that executes the built-in steps of all Python workflows: the workflow
    /// whose steps the worker serves. Empty if the poll names none, and for other TaskDefs.
    workflow: String,
    /// A serialized `WorkerFit`, which says what the worker's release supports and which tasks it has declined.
    fit: Vec<u8>,
    heartbeat_timeout_ms: u32,
    origin: Option<PollOrigin>,
    /// Whether the task may bring the preview from which its worker executes an early activation.
    takes_preview: bool,
    /// Bytes that the poll uses.
    bytes: usize,
    /// Where the result goes if another server has forwarded the poll.
    forwarded_from: Option<Box<ForwardOrigin>>,
}

/// A poll outside a queue, with the names of its queue. It is named in a claim, parked, or about to be inserted.
struct ReservedPoll {
    poll: WaitingPoll,
    since: Instant,
    /// The tenant of the stream. It is stored here as well, because the stream may be gone when the claim returns.
    tenant: Arc<str>,
    task_def: Arc<str>,
}

struct PollStream {
    tenant: Arc<str>,
    deliveries: UnboundedSender<Delivery>,
    /// Waiting polls with their TaskDefs, so that they can be withdrawn.
    waiting: BTreeMap<u64, Arc<str>>,
    /// Waiting polls that are in no queue, because the worker has left too many delivered tasks unread.
    parked: BTreeMap<u64, ReservedPoll>,
    /// Number of polls that are named in claims.
    reserved: usize,
    /// Sizes of the tasks that were delivered and not read yet, in order.
    unread_task_sizes: VecDeque<usize>,
    unread_bytes: usize,
    /// Size of the latest task, which is the estimate for the tasks of claims in progress.
    task_bytes: usize,
    heartbeat_timeout_ms: u32,
    origin: Option<PollOrigin>,
    /// Whether the client has closed its side. The stream then only waits for its claims in progress.
    half_closed: bool,
}

impl Dispatcher {
    /// Creates a dispatcher without polls, which may use `poll_bytes_max` of memory.
    pub fn new(shards: Arc<ShardRegistry>, poll_bytes_max: usize, machine_version: ClusterMachineVersion) -> Self {
        let (waiting, has_remote_backlog) = (AtomicUsize::new(0), AtomicBool::new(false));
        Self {
            shards,
            state: Mutex::default(),
            waiting,
            poll_bytes_max,
            has_remote_backlog,
            forward_results: ForwardResults::default(),
            on_polls_kept: Notify::new(),
            machine_version,
        }
    }

    fn lock(&self) -> MutexGuard<'_, DispatcherState> {
        // No code that can panic runs under the lock, so the state is valid even if the lock is poisoned.
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Writes claimed tasks to the streams of their polls, and undoes the claims of polls whose stream is gone (TW-23).
    pub fn deliver_tasks(&self, shard: u32, tasks: Vec<TaskDispatch>) {
        let mut undelivered = Vec::new();
        let mut state = self.lock();
        for TaskDispatch { poll_id, task } in tasks {
            let Some(reserved) = state.reserved.remove(&poll_id) else {
                debug_assert!(false, "a claim named poll {poll_id}, which is not reserved");
                continue;
            };
            let task = Box::new(task);
            state.poll_bytes -= reserved.poll.bytes;
            if let Some(origin) = reserved.poll.forwarded_from {
                undelivered.extend(origin.poll.complete(shard, task).err().map(|task| (reserved.tenant, task)));
                continue;
            }
            match state.streams.get_mut(&reserved.poll.stream) {
                Some(stream) => {
                    stream.reserved -= 1;
                    stream.add_unread(task.encoded_len());
                    // The stream exists as long as its receiver does, so the send cannot fail.
                    let _ = stream.deliveries.send(Delivery::Task { shard, task });
                    stream.finish_if_idle();
                }
                None => undelivered.push((reserved.tenant, task)),
            }
        }
        drop(state);
        for (tenant, task) in undelivered {
            self.undo_claim(shard, &tenant, *task);
        }
    }

    /// Returns the number of polls that wait for a claim.
    pub fn waiting_polls(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Returns whether a claim is in progress, or a delivered task has not been read yet.
    pub fn is_busy(&self) -> bool {
        let state = self.lock();
        !state.reserved.is_empty() || state.streams.values().any(|stream| !stream.unread_task_sizes.is_empty())
    }

    /// Returns whether a worker has polled for this TaskDef, and will probably poll again.
    pub fn has_worker(&self, tenant: &str, task_def: &str) -> bool {
        self.lock().interned_names(tenant, task_def).is_some()
    }

    /// Handles the results of forwarded polls, and looks for overdue claims, until its task is aborted. Only the first
    /// call does so; later calls return at once.
    pub async fn run_maintenance(self: Arc<Self>) {
        let Some(mut results) = self.forward_results.receiver() else { return };
        let mut next_check = Instant::now() + limits::CLAIM_CHECK_INTERVAL;
        loop {
            let next_release = self.release_kept_polls().unwrap_or(next_check);
            tokio::select! {
                biased;
                () = sleep_until(next_check) => {
                    next_check = Instant::now() + limits::CLAIM_CHECK_INTERVAL;
                    self.regroup_step_polls(COMPUTING_TASK);
                    self.close_overdue();
                    self.release_unclaimed();
                    self.expire_forwarded();
                }
                Some(result) = results.recv() => self.on_forward_result(result),
                () = self.on_polls_kept.notified() => {}
                () = sleep_until(next_release) => {}
            }
        }
    }

    /// Offers polls to all shards again when the shard with priority has not claimed them in time.
    fn release_unclaimed(&self) {
        let mut unclaimed = Vec::new();
        for (tenant, queues) in &mut self.lock().queues {
            let reserved_queues =
                queues.iter_mut().filter(|(_, queue)| queue.has_polls() && queue.waiting_shards.has_any());
            for (task_def, queue) in reserved_queues {
                queue.waiting_shards.clear();
                let subscribers = queue.subscribers.take();
                unclaimed.push(PollNotification { tenant: tenant.clone(), task_def: task_def.clone(), subscribers });
            }
        }
        // The order of the hash map varies, so the notifications are sorted: a simulated run must depend on its seed
        // alone.
        unclaimed.sort_unstable_by_key(|it| (it.tenant.clone(), it.task_def.clone()));
        unclaimed.into_iter().for_each(|notification| self.notify(notification));
    }

    /// Closes the streams whose claims are not completed within the limit (TW-25). Such a claim may still be executed;
    /// then it is undone, because its stream is gone.
    fn close_overdue(&self) {
        let mut state = self.lock();
        let overdue = |reserved: &ReservedPoll| reserved.since.elapsed() >= limits::CLAIM_DEADLINE;
        let streams: BTreeSet<u64> =
            state.reserved.values().filter(|reserved| overdue(reserved)).map(|reserved| reserved.poll.stream).collect();
        for number in streams {
            self.close_with_error(&mut state, number, "Task claim could not be processed in time");
        }
    }

    /// Withdraws the polls of a stream, and ends it with `UNAVAILABLE`.
    fn close_with_error(&self, state: &mut DispatcherState, number: u64, message: &str) {
        let withdrawn = state.withdraw(number);
        self.waiting.fetch_sub(withdrawn, Ordering::Relaxed);
        if let Some(stream) = state.streams.get(&number) {
            // The stream exists as long as its receiver does, so the send cannot fail.
            let _ = stream.deliveries.send(Delivery::Closed(ShardError::Unavailable(message.to_owned())));
        }
    }

    /// Puts polls back at their previous position, because their claims found no task.
    pub fn requeue(&self, polls: Vec<u64>) {
        let (mut waiting, mut forwarded) = (Vec::new(), Vec::new());
        let mut state = self.lock();
        for number in polls {
            let Some(mut reserved) = state.reserved.remove(&number) else { continue };
            if let Some(origin) = reserved.poll.forwarded_from.take() {
                forwarded.push((reserved, *origin));
                continue;
            }
            let bytes = reserved.poll.bytes;
            let stream = state.streams.get_mut(&reserved.poll.stream).filter(|stream| {
                // The client of a half-closed stream waits for claims in progress only (TW-34f).
                !stream.half_closed
            });
            let Some(stream) = stream else {
                state.poll_bytes -= bytes;
                if let Some(stream) = state.streams.get_mut(&reserved.poll.stream) {
                    stream.reserved -= 1;
                    stream.finish_if_idle();
                }
                continue;
            };
            stream.reserved -= 1;
            let unparked = stream.unpark();
            waiting.extend(self.reinsert(&mut state, unparked.into_iter().chain([(number, reserved)])));
        }
        drop(state);
        waiting.into_iter().for_each(|notification| self.notify(notification));
        forwarded.into_iter().for_each(|(reserved, origin)| self.reoffer_forwarded(reserved, origin));
    }

    /// Puts polls back at their positions.
    fn reinsert(
        &self,
        state: &mut DispatcherState,
        polls: impl IntoIterator<Item = (u64, ReservedPoll)>,
    ) -> Vec<PollNotification> {
        let notifications: Vec<_> = polls.into_iter().map(|(number, poll)| state.insert(number, poll)).collect();
        self.waiting.fetch_add(notifications.len(), Ordering::Relaxed);
        notifications
    }

    fn undo_claim(&self, shard: u32, tenant: &str, task: pb::ScheduledTask) {
        let unclaim = UnclaimTask { task_run_id: task.task_run_id, attempt_number: task.attempt_number };
        let command = Command { tenant: tenant.to_owned(), kind: Some(command::Kind::UnclaimTask(unclaim)) };
        // If the command is lost, the attempt stays claimed until its worker reconciles it or it times out (TW-23).
        self.shards.send(shard, ShardMessage::Propose { command: Box::new(command), reply: None });
    }
}

impl DispatcherState {
    /// Inserts a poll at the position that its number determines.
    fn insert(&mut self, number: u64, ReservedPoll { poll, tenant, task_def, .. }: ReservedPoll) -> PollNotification {
        let task_def = if poll.workflow.is_empty() { task_def } else { self.step_queue(&poll.workflow) };
        if let Some(stream) = self.streams.get_mut(&poll.stream) {
            stream.waiting.insert(number, task_def.clone());
        }
        let queue = self.queues.entry(tenant.clone()).or_default().entry(task_def.clone()).or_default();
        queue.has_local_worker = true;
        queue.polls.insert(number, poll);
        PollNotification { tenant, task_def, subscribers: queue.subscribers.take() }
    }

    /// Returns the copy of a tenant's and a TaskDef's name that all polls share, if there has been a poll for them.
    fn interned_names(&self, tenant: &str, task_def: &str) -> Option<(Arc<str>, Arc<str>)> {
        let (tenant, queues) = self.queues.get_key_value(tenant)?;
        let (task_def, _) = queues.get_key_value(task_def)?;
        Some((tenant.clone(), task_def.clone()))
    }

    /// Removes the waiting polls of a stream; returns how many there were.
    fn withdraw(&mut self, stream: u64) -> usize {
        let Some(stream) = self.streams.get_mut(&stream) else { return 0 };
        let all = std::mem::take(&mut stream.waiting);
        let parked = std::mem::take(&mut stream.parked);
        self.poll_bytes -= parked.values().map(|parked| parked.poll.bytes).sum::<usize>();
        let tenant = stream.tenant.clone();
        let mut withdrawn = 0;
        for (number, task_def) in &all {
            let Some(queues) = self.queues.get_mut(&tenant) else { continue };
            let Some(queue) = queues.get_mut(task_def) else { continue };
            if let Some(poll) = queue.polls.remove(number) {
                self.poll_bytes -= poll.bytes;
                withdrawn += 1;
            }
            // Empty queues are removed when a stream ends, not when their last poll is claimed: that would happen with
            // every task.
            if !queue.has_polls() {
                queues.remove(task_def);
            }
        }
        withdrawn
    }
}

impl PollQueue {
    /// Returns whether a poll waits, local or forwarded.
    fn has_polls(&self) -> bool {
        !self.polls.is_empty() || !self.forwarded_polls.is_empty()
    }
}

impl PollStream {
    fn new(tenant: Arc<str>, deliveries: UnboundedSender<Delivery>) -> Self {
        Self {
            tenant,
            deliveries,
            waiting: BTreeMap::new(),
            parked: BTreeMap::new(),
            reserved: 0,
            unread_task_sizes: VecDeque::new(),
            unread_bytes: 0,
            task_bytes: 0,
            heartbeat_timeout_ms: 0,
            origin: None,
            half_closed: false,
        }
    }

    fn add_unread(&mut self, bytes: usize) {
        self.unread_task_sizes.push_back(bytes);
        self.unread_bytes += bytes;
        self.task_bytes = bytes;
    }

    /// Returns whether the stream has left so much unread, including the expected tasks of claims in progress, that it
    /// gets no more for now.
    fn is_slow(&self) -> bool {
        self.unread_bytes + self.reserved * self.task_bytes > limits::MAX_UNREAD_TASK_BYTES
    }

    /// Returns the parked polls, to be put back at their positions, if the stream is no longer slow.
    fn unpark(&mut self) -> BTreeMap<u64, ReservedPoll> {
        if self.parked.is_empty() || self.is_slow() { BTreeMap::new() } else { std::mem::take(&mut self.parked) }
    }

    /// Ends the stream with OK after the last outstanding claim if the client has closed its side (TW-34f).
    fn finish_if_idle(&self) {
        if self.half_closed && self.reserved == 0 {
            let _ = self.deliveries.send(Delivery::Finished);
        }
    }
}

impl PollService for Dispatcher {
    fn open_stream(&self, tenant: &str) -> (u64, UnboundedReceiver<Delivery>) {
        let (deliveries, receiver) = unbounded_channel();
        let mut state = self.lock();
        if let Some(message) = &state.close_reason {
            let _ = deliveries.send(Delivery::Closed(ShardError::Unavailable(message.clone())));
        }
        state.last_number += 1;
        let number = state.last_number;
        let tenant = state.queues.get_key_value(tenant).map_or_else(|| tenant.into(), |(name, _)| name.clone());
        state.streams.insert(number, PollStream::new(tenant, deliveries));
        (number, receiver)
    }

    fn set_heartbeat_timeout(&self, stream: u64, timeout_ms: u32) {
        if let Some(stream) = self.lock().streams.get_mut(&stream) {
            stream.heartbeat_timeout_ms = timeout_ms;
        }
    }

    fn set_origin(&self, stream: u64, origin: PollOrigin) {
        if let Some(stream) = self.lock().streams.get_mut(&stream) {
            stream.origin = Some(origin);
        }
    }

    fn enqueue(&self, stream: u64, request: pb::PollTaskRequest) -> Result<(), ShardError> {
        let name = request.task_def_id.unwrap_or_default().name;
        let workflow = if name == COMPUTING_TASK { request.workflow } else { String::new() };
        self.regroup_step_polls(&name);
        let mut state = self.lock();
        if let Some(message) = &state.close_reason {
            return Err(ShardError::Unavailable(message.clone()));
        }
        let Some(owner) = state.streams.get(&stream) else {
            return Err(ShardError::Unavailable("the stream is closed".to_owned()));
        };
        if owner.waiting.len() + owner.reserved >= limits::MAX_WAITING_POLLS_PER_STREAM {
            return Err(ShardError::Exhausted("too many polls are waiting on this stream".to_owned()));
        }
        let (tenant, heartbeat_timeout_ms, origin) = (owner.tenant.clone(), owner.heartbeat_timeout_ms, owner.origin);
        let texts = name.len() + request.client_id.len() + request.task_worker_version.as_ref().map_or(0, String::len);
        let bytes = limits::POLL_BYTES + texts + workflow.len() + request.fit.len();
        if state.poll_bytes + bytes > self.poll_bytes_max {
            return Err(ShardError::Exhausted("too many polls are waiting on this server".to_owned()));
        }
        state.poll_bytes += bytes;
        let task_def = match state.interned_names(&tenant, &name) {
            Some((_, task_def)) => task_def,
            None => name.into(),
        };
        state.last_number += 1;
        let number = state.last_number;
        let poll = WaitingPoll {
            stream,
            client_id: request.client_id,
            task_worker_version: request.task_worker_version,
            workflow,
            fit: request.fit,
            heartbeat_timeout_ms,
            origin,
            takes_preview: request.takes_preview,
            bytes,
            forwarded_from: None,
        };
        let since = Instant::now();
        let notification = state.insert(number, ReservedPoll { poll, since, tenant, task_def });
        self.waiting.fetch_add(1, Ordering::Relaxed);
        drop(state);
        self.notify(notification);
        Ok(())
    }

    fn on_tasks_read(&self, stream: u64, tasks: usize) {
        let mut state = self.lock();
        let Some(stream) = state.streams.get_mut(&stream) else { return };
        stream.unread_bytes -=
            stream.unread_task_sizes.drain(..tasks.min(stream.unread_task_sizes.len())).sum::<usize>();
        let unparked = stream.unpark();
        if unparked.is_empty() {
            return;
        }
        let waiting = self.reinsert(&mut state, unparked);
        drop(state);
        waiting.into_iter().for_each(|notification| self.notify(notification));
    }

    fn half_close(&self, stream: u64) {
        let mut state = self.lock();
        let withdrawn = state.withdraw(stream);
        self.waiting.fetch_sub(withdrawn, Ordering::Relaxed);
        if let Some(stream) = state.streams.get_mut(&stream) {
            stream.half_closed = true;
            stream.finish_if_idle();
        }
    }

    fn return_task(&self, stream: u64, shard: u32, task: Box<pb::ScheduledTask>) {
        let tenant = self.lock().streams.get(&stream).map(|stream| stream.tenant.clone());
        if let Some(tenant) = tenant {
            self.undo_claim(shard, &tenant, *task);
        }
    }

    fn close(&self, stream: u64, deliveries: &mut UnboundedReceiver<Delivery>) {
        let mut state = self.lock();
        let withdrawn = state.withdraw(stream);
        self.waiting.fetch_sub(withdrawn, Ordering::Relaxed);
        let closed = state.streams.remove(&stream);
        drop(state);
        let Some(PollStream { tenant, .. }) = closed else { return };
        // Other threads no longer find the stream, so nothing is delivered after this.
        while let Ok(delivery) = deliveries.try_recv() {
            if let Delivery::Task { shard, task } = delivery {
                self.undo_claim(shard, &tenant, *task);
            }
        }
    }

    fn close_all(&self, message: &str) {
        let mut state = self.lock();
        state.close_reason = Some(message.to_owned());
        for stream in state.streams.values() {
            let _ = stream.deliveries.send(Delivery::Closed(ShardError::Unavailable(message.to_owned())));
        }
        let returned = state.return_forwarded(|_, _| true);
        self.waiting.fetch_sub(returned, Ordering::Relaxed);
    }
}

#[cfg(test)]
#[path = "tests/dispatcher.rs"]
mod tests;
