//! Runs the shards of a server: commands become batches, which are replicated, applied by the machine and stored.
//!
//! ```text
//!   shard_host.rs        a shard with or without a replica   remote_shard.rs    forwards requests to other servers
//!   replica.rs           event loop of one replica           replica_core.rs    state, log and store; applies commands
//!   leader.rs            state that only a leader has        follower.rs        applies the log, forwards requests
//!   batching/            admission control, selection of commands and claims for a batch, large commands,
//!                        requests for the polls of other servers
//!   commit.rs            apply, execute effects, reply       reads.rs           reads from memory and store
//!   timer_window.rs      reads the next timers               store_jobs/        fetches and flushes in the background
//!   moving_trees.rs      sends requests on whose tree moves to another shard
//!   heartbeats.rs        times out attempts whose workers have fallen silent
//!   replication/         consensus: raft-rs, membership, read index
//!   log/                 one log for all shards              opening/           start-up, and shards that come later
//!   doctor/              examines log and stores of a stopped server
//!   archive/             brings a backup to a later moment, with the archived log
//! ```
//!
//! Not part of this module: workflow rules (they are in the machine), the frontend, execution of effects, Python.

pub mod archive;
pub mod batching;
mod commit;
pub mod doctor;
mod event;
mod follower;
mod former_leaders;
mod heartbeats;
mod leader;
pub mod limits;
pub mod log;
mod moving_trees;
mod opening;
mod precision_timer;
mod reads;
mod remote_shard;
mod replica;
mod replica_core;
pub mod replication;
mod shard_host;
mod store_jobs;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod testing;
#[cfg(test)]
mod tests;
mod timer_window;

use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use lh_machine::{MachineConfig, State};
pub use opening::open::{OpenError, load, load_applied_entry, stopped_consensus};
pub use opening::shard_adder::ShardAdder;
pub use replication::compatibility::UnsupportedVersion;
use tokio::{runtime::Handle, sync::mpsc, task::JoinSet};

use self::{
    log::{ClusterId, Log, LogConfig, LogHandle, SegmentPins},
    opening::replica_opener::{ReplicaOpener, WrapConsensus},
    replication::{consensus::Consensus, raft::Raft},
    shard_host::ShardHost,
};
use crate::ports::{
    ClaimSource, ClusterMachineVersion, DiskSpace, EffectExecutor, Environment, FailureHandler, PeerInbox, PeerNetwork,
    ServerFailure, ServerMetrics, ShardError, ShardHandle, ShardMessage, ShardMetrics, SharedDiskSpace, Store,
};

/// Settings of all shards of a server.
#[derive(Clone)]
pub struct ShardsConfig {
    /// Identity of the cluster. A log of another cluster is refused.
    pub cluster: ClusterId,
    /// Number of this copy of the data; 0 = the original. It makes the ids of a copy differ from those of the original.
    pub copy_number: u32,
    /// Number of run shards when the server starts.
    pub run_shards: u32,
    /// Bytes of runs that may be in memory, over all shards.
    pub memory_bytes: usize,
    /// Size of a segment file of the log in bytes, see [`limits::SEGMENT_BYTES`].
    pub segment_bytes: u64,
    /// Number of objects that are encoded for a flush before the loop checks for events, see [`limits::FLUSH_SLICE`].
    pub flush_slice: usize,
    /// Number of timers that a leader reads at a time, see [`limits::TIMER_PAGE`].
    pub timer_page: usize,
    /// Longest time that a change is only in memory and in the log, see [`limits::FLUSH_AFTER`].
    pub flush_after: Duration,
    /// Bytes of a large command in one log entry while other commands are active, see [`limits::CHUNK_BYTES`].
    pub chunk_bytes: usize,
    /// Servers that replicate the shards.
    pub replication: ReplicationConfig,
    /// Called with a sentence when the server cannot continue (log or store failed, a bug in the machine). Nothing is
    /// acknowledged after it; the process should end.
    pub failure: FailureHandler,
    /// Metrics that the shards update.
    pub metrics: Arc<ServerMetrics>,
}

/// The servers that replicate the shards, as seen by one of them.
#[derive(Clone)]
pub struct ReplicationConfig {
    /// Number of this server; unique in the cluster and not 0.
    pub server: u64,
    /// Members of a new cluster, the same list on each of them. An existing cluster has its members in the store.
    pub initial_voters: Vec<u64>,
    /// Sends messages to the other servers.
    pub network: Arc<dyn PeerNetwork>,
    /// Bytes of applied entries that each shard caches for peers that lack them, see [`limits::LOG_CACHE_BYTES`].
    pub log_cache_bytes: usize,
    /// Machine version that all members support.
    pub machine_version: ClusterMachineVersion,
}

