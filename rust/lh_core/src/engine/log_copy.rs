//! Copies the log for backups, and for directories that are restored from them. Python copies the stores, which it
//! owns.
//!
//! A backup consists of stores, each in the state of some moment, and of the log after them up to one later moment: a
//! crash at that moment would have left the same. Every copy has an identity of its own, which its log contains in each
//! record; only a copy for another server of the same cluster keeps the identity of the cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    sync::Arc,
};

use lh_machine::MachineConfig;

use super::data_directory::{DirectoryRole, Identity, log_directory};
use crate::{
    environment::{self, SystemClock, SystemEntropy},
    ports::{Clock, Disk, ServerFailure, Store},
    shard::{
        self, ReplicationConfig,
        log::{self, ClusterId, LastWrite, LogConfig, SourceLog, SyncedExtent},
        replication::{consensus::Consensus, vote_transfer},
    },
};

/// Writes identity and log of a copy into the directory `target`, which has neither.
///
/// `identity` is that of the original in `source`, whose log is valid up to `extent` (`None` = all of it); `stores` are
/// those of the copy, run shards by number, then metadata; `None` = another server stores the shard.
///
/// # Errors
/// The original is damaged or does not belong to the stores, or a disk fails.
pub fn copy_log(
    source: &Path,
    identity: &Identity,
    extent: Option<SyncedExtent>,
    stores: &[Option<Arc<dyn Store>>],
    target: &Path,
    role: DirectoryRole,
) -> io::Result<()> {
    let copy_of = if role == DirectoryRole::Backup {
        Some(identity.cluster)
    } else {
        identity.copy_of.or(Some(identity.cluster))
    };
    let mut copy = Identity::new(identity.run_shards, copy_of, &SystemClock::new(), &SystemEntropy);
    let end = copy_log_as(source, identity, extent, stores, target, copy.cluster)?;
    copy.log_end = (role == DirectoryRole::Backup).then_some(end);
    // Copying the log may have taken a while, and an identity that is much older than its file marks a directory that
    // was copied.
    copy.created_ms = SystemClock::new().wall_ms();
    copy.write(target, role)
}

/// Writes the log of a copy for another server of the cluster into the directory `target`, which gets its identity on
/// that server.
///
/// # Errors
/// As [`copy_log`].
pub fn copy_log_for_member(
    source: &Path,
    identity: &Identity,
    extent: Option<SyncedExtent>,
    stores: &[Option<Arc<dyn Store>>],
    target: &Path,
) -> io::Result<()> {
    copy_log_as(source, identity, extent, stores, target, identity.cluster).map(drop)
}

fn copy_log_as(
    source: &Path,
    identity: &Identity,
    extent: Option<SyncedExtent>,
    stores: &[Option<Arc<dyn Store>>],
    target: &Path,
    cluster: ClusterId,
) -> io::Result<LastWrite> {
    let run_shards = identity.run_shards;
    let mut applied_entries = BTreeMap::new();
    for (shard, store) in (0..run_shards).chain([MachineConfig::META_SHARD]).zip(stores) {
        let Some(store) = store else { continue };
        let entry = shard::load_applied_entry(MachineConfig { shard, run_shards }, store).map_err(shard_error)?;
        applied_entries.insert(shard, (entry.index, entry.term));
    }
    let original = SourceLog {
        disk: Arc::new(environment::DirectoryDisk::open(&log_directory(source))?),
        cluster: identity.cluster,
        extent,
        end: identity.log_end,
    };
    let disk = Arc::new(environment::DirectoryDisk::open(&log_directory(target))?);
    let config = LogConfig::new(cluster, super::assembly::segment_bytes()?);
    original.copy_to(&applied_entries, disk, config).map_err(into_io_error)
}

/// Carries over the votes and acknowledgements of a server, whose log is in `own`, to the log of `copy`, which another
/// member has made for it. Returns false if the copy lacks acknowledged entries and must not be used: a later copy will
/// have them. Neither directory may be in use.
///
/// # Errors
/// One of the logs is damaged, or the disk fails.
pub fn carry_over_votes(own: &Path, identity: &Identity, copy: &Path) -> io::Result<bool> {
    let disk = |path: &Path| {
        io::Result::Ok(Arc::new(environment::DirectoryDisk::open(&log_directory(path))?) as Arc<dyn Disk>)
    };
    let config = LogConfig::new(identity.cluster, super::assembly::segment_bytes()?);
    vote_transfer::carry_over_votes(&disk(own)?, disk(copy)?, config).map_err(into_io_error)
}

/// End of a shard's log on a stopped server.
pub struct ShardLogEnd {
    /// Number of the shard.
    pub shard: u32,
    /// Term of the last entry.
    pub term: u64,
    /// Index of the last entry.
    pub index: u64,
}

/// Returns whether a stopped server is the only voter of all its groups, and where its log ends; `stores` as for
/// [`copy_log`].
///
/// # Errors
/// Its log is damaged or does not belong to the stores.
pub fn inspect_stopped(
    path: &Path,
    identity: &Identity,
    stores: &[Option<Arc<dyn Store>>],
) -> io::Result<(bool, Vec<ShardLogEnd>)> {
    let disk: Arc<dyn Disk> = Arc::new(environment::DirectoryDisk::open(&log_directory(path))?);
    let mut logs = log::inspect(&disk, &identity.cluster).map_err(into_io_error)?.shards;
    let servers = ReplicationConfig { server: identity.server, ..ReplicationConfig::single_server() };
    let run_shards = identity.run_shards;
    let (mut is_sole_voter, mut ends) = (true, Vec::new());
    for (shard, store) in (0..run_shards).chain([MachineConfig::META_SHARD]).zip(stores) {
        let Some(store) = store else { continue };
        let log = logs.remove(&shard).unwrap_or_default();
        let end = vote_transfer::last_entry(&log);
        ends.push(ShardLogEnd { shard, term: end.term, index: end.index });
        let config = MachineConfig { shard, run_shards };
        let replica = shard::stopped_consensus(config, store, log, identity.cluster, &servers).map_err(shard_error)?;
        is_sole_voter &= replica.is_sole_voter();
    }
    Ok((is_sole_voter, ends))
}

/// Copies everything intact from the `damaged` stores to the empty stores `new`; returns what is lost, by kind and id.
/// Both are those of the run shards by number, then metadata.
///
/// # Errors
/// A store fails, or lacks essential data.
pub fn salvage(damaged: &[Arc<dyn Store>], new: &[Arc<dyn Store>]) -> io::Result<BTreeSet<String>> {
    let run_shards = damaged.len().saturating_sub(1) as u32;
    let mut lost = BTreeSet::new();
    for ((shard, damaged), new) in (0..run_shards).chain([MachineConfig::META_SHARD]).zip(damaged).zip(new) {
        let config = MachineConfig { shard, run_shards };
        lost.extend(shard::doctor::salvage(config, damaged, new).map_err(shard_error)?);
    }
    Ok(lost)
}

/// Converts a log error and keeps the kind of an I/O error, so that a full disk does not look like damage.
pub(super) fn into_io_error(error: shard::log::LogError) -> io::Error {
    let kind = match &error {
        shard::log::LogError::Io { source, .. } => source.kind(),
        _ => io::ErrorKind::InvalidData,
    };
    io::Error::new(kind, ServerFailure::new(error.failure_kind(), error.to_string()))
}

fn shard_error(error: shard::OpenError) -> io::Error {
    error.into_io_error(io::ErrorKind::Other)
}
