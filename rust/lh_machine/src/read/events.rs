//! Reads ExternalEvents and WorkflowEvents of a WfRunId (05/E-70..72), whether or not such a WfRun exists.

use std::{cmp::Reverse, collections::BTreeSet};

use prost::Message;

use super::{
    FetchedRecords, ReadInterrupt,
    list::{BookmarkKind, limit, malformed},
    response_size::{Page, groups},
    view::{auxiliary_record, corrupt, latest_value, not_found},
};
use crate::{
    Rejection, State, admin,
    command::correlated_event,
    extensions::REPLY_PREFIX,
    key, pb,
    run::{
        Run,
        encoding::record,
        milliseconds,
        scope::masking::is_masked_event,
        waits::events::{RunEvents, names, workflow_event_def_name},
    },
    spec::CompiledWfSpec,
    state::Definitions,
    value::mask,
};

pub(super) fn external_event(
    state: &State,
    tenant: &str,
    id: &pb::ExternalEventId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let (definition, guid) = names(id);
    with_events(state, tenant, id.wf_run_id.as_ref(), fetched, |events, spec| {
        match events.external(&definition, &guid) {
            Some(event) => Ok(public_external_event(&state.definitions, tenant, spec, event.clone()).encode_to_vec()),
            None => Err(not_found("ExternalEvent", &format!("{}/{definition}/{guid}", id_text(id.wf_run_id.as_ref())))),
        }
    })
}

/// Returns a CorrelatedEvent. It lists only the ExternalEvents that exist already, and omits those that are still in
/// the outbox on the way to their runs (05/E-50).
pub(super) fn correlated_event(
    state: &State,
    tenant: &str,
    id: &pb::CorrelatedEventId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let correlation = correlation_of(state, tenant, id, fetched)?;
    let name = id.external_event_def_id.as_ref().map_or("", |id| &id.name);
    let mut event = correlation.event.ok_or_else(|| not_found("CorrelatedEvent", &format!("{}/{name}", id.key)))?;
    // `sent` has the outbox message of each item of `external_events`, in the same order.
    let mut sent = correlation.sent.iter();
    event
        .external_events
        .retain(|_| !sent.next().is_some_and(|sent| state.outbox.contains_key(&(sent.target_shard, sent.sequence))));
    Ok(public_correlated_event(&state.definitions, tenant, event).encode_to_vec())
}

/// Returns the oldest events of a key that no run has received.
pub(super) fn key_events(
    state: &State,
    tenant: &str,
    id: &pb::CorrelatedEventId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    /// Maximum number of events, which is a page of the dashboard.
    const EVENTS_MAX: usize = 50;
    let correlation = correlation_of(state, tenant, id, fetched)?;
    let series = correlation.earlier.into_iter().filter_map(|earlier| earlier.event).chain(correlation.event);
    let mut unreceived = series.filter(|event| event.external_events.is_empty());
    let first = unreceived.by_ref().take(EVENTS_MAX);
    let events = first.map(|event| public_correlated_event(&state.definitions, tenant, event)).collect();
    Ok(admin::ListKeyEventsResponse { events, left_out: unreceived.count() as i64 }.encode_to_vec())
}

/// Returns the first runs that wait for a key.
pub(super) fn key_waiters(
    state: &State,
    tenant: &str,
    id: &pb::CorrelatedEventId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    /// Maximum number of runs, each of which the caller reads.
    const WAITERS_MAX: usize = 100;
    let waiting = correlation_of(state, tenant, id, fetched)?.waiting;
    let results = waiting.into_iter().filter_map(|it| it.wf_run_id).take(WAITERS_MAX).collect();
    Ok(pb::WfRunIdList { results, bookmark: None }.encode_to_vec())
}

fn correlation_of(
    state: &State,
    tenant: &str,
    id: &pb::CorrelatedEventId,
    fetched: &FetchedRecords,
) -> Result<crate::internal::Correlation, ReadInterrupt> {
    let record_key = correlated_event::record_key(tenant, id);
    let in_memory = |record: &Run| record.kind.correlation().cloned();
    Ok(auxiliary_record(state, record_key, fetched, in_memory, |stored| stored.correlation)?.unwrap_or_default())
}

