//! Opens a shard: loads its store, recovers its log and checks that they belong together.

use std::{io, sync::Arc};

use lh_machine::{
    MachineConfig, State, key,
    run::encoding::large_values::whole_entry,
    state::{CorruptRecord, counts::RunCountTable},
};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::ports::{FailureKind, ServerFailure, Store, shard_name};
use crate::shard::replication::{
    compatibility::{UnsupportedVersion, check_entries, check_version},
    consensus::{ConsensusError, EntryId},
    raft::{Raft, RaftConfig},
};
use crate::shard::{
    ReplicationConfig, limits,
    log::{ClusterId, LogError, RecoveredShard},
    replica_core::applied_entry,
};

/// Reason why the shards cannot be opened. No acknowledged data was changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log could not be opened.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The store could not be read.
    #[error("store of shard {}: {source}", shard_name(*.shard))]
    Store {
        /// Number of the shard.
        shard: u32,
        /// Error of the store.
        source: io::Error,
    },
    /// A stored record could not be read.
    #[error(
        "store of shard {} is damaged: {detail}. Restore the data directory from a backup or another server",
        shard_name(*.shard)
    )]
    Damaged {
        /// Number of the shard.
        shard: u32,
        /// Description of the damage.
        detail: String,
    },
    /// The store has applied entries that the log lacks: acknowledged writes are lost, or the log belongs to another
    /// store.
    #[error(
        "store of shard {} is at entry {store}, but the log ends at {log}: log files are missing or belong to \
         another store. Restore the whole data directory", shard_name(*.shard)
    )]
    StoreAhead {
        /// Number of the shard.
        shard: u32,
        /// Applied index of the store.
        store: u64,
        /// Last index of the log.
        log: u64,
    },
    /// The log was compacted beyond the entry that the store is at.
    #[error(
        "store of shard {} is at entry {store}, but the log begins after {compacted_to}: the store is older than \
         its log or was lost. Restore the whole data directory", shard_name(*.shard)
    )]
    StoreBehind {
        /// Number of the shard.
        shard: u32,
        /// Applied index of the store.
        store: u64,
        /// Index up to which the log was compacted.
        compacted_to: u64,
    },
    /// The store of a new replica is older than the log of this server's former replica.
    #[error("the copy of shard {} lacks entries that this server has confirmed", shard_name(*.shard))]
    OutdatedCopy {
        /// Number of the shard.
        shard: u32,
    },
    /// Store and log have the same entry with different terms.
    #[error(
        "store and log of shard {} have different entries {index}: they do not belong together. Restore the whole \
         data directory", shard_name(*.shard)
    )]
    TermMismatch {
        /// Number of the shard.
        shard: u32,
        /// Index of the entry.
        index: u64,
    },
    /// The data must be opened by the release that wrote it.
    #[error(transparent)]
    UnsupportedVersion(#[from] UnsupportedVersion),
    /// The log has entries of a shard that this server does not have.
    #[error(
        "the log contains shard {shard}, but the server was started with {run_shards} shards: this number must not \
         change"
    )]
    UnknownShard {
        /// Number of the shard.
        shard: u32,
        /// Configured number of run shards.
        run_shards: u32,
    },
    /// The stored membership of the group could not be read.
    #[error("shard {}: {source}", shard_name(*.shard))]
    Members {
        /// Number of the shard.
        shard: u32,
        /// Reason.
        source: ConsensusError,
    },
    /// The operating system did not start a thread.
    #[error("a thread could not be started: {0}")]
    Thread(io::Error),
    /// The number of stores does not match the number of shards.
    #[error("{stores} stores were given for {run_shards} run shards and the metadata group")]
    Stores {
        /// Stores given.
        stores: usize,
        /// Run shards configured.
        run_shards: u32,
    },
}

impl OpenError {
    /// Returns whether retrying is useless until an operator changes something.
    pub fn is_permanent(&self) -> bool {
        !matches!(self, Self::Log(LogError::Io { .. }) | Self::Store { .. } | Self::Thread(_))
    }

    /// Returns what can be done about it.
    pub fn failure_kind(&self) -> FailureKind {
        match self {
            Self::Log(error) => error.failure_kind(),
            Self::Store { source, .. } => FailureKind::of(source),
            Self::Damaged { .. } | Self::StoreAhead { .. } | Self::StoreBehind { .. } | Self::TermMismatch { .. } => {
                FailureKind::Damage
            }
            _ => FailureKind::Other,
        }
    }

    /// Converts it to an I/O error that keeps its [`FailureKind`].
    pub fn into_io_error(self, kind: io::ErrorKind) -> io::Error {
        io::Error::new(kind, ServerFailure::new(self.failure_kind(), self.to_string()))
    }
}

