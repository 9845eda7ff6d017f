//! Preserves the votes of a replica when a data copy of another server replaces its data (decision 028).

use std::sync::Arc;

use crate::ports::Disk;
use crate::shard::{
    log::{self, HardState, Log, LogConfig, LogError, LogRecord, RecordKind, RecoveredShard},
    replication::consensus::EntryId,
};

/// Writes terms and votes from the log in `own` to the log in `copy`, a data copy that another member has made for this
/// server. Returns false if the copy lacks entries that this server has confirmed. Then it must not be used, but a
/// later copy may have those entries. Shards that the copy omits keep their whole log, so the server must keep their
/// stores, too. No process may be using either directory.
///
/// # Errors
/// One of the logs is damaged, or a disk operation failed.
pub fn carry_over_votes(own: &Arc<dyn Disk>, copy: Arc<dyn Disk>, config: LogConfig) -> Result<bool, LogError> {
    let own_shards = log::inspect(own, &config.cluster)?.shards;
    let (mut log, copied_shards) = Log::open(copy, config)?;
    let mut records = Vec::new();
    for (shard, own) in own_shards {
        let hard_state = match copied_shards.get(&shard) {
            Some(copied) => merged_hard_state(own.hard_state, last_entry(&own), copied),
            None => {
                let (index, term) = own.compacted_to;
                records.push(LogRecord { shard, kind: RecordKind::Compacted, term, index, payload: Vec::new() });
                records.extend(own.entries.into_iter().map(|entry| entry.into_record(shard)));
                Some(own.hard_state)
            }
        };
        let Some(hard_state) = hard_state else { return Ok(false) };
        records.push(hard_state.into_record(shard));
    }
    log.append(&records)?;
    Ok(true)
}

/// Returns the last entry of a log. Of two logs, the one with the later last entry has everything that the other one
/// could have helped to commit: Raft's voters use the same comparison.
pub fn last_entry(log: &RecoveredShard) -> EntryId {
    let compacted_to = EntryId { index: log.compacted_to.0, term: log.compacted_to.1 };
    log.entries.last().map_or(compacted_to, |entry| EntryId { index: entry.index, term: entry.term })
}

/// Returns the hard state of a peer with hard state `own`, whose log ended at `end`, after it has got the log `copy` of
/// another peer. Its term never decreases, and it never votes for another peer in that term. `None`: the copy may lack
/// entries that this peer has confirmed to a leader, so it must not use it.
pub fn merged_hard_state(own: HardState, end: EntryId, copy: &RecoveredShard) -> Option<HardState> {
    let copy_end = self::last_entry(copy);
    let is_complete = (copy_end.term, copy_end.index) >= (end.term, end.index);
    let HardState { term, commit, .. } = copy.hard_state;
    let vote = if own.term >= term { own.vote } else { 0 };
    is_complete.then_some(HardState { term: term.max(own.term), vote, commit })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::log::LogEntry;

    /// Returns a log with one entry after the compacted ones, and the hard state of its owner.
    fn log(term: u64, index: u64, hard_state: HardState) -> RecoveredShard {
        let entry = LogEntry { term, index, is_membership: false, data: Vec::new() };
        RecoveredShard { hard_state, compacted_to: (index - 1, term), entries: vec![entry] }
    }

    fn state(term: u64, vote: u64, commit: u64) -> HardState {
        HardState { term, vote, commit }
    }

    /// I1, I19: neither a vote nor a confirmed entry is lost.
    #[test]
    fn a_data_copy_preserves_votes_and_confirmed_entries() {
        let copy = log(5, 90, state(6, 0, 80));
        let end = |term, index| EntryId { index, term };
        for (own, own_end, expected) in [
            (state(6, 3, 10), end(5, 12), Some(state(6, 3, 80))),
            (state(9, 3, 10), end(4, 99), Some(state(9, 3, 80))),
            (state(5, 3, 10), end(5, 90), Some(state(6, 0, 80))),
            (state(6, 3, 10), end(5, 91), None),
            (state(6, 3, 10), end(6, 12), None),
        ] {
            assert_eq!(merged_hard_state(own, own_end, &copy), expected, "{own:?} {own_end:?}");
        }
    }

    /// The log may have no entries after the compacted ones.
    #[test]
    fn an_empty_log_ends_at_its_compacted_entry() {
        assert_eq!(
            last_entry(&RecoveredShard { compacted_to: (7, 2), ..RecoveredShard::default() }),
            EntryId { index: 7, term: 2 }
        );
        assert_eq!(last_entry(&log(3, 8, HardState::default())), EntryId { index: 8, term: 3 });
    }
}