/// Returns the WfSpec that decides which events of a record are masked; `None` if the record is not a run.
pub(crate) fn spec_of(record: &Run) -> Option<&CompiledWfSpec> {
    (!record.is_auxiliary()).then_some(&*record.spec)
}

/// Returns whether a workflow masks an event. The WfSpec of the event's run decides; while there is no run, the event
/// is masked if any WfSpec masks it (03/E-1286).
fn is_masked_by(definitions: &Definitions, tenant: &str, spec: Option<&CompiledWfSpec>, name: &str) -> bool {
    spec.map_or_else(|| definitions.is_event_masked_anywhere(tenant, name), |spec| spec.masked_events.contains(name))
}

/// Returns the public form of an ExternalEvent (01/MSK-2). `spec` is the WfSpec of its run, if that exists.
pub(crate) fn public_external_event(
    definitions: &Definitions,
    tenant: &str,
    spec: Option<&CompiledWfSpec>,
    mut event: pb::ExternalEvent,
) -> pb::ExternalEvent {
    let definition = event.id.as_ref().and_then(|id| id.external_event_def_id.as_ref());
    // The reply to a request is stored as an event too (03/E-1164). The mask of a waiting node does not apply to it.
    let is_reply = event.claimed
        && event.node_run_position.is_none()
        && event.id.as_ref().is_some_and(|id| id.guid.starts_with(REPLY_PREFIX));
    let is_masked = is_masked_event(definitions, tenant, definition)
        || !is_reply && definition.is_some_and(|id| is_masked_by(definitions, tenant, spec, &id.name));
    event.content.iter_mut().for_each(|content| mask::apply(content, is_masked));
    event
}

/// Returns the public form of a CorrelatedEvent (01/MSK-2).
pub(crate) fn public_correlated_event(
    definitions: &Definitions,
    tenant: &str,
    mut event: pb::CorrelatedEvent,
) -> pb::CorrelatedEvent {
    let definition = event.id.as_ref().and_then(|id| id.external_event_def_id.as_ref());
    let is_masked = is_masked_event(definitions, tenant, definition)
        || definition.is_some_and(|id| is_masked_by(definitions, tenant, None, &id.name));
    event.content.iter_mut().for_each(|content| mask::apply(content, is_masked));
    event
}

pub(super) fn workflow_event(
    state: &State,
    tenant: &str,
    id: &pb::WorkflowEventId,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let definition = workflow_event_def_name(id);
    with_events(state, tenant, id.wf_run_id.as_ref(), fetched, |events, _| {
        let is_thrown = events.counts().any(|(name, count)| name == definition && (0..count).contains(&id.number));
        let event_refs: Vec<WorkflowEventRef<'_>> = is_thrown.then_some((definition, id.number)).into_iter().collect();
        match read_workflow_events(state, tenant, id.wf_run_id.as_ref(), events, &event_refs, fetched)?.first() {
            Some(event) => Ok(event.encode_to_vec()),
            None => {
                let id_text = format!("{}/{definition}/{}", id_text(id.wf_run_id.as_ref()), id.number);
                Err(not_found("WorkflowEvent", &id_text))
            }
        }
    })
}

/// Lists by definition and guid (05/E-71). A bookmark names the next event.
pub(super) fn external_events(
    state: &State,
    tenant: &str,
    request: &pb::ListExternalEventsRequest,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let limit = limit(request.limit)?;
    let from = match bookmark(request.bookmark.as_deref(), BookmarkKind::ExternalEvents)? {
        Some(rest) => {
            let (definition, rest) = key::take_text(rest).ok_or_else(malformed)?;
            (definition, String::from_utf8(rest.to_vec()).map_err(|_| malformed())?)
        }
        None => Default::default(),
    };
    with_events(state, tenant, request.wf_run_id.as_ref(), fetched, |events, spec| {
        let event_ref = |event: &pb::ExternalEvent| event.id.as_ref().map(names).unwrap_or_default();
        let events = events.external_events().filter_map(|posted| posted.event.as_ref());
        let mut wanted = events.filter(|event| event_ref(event) >= from);
        let mut page = Page::new(limit);
        let next =
            wanted.find(|event| !page.add(public_external_event(&state.definitions, tenant, spec, (*event).clone())));
        let bookmark = next.map(|event| {
            let (definition, guid) = event_ref(event);
            let mut mark = vec![BookmarkKind::ExternalEvents as u8];
            key::push_text(&mut mark, &definition);
            mark.extend_from_slice(guid.as_bytes());
            mark
        });
        Ok(pb::ExternalEventList { results: page.results, bookmark }.encode_to_vec())
    })
}

