//! Implements [`Consensus`] with TiKV's raft-rs. Only this file, its storage, [`super::raft_storage`], and
//! [`super::divergence`] use its types.
//!
//! raft-rs is called "the library" below. A *pre-vote* asks the other peers whether they would vote, before a peer
//! raises its term. The library's snapshots carry no data here: they tell a peer that it needs a *data copy*, the files
//! of another server.
//!
//! A *peer* here is a replica, as in Raft. Its id is the number of its server, unless it was added with
//! [`MemberChange::AddReplica`]: such a replica has a higher id than the server's former replicas ([`super::peer_id`]).
//!
//! The replica feeds this type with `step` (a message), `tick` and `propose`, and collects the results with `ready`:
//! messages to send, records to sync and committed entries. It reports back with `on_persist_ready` after a sync, and
//! with `advance_apply_to` after it has applied an entry. As in the library, a leader or vote of 0 means none.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use lh_machine::mutants::{self, Mutant};
use raft::{
    Config, Progress, ProgressState, RawNode, StateRole,
    eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType, Message, MessageType},
};
use raft_prost::Message as _;
use slog::{Discard, Logger, o};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::ports::{FailureKind, GroupStatus, PeerProgress, ServerFailure};
use crate::shard::{
    limits,
    log::{ClusterId, HardState, LogEntry},
    replication::{
        consensus::{
            CommittedEntry, Consensus, ConsensusError, EntryId, EntryPayload, MemberChange, RaftMessage,
            ReadIndexOutcome, Ready,
        },
        divergence::{Conflict, confirms_unknown_entries, find_conflict, lost_writes, with_fingerprint},
        peer_id::{new_peer, server_of},
        raft_storage::RaftStorage,
    },
};

/// Ticks without a leader after which a peer may start an election; it does so within as many more.
const ELECTION_TICKS: usize = 10;

/// Ticks between heartbeats.
pub const HEARTBEAT_TICKS: usize = 2;

/// Ticks between the election attempts of two followers after the leader was lost.
const CAMPAIGN_STAGGER_TICKS: usize = 1;

/// Ticks after which a report of missing entries expires. The leader repeats it once in [`ELECTION_TICKS`].
const DATA_COPY_NEEDED_TTL_TICKS: usize = 3 * ELECTION_TICKS;

/// Entries that a busy follower applies in a tick if it must fetch their records.
const ENTRIES_PER_TICK: usize = 100;

/// Initial state of a replica in its group.
#[derive(Clone, Debug, Default)]
pub struct RaftConfig {
    /// Number of this server; not 0. The members contain the id of its replica.
    pub server: u64,
    /// Identity of the cluster. Members that were stored by another cluster, whose data was copied, are ignored.
    pub cluster: ClusterId,
    /// Members as stored with the applied index; empty = a new group of [`RaftConfig::initial_voters`].
    pub members: Vec<u8>,
    /// Voters of a new group, the same list for all of them; empty = this peer only.
    pub initial_voters: Vec<u64>,
    /// Seed of the election timeouts; different for each peer.
    pub seed: u64,
    /// Bytes of applied entries that are cached for peers that lack them.
    pub log_cache_bytes: usize,
    /// Last entry that the log was compacted up to.
    pub compacted_to: EntryId,
    /// Last entry that the store has applied.
    pub applied_entry: EntryId,
    /// Last hard state of the log.
    pub hard_state: HardState,
    /// Entries of the log after `compacted_to`, contiguous. A sole voter needs only those after `applied_entry`.
    pub entries: Vec<LogEntry>,
}

/// One replica of a Raft group.
pub struct Raft {
    node: RawNode<RaftStorage>,
    /// Term and vote of the latest hard state to persist. Only their changes must be synced; the commit index may lag.
    persisted_vote: (u64, u64),
    seed: u64,
    log_cache_bytes: usize,
    cluster: ClusterId,
    /// Index of the last membership change that was known to be committed when this peer started.
    membership_index: u64,
    ticks: usize,
    /// Tick of the latest message of each peer.
    last_active: BTreeMap<u64, usize>,
    /// Tick at which a leader last reported that it has compacted entries which this peer needs. New entries clear it.
    data_copy_needed_tick: Option<usize>,
    /// The group has replaced this replica by a new member on the same server, which needs a new copy of the store.
    is_superseded: bool,
}

