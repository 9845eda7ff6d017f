//! Defines what servers exchange: Raft messages, the leader of each shard, and requests to that leader.
//!
//! A *peer* here is another server, and is identified by its number. Raft's ids of replicas stay inside the shard.

use std::sync::{
    Arc, LazyLock,
    atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
};

use lh_machine::{MachineVersion, pb};
use tokio::sync::oneshot;

use super::{ShardError, ShardMessage};

/// Connects a shard with its replicas on other servers. Calls never block.
pub trait PeerNetwork: Send + Sync {
    /// Sends a Raft message to a peer. It may arrive late, twice or never; Raft tolerates that.
    fn send(&self, shard: u32, to: u64, message: Vec<u8>);

    /// Forwards a command or a read to the peer that leads; the reply goes to the sender in the message. A request that
    /// the peer has certainly not executed, because it does not lead or never received it, comes back through
    /// [`PeerInbox::return_request`]. If the reply to a write is lost, its caller gets `Unavailable` and is informed
    /// that the write may still take effect.
    fn forward_request(&self, shard: u32, to: u64, message: ShardMessage);

    /// Treats unanswered requests to this peer as lost, because another peer leads the shard by now. This peer may have
    /// stopped or may only be unresponsive.
    fn abandon_requests(&self, _shard: u32, _peer: u64) {}

    /// Returns whether the server with this peer has responded recently.
    fn is_responsive(&self, _peer: u64) -> bool {
        false
    }

    /// Returns whether no request can be sent to this peer at the moment. Its own messages may still arrive.
    fn is_unreachable(&self, _peer: u64) -> bool {
        false
    }

    /// Returns the server that leads a shard, as far as the other servers have reported. For shards that this server
    /// does not store.
    fn leader_of(&self, _shard: u32) -> Option<u64> {
        None
    }

    /// Returns the other servers that respond. Any of them may have polls for the tasks of a shard.
    fn responsive_servers(&self) -> Vec<u64> {
        Vec::new()
    }
}

/// Receives what other servers send to one shard of this server. Calls never block; a stopped shard ignores them.
pub trait PeerInbox: Send + Sync {
    /// Takes a Raft message from another peer of the group.
    fn deliver_raft_message(&self, message: Vec<u8>);

    /// Takes a command or a read that another server forwards. A replica that does not lead replies
    /// [`super::ShardError::NotLeader`].
    fn deliver_request(&self, message: ShardMessage);

    /// Called when the connection from this peer has ended, usually because its process has.
    fn on_disconnected(&self, peer: u64);

    /// Takes back a request that this server had forwarded and no peer has executed.
    fn return_request(&self, message: ShardMessage);
}

/// A call of another server that concerns no shard's leader, for example a read of a store.
#[derive(Debug)]
pub struct ServerCall {
    /// Name of the procedure.
    pub rpc: String,
    /// The serialized request.
    pub request: Vec<u8>,
    /// Receives the serialized response.
    pub reply: oneshot::Sender<Result<Vec<u8>, ShardError>>,
}

/// Handles the calls of other servers.
pub trait ServerCallHandler: Send + Sync {
    /// Queues a call, or rejects it; never blocks.
    fn enqueue_server_call(&self, call: ServerCall);
}

/// Addresses of the other servers for workers.
pub trait PeerHosts: Send + Sync {
    /// Returns HOST and port of each responsive server, for clients of the listener with this number (04/TW-29).
    fn hosts(&self, listener: usize) -> Vec<pb::LhHostInfo>;
}

/// A single server has no peers.
impl PeerHosts for () {
    fn hosts(&self, _listener: usize) -> Vec<pb::LhHostInfo> {
        Vec::new()
    }
}

/// The peer that leads a shard, as far as this server knows.
#[derive(Clone, Debug, Default)]
pub struct SharedLeader {
    peer: Arc<AtomicU64>,
    is_out_of_reach: Arc<AtomicBool>,
}

impl SharedLeader {
    /// Sets the leading peer, 0 if there is none; returns whether it has changed.
    pub fn set(&self, peer: u64) -> bool {
        // Only the shard writes this value.
        let is_new = self.peer.load(Ordering::Relaxed) != peer;
        if is_new {
            self.peer.store(peer, Ordering::Relaxed);
        }
        is_new
    }

