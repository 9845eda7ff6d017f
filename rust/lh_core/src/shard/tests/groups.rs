//! Tests groups of three replicas without clock, disk and network. The simulator tests groups with all three.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::shard::{
    log::{HardState, LogEntry},
    replication::{
        consensus::{CommittedEntry, Consensus, EntryId, EntryPayload, MemberChange, RaftMessage, ReadIndexOutcome},
        raft::{Raft, RaftConfig, heartbeat},
    },
};

const MEMBERS: [u64; 3] = [1, 2, 3];
/// Ticks in which a group elects a leader: some election timeouts.
const TICKS: usize = 100;
const UNLIMITED: usize = usize::MAX;

struct Group {
    peers: Vec<Raft>,
    /// Partitioned peers: all messages from and to them are lost.
    partitioned: BTreeSet<u64>,
    /// Applied batches by peer.
    applied: Vec<Vec<Vec<u8>>>,
    read_states: Vec<(u64, u64)>,
    /// Synced state by peer.
    logs: BTreeMap<u64, (HardState, Vec<LogEntry>)>,
}

fn initial_config(server: u64, log_cache_bytes: usize) -> RaftConfig {
    RaftConfig { server, initial_voters: MEMBERS.to_vec(), seed: server, log_cache_bytes, ..RaftConfig::default() }
}

/// Returns the configuration of a peer in a group that peer 1 has started alone.
fn joining_config(peer: u64, log_cache_bytes: usize) -> RaftConfig {
    RaftConfig { initial_voters: vec![1], ..initial_config(peer, log_cache_bytes) }
}

impl Group {
    fn new(log_cache_bytes: usize) -> Self {
        Self::from_configs(|peer| initial_config(peer, log_cache_bytes))
    }

    fn from_configs(initial_config: impl Fn(u64) -> RaftConfig) -> Self {
        let peers = MEMBERS.iter().map(|peer| Raft::new(initial_config(*peer)).unwrap()).collect();
        Self {
            peers,
            partitioned: BTreeSet::new(),
            applied: vec![Vec::new(); 3],
            read_states: Vec::new(),
            logs: BTreeMap::new(),
        }
    }

    /// Restarts the peer with a data copy of peer 1.
    fn copy(&mut self, peer: u64, log_cache_bytes: usize) {
        let status = self.peer(1).status();
        let last_entry = EntryId { index: status.last_index, term: status.term };
        let hard_state = HardState { term: status.term, vote: 0, commit: 0 };
        let config = RaftConfig {
            compacted_to: last_entry,
            applied_entry: last_entry,
            hard_state,
            ..joining_config(peer, log_cache_bytes)
        };
        *self.peer(peer) = Raft::new(config).unwrap();
    }

    fn propose(&mut self, batches: &[Vec<u8>]) {
        for batch in batches {
            let leader = self.leader();
            self.peer(leader).propose(batch.clone()).unwrap();
            self.process_all();
        }
    }

    fn peer(&mut self, number: u64) -> &mut Raft {
        &mut self.peers[number as usize - 1]
    }

    /// Syncs, sends and applies until nothing is left to do.
    fn process_all(&mut self) {
        let mut in_transit: VecDeque<(u64, RaftMessage)> = VecDeque::new();
        loop {
            for from in MEMBERS {
                while let Some(ready) = self.peer(from).ready() {
                    let (state, log) = self.logs.entry(from).or_default();
                    *state = ready.hard_state.unwrap_or(*state);
                    if let Some(first) = ready.entries.first() {
                        log.retain(|entry| entry.index < first.index);
                    }
                    log.extend(ready.entries);
                    self.peer(from).on_persist_ready(ready.number);
                    let messages = ready.messages.into_iter().chain(ready.persisted_messages);
                    in_transit.extend(messages.map(|message| (from, message)));
                    self.read_states.extend(ready.read_states);
                    for CommittedEntry { id, payload } in ready.committed_entries {
                        self.peer(from).advance_apply_to(id.index);
                        if let EntryPayload::Batch(batch) = payload {
                            self.applied[from as usize - 1].push(batch);
                        }
                    }
                }
            }
            let Some((from, message)) = in_transit.pop_front() else { return };
            if !self.partitioned.contains(&from) && !self.partitioned.contains(&message.to) {
                self.peer(message.to).step(&message.bytes).unwrap();
            }
        }
    }

