//! Tests a single replica of a group: leadership, commits, changes of members.
#![allow(clippy::unwrap_used)]

use super::*;

/// Persists and applies until nothing is left to do. Returns the committed and the synced entries.
fn process_all(raft: &mut Raft) -> (Vec<CommittedEntry>, Vec<LogEntry>) {
    let (mut committed, mut synced) = (Vec::new(), Vec::new());
    while let Some(ready) = raft.ready() {
        synced.extend(ready.entries);
        raft.on_persist_ready(ready.number);
        for entry in ready.committed_entries {
            raft.advance_apply_to(entry.id.index);
            committed.push(entry);
        }
    }
    (committed, synced)
}

fn sole_voter(settings: RaftConfig) -> Raft {
    let mut raft = Raft::new(RaftConfig { server: 1, ..settings }).unwrap();
    raft.campaign().unwrap();
    raft
}

/// The only voter of a group leads at once, without an election timeout, and commits what it has synced.
#[test]
fn a_group_of_one_leads_at_once() {
    let mut raft = sole_voter(RaftConfig::default());
    let (committed, _) = process_all(&mut raft);
    assert_eq!(committed, [CommittedEntry { id: EntryId { index: 1, term: 1 }, payload: EntryPayload::Blank }]);
    assert!(raft.is_leader());
    assert_eq!(raft.read_index(1), ReadIndexOutcome::Confirmed);
    let id = raft.propose(b"batch".to_vec()).unwrap();
    let ready = raft.ready().unwrap();
    assert!(ready.committed_entries.is_empty(), "I1: nothing is committed before its sync");
    assert!(raft.ready().is_none());
    raft.on_persist_ready(ready.number);
    let (committed, _) = process_all(&mut raft);
    assert_eq!(committed, [CommittedEntry { id, payload: EntryPayload::Batch(b"batch".to_vec()) }]);
}

/// Before the first entry of its term is committed, a leader serves no reads (I6).
#[test]
fn no_read_before_the_first_entry_is_committed() {
    let mut raft = sole_voter(RaftConfig::default());
    assert_eq!(raft.read_index(1), ReadIndexOutcome::NoLeader);
}

/// After a restart the entries that the store lacks are committed first, in order, then the new leader's own (I16,
/// I19).
#[test]
fn a_restart_commits_the_rest_of_the_log() {
    let mut raft = sole_voter(RaftConfig::default());
    process_all(&mut raft);
    let mut log = Vec::new();
    for data in [b"a", b"b", b"c"] {
        raft.propose(data.to_vec()).unwrap();
        log.extend(process_all(&mut raft).1);
    }
    let hard_state = HardState { term: 1, vote: 1, commit: 0 };
    let applied = EntryId { index: 2, term: 1 };
    let entries = log.into_iter().filter(|entry| entry.index > 2).collect();
    let mut raft = sole_voter(RaftConfig { hard_state, applied_entry: applied, entries, ..RaftConfig::default() });
    let (committed, _) = process_all(&mut raft);
    let contents: Vec<_> = committed.iter().map(|entry| (entry.id.index, entry.payload.clone())).collect();
    assert_eq!(
        contents,
        [(3, EntryPayload::Batch(b"b".to_vec())), (4, EntryPayload::Batch(b"c".to_vec())), (5, EntryPayload::Blank)]
    );
    assert_eq!(committed[2].id.term, 2);
}

/// I20: a restarted peer uses the latest membership that it knew.
#[test]
fn a_committed_change_of_members_is_known_after_a_restart() {
    let mut raft = sole_voter(RaftConfig::default());
    process_all(&mut raft);
    let id = raft.change_members(&[MemberChange::AddLearner(2)]).unwrap();
    let mut synced = HardState::default();
    while let Some(ready) = raft.ready() {
        synced = ready.hard_state.unwrap_or(synced);
        raft.on_persist_ready(ready.number);
        ready.committed_entries.iter().for_each(|entry| raft.advance_apply_to(entry.id.index));
    }
    assert_eq!(synced.commit, id.index);
}

/// I20: a peer that lacks compacted entries is probed again. The library would wait for ever if its reply is not
/// new.
#[test]
fn a_peer_that_lacks_entries_is_probed_again() {
    let mut raft = sole_voter(RaftConfig::default());
    process_all(&mut raft);
    raft.change_members(&[MemberChange::AddLearner(2)]).unwrap();
    process_all(&mut raft);
    let last = raft.last().index;
    let learner = raft.node.raft.mut_prs().get_mut(2).unwrap();
    learner.become_snapshot(last);
    learner.next_idx = last + 1;
    (0..ELECTION_TICKS).for_each(|_| raft.tick());
    assert_eq!(raft.node.raft.prs().get(2).unwrap().state, ProgressState::Probe);
}

/// The membership is encoded opaquely, and a restarted peer can decode it.
#[test]
fn a_change_of_members_is_committed_with_the_new_state() {
    let mut raft = sole_voter(RaftConfig::default());
    process_all(&mut raft);
    raft.change_members(&[MemberChange::AddLearner(2)]).unwrap();
    let (committed, synced) = process_all(&mut raft);
    assert!(synced[0].is_membership);
    let EntryPayload::Membership(members) = &committed[0].payload else { panic!("{committed:?}") };
    let applied = committed[0].id;
    let settings =
        RaftConfig { members: members.clone(), applied_entry: applied, compacted_to: applied, ..RaftConfig::default() };
    let mut raft = sole_voter(settings);
    process_all(&mut raft);
    assert!(raft.is_leader());
}

/// A read costs messages to the voters only, whether the leader or a learner asks; regular heartbeats reach all.
#[test]
fn learners_do_not_confirm_reads() {
    let mut raft = sole_voter(RaftConfig::default());
    process_all(&mut raft);
    for change in [MemberChange::AddLearner(3), MemberChange::AddVoter(2)] {
        raft.change_members(&[change]).unwrap();
        process_all(&mut raft);
    }
    let receivers = |raft: &mut Raft| {
        let heartbeats = raft.node.raft.msgs.drain(..).filter(|it| it.msg_type == MessageType::MsgHeartbeat as i32);
        heartbeats.map(|message| message.to).collect::<BTreeSet<u64>>()
    };
    assert_eq!(raft.read_index(1), ReadIndexOutcome::Pending);
    assert_eq!(receivers(&mut raft), [2].into());
    let entries = vec![Entry { data: b"token".to_vec(), ..Entry::default() }];
    let read = Message { msg_type: MessageType::MsgReadIndex as i32, from: 3, to: 1, entries, ..Message::default() };
    raft.step(&read.encode_to_vec()).unwrap();
    assert_eq!(receivers(&mut raft), [2].into());
    (0..HEARTBEAT_TICKS).for_each(|_| raft.tick());
    assert_eq!(receivers(&mut raft), [2, 3].into());
}