    /// Returns the leading peer; `None` if it is not known.
    pub fn get(&self) -> Option<u64> {
        Some(self.peer.load(Ordering::Relaxed)).filter(|peer| *peer != 0)
    }

    /// Records whether this server cannot use the leader: it has no connection to it, or its replica waits for the
    /// disk.
    pub fn set_out_of_reach(&self, is_out_of_reach: bool) {
        self.is_out_of_reach.store(is_out_of_reach, Ordering::Relaxed);
    }

    /// Returns whether the shard can be used through this server.
    pub fn is_usable(&self) -> bool {
        self.get().is_some() && !self.is_out_of_reach.load(Ordering::Relaxed)
    }
}

/// Environment variable for tests: a number that is added to the machine version, as if the program was of a later
/// release. Builds without debug assertions ignore it.
const MACHINE_VERSION_OFFSET_VARIABLE: &str = "LH_TEST_MORE_RULES";

/// Returns the latest machine version that this program supports.
///
/// # Panics
/// The variable for tests is not a number.
pub fn supported_machine_version() -> u32 {
    static OFFSET: LazyLock<u32> = LazyLock::new(|| {
        let text = std::env::var(MACHINE_VERSION_OFFSET_VARIABLE).unwrap_or_else(|_| "0".to_owned());
        text.parse().unwrap_or_else(|_| panic!("{MACHINE_VERSION_OFFSET_VARIABLE} must be a number, but is {text}"))
    });
    MachineVersion::CURRENT.number() + if cfg!(debug_assertions) { *OFFSET } else { 0 }
}

/// The machine version that all servers of the cluster support. A leader stamps its batches with it, because servers of
/// an older release may apply them, too (decision 023).
#[derive(Clone, Debug)]
pub struct ClusterMachineVersion(Arc<AtomicU32>);

impl Default for ClusterMachineVersion {
    fn default() -> Self {
        Self(Arc::new(AtomicU32::new(supported_machine_version())))
    }
}

impl ClusterMachineVersion {
    /// Updates the version from those that the other servers support.
    pub fn set(&self, peer_versions: impl Iterator<Item = u32>) {
        self.0.store(peer_versions.fold(supported_machine_version(), u32::min), Ordering::Relaxed);
    }

    /// Returns the version.
    pub fn get(&self) -> MachineVersion {
        MachineVersion::from_number(self.number())
    }

    /// Returns the version for a stamp.
    pub fn number(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A change of the members of a shard's group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// The peer votes from now on.
    AddVoter(u64),
    /// The peer receives the log but does not vote.
    AddLearner(u64),
    /// Adds a learner on a server that may have had a replica before. It gets a new Raft id, so that late messages of
    /// the former replica do not count.
    AddReplica(u64),
    /// The peer leaves the group.
    Remove(u64),
}

/// A shard's group as one of its replicas sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The peer that leads; 0 if none is known.
    pub leader: u64,
    /// The latest term.
    pub term: u64,
    /// Peers that vote, ascending; during a change of members, those before and after it.
    pub voters: Vec<u64>,
    /// Peers that receive the log and do not vote, ascending.
    pub learners: Vec<u64>,
    /// Whether a change of members is in progress.
    pub is_changing: bool,
    /// Last entry that this replica has applied.
    pub applied_index: u64,
    /// Last entry of its log.
    pub last_index: u64,
    /// Progress of the other peers, ascending. Only the leader knows it.
    pub progress: Vec<PeerProgress>,
    /// Whether the leader has recently reported that the entries which this replica needs next are compacted. This is
    /// often true for a moment.
    pub needs_data_copy: bool,
}

/// What a leader knows about another peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerProgress {
    /// Number of the peer's server.
    pub id: u64,
    /// Entry up to which the peer has the log, at least.
    pub matched: u64,
    /// Whether the peer has sent anything within the shortest election timeout.
    pub recent_active: bool,
    /// Whether the peer's next entry is no longer in the leader's memory, so that the peer needs a copy of a store.
    /// This is often true for a moment.
    pub needs_data_copy: bool,
}
