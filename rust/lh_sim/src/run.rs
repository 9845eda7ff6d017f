//! Runs one seed: a phase with faults, a phase without, the final reads, and the checks.
//!
//! Everything runs on one thread with a simulated clock, so a seed always gives the same history. `run_phases` has the
//! sequence: it starts servers and clients, injects faults for `Plan::faults_ms`, waits until the cluster responds and
//! all runs have ended, and reads each run a last time. `simulate` then stops the servers and checks their data
//! (`final_state`), and `run_on` checks the history (`checker`).

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use lh_machine::mutants::{self, Mutant};
use tokio::{
    sync::mpsc::{UnboundedReceiver, unbounded_channel},
    task::JoinSet,
    time::sleep,
};

use crate::{
    checker::{self, Coverage, Violation},
    clock_skew,
    devices::{clock::SimulatedClock, disk::SimulatedDisk},
    events,
    fault_counts::FaultCounts,
    final_state,
    history::{HistoryEvent, HistoryRecord, RunView, is_final, is_final_attempt},
    liveness,
    load::{clients, event_awaiters, punctual_workers, run_operators, schedules, user_task_users, workers},
    membership::MembershipDriver,
    network::Network,
    plan::{OutageCause, Plan},
    random::Random,
    replicas, resync,
    server::{Devices, ServerProcess},
    simulated_cluster::SimulatedCluster,
    simulated_server::SimulatedServer,
    simulation::Simulation,
    slot_moves,
    unblock::RunUnblocker,
};

/// Simulated time without any change after which open runs are stuck: several times the sum of the longest sleep,
/// timeout, backoff and clock error.
const STUCK_AFTER_MS: u64 = 120_000;

/// Simulated time between two checks of open runs.
const CHECK_INTERVAL: Duration = Duration::from_secs(4);

/// Number of servers for planted bugs that need a cluster.
const SERVERS: u64 = 3;

/// Simulated time in which a server must stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of servers for planted bugs that need moving replicas.
const SERVERS_WITH_MOVES: u64 = 5;

/// The kind of a simulation. Its seed decides everything else.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// Number of servers.
    pub servers: u64,
    /// Whether three servers store each run shard, and replicas move. It needs at least four servers.
    pub moves_replicas: bool,
    /// Whether runs move between shards.
    pub moves_slots: bool,
    /// Whether most workflows are resumable, and the scripted worker executes their activations.
    pub has_scripts: bool,
    /// Whether most attempts end while their workers are out of contact.
    pub has_late_reports: bool,
    /// Whether runs and schedules have files.
    pub has_files: bool,
    /// Whether disks are full, reports are refused and clocks jump for longer than the timeouts of tasks.
    pub has_outages: bool,
}

impl Scenario {
    /// Returns the scenario in which this number of servers store all shards, and no runs move.
    pub const fn of(servers: u64) -> Self {
        Self {
            servers,
            moves_replicas: false,
            moves_slots: false,
            has_scripts: false,
            has_late_reports: false,
            has_files: false,
            has_outages: false,
        }
    }
}

/// The result of a simulation.
#[derive(Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// Hash of the history with its times. It is the same in each simulation of the seed.
    pub hash: u64,
    /// The history.
    pub lines: Vec<HistoryRecord>,
    /// Violated rules.
    pub violations: Vec<Violation>,
    /// Coverage of the history.
    pub coverage: Coverage,
    /// Occurrences of faults and recoveries.
    pub fault_counts: FaultCounts,
    /// Simulated time, in ms.
    pub simulated_ms: u64,
    /// Longest response time after the faults, in ms.
    pub answered_ms: u64,
    /// Number of history lines and of disk and store operations.
    pub steps: u64,
}

/// Simulates a seed with a planted bug, on this thread. The checker and the replay do not have the bug.
pub fn run_mutant(seed: u64, mutant: Mutant) -> Report {
    let scenario = if Mutant::OF_SLOT_MOVES.contains(&mutant) {
        Scenario { moves_slots: true, ..Scenario::of(1) }
    } else if Mutant::OF_ACTIVATIONS.contains(&mutant) {
        Scenario { has_scripts: true, ..Scenario::of(1) }
    } else if Mutant::OF_LATE_REPORTS.contains(&mutant) {
        Scenario { has_scripts: true, has_late_reports: true, ..Scenario::of(1) }
    } else if Mutant::OF_OUTAGES.contains(&mutant) {
        Scenario { has_outages: true, ..Scenario::of(1) }
    } else if Mutant::OF_MOVES.contains(&mutant) {
        Scenario { moves_replicas: true, ..Scenario::of(SERVERS_WITH_MOVES) }
    } else {
        Scenario::of(if Mutant::OF_CLUSTERS.contains(&mutant) { SERVERS } else { 1 })
    };
    mutants::switch(Some(mutant));
    let report = run(seed, scenario);
    mutants::switch(None);
    report
}

