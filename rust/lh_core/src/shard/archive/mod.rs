//! Brings the stores of a base copy to a later moment, with the archived logs of the servers.
//!
//! ```text
//!   archived_log.rs   reads the log of one server, and leaves out entries that a new leader has replaced
//!   shard_replay.rs   applies the entries of one shard to its store, as a server does after a crash
//!   causality.rs      finds shards that lack what others have received from them
//!   set_backs.rs      finds the entries at which the time of a shard goes back
//! ```
//!
//! Each shard gets its entries up to the moment, by the clock of its leader. The clocks of servers differ a little, so a
//! shard may have received a message that its sender has not sent by then. The sender would give the same number to
//! another message, which would be dropped as a repetition. So shards are extended until no message is missing.

mod archived_log;
mod causality;
mod set_backs;
mod shard_replay;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

pub use archived_log::ArchivedLog;
use archived_log::ArchivedLogReader;
use lh_machine::MachineConfig;
pub use set_backs::StampSetBack;
use shard_replay::ShardReplay;

use crate::{
    ports::{Store, shard_name},
    shard::{log::LogError, opening::open::OpenError},
};

/// Reason why the stores cannot be brought to a moment.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// An archived segment is damaged or missing, or needs another key.
    #[error("the archive {}: {}", log_problem(.0), .0)]
    Log(#[from] LogError),
    /// The store of the base copy cannot be opened.
    #[error(transparent)]
    Store(#[from] OpenError),
    /// Entries between those of the store and those of the archive are missing.
    #[error("the archive lacks entries {from} to {to} of shard {}", shard_name(*.shard))]
    Gap {
        /// Number of the shard.
        shard: u32,
        /// First missing entry.
        from: u64,
        /// Last missing entry.
        to: u64,
    },
    /// An entry cannot be applied.
    #[error("shard {}: {reason}", shard_name(*.shard))]
    Replay {
        /// Number of the shard.
        shard: u32,
        /// Description of the entry and the problem.
        reason: String,
    },
    /// The archive ends before all servers had what others have received from them.
    #[error(
        "the archive ends before shard {} had everything that other shards knew: choose an earlier moment",
        shard_name(*.shard)
    )]
    Ends {
        /// Number of the shard.
        shard: u32,
    },
}

fn log_problem(error: &LogError) -> &'static str {
    if matches!(error, LogError::MissingKey { .. }) { "needs another key" } else { "is damaged" }
}

/// A log, and the stores of the shards whose entries come from it.
pub struct ArchivedShards {
    /// The archived log of a server.
    pub log: ArchivedLog,
    /// The stores by shard.
    pub stores: BTreeMap<u32, Arc<dyn Store>>,
}

/// The entries that a replay must apply. It applies later ones only if other shards depend on them.
pub enum ReplayEnd {
    /// Those up to a moment, in ms since the epoch.
    Moment(i64),
    /// Those up to an index, by shard.
    Indexes(BTreeMap<u32, u64>),
}

/// Where a replay has ended.
#[derive(Debug)]
pub struct ReplayOutcome {
    /// Index and term of the last entry, by shard.
    pub ends: BTreeMap<u32, (u64, u64)>,
    /// The set-backs because of which a shard may be at another moment than the wanted one.
    pub set_backs: Vec<StampSetBack>,
}

/// Applies all entries up to `end` to the stores, and persists them. `run_shards` is the number of run shards.
///
/// # Errors
/// [`ArchiveError`]. The stores must be deleted then.
pub fn replay_until(
    sources: Vec<ArchivedShards>,
    run_shards: u32,
    end: &ReplayEnd,
) -> Result<ReplayOutcome, ArchiveError> {
    let mut shards = BTreeMap::new();
    let mut readers = Vec::new();
    for (number, source) in sources.into_iter().enumerate() {
        let mut reader = source.log.open()?;
        for (shard, store) in source.stores {
            let replay = ShardReplay::open(MachineConfig { shard, run_shards }, store)?;
            shards.insert(shard, (number, replay.with_set_backs(reader.set_backs.take(shard))));
        }
        readers.push(reader);
    }
    for (number, reader) in readers.iter_mut().enumerate() {
        let mut is_complete = false;
        while !is_complete && read_segment(reader, number, &mut shards)? {
            is_complete = true;
            for (source, replay) in shards.values_mut() {
                if *source == number {
                    is_complete &= replay.apply_until(end)?;
                }
            }
        }
    }
    while let Some(shard) = causality::lagging_shard(&shards) {
        // The shard is one of the map's.
        let Some((source, replay)) = shards.get_mut(&shard) else { break };
        let source = *source;
        if !replay.apply_next()? && !read_segment(&mut readers[source], source, &mut shards)? {
            return Err(ArchiveError::Ends { shard });
        }
    }
    let set_backs = shards.values().flat_map(|(_, replay)| replay.uncertain_set_backs()).collect();
    let ends = shards.into_iter().map(|(shard, (_, replay))| Ok((shard, replay.finish()?)));
    Ok(ReplayOutcome { ends: ends.collect::<Result<_, ArchiveError>>()?, set_backs })
}

/// Gives the entries of the next segment to their shards; returns false if there is none.
fn read_segment(
    reader: &mut ArchivedLogReader,
    source: usize,
    shards: &mut BTreeMap<u32, (usize, ShardReplay)>,
) -> Result<bool, ArchiveError> {
    let Some(entries) = reader.next_segment()? else { return Ok(false) };
    for (shard, entries) in entries {
        if let Some((_, replay)) = shards.get_mut(&shard).filter(|(own, _)| *own == source) {
            replay.push(entries)?;
        }
    }
    Ok(true)
}
