//! Encodes and decodes the record of a run. Encoding borrows the run, so that a flush copies only the encoded bytes.

use std::sync::Arc;

use lh_proto::{Codec, Writer};
use prost::{
    Message,
    encoding::{self, DecodeContext},
};

use crate::{
    internal::{self, deadline::Kind},
    key,
    mutants::{self, Mutant},
    node::thread_waits::ThreadWaits,
    operations::migrate::MigrationState,
    pb::{self, thread_halt_reason::Reason},
    run::{
        NodeRunRef, Run, StoreState, TreeRecord, VariableRef,
        encoding::{
            archived_parts::{self, ArchivedParts},
            large_values,
            redundant_fields::{self, SharedIds},
        },
        id_digest,
        waits::{correlation, events::RunEvents},
    },
    spec::CompiledWfSpec,
    state::CorruptRecord,
};

/// Maximum number of closed NodeRuns in the record of a live run. Further ones get records of their own, so that a run
/// with 100,000 NodeRuns does not rewrite them at every flush. Below the limit, a finished run is a single write.
pub const CLOSED_NODE_RUNS_INLINE_MAX: usize = 64;

/// Estimated bytes of each object of a run that was never encoded, usually a NodeRun with its TaskRun.
const OBJECT_BYTES: usize = 768;

/// Number of the field `RunRecord.nodes`.
const NODES_TAG: u32 = 2;

/// Serializes the record of a run: a format byte, then an `internal.RunRecord`. If `is_short` is set, derivable data is
/// left out (see `redundant_fields`). `run` is mutable only because that data is taken out and put back.
pub fn encode(run: &mut Run, is_short: bool) -> Vec<u8> {
    let expected = if run.stored.record_bytes == 0 { run.objects() * OBJECT_BYTES } else { run.stored.record_bytes };
    let mut buffer = Vec::with_capacity(expected);
    let shared_ids = if is_short { SharedIds::of(&run.wf_run) } else { None };
    let archived = &run.stored.archived;
    archived.encode_format(shared_ids.is_some(), &mut buffer);
    let mut writer = Writer::new(buffer);
    let is_inline = |thread: i32| archived.is_empty() || !archived.has_thread(thread);
    // The numbers below are the field numbers of `internal.RunRecord`.
    writer.put_message(1, &run.wf_run);
    for node in run.nodes.values_mut_untracked() {
        let omitted = shared_ids.and_then(|shared_ids| redundant_fields::omit_from_node(node, shared_ids));
        writer.put_message(NODES_TAG, node);
        omitted.into_iter().for_each(|omitted| redundant_fields::restore_node(node, omitted));
    }
    let variables = run.variables.values_mut_untracked();
    for variable in variables.filter(|it| it.id.as_ref().is_none_or(|id| is_inline(id.thread_run_number))) {
        let omitted = shared_ids.and_then(|shared_ids| redundant_fields::omit_from_variable(variable, shared_ids));
        writer.put_message(3, variable);
        omitted.into_iter().for_each(|omitted| redundant_fields::restore_variable(variable, omitted));
    }
    writer.put_number(4, run.spec.uid);
    for thread in run.threads.values().filter(|thread| is_inline(thread.number)) {
        writer.put_message(5, thread);
    }
    for deadline in &run.deadlines {
        writer.put_message(6, deadline);
    }
    writer.put_number(7, run.armed_ms.cast_unsigned());
    writer.put_bytes(8, run.tenant.as_bytes());
    for child in run.children.values() {
        writer.put_message(9, child);
    }
    for thread in run.archived_threads.values().filter(|thread| is_inline(thread.number)) {
        writer.put_message(10, thread);
    }
    for thread in run.queued_threads.values() {
        writer.put_message(11, thread);
    }
    if run.advanced_ms != 0 {
        writer.put_number(12, run.advanced_ms.cast_unsigned());
    }
    write_events(run, &mut writer);
    for registration in correlation::records(run) {
        writer.put_message(50, &registration);
    }
    match &run.kind {
        TreeRecord::Run | TreeRecord::EarlyEvents => {}
        TreeRecord::CorrelationKey(correlation) => writer.put_message(51, &**correlation),
        TreeRecord::Schedule(schedule) => writer.put_message(60, &**schedule),
        TreeRecord::KeptSignature(kept) => writer.put_message(570, &**kept),
        TreeRecord::SignatureLedger(ledger) => writer.put_message(571, &**ledger),
        TreeRecord::LegalHolds(holds) => writer.put_message(701, &**holds),
        TreeRecord::HeldItem(item) => writer.put_bytes(702, item),
        TreeRecord::Blob(blob) => writer.put_message(940, &**blob),
    }
    if let Some(migration) = &run.migration {
        writer.put_message(70, &migration.to_record());
    }
    if run.history != internal::RunHistory::default() {
        writer.put_message(110, &run.history);
    }
    for call in crate::run::call_keys::unarchived_counts(run) {
        writer.put_message(700, &call);
    }
    writer.finish()
}

