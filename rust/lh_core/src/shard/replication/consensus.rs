//! Defines what a shard needs from a consensus algorithm, independent of its implementation.
//!
//! ```text
//!   propose, step, tick, read_index,  ──► Consensus ──ready──► entries to persist, messages, committed entries
//!   transfer_leader, change_members,
//!   on_persist_ready, advance_apply_to
//! ```

pub use crate::ports::MemberChange;
use crate::ports::{GroupStatus, ServerFailure};
use crate::shard::log::{HardState, LogEntry};

/// Index and term of an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// Index in the log of the group.
    pub index: u64,
    /// Term of its leader.
    pub term: u64,
}

/// Reason why a request was not executed. It had no effect.
#[derive(Debug, thiserror::Error)]
pub enum ConsensusError {
    /// The request may be retried, possibly at another server.
    #[error("{0}")]
    Refused(String),
    /// This peer or its group has lost confirmed entries, so that it must never vote again.
    #[error(transparent)]
    Fatal(ServerFailure),
}

/// Result of a read-index request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadIndexOutcome {
    /// The read may be served now: this peer leads, and no other one could.
    Confirmed,
    /// The read may be served when [`Ready::read_states`] contains its token and that index is applied. Requests can
    /// get lost.
    Pending,
    /// Not possible now: no leader is known, or it has not committed an entry of its term yet.
    NoLeader,
}

/// An encoded message for another peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftMessage {
    /// Receiving server.
    pub to: u64,
    /// Encoded message, for its [`Consensus::step`].
    pub bytes: Vec<u8>,
}

/// A committed entry, to be applied in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedEntry {
    /// Index and term of the entry.
    pub id: EntryId,
    /// Content of the entry.
    pub payload: EntryPayload,
}

/// Content of a committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryPayload {
    /// A batch, as proposed.
    Batch(Vec<u8>),
    /// The first entry of a new leader. It is empty, and commits the entries before it.
    Blank,
    /// A change of the group's members. The encoded membership must be stored with the applied index.
    Membership(Vec<u8>),
}

/// Work for the caller, to be done in the order of the fields.
#[derive(Debug, Default)]
pub struct Ready {
    /// Number of this `Ready`, for [`Consensus::on_persist_ready`].
    pub number: u64,
    /// 1. Messages that may be sent at once.
    pub messages: Vec<RaftMessage>,
    /// 2. Term and vote if they changed, to be synced to the log in the order of the `Ready` values.
    pub hard_state: Option<HardState>,
    /// 2. New entries, to be synced together with the hard state.
    pub entries: Vec<LogEntry>,
    /// 3. Messages that may be sent only after step 2 of this and all earlier `Ready` values is synced.
    pub persisted_messages: Vec<RaftMessage>,
    /// 4. Committed entries to apply.
    pub committed_entries: Vec<CommittedEntry>,
    /// 5. Tokens of confirmed reads, each with the index that must be applied first.
    pub read_states: Vec<(u64, u64)>,
}

impl Ready {
    /// Returns whether it has records to sync before [`Consensus::on_persist_ready`] is called.
    pub fn must_sync(&self) -> bool {
        self.hard_state.is_some() || !self.entries.is_empty()
    }
}

/// One replica of a Raft group: a deterministic core without clock, thread or disk.
pub trait Consensus {
    /// Starts an election now. The only voter of a group leads at once.
    fn campaign(&mut self) -> Result<(), ConsensusError>;
    /// Appends an entry. It is committed when [`Ready::committed_entries`] contains an entry with the returned id.
    fn propose(&mut self, payload: Vec<u8>) -> Result<EntryId, ConsensusError>;
    /// Sets whether followers learn of a commit only with the next entry, heartbeat or read, which halves the messages.
    fn skip_commit_broadcast(&mut self, skips: bool);
    /// Handles a message of another peer.
    fn step(&mut self, message: &[u8]) -> Result<(), ConsensusError>;
    /// Reports that the connection from a server was lost. If it was the leader, an election starts without the usual
    /// timeout.
    fn report_disconnected(&mut self, server: u64);
    /// Advances the logical clock by one tick.
    fn tick(&mut self);
    /// Returns messages that show the group that this peer works, although it is too busy for ticks and for messages of
    /// others, or waits for a sync. They promise nothing, so they may be sent at once.
    fn keep_alive(&self) -> Vec<RaftMessage>;
    /// Requests a read index, at a leader or a follower. `token` is returned in [`Ready::read_states`], and must be
    /// unique among all peers.
    fn read_index(&mut self, token: u64) -> ReadIndexOutcome;
    /// Transfers the leadership to another voter. Nothing can be proposed until that has succeeded or failed.
    fn transfer_leader(&mut self, server: u64);
    /// Returns whether this peer leads and is not transferring its leadership.
    fn can_propose(&self) -> bool;
    /// Proposes a change of the group's members.
    fn change_members(&mut self, changes: &[MemberChange]) -> Result<EntryId, ConsensusError>;
    /// Returns the next work for the caller, if any.
    fn ready(&mut self) -> Option<Ready>;
    /// Records that everything up to this `Ready` is synced.
    fn on_persist_ready(&mut self, ready: u64);
    /// Records that everything up to this index is applied.
    fn advance_apply_to(&mut self, index: u64);
    /// Returns the last entry that this peer will never send again: the log may be compacted up to it.
    fn compactable_to(&self) -> EntryId;
    /// Returns the last entry of this peer's log.
    fn last_entry(&self) -> EntryId;
    /// Returns the term and the vote of this peer.
    fn hard_state(&self) -> HardState;
    /// Returns whether this peer is the only member of its group.
    fn is_sole_voter(&self) -> bool;
    /// Returns the state of the group as known to this peer.
    fn status(&self) -> GroupStatus;
    /// Returns the server that leads, as known to this peer; 0 = none.
    fn leader_id(&self) -> u64;
    /// Returns whether this peer leads.
    fn is_leader(&self) -> bool;
    /// Returns the latest term this peer has seen. A leader that has applied an entry of this term has applied
    /// everything that was committed before.
    fn term(&self) -> u64;
}
