//! Runs the engine's first thread: starts the parts in order, serves, and stops them in the opposite order.

use std::{
    io,
    sync::{Arc, mpsc::SyncSender},
    time::Duration,
};

use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot},
};

use crate::{
    effects::EffectServices,
    engine::{
        ColdPool, EngineSettings, StartedEngine,
        cluster_peers::{self, ClusterPeers},
        data_directory::{DataDirectory, Identity},
        directory_lock::DataDirectoryLock,
        engine_threads::{self, EngineThreads},
        fatal_error::FatalError,
        listeners::{self, ListenerCertificates},
        memory,
        running_shards::{RunningShards, ShardAddition},
    },
    environment,
    frontend::{
        self, Frontend, FrontendParts, caller::identity::Identities, server::RunningFrontend, test_clock::TestClock,
    },
    movable_clock::{self, OffsetClock},
    peers::{Peers, handshake::ServerIdentity, server_status::ServerStatuses},
    ports::{ClusterMachineVersion, Environment, FailureHandler, ServerFailure, ServerMetrics, SharedSlotTable, Store},
    shard::{self, ReplicationConfig, ShardsConfig},
};

/// Environment variable with which tests reduce the size of log segments.
const SEGMENT_BYTES_VARIABLE: &str = "LH_TEST_LOG_SEGMENT_BYTES";

/// Everything that the first thread needs.
pub(super) struct StartupParts {
    pub settings: EngineSettings,
    /// Lock of the data directory.
    pub lock: DataDirectoryLock,
    pub stores: Vec<Option<Arc<dyn Store>>>,
    pub cold_pool: Arc<dyn ColdPool>,
    pub failure: Arc<FatalError>,
    pub metrics: Arc<ServerMetrics>,
}

/// Requests of the engine's owner to the first thread.
pub(super) struct EngineRequests {
    pub additions: mpsc::UnboundedReceiver<ShardAddition>,
    /// Gets the limit of the time for calls in flight when the engine must stop.
    pub stopping: oneshot::Receiver<Duration>,
}

/// A server that has started.
struct RunningServer {
    frontend: RunningFrontend,
    shards: RunningShards,
    failure: Arc<FatalError>,
    /// Locked until everything else has ended.
    directory: DataDirectory,
}

/// Runs the engine's first thread. It ends after `stopping`, or after a failed start, which is reported to `started`.
pub(super) fn run(
    parts: StartupParts,
    started: &SyncSender<io::Result<StartedEngine>>,
    EngineRequests { mut additions, mut stopping }: EngineRequests,
) {
    let result = engine_threads::runtime().and_then(|runtime| {
        let threads = EngineThreads::start(runtime.handle().clone(), parts.settings.threads)?;
        Ok((runtime, threads))
    });
    let (runtime, threads) = match result {
        Ok(result) => result,
        Err(error) => return report_start(started, Err(error)),
    };
    let failure = parts.failure.clone();
    runtime.block_on(async {
        let cold_pool = parts.cold_pool.clone();
        match open(parts, &threads).await {
            Ok((server, started_engine)) => {
                report_start(started, Ok(started_engine));
                let drain = loop {
                    tokio::select! {
                        // A dropped sender means that the engine's owner is gone: stop at once.
                        drain = &mut stopping => break drain.unwrap_or_default(),
                        Some(addition) = additions.recv() => server.shards.add(addition),
                    }
                };
                // The stop waits for the cold threads, which must not wait for a new shard.
                drop(additions);
                server.stop(drain, cold_pool, &threads).await;
            }
            Err(error) => {
                stop_cold_pool(cold_pool).await;
                report_start(started, Err(error));
            }
        }
    });
    if !threads.stop() {
        failure.report(ServerFailure::other("a thread of the engine panicked"));
    }
}

fn report_start(started: &SyncSender<io::Result<StartedEngine>>, outcome: io::Result<StartedEngine>) {
    // The owner waits for exactly this message; if it has panicked, there is no receiver.
    let _ = started.send(outcome);
}