/// Writes the events that the run has received or thrown, apart from those in archived parts.
fn write_events(run: &Run, writer: &mut Writer) {
    let is_kept = |posted: &&internal::PostedEvent| {
        !run.stored.archived.has_event(posted.sequence)
            && (!mutants::is_on(Mutant::ClaimedEventLostAtFlush)
                || posted.event.as_ref().is_some_and(|event| !event.claimed))
    };
    for posted in run.events.external_events().filter(is_kept) {
        writer.put_message(20, posted);
    }
    for event in run.events.workflow_events() {
        writer.put_message(21, event);
    }
    for count in run.events.counts_to_store() {
        writer.put_message(22, &count);
    }
}

/// Removes the format byte of a stored run record, which may be *short*, that is, without derivable data.
pub fn run_payload(value: &[u8]) -> Result<&[u8], CorruptRecord> {
    if value.first() == Some(&key::FORMAT_SHORT) { Ok(&value[1..]) } else { payload(value) }
}

/// Removes the format byte of a stored value.
pub fn payload(value: &[u8]) -> Result<&[u8], CorruptRecord> {
    match value.split_first() {
        Some((&key::FORMAT, rest)) => Ok(rest),
        _ if large_values::is_referring(value) => {
            Err(CorruptRecord("a large value of the record is missing".to_owned()))
        }
        Some((other, _)) => Err(CorruptRecord(format!("unknown format version {other} of a stored record"))),
        None => Err(CorruptRecord("empty stored record".to_owned())),
    }
}

/// Decodes a stored run record. If the run has archived parts, the record must have been joined with them.
pub fn decode(value: &[u8]) -> Result<internal::RunRecord, CorruptRecord> {
    decode_with_parts(value).map(|(record, _)| record)
}

/// Decodes a stored run record like [`decode`], and also returns which data came from archived parts.
pub fn decode_with_parts(value: &[u8]) -> Result<(internal::RunRecord, ArchivedParts), CorruptRecord> {
    let unsplit = || decode_payload(run_payload(value)?, value.first() == Some(&key::FORMAT_SHORT));
    archived_parts::decode(value).unwrap_or_else(|| unsplit().map(|record| (record, ArchivedParts::default())))
}

pub(super) fn decode_payload(payload: &[u8], is_short: bool) -> Result<internal::RunRecord, CorruptRecord> {
    let mut record = internal::RunRecord::decode(payload).map_err(damaged)?;
    if is_short {
        redundant_fields::restore_all(&mut record);
    }
    Ok(record)
}

/// Decodes a stored run record for a reader that needs no NodeRuns. NodeRuns are most of a usual record, so they are
/// skipped if the record is short and has no archived parts.
pub fn decode_without_nodes(value: &[u8]) -> Result<internal::RunRecord, CorruptRecord> {
    let Some((&key::FORMAT_SHORT, mut fields)) = value.split_first() else { return decode(value) };
    let mut record = internal::RunRecord::default();
    while !fields.is_empty() {
        let (tag, wire_type) = encoding::decode_key(&mut fields).map_err(damaged)?;
        let outcome = match tag {
            NODES_TAG => encoding::skip_field(wire_type, tag, &mut fields, DecodeContext::default()),
            _ => record.merge_field(tag, wire_type, &mut fields, DecodeContext::default()),
        };
        outcome.map_err(damaged)?;
    }
    redundant_fields::restore_all(&mut record);
    Ok(record)
}

fn damaged(error: prost::DecodeError) -> CorruptRecord {
    CorruptRecord(format!("run record: {error}"))
}

/// Decodes a stored record of one NodeRun.
pub fn decode_node(value: &[u8]) -> Result<internal::NodeRecord, CorruptRecord> {
    internal::NodeRecord::decode(payload(value)?).map_err(|error| CorruptRecord(format!("node record: {error}")))
}

/// Decodes a stored record of one WorkflowEvent.
pub fn decode_workflow_event(value: &[u8]) -> Result<pb::WorkflowEvent, CorruptRecord> {
    pb::WorkflowEvent::decode(payload(value)?).map_err(|error| CorruptRecord(format!("WorkflowEvent record: {error}")))
}

