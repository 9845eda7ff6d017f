//! Defines the classes `EngineConfig` and `Engine` of the extension. Other Python threads can run while a method waits.
//!
//! Most methods only convert their arguments and call the engine of `lh_core`, usually through `Engine::request`, which
//! releases Python's lock and converts the errors. `python/littlehorse/_core.pyi` documents the classes and their
//! methods.

use std::{num::NonZero, path::PathBuf, sync::Arc, time::Duration};

use lh_machine::{
    Command, Read, cron,
    internal::{
        self, MetaWrite, engine_settings,
        meta_write::{Expect, Write},
    },
};
use prost::Message;
use pyo3::{
    exceptions::{PyOSError, PyValueError},
    prelude::*,
    types::{PyBytes, PyDict},
};

use lh_core::{
    engine::{
        self, AuthenticationKind, ColdPool, EngineError, EngineSettings, ListenerSettings, PeerSettings, address,
        data_directory, metrics::Sample,
    },
    environment::SystemClock,
    frontend::{
        caller::audit::{AuditQueue, AuditRecord},
        cold_handler::IdentityProvider,
        connection::tls::TlsFiles,
        hot::get_server_version,
        routes as table,
    },
    ports::Store,
};

use crate::{
    checks::{self, CheckResult},
    cold_threads::ColdThreads,
    errors, groups,
    identity_provider::PythonIdentityProvider,
    log_copy::{DirectoryLock, LogPin},
    named_tuples::{ENGINE_VALUES, NamedTuple, named_tuple},
    store::PythonStore,
};

/// Converts the settings of one listener.
fn listener(listener: engine_settings::ListenerSettings) -> PyResult<ListenerSettings> {
    let bad_address = |text| PyValueError::new_err(format!("advertise must be HOST:PORT, but is {text}"));
    let advertise = match listener.advertise {
        Some(text) => Some(address::parse_host(&text).ok_or_else(|| bad_address(text))?),
        None => None,
    };
    let client_ca = listener.client_ca.map(PathBuf::from);
    let tls = match (listener.certificate, listener.key) {
        (Some(certificate), Some(key)) => {
            Some(TlsFiles { certificate: certificate.into(), key: key.into(), client_ca })
        }
        (None, None) if client_ca.is_none() => None,
        _ => return Err(PyValueError::new_err("a listener with TLS needs a certificate and its key")),
    };
    let verifies_clients = tls.as_ref().is_some_and(|files| files.client_ca.is_some());
    let authentication = match listener.authentication.as_str() {
        "none" => AuthenticationKind::None,
        "certificate" if verifies_clients => AuthenticationKind::Certificate,
        "token" => AuthenticationKind::Token,
        other => return Err(PyValueError::new_err(format!("this listener cannot authenticate by {other}"))),
    };
    Ok(ListenerSettings { address: listener.address, advertise, tls, authentication })
}

/// Converts the settings of connections between servers.
fn peers(peers: engine_settings::PeerSettings) -> PyResult<PeerSettings> {
    let tls = match (peers.certificate, peers.key, peers.ca) {
        (Some(certificate), Some(key), Some(ca)) => {
            Some(TlsFiles { certificate: certificate.into(), key: key.into(), client_ca: Some(ca.into()) })
        }
        (None, None, None) => None,
        _ => {
            return Err(PyValueError::new_err(
                "servers need a certificate, its key and the authority that signs them, or none of these",
            ));
        }
    };
    Ok(PeerSettings { tls, plain_text: peers.plain_text })
}

/// Settings of the engine; immutable.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct EngineConfig {
    settings: EngineSettings,
    cold_threads: usize,
}