impl ReplicationConfig {
    /// Returns the configuration of a cluster of one server.
    pub fn single_server() -> Self {
        let kept_bytes = limits::LOG_CACHE_BYTES;
        Self {
            server: 1,
            initial_voters: vec![1],
            network: Arc::new(NoPeerNetwork),
            log_cache_bytes: kept_bytes,
            machine_version: ClusterMachineVersion::default(),
        }
    }
}

/// Network of a server without peers.
struct NoPeerNetwork;

impl PeerNetwork for NoPeerNetwork {
    fn send(&self, shard: u32, to: u64, _message: Vec<u8>) {
        debug_assert!(false, "shard {shard} has a message for peer {to}, but this server has no peers");
    }

    fn forward_request(&self, _shard: u32, to: u64, message: ShardMessage) {
        message.reject(ShardError::Unavailable(format!("server {to} leads the shard, but cannot be reached")));
    }
}

/// The event loop of one shard. It completes when the shard has stopped.
pub type ShardFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// All shards of a server, opened but not yet running.
pub struct Shards<C = Raft> {
    handles: Vec<ShardHandle>,
    hosts: Vec<ShardHost<C>>,
    adder: ShardAdder<C>,
    added_hosts: mpsc::UnboundedReceiver<ShardHost<C>>,
    log: LogHandle,
    disk_space: SharedDiskSpace,
    failure: FailureHandler,
}

/// Opens log and stores. `stores` has those of the run shards by number, then that of the metadata group; `None` =
/// other servers store the shard. Blocks while it reads them. The caller must hold the lock of the data directory.
///
/// # Errors
/// [`OpenError`] if anything is damaged, missing or does not belong together. No acknowledged data was changed then.
pub fn open(
    environment: &Environment,
    stores: Vec<Option<Arc<dyn Store>>>,
    effector: &Arc<dyn EffectExecutor>,
    polls: &Arc<dyn ClaimSource>,
    config: &ShardsConfig,
) -> Result<Shards, OpenError> {
    open_with(environment, stores, effector, polls, config, LogConfig::new(config.cluster, config.segment_bytes))
}

/// Like [`open`], with a given log configuration, for tests and the simulator.
///
/// # Errors
/// As [`open`].
pub fn open_with(
    environment: &Environment,
    stores: Vec<Option<Arc<dyn Store>>>,
    effector: &Arc<dyn EffectExecutor>,
    polls: &Arc<dyn ClaimSource>,
    config: &ShardsConfig,
    log_config: LogConfig,
) -> Result<Shards, OpenError> {
    open_with_consensus(environment, stores, effector, polls, config, log_config, Arc::new(|_, raft| raft))
}

/// Like [`open_with`], with a consensus that wraps Raft.
fn open_with_consensus<C: Consensus>(
    environment: &Environment,
    stores: Vec<Option<Arc<dyn Store>>>,
    effector: &Arc<dyn EffectExecutor>,
    polls: &Arc<dyn ClaimSource>,
    config: &ShardsConfig,
    log_config: LogConfig,
    wrap: WrapConsensus<C>,
) -> Result<Shards<C>, OpenError> {
    let run_shards = config.run_shards;
    if stores.len() != run_shards as usize + 1 {
        return Err(OpenError::Stores { stores: stores.len(), run_shards });
    }
    let disk_space = config.metrics.disk_space.clone();
    let (jobs, disk) = (environment.jobs.as_ref(), environment.log_disk.clone());
    let (log, mut recovered) = Log::open_prepared(disk, jobs, log_config, &disk_space, &config.failure)?;
    if let Some(shard) = recovered.keys().find(|shard| **shard >= run_shards && **shard != MachineConfig::META_SHARD) {
        return Err(OpenError::UnknownShard { shard: *shard, run_shards });
    }
    let mut checked_replicas = Vec::new();
    for (shard, store) in (0..run_shards).chain([MachineConfig::META_SHARD]).zip(stores) {
        let recovered_shard = recovered.remove(&shard).unwrap_or_default();
        let checked = match store {
            Some(store) => {
                let state = opening::open::load(MachineConfig { shard, run_shards }, &store)?;
                Ok(opening::replica_opener::check(state, store, recovered_shard, config, &wrap)?)
            }
            None => Err(recovered_shard),
        };
        checked_replicas.push((shard, checked));
    }
    let log = log::spawn(jobs, log, config.metrics.clone(), config.failure.clone()).map_err(OpenError::Thread)?;
    let opener = Arc::new(ReplicaOpener {
        environment: environment.clone(),
        effector: effector.clone(),
        polls: polls.clone(),
        config: config.clone(),
        log: log.clone(),
        metadata_sequence: Arc::default(),
        wrap,
    });
    let hosts = checked_replicas.into_iter().map(|(shard, checked)| ShardHost::new(&opener, shard, checked));
    let hosts = hosts.collect::<Result<Vec<_>, _>>()?;
    let handles = hosts.iter().map(|host| host.handle.clone()).collect();
    let (sender, added_hosts) = mpsc::unbounded_channel();
    let adder = ShardAdder { opener, hosts: sender };
    Ok(Shards { handles, hosts, adder, added_hosts, log, disk_space, failure: config.failure.clone() })
}

