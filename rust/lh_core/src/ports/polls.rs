//! Defines how polls of workers wait for tasks: the frontend adds polls, and shards claim tasks for them.

use std::num::NonZeroU64;

use lh_machine::{admin::PollOrigin, internal, pb};
use tokio::sync::mpsc;

use super::ShardError;

/// An item that the dispatcher sends to one poll stream.
#[derive(Debug)]
pub enum Delivery {
    /// The response to one poll.
    Task {
        /// The run shard that made the claim.
        shard: u32,
        /// The claimed task.
        task: Box<pb::ScheduledTask>,
    },
    /// The client has closed its side and no poll is outstanding: the stream ends quietly (04/TW-34f).
    Finished,
    /// The stream ends with this status (04/TW-34g: never OK while the client's side is open).
    Closed(ShardError),
}

/// The queues of waiting polls. Calls never block.
pub trait PollService: Send + Sync {
    /// Opens a poll stream of a tenant. Returns its number and the channel of its deliveries.
    fn open_stream(&self, tenant: &str) -> (u64, mpsc::UnboundedReceiver<Delivery>);

    /// Gives the attempts that are claimed for later polls of a stream a heartbeat timeout (04/TW-54c).
    fn set_heartbeat_timeout(&self, stream: u64, timeout_ms: u32);

    /// Sets the origin of a stream's later polls, which identifies the worker and the stream. Claims record it, so that
    /// the worker can reconcile them (04/E-2300).
    fn set_origin(&self, stream: u64, origin: PollOrigin);

    /// Adds a poll behind all others of its TaskDef. Errors: `Exhausted` if the stream has too many.
    fn enqueue(&self, stream: u64, request: pb::PollTaskRequest) -> Result<(), ShardError>;

    /// Records that the stream has read this many of the tasks that were delivered to it.
    fn on_tasks_read(&self, stream: u64, tasks: usize);

    /// Withdraws the waiting polls of a stream whose client will send no more. Claims in progress are still delivered,
    /// then [`Delivery::Finished`] (04/TW-34f).
    fn half_close(&self, stream: u64);

    /// Undoes the claim of a task that an open stream has taken from its deliveries, but cannot write (04/TW-23).
    fn return_task(&self, stream: u64, shard: u32, task: Box<pb::ScheduledTask>);

    /// Withdraws the polls of a stream that is gone. Tasks that are left in `deliveries` were not written to the
    /// client, so their claims are undone (04/TW-23).
    fn close(&self, stream: u64, deliveries: &mut mpsc::UnboundedReceiver<Delivery>);

    /// Closes all streams, also those that open later, with `UNAVAILABLE` and this message (04/TW-34i).
    fn close_all(&self, message: &str);
}

/// A shard's demand for waiting polls.
#[derive(Clone, Copy, Debug)]
pub struct PollDemand<'a> {
    /// The shard.
    pub shard: u32,
    /// Tenant of the queue.
    pub tenant: &'a str,
    /// TaskDef of the queue.
    pub task_def: &'a str,
    /// Number of tasks in the queue.
    pub queued_tasks: usize,
    /// Number of tasks that the batch may add.
    pub expected_tasks: usize,
    /// For each expected task, the worker that has the state of its run in memory, and whose polls are preferred. The
    /// list may have fewer items than there are expected tasks (04/E-2001).
    pub holders: &'a [Option<&'a str>],
    /// Time when the oldest task was scheduled, in ms since the epoch.
    pub since_ms: i64,
}

/// Tasks of a queue for which the leader of their shard has no poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskBacklog {
    /// Tenant of the queue.
    pub tenant: String,
    /// TaskDef of the queue.
    pub task_def: String,
    /// Number of requested polls; 0 withdraws the request.
    pub tasks: usize,
    /// Time when the oldest task was scheduled, in ms since the epoch; `i64::MAX` asks for idle polls only.
    pub since_ms: i64,
}

/// A poll that waits at another server than the one its worker is connected to. When it is dropped, the poll goes back
/// to that server without a task, so that no poll is lost when a server, shard or stream ends.
#[derive(Debug)]
pub struct ForwardedPoll {
    /// Heartbeat timeout of the attempt that is claimed for it; 0 = none.
    pub heartbeat_timeout_ms: u32,
    /// The stream of the poll, if its worker reconciles claims.
    pub origin: Option<PollOrigin>,
    /// The server that has sent the poll, until the leader has noted it.
    pub supplier: Option<NonZeroU64>,
    /// Whether the report that will add its task follows it, until the leader has noted that.
    pub precedes_report: bool,
    shard: u32,
    number: u64,
    is_uncertain: bool,
    result_sender: Option<mpsc::UnboundedSender<ForwardedPollResult>>,
}

