//! Executes PutCorrelatedEvent and DeleteCorrelatedEvent, and registers NodeRuns that wait for a key (05 section 6).
//!
//! Each pair of key and definition has one record, in the shard given by the hash of both: the event, if it was put,
//! and the NodeRuns that wait for it. The record is stored like that of a run without a WfSpec, so that fetching,
//! eviction, timers and index entries work as for runs (decision 013). When an event and waiting NodeRuns match, each
//! NodeRun gets an ExternalEvent by message. A key of a Python workflow can have a [`series`] of events.

mod series;
pub(super) mod taken_events;

use std::collections::BTreeMap;

use super::{auxiliary_record, put_external_event};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{
        self,
        await_correlation::Mode,
        correlation::{Message as Sent, ReceivedEvents},
        deadline::Kind,
        receive_message::Message,
    },
    invariants::invariant_broken,
    key, outbox, pb, placement,
    run::{Run, encoding::tree_record, milliseconds, timestamp, waits::correlation, waits::deadline},
    version::{EVENT_ARRIVAL_ORDER, EVENT_SERIES},
};

/// Returns the id of the record of a correlation key, which takes the place of a WfRunId in the store's keys.
pub fn record_id(definition: &str, correlation_key: &str) -> pb::WfRunId {
    pb::WfRunId { id: placement::correlation_root(definition, correlation_key), parent_wf_run_id: None }
}

/// Returns the key of the record that an event would be put into.
pub fn put_key(tenant: &str, request: &internal::PutCorrelatedEvent) -> Vec<u8> {
    let definition = request.external_event_def_id.as_ref().map_or("", |id| &id.name);
    key::run(tenant, &record_id(definition, &request.key))
}

/// Returns the key of the record of a correlation key.
pub fn record_key(tenant: &str, id: &pb::CorrelatedEventId) -> Vec<u8> {
    key::run(tenant, &record_id(definition_of(id), &id.key))
}

pub(crate) fn definition_of(id: &pb::CorrelatedEventId) -> &str {
    id.external_event_def_id.as_ref().map_or("", |id| &id.name)
}

/// Maximum size of the ExternalEvents that one command creates, in bytes: each waiting NodeRun gets the whole content.
const COPIES_BYTES_MAX: usize = 32 << 20;