/// Creates the metrics of a shard from its loaded state and the last index of its log.
fn shard_metrics(state: &State, recovers_to: u64) -> ShardMetrics {
    let (shard, opened_at) = (state.config.shard, state.applied().index);
    let metrics =
        ShardMetrics { shard, opened_index: opened_at, recovery_target: recovers_to, ..ShardMetrics::default() };
    metrics.applied_index.store(opened_at, Relaxed);
    metrics
}

impl<C: Consensus + Send + 'static> Shards<C> {
    /// Returns the handles of the run shards by number, then that of the metadata group. Messages that are sent before
    /// a shard runs wait in its inbox.
    pub fn handles(&self) -> &[ShardHandle] {
        &self.handles
    }

    /// Returns whether this server is the only voter of all shards, so that it will lead them as soon as it has
    /// recovered.
    pub fn is_single_server(&self) -> bool {
        self.hosts.iter().all(ShardHost::is_sole_voter)
    }

    /// Returns the pins that keep log segments from being recycled while other components read them.
    pub fn segment_pins(&self) -> SegmentPins {
        self.log.segment_pins.clone()
    }

    /// Returns the inboxes for messages of peers: run shards by number, then the metadata group.
    pub fn peer_inboxes(&self) -> Vec<Arc<dyn PeerInbox>> {
        self.hosts.iter().map(|host| host.peer_inbox.clone() as Arc<dyn PeerInbox>).collect()
    }

    /// Returns the means to add shards while these run. It keeps the log open, so it must be dropped before they stop.
    pub fn adder(&self) -> ShardAdder<C> {
        ShardAdder { opener: self.adder.opener.clone(), hosts: self.adder.hosts.clone() }
    }

    /// Runs all shards on the thread of the caller, see [`Shards::run_on`].
    pub async fn run(self) {
        self.run_on(vec![Handle::current()]).await;
    }

    /// Runs all shards as tasks of these runtimes (which need time and I/O) until all were stopped by
    /// [`crate::ports::ShardMessage::Stop`] or have failed. Then everything is in the stores and the log is closed. The
    /// metadata group runs on the first runtime; run shards are distributed from the last one on.
    pub async fn run_on(self, threads: Vec<Handle>) {
        self.run_wrapped(threads, |shard| shard).await;
    }

    /// Like [`Shards::run_on`], with every shard's future wrapped by `wrap`: a simulator uses it to suspend processes.
    pub async fn run_wrapped<F>(self, threads: Vec<Handle>, wrap: impl Fn(ShardFuture) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let Self { handles, hosts, adder, mut added_hosts, log, disk_space, failure } = self;
        drop((handles, adder));
        let mut tasks = JoinSet::new();
        let spawn = |tasks: &mut JoinSet<()>, host: ShardHost<C>| {
            let thread = match host.handle.shard {
                MachineConfig::META_SHARD => 0,
                shard => threads.len() - 1 - shard as usize % threads.len(),
            };
            tasks.spawn_on(wrap(Box::pin(host.run())), &threads[thread]);
        };
        hosts.into_iter().for_each(|host| spawn(&mut tasks, host));
        loop {
            tokio::select! {
                biased;
                Some(host) = added_hosts.recv() => spawn(&mut tasks, host),
                ended = tasks.join_next() => match ended {
                    Some(Ok(())) => {}
                    Some(Err(error)) => failure(ServerFailure::other(format!("a shard has panicked: {error}"))),
                    None => break,
                },
            }
        }
        // The log job ends with its last handle. Records that it still has to write were not acknowledged. On a full
        // disk it may wait for ever, so it is not joined then.
        let log = log.close();
        if disk_space.get() < DiskSpace::Full && !log.join() {
            failure(ServerFailure::other("the log has panicked"));
        }
    }
}