/// Result of a forwarded poll.
#[derive(Debug)]
pub struct ForwardedPollResult {
    /// The shard to which the poll was forwarded.
    pub forwarded_to: u32,
    /// Number of the poll at the server that forwarded it.
    pub number: u64,
    /// The task that was claimed for the poll, with the claiming shard; `None` if the poll waits again.
    pub task: Option<(u32, Box<pb::ScheduledTask>)>,
    /// Whether a task may have been claimed for the poll although there is none here.
    pub is_uncertain: bool,
}

impl ForwardedPoll {
    /// Forwards the poll with this number to a shard. `result_sender` gets its result.
    pub fn new(shard: u32, number: u64, result_sender: mpsc::UnboundedSender<ForwardedPollResult>) -> Self {
        Self {
            heartbeat_timeout_ms: 0,
            origin: None,
            supplier: None,
            precedes_report: false,
            shard,
            number,
            is_uncertain: false,
            result_sender: Some(result_sender),
        }
    }

    /// Returns a task for the poll to the server that forwarded it.
    ///
    /// # Errors
    /// That server does not wait for the poll any more. The task is returned; no other worker has it.
    pub fn complete(mut self, shard: u32, task: Box<pb::ScheduledTask>) -> Result<(), Box<pb::ScheduledTask>> {
        let Some(result_sender) = self.result_sender.take() else { return Err(task) };
        let result = self.result(Some((shard, task)));
        result_sender.send(result).map_err(|unsent| unsent.0.task.map(|(_, task)| task).unwrap_or_default())
    }

    /// Sends the poll back to its server, with the note that a task may have been claimed for it.
    pub fn give_up(mut self) {
        self.is_uncertain = true;
    }

    fn result(&self, task: Option<(u32, Box<pb::ScheduledTask>)>) -> ForwardedPollResult {
        ForwardedPollResult { forwarded_to: self.shard, number: self.number, task, is_uncertain: self.is_uncertain }
    }

    /// Returns whether the forwarding server no longer waits for the poll.
    pub fn is_abandoned(&self) -> bool {
        self.result_sender.as_ref().is_none_or(mpsc::UnboundedSender::is_closed)
    }
}

impl Drop for ForwardedPoll {
    fn drop(&mut self) {
        if let Some(result_sender) = self.result_sender.take() {
            // The forwarding server may have dropped the receiver.
            let _ = result_sender.send(self.result(None));
        }
    }
}

/// Provides waiting polls to a shard that is about to close a batch.
pub trait ClaimSource: Send + Sync {
    /// Takes waiting polls of a queue, oldest first, and reserves them for claims. Returns none while tasks of another
    /// shard have waited longer (04/TW-20). Only a shard that got fewer polls than it demanded is notified of the next
    /// poll. The shard must then repeat the call, even if it has no task any more, so that other shards get their turn.
    fn take_polls(&self, demand: PollDemand<'_>) -> Vec<internal::ClaimTask>;
    /// Returns whether any poll waits or another server has a backlog. This check is cheap: the shard can skip its
    /// estimate of new tasks.
    fn has_waiting_polls(&self) -> bool;
    /// Forwards waiting polls to the leader of this shard, another server that has tasks but no polls for them.
    fn on_remote_backlog(&self, shard: u32, backlogs: Vec<TaskBacklog>);
    /// Reserves a poll that travels with a report to the leader of a shard. Returns `None` unless that leader has used
    /// this server's latest poll for the queue, and no local task waits.
    fn take_accompanying_poll(
        &self,
        shard: u32,
        tenant: &str,
        task_def: &str,
    ) -> Option<(pb::PollTaskRequest, ForwardedPoll)>;
    /// Queues a poll of another server for a shard with this demand, behind the polls of local workers.
    fn accept_forwarded_poll(&self, demand: PollDemand<'_>, poll: pb::PollTaskRequest, forwarded_poll: ForwardedPoll);
}