#[pymethods]
impl EngineConfig {
    #[new]
    #[pyo3(signature = (settings, identity_provider=None, tracer=None, /))]
    fn new(
        settings: &[u8],
        identity_provider: Option<Py<PyAny>>,
        tracer: Option<PyRef<'_, crate::tracer::Tracer>>,
    ) -> PyResult<Self> {
        let settings = internal::EngineSettings::decode(settings)
            .map_err(|error| PyValueError::new_err(format!("these are no EngineSettings: {error}")))?;
        if settings.run_shards == 0 || settings.cold_threads == 0 || settings.threads == 0 {
            return Err(PyValueError::new_err("run_shards, cold_threads and threads must be at least 1"));
        }
        let time_zone = settings.time_zone;
        if cron::zone(&time_zone).is_none() {
            let text = format!("there is no time zone '{time_zone}'; one is Europe/Berlin");
            return Err(PyOSError::new_err((libc::EINVAL, text)));
        }
        let version = settings.version;
        let bad_version = || PyValueError::new_err(format!("{version} is not of the form major.minor.patch[-pre]"));
        let version = get_server_version::parse(&version).ok_or_else(bad_version)?;
        let provider = identity_provider
            .map(|introspect| Arc::new(PythonIdentityProvider::new(introspect)) as Arc<dyn IdentityProvider>);
        let cold_threads = settings.cold_threads as usize;
        let settings = EngineSettings {
            is_erasing: Arc::default(),
            data_dir: settings.data_dir.into(),
            store_directories: settings.store_dirs.into_iter().map(PathBuf::from).collect(),
            listeners: settings.listeners.into_iter().map(listener).collect::<PyResult<Vec<_>>>()?,
            identity_provider: provider,
            run_shards: settings.run_shards,
            threads: settings.threads as usize,
            memory_limit_bytes: settings.run_memory_bytes as usize,
            process_memory_bytes: settings.process_memory_bytes as usize,
            call_memory_bytes: settings.call_memory_bytes as usize,
            max_connections: settings.max_connections as usize,
            time_zone,
            version,
            has_movable_clock: settings.movable_clock,
            tracer: tracer.map(|tracer| tracer.shared()),
            log_retained_from: settings.log_retained_from,
            peers: peers(settings.peers.unwrap_or_default())?,
            audit: settings.audit.then(|| Arc::new(AuditQueue::new(Arc::new(SystemClock::new())))),
        };
        Ok(Self { settings, cold_threads })
    }
}

impl ColdPool for ColdThreads {
    fn stop(&self) {
        ColdThreads::stop(self);
    }
}

/// Returns how many processors this process may use at a time, according to its affinity and the quotas of its control
/// groups.
#[pyfunction]
#[pyo3(signature = (/))]
pub fn available_processors() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// Returns the memory of this process, as it counts towards `--memory-limit`.
#[pyfunction]
#[pyo3(signature = (/))]
pub fn resident_bytes() -> PyResult<usize> {
    Ok(lh_core::engine::memory::resident_bytes()?)
}

/// Frontend, shards and effects of one server process.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct Engine {
    engine: engine::Engine,
}

impl Engine {
    /// Runs an operation on the engine without blocking other Python threads.
    fn request<T: Send>(
        &self,
        py: Python<'_>,
        operation: impl FnOnce(&engine::Engine) -> Result<T, EngineError> + Send,
    ) -> PyResult<T> {
        py.detach(|| operation(&self.engine)).map_err(|error| match error {
            EngineError::Failed(shard_error) => errors::from_shard_error(py, &shard_error),
            EngineError::FatalError => errors::rpc_error(py, tonic::Code::Unavailable as i32, &error.to_string()),
            EngineError::TimedOut => errors::rpc_error(py, tonic::Code::DeadlineExceeded as i32, &error.to_string()),
            EngineError::NotRunning => errors::engine_stopped(py, &error.to_string()),
        })
    }

    fn watch_store(&self, py: Python<'_>, store: &Py<PyAny>) -> PyResult<()> {
        let directory: PathBuf = store.getattr(py, "path")?.extract(py)?;
        py.detach(|| self.engine.watch_store(&directory));
        Ok(())
    }
}

fn python_store(store: Py<PyAny>) -> Arc<dyn Store> {
    Arc::new(PythonStore::new(store))
}

/// Converts a record to a `littlehorse._server.ports.AuditRecord`.
fn audit_record<'py>(py: Python<'py>, record: &AuditRecord) -> PyResult<Bound<'py, PyDict>> {
    let (event, caller) = (&record.event, &record.event.caller);
    let row = PyDict::new(py);
    row.set_item("time_ms", record.time_ms)?;
    row.set_item("times", record.count)?;
    row.set_item("rpc", event.rpc)?;
    row.set_item("tenant", &caller.tenant)?;
    row.set_item("principal", &caller.principal)?;
    row.set_item("identity", caller.identity.as_deref())?;
    row.set_item("address", caller.address.to_string())?;
    row.set_item("code", event.code as i32)?;
    row.set_item("reason", &event.reason)?;
    row.set_item("request", PyBytes::new(py, &event.request))?;
    Ok(row)
}

