//! Stores the entries of all shards of a server in one log: one write and one sync serve many shards.
//!
//! ```text
//!   shards ──append──► handle.rs ──► writer.rs ──► segment files ◄── segment_pool.rs (preallocates and recycles)
//!                                      │
//!                      format.rs (encoding) ──► recover.rs (start-up: read, check, truncate a torn end, or refuse)
//!   segment_pins.rs (files stay while a backup reads them) ──► copy.rs (copies the log under another identity)
//! ```
//!
//! An append is acknowledged only after its sync. A write or sync that failed is never retried: the failure hook is
//! called and nothing is acknowledged after it, because the content of the disk is unknown. The next start
//! repeats the last write before it uses what it has read.
//!
//! Codes such as I1 name the invariants of docs/contributing/simulator.md.

mod copy;
mod encrypted_entries;
mod format;
mod handle;
mod recover;
mod segment_pins;
mod segment_pool;
#[cfg(test)]
mod tests;
mod writer;

use std::{collections::BTreeMap, io, sync::Arc};

pub use copy::SourceLog;
pub use format::segment_name;
pub use handle::{LogHandle, spawn};
pub use recover::{SegmentReader, all_entries, sequences as segment_sequences};
pub use segment_pins::{SegmentPin, SegmentPins, SyncedExtent};
pub use writer::Log;

use super::limits;
use crate::{
    encryption::KeyId,
    ports::{Disk, FailureKind},
};

/// Identity of a cluster, in the header of every segment: a log of another cluster is refused.
pub type ClusterId = [u8; 16];

/// Settings of a log.
#[derive(Clone, Copy, Debug)]
pub struct LogConfig {
    /// Identity of the cluster that the log belongs to.
    pub cluster: ClusterId,
    /// Size of a segment file in bytes.
    pub segment_bytes: u64,
    /// Log bytes after which a shard counts as lagging on a disk with ample space, see [`LogHandle::should_persist`].
    pub persist_bytes: u64,
}

impl LogConfig {
    /// Returns the settings of a server for this segment size.
    pub fn new(cluster: ClusterId, segment_bytes: u64) -> Self {
        let segments = limits::LOG_BYTES_BEFORE_PERSIST / limits::SEGMENT_BYTES;
        Self { cluster, segment_bytes, persist_bytes: segments * segment_bytes }
    }
}

/// Type of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum RecordKind {
    /// A batch of commands, or the empty entry of a new leader.
    Entry = 1,
    /// A change of the group's members.
    Membership = 2,
    /// Term, vote (payload) and commit index.
    HardState = 3,
    /// A replica begins with the copy of a store: the store contains the entries up to this index, and earlier records
    /// belong to a former replica.
    Snapshot = 4,
    /// The store has persisted everything up to this index, so the log may lack these entries.
    Compacted = 5,
}

/// One record of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRecord {
    /// The shard it belongs to.
    pub shard: u32,
    /// Type of the record.
    pub kind: RecordKind,
    /// Raft term.
    pub term: u64,
    /// Raft index; for a hard state the commit index.
    pub index: u64,
    /// Opaque bytes.
    pub payload: Vec<u8>,
}

/// Election state that a replica must never lose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HardState {
    /// Latest term seen.
    pub term: u64,
    /// Peer voted for in that term; 0 = none.
    pub vote: u64,
    /// Commit index known when the record was written; may lag.
    pub commit: u64,
}

/// A log entry of one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Raft term.
    pub term: u64,
    /// Raft index.
    pub index: u64,
    /// True for a change of members, false for a batch.
    pub is_membership: bool,
    /// Opaque payload; empty = a new leader's first entry.
    pub data: Vec<u8>,
}

impl LogEntry {
    /// Returns the record that stores this entry of `shard`.
    pub fn into_record(self, shard: u32) -> LogRecord {
        let kind = if self.is_membership { RecordKind::Membership } else { RecordKind::Entry };
        LogRecord { shard, kind, term: self.term, index: self.index, payload: self.data }
    }
}

impl HardState {
    /// Returns the record that stores this state of `shard`.
    pub fn into_record(self, shard: u32) -> LogRecord {
        let payload = self.vote.to_le_bytes().to_vec();
        LogRecord { shard, kind: RecordKind::HardState, term: self.term, index: self.commit, payload }
    }
}

/// Content of the log for one shard when it is opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveredShard {
    /// Last hard state.
    pub hard_state: HardState,
    /// Index and term up to which the store has persisted everything. The log may lack entries up to it.
    pub compacted_to: (u64, u64),
    /// Entries after `compacted_to`, contiguous.
    pub entries: Vec<LogEntry>,
}

impl RecoveredShard {
    /// Returns the index of the last entry, or the compacted index if there is none.
    pub fn last_index(&self) -> u64 {
        self.entries.last().map_or(self.compacted_to.0, |entry| entry.index)
    }
}