/// Simulates a seed, on this thread.
///
/// # Panics
/// If the simulator itself has a bug.
pub fn run(seed: u64, scenario: Scenario) -> Report {
    let mut random = Random::new(seed);
    let plan = Plan::new(&mut random);
    let plan = if scenario.moves_slots { plan.with_slot_moves() } else { plan };
    let plan = if scenario.has_scripts { plan.with_scripts() } else { plan };
    let plan = Plan { has_files: scenario.has_files, ..plan };
    let plan = if scenario.has_late_reports { Plan { late_workers: 2 * plan.workers, ..plan } } else { plan };
    let plan = if scenario.servers > 1 { plan.with_servers(scenario.servers, &mut random) } else { plan };
    let plan = if scenario.moves_replicas { plan.with_moves(&mut random) } else { plan };
    let plan = if scenario.has_outages { plan.with_outages(OutageCause::of_seed(seed)) } else { plan };
    run_on(&SimulatedDisk::default(), seed, plan, random)
}

/// Simulates a seed in which servers do not write again what a failed sync may have left in the kernel's memory only.
/// Each process has failing syncs and a short life.
pub fn run_without_repairs(seed: u64) -> Report {
    let mut random = Random::new(seed);
    let plan = Plan::new(&mut random).with_failing_disk();
    run_on(&SimulatedDisk::ignoring_rewrites(), seed, plan, random)
}

fn run_on(disk: &SimulatedDisk, seed: u64, plan: Plan, random: Random) -> Report {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime without threads and I/O needs nothing that can be missing");
    runtime.block_on(async {
        let simulation = Arc::new(Simulation::new(plan, Arc::new(SimulatedClock::new())));
        let response_ms = AtomicU64::new(0);
        let endless_loop = || violation("I22", "the servers run in an endless loop".to_owned());
        let mut violations = tokio::select! {
            biased;
            () = simulation.limit.reached() => vec![endless_loop()],
            violations = simulate(&simulation, disk, random, &response_ms) => violations,
        };
        let lines = simulation.lines();
        violations.extend(checker::check(&lines));
        let (simulated_ms, steps) = (simulation.clock.elapsed_ms(), simulation.limit.steps());
        Report {
            steps,
            seed,
            hash: simulation.hash(),
            coverage: checker::coverage(&lines),
            fault_counts: simulation.fault_counters.counts(),
            lines,
            violations,
            simulated_ms,
            answered_ms: response_ms.into_inner(),
        }
    })
}

/// Runs the simulation. Returns the violations that the history does not show.
async fn simulate(
    simulation: &Arc<Simulation>,
    disk: &SimulatedDisk,
    mut random: Random,
    response_ms: &AtomicU64,
) -> Vec<Violation> {
    let network = Arc::new(Network::new(simulation, random.clone().fork()));
    let cluster = Arc::new(SimulatedCluster::new(simulation.clone(), network));
    let resyncing = resync::resync_lagging(&cluster, random.fork());
    let placing = replicas::follow_placement(cluster.clone(), random.clone().fork());
    let ended = tokio::select! {
        biased;
        violation = resyncing => Err(violation),
        violation = placing => Err(violation),
        ended = run_phases(&cluster, disk, &mut random, response_ms) => ended,
    };
    if let Err(violation) = ended {
        return vec![violation];
    }
    if !stop(simulation, cluster.running()).await {
        return vec![violation("I20", "a server does not stop".to_owned())];
    }
    mutants::switch(None);
    final_state::check(simulation, &cluster.servers())
}

