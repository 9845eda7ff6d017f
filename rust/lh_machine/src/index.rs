//! Derives the index entries of a run from its records. Searches scan these entries (spec 07, S-5..S-10).
//!
//! Entries are never edited one by one. The `of_` functions compute the entries that an object should have now, as
//! pairs of key and value, and the entries to write or delete follow from a comparison with the earlier keys. A key
//! contains what a search filters by, so a run that changes its status gets another key:
//!
//! ```text
//!   tenant, IndexKind::WfRun, WfSpec name, status number, start time, "parent-id_child-id"
//! ```
//!
//! [`IndexKind`] lists the components of each kind. The functions that end in `_in` read stored records instead, for
//! the callers that have no index to use.

use std::{borrow::Cow, collections::BTreeMap};

use prost::Message;
use ring::hmac;

use crate::{
    MachineVersion, admin, claims, internal,
    key::{self, IndexKind},
    limits::run_start,
    operations::rescue::failed_handlers,
    pb::{self, variable_value::Value},
    run::{
        Run, TreeRecord,
        encoding::{archived_parts, record},
        history::title,
        milliseconds, task_run_ref,
        waits::events::names,
    },
    signatures,
    state::{CorruptRecord, Definitions},
    value as values,
    version::{INDEXED_TIMES, VALUE_INDEX_BY_START},
};

/// A NodeRun that was found without an index.
pub struct IndexedNodeRun {
    /// Its arrival time, since the epoch.
    pub arrival_ms: i64,
    /// Its id as text.
    pub id_text: String,
    /// Its serialized id.
    pub id: Vec<u8>,
}

/// Returns the NodeRuns with this status in one stored record of a tree. There is no index of all NodeRuns, because it
/// would cost one write for each.
///
/// # Errors
/// [`CorruptRecord`] if the record cannot be read.
pub fn node_runs_in(key: &[u8], value: &[u8], status: i32) -> Result<Vec<IndexedNodeRun>, CorruptRecord> {
    let records = if key::is_run(key) {
        archived_parts::decode_without_parts(value)?.nodes
    } else if key::is_node(key) {
        vec![record::decode_node(value)?]
    } else {
        Vec::new()
    };
    let node_runs = records.into_iter().filter_map(|record| record.node_run).filter(|it| it.status == status);
    let found = node_runs.filter_map(|node_run| {
        let id = node_run.id?;
        let run = key::path(id.wf_run_id.as_ref()?).join("_");
        let id_text = format!("{run}/{}/{}", id.thread_run_number, id.position);
        let arrival_ms = node_run.arrival_time.as_ref().map(milliseconds).unwrap_or_default();
        Some(IndexedNodeRun { arrival_ms, id_text, id: id.encode_to_vec() })
    });
    Ok(found.collect())
}

/// Returns a Variable of this ThreadRun in a stored run record, with its real value; `None` if there is none.
///
/// # Errors
/// [`CorruptRecord`] if the record cannot be read.
pub fn variable_in(run_record: &[u8], thread: i32, name: &str) -> Result<Option<pb::Variable>, CorruptRecord> {
    let variables = archived_parts::decode_variables(run_record)?;
    let is_wanted = |id: &pb::VariableId| id.thread_run_number == thread && id.name == name;
    Ok(variables.into_iter().find(|variable| variable.id.as_ref().is_some_and(is_wanted)))
}

/// Returns the full name of the message in a record of a tree, and that message, complete and not masked; `None` for
/// archived parts and large values, which must have been joined with the records that refer to them.
///
/// # Errors
/// [`CorruptRecord`] if the record cannot be read.
pub fn message_in(key: &[u8], value: &[u8]) -> Result<Option<(&'static str, Vec<u8>)>, CorruptRecord> {
    let name = if key::is_run(key) {
        return Ok(Some(("lhinternal.RunRecord", record::decode(value)?.encode_to_vec())));
    } else if key::is_archived_part(key) || key::parse_large_value(key).is_some() {
        return Ok(None);
    } else if key::is_node(key) {
        "lhinternal.NodeRecord"
    } else if key::is_workflow_event(key) {
        "littlehorse.WorkflowEvent"
    } else {
        "littlehorse.Checkpoint"
    };
    Ok(Some((name, record::payload(value)?.to_vec())))
}

