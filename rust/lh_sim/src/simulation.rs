//! Holds the shared state of a simulation: the history, the clock, and the servers that accept calls.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use lh_scripted::RowCache;
use tokio::sync::Notify;

use crate::{
    devices::clock::SimulatedClock,
    fault_counts::FaultCounters,
    history::{HistoryEvent, HistoryRecord, RunView, to_json},
    plan::Plan,
    server::ServerProcess,
    step_limit::StepLimit,
};

/// Delay before a client tries again to reach a server that is down.
const RETRY_DELAY: Duration = Duration::from_millis(40);

/// A simulation in progress.
pub struct Simulation {
    /// Its parameters.
    pub plan: Plan,
    /// Simulated time.
    pub clock: Arc<SimulatedClock>,
    lines: Mutex<Vec<HistoryRecord>>,
    /// Hash of all lines, with the simulated time of each.
    hash: Mutex<u64>,
    /// Processes that accept calls, by server number.
    servers: Mutex<BTreeMap<u64, Arc<ServerProcess>>>,
    /// Number of requests for a server. Requests are distributed round robin.
    server_requests: AtomicUsize,
    calls: AtomicU64,
    is_fault_free: AtomicBool,
    /// Notified when the faults stop.
    pub on_faults_stopped: Notify,
    /// Limits the number of steps.
    pub limit: Arc<StepLimit>,
    /// Counts faults and recoveries.
    pub fault_counters: Arc<FaultCounters>,
    is_finished: AtomicBool,
    is_refusing: AtomicBool,
    observed: Mutex<ObservedState>,
    row_cache: Mutex<RowCache>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Simulation {
    /// Creates a simulation with an empty history.
    pub fn new(plan: Plan, clock: Arc<SimulatedClock>) -> Self {
        Self {
            plan,
            clock,
            lines: Mutex::default(),
            hash: Mutex::new(0xCBF2_9CE4_8422_2325),
            servers: Mutex::default(),
            server_requests: AtomicUsize::new(0),
            calls: AtomicU64::new(0),
            is_fault_free: AtomicBool::new(false),
            on_faults_stopped: Notify::new(),
            limit: Arc::default(),
            fault_counters: Arc::default(),
            is_finished: AtomicBool::new(false),
            is_refusing: AtomicBool::new(false),
            observed: Mutex::default(),
            row_cache: Mutex::default(),
        }
    }

    /// Adds a line to the history and returns the number of lines.
    pub fn record(&self, event: HistoryEvent) -> usize {
        self.limit.step();
        let line = HistoryRecord { wall_ms: self.clock.latest_wall_ms(), event };
        self.update_hash(to_json(&line).as_bytes());
        self.update_hash(&self.clock.elapsed_ms().to_le_bytes());
        let mut lines = lock(&self.lines);
        lines.push(line);
        lines.len()
    }

    /// Adds bytes to the trace hash (as FNV-1a does, but eight bytes at a time).
    pub fn update_hash(&self, bytes: &[u8]) {
        let mut hash = lock(&self.hash);
        for bytes in bytes.chunks(8) {
            let word = bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
            *hash = (*hash ^ word).wrapping_mul(0x0000_0100_0000_01B3).rotate_left(32);
        }
    }

    /// Returns the trace hash so far.
    pub fn hash(&self) -> u64 {
        *lock(&self.hash)
    }

    /// Returns the number of lines so far.
    pub fn length(&self) -> usize {
        lock(&self.lines).len()
    }

    /// Returns all lines so far.
    pub fn lines(&self) -> Vec<HistoryRecord> {
        lock(&self.lines).clone()
    }

    /// Returns a number for a new call.
    pub fn call(&self) -> u64 {
        self.calls.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Returns a server that accepts calls. Several are returned in turn.
    pub fn server(&self) -> Option<Arc<ServerProcess>> {
        let servers = lock(&self.servers);
        let index = self.server_requests.fetch_add(1, Ordering::SeqCst).checked_rem(servers.len())?;
        servers.values().nth(index).cloned()
    }

    /// Returns the process whose store `server` reads for a run shard: its own, or that of the leader.
    pub fn replica_for(&self, server: &Arc<ServerProcess>, shard: u32) -> Option<Arc<ServerProcess>> {
        if server.store(shard).is_some() {
            return Some(server.clone());
        }
        lock(&self.servers).get(&server.statuses.leaders.get(shard)?).cloned()
    }

    /// Sets the process of this server that accepts calls, or none.
    pub fn set_server(&self, number: u64, process: Option<Arc<ServerProcess>>) {
        let mut servers = lock(&self.servers);
        match process {
            Some(process) => servers.insert(number, process),
            None => servers.remove(&number),
        };
    }

    /// Waits for a server that accepts calls.
    pub async fn wait_for_server(&self) -> Arc<ServerProcess> {
        loop {
            match self.server() {
                Some(server) => return server,
                None => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Lets the frontends of all servers refuse reports, or accept them again.
    pub fn set_refusing(&self, is_refusing: bool) {
        self.is_refusing.store(is_refusing, Ordering::SeqCst);
    }

    /// Returns whether frontends refuse reports.
    pub fn is_refusing(&self) -> bool {
        self.is_refusing.load(Ordering::SeqCst) && !self.is_fault_free()
    }

    /// Stops all faults.
    pub fn stop_faults(&self) {
        self.is_fault_free.store(true, Ordering::SeqCst);
        self.record(HistoryEvent::Calm);
        self.on_faults_stopped.notify_waiters();
    }

    /// Returns whether the faults have stopped.
    pub fn is_fault_free(&self) -> bool {
        self.is_fault_free.load(Ordering::SeqCst)
    }

    /// Adds a run that a client tries to start.
    pub fn add_attempted(&self, run: &str) {
        lock(&self.observed).runs.push(run.to_owned());
    }

    /// Records that no client tries to start this run any more.
    pub fn mark_settled(&self, run: &str) {
        lock(&self.observed).settled.insert(run.to_owned());
    }

    /// Returns whether no client will start this run: it was started, given up, or is a child run.
    pub fn is_settled(&self, run: &str) -> bool {
        run.contains('_') || lock(&self.observed).settled.contains(run)
    }

    /// Returns the runs that clients tried to start, and their observed children.
    pub fn attempted(&self) -> Vec<String> {
        lock(&self.observed).runs.clone()
    }

    /// Stores the last view of a run, and adds its children.
    pub fn remember_view(&self, run: &str, view: Option<Arc<RunView>>) {
        let mut observed = lock(&self.observed);
        let children = view.iter().flat_map(|view| &view.nodes).filter_map(|node| node.child.as_ref());
        for child in children {
            if !observed.runs.contains(child) {
                observed.runs.push(child.clone());
            }
        }
        match view {
            Some(view) => observed.views.insert(run.to_owned(), view),
            None => observed.views.remove(run),
        };
    }

    /// Returns the last views of all existing runs, by id.
    pub fn views(&self) -> Vec<(String, Arc<RunView>)> {
        lock(&self.observed).views.iter().map(|(run, view)| (run.clone(), view.clone())).collect()
    }

    /// Sets the time after which finished runs of this WfSpec are deleted.
    pub fn set_retention(&self, spec: &str, retention_ms: Option<i64>) {
        if let Some(retention_ms) = retention_ms {
            lock(&self.observed).retention_ms.insert(spec.to_owned(), retention_ms);
        }
    }

    /// Returns how long finished runs of this WfSpec are retained; `None` = for ever.
    pub fn retention_ms(&self, spec: &str) -> Option<i64> {
        lock(&self.observed).retention_ms.get(spec).copied()
    }

    /// Adds a CorrelatedEvent that a client puts.
    pub fn remember_correlated(&self, id: &str) {
        lock(&self.observed).correlated.insert(id.to_owned());
    }

    /// Returns all CorrelatedEvents that clients have put, as `definition/key`.
    pub fn correlated(&self) -> Vec<String> {
        lock(&self.observed).correlated.iter().cloned().collect()
    }

    /// Adds an acknowledged schedule.
    pub fn remember_schedule(&self, id: &str) {
        lock(&self.observed).schedules.push(id.to_owned());
    }

    /// Returns all acknowledged schedules.
    pub fn schedules(&self) -> Vec<String> {
        lock(&self.observed).schedules.clone()
    }

    /// Returns the rows that the workers of scripted workflows have written.
    pub fn row_cache(&self) -> MutexGuard<'_, RowCache> {
        lock(&self.row_cache)
    }

    /// Marks the simulation as finished, which ends all waiting clients.
    pub fn finish(&self) {
        self.is_finished.store(true, Ordering::SeqCst);
    }

    /// Returns whether the simulation has finished.
    pub fn is_finished(&self) -> bool {
        self.is_finished.load(Ordering::SeqCst)
    }
}

/// State of the runs as the clients have observed it.
#[derive(Default)]
struct ObservedState {
    /// Runs that clients tried to start, and their observed children.
    runs: Vec<String>,
    settled: BTreeSet<String>,
    views: BTreeMap<String, Arc<RunView>>,
    retention_ms: BTreeMap<String, i64>,
    correlated: BTreeSet<String>,
    schedules: Vec<String>,
}