    fn tick(&mut self) {
        self.peers.iter_mut().for_each(Raft::tick);
        self.process_all();
    }

    /// Returns the leader among the connected peers, and waits for an election if there is none.
    fn leader(&mut self) -> u64 {
        for _ in 0..TICKS {
            let partitioned = self.partitioned.clone();
            let is_connected_leader =
                |peer: &u64| !partitioned.contains(peer) && self.peers[*peer as usize - 1].is_leader();
            if let Some(leader) = MEMBERS.iter().copied().find(is_connected_leader) {
                return leader;
            }
            self.tick();
        }
        panic!("no leader was elected");
    }
}

/// I1: entries of a majority are committed by all peers. A leader without a majority commits nothing and steps down.
#[test]
fn a_majority_commits() {
    let mut group = Group::new(UNLIMITED);
    let leader = group.leader();
    group.peer(leader).propose(b"a".to_vec()).unwrap();
    group.process_all();
    assert_eq!(group.applied, vec![vec![b"a".to_vec()]; 3]);

    group.partitioned = MEMBERS.into_iter().filter(|peer| *peer != leader).collect();
    group.peer(leader).propose(b"b".to_vec()).unwrap();
    group.process_all();
    assert_eq!(group.applied[leader as usize - 1].len(), 1, "without a majority it commits nothing");
    (0..TICKS).for_each(|_| group.tick());
    assert!(!group.peer(leader).is_leader(), "it has lost its majority");
    assert!(group.peer(leader).propose(b"c".to_vec()).is_err());
}

/// An operator restored older data of one server: it reports that and stops.
#[test]
#[should_panic(expected = "its data directory is an older copy")]
fn a_peer_that_lacks_confirmed_entries_stops() {
    let mut group = Group::new(UNLIMITED);
    group.propose(&[b"a".to_vec()]);
    let leader = group.leader();
    let other = if leader == 1 { 2 } else { 1 };
    *group.peer(other) = Raft::new(initial_config(other, UNLIMITED)).unwrap();
    (0..TICKS).for_each(|_| group.tick());
}

/// A new leader is elected without the old one, whose proposal is lost. Once reconnected, it has the entries of the
/// others.
#[test]
fn a_former_leader_gets_the_entries_that_others_committed() {
    let mut group = Group::new(UNLIMITED);
    let old = group.leader();
    group.partitioned.insert(old);
    let lost_entry = group.peer(old).propose(b"lost".to_vec()).unwrap();
    let new = group.leader();
    assert_ne!(new, old);
    let committed_entry = group.peer(new).propose(b"kept".to_vec()).unwrap();
    group.process_all();
    assert!(committed_entry.term > lost_entry.term, "the id identifies one entry");
    group.partitioned.clear();
    (0..TICKS).for_each(|_| group.tick());
    assert_eq!(group.applied, vec![vec![b"kept".to_vec()]; 3]);
}

/// Followers that have lost the connection to their leader elect a new one after a few ticks. A follower that lost only
/// its own connection does not disturb the group.
#[test]
fn a_dead_leader_is_replaced_at_once() {
    let mut group = Group::new(UNLIMITED);
    let old = group.leader();
    let followers: Vec<u64> = MEMBERS.into_iter().filter(|peer| *peer != old).collect();
    group.peer(followers[0]).report_disconnected(old);
    (0..5).for_each(|_| group.tick());
    assert!(group.peer(old).is_leader(), "the followers still get its heartbeats");
    group.partitioned.insert(old);
    followers.iter().for_each(|peer| group.peer(*peer).report_disconnected(old));
    (0..5).for_each(|_| group.tick());
    assert!(followers.iter().any(|peer| group.peer(*peer).is_leader()));
}