/// Runs all phases, from the first server until everything is idle.
async fn run_phases(
    cluster: &Arc<SimulatedCluster>,
    disk: &SimulatedDisk,
    random: &mut Random,
    response_ms: &AtomicU64,
) -> Result<(), Violation> {
    let (simulation, network) = (&cluster.simulation, &cluster.network);
    let (starting, started) = unbounded_channel();
    for server in &network.founders {
        let mut devices = Devices::new(&simulation.plan, disk.copy(Arc::default()));
        cluster.placement.prepare(*server, &mut devices);
        let _ = starting.send(cluster.add(*server, devices, random));
    }
    let (mut clients, mut awaiters) = spawn_clients(simulation, network, random);
    let membership = tokio::spawn(MembershipDriver::new(cluster.clone(), starting, random.fork()).change());
    tokio::spawn(clock_skew::set(cluster.clone(), random.fork()));
    let slot_moves =
        simulation.plan.moves_slots.then(|| tokio::spawn(slot_moves::move_slots(simulation.clone(), random.fork())));
    let clients_start = tokio::spawn(clients::start(simulation.clone(), random.fork()));
    supervise(simulation, network, started, random).await?;
    membership.await.expect("changing members does not panic")?;
    if simulation.plan.servers > 1 {
        resync::wait_all_caught_up(cluster).await?;
    }
    if let Some(slot_moves) = slot_moves {
        slot_moves.await.expect("moving slots does not panic");
    }
    let longest = liveness::check(cluster, random).await?;
    response_ms.store(longest.as_millis() as u64, Ordering::Relaxed);
    clients_start.await.expect("clients do not panic");
    wait_all_finished(cluster, RunUnblocker::new(simulation.clone(), random.fork())).await;
    clients.shutdown().await;
    simulation.finish();
    // A panic is a bug of the simulator and must not be hidden.
    while let Some(ended) = awaiters.join_next().await {
        ended.expect("an event awaiter has panicked");
    }
    // Nothing changes any more, so that the parts of a view are consistent.
    for run in simulation.attempted() {
        clients::read_run(simulation, &run).await;
    }
    events::read_correlated(simulation).await;
    // Waiting is expensive with a cluster.
    schedules::wait_next_minute(simulation, simulation.plan.servers > 1 && random.chance(75)).await;
    simulation.record(HistoryEvent::Over);
    if let Some(reason) = fatal_error(cluster) {
        return Err(violation("I20", format!("a server gives up: {reason}")));
    }
    liveness::wait_converged(cluster).await
}

/// Returns the reason for which a running server has given up.
fn fatal_error(cluster: &SimulatedCluster) -> Option<String> {
    cluster.running().iter().find_map(|(_, server)| server.error.reason())
}

/// Starts all clients. Returns those that are stopped after the load, and those that await events until the end.
fn spawn_clients(
    simulation: &Arc<Simulation>,
    network: &Arc<Network>,
    random: &mut Random,
) -> (JoinSet<()>, JoinSet<()>) {
    let mut clients = JoinSet::new();
    clients.spawn(clients::define(simulation.clone(), random.fork()));
    clients.spawn(clients::define_unused(simulation.clone(), random.fork()));
    clients.spawn(clients::read(simulation.clone(), random.fork()));
    clients.spawn(clients::search(simulation.clone(), random.fork()));
    clients.spawn(events::send(simulation.clone(), random.fork()));
    clients.spawn(user_task_users::handle_user_tasks(simulation.clone(), random.fork()));
    clients.spawn(run_operators::operate(simulation.clone(), random.fork()));
    clients.spawn(schedules::create_schedules(simulation.clone(), random.fork()));
    if simulation.plan.has_files {
        clients.spawn(crate::load::files::pass_files(simulation.clone(), random.fork()));
    }
    let mut awaiters = JoinSet::new();
    for number in 0..simulation.plan.runs {
        if random.chance(simulation.plan.awaited_percent) {
            awaiters.spawn(event_awaiters::await_events(simulation.clone(), clients::run_name(number), random.fork()));
        }
    }
    for number in 0..simulation.plan.workers {
        clients.spawn(workers::work(simulation.clone(), format!("worker-{number}"), random.fork()));
    }
    if simulation.plan.servers > 1 {
        clients.spawn(network.clone().cut_links(simulation.clone(), random.fork()));
    }
    for number in 1..=simulation.plan.workers.div_ceil(3) {
        clients.spawn(crate::load::reconciling_workers::work(simulation.clone(), number, random.fork()));
    }
    for number in 1..=simulation.plan.late_workers {
        let number = simulation.plan.workers + number;
        clients.spawn(crate::load::late_workers::work(simulation.clone(), number, random.fork()));
    }
    for number in 0..simulation.plan.punctual_workers {
        clients.spawn(punctual_workers::work(simulation.clone(), format!("punctual-{number}"), random.fork()));
    }
    if simulation.plan.refusal_ms.is_some() {
        clients.spawn(punctual_workers::refuse_reports(simulation.clone(), random.fork()));
    }
    (clients, awaiters)
}