/// Lists by definition and number (05/E-71). A bookmark names the next event.
pub(super) fn workflow_events(
    state: &State,
    tenant: &str,
    request: &pb::ListWorkflowEventsRequest,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let limit = limit(request.limit)?;
    let from = match bookmark(request.bookmark.as_deref(), BookmarkKind::WorkflowEvents)? {
        Some(rest) => {
            let (definition, rest) = key::take_text(rest).ok_or_else(malformed)?;
            let number: [u8; 4] = rest.try_into().map_err(|_| malformed())?;
            (definition, i32::try_from(u32::from_be_bytes(number)).map_err(|_| malformed())?)
        }
        None => (String::new(), 0),
    };
    with_events(state, tenant, request.wf_run_id.as_ref(), fetched, |events, _| {
        let all = events.counts().flat_map(|(definition, count)| (0..count).map(move |number| (definition, number)));
        let wanted = all.filter(|event_ref| *event_ref >= (from.0.as_str(), from.1));
        let (mut page, mut bookmark) = (Page::new(limit), None);
        for group in groups(wanted.take(limit + 1), limit) {
            let found = read_workflow_events(state, tenant, request.wf_run_id.as_ref(), events, &group, fetched)?;
            if let Some(id) = found.into_iter().find_map(|event| event.id.clone().filter(|_| !page.add(event))) {
                let mut mark = vec![BookmarkKind::WorkflowEvents as u8];
                key::push_text(&mut mark, workflow_event_def_name(&id));
                mark.extend_from_slice(&(id.number as u32).to_be_bytes());
                bookmark = Some(mark);
                break;
            }
        }
        Ok(pb::WorkflowEventList { results: page.results, bookmark }.encode_to_vec())
    })
}

/// Returns the earliest event that an AwaitWorkflowEvent waits for; `NOT_FOUND` = none was thrown yet (05/E-63, E-65).
pub(super) fn find_awaited(
    state: &State,
    tenant: &str,
    request: &pb::AwaitWorkflowEventRequest,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    with_events(state, tenant, request.wf_run_id.as_ref(), fetched, |events, _| {
        let ignored: BTreeSet<WorkflowEventRef<'_>> = request
            .workflow_events_to_ignore
            .iter()
            .filter(|id| id.wf_run_id == request.wf_run_id)
            .map(|id| (workflow_event_def_name(id), id.number))
            .collect();
        let is_listed = |name: &str| {
            request.event_def_ids.is_empty() || request.event_def_ids.iter().any(|definition| definition.name == name)
        };
        // Within a definition, events are thrown in the order of their numbers, so only the first can be the earliest.
        let first =
            |(name, count)| (0..count).map(|number| (name, number)).find(|event_ref| !ignored.contains(event_ref));
        let event_refs: Vec<WorkflowEventRef<'_>> =
            events.counts().filter(|(name, _)| is_listed(name)).filter_map(first).collect();
        let firsts = read_workflow_events(state, tenant, request.wf_run_id.as_ref(), events, &event_refs, fetched)?;
        let created_ms = |event: &pb::WorkflowEvent| event.created_at.as_ref().map(milliseconds).unwrap_or_default();
        let number = |event: &pb::WorkflowEvent| event.id.as_ref().map_or(0, |id| id.number);
        let earliest = firsts.iter().max_by_key(|event| Reverse((created_ms(event), number(event))));
        earliest.map(Message::encode_to_vec).ok_or_else(|| not_found("WorkflowEvent", "of those waited for"))
    })
}

