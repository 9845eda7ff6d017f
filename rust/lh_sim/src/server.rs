//! Runs one server process, from its start to its end: the engine's shards and effects on simulated devices.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use lh_core::{
    effects::{EffectServices, shard_registry::ShardHandles},
    frontend::placement,
    peers::server_status::ServerStatuses,
    ports::{
        ClaimSource, Clock, ClusterMachineVersion, EffectExecutor, Environment, FailureHandler, GroupRequest,
        GroupStatus, MetaSnapshot, ServerFailure, ServerMetrics, ShardError, ShardHandle, ShardMessage, Store,
        TimerPrecision,
    },
    shard::{self, ReplicationConfig, ShardsConfig, log::SegmentPins},
};
use lh_machine::{
    Command, MachineConfig, Read, Reply,
    internal::{MetaWrite, command::Kind},
    key::MetaKind,
    pb,
};
use tokio::{
    runtime::Handle,
    sync::{Notify, oneshot},
    task::JoinHandle,
    time::timeout,
};

use crate::{
    devices::{
        clock::ServerClock, disk::SimulatedDisk, jobs::SimulatedSpawner, pause::Pausable,
        process_faults::ProcessFaults, store::SimulatedStore,
    },
    network::{AttachedProcess, Network, ProcessNetwork},
    plan::{CLUSTER, Plan},
    random::{Random, SharedRandom},
    specs::TENANT,
};

/// Interval at which a waiting client checks whether the process has ended.
const END_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Timeout for reading the status of a group.
const GROUP_STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// Devices, which outlive the process that uses them.
#[derive(Clone)]
pub struct Devices {
    /// The log directory.
    pub disk: SimulatedDisk,
    /// The stores: run shards by number, then the metadata group.
    pub stores: Vec<SimulatedStore>,
    /// Shards that only other servers store. The content of their stores is not used.
    pub remote_shards: BTreeSet<u32>,
}

impl Devices {
    /// Creates empty stores, and uses this disk for the log.
    pub fn new(plan: &Plan, disk: SimulatedDisk) -> Self {
        let stores = (0..=plan.run_shards).map(|_| SimulatedStore::default()).collect();
        Self { disk, stores, remote_shards: BTreeSet::new() }
    }
}

/// The server and the network of a process.
#[derive(Clone)]
pub struct ProcessContext {
    /// Number of the server.
    pub server: u64,
    /// The network between the servers.
    pub network: Arc<Network>,
}

/// The fatal error that a server has reported. The first one counts.
#[derive(Default)]
pub struct ProcessError {
    reason: Mutex<Option<String>>,
    on_change: Notify,
}

impl ProcessError {
    fn report(&self, reason: String) {
        self.reason.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(reason);
        self.on_change.notify_one();
    }