/// Returns the ids of the run to which a record of a tree belongs, that of the root first.
pub fn run_path_of(key: &[u8]) -> Option<Vec<String>> {
    let run_key = key::run_of(key)?;
    let (_, mut rest) = key::take_text(&run_key[1..])?;
    let mut path = Vec::new();
    // The kind of the record follows the ids.
    while rest.len() > 1 {
        let (id, after) = key::take_text(rest)?;
        path.push(id);
        rest = after;
    }
    Some(path)
}

/// Value of the index entry of a TaskRun. It has no content, because the key contains all data, and because there are
/// more of these entries than of all other kinds together.
const EMPTY_VALUE: &[u8] = &[key::FORMAT_SHORT];

/// Replaces [`EMPTY_VALUE`] by the complete entry, for servers of earlier releases that cannot read the short form.
pub fn expand_value(key: &[u8], value: Vec<u8>) -> Vec<u8> {
    let entry_key = (value == EMPTY_VALUE).then(|| key::parse_index(key)).flatten();
    let Some(key::IndexKey { time_ms, id_text, .. }) = entry_key else { return value };
    let (path, guid) = id_text.split_once('/').unwrap_or((&id_text, ""));
    let below = |parent: Option<pb::WfRunId>, id: &str| {
        Some(pb::WfRunId { id: id.to_owned(), parent_wf_run_id: parent.map(Box::new) })
    };
    let id = pb::TaskRunId { wf_run_id: path.split('_').fold(None, below), task_guid: guid.to_owned() };
    entry(&id, time_ms, None)
}

/// Returns a stored value in the form that [`of_run`] creates, whichever machine version has written it.
pub fn normalized_value<'a>(key: &[u8], value: &'a [u8]) -> &'a [u8] {
    let is_of_task = || key::parse_index(key).is_some_and(|entry| entry.kind == IndexKind::TaskRun);
    let is_whole = value != EMPTY_VALUE && is_of_task() && expand_value(key, EMPTY_VALUE.to_vec()) == value;
    if is_whole { EMPTY_VALUE } else { value }
}

/// Returns all index entries and claims of a run and of the NodeRuns in its record, without those of archived parts.
pub fn of_run(run: &Run) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut entries = BTreeMap::new();
    let id = run.id();
    let id_text = key::path(&id).join("_");
    of_events(run, &id_text, &mut entries);
    match &run.kind {
        TreeRecord::Run if !run_start::is_undecided(run) => {}
        TreeRecord::Run | TreeRecord::EarlyEvents => return entries,
        TreeRecord::CorrelationKey(correlation) => {
            entries.extend(correlation.event.iter().flat_map(|event| of_correlated(run, event)));
            entries.extend(of_taken_events(run, &id.id).filter(|_| !correlation.taken.is_empty()));
            return entries;
        }
        TreeRecord::Schedule(schedule) => {
            entries.extend(of_schedule(run, schedule));
            return entries;
        }
        TreeRecord::KeptSignature(kept) => return signatures::index::of_kept(run, kept).into_iter().collect(),
        TreeRecord::LegalHolds(holds) => return crate::legal_holds::index_entries(run, holds).into_iter().collect(),
        TreeRecord::Blob(blob) => return crate::blobs::index_entry(run, blob).into_iter().collect(),
        TreeRecord::SignatureLedger(_) | TreeRecord::HeldItem(_) => return entries,
    }
    let start_ms = run.wf_run.start_time.as_ref().map(milliseconds).unwrap_or_default();
    let spec_id = run.wf_run.wf_spec_id.clone().unwrap_or_default();
    let value = entry(&id, start_ms, Some(&spec_id));
    let status = (run.wf_run.status).to_string();
    let components = [spec_id.name.as_str(), status.as_str()];
    entries.insert(key::index(&run.tenant, IndexKind::WfRun, &components, start_ms, &id_text), value.clone());
    for term in run.history.title.iter().flat_map(title::terms) {
        // A title has the first inputs by default, which nobody has chosen to leave readable.
        let term = if run.history.index_key.is_empty() { term } else { digest_text(&run.history.index_key, &term) };
        entries.insert(key::index(&run.tenant, IndexKind::Title, &[&term], start_ms, &id_text), value.clone());
    }
    if let Some(parent) = &id.parent_wf_run_id {
        let parent = key::path(parent).join("_");
        entries.insert(key::index(&run.tenant, IndexKind::Child, &[&parent], start_ms, &id_text), value);
    } else if let Some(starter) = run.history.starter.as_ref().filter(|starter| starter.is_person) {
        let has_ended =
            matches!(run.wf_run.status(), pb::LhStatus::Completed | pb::LhStatus::Error | pb::LhStatus::Exception);
        let (state, time_ms) = match &run.wf_run.end_time {
            Some(end) if has_ended => ("ended", milliseconds(end)),
            _ => ("open", start_ms),
        };
        entries.insert(key::index(&run.tenant, IndexKind::Case, &[&starter.name, state], time_ms, &id_text), value);
    }
    for record in run.nodes.values() {
        add_node(run, &id_text, record, &mut |key, value| drop(entries.insert(key, value)));
    }
    entries.extend(of_failed_handlers(run, &id_text));
    entries.extend(claims::table::keys_of(run).map(|key| (key, vec![key::FORMAT])));
    let archived = &run.stored.archived;
    let is_archived = |variable: &pb::Variable| {
        !archived.is_empty() && variable.id.as_ref().is_some_and(|id| archived.has_thread(id.thread_run_number))
    };
    for variable in run.variables.values().filter(|variable| !is_archived(variable)) {
        of_variable(run, variable, &mut entries);
    }
    entries
}

