//! Simulates clients that define, start and read, with deadlines, and that repeat calls whose outcome is unknown.

use std::{sync::Arc, time::Duration};

use lh_core::ports::{ShardError, Store};
use lh_machine::{
    RejectionCode, Reply,
    internal::{self, command::Kind},
    key::{self, IndexKind},
    mutants::{self, Mutant},
    pb,
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use crate::{
    history::{CallOutcome, HistoryEvent, RunView},
    random::Random,
    server::ServerProcess,
    simulation::Simulation,
    slot_moves,
    specs::{self, INPUT, OWN_GROUP, OWN_KEY, TENANT, limits},
    view::{self, RunReadResult},
};

/// Prefix of the ids of runs that clients start.
const RUN: &str = "run-";

/// Attempts of a client that retries.
const ATTEMPTS_MAX: usize = 40;

/// Timeout for reading each object.
pub const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Value of the variable by which all runs of clients can be searched.
const ALL_RUNS_BATCH: &str = "all";

/// Returns the outcome of a call, as far as its response tells it.
pub async fn outcome(reply: oneshot::Receiver<Result<Reply, ShardError>>, deadline: Duration) -> CallOutcome {
    match timeout(deadline, reply).await {
        Ok(Ok(Ok(_))) => CallOutcome::Ok,
        Ok(Ok(Err(ShardError::Rejected(rejection)))) => match rejection.code {
            RejectionCode::AlreadyExists => CallOutcome::Exists,
            RejectionCode::NotFound => CallOutcome::NotFound,
            _ => CallOutcome::Refused,
        },
        Ok(Ok(Err(ShardError::Exhausted(_) | ShardError::DiskFull(_)))) => CallOutcome::Refused,
        // This includes UNAVAILABLE: a client does not know whether the error occurred before or after the command.
        Ok(Ok(Err(_)) | Err(_)) | Err(_) => CallOutcome::Unknown,
    }
}

/// Sends one command about this run and records the call and its outcome.
pub async fn call(
    simulation: &Simulation,
    server: &ServerProcess,
    run: &str,
    event: impl FnOnce(u64) -> HistoryEvent,
    kind: Kind,
) -> CallOutcome {
    let call = simulation.call();
    simulation.record(event(call));
    let outcome = outcome(server.propose(run, kind), Duration::from_millis(simulation.plan.deadline_ms)).await;
    simulation.record(HistoryEvent::Answered { call, outcome });
    outcome
}

/// Repeats a call until its outcome is known, at most `ATTEMPTS_MAX` times.
pub async fn call_until_known(
    simulation: &Simulation,
    random: &mut Random,
    run: &str,
    event: impl Fn(u64) -> HistoryEvent,
    kind: &Kind,
) -> CallOutcome {
    for _ in 0..ATTEMPTS_MAX {
        let server = simulation.wait_for_server().await;
        let outcome = call(simulation, &server, run, &event, kind.clone()).await;
        if outcome != CallOutcome::Unknown {
            return outcome;
        }
        sleep(Duration::from_millis(random.within(1..500))).await;
    }
    CallOutcome::Unknown
}

/// Defines the WfSpecs one after the other, and repeats each until it is acknowledged.
pub async fn define(simulation: Arc<Simulation>, mut random: Random) {
    let plan = simulation.plan;
    record_limits(&simulation);
    let definitions: Vec<_> = (0..plan.specs).map(|number| specs::definitions(number, &plan, &mut random)).collect();
    for (number, (_, retention_ms)) in (0..).zip(&definitions) {
        simulation.set_retention(&specs::spec_name(number), *retention_ms);
    }
    for (number, (kind, retention_ms)) in (0..).zip(definitions) {
        let spec = specs::spec_name(number);
        loop {
            let server = simulation.wait_for_server().await;
            let call = simulation.call();
            simulation.record(HistoryEvent::Define { call, spec: spec.clone(), retention_ms, once: false });
            let outcome = outcome(server.define(kind.clone()), Duration::from_millis(plan.deadline_ms.max(200))).await;
            simulation.record(HistoryEvent::Answered { call, outcome });
            if outcome == CallOutcome::Ok {
                break;
            }
            sleep(Duration::from_millis(random.within(1..300))).await;
        }
        sleep(Duration::from_millis(random.within(0..plan.faults_ms / plan.specs / 2))).await;
    }
}

/// Records the limits, as far as clocks permit to check them: by a server's clock, the period of another one may be
/// shorter.
fn record_limits(simulation: &Simulation) {
    let error_ms = simulation.plan.clock_error_ms();
    for limit in limits::limits() {
        let period_ms = error_ms.map_or(0, |error_ms| limit.period_ms - error_ms);
        simulation.record(HistoryEvent::Limit {
            name: limit.name,
            running: limit.running.map(|running| running as usize),
            starts: (limit.starts > 0 && period_ms > 0).then_some(limit.starts as usize),
            period_ms: period_ms.max(0),
        });
    }
}

/// Defines unused TaskDefs one after the other until the faults stop. Each is sent only once, so that no retry repairs
/// a definition that a crash has kept from the shards.
pub async fn define_unused(simulation: Arc<Simulation>, mut random: Random) {
    for number in 0_u64.. {
        sleep(Duration::from_millis(random.within(50..2_000))).await;
        if simulation.is_fault_free() {
            return;
        }
        let Some(server) = simulation.server() else { continue };
        let spec = format!("spare-{number}");
        let kind = specs::unused_definitions(&spec);
        let call = simulation.call();
        simulation.record(HistoryEvent::Define { call, spec, retention_ms: None, once: false });
        let outcome = outcome(server.define(kind), Duration::from_millis(simulation.plan.deadline_ms)).await;
        simulation.record(HistoryEvent::Answered { call, outcome });
    }
}

/// Starts all runs at random intervals, each by a client of its own.
pub async fn start(simulation: Arc<Simulation>, mut random: Random) {
    let plan = simulation.plan;
    let mut clients = tokio::task::JoinSet::new();
    for number in 0..plan.runs {
        sleep(Duration::from_millis(random.within(0..plan.start_every_ms * 2 + 1))).await;
        let run = run_name(number);
        simulation.add_attempted(&run);
        clients.spawn(client(simulation.clone(), run, random.fork()));
    }
    // A panic of a client is a bug of the simulator and must not be hidden.
    while let Some(ended) = clients.join_next().await {
        ended.expect("a client has panicked");
    }
}

/// Returns the id of the run that client `number` starts.
pub fn run_name(number: u64) -> String {
    format!("{RUN}{number}")
}

async fn client(simulation: Arc<Simulation>, run: String, mut random: Random) {
    let plan = simulation.plan;
    let spec = specs::spec_name(random.within(0..plan.specs));
    let value = |value| pb::VariableValue { value: Some(value), type_notes: Vec::new() };
    let input = value(pb::variable_value::Value::Int(random.within(0..10) as i64));
    let own_key = value(pb::variable_value::Value::Str(run.clone()));
    let own_group = value(pb::variable_value::Value::Int(limits::group(&run) as i64));
    let request = pb::RunWfRequest {
        wf_spec_name: spec.clone(),
        id: Some(run.clone()),
        variables: [(INPUT.to_owned(), input), (OWN_KEY.to_owned(), own_key), (OWN_GROUP.to_owned(), own_group)].into(),
        ..Default::default()
    };
    let kind = Kind::RunWf(internal::RunWf { request: Some(request), id_is_generated: false, ..Default::default() });
    // A run with a retention time must not be started twice: the second start could create it again.
    let retries_unknown = random.chance(plan.retrying_percent) && simulation.retention_ms(&spec).is_none();
    for _ in 0..ATTEMPTS_MAX {
        let server = simulation.wait_for_server().await;
        let event = |call| HistoryEvent::Start {
            call,
            run: run.clone(),
            spec: spec.clone(),
            batch: Some(ALL_RUNS_BATCH.to_owned()),
        };
        match call(&simulation, &server, &run, event, kind.clone()).await {
            CallOutcome::Ok | CallOutcome::Exists => {
                read_run(&simulation, &run).await;
                break;
            }
            CallOutcome::Unknown if !retries_unknown => break,
            // The WfSpec is defined later, or the server has no capacity.
            CallOutcome::Unknown | CallOutcome::NotFound | CallOutcome::Refused => {}
        }
        sleep(Duration::from_millis(random.within(1..1_500))).await;
    }
    simulation.mark_settled(&run);
}

/// Reads a run and records the result. Returns `None` if no server responds, and `Some(None)` if there is no such run.
pub async fn read_run(simulation: &Simulation, run: &str) -> Option<Option<Arc<RunView>>> {
    let server = simulation.server()?;
    let lines_before_read = simulation.length();
    let (view, left) = match view::read_run(&server, run, READ_TIMEOUT).await? {
        RunReadResult::Run(view) => (Some(view), Vec::new()),
        RunReadResult::Nothing(left) => (None, left),
    };
    simulation.record(HistoryEvent::Seen { run: run.to_owned(), asked: lines_before_read, view: view.clone(), left });
    let view = view.map(|view| Arc::new(*view));
    simulation.remember_view(run, view.clone());
    Some(view)
}

/// Searches for all runs at random intervals, on any server, until its task is aborted.
pub async fn search(simulation: Arc<Simulation>, mut random: Random) {
    loop {
        sleep(Duration::from_millis(random.within(200..4_000))).await;
        let Some(server) = simulation.server() else { continue };
        let lines_before_search = simulation.length();
        if let Ok(Some(mut runs)) = timeout(READ_TIMEOUT, find_runs(&simulation, &server)).await {
            // Children and scheduled runs have other names.
            runs.retain(|run| run.starts_with(RUN) && !run.contains('_'));
            simulation.record(HistoryEvent::Found {
                batch: ALL_RUNS_BATCH.to_owned(),
                asked: lines_before_search,
                runs,
            });
        }
    }
}

/// Adds the child runs whose parents were deleted before anybody saw them; returns whether there were any. Such a child
/// may hold a permit that other runs need, while it waits for an event.
pub async fn add_unseen_children(simulation: &Simulation) -> bool {
    let Some(server) = simulation.server() else { return false };
    let Ok(Some(mut runs)) = timeout(READ_TIMEOUT, find_runs(simulation, &server)).await else { return false };
    let known = simulation.attempted();
    runs.retain(|run| run.starts_with(RUN) && run.contains('_') && !known.contains(run));
    runs.iter().for_each(|run| simulation.add_attempted(run));
    !runs.is_empty()
}

/// Returns the ids of all WfRuns that a search at this server finds; `None` = no response.
async fn find_runs(simulation: &Simulation, server: &Arc<ServerProcess>) -> Option<Vec<String>> {
    let mut stores = Vec::new();
    for shard in 0..simulation.plan.run_shards {
        stores.push(simulation.replica_for(server, shard)?.flushed_store(shard).await?);
    }
    let entries: Vec<_> = stores.iter().map(|store| store.entries()).collect();
    if !slot_moves::is_consistent(&entries) && !mutants::is_on(Mutant::SearchMixesTables) {
        return None;
    }
    let prefix = key::index_prefix(TENANT, IndexKind::WfRun, &[]);
    let end = key::index_prefix(TENANT, IndexKind::TaskRun, &[]);
    let mut found = Vec::new();
    for store in stores {
        let entries = store.scan(&prefix, &end, usize::MAX).ok()?;
        found.extend(entries.iter().filter_map(|(key, _)| Some(key::parse_index(key)?.id_text)));
    }
    Some(found)
}

/// Reads random runs until its task is aborted.
pub async fn read(simulation: Arc<Simulation>, mut random: Random) {
    loop {
        sleep(Duration::from_millis(random.within(20..600))).await;
        let runs = simulation.attempted();
        if !runs.is_empty() {
            let run: &String = random.pick(&runs);
            read_run(&simulation, run).await;
        }
    }
}