/// All shards that have records in the log.
pub type RecoveredShards = BTreeMap<u32, RecoveredShard>;

/// End of a log. It distinguishes a log that lost its last records from a complete one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastWrite {
    /// Number of writes so far.
    pub number: u64,
    /// Checksum of the last record.
    pub checksum: u32,
}

/// Result of the inspection of a log that is not in use.
#[derive(Debug)]
pub struct LogInspection {
    /// Segments with records.
    pub segments: usize,
    /// The last write is incomplete. It was not acknowledged, and opening the log will drop it.
    pub is_torn: bool,
    /// Last write; `None` = nothing was written.
    pub end: Option<LastWrite>,
    /// Content by shard.
    pub shards: RecoveredShards,
}

/// Reads and checks the whole log like [`Log::open`], but changes nothing.
pub fn inspect(disk: &Arc<dyn Disk>, cluster: &ClusterId) -> Result<LogInspection, LogError> {
    let scan = recover::scan(disk, cluster)?;
    let is_torn = scan.torn_until.is_some() || scan.prepared.is_some_and(|(_, has_intact_records)| has_intact_records);
    let end = scan.end.map(|end| LastWrite { number: end.write, checksum: end.chain });
    Ok(LogInspection { segments: scan.segments.len(), is_torn, end, shards: scan.shards })
}

/// Creates the first segment of a new log. A directory that was in use has segments for ever after, so that a lost log
/// is not taken for a new one.
///
/// # Errors
/// The disk operation failed.
pub fn create(disk: &Arc<dyn Disk>, segment_bytes: u64) -> io::Result<()> {
    segment_pool::SegmentPool::new(disk.clone(), segment_bytes, None).create(FIRST_SEGMENT).map(drop)
}

/// Returns whether the directory has segments, used or not.
///
/// # Errors
/// The disk operation failed.
pub fn has_segments(disk: &dyn Disk) -> io::Result<bool> {
    Ok(disk.list()?.iter().any(|name| format::segment_sequence(name).is_some()))
}

/// Returns whether the log has any records.
///
/// # Errors
/// The disk operation failed.
pub fn has_records(disk: &dyn Disk) -> io::Result<bool> {
    for name in disk.list()? {
        if format::segment_sequence(&name).is_some() && format::SegmentHeader::decode(&disk.read(&name)?).is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Number of the first segment of a log.
const FIRST_SEGMENT: u64 = 1;

/// Reason why the log cannot be opened or written.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A disk operation failed.
    #[error("log file {file}: {source}")]
    Io {
        /// Name of the file.
        file: String,
        /// Error of the disk.
        source: io::Error,
    },
    /// Synced bytes have changed. Nothing is served from such a log (I1, I21).
    #[error(
        "log file {file} is damaged at offset {offset}: {detail}. Nothing was changed. Restore the data directory \
         from a backup or another server"
    )]
    Damaged {
        /// Name of the file.
        file: String,
        /// Offset in bytes.
        offset: u64,
        /// Description of the damage.
        detail: String,
    },
    /// An entry is encrypted with a key that this process lacks. That is no damage.
    #[error(
        "log file {file} is encrypted with key {key}, which was not given: add that key to LHS_ENCRYPTION_KEY_FILE or \
         LHS_ENCRYPTION_KEY_COMMAND"
    )]
    MissingKey {
        /// Name of the file.
        file: String,
        /// The key.
        key: KeyId,
    },
    /// The log of a backup does not end with the same write as when it was made.
    #[error("this backup has lost the end of its log: use another backup")]
    Shortened,
    /// A segment between others is missing.
    #[error(
        "log file {file} is missing, but later ones exist. Nothing was changed. Restore it or the whole data directory"
    )]
    Missing {
        /// Name of the file.
        file: String,
    },
    /// The log was written by another cluster.
    #[error(
        "log file {file} belongs to cluster {found}, but this server to cluster {expected}: is this the right data \
    directory?"
    )]
    WrongCluster {
        /// Name of the file.
        file: String,
        /// Cluster id in the file.
        found: String,
        /// Cluster id of this server.
        expected: String,
    },
}

impl LogError {
    /// Returns what can be done about it.
    pub fn failure_kind(&self) -> FailureKind {
        match self {
            Self::Io { source, .. } => FailureKind::of(source),
            Self::Damaged { .. } | Self::Missing { .. } => FailureKind::Damage,
            Self::Shortened | Self::WrongCluster { .. } | Self::MissingKey { .. } => FailureKind::Other,
        }
    }

    fn io(file: &str) -> impl FnOnce(io::Error) -> Self + '_ {
        move |source| Self::Io { file: file.to_owned(), source }
    }
}
