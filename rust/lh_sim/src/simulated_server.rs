//! Runs the processes of a server one after the other, with crashes, pauses, errors, full disks, wrong clocks and
//! flipped bits.
//!
//! [`SimulatedServer::supervise`] is the main loop. Each round crashes the devices, opens a process on what has
//! survived, and runs it until a fault ends it. Once the simulation has stopped its faults, a process that serves is
//! the *final* one: it keeps running, and `supervise` returns. `fill_disk`, `pause_process` and `set_clocks` run beside
//! that loop. `copy`, `renew`, `wipe` and `give_up` move or drop the server's data when the cluster changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use lh_core::{
    ports::{Clock, Disk, Store},
    shard::{
        self,
        log::{Log, SourceLog},
        replication::vote_transfer,
    },
};
use lh_machine::MachineConfig;
use tokio::time::sleep;

use crate::{
    checker::Violation,
    devices::{
        clock::{LARGE_SKEW_MS, ServerClock},
        disk::{ProcessEnd, SimulatedDisk},
        process_faults::{PlannedFaults, ProcessFaults},
        store::SimulatedStore,
    },
    fault_counts::{FaultCounters, FaultKind},
    history::HistoryEvent,
    plan::Plan,
    random::Random,
    server::{self, Devices, ProcessContext, ServerProcess},
    simulation::Simulation,
};

/// Numbers of disk and store operations among which a fault is chosen: while a process starts, soon after, or later.
const OPERATIONS: [u64; 3] = [60, 200, 800];

/// Longest delay before an ended process is restarted.
const RESTART_DELAY_MAX_MS: u64 = 1_500;

/// Longest delay before a restart by hand, which is needed in `ABSENT_PERCENT` of the crashes in a cluster.
const ABSENCE_MAX_MS: u64 = 20_000;
const ABSENT_PERCENT: u64 = 12;

/// Time in which a server must have recovered.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// Longest pauses of a process, in ms: mostly shorter than an election, or much longer.
const PAUSES_MAX_MS: [u64; 3] = [2_000, 8_000, 30_000];

