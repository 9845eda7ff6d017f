//! Detects that a group has lost committed entries which this peer still has: a majority with an older disk has elected
//! a leader without them. The library takes committed entries for equal, and would confirm the leader's unseen.

use std::cmp::Ordering;

use raft::{
    RaftLog,
    eraftpb::{Message, MessageType},
};

use super::{consensus::EntryId, raft_storage::RaftStorage};

/// Low bits of a term, which elections count up. `lh cluster recover-shards` raises the others (decision 049).
const ELECTION_BITS: u32 = 21;

/// An entry of a leader that cannot be in one log with the committed entries of this peer.
pub struct Conflict {
    /// The leader's entry.
    pub entry: EntryId,
    /// Whether the leader has committed it, which proves the loss. Otherwise that leader may just be a deposed one.
    pub is_committed: bool,
}

/// Returns the first conflict between a message and the committed part of `log`.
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
    // The recovery of a shard drops entries on purpose, and replaces all its replicas.
    if message.term >> ELECTION_BITS != log.term(log.committed).ok()? >> ELECTION_BITS {
        return None;
    }
    let entries = entries.iter().map(|entry| EntryId { index: entry.index, term: entry.term });
    let entry = std::iter::once(entry).chain(entries).find(|entry| contradicts(log, *entry))?;
    Some(Conflict { entry, is_committed: entry.index <= committed })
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
