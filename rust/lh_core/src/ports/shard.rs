//! Defines the requests to a shard, and its errors.

use std::{
    fmt, io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use lh_machine::{Command, MachineConfig, Read, Rejection, Reply, State, pb};
use tokio::sync::{mpsc, oneshot};

use super::{ForwardedPoll, GroupStatus, MemberChange, SharedLeader, Store, TaskBacklog};

/// Reason why a command or a read has no reply from the machine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShardError {
    /// The machine rejected the command; nothing has changed.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The shard cannot serve now (starting, stopping, without a leader). A command may still take effect if it was
    /// proposed already, as when the leader changes or the server stops.
    #[error("{0}")]
    Unavailable(String),
    /// The shard accepts no more requests now. Not executed; the caller should retry later.
    #[error("{0}")]
    Exhausted(String),
    /// The disk is full. Not executed; a retry helps only after space was freed.
    #[error("{0}")]
    DiskFull(String),
    /// Another server leads the shard. Not executed; the server that received the request forwards it to the leader.
    #[error("this server does not lead the shard")]
    NotLeader,
    /// A bug in this program; the log has details under this id.
    #[error("internal error {0}")]
    Internal(String),
}

impl ShardError {
    /// Returns whether the request was not executed but may be later. The server retries its own commands after such
    /// errors.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Unavailable(_) | Self::Exhausted(_) | Self::DiskFull(_) | Self::NotLeader => true,
            Self::Rejected(_) | Self::Internal(_) => false,
        }
    }
}

/// Sender of a command's outcome.
#[derive(Debug)]
pub struct ReplySender {
    to: oneshot::Sender<Result<Reply, ShardError>>,
    is_forwarded: bool,
    /// Another shard has sent the command on, because the tree has moved here.
    is_sent_on: bool,
}

impl ReplySender {
    /// Creates the sender for a command that another server has forwarded for one of its callers.
    pub fn for_forwarded(to: oneshot::Sender<Result<Reply, ShardError>>) -> Self {
        Self { to, is_forwarded: true, is_sent_on: false }
    }

    /// Sends the outcome.
    ///
    /// # Errors
    /// The outcome, if its receiver was dropped.
    pub fn send(self, outcome: Result<Reply, ShardError>) -> Result<(), Result<Reply, ShardError>> {
        self.to.send(outcome)
    }

    /// Returns whether the receiver was dropped.
    pub fn is_closed(&self) -> bool {
        self.to.is_closed()
    }
}

impl From<oneshot::Sender<Result<Reply, ShardError>>> for ReplySender {
    fn from(to: oneshot::Sender<Result<Reply, ShardError>>) -> Self {
        Self { to, is_forwarded: false, is_sent_on: false }
    }
}

/// A request to a shard.
#[derive(Debug)]
pub enum ShardMessage {
    /// Adds a command to a batch. The reply follows when it is committed (fsynced) and applied.
    Propose {
        /// The command.
        command: Box<Command>,
        /// Sender of the reply; `None` for commands without a caller (timers, unclaims).
        reply: Option<ReplySender>,
    },
    /// Reads run data after the read index is confirmed.
    Read {
        /// Tenant of the caller.
        tenant: String,
        /// Data to read.
        read: Read,
        /// The serialized response message.
        reply: oneshot::Sender<Result<Vec<u8>, ShardError>>,
    },
    /// Reports that a poll waits for this queue: the shard claims a task for it if the queue is not empty.
    PollWaiting {
        /// Tenant of the poll.
        tenant: String,
        /// Its TaskDef.
        task_def: String,
    },
    /// Reports tasks for which the leader of the shard, on another server, has no polls.
    RemoteBacklog(Vec<TaskBacklog>),
    /// Offers a poll that waits at another server for a task of this shard.
    ForwardPoll {
        /// Tenant of the poll.
        tenant: String,
        /// The request of the poll.
        poll: pb::PollTaskRequest,
        /// Returns the task to the server of the poll.
        forwarded_poll: ForwardedPoll,
    },
    /// Watches a run without the log: progress of tasks, and calls that wait for changes.
    Watch {
        /// The request.
        request: Box<lh_machine::internal::RunWatch>,
        /// The serialized response; empty if the time to wait is over.
        reply: super::WatchReply,
    },
    /// Brings the store up to the last applied entry, for scans.
    Flush {
        /// Sent when the store is up to date.
        reply: oneshot::Sender<Result<(), ShardError>>,
    },
    /// Returns a snapshot of the metadata entries (metadata group only).
    Metadata {
        /// The snapshot.
        reply: oneshot::Sender<Result<MetaSnapshot, ShardError>>,
    },
    /// Waits until other shards have applied all messages that this one has sent up to now.
    AwaitDelivery {
        /// Sent when they have.
        reply: oneshot::Sender<Result<Reply, ShardError>>,
    },
    /// Returns the tasks and workers of each TaskDef.
    TaskLoads {
        /// The TaskDefs that have any.
        reply: oneshot::Sender<Result<Vec<TaskDefLoad>, ShardError>>,
    },
    /// Returns what the shard is doing.
    Activity {
        /// The activity.
        reply: oneshot::Sender<Result<ShardActivity, ShardError>>,
    },
    /// A request about the group of the shard, which every replica handles.
    Group(GroupRequest),
    /// Finishes proposed commands, flushes and stops.
    Stop {
        /// Sent when the shard has stopped.
        reply: oneshot::Sender<()>,
    },
}