impl CommandBehavior for internal::PutCorrelatedEvent {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("PutCorrelatedEvent", AdmissionClass::ExistingWork).deferrable()
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        vec![put_key(tenant, self)]
    }

    /// Stores the event and sends it to all NodeRuns that wait for it (05/E-47).
    ///
    /// # Errors
    /// In the order of 05/E-44..46: `INVALID_ARGUMENT` for the key, the definition and the content, `ALREADY_EXISTS`.
    /// For a further event of a series, those of 05/E-87 and E-89.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        if !correlation::is_key(&self.key, version) {
            return Err(Rejection::invalid("The key must not be empty."));
        }
        let id =
            pb::CorrelatedEventId { key: self.key.clone(), external_event_def_id: self.external_event_def_id.clone() };
        let name = definition_of(&id).to_owned();
        let definition = state
            .definitions
            .external_event_def(tenant, &name)
            .ok_or_else(|| Rejection::invalid(format!("ExternalEventDef {name} does not exist.")))?;
        let config = definition.correlated_event_config.ok_or_else(|| {
            Rejection::invalid(format!(
                "ExternalEventDef {name} has no CorrelatedEventConfig: it cannot be correlated."
            ))
        })?;
        let mut content = self.content.clone().unwrap_or_default();
        let mut checked = check_content(state, tenant, &definition, content.clone(), version)?;
        crate::schema::sender::copy_from(&mut checked, &mut content, version);
        let record_key = record_key(tenant, &id);
        let mut record = state.take_auxiliary(&record_key).unwrap_or_else(|| Box::new(empty(tenant, &id)));
        if let Some(Err(rejection)) = record
            .kind
            .correlation()
            .map(|correlation| taken_events::require_new(correlation, &self.event_id, &content))
        {
            state.return_run(record);
            return Err(rejection);
        }
        if let Some(correlation) = record.kind.correlation().filter(|correlation| correlation.event.is_some()) {
            // A rejected command changes nothing, so expired events are removed from a copy.
            let mut current = correlation.clone();
            series::remove_expired(&mut current, config.ttl_seconds, stamp.now_ms);
            if let Err(rejection) = check_further(self, state, stamp, tenant, &current, &content) {
                state.return_run(record);
                return Err(rejection);
            }
        }
        let waiting = record.kind.correlation().map_or(0, |correlation| {
            // Only one of the exclusive NodeRuns gets a copy.
            let exclusive = correlation.received.iter().filter(|it| it.mode() == Mode::Exclusive).count();
            correlation.waiting.len() - exclusive.saturating_sub(1)
        });
        if waiting.saturating_mul(prost::Message::encoded_len(&content)) > COPIES_BYTES_MAX {
            state.return_run(record);
            let text = format!("{waiting} NodeRuns wait for key {}: too many for a content of this size.", id.key);
            return Err(Rejection::new(RejectionCode::ResourceExhausted, text));
        }
        let event = pb::CorrelatedEvent {
            id: Some(id),
            created_at: Some(timestamp(stamp.now_ms)),
            content: Some(content),
            external_events: Vec::new(),
        };
        series::push(record.kind.as_key(), event, version.is_at_least(EVENT_SERIES).then(|| self.event_id.clone()));
        record.deadlines.clear();
        if let Some(seconds) = config.ttl_seconds {
            let due_ms = stamp.now_ms.saturating_add(seconds.saturating_mul(1000));
            deadline::add(
                &mut record,
                deadline::RUN_LEVEL,
                due_ms,
                Kind::CorrelatedEventTtl(internal::deadline::CorrelatedEventTtl {}),
            );
        }
        let event = correlate(state, stamp, &mut record, 0, effects).unwrap_or_default();
        auxiliary_record::put_back_or_delete(state, stamp, record, effects);
        Ok(Reply::CorrelatedEvent(Box::new(event)))
    }
}

/// Checks that a key that already has an event accepts the further event in `put` (05/E-46, E-86).
fn check_further(
    put: &internal::PutCorrelatedEvent,
    state: &State,
    stamp: &Stamp,
    tenant: &str,
    correlation: &internal::Correlation,
    content: &pb::VariableValue,
) -> Result<(), Rejection> {
    let name = put.external_event_def_id.as_ref().map_or("", |id| &id.name);
    let has_id = MachineVersion::from_stamp(stamp).is_at_least(EVENT_SERIES) && !put.event_id.is_empty();
    if has_id && state.definitions.has_event_series(tenant, name) {
        return series::check_new(correlation, &put.event_id, content, stamp.now_ms);
    }
    let is_same_id = has_id && correlation.event_id.as_ref() == Some(&put.event_id);
    if is_same_id && correlation.event.as_ref().is_some_and(|event| !series::has_content(event, content)) {
        return Err(Rejection::new(RejectionCode::AlreadyExists, series::OTHER_CONTENT).because("OTHER_CONTENT", &[]));
    }
    Err(Rejection::new(RejectionCode::AlreadyExists, format!("CorrelatedEvent {}/{name} already exists.", put.key)))
}

impl CommandBehavior for pb::DeleteCorrelatedEventRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("DeleteCorrelatedEvent", AdmissionClass::Removal)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        self.id.iter().map(|id| record_key(tenant, id)).collect()
    }

    /// Deletes the event. It need not exist, and NodeRuns that wait for the key continue to wait (05/E-55).
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let Some(id) = &self.id else { return Ok(Reply::Done) };
        let Some(mut record) = state.take_auxiliary(&record_key(tenant, id)) else { return Ok(Reply::Done) };
        remove_event(&mut record);
        auxiliary_record::put_back_or_delete(state, stamp, record, effects);
        Ok(Reply::Done)
    }
}

