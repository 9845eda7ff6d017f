//! Finds the entries at which the time of a shard goes back, because a clock was corrected or the leader has changed.

use std::collections::BTreeMap;

use super::shard_replay::stamp_ms;
use crate::shard::{limits::CLOCK_SET_BACK_MIN_MS, log::LogEntry};

/// An entry whose time is much earlier than that of the previous entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StampSetBack {
    /// Number of the shard.
    pub shard: u32,
    /// Index of the entry.
    pub index: u64,
    /// Time of the previous entry.
    pub from_ms: i64,
    /// Time of the entry.
    pub to_ms: i64,
    /// Whether a replay has applied the entries before it, although their times are beyond its end.
    pub is_passed: bool,
}

/// The set-backs in the segments that were read so far.
#[derive(Default)]
pub struct SetBackSearch {
    /// By shard: the time of the last entry, and the set-backs in the order of the log.
    shards: BTreeMap<u32, (i64, Vec<StampSetBack>)>,
}

impl SetBackSearch {
    /// Examines the entries of a shard in the next segment. They may replace entries of earlier segments.
    pub fn add(&mut self, shard: u32, entries: &[LogEntry]) {
        let (last_ms, found) = self.shards.entry(shard).or_default();
        for entry in entries {
            while let Some(replaced) = found.pop_if(|it| it.index >= entry.index) {
                *last_ms = replaced.from_ms;
            }
            let Some(to_ms) = stamp_ms(entry) else { continue };
            let from_ms = std::mem::replace(last_ms, to_ms);
            if from_ms.saturating_sub(to_ms) > CLOCK_SET_BACK_MIN_MS {
                found.push(StampSetBack { shard, index: entry.index, from_ms, to_ms, is_passed: false });
            }
        }
    }

    /// Removes and returns the set-backs of a shard.
    pub fn take(&mut self, shard: u32) -> Vec<StampSetBack> {
        self.shards.remove(&shard).unwrap_or_default().1
    }
}
