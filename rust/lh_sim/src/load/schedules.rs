//! Creates schedules, and checks that each minute has started one run in spite of crashes (I12).

use std::{sync::Arc, time::Duration};

use lh_core::frontend::placement::schedule_root;
use lh_machine::{
    internal::{self, command::Kind, meta_write},
    key::{self, IndexKind, MetaKind},
    pb::{self, variable_value::Value},
    run::encoding::record,
};
use prost::Message;
use tokio::time::sleep;

use crate::{
    checker::Violation,
    devices::store::{SimulatedStore, StoreEntries},
    history::{CallOutcome, HistoryEvent},
    load::clients::{call, outcome},
    random::Random,
    simulation::Simulation,
    specs::{TENANT, scheduled},
};

/// Name of the WfSpec that schedules start.
const SPEC: &str = "scheduled";

/// Its variable with the id of the schedule.
const BY: &str = "by";

const MINUTE_MS: i64 = 60_000;

/// Defines the WfSpec, then creates schedules at random intervals until the faults stop.
pub async fn create_schedules(simulation: Arc<Simulation>, mut random: Random) {
    let writes = vec![meta_write::Write {
        key: key::meta(MetaKind::WfSpec, TENANT, SPEC, &[0, 0]),
        value: Some(scheduled(SPEC, BY).encode_to_vec()),
    }];
    let definition = Kind::MetaWrite(internal::MetaWrite { writes, ..Default::default() });
    while outcome(simulation.wait_for_server().await.define(definition.clone()), Duration::from_secs(2)).await
        != CallOutcome::Ok
    {
        sleep(Duration::from_millis(random.within(1..300))).await;
    }
    for number in 0.. {
        if simulation.is_fault_free() {
            return;
        }
        schedule(&simulation, &format!("schedule-{number}"), &mut random).await;
        sleep(Duration::from_millis(random.within(0..6_000))).await;
    }
}

/// Time in ms before and after the start of a minute in which servers may disagree about the current minute.
const MINUTE_TOLERANCE_MS: i64 = 12_000;

/// Creates a schedule that starts a run in every minute, and repeats the call until it is acknowledged.
async fn schedule(simulation: &Simulation, id: &str, random: &mut Random) {
    let by = pb::VariableValue { value: Some(Value::Str(id.to_owned())), type_notes: Vec::new() };
    let request = pb::ScheduleWfRequest {
        id: Some(id.to_owned()),
        wf_spec_name: SPEC.to_owned(),
        variables: [(BY.to_owned(), by)].into(),
        cron_expression: "* * * * *".to_owned(),
        ..Default::default()
    };
    let kind = Kind::ScheduleWf(internal::ScheduleWf {
        request: Some(request),
        time_zone: "UTC".to_owned(),
        zone_rules: Vec::new(),
    });
    loop {
        let server = simulation.wait_for_server().await;
        let event = |call| HistoryEvent::Schedule { call, id: id.to_owned() };
        if call(simulation, &server, &schedule_root(id), event, kind.clone()).await == CallOutcome::Ok {
            simulation.remember_schedule(id);
            return;
        }
        sleep(Duration::from_millis(random.within(1..500))).await;
    }
}

/// Waits until a minute has started without faults. With `is_short` it waits only if a minute starts about now.
pub async fn wait_next_minute(simulation: &Simulation, is_short: bool) {
    let since_ms = simulation.clock.wall_ms().rem_euclid(MINUTE_MS);
    let is_between = (MINUTE_TOLERANCE_MS..MINUTE_MS - MINUTE_TOLERANCE_MS).contains(&since_ms);
    if !(is_short && is_between) {
        sleep(Duration::from_millis((MINUTE_MS - since_ms + MINUTE_TOLERANCE_MS) as u64)).await;
    }
}

/// Checks that every acknowledged schedule exists and has started one run for each past minute.
pub fn check(simulation: &Simulation, stores: &[SimulatedStore]) -> Vec<Violation> {
    let stores: Vec<StoreEntries> = stores.iter().map(SimulatedStore::entries).collect();
    let violation = |text| Violation { rule: "I12", text };
    let violations = simulation.schedules().into_iter().filter_map(|id| {
        let record_id = pb::WfRunId { id: schedule_root(&id), parent_wf_run_id: None };
        let value = stores.iter().find_map(|entries| entries.get(&key::run(TENANT, &record_id)));
        let record = value.and_then(|value| record::decode(value).ok());
        let Some(minutes) = record.as_ref().and_then(minutes) else {
            return Some(violation(format!("{id} was acknowledged, and is not there or starts nothing")));
        };
        let prefix = |kind| key::index_prefix(TENANT, kind, &[SPEC, BY, &format!("str:{id}")]);
        let prefixes = [IndexKind::Variable, IndexKind::RunValue].map(prefix);
        let keys = stores.iter().flat_map(|entries| entries.keys());
        let started = keys.filter(|key| prefixes.iter().any(|prefix| key.starts_with(prefix))).count();
        (started as i64 != minutes).then(|| violation(format!("{id} has started {started} runs in {minutes} minutes")))
    });
    violations.collect()
}

/// Returns the number of minutes that have started between the request and the schedule's next run.
fn minutes(record: &internal::RunRecord) -> Option<i64> {
    let created_ms = record.schedule.as_ref()?.created_ms;
    let next_ms = record.deadlines.first()?.due_ms;
    Some((next_ms - 1).div_euclid(MINUTE_MS) - created_ms.div_euclid(MINUTE_MS))
}
