//! Confirms that a replica has applied every acknowledged write before it serves reads, searches and metadata. A leader
//! that is partitioned may not know yet that another one leads and has acknowledged more; a follower may lag. So a
//! leader asks its peers to confirm its leadership, once for all waiting requests, and a follower asks the leader.

use lh_machine::mutants::{self, Mutant};
use tokio::time::Instant;

use crate::ports::ShardMessage;
use crate::shard::{
    limits,
    replica_core::{ReplicaCore, applied_entry},
    replication::{
        consensus::{Consensus, ReadIndexOutcome},
        leaderless_requests::no_leader,
    },
};

/// Requests that wait for a read index.
#[derive(Default)]
pub struct ReadIndexQueue {
    /// Token of the latest read-index request.
    token: u64,
    /// Requests that arrived before it was sent, each with the time from which its timeout counts.
    waiting: Vec<(Instant, ShardMessage)>,
    /// Requests that arrived after it was sent. They need the next read-index request.
    next_round: Vec<(Instant, ShardMessage)>,
    /// The confirmed read index: `waiting` requests may be served once this index is applied. 0 lets them be served at
    /// once.
    confirmed_index: Option<u64>,
    /// The applied index at the latest tick.
    applied_index: u64,
}

impl ReadIndexQueue {
    /// Queues a message until this replica has applied everything that was acknowledged before the message arrived.
    /// Returns the message if it can be served at once, as in a group of one.
    pub fn push<C: Consensus>(&mut self, core: &mut ReplicaCore<C>, message: ShardMessage) -> Option<ShardMessage> {
        if !self.waiting.is_empty() {
            self.next_round.push((Instant::now(), message));
            return None;
        }
        if self.request(core) {
            return Some(message);
        }
        self.waiting.push((Instant::now(), message));
        if mutants::is_on(Mutant::ReadWithoutBarrier) {
            self.confirmed_index = Some(0);
        }
        None
    }

    /// Sends a new read-index request. Returns true if it is confirmed at once. Without a leader a later tick retries
    /// it.
    fn request<C: Consensus>(&mut self, core: &mut ReplicaCore<C>) -> bool {
        core.last_read_token = core.last_read_token.wrapping_add(1);
        self.token = core.last_read_token;
        core.parts.consensus.read_index(self.token) == ReadIndexOutcome::Confirmed
    }

    /// Records the read index that the leader has confirmed.
    pub fn confirm(&mut self, token: u64, index: u64) {
        if token == self.token && !self.waiting.is_empty() {
            self.confirmed_index = Some(index);
        }
    }

    /// Returns the requests that can be served now, and requests a read index for those that arrived later.
    pub fn take_ready<C: Consensus>(&mut self, core: &mut ReplicaCore<C>) -> Vec<ShardMessage> {
        if self.confirmed_index.is_none_or(|index| index > applied_entry(&core.parts.state).index) {
            return Vec::new();
        }
        self.restart_timeouts();
        let ready = std::mem::take(&mut self.waiting);
        self.start_next_round(core);
        ready.into_iter().map(|(_, message)| message).collect()
    }

    /// Restarts the timeouts of all requests. It is called on progress, so that a replica that is only busy rejects
    /// nothing.
    fn restart_timeouts(&mut self) {
        let now = Instant::now();
        for (since, _) in self.waiting.iter_mut().chain(&mut self.next_round) {
            *since = now;
        }
    }

    fn start_next_round<C: Consensus>(&mut self, core: &mut ReplicaCore<C>) {
        self.confirmed_index = None;
        self.waiting = std::mem::take(&mut self.next_round);
        if !self.waiting.is_empty() && self.request(core) {
            self.confirmed_index = Some(0);
        }
    }

    /// Repeats the read-index request, as messages get lost. The token stays the same, because a reply to an earlier
    /// attempt is as good. Rejects requests that have waited too long for the index, or for a replica that applies
    /// nothing because it was cut off or its disk hangs.
    pub fn retry<C: Consensus>(&mut self, core: &mut ReplicaCore<C>) {
        let applied_index = applied_entry(&core.parts.state).index;
        let has_applied = std::mem::replace(&mut self.applied_index, applied_index) != applied_index;
        let is_confirmed = self.confirmed_index.is_some();
        if is_confirmed && has_applied {
            self.restart_timeouts();
        }
        let has_leader = core.parts.consensus.leader_id() != 0;
        let timeout = if has_leader { limits::STALLED_READ_TIMEOUT } else { limits::LEADERLESS_TIMEOUT };
        for (_, message) in self.waiting.extract_if(.., |(since, _)| since.elapsed() >= timeout) {
            message.reject(no_leader());
        }
        if self.waiting.is_empty() {
            self.start_next_round(core);
        } else if !is_confirmed && core.parts.consensus.read_index(self.token) == ReadIndexOutcome::Confirmed {
            self.confirmed_index = Some(0);
        }
    }

    /// Removes and returns all requests.
    pub fn drain(&mut self) -> Vec<ShardMessage> {
        let Self { waiting, next_round, .. } = std::mem::take(self);
        waiting.into_iter().chain(next_round).map(|(_, message)| message).collect()
    }
}