impl Raft {
    /// Creates a replica from its store and its log.
    pub fn new(settings: RaftConfig) -> Result<Self, ConsensusError> {
        let members = match settings.members.strip_prefix(&settings.cluster) {
            None if settings.initial_voters.is_empty() => {
                ConfState { voters: vec![settings.server], ..ConfState::default() }
            }
            None => ConfState { voters: settings.initial_voters, ..ConfState::default() },
            Some(bytes) => {
                ConfState::decode(bytes).map_err(|error| ConsensusError::Refused(format!("stored members: {error}")))?
            }
        };
        let peer = peer_on(&members, settings.server).unwrap_or(settings.server);
        let config = Config {
            id: peer,
            applied: settings.applied_entry.index,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            check_quorum: true,
            pre_vote: true,
            max_size_per_msg: limits::PEER_MESSAGE_BYTES,
            max_inflight_msgs: limits::PEER_MESSAGES_IN_FLIGHT,
            max_committed_size_per_ready: limits::APPLY_BYTES,
            ..Config::default()
        };
        let hard_state = settings.hard_state;
        let is_sole_voter = members.voters == [peer] && members.learners.is_empty();
        // No other peer can ask a sole voter for applied entries, so they count as compacted.
        let compacted_to = if is_sole_voter { settings.applied_entry } else { settings.compacted_to };
        let committed = |entry: &&LogEntry| entry.is_membership && entry.index <= hard_state.commit;
        let membership_index =
            settings.entries.iter().filter(committed).map(|entry| entry.index).max().unwrap_or_default();
        let entries = settings.entries.into_iter().map(to_raft_entry).collect();
        let storage = RaftStorage::new(members, hard_state, settings.applied_entry, compacted_to, entries);
        let node = RawNode::new(&config, storage, &Logger::root(Discard, o!())).map_err(consensus_error)?;
        let mut raft = Self {
            node,
            persisted_vote: (hard_state.term, hard_state.vote),
            seed: settings.seed,
            log_cache_bytes: settings.log_cache_bytes,
            cluster: settings.cluster,
            membership_index,
            ticks: 0,
            last_active: BTreeMap::new(),
            data_copy_needed_tick: None,
            is_superseded: false,
        };
        raft.randomize_election_timeout();
        Ok(raft)
    }

    /// Sets the election timeout, which is the library's only random number, from the seed, so that simulations are
    /// reproducible. The timeout differs in each term, so that peers do not block each other's election twice.
    fn randomize_election_timeout(&mut self) {
        let random = xxh3_64_with_seed(&self.node.raft.term.to_le_bytes(), self.seed);
        self.node.raft.set_randomized_election_timeout(ELECTION_TICKS + random as usize % ELECTION_TICKS);
    }

    /// Returns the index up to which all other peers have the log, as far as this one knows.
    fn replicated_to_all(&self) -> u64 {
        let (raft, own_id) = (&self.node.raft, self.node.raft.id);
        let matched = raft.prs().iter().filter(|(peer, _)| **peer != own_id).map(|(_, progress)| progress.matched);
        // Without other peers all entries count as replicated. Only a leader knows the progress of its peers.
        let lowest = matched.min().unwrap_or(u64::MAX);
        if raft.state == StateRole::Leader || lowest == u64::MAX { lowest } else { 0 }
    }

    /// Probes peers whose next entry is compacted. They may have it by now, from a data copy or from another leader.
    /// The library resumes sending to such a peer only after a reply that confirms new entries, which may never come.
    fn probe_lagging_peers(&mut self) {
        let raft = &mut self.node.raft;
        let own_id = raft.id;
        let last = raft.raft_log.last_index();
        let first = raft.raft_log.first_index();
        for (peer, progress) in raft.mut_prs().iter_mut() {
            let is_awaited = progress.state == ProgressState::Snapshot;
            if *peer != own_id && (is_awaited || progress.next_idx < first) {
                progress.become_probe();
                progress.next_idx = last + 1;
            }
        }
    }

