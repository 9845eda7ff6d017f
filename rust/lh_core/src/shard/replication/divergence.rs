//! Detects that a group has lost committed entries which this peer still has: a majority with an older disk has elected
//! a leader without them. raft-rs assumes that committed entries are equal on all peers, and would confirm the leader's
//! entries without comparing them.
//!
//! Such a majority may even use a term a second time, so entries with the same index and term are compared as well.

use std::cmp::Ordering;

use raft::{
    RaftLog,
    eraftpb::{Message, MessageType},
};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    compatibility::stamp_of,
    consensus::{ConsensusError, EntryId},
    peer_id::server_of,
    raft_storage::RaftStorage,
};
use crate::ports::{FailureKind, ServerFailure};

/// Low bits of a term, which elections count up. `lh cluster recover-shards` raises the high bits (decision 049).
const ELECTION_BITS: u32 = 21;

/// Bytes at the start of a batch that include its stamp, which has a time and a random number.
const STAMP_BYTES: usize = 64;

/// An entry of a leader that cannot be in one log with the entries of this peer.
pub struct Conflict {
    /// Whether the leader has committed it, which proves the loss. Otherwise that leader may just be a deposed one.
    pub is_committed: bool,
}

/// Adds the fingerprint of the preceding entry to an append. It goes into the field `context`, which raft-rs and
/// earlier releases ignore in an append.
pub fn with_fingerprint(storage: &RaftStorage, mut message: Message) -> Message {
    if message.msg_type == MessageType::MsgAppend as i32
        && let Some(payload) = storage.payload(EntryId { index: message.index, term: message.log_term })
    {
        message.context = fingerprint(payload).to_vec();
    }
    message
}

fn fingerprint(payload: &[u8]) -> [u8; 8] {
    xxh3_64(&payload[..payload.len().min(STAMP_BYTES)]).to_le_bytes()
}

/// Returns whether a follower confirms entries that the leader with this log and term has never had. The library would
/// count its next entries as replicated, and never send them.
pub fn confirms_unknown_entries(log: &RaftLog<RaftStorage>, term: u64, message: &Message) -> bool {
    let is_confirmation = message.msg_type == MessageType::MsgAppendResponse as i32 && !message.reject;
    is_confirmation && message.term == term && message.index > log.last_index()
}

/// Returns the error of a peer whose log has a committed conflict with that of `leader`.
pub fn lost_writes(log: &RaftLog<RaftStorage>, leader: u64) -> ConsensusError {
    let stamp = |index| stamp_of(log.store.payload(EntryId { index, term: log.term(index).ok()? })?);
    let latest = (log.first_index()..=log.committed).rev().find_map(stamp);
    let time = latest.map(|stamp| prost_types::Timestamp { seconds: stamp.now_ms / 1000, nanos: 0 });
    let until = time.map(|time| format!(" (the latest is from {time})")).unwrap_or_default();
    let text = format!(
        "this server has writes{until} that the leader, server {}, lacks. A server was probably started from an older \
         copy of its disk, and the cluster has lost acknowledged writes",
        server_of(leader)
    );
    ConsensusError::Fatal(ServerFailure::new(FailureKind::LostWrites, text))
}

/// Returns the first conflict between a message and `log`.
pub fn find_conflict(log: &RaftLog<RaftStorage>, message: &Message) -> Option<Conflict> {
    let (entry, entries, committed) = match MessageType::from_i32(message.msg_type)? {
        MessageType::MsgAppend => {
            (EntryId { index: message.index, term: message.log_term }, message.entries.as_slice(), message.commit)
        }
        MessageType::MsgSnapshot => {
            let compacted = message.snapshot.as_ref()?.metadata.as_ref()?;
            (EntryId { index: compacted.index, term: compacted.term }, &[][..], compacted.index)
        }
        // A leader confirms a read with its commit index, once that entry is of its own term.
        MessageType::MsgReadIndexResp => (EntryId { index: message.index, term: message.term }, &[][..], message.index),
        _ => return None,
    };
    // The recovery of a shard drops entries on purpose, and replaces all its replicas. So terms of different recoveries
    // are not compared.
    if message.term >> ELECTION_BITS != log.term(log.committed).ok()? >> ELECTION_BITS {
        return None;
    }
    let entries = entries.iter().map(|entry| EntryId { index: entry.index, term: entry.term });
    let by_term = std::iter::once(entry).chain(entries).find(|entry| contradicts(log, *entry));
    let first = by_term.into_iter().chain(find_other_payload(&log.store, message)).min()?;
    Some(Conflict { is_committed: first.index <= committed })
}

/// Returns the first entry of an append that this peer has with another payload. A leader writes each index once, so
/// this proves that the term was used twice.
fn find_other_payload(storage: &RaftStorage, message: &Message) -> Option<EntryId> {
    if message.msg_type != MessageType::MsgAppend as i32 {
        return None;
    }
    let preceding = <[u8; 8]>::try_from(message.context.as_slice()).ok();
    let id = EntryId { index: message.index, term: message.log_term };
    if preceding.zip(storage.payload(id)).is_some_and(|(theirs, own)| theirs != fingerprint(own)) {
        return Some(id);
    }
    message.entries.iter().find_map(|entry| {
        let id = EntryId { index: entry.index, term: entry.term };
        (storage.payload(id)? != entry.data.as_slice()).then_some(id)
    })
}

/// Compares an entry with the nearest committed one whose term is known: terms never decrease along a log.
fn contradicts(log: &RaftLog<RaftStorage>, entry: EntryId) -> bool {
    let nearest = entry.index.max(log.first_index() - 1).min(log.committed);
    // The library gives term 0 to an entry that a log does not have.
    let term = log.term(nearest).unwrap_or_default();
    if term == 0 || entry.term == 0 {
        return false;
    }
    match entry.index.cmp(&nearest) {
        Ordering::Less => entry.term > term,
        Ordering::Equal => entry.term != term,
        Ordering::Greater => entry.term < term,
    }
}