/// Returns whether a WorkflowEvent of the requested run completes the request (05/E-65).
pub fn matches_await(request: &pb::AwaitWorkflowEventRequest, event: &pb::WorkflowEvent) -> bool {
    let Some(id) = &event.id else { return false };
    let definition = id.workflow_event_def_id.as_ref();
    let is_listed = request.event_def_ids.is_empty() || request.event_def_ids.iter().any(|it| Some(it) == definition);
    is_listed && !request.workflow_events_to_ignore.contains(id)
}

/// Definition and number of a WorkflowEvent.
type WorkflowEventRef<'a> = (&'a str, i32);

/// Returns WorkflowEvents that were thrown: from the run's record, from a flush set that is being written,
/// or from the fetched records. Interrupts with `Fetch` if any is missing. Some may be deleted already if
/// the deletion of the run has started.
fn read_workflow_events(
    state: &State,
    tenant: &str,
    wf_run_id: Option<&pb::WfRunId>,
    events: &RunEvents,
    event_refs: &[WorkflowEventRef<'_>],
    fetched: &FetchedRecords,
) -> Result<Vec<pb::WorkflowEvent>, ReadInterrupt> {
    let Some(wf_run_id) = wf_run_id else { return Ok(Vec::new()) };
    let mut found = Vec::with_capacity(event_refs.len());
    let mut missing = Vec::new();
    for (definition, number) in event_refs {
        if let Some(event) = events.workflow(definition, *number) {
            found.push(event.clone());
            continue;
        }
        let thrown_key = key::workflow_event(tenant, wf_run_id, definition, *number);
        if let Some(event) = state.unflushed_workflow_event(&thrown_key) {
            found.push(event.clone());
            continue;
        }
        match latest_value(state, &thrown_key, fetched) {
            None => missing.push(thrown_key),
            Some(Some(value)) => found.push(record::decode_workflow_event(&value).map_err(corrupt)?),
            Some(None) => {}
        }
    }
    if missing.is_empty() { Ok(found) } else { Err(ReadInterrupt::Fetch(missing)) }
}

fn id_text(id: Option<&pb::WfRunId>) -> String {
    id.map(|id| key::path(id).join("_")).unwrap_or_default()
}

/// Returns the bytes after the marker byte of a bookmark. An empty bookmark means "from the beginning" (07/S-3).
fn bookmark(bytes: Option<&[u8]>, mark: BookmarkKind) -> Result<Option<&[u8]>, ReadInterrupt> {
    match bytes.unwrap_or_default() {
        [] => Ok(None),
        [first, rest @ ..] if *first == mark as u8 => Ok(Some(rest)),
        _ => Err(malformed()),
    }
}

/// Calls `see` with the events of a WfRunId and the WfSpec of its run. Interrupts with `Fetch` if the record must be
/// fetched first.
fn with_events<T>(
    state: &State,
    tenant: &str,
    id: Option<&pb::WfRunId>,
    fetched: &FetchedRecords,
    see: impl FnOnce(&RunEvents, Option<&CompiledWfSpec>) -> Result<T, ReadInterrupt>,
) -> Result<T, ReadInterrupt> {
    let id = id.filter(|id| !id.id.is_empty());
    let id = id.ok_or_else(|| Rejection::invalid("Missing required field wf_run_id."))?;
    let run_key = key::run(tenant, id);
    if let Some(run) = state.record(&run_key) {
        return see(&run.events, spec_of(run));
    }
    if state.is_deleted(&run_key) {
        return see(&RunEvents::default(), None);
    }
    match latest_value(state, &run_key, fetched) {
        None => Err(ReadInterrupt::Fetch(vec![run_key])),
        Some(None) => see(&RunEvents::default(), None),
        Some(Some(value)) => {
            let record = record::decode(&value).map_err(corrupt)?;
            let spec = state.definitions.spec_by_uid(record.spec_uid);
            let events =
                RunEvents::of_record(record.external_events, record.workflow_events, record.workflow_event_counts);
            see(&events, spec.as_deref())
        }
    }
}