async fn open(parts: StartupParts, threads: &EngineThreads) -> io::Result<(RunningServer, StartedEngine)> {
    let StartupParts { settings, lock, stores, cold_pool, failure, metrics } = parts;
    let (clock, entropy) = (environment::SystemClock::new(), environment::SystemEntropy);
    let segment_bytes = segment_bytes()?;
    // Errors in certificates are reported at once and not after the recovery.
    let certificates = listeners::read_certificates(&settings)?;
    let mut directory = DataDirectory::open(lock, settings.run_shards, segment_bytes, &clock, &entropy)?;
    let mut environment = environment::real(&directory.log_directory())?;
    let test_clock = test_clock(&settings)?;
    if let Some(moved) = &test_clock {
        environment.clock = moved.clone();
    }
    let statuses = Arc::new(ServerStatuses::new(environment.clock, metrics.clone()));
    // A server whose clock is wrong uses the time of the others.
    environment.clock = statuses.clock.clone();
    let fatal_error = failure.clone();
    let on_failure: FailureHandler = Arc::new(move |reason| fatal_error.report(reason));
    let machine_version = ClusterMachineVersion::default();
    let (clock, poll_bytes) = (environment.clock.clone(), settings.call_memory_bytes / 2);
    let effects = EffectServices::new(clock, on_failure.clone(), poll_bytes, machine_version.clone());
    let effects = Arc::new(effects.with_tracer(settings.tracer.clone()));
    let Identity { cluster, server, .. } = directory.identity;
    let peers =
        Arc::new(Peers::new(ServerIdentity { cluster, server }, cluster_peers::security(&settings.peers)?, statuses));
    peers.set_call_handler(cold_pool.clone());
    let cluster_peers = Arc::new(ClusterPeers::new(cluster, server, peers.clone(), machine_version.clone()));
    let identities = Arc::<Identities>::default();
    // Until the metadata have a slot table, no slot has moved, so the original number of shards applies.
    let slots = SharedSlotTable::modulo(directory.identity.created_shards);
    let (shared_identities, shared_peers, shared_slots) = (identities.clone(), cluster_peers.clone(), slots.clone());
    effects.set_metadata_listener(move |metadata| {
        shared_slots.update(metadata);
        shared_identities.update(metadata);
        shared_peers.update(metadata);
    });
    // Every cluster starts with one server, and a server that joins gets a copy of its data.
    let replication = ReplicationConfig {
        server,
        network: peers.clone(),
        machine_version: machine_version.clone(),
        ..ReplicationConfig::single_server()
    };
    let config = shards_config(&settings, &directory, metrics, replication, on_failure)?;
    let retained_from = settings.log_retained_from;
    let shards = RunningShards::open(&environment, stores, &effects, &peers, &config, (threads, retained_from))?;
    tokio::spawn(memory::track_usage(
        config.metrics.memory.clone(),
        settings.process_memory_bytes,
        environment.clock.clone(),
    ));
    let shared_parts = SharedParts { effects: &effects, identities, cluster_peers, slots, threads, machine_version };
    let outcome = tokio::select! {
        outcome = serve(&settings, certificates, &environment, test_clock, &shards, shared_parts, cold_pool) => outcome,
        // If the log fails, no shard replies, so the recovery would never end.
        () = failure.wait_raised() => Err(io::Error::other("the server failed during its start")),
    };
    match outcome {
        Ok((frontend, started_engine)) => {
            directory.mark_in_use();
            Ok((RunningServer { frontend, shards, failure, directory }, started_engine))
        }
        Err(error) => {
            if !shards.stop(&failure).await {
                leak_lock(directory);
            }
            // The owner of the engine must get the cause.
            Err(failure.wait(Duration::ZERO).map_or(error, io::Error::other))
        }
    }
}

/// Returns the configuration of the shards.
fn shards_config(
    settings: &EngineSettings,
    directory: &DataDirectory,
    metrics: Arc<ServerMetrics>,
    replication: ReplicationConfig,
    failure: FailureHandler,
) -> io::Result<ShardsConfig> {
    Ok(ShardsConfig {
        metrics,
        cluster: directory.identity.cluster,
        copy_number: directory.copy_number(),
        run_shards: settings.run_shards,
        memory_bytes: settings.memory_limit_bytes,
        segment_bytes: segment_bytes()?,
        flush_slice: shard::limits::FLUSH_SLICE,
        timer_page: shard::limits::TIMER_PAGE,
        flush_after: shard::limits::FLUSH_AFTER,
        chunk_bytes: shard::limits::CHUNK_BYTES,
        replication,
        failure,
    })
}

/// Returns the clock that tests may move, if the settings enable it.
fn test_clock(settings: &EngineSettings) -> io::Result<Option<Arc<OffsetClock>>> {
    if settings.has_movable_clock {
        Ok(Some(Arc::new(OffsetClock::open(&settings.data_dir)?)))
    } else {
        movable_clock::require_zero_offset(&settings.data_dir).map(|()| None)
    }
}