#[pymethods]
impl Engine {
    #[new]
    #[pyo3(signature = (config, stores, cold, lock=None, /))]
    fn new(
        config: &EngineConfig,
        stores: Vec<Option<Py<PyAny>>>,
        cold: Py<PyAny>,
        lock: Option<&DirectoryLock>,
    ) -> PyResult<Self> {
        let stores = stores.into_iter().map(|store| store.map(python_store)).collect();
        let cold_threads = Arc::new(ColdThreads::start(config.cold_threads, cold)?);
        Ok(Self {
            engine: engine::Engine::new(
                config.settings.clone(),
                stores,
                cold_threads,
                lock.and_then(DirectoryLock::take),
            )?,
        })
    }

    fn start(&self, py: Python<'_>) -> PyResult<Vec<String>> {
        py.detach(|| self.engine.start()).map_err(errors::start_error)
    }

    #[pyo3(signature = (is_erasing, /))]
    fn set_erasing(&self, is_erasing: bool) {
        self.engine.set_erasing(is_erasing);
    }

    fn stop_dispatching(&self, py: Python<'_>) {
        py.detach(|| self.engine.stop_dispatching());
    }

    #[pyo3(signature = (drain_ms, /))]
    fn prepare_stop(&self, drain_ms: u64) {
        self.engine.prepare_stop(Duration::from_millis(drain_ms));
    }

    #[pyo3(signature = (drain_ms, /))]
    fn stop(&self, py: Python<'_>, drain_ms: u64) {
        py.detach(|| self.engine.stop(Duration::from_millis(drain_ms)));
    }

    #[pyo3(signature = (timeout_ms, /))]
    fn wait_failed(&self, py: Python<'_>, timeout_ms: u64) -> Option<(&'static str, String)> {
        let failure = py.detach(|| self.engine.wait_for_failure(Duration::from_millis(timeout_ms)))?;
        Some((failure.kind.name(), failure.message))
    }