/// Two followers that start an election at the same moment do not split the votes.
#[test]
fn candidates_do_not_block_each_other() {
    let mut group = Group::new(UNLIMITED);
    let old = group.leader();
    group.partitioned.insert(old);
    let followers: Vec<u64> = MEMBERS.into_iter().filter(|peer| *peer != old).collect();
    // The second one waits a tick longer, but has noticed the loss a tick earlier.
    group.peer(followers[1]).report_disconnected(old);
    group.peer(followers[1]).tick();
    group.peer(followers[0]).report_disconnected(old);
    group.tick();
    assert!(group.peer(followers[0]).is_leader());
}

/// A follower with a shorter log cannot win, so the one with the longer log is elected without another timeout.
#[test]
fn the_longest_log_wins_at_once() {
    let mut group = Group::new(UNLIMITED);
    let old = group.leader();
    let followers: Vec<u64> = MEMBERS.into_iter().filter(|peer| *peer != old).collect();
    group.partitioned.insert(followers[0]);
    group.propose(&[b"a".to_vec()]);
    group.partitioned = BTreeSet::from([old]);
    followers.iter().for_each(|follower| group.peer(*follower).report_disconnected(old));
    group.tick();
    assert!(group.peer(followers[1]).is_leader());
}

/// A follower that has just started, and has many entries to apply, lets the others campaign first.
#[test]
fn a_follower_with_a_long_backlog_campaigns_late() {
    let sends_requests = |entries: u64| {
        let entry = |index| LogEntry { term: 1, index, is_membership: false, data: vec![1] };
        let hard_state = HardState { term: 1, vote: 1, commit: entries };
        let entries = (1..=entries).map(entry).collect();
        let mut peer = Raft::new(RaftConfig { hard_state, entries, ..initial_config(2, UNLIMITED) }).unwrap();
        peer.step(&heartbeat(1, 2, 1)).unwrap();
        peer.report_disconnected(1);
        (0..4).for_each(|_| peer.tick());
        let mut has_sent_requests = false;
        while let Some(ready) = peer.ready() {
            has_sent_requests |= ready.messages.iter().chain(&ready.persisted_messages).any(|message| message.to == 3);
            peer.on_persist_ready(ready.number);
        }
        has_sent_requests
    };
    assert!(sends_requests(1));
    assert!(!sends_requests(1_000));
}

/// A vote must survive a crash, so it is sent after its sync.
#[test]
fn a_vote_waits_for_its_sync() {
    let mut voter = Raft::new(initial_config(2, UNLIMITED)).unwrap();
    let mut candidate = Raft::new(initial_config(1, UNLIMITED)).unwrap();
    let mut voted = false;
    candidate.campaign().unwrap();
    for _ in 0..4 {
        while let Some(ready) = candidate.ready() {
            candidate.on_persist_ready(ready.number);
            let mut messages = ready.messages.into_iter().chain(ready.persisted_messages);
            messages.by_ref().filter(|message| message.to == 2).for_each(|message| voter.step(&message.bytes).unwrap());
        }
        while let Some(ready) = voter.ready() {
            voted |= ready.hard_state.is_some_and(|state| state.vote == 1);
            assert!(ready.messages.is_empty(), "a follower sends nothing before the sync");
            voter.on_persist_ready(ready.number);
            ready.persisted_messages.iter().for_each(|message| candidate.step(&message.bytes).unwrap());
        }
    }
    assert!(voted && candidate.is_leader());
}

/// I6: a leader serves reads after the others have confirmed its leadership.
#[test]
fn a_read_waits_for_the_others() {
    let mut group = Group::new(UNLIMITED);
    let leader = group.leader();
    assert_eq!(group.peer(leader).read_index(7), ReadIndexOutcome::Pending);
    group.process_all();
    assert!(matches!(group.read_states[..], [(7, _)]), "{:?}", group.read_states);

    group.partitioned = MEMBERS.into_iter().filter(|peer| *peer != leader).collect();
    assert_eq!(group.peer(leader).read_index(8), ReadIndexOutcome::Pending);
    (0..TICKS).for_each(|_| group.tick());
    assert_eq!(group.read_states.len(), 1, "no peer has confirmed it");
    assert_eq!(group.peer(leader).read_index(9), ReadIndexOutcome::NoLeader);
}