    /// Returns the reason, if there is one.
    pub fn reason(&self) -> Option<String> {
        self.reason.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits for a reason. Supports one waiter.
    pub async fn wait_raised(&self) {
        while self.reason().is_none() {
            self.on_change.notified().await;
        }
    }
}

/// A running server process.
pub struct ServerProcess {
    /// Its effects: timers, polls, outbox.
    pub runner: Arc<EffectServices>,
    /// Its lifetime and faults.
    pub faults: Arc<ProcessFaults>,
    /// Its fatal error, if it has reported one.
    pub error: Arc<ProcessError>,
    /// Pins segments of its log and knows their synced extent.
    pub segment_pins: SegmentPins,
    /// Its own status and what it knows of its peers, including their clocks.
    pub statuses: Arc<ServerStatuses>,
    /// Counts the reports that its frontend refuses.
    pub refused_reports: lh_core::ports::RefusedReports,
    /// Metadata that was last published to the server.
    known_metadata: Arc<Mutex<MetaSnapshot>>,
    /// Stores in the order of [`Devices::stores`]; `None` = the process has no replica of the shard.
    stores: Mutex<Vec<Option<Arc<SimulatedStore>>>>,
    /// Handles of the run shards by number, and as the last item that of the metadata group.
    handles: Vec<ShardHandle>,
    shards: JoinHandle<()>,
    timers: JoinHandle<()>,
    /// Loops that only a server with peers needs.
    peer_loops: Vec<JoinHandle<()>>,
}

/// Starts a server process on these devices. Must be called within the runtime.
///
/// # Errors
/// The engine's error message.
pub fn open(
    plan: &Plan,
    devices: &Devices,
    clock: &Arc<ServerClock>,
    faults: Arc<ProcessFaults>,
    context: &ProcessContext,
    random: &mut Random,
) -> Result<ServerProcess, String> {
    let error = Arc::<ProcessError>::default();
    let reported = error.clone();
    let failure: FailureHandler = Arc::new(move |failure: ServerFailure| reported.report(failure.message));
    let metrics = Arc::new(ServerMetrics::new(clock.clone()));
    let statuses = Arc::new(ServerStatuses::new(clock.clone(), metrics.clone()));
    let clock: Arc<dyn Clock> = statuses.clock.clone();
    let environment = environment(plan, devices, clock.clone(), &faults, &failure, random);
    let refused_reports = metrics.refused_reports.clone();
    let config = shards_config(plan, context, &faults, metrics, failure.clone());
    let runner = Arc::new(EffectServices::new(clock, failure, usize::MAX, config.replication.machine_version.clone()));
    let known_metadata = track_metadata(&runner);
    let stored = |(shard, store): (u32, &SimulatedStore)| {
        (!devices.remote_shards.contains(&shard)).then(|| Arc::new(store.clone()))
    };
    let own_stores: Vec<_> = (0..).zip(&devices.stores).map(stored).collect();
    let stores = own_stores.iter().map(|store| store.clone().map(|store| store as Arc<dyn Store>)).collect();
    let effects: Arc<dyn EffectExecutor> = runner.clone();
    let polls: Arc<dyn ClaimSource> = runner.dispatcher.clone();
    let shards = shard::open_with(&environment, stores, &effects, &polls, &config, plan.log)
        .map_err(|error| error.to_string())?;
    let handles = shards.handles().to_vec();
    let numbers = handles.iter().map(|handle| handle.shard);
    let peer_inboxes = numbers.zip(shards.peer_inboxes().iter().cloned()).collect();
    let process = AttachedProcess { peer_inboxes, faults: faults.clone(), statuses: statuses.clone() };
    context.network.attach(context.server, process);
    let segment_pins = shards.segment_pins();
    let shard_faults = faults.clone();
    let pausable = move |future| Pausable::new(shard_faults.clone(), future);
    let shards = tokio::spawn(shards.run_wrapped(vec![Handle::current()], pausable));
    let last = handles.len() - 1;
    runner.shards.set_handles(ShardHandles { run: handles[..last].to_vec().into(), meta: handles[last].clone() });
    let timers = tokio::spawn(Pausable::new(faults.clone(), runner.timers.clone().run()));
    let peer_loops = if plan.servers > 1 { spawn_peer_loops(context, &faults, &runner, &statuses) } else { Vec::new() };
    Ok(ServerProcess {
        runner,
        faults,
        error,
        segment_pins,
        statuses,
        refused_reports,
        known_metadata,
        stores: Mutex::new(own_stores),
        handles,
        shards,
        timers,
        peer_loops,
    })
}

/// Returns the simulated environment of the engine.
fn environment(
    plan: &Plan,
    devices: &Devices,
    clock: Arc<dyn Clock>,
    faults: &Arc<ProcessFaults>,
    failure: &FailureHandler,
    random: &mut Random,
) -> Environment {
    let disk = devices.disk.clone();
    // A job may block on a new log segment while the disk is full. It would block until there is space.
    let free_disk_space = Arc::new(move || disk.set_full(false));
    let spawner = SimulatedSpawner::new(faults.clone(), plan.delays, random.fork(), failure.clone(), free_disk_space);
    Environment {
        clock,
        entropy: Arc::new(SharedRandom::new(random.fork())),
        log_disk: Arc::new(devices.disk.clone()),
        jobs: Arc::new(spawner),
        timer_precision: TimerPrecision::Millisecond,
    }
}

/// Returns the settings of the shards of a process on this server.
fn shards_config(
    plan: &Plan,
    context: &ProcessContext,
    faults: &Arc<ProcessFaults>,
    metrics: Arc<ServerMetrics>,
    failure: FailureHandler,
) -> ShardsConfig {
    let network = ProcessNetwork { network: context.network.clone(), server: context.server, faults: faults.clone() };
    ShardsConfig {
        metrics,
        copy_number: 0,
        cluster: CLUSTER,
        run_shards: plan.run_shards,
        memory_bytes: plan.memory_bytes,
        segment_bytes: plan.log.segment_bytes,
        // The smallest slice, so that as many commands as possible are applied between the start and the end of a
        // flush.
        flush_slice: 1,
        // Small enough that the few timers of a simulation leave the memory and return.
        timer_page: 2,
        flush_after: Duration::from_millis(plan.flush_after_ms),
        chunk_bytes: plan.chunk_bytes,
        replication: ReplicationConfig {
            server: context.server,
            initial_voters: context.network.founders.clone(),
            network: Arc::new(network),
            log_cache_bytes: plan.log_cache_bytes,
            machine_version: ClusterMachineVersion::default(),
        },
        failure,
    }
}

/// Returns a copy of the published metadata that is updated on every change.
fn track_metadata(runner: &EffectServices) -> Arc<Mutex<MetaSnapshot>> {
    let known = Arc::<Mutex<MetaSnapshot>>::default();
    let updated = known.clone();
    runner.set_metadata_listener(move |snapshot| {
        snapshot.clone_into(&mut updated.lock().unwrap_or_else(PoisonError::into_inner));
    });
    known
}

/// Starts the loops that only a server with peers needs.
fn spawn_peer_loops(
    context: &ProcessContext,
    faults: &Arc<ProcessFaults>,
    runner: &Arc<EffectServices>,
    statuses: &Arc<ServerStatuses>,
) -> Vec<JoinHandle<()>> {
    // Without it, a shard that another server leads by now would keep polls for its tasks.
    let maintenance = tokio::spawn(Pausable::new(faults.clone(), runner.dispatcher.clone().run_maintenance()));
    let status_requests = context.network.clone().request_statuses(context.server, statuses.clone());
    vec![maintenance, tokio::spawn(Pausable::new(faults.clone(), status_requests))]
}

impl ServerProcess {
    /// Returns whether the cluster has only this server.
    pub fn is_single_server(&self) -> bool {
        self.peer_loops.is_empty()
    }

