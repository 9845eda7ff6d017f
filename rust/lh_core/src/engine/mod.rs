//! Assembles one server: data directory, shards, effects and frontend, on one thread or several (`engine_threads.rs`).
//!
//! ```text
//!   Engine::start ──► thread "lh-engine": directory ─► shards recover ─► effects connected ─► listeners ─► serving
//!   Engine::stop  ──► frontend rejects and drains ─► cold pool finishes ─► shards flush and stop ─► threads end
//! ```
//!
//! Only this module uses both frontend and shards. `engine.rs` of the crate lh_python exposes it to Python.

pub mod address;
pub mod archive;
mod assembly;
pub mod certificate_expiry;
mod cluster_peers;
pub mod data_directory;
pub mod definitions;
pub mod directory_lock;
pub mod doctor;
mod engine_threads;
mod fan_out;
pub mod fatal_error;
mod leader_calls;
mod listeners;
pub mod log_copy;
pub mod memory;
pub mod metrics;
mod replicas;
mod running_shards;
mod settings;
mod stop_deadline;
#[cfg(target_os = "linux")]
mod writeback;

use std::{
    io,
    net::SocketAddr,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::Ordering, mpsc},
    thread::JoinHandle,
    time::Duration,
};

use lh_machine::{
    Command, MachineConfig, Read, RejectionCode, Reply,
    internal::{MetaWrite, command},
};
pub use settings::{AuthenticationKind, EngineSettings, ListenerSettings, PeerSettings};
use tokio::{
    runtime::Handle,
    sync::{
        mpsc::{UnboundedSender, unbounded_channel},
        oneshot,
    },
};

use crate::{
    allocator,
    effects::EffectServices,
    engine::{
        directory_lock::DataDirectoryLock, fatal_error::FatalError, metrics::Sample, running_shards::ShardAddition,
        stop_deadline::StopDeadline,
    },
    environment,
    frontend::{
        call_metrics::CallMetrics, caller::audit::AuditQueue, cold_handler::ColdHandler, status::SHUTTING_DOWN,
    },
    peers::Peers,
    ports::{
        GroupRequest, MemberChange, MetaSnapshot, PollService, ServerCallHandler, ServerFailure, ServerMetrics,
        ShardError, ShardMessage, Store, TaskDefLoad,
    },
    shard::log::{SegmentPin, SegmentPins, SyncedExtent},
};

/// Timeout for replies that Python waits for and the engine itself does not limit.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout for replies that a shard gives by itself, from memory.
const GROUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Python threads that must be stopped after the frontend and before the shards.
pub trait ColdPool: ColdHandler + ServerCallHandler {
    /// Finishes what is queued; blocks.
    fn stop(&self);
}

/// Reason why the engine gives no reply.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The engine was not started, or has stopped.
    #[error("the engine is not running")]
    NotRunning,
    /// There was no reply in time; a write may still take effect.
    #[error("the engine did not answer in time")]
    TimedOut,
    /// A fatal error has occurred, so no reply can come; a write may still take effect.
    #[error("the server is stopping after a failure")]
    FatalError,
    /// The error of a shard.
    #[error(transparent)]
    Failed(#[from] ShardError),
}

/// Frontend, shards and effects of one server process.
pub struct Engine {
    settings: EngineSettings,
    stores: Vec<Option<Arc<dyn Store>>>,
    cold_pool: Arc<dyn ColdPool>,
    failure: Arc<FatalError>,
    stop_deadline: Arc<StopDeadline>,
    metrics: Arc<ServerMetrics>,
    state: Mutex<Option<RunningEngine>>,
    /// The parts of a running engine that have metrics. They are not in `state`, whose lock `start` holds for long.
    measured_parts: Mutex<Option<(Arc<CallMetrics>, Arc<Peers>)>>,
    /// Lock of the data directory, until the engine's thread takes it.
    directory_lock: Mutex<Option<DataDirectoryLock>>,
}