    #[pyo3(signature = (key, /))]
    fn meta_get<'py>(&self, py: Python<'py>, key: &[u8]) -> PyResult<Option<(u64, Bound<'py, PyBytes>)>> {
        let snapshot = self.request(py, engine::Engine::metadata)?;
        Ok(snapshot.get(key).map(|entry| (entry.version, PyBytes::new(py, &entry.value))))
    }

    #[pyo3(signature = (prefix, start, limit, /))]
    fn meta_scan<'py>(
        &self,
        py: Python<'py>,
        prefix: &[u8],
        start: &[u8],
        limit: usize,
    ) -> PyResult<Vec<NamedTuple<'py>>> {
        let snapshot = self.request(py, engine::Engine::metadata)?;
        let entries = snapshot.range(start.max(prefix).to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        let row = |(key, entry): (&Vec<u8>, &lh_machine::state::MetaValue)| {
            let (key, value) = (PyBytes::new(py, key), PyBytes::new(py, &entry.value));
            named_tuple!(py, ENGINE_VALUES, MetaRow { key, version: entry.version, value })
        };
        entries.take(limit).map(row).collect()
    }

    #[pyo3(signature = (expects, writes, timeout_ms, /, expected_sequence=None))]
    fn meta_write(
        &self,
        py: Python<'_>,
        expects: Vec<(Vec<u8>, u64)>,
        writes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
        timeout_ms: u64,
        expected_sequence: Option<u64>,
    ) -> PyResult<bool> {
        let write = MetaWrite {
            expects: expects.into_iter().map(|(key, version)| Expect { key, version }).collect(),
            writes: writes.into_iter().map(|(key, value)| Write { key, value }).collect(),
            expected_sequence,
        };
        self.request(py, |engine| engine.write_metadata(write, Duration::from_millis(timeout_ms)))
    }

    #[pyo3(signature = (timeout_ms, /))]
    fn await_meta_delivery(&self, py: Python<'_>, timeout_ms: u64) -> PyResult<()> {
        self.request(py, |engine| engine.await_metadata_delivery(Duration::from_millis(timeout_ms)))
    }

    #[pyo3(signature = (shard, timeout_ms, /))]
    fn await_delivery(&self, py: Python<'_>, shard: u32, timeout_ms: u64) -> PyResult<()> {
        self.request(py, |engine| engine.await_delivery(shard, Duration::from_millis(timeout_ms)))
    }

    #[pyo3(signature = (rpc, tenant, request, now_ms, /))]
    fn check<'py>(&self, py: Python<'py>, rpc: &str, tenant: &str, request: &[u8], now_ms: i64) -> CheckResult<'py> {
        checks::put_definition(py, self.request(py, engine::Engine::metadata)?, rpc, tenant, request, now_ms)
    }

    #[pyo3(signature = (tenant, request, /))]
    fn check_struct_def_evolution(&self, py: Python<'_>, tenant: &str, request: &[u8]) -> PyResult<bool> {
        checks::struct_def_evolution(py, self.request(py, engine::Engine::metadata)?, tenant, request)
    }

    #[pyo3(signature = (/))]
    fn wall_ms(&self, py: Python<'_>) -> PyResult<i64> {
        self.request(py, engine::Engine::wall_ms)
    }

    #[pyo3(signature = (tenant, sign_ins, /))]
    fn profiles<'py>(
        &self,
        py: Python<'py>,
        tenant: &str,
        sign_ins: Vec<Vec<u8>>,
    ) -> PyResult<Vec<Bound<'py, PyBytes>>> {
        checks::profiles(py, &self.request(py, engine::Engine::metadata)?, tenant, &sign_ins)
    }

    #[pyo3(signature = (principal, tenant, rpc, request, /))]
    fn check_grant(&self, py: Python<'_>, principal: &[u8], tenant: &str, rpc: &str, request: &[u8]) -> PyResult<()> {
        checks::grant(py, principal, tenant, rpc, request)
    }

    #[pyo3(signature = (shard, /))]
    fn flush(&self, py: Python<'_>, shard: u32) -> PyResult<()> {
        self.request(py, |engine| engine.flush(shard))
    }

    #[pyo3(signature = (shards, timeout_ms, /))]
    fn flush_all(&self, py: Python<'_>, shards: Vec<u32>, timeout_ms: u64) -> PyResult<Vec<u32>> {
        self.request(py, |engine| engine.flush_all(shards, Duration::from_millis(timeout_ms)))
    }

    #[pyo3(signature = (shard, commands, timeout_ms, /))]
    fn propose(
        &self,
        py: Python<'_>,
        shard: u32,
        commands: Vec<Vec<u8>>,
        timeout_ms: u64,
    ) -> PyResult<Vec<Option<String>>> {
        let commands = commands.iter().map(|command| Command::decode(&command[..])).collect::<Result<Vec<_>, _>>();
        let commands = commands.map_err(|error| PyValueError::new_err(error.to_string()))?;
        self.request(py, |engine| engine.propose(shard, commands, Duration::from_millis(timeout_ms)))
    }

    #[pyo3(signature = (shard, tenant, rpc, request, timeout_ms, /))]
    fn read_run(
        &self,
        py: Python<'_>,
        shard: u32,
        tenant: String,
        rpc: &str,
        request: &[u8],
        timeout_ms: u64,
    ) -> PyResult<Option<Vec<u8>>> {
        let read = match rpc {
            "GetWfRunHistory" => Message::decode(request).map(Read::History),
            "GetTaskRun" => Message::decode(request).map(Read::TaskRun),
            "GetTaskWorkerGroup" => Message::decode(request).map(Read::TaskWorkerGroup),
            "GetWfRun" => Message::decode(request).map(Read::WfRun),
            "ListNodeRuns" => Message::decode(request).map(Read::NodeRuns),
            _ => return Err(PyValueError::new_err(format!("{rpc} is no read of a run"))),
        };
        let read = read.map_err(|error| PyValueError::new_err(error.to_string()))?;
        self.request(py, |engine| engine.read(shard, tenant, read, Duration::from_millis(timeout_ms)))
    }

    #[pyo3(signature = (/))]
    fn metrics(&self) -> Vec<Sample> {
        self.engine.metrics()
    }

    #[pyo3(signature = (/))]
    fn member_metrics(&self) -> Vec<Sample> {
        self.engine.member_metrics()
    }

    #[pyo3(signature = (timeout_ms, /))]
    fn task_loads<'py>(&self, py: Python<'py>, timeout_ms: u64) -> PyResult<Vec<NamedTuple<'py>>> {
        let loads = self.request(py, |engine| engine.task_loads(Duration::from_millis(timeout_ms)))?;
        let rows = loads.into_iter().map(|((tenant, task_def), load)| {
            named_tuple!(
                py,
                ENGINE_VALUES,
                ShardLoad {
                    tenant,
                    task_def,
                    waiting: load.waiting,
                    waited_ms: load.waited_ms,
                    running: load.running,
                    workers: load.workers
                }
            )
        });
        rows.collect()
    }

    #[pyo3(signature = (/))]
    fn ended_runs<'py>(&self, py: Python<'py>) -> PyResult<Vec<NamedTuple<'py>>> {
        let rows = self.engine.ended_runs().into_iter().map(|(end, runs)| {
            let status = end.status.as_str_name();
            named_tuple!(py, ENGINE_VALUES, EndedRuns { tenant: end.tenant, workflow: end.workflow, status, runs })
        });
        rows.collect()
    }

    #[pyo3(signature = (timeout_ms, /))]
    fn take_audit_records<'py>(&self, py: Python<'py>, timeout_ms: u64) -> PyResult<(Vec<Bound<'py, PyDict>>, u64)> {
        let Some(audit) = self.engine.audit_queue() else { return Ok((Vec::new(), 0)) };
        let (records, dropped) = py.detach(|| audit.take_records(Duration::from_millis(timeout_ms)));
        Ok((records.iter().map(|record| audit_record(py, record)).collect::<PyResult<_>>()?, dropped))
    }

    #[pyo3(signature = (/))]
    fn group_statuses<'py>(&self, py: Python<'py>) -> PyResult<Vec<NamedTuple<'py>>> {
        let statuses = self.request(py, engine::Engine::group_statuses)?;
        statuses.into_iter().map(|(shard, group)| groups::group_status(py, shard, group)).collect()
    }

    #[pyo3(signature = (prefix, /))]
    fn known_metadata<'py>(&self, py: Python<'py>, prefix: &[u8]) -> PyResult<Vec<Bound<'py, PyBytes>>> {
        let snapshot = self.request(py, engine::Engine::known_metadata)?;
        let entries = snapshot.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        Ok(entries.map(|(_, entry)| PyBytes::new(py, &entry.value)).collect())
    }

    #[pyo3(signature = (prefix, /))]
    fn known_metadata_keys<'py>(&self, py: Python<'py>, prefix: &[u8]) -> PyResult<Vec<Bound<'py, PyBytes>>> {
        let snapshot = self.request(py, engine::Engine::known_metadata)?;
        let entries = snapshot.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        Ok(entries.map(|(key, _)| PyBytes::new(py, key)).collect())
    }

    #[pyo3(signature = (shard, changes, /))]
    fn change_members(&self, py: Python<'_>, shard: u32, changes: Vec<(String, u64)>) -> PyResult<()> {
        let changes = changes.iter().map(groups::parse_member_change).collect::<PyResult<Vec<_>>>()?;
        self.request(py, |engine| engine.change_members(shard, changes))
    }

    #[pyo3(signature = (shard, store, /))]
    fn add_shard(&self, py: Python<'_>, shard: u32, store: Option<Py<PyAny>>) -> PyResult<()> {
        store.iter().try_for_each(|store| self.watch_store(py, store))?;
        self.request(py, |engine| engine.add_shard(shard, store.map(python_store)))
    }

    #[pyo3(signature = (shard, store, uncommitted, /))]
    fn open_replica(&self, py: Python<'_>, shard: u32, store: Py<PyAny>, uncommitted: PathBuf) -> PyResult<()> {
        self.watch_store(py, &store)?;
        let commit = move || data_directory::remove_durably(&uncommitted);
        self.request(py, |engine| engine.open_replica(shard, python_store(store), commit))
    }

    #[pyo3(signature = (shard, /))]
    fn leader(&self, py: Python<'_>, shard: u32) -> PyResult<Option<u64>> {
        self.request(py, |engine| engine.leader(shard))
    }

    #[pyo3(signature = (shard, /))]
    fn close_replica(&self, py: Python<'_>, shard: u32) -> PyResult<()> {
        self.request(py, |engine| engine.close_replica(shard))
    }

    #[pyo3(signature = (server, rpc, request, timeout_ms, /))]
    fn call_server<'py>(
        &self,
        py: Python<'py>,
        server: u64,
        rpc: &str,
        request: &[u8],
        timeout_ms: u64,
    ) -> PyResult<Bound<'py, PyBytes>> {
        let timeout = Duration::from_millis(timeout_ms);
        let response = self.request(py, |engine| engine.call_server(server, rpc, request, timeout))?;
        Ok(PyBytes::new(py, &response))
    }

    #[pyo3(signature = (shard, server, rpc, request, timeout_ms, /))]
    fn call_leader<'py>(
        &self,
        py: Python<'py>,
        shard: u32,
        server: u64,
        rpc: &str,
        request: &[u8],
        timeout_ms: u64,
    ) -> PyResult<Bound<'py, PyBytes>> {
        let timeout = Duration::from_millis(timeout_ms);
        let response = self.request(py, |engine| engine.call_leader(shard, server, rpc, request, timeout))?;
        Ok(PyBytes::new(py, &response))
    }

    #[pyo3(signature = (rpc, requests, timeout_ms, /))]
    fn call_servers<'py>(
        &self,
        py: Python<'py>,
        rpc: String,
        requests: Vec<(u64, Bound<'py, PyBytes>)>,
        timeout_ms: u64,
    ) -> PyResult<Vec<(u64, Bound<'py, PyBytes>)>> {
        let requests = requests.iter().map(|(server, request)| (*server, request.as_bytes().to_vec())).collect();
        let timeout = Duration::from_millis(timeout_ms);
        let responses = self.request(py, |engine| engine.call_servers(rpc, requests, timeout))?;
        Ok(responses.iter().map(|(server, response)| (*server, PyBytes::new(py, response))).collect())
    }

    #[pyo3(signature = (shard, server, /))]
    fn transfer_leadership(&self, py: Python<'_>, shard: u32, server: u64) -> PyResult<()> {
        self.request(py, |engine| engine.transfer_leadership(shard, server))
    }

    #[pyo3(signature = (address, advertised=None, /))]
    fn listen_for_peers(&self, py: Python<'_>, address: &str, advertised: Option<String>) -> PyResult<String> {
        py.detach(|| self.engine.listen_for_peers(address, advertised)).map_err(errors::start_error)
    }

    #[pyo3(signature = (server, address, /))]
    fn set_peer_address(&self, py: Python<'_>, server: u64, address: String) -> PyResult<()> {
        self.request(py, |engine| engine.set_peer_address(server, address))
    }

    #[pyo3(signature = (/))]
    fn pin_log(&self, py: Python<'_>) -> PyResult<LogPin> {
        let pin = self.request(py, engine::Engine::pin_log)?;
        Ok(LogPin::new(self.engine.data_dir().to_owned(), pin))
    }

    #[pyo3(signature = (first, /))]
    fn retain_log<'py>(&self, py: Python<'py>, first: Option<u64>) -> PyResult<Option<NamedTuple<'py>>> {
        let Some(extent) = self.request(py, |engine| engine.retain_log(first))? else { return Ok(None) };
        named_tuple!(
            py,
            ENGINE_VALUES,
            LogExtent { first_segment: extent.first, last_segment: extent.last, end: extent.end }
        )
        .map(Some)
    }

    #[pyo3(signature = (/))]
    fn applied_erasures(&self) -> u64 {
        self.engine.applied_erasures()
    }

    #[pyo3(signature = (size, /))]
    fn reserve_for_compaction(&self, size: u64) {
        self.engine.reserve_for_compaction(size);
    }

    #[pyo3(signature = (shard, /))]
    fn slot_load(&self, shard: u32) -> Vec<(usize, u64)> {
        self.engine.slot_load(shard)
    }

    #[pyo3(signature = (timeout_ms, /))]
    fn expire_log(&self, py: Python<'_>, timeout_ms: u64) -> PyResult<()> {
        self.request(py, |engine| engine.expire_log(Duration::from_millis(timeout_ms)))
    }

    #[pyo3(signature = (/))]
    fn routes(&self) -> Vec<(&'static str, &'static str)> {
        table::labels()
    }
}