/// Supervises all servers, including those that join later. Returns when the faults have stopped, all servers accept
/// calls, and no server can join any more.
async fn supervise(
    simulation: &Arc<Simulation>,
    network: &Network,
    mut started: UnboundedReceiver<Arc<SimulatedServer>>,
    random: &mut Random,
) -> Result<(), Violation> {
    let mut supervising = JoinSet::new();
    let faults = sleep(Duration::from_millis(simulation.plan.faults_ms));
    tokio::pin!(faults);
    loop {
        tokio::select! {
            biased;
            // As long as there are faults, a supervisor returns only violations.
            Some(ended) = supervising.join_next() => {
                ended.map_err(|panic| violation("I20", format!("a supervisor has panicked: {panic}")))??;
            }
            Some(simulated_server) = started.recv() => {
                spawn_faults(&simulated_server, random);
                let server_random = random.fork();
                supervising.spawn(async move { simulated_server.supervise(server_random).await });
            }
            () = &mut faults, if !simulation.is_fault_free() => {
                simulation.stop_faults();
                network.stop_faults();
            }
            else => return Ok(()),
        }
    }
}

/// Injects faults into a server until the faults stop.
fn spawn_faults(simulated_server: &Arc<SimulatedServer>, random: &mut Random) {
    let (full, clock, pause) = (simulated_server.clone(), simulated_server.clone(), simulated_server.clone());
    let randoms = [random.fork(), random.fork(), random.fork()];
    let [full_random, clock_random, pause_random] = randoms;
    tokio::spawn(async move { full.fill_disk(full_random).await });
    tokio::spawn(async move { clock.set_clocks(clock_random).await });
    tokio::spawn(async move { pause.pause_process(pause_random).await });
}

/// Stops all servers at once. Returns false if one does not end in time.
async fn stop(simulation: &Simulation, servers: Vec<(u64, Arc<ServerProcess>)>) -> bool {
    let mut stopping = JoinSet::new();
    for (number, server) in servers {
        simulation.set_server(number, None);
        stopping.spawn(server.stop(STOP_TIMEOUT));
    }
    stopping.join_all().await.into_iter().all(|has_stopped| has_stopped)
}

/// Reads all runs and unblocks them until all of them have ended, or until nothing has changed for `STUCK_AFTER_MS`.
async fn wait_all_finished(cluster: &SimulatedCluster, mut unblocker: RunUnblocker) {
    let simulation = &cluster.simulation;
    let mut seen: BTreeMap<String, Option<Arc<RunView>>> = BTreeMap::new();
    // All runs must be found ended twice. `is_checked` is set after the first time, when all are read again.
    let (mut changed_ms, mut is_checked) = (simulation.clock.elapsed_ms(), false);
    while fatal_error(cluster).is_none() {
        let mut all_ended = true;
        for run in simulation.attempted() {
            if seen.get(&run).is_some_and(|view| has_ended(simulation, view.as_deref())) {
                continue;
            }
            all_ended = false;
            // A read without a response says nothing about the run.
            let Some(view) = clients::read_run(simulation, &run).await else { continue };
            if let Some(view) = &view {
                unblocker.unblock(&run, view).await;
            }
            if seen.get(&run) != Some(&view) {
                changed_ms = simulation.clock.elapsed_ms();
                seen.insert(run, view);
            }
        }
        let is_stuck = simulation.clock.elapsed_ms() - changed_ms > STUCK_AFTER_MS;
        if all_ended && is_checked || is_stuck && !clients::add_unseen_children(simulation).await {
            return;
        }
        sleep(CHECK_INTERVAL).await;
        if all_ended {
            // A rescue that was sent before the faults stopped may have taken effect since.
            seen.clear();
            is_checked = true;
        }
    }
}

/// Returns whether a run in this state never changes again. A run that does not exist will never exist, because no
/// clients start runs any more.
fn has_ended(simulation: &Simulation, view: Option<&RunView>) -> bool {
    let Some(view) = view else { return true };
    let mut attempts = view.tasks.iter().flat_map(|task| &task.attempts);
    is_final(&view.status)
        && attempts.all(|attempt| is_final_attempt(&attempt.status))
        && simulation.retention_ms(&view.spec).is_none()
}

fn violation(rule: &'static str, text: String) -> Violation {
    Violation { rule, text }
}