/// Entries that a peer lacks are retained for it up to a limit, and the log is not compacted beyond them.
#[test]
fn entries_are_retained_for_a_peer_that_lacks_them() {
    for (log_cache_bytes, is_retained) in [(UNLIMITED, true), (100, false)] {
        let mut group = Group::new(log_cache_bytes);
        let leader = group.leader();
        let disconnected = MEMBERS.into_iter().find(|peer| *peer != leader).unwrap();
        group.process_all();
        group.partitioned.insert(disconnected);
        let batches: Vec<Vec<u8>> = (0..20).map(|number| vec![number; 10]).collect();
        for batch in &batches {
            group.peer(leader).propose(batch.clone()).unwrap();
            group.process_all();
        }
        assert_eq!(group.peer(leader).compactable_to().index < 3, is_retained);
        group.partitioned.clear();
        (0..TICKS).for_each(|_| group.tick());
        assert_eq!(group.applied[disconnected as usize - 1] == batches, is_retained);
    }
}

/// A crash can lose entries that other peers had reported as committed: the peer starts, and receives them again.
#[test]
fn a_commit_index_beyond_the_log_is_no_obstacle() {
    let entry = |index| LogEntry { term: 1, index, is_membership: false, data: vec![index as u8] };
    let hard_state = HardState { term: 1, vote: 1, commit: 9 };
    let mut raft =
        Raft::new(RaftConfig { hard_state, entries: vec![entry(1), entry(2)], ..initial_config(2, UNLIMITED) })
            .unwrap();
    let committed = raft.ready().unwrap().committed_entries;
    let ids: Vec<EntryId> = committed.iter().map(|entry| entry.id).collect();
    assert_eq!(ids, [EntryId { index: 1, term: 1 }, EntryId { index: 2, term: 1 }]);
}

/// A single server gets two peers, which become voters at the same moment. Then the first one is removed.
#[test]
fn a_group_grows_and_loses_its_first_member() {
    let mut group = Group::from_configs(|peer| joining_config(peer, UNLIMITED));
    assert!(!group.peer(2).is_sole_voter(), "its configuration does not contain it");
    assert!(group.peer(1).is_sole_voter());
    group.peer(1).campaign().unwrap();
    group.process_all();
    group.propose(&[b"alone".to_vec()]);
    [2, 3].into_iter().for_each(|peer| group.copy(peer, UNLIMITED));
    group.peer(1).change_members(&[MemberChange::AddLearner(2), MemberChange::AddLearner(3)]).unwrap();
    assert!(group.peer(1).change_members(&[MemberChange::AddVoter(2)]).is_err(), "one change at a time");
    (0..TICKS).for_each(|_| group.tick());
    group.propose(&[b"applied by all".to_vec()]);
    assert!(group.applied.iter().all(|applied| applied.last() == Some(&b"applied by all".to_vec())));
    let status = group.peer(1).status();
    assert_eq!((status.voters, status.learners), (vec![1], vec![2, 3]));
    assert!(
        status.progress.iter().all(|progress| progress.matched == status.last_index
            && progress.recent_active
            && !progress.needs_data_copy)
    );

    group.peer(1).change_members(&[MemberChange::AddVoter(2), MemberChange::AddVoter(3)]).unwrap();
    group.process_all();
    for peer in MEMBERS {
        let status = group.peer(peer).status();
        assert_eq!((status.voters, status.learners, status.is_changing), (MEMBERS.to_vec(), vec![], false), "{peer}");
    }
    group.partitioned.insert(1);
    group.propose(&[b"without the first".to_vec()]);
    let leader = group.leader();
    group.peer(leader).change_members(&[MemberChange::Remove(1)]).unwrap();
    group.process_all();
    assert_eq!(group.peer(leader).status().voters, [2, 3]);
}