/// A request to a shard about its group.
#[derive(Debug)]
pub enum GroupRequest {
    /// Returns the status of the group.
    Status {
        /// The group as this server sees it, without requests to others.
        reply: oneshot::Sender<Result<GroupStatus, ShardError>>,
    },
    /// Returns the metadata that this server has applied. Other servers may have newer entries.
    Metadata {
        /// The entries; a run shard has none.
        reply: oneshot::Sender<Result<MetaSnapshot, ShardError>>,
    },
    /// Changes the members in one step; only the leader can.
    ChangeMembers {
        /// The changes.
        changes: Vec<MemberChange>,
        /// Sent when the change is proposed; it may still fail.
        reply: oneshot::Sender<Result<(), ShardError>>,
    },
    /// Transfers the leadership; only the leader can.
    Transfer {
        /// A peer that votes.
        to: u64,
        /// Sent when the transfer has started; it may still fail.
        reply: oneshot::Sender<Result<(), ShardError>>,
    },
    /// Opens a replica of a shard that this server does not store.
    OpenReplica {
        /// Copy of the store of another replica.
        replica: Box<StoredReplica>,
        /// Called once the log has the beginning of the replica, before the replica runs. An error cancels the request.
        commit: CommitReplica,
        /// Sent when the replica runs.
        reply: oneshot::Sender<Result<(), ShardError>>,
    },
    /// Closes the replica of this server, which must not lead. From then on its store is not used any more.
    CloseReplica {
        /// Sent when the replica is closed.
        reply: oneshot::Sender<Result<(), ShardError>>,
    },
}

/// A function that records durably that this server stores the shard.
pub struct CommitReplica(pub Box<dyn FnOnce() -> io::Result<()> + Send>);

impl fmt::Debug for CommitReplica {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("CommitReplica")
    }
}

/// A store that a replica is opened with, and the part of its state that is always in memory.
pub struct StoredReplica {
    /// State of the machine as of the store.
    pub state: State,
    /// The store.
    pub store: Arc<dyn Store>,
}

impl fmt::Debug for StoredReplica {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("StoredReplica").field("applied", self.state.applied()).finish_non_exhaustive()
    }
}

impl ShardMessage {
    /// Replies with an error to a request that is not executed.
    pub fn reject(self, error: ShardError) {
        // A receiver may have been dropped, in which case the error is discarded.
        match self {
            Self::Propose { reply: Some(reply), .. } => drop(reply.send(Err(error))),
            Self::Read { reply, .. } => drop(reply.send(Err(error))),
            Self::Watch { reply, .. } => drop(reply.send(Err(error))),
            Self::Flush { reply } => drop(reply.send(Err(error))),
            Self::Metadata { reply } => drop(reply.send(Err(error))),
            Self::AwaitDelivery { reply } => drop(reply.send(Err(error))),
            Self::TaskLoads { reply } => drop(reply.send(Err(error))),
            Self::Activity { reply } => drop(reply.send(Err(error))),
            Self::Group(request) => request.reject(error),
            Self::Stop { reply } => drop(reply.send(())),
            // Dropping a forwarded poll returns it.
            Self::Propose { reply: None, .. }
            | Self::PollWaiting { .. }
            | Self::RemoteBacklog(_)
            | Self::ForwardPoll { .. } => {}
        }
    }

    /// Returns whether the message matters only now, so that it is not kept for the next leader.
    pub fn is_ephemeral(&self) -> bool {
        matches!(self, Self::PollWaiting { .. } | Self::RemoteBacklog(_) | Self::ForwardPoll { .. })
    }

    /// Returns whether another server has forwarded this command. Only that server knows whether the caller still
    /// waits.
    pub fn is_forwarded(&self) -> bool {
        matches!(self, Self::Propose { reply: Some(reply), .. } if reply.is_forwarded)
    }

    /// Notes that another shard gets the request, because the tree has moved there.
    pub fn mark_sent_on(&mut self) {
        if let Self::Propose { reply: Some(reply), .. } = self {
            reply.is_sent_on = true;
        }
    }

