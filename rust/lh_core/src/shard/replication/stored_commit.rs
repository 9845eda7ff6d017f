//! Keeps the commit index in the log recent (03/E-1950). Raft does not need it, but without it a replica that has
//! crashed takes acknowledged entries for uncommitted ones. A leader that has lost these entries could then overwrite
//! them, and [`super::divergence`] would not notice the loss.

use crate::shard::log::{HardState, LogEntry, LogRecord};

/// Ticks for which a new commit index waits for entries to be written with, before it is written alone.
const WAIT_TICKS: u32 = 8;

/// The commit index in the log of one replica.
pub struct StoredCommit {
    index: u64,
    waited_ticks: u32,
}

impl StoredCommit {
    /// Starts at an index that the replica would also know after a restart.
    pub fn new(index: u64) -> Self {
        Self { index, waited_ticks: 0 }
    }

    /// Returns whether `state` has a later commit index.
    pub fn lags(&self, state: HardState) -> bool {
        self.index < state.commit
    }

    /// Counts a tick, and returns whether `state` should be written alone.
    pub fn on_tick(&mut self, state: HardState) -> bool {
        self.waited_ticks += u32::from(self.lags(state));
        self.waited_ticks >= WAIT_TICKS
    }

    /// Returns the records to append. A crash may leave any prefix of the records, so their order matters:
    ///
    /// * A term is written before its entries.
    /// * The commit index is written before each change of members, so that a restarted replica knows that the earlier
    ///   changes are committed. A replica that is two changes behind could form a majority with outdated members.
    /// * A commit index is written after its entries, because it would otherwise cover the old entries that they
    ///   replace.
    pub fn records(&mut self, shard: u32, state: Option<HardState>, entries: Vec<LogEntry>) -> Vec<LogRecord> {
        let mut records = Vec::with_capacity(entries.len() + 2);
        for entry in entries {
            if let Some(state) = state.filter(|_| records.is_empty() || entry.is_membership) {
                records.push(self.record(shard, HardState { commit: state.commit.min(entry.index - 1), ..state }));
            }
            records.push(entry.into_record(shard));
        }
        if let Some(state) = state.filter(|state| records.is_empty() || self.lags(*state)) {
            records.push(self.record(shard, state));
        }
        records
    }

    fn record(&mut self, shard: u32, state: HardState) -> LogRecord {
        *self = Self::new(state.commit);
        state.into_record(shard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::log::RecordKind;

    const STATE: HardState = HardState { term: 2, vote: 1, commit: 7 };

    /// 03/E-1950.
    #[test]
    fn a_commit_index_follows_its_entries() {
        let entry = |index| LogEntry { term: 2, index, is_membership: index == 7, data: Vec::new() };
        let records = StoredCommit::new(3).records(0, Some(STATE), (5..=8).map(entry).collect());
        let written: Vec<_> = records.iter().map(|it| (it.kind == RecordKind::HardState, it.index)).collect();
        assert_eq!(written, [(true, 4), (false, 5), (false, 6), (true, 6), (false, 7), (false, 8), (true, 7)]);
    }

    /// 03/E-1950.
    #[test]
    fn an_idle_replica_writes_once() {
        let mut stored = StoredCommit::new(3);
        assert_eq!((1..100).find(|_| stored.on_tick(STATE)), Some(WAIT_TICKS));
        assert_eq!(stored.records(0, Some(STATE), Vec::new()).len(), 1);
        assert!(!(1..100).any(|_| stored.on_tick(STATE)));
    }
}