/// Registers a NodeRun that waits for the key. If there is an event, the NodeRun gets it at once (05/E-48, E-51).
pub(super) fn await_key(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    message: &internal::AwaitCorrelation,
    effects: &mut Effects,
) {
    let (Some(id), Some(node_run_id)) = (&message.id, &message.node_run_id) else {
        return invariant_broken("the message has its ids");
    };
    let record = state.take_auxiliary(&record_key(tenant, id));
    let mut record = record.unwrap_or_else(|| Box::new(empty(tenant, id)));
    let first_new = record.kind.as_key().waiting.len();
    let received = ReceivedEvents { guids: message.received.clone(), mode: message.mode };
    series::add_waiter(record.kind.as_key(), node_run_id.clone(), received);
    correlate(state, stamp, &mut record, first_new, effects);
    auxiliary_record::put_back_or_delete(state, stamp, record, effects);
}

/// Offers an event that its run has returned to the next NodeRun (05/E-7051).
pub(super) fn take_back(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    message: &internal::ReturnCorrelatedEvent,
    effects: &mut Effects,
) {
    let Some(id) = &message.id else { return invariant_broken("the message has its ids") };
    let Some(mut record) = state.take_auxiliary(&record_key(tenant, id)) else { return };
    series::remove_copy(record.kind.as_key(), &message.guid);
    let first_new = record.kind.as_key().waiting.len();
    correlate(state, stamp, &mut record, first_new, effects);
    auxiliary_record::put_back_or_delete(state, stamp, record, effects);
}

/// Unregisters a NodeRun that has stopped waiting (05/E-52).
pub(super) fn stop_awaiting_key(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    id: &pb::CorrelatedEventId,
    node_run_id: &pb::NodeRunId,
    effects: &mut Effects,
) {
    let Some(mut record) = state.take_auxiliary(&record_key(tenant, id)) else { return };
    if let Some(correlation) = record.kind.correlation_mut() {
        let others = series::take_waiters(correlation).into_iter().filter(|(waiting, _)| waiting != node_run_id);
        others.for_each(|(waiting, received)| series::add_waiter(correlation, waiting, received));
    }
    auxiliary_record::put_back_or_delete(state, stamp, record, effects);
}

/// Removes an event that has expired or was deleted, and the earlier ones of its series.
pub(super) fn remove_event(record: &mut Run) {
    if let Some(correlation) = record.kind.correlation_mut() {
        (correlation.event, correlation.event_id) = (None, None);
        correlation.earlier.clear();
        correlation.sent.clear();
        correlation.taken.clear();
        correlation.broadcast_copies = 0;
    }
    record.deadlines.clear();
}

/// Returns whether there is neither an event, present or remembered, nor a NodeRun that waits for one.
pub(super) fn is_empty(correlation: &internal::Correlation) -> bool {
    correlation.event.is_none() && correlation.waiting.is_empty() && correlation.taken.is_empty()
}

fn empty(tenant: &str, id: &pb::CorrelatedEventId) -> Run {
    tree_record::new_auxiliary(tenant, &record_id(definition_of(id), &id.key), Default::default())
}