    /// Returns whether another shard has passed the command on. A follower may then forward it to its leader although
    /// it was forwarded before, because the first server has addressed another shard and cannot find that leader.
    pub fn is_sent_on(&self) -> bool {
        matches!(self, Self::Propose { reply: Some(reply), .. } if reply.is_sent_on)
    }

    /// Returns whether the receiver of the reply was dropped.
    pub fn is_abandoned(&self) -> bool {
        match self {
            Self::Propose { reply, .. } => reply.as_ref().is_some_and(ReplySender::is_closed),
            Self::Read { reply, .. } => reply.is_closed(),
            Self::Watch { reply, .. } => reply.is_closed(),
            Self::Flush { reply } => reply.is_closed(),
            Self::Metadata { reply } => reply.is_closed(),
            Self::AwaitDelivery { reply } => reply.is_closed(),
            Self::TaskLoads { reply } => reply.is_closed(),
            Self::Activity { reply } => reply.is_closed(),
            Self::ForwardPoll { forwarded_poll, .. } => forwarded_poll.is_abandoned(),
            Self::PollWaiting { .. } | Self::RemoteBacklog(_) | Self::Group(_) | Self::Stop { .. } => false,
        }
    }
}

impl GroupRequest {
    /// Replies with an error to a request that is not executed.
    pub fn reject(self, error: ShardError) {
        // A receiver may have been dropped, in which case the error is discarded.
        match self {
            Self::Status { reply } => drop(reply.send(Err(error))),
            Self::Metadata { reply } => drop(reply.send(Err(error))),
            Self::ChangeMembers { reply, .. }
            | Self::Transfer { reply, .. }
            | Self::OpenReplica { reply, .. }
            | Self::CloseReplica { reply } => drop(reply.send(Err(error))),
        }
    }
}

/// Activity of a shard at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardActivity {
    /// Last log entry that the shard has applied.
    pub applied_index: u64,
    /// Whether commands or claims wait for a batch, or a batch is in flight.
    pub is_busy: bool,
    /// The queues with tasks that wait for a worker.
    pub queues: Vec<QueueActivity>,
}

/// A queue of a shard at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct QueueActivity {
    /// Tenant of the queue.
    pub tenant: String,
    /// Its TaskDef.
    pub task_def: String,
    /// Number of waiting tasks.
    pub length: usize,
    /// Time since when the first one waits.
    pub since_ms: i64,
}

/// Metadata entries at one moment: meta key -> version and value.
pub type MetaSnapshot = lh_machine::state::MetaEntries;

/// Tenant and name of a TaskDef, with its tasks and workers in one shard.
pub type TaskDefLoad = ((String, String), lh_machine::state::task_load::TaskLoad);

/// Returns the name of a shard in messages, metrics and `lh cluster status`.
pub fn shard_name(shard: u32) -> String {
    if shard == MachineConfig::META_SHARD { "metadata".to_owned() } else { shard.to_string() }
}

/// Handle of one shard. Cheap to clone; never blocks.
#[derive(Clone, Debug)]
pub struct ShardHandle {
    /// Number of the shard; the metadata group has [`MachineConfig::META_SHARD`].
    pub shard: u32,
    /// Its inbox.
    pub inbox: mpsc::UnboundedSender<ShardMessage>,
    /// Whether the shard accepts new runs.
    pub new_runs: NewRunGate,
    /// The server that leads the shard.
    pub leader: SharedLeader,
    /// Whether only other servers store the shard.
    remote: Arc<AtomicBool>,
}

impl ShardHandle {
    /// Creates the handle of the shard with this inbox. It accepts new runs.
    pub fn new(shard: u32, inbox: mpsc::UnboundedSender<ShardMessage>) -> Self {
        Self { shard, inbox, new_runs: NewRunGate::default(), leader: SharedLeader::default(), remote: Arc::default() }
    }

    /// Returns whether only other servers store the shard.
    pub fn is_remote(&self) -> bool {
        self.remote.load(Ordering::Relaxed)
    }

    /// Records whether only other servers store the shard.
    pub fn set_remote(&self, is_remote: bool) {
        self.remote.store(is_remote, Ordering::Relaxed);
    }
}

/// Gate that a shard closes while it would reject new runs, so that such requests fail before any work is done for
/// them.
#[derive(Clone, Debug, Default)]
pub struct NewRunGate(Arc<AtomicU64>);

impl NewRunGate {
    /// Error text while the gate is closed.
    pub const CLOSED_MESSAGE: &'static str =
        "the server is overloaded; it refuses new runs and definitions for the moment";

    /// Closes the gate until this time, in monotonic ns; 0 opens it.
    pub fn close_until(&self, until_ns: u64) {
        self.0.store(until_ns, Ordering::Relaxed);
    }

    /// Returns whether the gate is closed.
    pub fn is_closed(&self, now_ns: u64) -> bool {
        now_ns < self.0.load(Ordering::Relaxed)
    }
}
