//! Passes files between runs and schedules while their holders are deleted, and checks what the stores have of them (I30).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use lh_machine::{
    admin::{BlobChunk, BlobContent},
    blobs::{
        holders::holder_of,
        name::{id_of_key, names_in},
    },
    internal::{self, command::Kind, meta_write},
    key::{self, MetaKind},
    pb::{self, variable_value::Value},
    placement::{blob_root, schedule_root},
    run::encoding::record,
};
use prost::Message;
use tokio::{task::JoinSet, time::sleep};

use crate::{
    checker::Violation,
    devices::store::{SimulatedStore, StoreEntries},
    history::CallOutcome,
    load::clients::outcome,
    random::Random,
    simulation::Simulation,
    specs::{TENANT, scheduled},
};

/// Name of the WfSpec whose runs have a file, and of its variable.
const SPEC: &str = "with-file";
const FILE: &str = "file";

const CONTENT: &[u8] = b"a scanned contract";
const MINUTE_MS: u64 = 60_000;

/// Uploads files at random intervals until the faults stop.
pub async fn pass_files(simulation: Arc<Simulation>, mut random: Random) {
    let key = key::meta(MetaKind::WfSpec, TENANT, SPEC, &[0, 0]);
    let writes = vec![meta_write::Write { key, value: Some(scheduled(SPEC, FILE).encode_to_vec()) }];
    let definition = Kind::MetaWrite(internal::MetaWrite { writes, ..Default::default() });
    while outcome(simulation.wait_for_server().await.define(definition.clone()), Duration::from_secs(2)).await
        != CallOutcome::Ok
    {
        sleep(Duration::from_millis(random.within(1..300))).await;
    }
    let mut files = JoinSet::new();
    for number in (0..).take_while(|_| !simulation.is_fault_free()) {
        files.spawn(pass_file(simulation.clone(), number, random.fork()));
        sleep(Duration::from_millis(random.within(0..2_000))).await;
    }
    files.join_all().await;
}

/// Gives a file to a run or a schedule, and may delete that holder. An erasure then ends the lease of the file at once.
async fn pass_file(simulation: Arc<Simulation>, number: u64, mut random: Random) {
    let (key, sha256, id) = (format!("{number:032x}"), "0".repeat(64), format!("file-{number}"));
    let name = format!("lhblob:{sha256}:{:011}:{key}", CONTENT.len());
    let variables =
        [(FILE.to_owned(), pb::VariableValue { value: Some(Value::Str(name)), type_notes: Vec::new() })].into();
    let blob = id_of_key(&key).unwrap_or_default().to_vec();
    let (chunk, root) = (Some(BlobChunk { number: 0, data: CONTENT.to_vec() }), blob_root(&blob));
    let content = Some(BlobContent { size: CONTENT.len() as u64, sha256 });
    repeat(&simulation, &root, Kind::PutBlob(internal::PutBlob { id: blob, chunk, content })).await;
    let wf_spec_name = SPEC.to_owned();
    if random.chance(30) {
        let request = Some(pb::RunWfRequest { id: Some(id.clone()), wf_spec_name, variables, ..Default::default() });
        repeat(&simulation, &id, Kind::RunWf(internal::RunWf { request, ..Default::default() })).await;
        if random.chance(50) {
            let run = Some(pb::WfRunId { id: id.clone(), parent_wf_run_id: None });
            repeat(&simulation, &id, Kind::DeleteWfRun(pb::DeleteWfRunRequest { id: run })).await;
        }
    } else {
        let cron_expression = "* * * * *".to_owned();
        let request = pb::ScheduleWfRequest {
            id: Some(id.clone()),
            wf_spec_name,
            variables,
            cron_expression,
            ..Default::default()
        };
        let schedule =
            internal::ScheduleWf { request: Some(request), time_zone: "UTC".to_owned(), zone_rules: Vec::new() };
        repeat(&simulation, &schedule_root(&id), Kind::ScheduleWf(schedule)).await;
        // The schedule is deleted while the start of its run may be on its way to another shard.
        let until_start_ms = MINUTE_MS - simulation.clock.wall_ms().unsigned_abs() % MINUTE_MS;
        sleep(Duration::from_millis(until_start_ms + random.within(0..20))).await;
        let deletion = pb::DeleteScheduledWfRunRequest { id: Some(pb::ScheduledWfRunId { id: id.clone() }) };
        repeat(&simulation, &schedule_root(&id), Kind::DeleteScheduledWfRun(deletion)).await;
    }
    let record_id = Some(pb::WfRunId { id: root.clone(), parent_wf_run_id: None });
    repeat(&simulation, &root, Kind::EraseBlob(internal::EraseBlob { record_id })).await;
}

/// Repeats a command until a shard has executed it.
async fn repeat(simulation: &Simulation, root: &str, kind: Kind) {
    let deadline = Duration::from_secs(2);
    while matches!(
        outcome(simulation.wait_for_server().await.propose(root, kind.clone()), deadline).await,
        CallOutcome::Unknown | CallOutcome::Refused
    ) {
        sleep(Duration::from_millis(200)).await;
    }
}

/// Checks that each blob has exactly the records that name it as its holders, and that no chunk is left without its blob.
pub fn check(stores: &[SimulatedStore]) -> Vec<Violation> {
    let entries: StoreEntries = stores.iter().flat_map(|store| store.entries()).collect();
    let mut expected: BTreeMap<Vec<u8>, BTreeSet<u64>> = BTreeMap::new();
    let mut found = BTreeMap::new();
    let mut problems = Vec::new();
    for (key, value) in entries.iter().filter(|(key, _)| key.first() == Some(&key::TABLE_TREE)) {
        for name in names_in(value) {
            let blob = key::run(TENANT, &pb::WfRunId { id: blob_root(&name.id()), parent_wf_run_id: None });
            expected.entry(blob).or_default().extend(key::run_of(key).map(|holder| holder_of(&holder)));
        }
        if let Some(blob) = key::is_run(key).then(|| record::decode(value).ok()?.blob).flatten() {
            if !blob.holders.is_empty() {
                found.insert(key.clone(), blob.holders.iter().copied().collect::<BTreeSet<u64>>());
            }
            if !entries.contains_key(&key::blob_chunk(key, 0)) {
                problems.push(format!("the blob {} has lost its chunk", key.escape_ascii()));
            }
        } else if value.ends_with(CONTENT) && key::run_of(key).is_none_or(|blob| !entries.contains_key(&blob)) {
            problems.push(format!("the chunk {} has outlived its blob", key.escape_ascii()));
        }
    }
    for key in expected.keys().chain(found.keys()).filter(|key| expected.get(*key) != found.get(*key)) {
        let (named_by, held_by) = (expected.get(key), found.get(key));
        problems.push(format!("the blob {} is named by {named_by:?}, but held by {held_by:?}", key.escape_ascii()));
    }
    problems.into_iter().map(|text| Violation { rule: "I30", text }).collect()
}