/// Loads the part of a machine's state that is always in memory.
pub fn load(config: MachineConfig, store: &Arc<dyn Store>) -> Result<State, OpenError> {
    let shard = config.shard;
    let mut state = load_applied_state(config, store)?;
    for table in 0..u8::MAX {
        if state.needs_table(table) {
            scan_table(shard, store, table, &mut |key, value| state.load(key, value))?;
        }
    }
    // An earlier release has written the store without run counts, so they are computed once from all runs.
    if state.lacks_counts() {
        let mut counts = RunCountTable::default();
        scan_table(shard, store, key::TABLE_TREE, &mut |key, value| {
            let whole = whole_entry(key, value, |keys| store.get_many(keys));
            counts.recount(key, &whole.map_err(|error| CorruptRecord(error.to_string()))?);
            Ok(())
        })?;
        state.take_counts(counts);
    }
    Ok(state)
}

/// Callback for a stored key and its value.
type VisitEntry<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), CorruptRecord> + 'a;

/// Visits every entry of a table.
fn scan_table(shard: u32, store: &Arc<dyn Store>, table: u8, visit: &mut VisitEntry<'_>) -> Result<(), OpenError> {
    let (mut start, end) = (vec![table], [table + 1]);
    loop {
        let page =
            store.scan(&start, &end, limits::SCAN_ENTRIES).map_err(|source| OpenError::Store { shard, source })?;
        for (key, value) in &page {
            visit(key, value).map_err(|corrupt| OpenError::Damaged { shard, detail: corrupt.0 })?;
        }
        let Some((mut last, _)) = page.into_iter().next_back() else { return Ok(()) };
        // The smallest key after the last one.
        last.push(0);
        start = last;
    }
}

/// Returns the last entry that a store has applied, without loading its records.
///
/// # Errors
/// The store cannot be read.
pub fn load_applied_entry(config: MachineConfig, store: &Arc<dyn Store>) -> Result<EntryId, OpenError> {
    load_applied_state(config, store).map(|state| applied_entry(&state))
}

/// Creates the consensus of a shard of a stopped server, to inspect its membership.
///
/// # Errors
/// The store cannot be read, or does not belong to the log.
pub fn stopped_consensus(
    config: MachineConfig,
    store: &Arc<dyn Store>,
    recovered: RecoveredShard,
    cluster: ClusterId,
    replication: &ReplicationConfig,
) -> Result<Raft, OpenError> {
    consensus(&load_applied_state(config, store)?, recovered, cluster, replication)
}

/// Loads a state that contains only the last applied entry and the membership as of then.
fn load_applied_state(config: MachineConfig, store: &Arc<dyn Store>) -> Result<State, OpenError> {
    let shard = config.shard;
    let mut state = State::new(config);
    let key = key::applied();
    let values = store.get_many(std::slice::from_ref(&key)).map_err(|source| OpenError::Store { shard, source })?;
    if let Some(value) = values.into_iter().flatten().next() {
        state.load(&key, &value).map_err(|corrupt| OpenError::Damaged { shard, detail: corrupt.0 })?;
    }
    check_version(state.applied().machine_version)?;
    Ok(state)
}

/// Creates the consensus of a shard from its loaded state and recovered log.
pub fn consensus(
    state: &State,
    recovered: RecoveredShard,
    cluster: ClusterId,
    replication: &ReplicationConfig,
) -> Result<Raft, OpenError> {
    let shard = state.config.shard;
    let applied = applied_entry(state);
    check(shard, applied, &recovered)?;
    let raft_config = RaftConfig {
        server: replication.server,
        cluster,
        members: state.applied().conf_state.clone(),
        initial_voters: replication.initial_voters.clone(),
        seed: xxh3_64_with_seed(&cluster, u64::from(shard) << 32 ^ replication.server),
        log_cache_bytes: replication.log_cache_bytes,
        compacted_to: EntryId { index: recovered.compacted_to.0, term: recovered.compacted_to.1 },
        applied_entry: applied,
        hard_state: recovered.hard_state,
        entries: recovered.entries,
    };
    Raft::new(raft_config).map_err(|source| OpenError::Members { shard, source })
}

/// Checks that this release supports the log's entries, and that a store at entry `applied` belongs to the log.
pub fn check(shard: u32, applied: EntryId, recovered: &RecoveredShard) -> Result<(), OpenError> {
    check_entries(&recovered.entries)?;
    let (compacted_to, compacted_term) = recovered.compacted_to;
    if applied.index > recovered.last_index() {
        return Err(OpenError::StoreAhead { shard, store: applied.index, log: recovered.last_index() });
    }
    if applied.index < compacted_to {
        return Err(OpenError::StoreBehind { shard, store: applied.index, compacted_to });
    }
    let entry = recovered.entries.iter().find(|entry| entry.index == applied.index).map(|entry| entry.term);
    let term = if applied.index == compacted_to { Some(compacted_term) } else { entry };
    if applied.index > 0 && term != Some(applied.term) {
        return Err(OpenError::TermMismatch { shard, index: applied.index });
    }
    Ok(())
}