    /// Returns whether the sender of a pre-vote request should rather vote for this peer: there is no leader, and this
    /// peer has a longer log, or an equally long one and has requested pre-votes as well. If each granted the other's
    /// request, both would become candidates, neither would win, and the next attempt would come only after an election
    /// timeout.
    fn has_priority_over(&self, message: &Message) -> bool {
        let raft = &self.node.raft;
        let is_pre_vote_request =
            message.msg_type == MessageType::MsgRequestPreVote as i32 && message.term == raft.term + 1;
        let may_lead = matches!(raft.state, StateRole::Follower | StateRole::PreCandidate) && raft.promotable();
        if !is_pre_vote_request || !may_lead || raft.leader_id != 0 {
            return false;
        }
        let own_log_end = (raft.raft_log.last_term(), raft.raft_log.last_index());
        let is_first = raft.state == StateRole::PreCandidate && raft.id < message.from;
        match own_log_end.cmp(&(message.log_term, message.index)) {
            Ordering::Greater => true,
            Ordering::Equal => is_first,
            Ordering::Less => false,
        }
    }

    /// Returns whether this peer is a candidate, and the sender has voted for it but is still writing that vote to its
    /// disk (see `keep_alive`). The candidate then waits for the vote instead of starting another election.
    fn announces_vote(&self, message: &Message) -> bool {
        let raft = &self.node.raft;
        raft.state == StateRole::Candidate
            && message.msg_type == MessageType::MsgHeartbeatResponse as i32
            && message.term == raft.term
            && !raft.prs().votes().contains_key(&message.from)
    }

    /// Drops the heartbeats to learners that a read has added behind the first `queued` messages. Only voters confirm a
    /// read, and the metadata group has nearly all servers as learners.
    fn drop_heartbeats_to_learners(&mut self, queued: usize) {
        let raft = &mut self.node.raft;
        let mut added = raft.msgs.split_off(queued);
        let learners = raft.prs().conf().learners();
        added.retain(|message| message.msg_type != MessageType::MsgHeartbeat as i32 || !learners.contains(&message.to));
        raft.msgs.append(&mut added);
    }

    /// Returns the id of the member on this server. A server without one is represented by its number.
    fn peer_on(&self, server: u64) -> u64 {
        peer_on(&self.node.raft.prs().conf().to_conf_state(), server).unwrap_or(server)
    }

    fn to_conf_change(&self, change: &MemberChange) -> ConfChangeSingle {
        let (kind, peer) = match *change {
            MemberChange::AddVoter(server) => (ConfChangeType::AddNode, self.peer_on(server)),
            MemberChange::AddLearner(server) => (ConfChangeType::AddLearnerNode, self.peer_on(server)),
            MemberChange::AddReplica(server) => {
                (ConfChangeType::AddLearnerNode, new_peer(server, self.node.raft.raft_log.last_index()))
            }
            MemberChange::Remove(server) => (ConfChangeType::RemoveNode, self.peer_on(server)),
        };
        ConfChangeSingle { change_type: kind as i32, node_id: peer }
    }

    fn last(&self) -> EntryId {
        EntryId { index: self.node.raft.raft_log.last_index(), term: self.node.raft.term }
    }

    fn decode_committed_entry(&mut self, entry: Entry) -> Result<CommittedEntry, ConsensusError> {
        let id = EntryId { index: entry.index, term: entry.term };
        let payload = match EntryType::from_i32(entry.entry_type) {
            Some(EntryType::EntryConfChangeV2) => {
                let change = ConfChangeV2::decode(entry.data.as_slice())
                    .map_err(|error| ConsensusError::Refused(error.to_string()))?;
                let members = self.node.apply_conf_change(&change).map_err(consensus_error)?;
                // This peer may have become the leader while its own removal was being committed. The library would let
                // it continue, and panic at the next reply of a member.
                let raft = &mut self.node.raft;
                if raft.state == StateRole::Leader && raft.prs().get(raft.id).is_none() {
                    raft.become_follower(raft.term, 0);
                }
                EntryPayload::Membership([&self.cluster[..], &members.encode_to_vec()].concat())
            }
            _ if entry.data.is_empty() => EntryPayload::Blank,
            _ => EntryPayload::Batch(entry.data),
        };
        Ok(CommittedEntry { id, payload })
    }
}

impl Consensus for Raft {
    fn campaign(&mut self) -> Result<(), ConsensusError> {
        let result = self.node.campaign().map_err(consensus_error);
        self.randomize_election_timeout();
        result
    }

    fn propose(&mut self, payload: Vec<u8>) -> Result<EntryId, ConsensusError> {
        // A follower would forward the proposal to the leader, and the returned id would be that of another entry.
        if !self.is_leader() {
            return Err(ConsensusError::Refused("this server does not lead the shard".to_owned()));
        }
        self.node.propose(Vec::new(), payload).map_err(consensus_error)?;
        Ok(self.last())
    }