/// A started engine.
struct RunningEngine {
    /// Runtime of the first thread.
    runtime: Handle,
    effects: Arc<EffectServices>,
    peers: Arc<Peers>,
    segment_pins: SegmentPins,
    additions: UnboundedSender<ShardAddition>,
    /// Stop signal and handle of the first thread; taken by the call that stops the engine.
    shutdown: Option<(oneshot::Sender<Duration>, JoinHandle<()>)>,
    /// Runs until it is dropped.
    #[cfg(target_os = "linux")]
    writeback: Option<writeback::Writeback>,
}

/// Data that the engine's first thread reports once it serves.
struct StartedEngine {
    runtime: Handle,
    effects: Arc<EffectServices>,
    peers: Arc<Peers>,
    call_metrics: Arc<CallMetrics>,
    segment_pins: SegmentPins,
    /// Addresses of the listeners, in the order of the settings.
    addresses: Vec<SocketAddr>,
}

impl Engine {
    /// Creates an engine with these stores (run shards in order, then metadata; `None` = other servers store the shard)
    /// and cold threads, without starting it. `lock` is that of the data directory; if it is missing, `start` acquires
    /// it.
    pub fn new(
        settings: EngineSettings,
        stores: Vec<Option<Arc<dyn Store>>>,
        cold_pool: Arc<dyn ColdPool>,
        lock: Option<DataDirectoryLock>,
    ) -> io::Result<Self> {
        if settings.run_shards == 0 || stores.len() != settings.run_shards as usize + 1 {
            let message = "an engine needs at least one run shard, and one store per run shard and one for metadata";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
        }
        let metrics = Arc::new(ServerMetrics::new(Arc::new(environment::SystemClock::new())));
        Ok(Self {
            settings,
            stores,
            cold_pool,
            failure: Arc::default(),
            stop_deadline: Arc::default(),
            metrics,
            state: Mutex::default(),
            measured_parts: Mutex::default(),
            directory_lock: Mutex::new(lock),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Option<RunningEngine>> {
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    fn measured_parts(&self) -> MutexGuard<'_, Option<(Arc<CallMetrics>, Arc<Peers>)>> {
        self.measured_parts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Recovers every shard, then listens. Returns HOST:PORT of each listener, in the order of the settings.
    pub fn start(&self) -> io::Result<Vec<String>> {
        let mut running = self.lock();
        if running.is_some() {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, "the engine is already running"));
        }
        let lock = self.directory_lock.lock().unwrap_or_else(PoisonError::into_inner).take();
        let lock = lock.map_or_else(|| DataDirectoryLock::acquire_exclusive(&self.settings.data_dir), Ok)?;
        allocator::configure_for_server(self.settings.process_memory_bytes);
        let (start_sender, start_receiver) = mpsc::sync_channel(1);
        let ((stop, stopping), (additions, added)) = (oneshot::channel(), unbounded_channel());
        let requests = assembly::EngineRequests { additions: added, stopping };
        let parts = assembly::StartupParts {
            settings: self.settings.clone(),
            lock,
            stores: self.stores.clone(),
            cold_pool: self.cold_pool.clone(),
            failure: self.failure.clone(),
            metrics: self.metrics.clone(),
        };
        let name = std::thread::Builder::new().name("lh-engine".to_owned());
        let thread = name.spawn(move || assembly::run(parts, &start_sender, requests))?;
        let outcome: io::Result<StartedEngine> =
            start_receiver.recv().unwrap_or_else(|_| Err(io::Error::other("the engine's thread ended during start")));
        match outcome {
            Ok(StartedEngine { runtime, effects, peers, call_metrics, segment_pins, addresses }) => {
                *self.measured_parts() = Some((call_metrics, peers.clone()));
                *running = Some(RunningEngine {
                    runtime,
                    effects,
                    peers,
                    segment_pins,
                    additions,
                    shutdown: Some((stop, thread)),
                    #[cfg(target_os = "linux")]
                    writeback: writeback::Writeback::start(&self.settings.store_directories)
                        .inspect_err(writeback::warn)
                        .ok(),
                });
                Ok(addresses.iter().map(SocketAddr::to_string).collect())
            }
            Err(error) => {
                // The thread has reported its error; a panic after that has its own message.
                let _ = thread.join();
                Err(error)
            }
        }
    }

    /// Refuses the calls of clients while restored data still have what was erased after their backup, or ends that.
    pub fn set_erasing(&self, is_erasing: bool) {
        self.settings.is_erasing.store(is_erasing, Ordering::Release);
    }

    /// Ends all present and later polls with `UNAVAILABLE`, and keeps serving every other call (04/E-4600). Harmless if
    /// the engine is not running.
    pub fn stop_dispatching(&self) {
        if let Some(running) = self.lock().as_ref() {
            let _runtime = running.runtime.enter();
            running.effects.dispatcher.close_all(SHUTTING_DOWN);
        }
    }

    /// Announces a stop: after `drain`, present and later waits for slow replies end with [`EngineError::TimedOut`].
    pub fn prepare_stop(&self, drain: Duration) {
        self.stop_deadline.set(drain);
    }

    /// Stops the engine and waits until all threads have ended, except those that a fatal error blocks; `drain` limits
    /// the time for calls in flight. Blocks. Harmless if the engine is not running.
    pub fn stop(&self, drain: Duration) {
        // Calls in progress use the engine until they end, so `state` is kept until then.
        let shutdown = self.lock().as_mut().and_then(|running| running.shutdown.take());
        let Some((stop, thread)) = shutdown else { return self.cold_pool.stop() };
        // If the thread has ended already, the signal has no receiver.
        let _ = stop.send(drain);
        if thread.join().is_err() {
            self.failure.report(ServerFailure::other("the engine's thread panicked"));
        }
        if let Some(audit) = self.audit_queue() {
            audit.close();
        }
        self.measured_parts().take();
        self.lock().take();
    }

    /// Waits up to `timeout` for a fatal error and returns its reason.
    pub fn wait_for_failure(&self, timeout: Duration) -> Option<ServerFailure> {
        self.failure.wait(timeout)
    }

    /// Returns the metrics of this server. Never waits, not even while the server starts, stops or waits for its disk.
    pub fn metrics(&self) -> Vec<Sample> {
        let mut samples = Vec::new();
        metrics::shard_samples(&self.metrics, &mut samples);
        let parts = self.measured_parts().clone();
        if let Some((call_metrics, peers)) = parts {
            metrics::frontend_samples(&call_metrics, &mut samples);
            metrics::peer_samples(&peers, &mut samples);
        }
        samples
    }

    /// Returns the few metrics that describe this server and the others as members of a cluster. Never waits.
    pub fn member_metrics(&self) -> Vec<Sample> {
        let mut samples = vec![metrics::disk_space_sample(&self.metrics), metrics::pending_write_sample(&self.metrics)];
        let parts = self.measured_parts().clone();
        parts.into_iter().for_each(|(_, peers)| metrics::peer_samples(&peers, &mut samples));
        samples
    }

    /// Returns the number of runs that have ended while this server led their shards.
    pub fn ended_runs(&self) -> std::collections::BTreeMap<lh_machine::RunEnd, u64> {
        self.metrics.ended_runs.snapshot()
    }

    /// Returns the tasks and workers of the TaskDefs in each shard that this server leads.
    pub fn task_loads(&self, timeout: Duration) -> Result<Vec<TaskDefLoad>, EngineError> {
        let mut queues = Vec::new();
        for shard in 0..self.run_shards()? {
            queues.extend(self.send_to_shard_within(timeout, shard, |reply| ShardMessage::TaskLoads { reply })?);
        }
        Ok(queues)
    }

    /// Returns the server that leads a shard; `None` if this one does not know it.
    pub fn leader(&self, shard: u32) -> Result<Option<u64>, EngineError> {
        let running = self.lock();
        let running = running.as_ref().ok_or(EngineError::NotRunning)?;
        let unknown = || ShardError::Unavailable(format!("this server has no shard {shard}"));
        let handle = running.effects.shards.get(shard).ok_or_else(unknown)?;
        // If the group has removed this server while it was down, its replica learns of no leader. The reports of the
        // other servers are the fallback.
        Ok(handle.leader.get().filter(|_| !handle.is_remote()).or_else(|| running.peers.statuses.leaders.get(shard)))
    }

    /// Returns the metadata that this server has applied. Other servers may have newer entries, but this works without
    /// a leader.
    pub fn known_metadata(&self) -> Result<MetaSnapshot, EngineError> {
        self.send_group_request(MachineConfig::META_SHARD, |reply| GroupRequest::Metadata { reply })
    }

    /// Proposes a change of the members of a shard that this server leads; [`Engine::group_statuses`] shows when it is
    /// done.
    pub fn change_members(&self, shard: u32, changes: Vec<MemberChange>) -> Result<(), EngineError> {
        self.send_group_request(shard, |reply| GroupRequest::ChangeMembers { changes, reply })
    }

    /// Starts to transfer the leadership of a shard to another server; [`Engine::group_statuses`] shows when it is
    /// done.
    pub fn transfer_leadership(&self, shard: u32, to: u64) -> Result<(), EngineError> {
        self.send_group_request(shard, |reply| GroupRequest::Transfer { to, reply })
    }

    /// Returns the number of run shards.
    fn run_shards(&self) -> Result<u32, EngineError> {
        Ok(self.lock().as_ref().ok_or(EngineError::NotRunning)?.effects.shards.run().count() as u32)
    }

    fn peers(&self) -> Result<Arc<Peers>, EngineError> {
        self.lock().as_ref().map(|running| running.peers.clone()).ok_or(EngineError::NotRunning)
    }

    /// Calls a procedure of another server, and returns its response.
    pub fn call_server(
        &self,
        server: u64,
        rpc: &str,
        request: &[u8],
        timeout: Duration,
    ) -> Result<Vec<u8>, EngineError> {
        let response = self.peers()?.call(server, rpc, request);
        let outcome = self.run_on_engine(timeout, |_| Box::pin(response))?;
        let unreachable = || ShardError::Unavailable(format!("server {server} cannot be reached"));
        Ok(outcome.unwrap_or_else(|_| Err(unreachable()))?)
    }

    fn send_group_request<T: Send + 'static>(
        &self,
        shard: u32,
        request: impl FnOnce(oneshot::Sender<Result<T, ShardError>>) -> GroupRequest,
    ) -> Result<T, EngineError> {
        self.send_to_shard_within(GROUP_TIMEOUT, shard, |reply| ShardMessage::Group(request(reply)))
    }

    /// Runs a future on the engine's runtime and waits for it. Must not be called on a thread of the engine.
    fn run_on_engine<T: Send + 'static>(
        &self,
        timeout: Duration,
        operation: impl FnOnce(Arc<EffectServices>) -> std::pin::Pin<Box<dyn Future<Output = T> + Send>>,
    ) -> Result<T, EngineError> {
        let (sender, receiver) = mpsc::sync_channel(1);
        {
            let running = self.lock();
            let running = running.as_ref().ok_or(EngineError::NotRunning)?;
            let (operation, failure) = (operation(running.effects.clone()), self.failure.clone());
            let stop_deadline = self.stop_deadline.clone();
            running.runtime.spawn(async move {
                let outcome = tokio::select! {
                    outcome = operation => Ok(outcome),
                    () = failure.wait_raised() => Err(EngineError::FatalError),
                    () = stop_deadline.wait() => Err(EngineError::TimedOut),
                };
                // The caller may have stopped waiting.
                let _ = sender.send(outcome);
            });
        }
        receiver.recv_timeout(timeout).unwrap_or_else(|error| match error {
            mpsc::RecvTimeoutError::Timeout => Err(EngineError::TimedOut),
            mpsc::RecvTimeoutError::Disconnected => Err(EngineError::NotRunning),
        })
    }