    /// Waits until every shard has applied its log; a shard replies only after that. Returns false if one has failed.
    pub async fn wait_recovered(&self) -> bool {
        let last = self.handles.len() - 1;
        let (reply, receiver) = oneshot::channel();
        // A shard that has failed drops the message, which closes the channel.
        let _ = self.handles[last].inbox.send(ShardMessage::Metadata { reply });
        let mut recovered = matches!(receiver.await, Ok(Ok(_)));
        for handle in &self.handles[..last] {
            let (reply, receiver) = oneshot::channel();
            let _ = handle.inbox.send(ShardMessage::Flush { reply });
            // A store without space returns an error, but its shard has recovered.
            recovered &= matches!(receiver.await, Ok(Ok(()) | Err(ShardError::DiskFull(_))));
        }
        recovered
    }

    /// Proposes a command of a client to the shard of this run, or of a correlation key.
    pub fn propose(&self, run: &str, kind: Kind) -> oneshot::Receiver<Result<Reply, ShardError>> {
        let shard = self.shard_of(run);
        self.runner.shards.propose(shard, Command { tenant: TENANT.to_owned(), kind: Some(kind) })
    }

    /// Proposes a change of metadata.
    pub fn define(&self, kind: Kind) -> oneshot::Receiver<Result<Reply, ShardError>> {
        let command = Command { tenant: TENANT.to_owned(), kind: Some(kind) };
        self.runner.shards.propose(MachineConfig::META_SHARD, command)
    }

    /// Sends a read about this run to its shard.
    pub fn read(&self, run: &str, read: Read) -> oneshot::Receiver<Result<Vec<u8>, ShardError>> {
        self.read_shard(self.shard_of(run), read)
    }

    /// Sends a read to a shard.
    pub fn read_shard(&self, shard: u32, read: Read) -> oneshot::Receiver<Result<Vec<u8>, ShardError>> {
        let (reply, receiver) = oneshot::channel();
        self.runner.shards.send(shard, ShardMessage::Read { tenant: TENANT.to_owned(), read, reply });
        receiver
    }

    /// Returns the groups of the shards that this server stores, without those that do not reply in time.
    pub async fn groups(&self) -> Vec<(u32, GroupStatus)> {
        let requests: Vec<_> = self.handles.iter().map(|handle| (handle.shard, self.group(handle.shard))).collect();
        let mut groups = Vec::new();
        for (shard, request) in requests {
            groups.extend(request.await.map(|group| (shard, group)));
        }
        groups
    }

    /// Requests the group of a shard at once; `None` = this server has no replica, or does not reply in time.
    pub fn group(&self, shard: u32) -> impl Future<Output = Option<GroupStatus>> + use<> {
        let (reply, receiver) = oneshot::channel();
        self.send_group_request(shard, GroupRequest::Status { reply });
        async { timeout(GROUP_STATUS_TIMEOUT, receiver).await.ok()?.ok()?.ok().filter(|it| !it.voters.is_empty()) }
    }