    fn skip_commit_broadcast(&mut self, skips: bool) {
        self.node.skip_bcast_commit(skips);
    }

    fn step(&mut self, message: &[u8]) -> Result<(), ConsensusError> {
        let message = Message::decode(message).map_err(|error| ConsensusError::Refused(error.to_string()))?;
        let log = &self.node.raft.raft_log;
        match find_conflict(log, &message) {
            Some(Conflict { is_committed: true }) => return Err(lost_writes(log, message.from)),
            // The conflict is not committed yet. The message is ignored, so the leader repeats it.
            Some(_) => return Ok(()),
            None if self.is_leader() && confirms_unknown_entries(log, self.term(), &message) => return Ok(()),
            None => {}
        }
        if message.to != self.node.raft.id {
            // A lower id is that of a former replica on this server. A higher id is that of this replica's successor.
            self.is_superseded |= message.to > self.node.raft.id;
            return Ok(());
        }
        self.last_active.insert(message.from, self.ticks);
        if message.msg_type == MessageType::MsgSnapshot as i32 {
            self.data_copy_needed_tick = Some(self.ticks);
        }
        if self.has_priority_over(&message) {
            return self.campaign();
        }
        if self.announces_vote(&message) {
            self.node.raft.election_elapsed = 0;
        }
        // A heartbeat never commits more than this peer has confirmed. The library would panic here.
        let last = self.node.raft.raft_log.last_index();
        let is_heartbeat = message.msg_type == MessageType::MsgHeartbeat as i32 && message.term >= self.term();
        if is_heartbeat && message.commit > last {
            let text = format!(
                "the log ends at entry {last}, but this server has confirmed entry {} to the others: its data \
                 directory is an older copy or has lost files",
                message.commit
            );
            return Err(ConsensusError::Fatal(ServerFailure::new(FailureKind::OlderCopy, text)));
        }
        let (is_read, queued) = (message.msg_type == MessageType::MsgReadIndex as i32, self.node.raft.msgs.len());
        let result = self.node.step(message);
        if is_read {
            self.drop_heartbeats_to_learners(queued);
        }
        self.randomize_election_timeout();
        match result {
            // A reply of a removed peer, or a proposal that was dropped: neither has an effect.
            Ok(()) | Err(raft::Error::StepPeerNotFound | raft::Error::ProposalDropped) => Ok(()),
            Err(error) => Err(consensus_error(error)),
        }
    }

    fn report_disconnected(&mut self, server: u64) {
        let raft = &mut self.node.raft;
        let leader = raft.leader_id;
        if raft.state != StateRole::Follower || leader == 0 || server_of(leader) != server {
            return;
        }
        // If the server still leads, its next heartbeat says so, and the others do not elect a new leader meanwhile.
        raft.leader_id = 0;
        let voters = raft.prs().conf().to_conf_state().voters;
        let candidates_before = voters.iter().filter(|voter| **voter != leader && **voter < raft.id).count();
        // A new leader serves nothing until it has applied its log, so a peer with many unapplied entries waits longer.
        let backlog = (raft.raft_log.last_index() - raft.raft_log.applied) as usize;
        let ticks = 1 + candidates_before * CAMPAIGN_STAGGER_TICKS + (backlog / ENTRIES_PER_TICK).min(ELECTION_TICKS);
        // The election timer is advanced so that it expires in `ticks`. Peers with lower ids campaign first.
        raft.election_elapsed = raft.randomized_election_timeout().saturating_sub(ticks);
    }

    fn tick(&mut self) {
        self.node.tick();
        self.randomize_election_timeout();
        self.ticks += 1;
        if self.ticks.is_multiple_of(ELECTION_TICKS) && self.is_leader() {
            self.probe_lagging_peers();
        }
    }

    fn keep_alive(&self) -> Vec<RaftMessage> {
        // A peer that is busy, or waits for its disk, sends these messages so that the group does not take it for dead.
        // Without a commit index and a context, these messages commit no entry and confirm no read. None is a vote.
        let raft = &self.node.raft;
        let message = |kind: MessageType, to| {
            encode_message(&Message { msg_type: kind as i32, from: raft.id, to, term: raft.term, ..Message::default() })
        };
        // Without a leader, a peer addresses the candidate that it has voted for. A follower addresses its leader, and
        // a leader addresses all other peers.
        match raft.leader_id {
            0 if raft.vote == 0 || raft.vote == raft.id => Vec::new(),
            0 => vec![message(MessageType::MsgHeartbeatResponse, raft.vote)],
            leader if leader != raft.id => vec![message(MessageType::MsgHeartbeatResponse, leader)],
            _ => {
                let others = raft.prs().iter().map(|(peer, _)| *peer).filter(|peer| *peer != raft.id);
                others.map(|peer| message(MessageType::MsgHeartbeat, peer)).collect()
            }
        }
    }