    /// Sends a message with a reply sender to a shard, and waits for the reply.
    fn send_to_shard<T: Send + 'static>(
        &self,
        shard: u32,
        message: impl FnOnce(oneshot::Sender<Result<T, ShardError>>) -> ShardMessage,
    ) -> Result<T, EngineError> {
        self.send_to_shard_within(REPLY_TIMEOUT, shard, message)
    }

    fn send_to_shard_within<T: Send + 'static>(
        &self,
        timeout: Duration,
        shard: u32,
        message: impl FnOnce(oneshot::Sender<Result<T, ShardError>>) -> ShardMessage,
    ) -> Result<T, EngineError> {
        let (sender, receiver) = oneshot::channel();
        let message = message(sender);
        let outcome = self.run_on_engine(timeout, |effects| {
            effects.shards.send(shard, message);
            Box::pin(receiver)
        })?;
        Ok(outcome.unwrap_or_else(|_| Err(ShardError::Unavailable("the shard has stopped".to_owned())))?)
    }

    /// Returns the current metadata, including every acknowledged write.
    pub fn metadata(&self) -> Result<MetaSnapshot, EngineError> {
        self.send_to_shard(MachineConfig::META_SHARD, |reply| ShardMessage::Metadata { reply })
    }

    /// Waits until every run shard has applied all metadata that is stored by now, including unacknowledged writes.
    pub fn await_metadata_delivery(&self, timeout: Duration) -> Result<(), EngineError> {
        self.await_delivery(MachineConfig::META_SHARD, timeout)
    }

    /// Waits until other shards have applied all messages that this one has sent by now, except those that are parked
    /// in the outbox while their target tree moves.
    pub fn await_delivery(&self, shard: u32, timeout: Duration) -> Result<(), EngineError> {
        self.send_to_shard_within(timeout, shard, |reply| ShardMessage::AwaitDelivery { reply }).map(|_| ())
    }

    /// Writes metadata if the expected versions match. Returns true once the change is durable and every run shard has
    /// applied it, and false if a version differs.
    pub fn write_metadata(&self, write: MetaWrite, timeout: Duration) -> Result<bool, EngineError> {
        let command = Command { tenant: String::new(), kind: Some(command::Kind::MetaWrite(write)) };
        let outcome = self.run_on_engine(timeout, |effects| Box::pin(write_and_deliver(effects, command)))?;
        match outcome {
            Ok(()) => {}
            Err(ShardError::Rejected(rejection)) if rejection.code == RejectionCode::Aborted => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        // Another server may have written the change. This read waits until it is applied here, too.
        self.metadata()?;
        Ok(true)
    }

    /// Starts to listen for other servers on HOST:PORT; port 0 = any free. Returns the address that they get:
    /// `advertised`, or that of the listener.
    ///
    /// # Errors
    /// The engine is not running, or the address cannot be used.
    pub fn listen_for_peers(&self, address: &str, advertised: Option<String>) -> io::Result<String> {
        let peers = self.peers().map_err(io::Error::other)?;
        let address = address.to_owned();
        let result =
            self.run_on_engine(REPLY_TIMEOUT, |_| Box::pin(async move { peers.listen(&address, advertised).await }));
        result.map_err(io::Error::other)?
    }

    /// Sets the address HOST:PORT at which another server of the cluster was found.
    pub fn set_peer_address(&self, server: u64, address: String) -> Result<(), EngineError> {
        let peers = self.peers()?;
        self.run_on_engine(REPLY_TIMEOUT, |_| Box::pin(async move { peers.set_address(server, address) }))
    }

    /// Applies commands to a run shard at the same time. Returns for each why it was rejected, or `None`.
    ///
    /// # Errors
    /// The shard accepts no commands now; some may have been applied.
    pub fn propose(
        &self,
        shard: u32,
        commands: Vec<Command>,
        timeout: Duration,
    ) -> Result<Vec<Option<String>>, EngineError> {
        let outcomes = self.run_on_engine(timeout, |effects| {
            let receivers: Vec<_> =
                commands.into_iter().map(|command| effects.shards.propose(shard, command)).collect();
            Box::pin(async move {
                let mut outcomes = Vec::with_capacity(receivers.len());
                for receiver in receivers {
                    outcomes.push(receiver.await);
                }
                outcomes
            })
        })?;
        let rejection_reason = |outcome| match outcome {
            Ok(Ok(_)) => Ok(None),
            Ok(Err(ShardError::Rejected(rejection))) => Ok(Some(rejection.message)),
            Ok(Err(error)) => Err(error.into()),
            Err(_) => Err(ShardError::Unavailable("the shard has stopped".to_owned()).into()),
        };
        outcomes.into_iter().map(rejection_reason).collect()
    }

    /// Reads run data from a run shard, including every acknowledged write. Returns `None` if they do not exist.
    pub fn read(
        &self,
        shard: u32,
        tenant: String,
        read: Read,
        timeout: Duration,
    ) -> Result<Option<Vec<u8>>, EngineError> {
        let (reply, receiver) = oneshot::channel();
        let outcome = self.run_on_engine(timeout, |effects| {
            effects.shards.send(shard, ShardMessage::Read { tenant, read, reply });
            Box::pin(receiver)
        })?;
        match outcome.unwrap_or_else(|_| Err(ShardError::Unavailable("the shard has stopped".to_owned()))) {
            Err(ShardError::Rejected(rejection)) if rejection.code == RejectionCode::NotFound => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    /// Returns the time of the engine's clock, in ms since the epoch.
    pub fn wall_ms(&self) -> Result<i64, EngineError> {
        self.lock().as_ref().map(|running| running.effects.timers.wall_ms()).ok_or(EngineError::NotRunning)
    }

    /// Keeps the log files unchanged until the pin is dropped.
    pub fn pin_log(&self) -> Result<SegmentPin, EngineError> {
        Ok(self.lock().as_ref().ok_or(EngineError::NotRunning)?.segment_pins.pin())
    }

    /// Retains the log files from this segment on until the next call, for the archive; `None` retains nothing. Returns
    /// the range of the log that may be read.
    pub fn retain_log(&self, from: Option<u64>) -> Result<Option<SyncedExtent>, EngineError> {
        Ok(self.lock().as_ref().ok_or(EngineError::NotRunning)?.segment_pins.retain(from))
    }

    /// Returns how many commands that erase personal data this server has applied since its start.
    pub fn applied_erasures(&self) -> u64 {
        self.metrics.erasures()
    }

    /// Sets the free disk space that new work must leave, so that the stores can be compacted.
    pub fn reserve_for_compaction(&self, bytes: u64) {
        self.metrics.disk_space.reserve_for_compaction(bytes);
    }

    /// Returns hash slots with their recent load, in proportion to each other, if this server leads the shard.
    pub fn slot_load(&self, shard: u32) -> Vec<(usize, u64)> {
        self.metrics.shards().iter().filter(|it| it.shard == shard).flat_map(|it| it.slot_load.snapshot()).collect()
    }

    /// Deletes all present entries of the log, once the stores have persisted them, and waits until they have left the
    /// disk.
    pub fn expire_log(&self, timeout: Duration) -> Result<(), EngineError> {
        let expired = self.lock().as_ref().ok_or(EngineError::NotRunning)?.segment_pins.expire();
        self.run_on_engine(timeout, |_| Box::pin(expired))?.map_err(|_| EngineError::NotRunning)
    }

    /// Returns the queue of the audit log; `None` if there is none.
    pub fn audit_queue(&self) -> Option<&AuditQueue> {
        self.settings.audit.as_deref()
    }

    /// Returns the directory of log, lock and identity.
    pub fn data_dir(&self) -> &Path {
        &self.settings.data_dir
    }

    /// Brings the store of a run shard up to everything acknowledged so far.
    pub fn flush(&self, shard: u32) -> Result<(), EngineError> {
        self.send_to_shard(shard, |reply| ShardMessage::Flush { reply })
    }
}

/// Writes metadata and waits until every run shard has applied the change.
async fn write_and_deliver(effects: Arc<EffectServices>, command: Command) -> Result<(), ShardError> {
    let outcome = effects.shards.propose(MachineConfig::META_SHARD, command).await;
    match outcome.unwrap_or_else(|_| Err(ShardError::Unavailable("the metadata group has stopped".to_owned())))? {
        Reply::MetaWritten { sequence } => {
            if !effects.outbox.wait_delivered(MachineConfig::META_SHARD, sequence).await {
                let reason =
                    "the leader of the metadata group has changed; the change is stored and will reach all shards";
                return Err(ShardError::Unavailable(reason.to_owned()));
            }
        }
        Reply::Done
        | Reply::WfRun(_)
        | Reply::RequestedWfRun { .. }
        | Reply::Start(_)
        | Reply::CorrelatedEvent(_)
        | Reply::ScheduledWfRun(_)
        | Reply::ExternalEvent(_)
        | Reply::Checkpoint(_)
        | Reply::UserTaskRun(_)
        | Reply::QuotaUse(_) => {
            return Err(ShardError::Internal("a metadata write was not answered with its sequence".to_owned()));
        }
    }
    Ok(())
}