/// Returns the entry by which the deletion of a definition finds a key that remembers removed events (05/E-8151).
fn of_taken_events(record: &Run, root: &str) -> Option<(Vec<u8>, Vec<u8>)> {
    let (name, correlation_key) = root.split_once('/')?;
    let external_event_def_id = Some(pb::ExternalEventDefId { name: name.to_owned() });
    let id = pb::CorrelatedEventId { key: correlation_key.to_owned(), external_event_def_id };
    Some((key::index(&record.tenant, IndexKind::TakenEvents, &[name], 0, correlation_key), entry(&id, 0, None)))
}

/// Returns the entries of the failed handlers of a run. Each has its whole `FailedHandler` in place of an id.
fn of_failed_handlers(run: &Run, id_text: &str) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    failed_handlers::public(&run.history, run.wf_run.status()).map(move |handler| {
        let components = [if handler.is_held { "true" } else { "false" }];
        // The name of the WfSpec is part of the key, because a migration may change it, and a flush writes an entry
        // only if its key is new.
        let wf_spec = run.spec.id.name.clone();
        let text = format!("{id_text}/{}/{wf_spec}", handler.event);
        let key = key::index(&run.tenant, IndexKind::FailedHandler, &components, handler.failed_ms, &text);
        let handler = admin::FailedHandler { wf_run_id: Some(run.id()), wf_spec, ..handler };
        (key, entry(&handler, handler.failed_ms, None))
    })
}

/// Returns the index entries of an archived part of a run, which never change.
pub fn of_part(run: &Run, part: &internal::RunRecord) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut entries = BTreeMap::new();
    of_external_events(run, &key::path(&run.id()).join("_"), part.external_events.iter(), &mut entries);
    part.variables.iter().for_each(|variable| of_variable(run, variable, &mut entries));
    entries
}

/// Returns the index entries of one NodeRun with its TaskRuns.
pub fn of_node(run: &Run, record: &internal::NodeRecord) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut entries = Vec::new();
    add_node(run, &key::path(&run.id()).join("_"), record, &mut |key, value| entries.push((key, value)));
    entries
}

/// Passes key and value of each entry to `add`. `id_text` is the id of the run. Most entries of a typical run
/// come from its NodeRuns.
fn add_node(run: &Run, id_text: &str, record: &internal::NodeRecord, add: &mut impl FnMut(Vec<u8>, Vec<u8>)) {
    if let Some(node_run) = &record.node_run
        && let Some(pb::node_run::NodeType::ExternalEvent(waiting)) = &node_run.node_type
    {
        return of_event_node(run, node_run, waiting).into_iter().for_each(|(key, value)| add(key, value));
    }
    let tasks = task_run_ref::all(record).filter_map(|task_run| of_task(run, id_text, task_run));
    tasks.for_each(|(key, value)| add(key, value));
    let signature = record.signing.as_deref().and_then(|signing| signing.signature.as_ref());
    let deputy = signature.filter(|it| it.absent_account.is_some()).map(|it| it.actor.as_str());
    let user_tasks = record.user_task_run.iter().flat_map(|task| of_user_task(run, task, deputy));
    user_tasks.for_each(|(key, value)| add(key, value));
    if record.signing.is_some() {
        signatures::index::of_form(run, record).into_iter().for_each(|(key, value)| add(key, value));
    }
}