    fn read_index(&mut self, token: u64) -> ReadIndexOutcome {
        let lacks_commit_index = self.is_leader() && !self.node.raft.commit_to_current_term();
        if lacks_commit_index || self.leader_id() == 0 {
            return ReadIndexOutcome::NoLeader;
        }
        if self.is_leader() && self.is_sole_voter() {
            return ReadIndexOutcome::Confirmed;
        }
        let queued = self.node.raft.msgs.len();
        self.node.read_index(token.to_le_bytes().to_vec());
        self.drop_heartbeats_to_learners(queued);
        ReadIndexOutcome::Pending
    }

    fn transfer_leader(&mut self, server: u64) {
        self.node.transfer_leader(self.peer_on(server));
    }

    fn can_propose(&self) -> bool {
        let raft = &self.node.raft;
        self.is_leader() && raft.lead_transferee.is_none() && raft.prs().get(raft.id).is_some()
    }

    fn change_members(&mut self, changes: &[MemberChange]) -> Result<EntryId, ConsensusError> {
        // The library would replace the change by an empty entry, which marks a new leader.
        if self.status().is_changing {
            return Err(ConsensusError::Refused("another change of the shard's members is in progress".to_owned()));
        }
        if !self.is_leader() {
            return Err(ConsensusError::Refused("this server does not lead the shard".to_owned()));
        }
        let changes = changes.iter().map(|change| self.to_conf_change(change)).collect();
        let change = ConfChangeV2 { changes, ..ConfChangeV2::default() };
        self.node.propose_conf_change(Vec::new(), change).map_err(consensus_error)?;
        Ok(self.last())
    }

    fn ready(&mut self) -> Option<Ready> {
        if !self.node.has_ready() {
            return None;
        }
        let mut ready = self.node.ready();
        let mut out = Ready { number: ready.number(), ..Ready::default() };
        let encode = |message| encode_message(&with_fingerprint(self.node.store(), message));
        out.messages = ready.take_messages().into_iter().map(encode).collect();
        out.persisted_messages = ready.take_persisted_messages().iter().map(encode_message).collect();
        let entries = ready.take_entries();
        if let Some(state) = ready.hs() {
            let state = HardState { term: state.term, vote: state.vote, commit: state.commit };
            self.node.mut_store().set_hard_state(state);
        }
        // After a restart a peer uses the membership of its store until it knows that a later one is committed. It must
        // never be two changes behind: a majority of the old members could decide beside one of the new members. So the
        // hard state is synced with each change, and all earlier changes are known by then. It is synced again when the
        // change is committed: a peer that counts a removed one as a member could wait for its vote for ever.
        let state = self.node.store().hard_state();
        let mut changes = entries.iter().chain(ready.committed_entries());
        let changes_members = changes.any(|entry| entry.entry_type != EntryType::EntryNormal as i32);
        if self.persisted_vote != (state.term, state.vote) || changes_members {
            self.persisted_vote = (state.term, state.vote);
            out.hard_state = Some(state);
        }
        out.entries = entries.iter().map(to_log_entry).collect();
        self.data_copy_needed_tick = self.data_copy_needed_tick.filter(|_| entries.is_empty());
        self.node.mut_store().append(entries);
        for state in ready.take_read_states() {
            if let Ok(token) = state.request_ctx.as_slice().try_into() {
                out.read_states.push((u64::from_le_bytes(token), state.index));
            }
        }
        let committed = ready.take_committed_entries();
        self.node.advance_append_async(ready);
        for entry in committed {
            // A committed change that cannot be decoded or applied is a bug, and the group would diverge over it.
            out.committed_entries.push(self.decode_committed_entry(entry).expect("committed entries are readable"));
        }
        Some(out)
    }

    fn on_persist_ready(&mut self, ready: u64) {
        self.node.on_persist_ready(ready);
        if mutants::is_on(Mutant::CommitWithoutQuorum) && self.is_leader() {
            let persisted = self.node.raft.raft_log.persisted;
            self.node.raft.raft_log.commit_to(persisted);
        }
    }