/// A server with its devices. Its processes run one after the other.
pub struct SimulatedServer {
    pub(crate) simulation: Arc<Simulation>,
    /// Its number and network.
    pub context: ProcessContext,
    clock: Arc<ServerClock>,
    pub(crate) devices: Mutex<Devices>,
    process: Mutex<Option<Arc<ServerProcess>>>,
    /// Whether the server has left the cluster or was lost, so that it gets no further process.
    is_retired: AtomicBool,
    /// Whether the current process will not be ended by a fault.
    is_final: AtomicBool,
    /// Whether any of its processes has accepted calls. Each later one that does so counts as a recovery.
    has_served: AtomicBool,
    /// Devices that were replaced.
    former_devices: Mutex<Vec<Devices>>,
    /// Prevents the start of the next process while it is locked.
    pub start_lock: tokio::sync::Mutex<()>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SimulatedServer {
    /// Creates a server with these devices and a clock of its own.
    pub fn new(simulation: Arc<Simulation>, context: ProcessContext, devices: Devices, random: &mut Random) -> Self {
        let within = |random: &mut Random, most: u64| random.within(0..2 * most + 1) as i64 - most as i64;
        let offset_ms = within(random, simulation.plan.skew_ms);
        let clock = simulation.clock.clock(offset_ms, within(random, simulation.plan.drift_ppm));
        Self {
            simulation,
            context,
            clock,
            devices: Mutex::new(devices),
            process: Mutex::default(),
            is_retired: AtomicBool::new(false),
            is_final: AtomicBool::new(false),
            has_served: AtomicBool::new(false),
            former_devices: Mutex::default(),
            start_lock: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the devices of the current process.
    pub fn devices(&self) -> Devices {
        lock(&self.devices).clone()
    }

    /// Returns whether the server does not store a shard.
    pub fn lacks(&self, shard: u32) -> bool {
        lock(&self.devices).remote_shards.contains(&shard)
    }

    /// Returns the current process, if there is one.
    pub fn process(&self) -> Option<Arc<ServerProcess>> {
        lock(&self.process).clone()
    }

    /// Ends the process and deletes all data.
    pub fn wipe(&self) {
        self.process().iter().for_each(|server| server.kill());
        self.replace(Devices::new(&self.simulation.plan, SimulatedDisk::default()));
    }

    fn replace(&self, devices: Devices) {
        let former = std::mem::replace(&mut *lock(&self.devices), devices);
        lock(&self.former_devices).push(former);
    }

    /// Replaces the data by this copy of another server's data, and carries over the votes of this server, and
    /// its replicas of shards that the copy omits. Returns false if the copy lacks entries that this server has
    /// confirmed; a later copy will have them.
    ///
    /// # Errors
    /// One of the logs is damaged.
    pub fn renew(&self, mut copy: Devices) -> Result<bool, Violation> {
        let own: Arc<dyn Disk> = Arc::new(self.devices().disk.copy(Arc::default()));
        let carried_over = vote_transfer::carry_over_votes(&own, Arc::new(copy.disk.clone()), self.simulation.plan.log);
        let is_whole = carried_over.map_err(|error| violation("I19", error.to_string()))?;
        if is_whole {
            let Devices { stores, remote_shards, .. } = self.devices();
            for shard in std::mem::replace(&mut copy.remote_shards, remote_shards) {
                copy.stores[shard as usize] = stores[shard as usize].clone();
            }
            self.replace(copy);
        }
        Ok(is_whole)
    }

    /// Records that the server no longer stores a shard. Its present log is kept for the final replay, because a later
    /// replica of the shard discards these entries.
    pub fn give_up(&self, shard: u32) {
        let Devices { disk, stores, remote_shards } = self.devices();
        let stores = stores.iter().map(SimulatedStore::copy).collect();
        lock(&self.former_devices).push(Devices { disk: disk.copy(Arc::default()), stores, remote_shards });
        lock(&self.devices).remote_shards.insert(shard);
    }

    /// Returns all devices of the server, each with whether the cluster still uses them.
    pub fn leftovers(&self) -> Vec<(Devices, bool)> {
        let former = lock(&self.former_devices).clone().into_iter().map(|devices| (devices, false));
        former.chain([(self.devices(), !self.is_retired())]).collect()
    }

    /// Ends the process for good.
    pub fn retire(&self) {
        self.is_retired.store(true, Ordering::SeqCst);
        self.simulation.set_server(self.context.server, None);
        self.process().iter().for_each(|server| server.kill());
    }

    /// Returns whether the server was retired.
    pub fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::SeqCst)
    }

    /// Replaces the devices by those that the next process finds after a crash.
    fn crash(&self, end: ProcessEnd, random: &mut Random, faults: &Arc<ProcessFaults>) {
        let mut devices = lock(&self.devices);
        let disk = devices.disk.crash(end, random, faults.clone());
        let stores = devices.stores.iter().map(|store| store.crash(random, faults.clone())).collect();
        *devices = Devices { disk, stores, remote_shards: std::mem::take(&mut devices.remote_shards) };
    }

    /// Runs one process after the other. Returns when the last one serves and the faults have stopped, or when the
    /// server is retired.
    ///
    /// # Errors
    /// A server does not start, does not recover, or gives up without a reason.
    pub async fn supervise(&self, mut random: Random) -> Result<(), Violation> {
        self.is_final.store(false, Ordering::SeqCst);
        let mut has_lived = false;
        loop {
            drop(self.start_lock.lock().await);
            if self.is_retired() {
                return Ok(());
            }
            let simulation = &self.simulation;
            let is_fault_free = simulation.is_fault_free();
            let planned_faults =
                if is_fault_free { PlannedFaults::default() } else { planned_faults(&simulation.plan, &mut random) };
            let faults = Arc::new(ProcessFaults::new(planned_faults, simulation.limit.clone()));
            if is_fault_free {
                faults.stop_faults();
            }
            let (end, fault) = if random.chance(50) {
                (ProcessEnd::Killed, FaultKind::Killed)
            } else {
                (ProcessEnd::PowerCut, FaultKind::PowerLost)
            };
            // This applies the end of the previous process to the devices. The first round has none to count.
            self.crash(end, &mut random, &faults);
            if std::mem::replace(&mut has_lived, true) {
                simulation.fault_counters.count(fault);
            }
            // The clock is corrected whenever the server is started.
            self.clock.reset();
            if !is_fault_free && random.chance(simulation.plan.bit_flip_percent) {
                flip_bit(&simulation.plan, &self.devices().disk, &mut random, &simulation.fault_counters)?;
            }
            let devices = self.devices();
            let opened =
                server::open(&simulation.plan, &devices, &self.clock, faults.clone(), &self.context, &mut random);
            let server = match opened {
                Ok(server) => Arc::new(server),
                Err(_) if faults.has_ended() || faults.has_failed() => {
                    self.count(&faults);
                    faults.end();
                    continue;
                }
                Err(error) => return Err(violation("I21", format!("a server does not start: {error}"))),
            };
            simulation.clock.show(self.context.server, server.statuses.clock.clone());
            *lock(&self.process) = Some(server.clone());
            let how = self.run_process(&server, is_fault_free, &mut random).await?;
            let Some(how) = how else {
                self.is_final.store(true, Ordering::SeqCst);
                return Ok(());
            };
            self.count(&faults);
            // A server without power does not close its connections, so its peers do not always notice its end.
            self.end(&server, how, random.chance(60));
            let is_absent = simulation.plan.servers > 1 && !simulation.is_fault_free() && random.chance(ABSENT_PERCENT);
            if is_absent {
                simulation.fault_counters.count(FaultKind::Absent);
            }
            let longest_ms = if is_absent { ABSENCE_MAX_MS } else { RESTART_DELAY_MAX_MS };
            sleep(Duration::from_millis(random.within(0..longest_ms))).await;
        }
    }

    /// Counts the disk faults of a process.
    fn count(&self, faults: &ProcessFaults) {
        if faults.has_failed() {
            self.simulation.fault_counters.count(FaultKind::OperationFailed);
        } else if faults.has_ended() {
            self.simulation.fault_counters.count(FaultKind::EndedDuringOperation);
        }
    }

    /// Ends the process, if it still runs, and notifies its peers.
    fn end(&self, process: &ServerProcess, how: String, is_noticed: bool) {
        *lock(&self.process) = None;
        self.simulation.set_server(self.context.server, None);
        process.kill();
        self.context.network.detach(self.context.server, is_noticed);
        self.simulation.record(HistoryEvent::Ended { how });
    }

    /// Ends a process that no fault would end. Returns true if there was one: the caller must supervise the next one.
    pub fn end_settled(&self) -> bool {
        let process = self.process().filter(|_| self.is_final.load(Ordering::SeqCst));
        process.iter().for_each(|process| self.end(process, "gets other data".to_owned(), true));
        process.is_some()
    }

    /// Runs a process from its recovery to its end, and returns the reason for that end. Returns `None` if the process
    /// serves, and no fault will end it.
    async fn run_process(
        &self,
        server: &Arc<ServerProcess>,
        was_fault_free: bool,
        random: &mut Random,
    ) -> Result<Option<String>, Violation> {
        let simulation = &self.simulation;
        let lifetime = simulation.plan.life_ms.map(|mean| Duration::from_millis(random.within(1..mean * 2)));
        let lifetime = async {
            match lifetime.filter(|_| !was_fault_free) {
                Some(lifetime) => sleep(lifetime).await,
                None => std::future::pending().await,
            }
        };
        tokio::pin!(lifetime);
        let serve = async {
            // With several servers the process replies only after the others have elected a leader, which may be after
            // its own end.
            let recovered = async { simulation.plan.servers > 1 || server.wait_recovered().await };
            match tokio::time::timeout(RECOVERY_TIMEOUT, recovered).await {
                Ok(true) => {
                    simulation.record(HistoryEvent::Serving);
                    if self.has_served.swap(true, Ordering::SeqCst) {
                        simulation.fault_counters.count(FaultKind::Recovered);
                    }
                    simulation.set_server(self.context.server, Some(server.clone()));
                    if !simulation.is_fault_free() {
                        simulation.on_faults_stopped.notified().await;
                    }
                    server.faults.stop_faults();
                    // The effect of a failed operation may be noticed later, so the process is replaced by a new one.
                    Ok(server.faults.has_failed().then(|| "an operation has failed".to_owned()))
                }
                // A shard has failed. `server.error` has the reason.
                Ok(false) => std::future::pending().await,
                Err(_) => Err(violation("I20", "a server does not recover".to_owned())),
            }
        };
        tokio::select! {
            biased;
            () = server.error.wait_raised() => {
                let reason = server.error.reason().unwrap_or_default();
                if server.faults.has_ended() || server.faults.has_failed() {
                    Ok(Some(reason))
                } else {
                    Err(violation("I20", format!("a server gives up: {reason}")))
                }
            }
            () = server.faults.wait_ended() => Ok(Some("ended during an operation".to_owned())),
            () = &mut lifetime => Ok(Some("killed".to_owned())),
            served = serve => served,
        }
    }

    /// Copies these shards for another server: the current stores, one after the other, and the log after them. Returns
    /// `None` if the process has ended in the meantime.
    pub async fn copy(&self, process: &ServerProcess, shards: &[u32], random: &mut Random) -> Option<Devices> {
        let devices = self.devices();
        let pin = process.segment_pins.pin();
        let (mut stores, mut applied_entries, mut remote_shards) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
        for (shard, store) in process.shards().into_iter().zip(&devices.stores) {
            if !shards.contains(&shard) {
                remote_shards.insert(shard);
                stores.push(SimulatedStore::default());
                continue;
            }
            sleep(Duration::from_millis(random.within(0..200))).await;
            process.faults.pause.wait_resumed().await;
            let copy = store.copy();
            let config = MachineConfig { shard, run_shards: self.simulation.plan.run_shards };
            let applied = shard::load_applied_entry(config, &(Arc::new(copy.clone()) as Arc<dyn Store>)).ok()?;
            applied_entries.insert(shard, (applied.index, applied.term));
            stores.push(copy);
        }
        let log = self.simulation.plan.log;
        let source = SourceLog { disk: Arc::new(devices.disk), cluster: log.cluster, extent: pin.extent(), end: None };
        let disk = SimulatedDisk::default();
        source.copy_to(&applied_entries, Arc::new(disk.clone()), log).ok().filter(|_| !process.faults.has_ended())?;
        Some(Devices { disk, stores, remote_shards })
    }

    /// Fills the disk at random intervals until the faults stop.
    pub async fn fill_disk(&self, mut random: Random) {
        let Some(mean_ms) = self.simulation.plan.full_ms else { return };
        while !self.simulation.is_fault_free() {
            sleep(Duration::from_millis(random.within(1..mean_ms * 2))).await;
            self.set_full(!self.simulation.is_fault_free());
            sleep(Duration::from_millis(self.simulation.plan.next_outage_ms(&mut random))).await;
            self.set_full(false);
        }
    }

    fn set_full(&self, full: bool) {
        if full {
            self.simulation.fault_counters.count(FaultKind::DiskFull);
        }
        let devices = self.devices();
        devices.disk.set_full(full);
        devices.stores.iter().for_each(|store| store.set_full(full));
    }

    /// Pauses the process at random intervals until the faults stop.
    pub async fn pause_process(&self, mut random: Random) {
        let Some(mean_ms) = self.simulation.plan.pause_ms else { return };
        while !self.simulation.is_fault_free() {
            sleep(Duration::from_millis(random.within(1..mean_ms * 2))).await;
            let Some(server) = self.process().filter(|_| !self.simulation.is_fault_free()) else { continue };
            let longest_ms = *random.pick(&PAUSES_MAX_MS);
            let pause_ms = random.within(1_000..longest_ms + 1);
            self.simulation.record(HistoryEvent::Disturbed {
                how: format!("server {} stands still: {pause_ms} ms", self.context.server),
            });
            self.simulation.fault_counters.count(FaultKind::Paused);
            server.faults.pause.begin();
            sleep(Duration::from_millis(pause_ms)).await;
            server.faults.pause.end();
        }
    }

    /// Sets the wall clock at random intervals until the faults stop.
    pub async fn set_clocks(&self, mut random: Random) {
        let Some(mean_ms) = self.simulation.plan.jump_ms else { return };
        let mut offset_ms = 0;
        loop {
            sleep(Duration::from_millis(random.within(1..mean_ms * 2))).await;
            if self.simulation.is_fault_free() {
                return;
            }
            if self.simulation.plan.jumps_forward {
                offset_ms += self.simulation.plan.next_outage_ms(&mut random) as i64;
            } else {
                // The range is smaller than the step that a server takes for a correction of its clock.
                offset_ms = random.within(0..8_000) as i64 - 4_000;
            }
            self.simulation.clock.set_offset(&self.clock, offset_ms);
            self.simulation.fault_counters.count(FaultKind::ClockSet);
        }
    }

    /// Sets the wall clock so wrong that the server must use the time of its peers.
    pub fn set_large_skew(&self, offset_ms: i64) {
        let how = format!("the clock of server {} is wrong by {offset_ms} ms", self.context.server);
        self.simulation.record(HistoryEvent::Disturbed { how });
        self.simulation.clock.set_offset(&self.clock, offset_ms);
        self.simulation.fault_counters.count(FaultKind::LargeClockSkew);
    }

    /// Returns whether the server's clock has a large skew, but its process uses the correct time.
    pub fn uses_cluster_time(&self, process: &ServerProcess) -> bool {
        let off_ms = process.statuses.clock.wall_ms().abs_diff(self.simulation.clock.wall_ms());
        self.clock.has_large_skew() && off_ms < LARGE_SKEW_MS
    }
}

fn planned_faults(plan: &Plan, random: &mut Random) -> PlannedFaults {
    let mut choose = |percent: u64| {
        let most = *random.pick(&OPERATIONS);
        random.chance(percent).then(|| random.within(1..most))
    };
    PlannedFaults { end_at: choose(plan.torn_percent), fail_at: choose(plan.error_percent) }
}

/// Checks that a flipped bit in synced data is detected or changes nothing (I19). The server itself continues without
/// it.
fn flip_bit(
    plan: &Plan,
    disk: &SimulatedDisk,
    random: &mut Random,
    fault_counters: &FaultCounters,
) -> Result<(), Violation> {
    let intact = disk.copy(Arc::default());
    let damaged = disk.copy(Arc::default());
    if !damaged.flip_bit(random) {
        return Ok(());
    }
    fault_counters.count(FaultKind::BitFlipped);
    let open = |disk: SimulatedDisk| Log::open(Arc::new(disk) as Arc<dyn Disk>, plan.log).map(|(_, found)| found);
    match (open(intact), open(damaged)) {
        (Ok(intact), Ok(damaged)) if intact != damaged => {
            Err(violation("I19", "a bit flipped in the log, and what it held changed silently".to_owned()))
        }
        (Ok(_), Err(_)) => {
            fault_counters.count(FaultKind::BitDetected);
            Ok(())
        }
        _ => Ok(()),
    }
}

fn violation(rule: &'static str, text: String) -> Violation {
    Violation { rule, text }
}