/// A server whose group has grown is killed, and its store is from the time when it was the only member. Its log
/// contains the new members, so it does not elect itself; the others continue without it.
#[test]
fn a_former_sole_voter_does_not_elect_itself() {
    let mut group = Group::from_configs(|peer| joining_config(peer, UNLIMITED));
    group.peer(1).campaign().unwrap();
    group.process_all();
    [2, 3].into_iter().for_each(|peer| group.copy(peer, UNLIMITED));
    group.peer(1).change_members(&[MemberChange::AddLearner(2), MemberChange::AddLearner(3)]).unwrap();
    (0..TICKS).for_each(|_| group.tick());
    group.peer(1).change_members(&[MemberChange::AddVoter(2), MemberChange::AddVoter(3)]).unwrap();
    group.process_all();
    group.propose(&[b"by three".to_vec()]);
    let (hard_state, entries) = group.logs.remove(&1).unwrap();
    let restarted = Raft::new(RaftConfig { hard_state, entries, ..joining_config(1, UNLIMITED) }).unwrap();
    assert!(!restarted.is_sole_voter());
    *group.peer(1) = restarted;
    group.partitioned.insert(1);
    for _ in 0..TICKS {
        group.tick();
        assert!(!group.peer(1).is_leader());
    }
    assert_eq!(group.peer(1).status().voters, MEMBERS);
    assert_ne!(group.leader(), 1);
}

/// A peer that joins with a data copy does not need the entries that the leader has compacted since it was added.
/// Without one it lacks entries for good, and the leader reports that.
#[test]
fn a_data_copy_replaces_compacted_entries() {
    for has_copy in [true, false] {
        let mut group = Group::from_configs(|peer| joining_config(peer, 100));
        group.peer(1).campaign().unwrap();
        group.process_all();
        group.partitioned = [2, 3].into();
        group.peer(1).change_members(&[MemberChange::AddLearner(2)]).unwrap();
        group.process_all();
        group.propose(&(0..20).map(|number| vec![number; 10]).collect::<Vec<_>>());
        if has_copy {
            group.copy(2, 100);
        }
        group.propose(&[b"after the copy".to_vec()]);
        group.partitioned.clear();
        (0..TICKS).for_each(|_| group.tick());
        assert_eq!(group.applied[1].last() == Some(&b"after the copy".to_vec()), has_copy);
        let progress = &group.peer(1).status().progress[0];
        assert_eq!((progress.recent_active, progress.needs_data_copy), (true, !has_copy));
        assert_eq!(group.peer(2).status().needs_data_copy, !has_copy, "the peer knows it, too");
    }
}

/// Data that is copied to another cluster starts there with a single member; within the same cluster it keeps its
/// members.
#[test]
fn members_of_another_cluster_are_ignored() {
    let mut group = Group::from_configs(|peer| joining_config(peer, UNLIMITED));
    group.peer(1).campaign().unwrap();
    group.process_all();
    group.peer(1).change_members(&[MemberChange::AddVoter(2), MemberChange::AddVoter(3)]).unwrap();
    let mut members = Vec::new();
    while let Some(ready) = group.peer(1).ready() {
        group.peer(1).on_persist_ready(ready.number);
        for CommittedEntry { payload, .. } in ready.committed_entries {
            if let EntryPayload::Membership(stored) = payload {
                members = stored;
            }
        }
    }
    let restart_in =
        |cluster| Raft::new(RaftConfig { cluster, members: members.clone(), ..joining_config(1, UNLIMITED) }).unwrap();
    assert_eq!(restart_in([0; 16]).status().voters, MEMBERS);
    assert!(restart_in([1; 16]).is_sole_voter());
}

/// A peer can become leader while its own removal is being committed. It stops leading then, and the others continue.
#[test]
fn a_leader_that_is_removed_stops_leading() {
    let mut group = Group::new(UNLIMITED);
    group.propose(&[b"a".to_vec()]);
    let old = group.leader();
    let new = if old == 1 { 2 } else { 1 };
    group.peer(old).change_members(&[MemberChange::Remove(new)]).unwrap();
    // Only the new leader receives the change before the old one is disconnected.
    let ready = group.peer(old).ready().unwrap();
    for message in ready.messages.into_iter().filter(|message| message.to == new) {
        group.peer(new).step(&message.bytes).unwrap();
    }
    group.partitioned.insert(old);
    for _ in 0..TICKS {
        group.tick();
        let is_member = group.peer(new).status().voters.contains(&new);
        assert!(is_member || !group.peer(new).is_leader());
    }
    assert!(!group.peer(new).status().voters.contains(&new), "only it could send its removal to the others");
    group.partitioned.clear();
    assert_ne!(group.leader(), new);
    group.propose(&[b"b".to_vec()]);
}
