//! Opens replicas of shards: at the start of the server, and for shards that it gets later.

use std::sync::{Arc, atomic::AtomicU64};

use lh_machine::{MachineConfig, State};
use tokio::sync::oneshot;

use crate::ports::{
    ClaimSource, EffectExecutor, Environment, NewRunGate, ShardMetrics, SharedLeader, Store, StoredReplica,
};
use crate::shard::{
    ShardsConfig,
    log::{HardState, LogHandle, LogRecord, RecordKind, RecoveredShard},
    opening::open::{self, OpenError},
    remote_shard::ShardChannels,
    replica::Replica,
    replica_core::{ReplicaParts, applied_entry},
    replication::{
        consensus::{Consensus, EntryId},
        raft::Raft,
        vote_transfer::merged_hard_state,
    },
    shard_metrics,
    store_jobs::fetch::Fetcher,
    store_jobs::flush::Flusher,
};

/// Everything that the replicas of a server share.
pub struct ReplicaOpener<C> {
    pub environment: Environment,
    pub effector: Arc<dyn EffectExecutor>,
    pub polls: Arc<dyn ClaimSource>,
    pub config: ShardsConfig,
    pub log: LogHandle,
    /// Set by the replica of the metadata group.
    pub metadata_sequence: Arc<AtomicU64>,
    /// Creates the consensus of a shard from Raft.
    pub wrap: WrapConsensus<C>,
}

/// Creates the consensus of a shard from Raft; tests add faults.
pub type WrapConsensus<C> = Arc<dyn Fn(u32, Raft) -> C + Send + Sync>;

/// A replica whose store and log belong together.
pub struct CheckedReplica<C> {
    pub compacted_to: u64,
    pub consensus: C,
    pub store: Arc<dyn Store>,
    pub state: State,
    pub metrics: Arc<ShardMetrics>,
}

/// The vote and the confirmed entries of a closed replica. They bind the next replica on its server, because the group
/// may take both for the same member.
#[derive(Clone, Copy)]
pub struct FormerReplica {
    pub hard_state: HardState,
    /// Last entry of its log.
    pub last_entry: EntryId,
}

/// Returns the record after which the log may drop all entries of a closed replica. `index` and `term` are those of its
/// last entry.
pub fn end_of_log(shard: u32, index: u64, term: u64) -> LogRecord {
    LogRecord { shard, kind: RecordKind::Compacted, term, index, payload: Vec::new() }
}

/// Checks that store and log of a replica belong together, and creates its consensus.
pub fn check<C>(
    state: State,
    store: Arc<dyn Store>,
    recovered: RecoveredShard,
    config: &ShardsConfig,
    wrap: &WrapConsensus<C>,
) -> Result<CheckedReplica<C>, OpenError> {
    let compacted_to = recovered.compacted_to.0;
    let metrics = shard_metrics(&state, recovered.last_index());
    let raft = open::consensus(&state, recovered, config.cluster, &config.replication)?;
    let metrics = config.metrics.register_shard(metrics);
    Ok(CheckedReplica { compacted_to, consensus: wrap(state.config.shard, raft), store, state, metrics })
}

impl<C: Consensus> ReplicaOpener<C> {
    /// Creates the replica, with its background jobs.
    pub fn create(
        &self,
        checked: CheckedReplica<C>,
        channels: ShardChannels,
        new_runs: NewRunGate,
        leader: SharedLeader,
    ) -> Result<Replica<C>, OpenError> {
        let CheckedReplica { compacted_to, consensus, store, state, metrics } = checked;
        let ShardChannels { inbox, events } = channels;
        let (config, environment, shard) = (&self.config, &self.environment, state.config.shard);
        let jobs = environment.jobs.as_ref();
        let disk_space = config.metrics.disk_space.clone();
        let fetcher = Fetcher::start(jobs, shard, store.clone(), events.0.clone());
        let flusher = Flusher::start(jobs, shard, store, disk_space.clone(), events.0.clone());
        Ok(Replica::new(ReplicaParts {
            shard,
            state,
            consensus,
            log: self.log.clone(),
            disk_space,
            refused_reports: config.metrics.refused_reports.clone(),
            clock: environment.clock.clone(),
            timer_precision: environment.timer_precision,
            entropy: environment.entropy.clone(),
            effector: self.effector.clone(),
            polls: self.polls.clone(),
            fetcher: fetcher.map_err(OpenError::Thread)?,
            flusher: flusher.map_err(OpenError::Thread)?,
            memory: config.metrics.memory.share(config.memory_bytes, shard != MachineConfig::META_SHARD),
            flush_slice: config.flush_slice,
            timer_page: config.timer_page,
            flush_after: config.flush_after,
            chunk_bytes: config.chunk_bytes,
            compacted_to,
            copy_number: config.copy_number,
            machine_version: config.replication.machine_version.clone(),
            failure: config.failure.clone(),
            inbox,
            new_runs,
            latest_batch_ns: config.metrics.latest_batch_ns.clone(),
            metadata_sequence: self.metadata_sequence.clone(),
            metrics,
            leader,
            network: config.replication.network.clone(),
            events,
        }))
    }

    /// Begins the log of a new replica after the last entry of its store. Returns once that is durable. The store
    /// is refused if it may lack entries that the former replica has confirmed.
    pub async fn begin_log(
        &self,
        replica: StoredReplica,
        former: FormerReplica,
    ) -> Result<CheckedReplica<C>, OpenError> {
        let StoredReplica { state, store } = replica;
        let (shard, applied) = (state.config.shard, applied_entry(&state));
        let hard_state = HardState { term: applied.term, vote: 0, commit: applied.index };
        let kind = RecordKind::Snapshot;
        let begin = LogRecord { shard, kind, term: applied.term, index: applied.index, payload: Vec::new() };
        let compacted_to = (applied.index, applied.term);
        let copied = RecoveredShard { hard_state, compacted_to, entries: Vec::new() };
        let hard_state = merged_hard_state(former.hard_state, former.last_entry, &copied);
        let hard_state = hard_state.ok_or(OpenError::OutdatedCopy { shard })?;
        let recovered = RecoveredShard { hard_state, ..copied };
        // Nothing is written unless the replica can be opened.
        let checked = check(state, store, recovered, &self.config, &self.wrap)?;
        self.append(vec![begin, hard_state.into_record(shard)]).await;
        Ok(checked)
    }

    /// Lets the log drop the entries of a replica that was closed.
    pub async fn end_log(&self, shard: u32, index: u64, term: u64) {
        self.append(vec![end_of_log(shard, index, term)]).await;
    }

    async fn append(&self, records: Vec<LogRecord>) {
        let (sender, synced) = oneshot::channel();
        // The receiver waits until the log has failed, at least.
        let done = move || {
            let _ = sender.send(());
        };
        self.log.append(records, Some(Box::new(done)));
        // If the log has failed, the server ends.
        let _ = synced.await;
    }
}