/// Returns one entry for each attribute by which UserTaskRuns can be searched, always combined with the status. Further
/// conditions of a search are checked on the records (06/U-47). `deputy` has signed the task for its user.
fn of_user_task(run: &Run, task: &pb::UserTaskRun, deputy: Option<&str>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let (Some(id), Some(definition)) = (&task.id, &task.user_task_def_id) else { return Vec::new() };
    let scheduled_ms = task.scheduled_time.as_ref().map(milliseconds).unwrap_or_default();
    let status = task.status.to_string();
    let id_text = format!("{}/{}", key::path(&run.id()).join("_"), id.user_task_guid);
    let value = entry(id, scheduled_ms, None);
    let user = task.user_id.as_ref().map(|user| ("user", user.as_str()));
    let group = task.user_group.as_ref().map(|group| ("group", group.as_str()));
    [Some(("all", "")), Some(("def", definition.name.as_str())), user, group, deputy.map(|name| ("deputy", name))]
        .into_iter()
        .flatten()
        .map(|(word, name)| {
            let components = [word, name, status.as_str()];
            let key = key::index(&run.tenant, IndexKind::UserTaskRun, &components, scheduled_ms, &id_text);
            (key, value.clone())
        })
        .collect()
}

fn of_task(run: &Run, id_text: &str, task_run: &pb::TaskRun) -> Option<(Vec<u8>, Vec<u8>)> {
    let (id, task_def) = (task_run.id.as_ref()?, task_run.task_def_id.as_ref()?);
    let scheduled_ms = task_run.scheduled_at.as_ref().map(milliseconds).unwrap_or_default();
    let components = [task_def.name.as_str(), &digits(task_run.status)];
    let id_text = [id_text, "/", &id.task_guid];
    let key = key::index_of_parts(&run.tenant, IndexKind::TaskRun, &components, scheduled_ms, &id_text);
    Some((key, EMPTY_VALUE.to_vec()))
}

/// Returns a number as text, without an allocation if it has one digit, as every status has.
fn digits(number: i32) -> Cow<'static, str> {
    const ONE: &str = "0123456789";
    match usize::try_from(number) {
        Ok(digit) if digit < ONE.len() => Cow::Borrowed(&ONE[digit..=digit]),
        _ => Cow::Owned(number.to_string()),
    }
}

/// Returns the entry of a NodeRun that waits for an event or has claimed one (07/O-2).
fn of_event_node(run: &Run, node_run: &pb::NodeRun, waiting: &pb::ExternalEventNodeRun) -> Option<(Vec<u8>, Vec<u8>)> {
    let (id, definition) = (node_run.id.as_ref()?, waiting.external_event_def_id.as_ref()?);
    let arrival_ms = node_run.arrival_time.as_ref().map(milliseconds).unwrap_or_default();
    let id_text = format!("{}/{}/{}", key::path(&run.id()).join("_"), id.thread_run_number, id.position);
    let status = node_run.status.to_string();
    let components = [definition.name.as_str(), status.as_str()];
    let key = key::index(&run.tenant, IndexKind::ExternalEventNode, &components, arrival_ms, &id_text);
    Some((key, entry(id, arrival_ms, None)))
}

/// Returns the entry of a CorrelatedEvent (07/O-5).
fn of_correlated(run: &Run, event: &pb::CorrelatedEvent) -> Option<(Vec<u8>, Vec<u8>)> {
    let id = event.id.as_ref()?;
    let definition = id.external_event_def_id.as_ref()?;
    let created_ms = event.created_at.as_ref().map(milliseconds).unwrap_or_default();
    let components = [definition.name.as_str(), if event.external_events.is_empty() { "false" } else { "true" }];
    let key = key::index(&run.tenant, IndexKind::CorrelatedEvent, &components, created_ms, &id.key);
    Some((key, entry(id, created_ms, None)))
}

/// Returns the entry of a ScheduledWfRun (07/SC-11).
fn of_schedule(run: &Run, schedule: &internal::Schedule) -> Option<(Vec<u8>, Vec<u8>)> {
    let spec_id = schedule.wf_spec_id.as_ref()?;
    let id = pb::ScheduledWfRunId { id: schedule.command.as_ref()?.request.as_ref()?.id.clone()? };
    let created_ms = schedule.created_ms;
    let key = key::index(&run.tenant, IndexKind::ScheduledWfRun, &[&spec_id.name], created_ms, &id.id);
    Some((key, entry(&id, created_ms, Some(spec_id))))
}

