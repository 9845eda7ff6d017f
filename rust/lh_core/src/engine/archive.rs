//! Creates copies whose shards fit each other: data directories that are restored from an archive, and backups of a
//! server of a cluster. A replay brings the stores to their final state, so the new log has no entries.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use lh_machine::MachineConfig;

use super::{
    assembly,
    data_directory::{DirectoryRole, Identity, log_directory},
};
use crate::{
    environment::{DirectoryDisk, SystemClock, SystemEntropy},
    ports::Store,
    shard::{
        archive::{ArchiveError, ArchivedLog, ArchivedShards, ReplayEnd, ReplayOutcome, StampSetBack, replay_until},
        log::{HardState, LastWrite, Log, LogConfig, LogError, LogRecord, RecordKind},
    },
};

/// The archived log of one server, and the copied stores of the shards that are restored from it.
pub struct ArchivedServer {
    /// Directory of the log segments.
    pub log: PathBuf,
    /// Number of the first segment that the stores need.
    pub first: u64,
    /// Number of the last segment, and the bytes of it that are archived.
    pub end: (u64, u64),
    /// The stores of the run shards by number, then that of the metadata group; `None` = another server has the shard.
    pub stores: Vec<Option<Arc<dyn Store>>>,
}

/// Applies everything that the archived servers of `cluster` had logged by `until_ms` to the stores. Then writes an
/// identity and a log that continues them to the directory `target`, which has neither. Returns the set-backs of clocks
/// that make the moment uncertain.
///
/// # Errors
/// The archive is damaged or ends too early, or a disk fails. The stores must be deleted then.
pub fn restore_until(
    servers: Vec<ArchivedServer>,
    cluster: [u8; 16],
    until_ms: i64,
    target: &Path,
) -> io::Result<Vec<StampSetBack>> {
    write_copy(servers, cluster, &ReplayEnd::Moment(until_ms), target, DirectoryRole::Server)
}

/// Applies the log of a running server of `cluster` to checkpoints of its stores, up to these indexes by shard. Then
/// writes the identity and the log of a backup to the directory `target`, which has neither.
///
/// The log must have everything that the cluster had committed when the server had applied those entries.
///
/// # Errors
/// As [`restore_until`].
pub fn back_up_until(
    server: ArchivedServer,
    cluster: [u8; 16],
    indexes: BTreeMap<u32, u64>,
    target: &Path,
) -> io::Result<()> {
    write_copy(vec![server], cluster, &ReplayEnd::Indexes(indexes), target, DirectoryRole::Backup).map(drop)
}

fn write_copy(
    servers: Vec<ArchivedServer>,
    cluster: [u8; 16],
    end: &ReplayEnd,
    target: &Path,
    role: DirectoryRole,
) -> io::Result<Vec<StampSetBack>> {
    let run_shards = servers.first().map_or(0, |server| server.stores.len().saturating_sub(1)) as u32;
    let mut sources = Vec::new();
    for server in servers {
        let log = ArchivedLog {
            disk: Arc::new(DirectoryDisk::open(&server.log)?),
            cluster,
            first: server.first,
            end: server.end,
        };
        let numbers = (0..run_shards).chain([MachineConfig::META_SHARD]);
        let stores = numbers.zip(server.stores).filter_map(|(shard, store)| Some((shard, store?))).collect();
        sources.push(ArchivedShards { log, stores });
    }
    let ReplayOutcome { ends, set_backs } = replay_until(sources, run_shards, end).map_err(into_io_error)?;
    let mut identity = Identity::new(run_shards, Some(cluster), &SystemClock::new(), &SystemEntropy);
    let log_end = write_log(&ends, identity.cluster, target).map_err(|error| into_io_error(error.into()))?;
    identity.log_end = (role == DirectoryRole::Backup).then_some(log_end);
    identity.write(target, role)?;
    Ok(set_backs)
}

/// Writes a log without entries, which begins after those that the stores have; returns its end.
fn write_log(ends: &BTreeMap<u32, (u64, u64)>, cluster: [u8; 16], target: &Path) -> Result<LastWrite, LogError> {
    let io_error = |source: io::Error| LogError::Io { file: "directory".to_owned(), source };
    let disk = Arc::new(DirectoryDisk::open(&log_directory(target)).map_err(io_error)?);
    let (mut log, _) = Log::open(disk, LogConfig::new(cluster, assembly::segment_bytes().map_err(io_error)?))?;
    let records = ends.iter().flat_map(|(&shard, &(index, term))| {
        let compacted = LogRecord { shard, kind: RecordKind::Compacted, term, index, payload: Vec::new() };
        [compacted, HardState { term, vote: 0, commit: index }.into_record(shard)]
    });
    log.append(&records.collect::<Vec<_>>())?;
    Ok(log.end())
}

/// Converts an error and keeps the kind of an I/O error, so that a full disk does not look like damage.
fn into_io_error(error: ArchiveError) -> io::Error {
    let kind = match &error {
        ArchiveError::Log(LogError::Io { source, .. }) => source.kind(),
        _ => io::ErrorKind::InvalidData,
    };
    io::Error::new(kind, error.to_string())
}