    /// Returns the store of a run shard, if the process has a replica of it.
    pub fn store(&self, shard: u32) -> Option<Arc<SimulatedStore>> {
        self.stores.lock().unwrap_or_else(PoisonError::into_inner)[shard as usize].clone()
    }

    /// Records that the process has opened a replica of a run shard, or is about to close it.
    pub fn set_store(&self, shard: u32, store: Option<SimulatedStore>) {
        self.stores.lock().unwrap_or_else(PoisonError::into_inner)[shard as usize] = store.map(Arc::new);
    }

    /// Returns the store of a run shard once it has every acknowledged write; `None` = no response, or no replica.
    pub async fn flushed_store(&self, shard: u32) -> Option<Arc<SimulatedStore>> {
        let store = self.store(shard)?;
        let (reply, receiver) = oneshot::channel();
        let _ = self.handles[shard as usize].inbox.send(ShardMessage::Flush { reply });
        receiver.await.ok()?.ok()?;
        // The replica may have been closed meanwhile.
        self.store(shard).filter(|current| Arc::ptr_eq(current, &store))
    }

    /// Returns a tenant of the metadata group that was not published to this server.
    pub async fn unpublished_tenant(&self) -> Option<String> {
        let (reply, receiver) = oneshot::channel();
        self.send_group_request(MachineConfig::META_SHARD, GroupRequest::Metadata { reply });
        let published = receiver.await.ok()?.ok()?;
        let known = self.known_metadata.lock().unwrap_or_else(PoisonError::into_inner);
        let mut tenants = published.keys().filter(|key| key.first() == Some(&(MetaKind::Tenant as u8)));
        let missing = tenants.find(|key| !known.contains_key(*key))?;
        Some(String::from_utf8_lossy(missing).into_owned())
    }

    /// Returns the numbers of all shards.
    pub fn shards(&self) -> Vec<u32> {
        self.handles.iter().map(|handle| handle.shard).collect()
    }

    /// Sends a request to the group of a shard.
    pub fn send_group_request(&self, shard: u32, request: GroupRequest) {
        self.runner.shards.send(shard, ShardMessage::Group(request));
    }

    /// Returns whether this server answers a write and a read of a shard, wherever its leader is. Both are about a
    /// missing run.
    pub async fn is_responsive(&self, shard: u32) -> bool {
        let run = pb::WfRunId { id: "nobody".to_owned(), parent_wf_run_id: None };
        let is_meta = shard == MachineConfig::META_SHARD;
        let write = if is_meta {
            Kind::MetaWrite(MetaWrite::default())
        } else {
            Kind::StopWfRun(pb::StopWfRunRequest { wf_run_id: Some(run.clone()), thread_run_number: 0 })
        };
        let shards = &self.runner.shards;
        let written = shards.propose(shard, Command { tenant: TENANT.to_owned(), kind: Some(write) }).await;
        if !matches!(written, Ok(Ok(_) | Err(ShardError::Rejected(_)))) {
            return false;
        }
        if is_meta {
            let (reply, receiver) = oneshot::channel();
            shards.send(shard, ShardMessage::Metadata { reply });
            return matches!(receiver.await, Ok(Ok(_)));
        }
        let (reply, receiver) = oneshot::channel();
        shards.send(shard, ShardMessage::Read { tenant: TENANT.to_owned(), read: Read::WfRun(run), reply });
        matches!(receiver.await, Ok(Ok(_) | Err(ShardError::Rejected(_))))
    }

    /// Returns the shard of a run, which is that of its root.
    fn shard_of(&self, run: &str) -> u32 {
        let root = run.split('_').next().unwrap_or_default();
        placement::shard_of(TENANT, root, self.handles.len() - 1) as u32
    }

    /// Waits until the process has ended.
    pub async fn wait_ended(&self) {
        while !self.faults.has_ended() {
            tokio::time::sleep(END_CHECK_INTERVAL).await;
        }
    }

    /// Ends the process without warning.
    pub fn kill(&self) {
        self.faults.end();
        self.shards.abort();
        self.timers.abort();
        self.peer_loops.iter().for_each(JoinHandle::abort);
    }

    /// Stops the process as an operator does. Returns false if it does not end in time.
    pub async fn stop(self: Arc<Self>, stop_timeout: Duration) -> bool {
        self.timers.abort();
        let stopped = async {
            for handle in &self.handles {
                let (reply, receiver) = oneshot::channel();
                let _ = handle.inbox.send(ShardMessage::Stop { reply });
                // A closed channel means that the shard has failed, which is reported.
                let _ = receiver.await;
            }
            while !self.shards.is_finished() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(stop_timeout, stopped).await.is_ok() && self.error.reason().is_none()
    }
}