/// Adds the entries of ExternalEvents and WorkflowEvents (07/O-4, O-6).
fn of_events(run: &Run, id_text: &str, entries: &mut BTreeMap<Vec<u8>, Vec<u8>>) {
    let external_events = run.events.external_events().filter(|posted| !run.stored.archived.has_event(posted.sequence));
    of_external_events(run, id_text, external_events, entries);
    entries.extend(run.events.workflow_events().filter_map(|event| of_workflow_event(run, event)));
}

fn of_external_events<'a>(
    run: &Run,
    id_text: &str,
    events: impl Iterator<Item = &'a internal::PostedEvent>,
    entries: &mut BTreeMap<Vec<u8>, Vec<u8>>,
) {
    for event in events.filter_map(|posted| posted.event.as_ref()) {
        let Some(id) = &event.id else { continue };
        let (definition, guid) = names(id);
        let created_ms = event.created_at.as_ref().map(milliseconds).unwrap_or_default();
        let components = [definition.as_str(), if event.claimed { "true" } else { "false" }];
        let text = format!("{id_text}/{guid}");
        let key = key::index(&run.tenant, IndexKind::ExternalEvent, &components, created_ms, &text);
        entries.insert(key, entry(id, created_ms, None));
    }
}

/// Returns the entry of a WorkflowEvent.
pub fn of_workflow_event(run: &Run, event: &pb::WorkflowEvent) -> Option<(Vec<u8>, Vec<u8>)> {
    let id = event.id.as_ref()?;
    let definition = id.workflow_event_def_id.as_ref()?;
    let created_ms = event.created_at.as_ref().map(milliseconds).unwrap_or_default();
    let text = format!("{}/{:010}", key::path(&run.id()).join("_"), id.number);
    let key = key::index(&run.tenant, IndexKind::WorkflowEvent, &[&definition.name], created_ms, &text);
    Some((key, entry(id, created_ms, None)))
}

pub(crate) fn entry(id: &impl Message, time_ms: i64, spec: Option<&pb::WfSpecId>) -> Vec<u8> {
    record::with_format(&internal::IndexEntry {
        id: id.encode_to_vec(),
        time_ms,
        major_version: spec.map_or(0, |spec| spec.major_version),
        revision: spec.map_or(0, |spec| spec.revision),
    })
}

/// Chooses the index for the values of thread 0, whenever that thread gets a WfSpec (07/E-5201).
///
/// The run stores the choice, because the entries to delete are derived from its record.
pub(crate) fn choose_value_index(run: &mut Run, version: MachineVersion, definitions: &Definitions) {
    take_index_key(run, definitions);
    run.history.indexes_values_by_start =
        version.is_at_least(VALUE_INDEX_BY_START) && !run.spec.indexed_variables.is_empty();
    run.history.indexes_times = version.is_at_least(INDEXED_TIMES) && run.history.indexes_values_by_start;
}

/// Gives a run the key for the digests in its entries, if there is one and the run lacks it (10/E-9310).
pub(crate) fn take_index_key(run: &mut Run, definitions: &Definitions) {
    if definitions.index_key().is_empty() || !run.history.index_key.is_empty() {
        return;
    }
    let ids = run.variables.values().filter(|variable| has_masks(variable)).filter_map(|variable| variable.id.as_ref());
    let indexed = ids.filter(|id| run.spec_of(id.thread_run_number).indexed_variables.contains_key(&id.name));
    let archived = indexed.map(|id| id.thread_run_number).filter(|number| run.archived_threads.contains_key(number));
    run.history.threads_before_index_key = archived.collect();
    run.history.index_key = definitions.index_key().to_vec();
}

/// Returns whether a variable or any field of it is masked.
fn has_masks(variable: &pb::Variable) -> bool {
    variable.masked || variable.value.as_ref().is_some_and(values::mask::has_masked_fields)
}

/// Returns what the index has in place of a masked value or a title. `search/masked_index.py` computes the same.
fn digest_text(index_key: &[u8], text: &str) -> String {
    let digest = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, index_key), text.as_bytes());
    format!("digest:{:032x}", digest.as_ref().first_chunk().copied().map_or(0, u128::from_be_bytes))
}

