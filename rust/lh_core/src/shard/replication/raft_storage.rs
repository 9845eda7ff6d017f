//! Provides raft-rs with the log: the entries that are not applied yet, and those that peers may lack, are in memory.
//! Everything older is in the store.

use std::collections::VecDeque;

use raft::{
    Error, GetEntriesContext, RaftState, Storage, StorageError,
    eraftpb::{ConfState, Entry, HardState as RaftHardState, Snapshot, SnapshotMetadata},
};

use crate::shard::{log::HardState, replication::consensus::EntryId};

/// Bytes that an entry takes in addition to its payload.
const ENTRY_OVERHEAD: u64 = 32;

/// The end of a group's log, in memory.
pub struct RaftStorage {
    members: ConfState,
    hard_state: HardState,
    /// Last entry that was compacted.
    compacted_to: EntryId,
    entries: VecDeque<Entry>,
    /// Size of the entries in bytes.
    bytes: u64,
}

impl RaftStorage {
    /// Creates the storage of a log that is compacted up to `compacted_to`. Older ones among `entries` are left out.
    pub fn new(
        members: ConfState,
        hard_state: HardState,
        applied: EntryId,
        compacted_to: EntryId,
        entries: Vec<Entry>,
    ) -> Self {
        let entries: VecDeque<Entry> = entries.into_iter().filter(|entry| entry.index > compacted_to.index).collect();
        // Entries that the store has applied were committed, even if the commit index on disk lags. That index may also
        // be ahead: the other peers had entries that this log has lost in a crash.
        let last = entries.back().map_or(compacted_to.index, |entry| entry.index);
        let commit = hard_state.commit.min(last).max(applied.index);
        let term = hard_state.term.max(applied.term);
        let bytes = entries.iter().map(size).sum();
        Self { members, hard_state: HardState { term, commit, ..hard_state }, compacted_to, entries, bytes }
    }

    /// Returns the last entry that was compacted.
    pub fn compacted_to(&self) -> EntryId {
        self.compacted_to
    }

    /// Returns the payload of an entry, if it is in memory.
    pub fn payload(&self, id: EntryId) -> Option<&[u8]> {
        let entry = self.entries.get(id.index.checked_sub(self.compacted_to.index + 1)? as usize)?;
        (entry.term == id.term).then_some(entry.data.as_slice())
    }

    /// Returns the latest hard state.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Sets the latest hard state.
    pub fn set_hard_state(&mut self, state: HardState) {
        self.hard_state = state;
    }

    /// Appends entries, replacing those from the first one's index on.
    pub fn append(&mut self, entries: Vec<Entry>) {
        if let Some(first) = entries.first() {
            let retained = first.index.saturating_sub(self.compacted_to.index + 1) as usize;
            self.bytes -= self.entries.iter().skip(retained).map(size).sum::<u64>();
            self.entries.truncate(retained);
        }
        self.bytes += entries.iter().map(size).sum::<u64>();
        self.entries.extend(entries);
    }

    /// Compacts entries that are applied up to `applied` and that no peer lacks: all peers have everything up to
    /// `replicated_to_all`. At most `cache_bytes` are retained for peers.
    pub fn compact(&mut self, applied: u64, replicated_to_all: u64, cache_bytes: usize) {
        while let Some(entry) = self.entries.front() {
            let is_retained = entry.index > replicated_to_all && self.bytes <= cache_bytes as u64;
            if entry.index > applied || is_retained {
                return;
            }
            self.compacted_to = EntryId { index: entry.index, term: entry.term };
            self.bytes -= size(entry);
            self.entries.pop_front();
        }
    }
}

fn size(entry: &Entry) -> u64 {
    entry.data.len() as u64 + ENTRY_OVERHEAD
}

impl Storage for RaftStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let HardState { term, vote, commit } = self.hard_state;
        Ok(RaftState::new(RaftHardState { term, vote, commit }, self.members.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.compacted_to.index {
            return Err(Error::Store(StorageError::Compacted));
        }
        let limit = max_size.into().unwrap_or(u64::MAX);
        let (from, to) = (low - self.compacted_to.index - 1, high - self.compacted_to.index - 1);
        let mut bytes: u64 = 0;
        let mut entries = Vec::new();
        for entry in self.entries.range(from as usize..to as usize) {
            bytes = bytes.saturating_add(size(entry));
            if bytes > limit && !entries.is_empty() {
                break;
            }
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.compacted_to.index {
            return Ok(self.compacted_to.term);
        }
        if index < self.compacted_to.index {
            return Err(Error::Store(StorageError::Compacted));
        }
        let entry = self.entries.get((index - self.compacted_to.index - 1) as usize);
        entry.map(|entry| entry.term).ok_or(Error::Store(StorageError::Unavailable))
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.compacted_to.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.compacted_to.index + self.entries.len() as u64)
    }

    /// Returns an empty snapshot, which only says that older entries are compacted: the receiver needs a data copy of a
    /// whole server (decision 028). It names no members, so the receiver's library leaves its log alone.
    fn snapshot(&self, _request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        let EntryId { index, term } = self.compacted_to;
        if index == 0 {
            return Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        let metadata = SnapshotMetadata { index, term, ..SnapshotMetadata::default() };
        Ok(Snapshot { metadata: Some(metadata), ..Snapshot::default() })
    }
}
