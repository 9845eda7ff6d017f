//! Sends events: to runs, including runs that start later, and to correlation keys.

use std::{sync::Arc, time::Duration};

use lh_core::frontend::placement::correlation_root;
use lh_machine::{Read, internal::command::Kind, pb};
use prost::Message;
use tokio::time::{sleep, timeout};

use crate::{
    history::{CallOutcome, HistoryEvent, RunView},
    load::clients::{READ_TIMEOUT, call, call_until_known, run_name},
    random::Random,
    simulation::Simulation,
    specs::{self, AWAITED_EVENT, INTERRUPT_EVENT, SHARED_EVENT, SINGLE_USE_EVENT},
    view::{self, text},
};

/// Attempts to put a correlated event whose outcome is unknown. Each attempt has different content.
const ATTEMPTS_MAX: usize = 20;

/// Sends events until the faults stop: to waiting runs, to random ones, and some of them twice.
pub async fn send(simulation: Arc<Simulation>, mut random: Random) {
    let mut number = 0;
    while !simulation.is_fault_free() {
        sleep(Duration::from_millis(random.within(20..simulation.plan.event_every_ms * 2 + 21))).await;
        number += 1;
        if random.chance(20) {
            let id = if random.chance(60) {
                format!("{SHARED_EVENT}/{}", specs::shared_key(random.within(0..specs::SHARED_KEYS)))
            } else {
                format!("{SINGLE_USE_EVENT}/{}", run_name(random.within(0..simulation.plan.runs)))
            };
            tokio::spawn(correlate(simulation.clone(), id, random.fork()));
            continue;
        }
        let (run, definition) = choose_target(&simulation, &mut random);
        let thread = random.chance(15).then(|| random.within(0..3) as i32);
        let guid = format!("guid-{number}");
        let (simulation, mut random) = (simulation.clone(), random.fork());
        tokio::spawn(async move {
            post(&simulation, &mut random, &run, definition, &guid, thread).await;
            if random.chance(15) {
                sleep(Duration::from_millis(random.within(1..4_000))).await;
                post(&simulation, &mut random, &run, definition, &guid, thread).await;
            }
        });
    }
}

/// Chooses a run that waits for an event, one to interrupt, or any run.
fn choose_target(simulation: &Simulation, random: &mut Random) -> (String, &'static str) {
    let views = simulation.views();
    let waits = |view: &RunView| waiting(view).any(|wait| wait.event == AWAITED_EVENT);
    let waiting: Vec<&String> = views.iter().filter(|(_, view)| waits(view)).map(|(run, _)| run).collect();
    match random.within(0..10) {
        0..4 if !waiting.is_empty() => ((*random.pick(&waiting)).clone(), AWAITED_EVENT),
        0..6 => (run_name(random.within(0..simulation.plan.runs)), AWAITED_EVENT),
        6 if !views.is_empty() => (random.pick(&views).0.clone(), AWAITED_EVENT),
        _ if !views.is_empty() => (random.pick(&views).0.clone(), INTERRUPT_EVENT),
        _ => (run_name(random.within(0..simulation.plan.runs)), INTERRUPT_EVENT),
    }
}

/// A NodeRun that waits for an event.
pub struct EventWait<'a> {
    /// Number of its thread.
    pub thread: i32,
    /// Its position in the thread.
    pub position: i32,
    /// The awaited event.
    pub event: &'a str,
}

/// Returns the NodeRuns that wait for an event.
pub fn waiting(view: &RunView) -> impl Iterator<Item = EventWait<'_>> {
    let nodes = view.nodes.iter().filter(|node| node.status == "RUNNING" && node.event.is_none());
    nodes.filter_map(|node| {
        Some(EventWait { thread: node.thread, position: node.position, event: node.awaits.as_deref()? })
    })
}

/// Sends an event until its outcome is known.
pub async fn post(
    simulation: &Simulation,
    random: &mut Random,
    run: &str,
    definition: &str,
    guid: &str,
    thread_run_number: Option<i32>,
) {
    let id = format!("{definition}/{guid}");
    let token = format!("{run} {id}");
    let request = pb::PutExternalEventRequest {
        wf_run_id: Some(view::wf_run_id(run)),
        external_event_def_id: Some(pb::ExternalEventDefId { name: definition.to_owned() }),
        guid: Some(guid.to_owned()),
        content: Some(content(&token)),
        thread_run_number,
        node_run_position: None,
    };
    let event = |call| HistoryEvent::Post { call, run: run.to_owned(), id: id.clone(), token: token.clone() };
    call_until_known(simulation, random, run, event, &Kind::PutExternalEvent(request)).await;
}

fn content(token: &str) -> pb::VariableValue {
    pb::VariableValue { value: Some(pb::variable_value::Value::Str(token.to_owned())), type_notes: Vec::new() }
}

/// Puts a correlated event, named as `definition/key`, until one is known to exist. Returns false if none is.
pub async fn correlate(simulation: Arc<Simulation>, id: String, mut random: Random) -> bool {
    let (definition, key) = id.split_once('/').unwrap_or_default();
    simulation.remember_correlated(&id);
    for _ in 0..ATTEMPTS_MAX {
        let token = format!("{id} {}", random.bits());
        let request = lh_machine::internal::PutCorrelatedEvent {
            event_id: String::new(),
            key: key.to_owned(),
            external_event_def_id: Some(pb::ExternalEventDefId { name: definition.to_owned() }),
            content: Some(content(&token)),
        };
        let server = simulation.wait_for_server().await;
        let event = |call| HistoryEvent::Correlate { call, id: id.clone(), token };
        let root = correlation_root(definition, key);
        let outcome = call(&simulation, &server, &root, event, Kind::PutCorrelatedEvent(request)).await;
        if matches!(outcome, CallOutcome::Ok | CallOutcome::Exists) {
            return true;
        }
        sleep(Duration::from_millis(random.within(1..800))).await;
    }
    false
}

/// Reads all correlated events that clients have put.
pub async fn read_correlated(simulation: &Simulation) {
    for id in simulation.correlated() {
        let Some(server) = simulation.server() else { return };
        let (name, key) = id.split_once('/').unwrap_or_default();
        let read = pb::CorrelatedEventId {
            key: key.to_owned(),
            external_event_def_id: Some(pb::ExternalEventDefId { name: name.to_owned() }),
        };
        let answered = server.read(&correlation_root(name, key), Read::CorrelatedEvent(read));
        let token = match timeout(READ_TIMEOUT, answered).await {
            Ok(Ok(Ok(bytes))) => {
                pb::CorrelatedEvent::decode(bytes.as_slice()).ok().map(|event| text(event.content.as_ref()))
            }
            Ok(Ok(Err(lh_core::ports::ShardError::Rejected(_)))) => None,
            _ => continue,
        };
        simulation.record(HistoryEvent::Kept { id, token });
    }
}