/// Serializes a message, preceded by the format byte.
pub fn with_format(message: &impl Codec) -> Vec<u8> {
    let mut buffer = Vec::with_capacity(message.encoded_len() + 1);
    buffer.push(key::FORMAT);
    message.append_to(&mut buffer);
    buffer
}

/// Creates a run from its record, bound to these definitions. The function names every field of the record, so that a
/// new field does not compile until it is handled here. [`encode`] must write it as well.
pub fn into_run(
    key: Vec<u8>,
    record: internal::RunRecord,
    (spec, migrated): (Arc<CompiledWfSpec>, Option<MigrationState>),
    record_bytes: usize,
) -> Run {
    let internal::RunRecord {
        wf_run,
        nodes,
        variables,
        spec_uid: _,
        threads,
        deadlines,
        armed_ms,
        tenant,
        children,
        archived,
        queued,
        advanced_ms,
        external_events,
        workflow_events,
        workflow_event_counts,
        registrations,
        call_counts,
        correlation,
        schedule,
        migration: _,
        large_values,
        history,
        kept_signature,
        signature_ledger,
        legal_holds,
        held_item,
        blob,
    } = record;
    let (wf_run, children) = (wf_run.unwrap_or_default(), crate::run::related_runs::by_id(children));
    let kind = TreeRecord::of_case(kept_signature, signature_ledger, legal_holds, held_item)
        .unwrap_or_else(|| TreeRecord::of_stored(spec.uid != 0, correlation, schedule, blob));
    let mut run = Run {
        key,
        tenant: tenant.into(),
        spec,
        id_digest: wf_run.id.as_ref().map(id_digest).unwrap_or_default(),
        wf_run,
        nodes: nodes.into_iter().filter_map(|node| Some((node_key(&node)?, Box::new(node)))).collect(),
        variables: variables.into_iter().filter_map(|variable| Some((variable_key(&variable)?, variable))).collect(),
        threads: threads.into_iter().map(|thread| (thread.number, thread)).collect(),
        has_early_events: crate::run::related_runs::has_early_events(&children),
        children,
        archived_threads: archived.into_iter().map(|thread| (thread.number, thread)).collect(),
        queued_threads: queued.into_iter().filter_map(|it| Some((it.thread.as_ref()?.number, it))).collect(),
        may_have_halted_in_queue: true,
        thread_waits: ThreadWaits::default(),
        cursor: 0,
        deadlines,
        armed_ms,
        advanced_ms,
        events: RunEvents::of_record(external_events, workflow_events, workflow_event_counts),
        registrations: correlation::of_records(registrations),
        call_counts: call_counts.into_iter().map(|call| (call.digest, call.count)).collect(),
        kind,
        reported_status: None,
        history: history.unwrap_or_default(),
        migration: migrated.map(Box::new),
        stored: StoreState::of_record(record_bytes, armed_ms != 0, large_values),
    };
    apply_mutants(&mut run);
    derive_stored_state(&mut run);
    run
}

/// Derives what the store has about a run besides its record.
fn derive_stored_state(run: &mut Run) {
    run.reported_status = Some(run.wf_run.status());
    run.stored.index = crate::index::of_run(run).into_keys().collect();
    run.stored.counted = crate::state::counts::of_run(run);
    run.stored.bytes = run.footprint();
}

/// Applies the *mutants*, deliberate bugs that tests switch on, that lose data of runs that are read from the store.
fn apply_mutants(run: &mut Run) {
    if mutants::is_on(Mutant::UserTaskDeadlineLostAtRestart) {
        let is_of_user_task = |kind: &Option<Kind>| matches!(kind, Some(Kind::UserTaskTrigger(_)));
        run.deadlines.retain(|deadline| !is_of_user_task(&deadline.kind));
    }
    if mutants::is_on(Mutant::StopLostAtRestart) {
        for thread in &mut run.wf_run.thread_runs {
            thread.halt_reasons.retain(|present| !matches!(present.reason, Some(Reason::ManualHalt(_))));
        }
    }
}

fn variable_key(variable: &pb::Variable) -> Option<VariableRef> {
    let id = variable.id.as_ref()?;
    Some(VariableRef::new(id.thread_run_number, id.name.clone()))
}

fn node_key(node: &internal::NodeRecord) -> Option<NodeRunRef> {
    let id = node.node_run.as_ref()?.id.as_ref()?;
    Some(NodeRunRef::new(id.thread_run_number, id.position))
}