/// Sends each waiting NodeRun its next event, if there is one (05/E-50, E-88). Returns the updated newest event, even
/// if it was deleted by its first correlation. If the definition was replaced and no longer accepts a content, the
/// event remains without effect. [`series::next_indexes`] explains `first_new`.
///
/// An index counts the events of the series: those in `earlier`, and then `event`, whose index is `newest`. All waiting
/// NodeRuns are taken out of the record, and those that get no event are put back.
fn correlate(
    state: &mut State,
    stamp: &Stamp,
    record: &mut Run,
    first_new: usize,
    effects: &mut Effects,
) -> Option<pb::CorrelatedEvent> {
    let (tenant, version) = (record.tenant.clone(), MachineVersion::from_stamp(stamp));
    let (correlation, keeps_order) = (record.kind.correlation_mut()?, version.is_at_least(EVENT_ARRIVAL_ORDER));
    let id = correlation.event.as_ref()?.id.clone()?;
    let Some(definition) = state.definitions.external_event_def(&tenant, definition_of(&id)) else {
        return correlation.event.clone();
    };
    let Some(config) = definition.correlated_event_config else { return correlation.event.clone() };
    series::remove_expired(correlation, config.ttl_seconds, stamp.now_ms);
    let (indexes, newest) = (series::next_indexes(correlation, first_new), correlation.earlier.len());
    let (mut contents, mut last_sent, is_kept) = (BTreeMap::new(), None, !config.delete_after_first_correlation);
    for ((waiting, received), index) in series::take_waiters(correlation).into_iter().zip(indexes) {
        let next = index.and_then(|index| {
            let event = series::event_mut(correlation, index)?;
            let sent = || event.content.clone().unwrap_or_default();
            let checked = || check_content(state, &tenant, &definition, sent(), version).ok();
            let content = contents.entry(index).or_insert_with(checked).clone()?;
            Some((event, content))
        });
        let Some((event, content)) = next else {
            series::add_waiter(correlation, waiting, received);
            continue;
        };
        let Some(wf_run_id) = waiting.wf_run_id else { continue };
        let target = state.slots.route(&tenant, key::root_id(&wf_run_id));
        let made_id = pb::ExternalEventId {
            wf_run_id: Some(wf_run_id),
            external_event_def_id: id.external_event_def_id.clone(),
            guid: guid(state, stamp),
        };
        event.external_events.push(made_id.clone());
        let made = pb::ExternalEvent {
            id: Some(made_id),
            created_at: Some(timestamp(stamp.now_ms)),
            content: Some(content),
            thread_run_number: Some(waiting.thread_run_number),
            node_run_position: Some(waiting.position),
            claimed: false,
        };
        let stored_at_key_ms = event.created_at.as_ref().map(milliseconds).filter(|_| keeps_order);
        let mut message =
            internal::DeliverCorrelatedEvent { event: Some(made), stored_at_key_ms, ..Default::default() };
        if received.mode() == Mode::Broadcast {
            series::count_broadcast(correlation, index.unwrap_or_default());
        }
        if version.is_at_least(EVENT_SERIES) || !received.guids.is_empty() {
            message.key.clone_from(&id.key);
            message.is_exclusive = is_kept && received.mode() == Mode::Exclusive;
            message.follows = is_kept.then(|| received.guids.into_iter().next().unwrap_or_default());
        }
        let sequence = outbox::send(state, target, &tenant, Message::DeliverCorrelatedEvent(message), effects);
        if index == Some(newest) {
            correlation.sent.push(Sent { target_shard: target, sequence });
        }
        last_sent = last_sent.max(index);
    }
    let event = correlation.event.clone();
    match last_sent.filter(|_| !is_kept) {
        Some(index) if index == newest => remove_event(record),
        Some(index) => drop(correlation.earlier.drain(..=index)),
        None => {}
    }
    event
}

/// Returns a unique guid: shard and sequence of the message make it unique, the seed of the
/// batch makes it hard to guess (05/E-1).
fn guid(state: &State, stamp: &Stamp) -> String {
    let message_id = (u64::from(state.config.shard) << 48) | (state.applied.outbox_sequence + 1);
    format!("{:016x}{:016x}", splitmix64(stamp.seed ^ splitmix64(message_id)), splitmix64(message_id))
}

/// Permutes 64-bit numbers (splitmix64).
fn splitmix64(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Returns the content in the form of an ExternalEvent. A void definition accepts none (05/E-45).
fn check_content(
    state: &State,
    tenant: &str,
    definition: &pb::ExternalEventDef,
    content: pb::VariableValue,
    version: MachineVersion,
) -> Result<pb::VariableValue, Rejection> {
    let is_void = definition.type_information.as_ref().is_some_and(|declared| declared.return_type.is_none());
    if is_void && content.value.is_some() {
        let name = definition.id.as_ref().map_or("", |id| &id.name);
        let text = format!("Invalid type of content for ExternalEventDef {name}: expected no content");
        return Err(Rejection::invalid(text));
    }
    put_external_event::content(state, tenant, definition, content, None, version)
}