/// Adds the entries of a searchable variable or of its declared JSON paths (07/V-5).
fn of_variable(run: &Run, variable: &pb::Variable, entries: &mut BTreeMap<Vec<u8>, Vec<u8>>) {
    let Some(id) = &variable.id else { return };
    let Some(definition) = run.spec_of(id.thread_run_number).indexed_variables.get(&id.name) else { return };
    let Some(value) = variable.value.as_ref().and_then(|value| value.value.as_ref()) else { return };
    let spec_id = variable.wf_spec_id.clone().unwrap_or_default();
    let run_text = key::path(&run.id()).join("_");
    let (kind, time, id_text) = if id.thread_run_number == 0 && run.history.indexes_values_by_start {
        (IndexKind::RunValue, run.wf_run.start_time, run_text)
    } else {
        (IndexKind::Variable, variable.created_at, format!("{run_text}/{}/{}", id.thread_run_number, id.name))
    };
    let time_ms = time.as_ref().map(milliseconds).unwrap_or_default();
    let stored = entry(id, time_ms, Some(&spec_id));
    let is_digested = !run.history.index_key.is_empty()
        && has_masks(variable)
        && !run.history.threads_before_index_key.contains(&id.thread_run_number);
    let mut add = |name: &str, text: String| {
        let text = if is_digested { digest_text(&run.history.index_key, &text) } else { text };
        let components = [spec_id.name.as_str(), name, text.as_str()];
        entries.insert(key::index(&run.tenant, kind, &components, time_ms, &id_text), stored.clone());
    };
    match value {
        Value::JsonObj(text) | Value::JsonArr(text) => {
            let Ok(json) = serde_json::from_str::<serde_json::Value>(text) else { return };
            if let serde_json::Value::Array(items) = &json
                && definition.searchable
            {
                items.iter().filter_map(json_text).for_each(|text| add(&id.name, text));
            }
            for index in &definition.json_indexes {
                let name = format!("{}_{}", id.name, index.field_path);
                visit_field(&json, &index.field_path, &mut |leaf| {
                    if let Some(text) = json_text(leaf) {
                        add(&name, text);
                    }
                });
            }
        }
        Value::UtcTimestamp(time)
            if definition.searchable && kind == IndexKind::RunValue && run.history.indexes_times =>
        {
            // Type notes may say that the time has no zone.
            let has_notes = variable.value.as_ref().is_some_and(|value| !value.type_notes.is_empty());
            add(&id.name, format!("time:{} {} {}", time.seconds, time.nanos, u8::from(has_notes)));
        }
        _ if definition.searchable => {
            if let Some(text) = scalar_text(value) {
                add(&id.name, text);
            }
        }
        _ => {}
    }
}

/// Returns the text under which a scalar is indexed: the name of its type and its text
/// (07/V-7); `None` if it is not indexed.
pub fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::Str(text) => Some(format!("str:{text}")),
        Value::Bool(flag) => Some(format!("bool:{flag}")),
        Value::Int(number) => Some(format!("int:{number}")),
        Value::Double(_) => {
            let text =
                values::convert::to_text(&pb::VariableValue { value: Some(value.clone()), type_notes: Vec::new() })
                    .ok()?;
            Some(format!("double:{text}"))
        }
        _ => None,
    }
}

fn json_text(json: &serde_json::Value) -> Option<String> {
    match json {
        serde_json::Value::String(text) => scalar_text(&Value::Str(text.clone())),
        serde_json::Value::Bool(flag) => scalar_text(&Value::Bool(*flag)),
        serde_json::Value::Number(number) => match number.as_i64() {
            Some(integer) => scalar_text(&Value::Int(integer)),
            None => number.as_f64().and_then(|double| scalar_text(&Value::Double(double))),
        },
        _ => None,
    }
}

/// Visits the values of a searchable field, whose path has the form `$.customer.email`.
pub(crate) fn visit_field(json: &serde_json::Value, path: &str, visit: &mut impl FnMut(&serde_json::Value)) {
    let path = path.strip_prefix('$').unwrap_or(path);
    let keys: Vec<&str> = path.split('.').filter(|key| !key.is_empty()).collect();
    visit_leaves(json, &keys, visit);
}

/// Visits the values under a path of keys. Lists add nothing to the path: every element is visited.
fn visit_leaves(json: &serde_json::Value, keys: &[&str], visit: &mut impl FnMut(&serde_json::Value)) {
    match (json, keys.split_first()) {
        (serde_json::Value::Array(items), _) => items.iter().for_each(|item| visit_leaves(item, keys, visit)),
        (serde_json::Value::Object(members), Some((key, rest))) => {
            if let Some(member) = members.get(*key) {
                visit_leaves(member, rest, visit);
            }
        }
        (leaf, None) => visit(leaf),
        _ => {}
    }
}