    fn advance_apply_to(&mut self, index: u64) {
        self.node.advance_apply_to(index);
        let replicated_to_all = self.replicated_to_all();
        let log_cache_bytes = self.log_cache_bytes;
        self.node.mut_store().compact(index, replicated_to_all, log_cache_bytes);
    }

    fn compactable_to(&self) -> EntryId {
        self.node.store().compacted_to()
    }

    fn last_entry(&self) -> EntryId {
        let log = &self.node.raft.raft_log;
        EntryId { index: log.last_index(), term: log.last_term() }
    }

    fn hard_state(&self) -> HardState {
        self.node.store().hard_state()
    }

    fn is_sole_voter(&self) -> bool {
        let raft = &self.node.raft;
        // False for a learner beside a single voter, and for a peer whose log has membership changes it has not
        // applied.
        raft.promotable() && raft.prs().is_singleton() && raft.raft_log.applied >= self.membership_index
    }

    fn status(&self) -> GroupStatus {
        let (raft, own_id) = (&self.node.raft, self.node.raft.id);
        let members = raft.prs().conf().to_conf_state();
        let is_joint = !members.voters_outgoing.is_empty();
        let first = raft.raft_log.first_index();
        let peer_progress = |(peer, progress): (&u64, &Progress)| PeerProgress {
            id: server_of(*peer),
            matched: progress.matched,
            recent_active: self.last_active.get(peer).is_some_and(|tick| self.ticks - tick < ELECTION_TICKS),
            needs_data_copy: progress.next_idx < first,
        };
        let progress = raft.prs().iter().filter(|(peer, _)| self.is_leader() && **peer != own_id).map(peer_progress);
        let sorted =
            |peers: Vec<u64>| peers.into_iter().map(server_of).collect::<BTreeSet<u64>>().into_iter().collect();
        let mut progress: Vec<PeerProgress> = progress.collect();
        progress.sort_unstable_by_key(|peer_progress| peer_progress.id);
        GroupStatus {
            leader: self.leader_id(),
            term: raft.term,
            voters: sorted([members.voters, members.voters_outgoing].concat()),
            learners: sorted([members.learners, members.learners_next].concat()),
            is_changing: is_joint || raft.has_pending_conf(),
            applied_index: raft.raft_log.applied,
            last_index: raft.raft_log.last_index(),
            progress,
            needs_data_copy: self.is_superseded
                || self.data_copy_needed_tick.is_some_and(|tick| self.ticks - tick < DATA_COPY_NEEDED_TTL_TICKS),
        }
    }

    fn leader_id(&self) -> u64 {
        server_of(self.node.raft.leader_id)
    }

    fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    fn term(&self) -> u64 {
        self.node.raft.term
    }
}

fn consensus_error(error: raft::Error) -> ConsensusError {
    ConsensusError::Refused(error.to_string())
}

fn to_raft_entry(entry: LogEntry) -> Entry {
    let kind = if entry.is_membership { EntryType::EntryConfChangeV2 } else { EntryType::EntryNormal };
    Entry { entry_type: kind as i32, term: entry.term, index: entry.index, data: entry.data, ..Entry::default() }
}

fn to_log_entry(entry: &Entry) -> LogEntry {
    let is_membership = entry.entry_type != EntryType::EntryNormal as i32;
    LogEntry { term: entry.term, index: entry.index, is_membership, data: entry.data.clone() }
}

fn encode_message(message: &Message) -> RaftMessage {
    RaftMessage { to: server_of(message.to), bytes: message.encode_to_vec() }
}

/// Returns the id of the member on this server, if there is one.
fn peer_on(members: &ConfState, server: u64) -> Option<u64> {
    let ConfState { voters, learners, voters_outgoing, learners_next, .. } = members;
    let mut peers = voters.iter().chain(learners).chain(voters_outgoing).chain(learners_next);
    peers.find(|peer| server_of(**peer) == server).copied()
}

/// Encodes a heartbeat of the leader of this term.
#[cfg(test)]
pub fn heartbeat(from: u64, to: u64, term: u64) -> Vec<u8> {
    let kind = MessageType::MsgHeartbeat as i32;
    Message { msg_type: kind, from, to, term, ..Message::default() }.encode_to_vec()
}

#[cfg(test)]
#[path = "../tests/raft.rs"]
mod tests;