/// Returns the size of log segments. Fault tests reduce it with [`SEGMENT_BYTES_VARIABLE`], so that a short run fills
/// many segments and compacts the log. It is no public setting, because a command must fit into a segment.
pub(super) fn segment_bytes() -> io::Result<u64> {
    let Ok(text) = std::env::var(SEGMENT_BYTES_VARIABLE) else { return Ok(shard::limits::SEGMENT_BYTES) };
    text.parse().map_err(|_| {
        let message = format!("{SEGMENT_BYTES_VARIABLE} must be a number of bytes, but is {text}");
        io::Error::new(io::ErrorKind::InvalidInput, message)
    })
}

/// Parts that the frontend shares with the rest of the server.
struct SharedParts<'a> {
    effects: &'a Arc<EffectServices>,
    identities: Arc<Identities>,
    cluster_peers: Arc<ClusterPeers>,
    slots: SharedSlotTable,
    threads: &'a EngineThreads,
    machine_version: ClusterMachineVersion,
}

/// Waits until the shards have recovered, then listens. A member of a cluster cannot recover without the other servers,
/// so it listens at once, and its callers wait in the shards.
async fn serve(
    settings: &EngineSettings,
    certificates: ListenerCertificates,
    environment: &Environment,
    test_clock: Option<Arc<OffsetClock>>,
    shards: &RunningShards,
    shared_parts: SharedParts<'_>,
    cold_pool: Arc<dyn ColdPool>,
) -> io::Result<(RunningFrontend, StartedEngine)> {
    if shards.is_single_server {
        shards.wait_recovered().await.map_err(io::Error::other)?;
    }
    let (listeners, addresses) = listeners::open(settings, certificates, environment).await?;
    let (effects, peers) = (shared_parts.effects.clone(), shared_parts.cluster_peers.peers.clone());
    let threads = shared_parts.threads.runtimes().to_vec();
    let parts = frontend_parts(settings, environment, shards, shared_parts, cold_pool);
    let mut frontend = Frontend::new(parts).with_tracer(settings.tracer.clone());
    if let Some(clock) = test_clock {
        frontend = frontend.with_test_clock(TestClock::new(clock, effects.clone()));
    }
    let (runtime, call_metrics) = (Handle::current(), frontend.metrics.clone());
    let running_frontend = frontend::server::serve_on(listeners, Arc::new(frontend), threads).await;
    Ok((
        running_frontend,
        StartedEngine { runtime, effects, peers, call_metrics, segment_pins: shards.segment_pins.clone(), addresses },
    ))
}

impl RunningServer {
    /// Stops the parts in the opposite order of the start, so that no part sends requests to one that has stopped.
    async fn stop(self, drain: Duration, cold_pool: Arc<dyn ColdPool>, threads: &EngineThreads) {
        tokio::select! {
            // Streams end a little later than their connections, and their claims are undone in the shards.
            () = async { self.frontend.stop(drain).await; threads.run_pending().await } => {}
            // After a fatal error, calls in flight get no response.
            () = self.failure.wait_raised() => {}
        }
        stop_cold_pool(cold_pool).await;
        if !self.shards.stop(&self.failure).await {
            leak_lock(self.directory);
        }
    }
}

/// Keeps the directory locked until the process ends, because threads that are still running may write to it.
fn leak_lock(directory: DataDirectory) {
    std::mem::forget(directory);
}

/// Stops the cold threads. They may wait for the engine, so the engine's thread must not block until they end.
async fn stop_cold_pool(cold_pool: Arc<dyn ColdPool>) {
    // Each cold thread has reported its own panic.
    let _ = tokio::task::spawn_blocking(move || cold_pool.stop()).await;
}

fn frontend_parts(
    settings: &EngineSettings,
    environment: &Environment,
    shards: &RunningShards,
    shared_parts: SharedParts<'_>,
    cold_pool: Arc<dyn ColdPool>,
) -> FrontendParts {
    let SharedParts { effects, identities, cluster_peers, slots, machine_version, .. } = shared_parts;
    FrontendParts {
        slots,
        run_shards: shards.run.clone(),
        metadata_leader: shards.meta.leader.clone(),
        clock: environment.clock.clone(),
        entropy: environment.entropy.clone(),
        polls: effects.dispatcher.clone(),
        event_waits: effects.event_waits.clone(),
        cold_handler: cold_pool,
        identities,
        version: settings.version.clone(),
        max_connections: settings.max_connections,
        time_zone: settings.time_zone.clone(),
        machine_version,
        call_memory_bytes: settings.call_memory_bytes,
        disk_space: shards.disk_space.clone(),
        refused_reports: shards.refused_reports.clone(),
        peer_hosts: cluster_peers,
        audit: settings.audit.clone(),
        is_erasing: settings.is_erasing.clone(),
    }
}
