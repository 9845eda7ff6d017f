//! Registers the NodeRuns that wait for a correlation key at the shard of that key (05/E-48, E-52).
//!
//! A correlated event is sent to a key, such as an order number, and not to a run. The key may be in another shard, so
//! a waiting NodeRun registers there by message, and must unregister when it stops waiting.
//!
//! A wait can end in many ways: by an event, a timeout, a cancellation or a migration. So that none of them is
//! forgotten, the wanted registrations are derived from the run's state after each command, and compared with those
//! that were sent.

use std::collections::{BTreeMap, BTreeSet};

use crate::run::{NodeRunRef, Run, activation::order::keys, halt, is_terminal, waits::events};
use crate::{
    MachineVersion,
    effects::PendingMessage,
    extensions,
    internal::{self, await_correlation::Mode, receive_message::Message},
    invariants::invariant_broken,
    pb::{self, LhStatus, node_run::NodeType},
    placement,
    state::Context,
    version::{ANY_CORRELATION_KEY, EVENT_SERIES},
};

/// The registrations of a run, as its record has them.
pub type Registrations = BTreeMap<NodeRunRef, internal::Registration>;

/// Sends the changes since the last command to the shards of the correlation keys.
pub fn update_registrations(run: &mut Run, context: &mut Context<'_>) {
    let waiting = waiting(run, context.machine_version);
    let ended = run.registrations.iter().filter(|(node_ref, known)| waiting.get(node_ref) != known.id.as_ref());
    for node_ref in ended.map(|(node_ref, _)| *node_ref).collect::<Vec<_>>() {
        unregister(run, node_ref, context);
    }
    let needs_check = keys::need_check(run);
    for (node_ref, id) in waiting {
        if !run.registrations.contains_key(&node_ref) {
            register(run, node_ref, &id, context);
        }
        if needs_check && let Some(known) = run.registrations.get_mut(&node_ref).filter(|it| !it.is_check_sent) {
            known.is_check_sent = true;
            let check = internal::KeyCheck { id: Some(id.clone()), node_run_id: Some(run.node_run_id(node_ref)) };
            send(run, &id, Message::CheckKey(check), context);
        }
    }
}

fn register(run: &mut Run, node_ref: NodeRunRef, id: &pb::CorrelatedEventId, context: &mut Context<'_>) {
    let received = match &id.external_event_def_id {
        Some(definition) if reads_series(run, node_ref, context.machine_version) => {
            run.events.latest_of_key(&definition.name, &id.key)
        }
        _ => Vec::new(),
    };
    let node_run_id = Some(run.node_run_id(node_ref));
    let message =
        internal::AwaitCorrelation { id: Some(id.clone()), node_run_id, received, mode: mode_of(run, node_ref).into() };
    send(run, id, Message::AwaitCorrelation(message), context);
    let place = Some(internal::NodeRunPosition { thread_run_number: node_ref.thread, position: node_ref.position });
    run.registrations.insert(node_ref, internal::Registration { place, id: Some(id.clone()), ..Default::default() });
}

/// Returns how a NodeRun shares the events of its key with other runs (05/E-7050).
fn mode_of(run: &Run, node_ref: NodeRunRef) -> Mode {
    if !run.spec_of(node_ref.thread).has_python_rules {
        Mode::Shared
    } else if run.node_of(node_ref).is_some_and(|node| extensions::has_mark(node, extensions::BROADCAST)) {
        Mode::Broadcast
    } else if run.history.has_single_effects && !run.spec.schemas().is_some_and(|it| it.predates_broadcasts) {
        Mode::Exclusive
    } else {
        Mode::Shared
    }
}

/// Returns the NodeRun of a run that waits for a key, if any.
pub fn waiter_for(run: &Run, id: &pb::CorrelatedEventId) -> Option<NodeRunRef> {
    run.registrations.iter().find(|(_, known)| known.id.as_ref() == Some(id)).map(|(node_ref, _)| *node_ref)
}

fn unregister(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) {
    let Some(id) = run.registrations.remove(&node_ref).and_then(|known| known.id) else { return };
    let stop = internal::StopAwaitingCorrelation { id: Some(id.clone()), node_run_id: Some(run.node_run_id(node_ref)) };
    send(run, &id, Message::StopAwaitingCorrelation(stop), context);
}

/// Returns whether the next activation must wait until the awaited keys have answered a check. A *check* asks a key
/// whether it has an event, which may be older than the next outcome that the workflow would get (03/E-2904).
pub fn awaits_check(run: &Run, machine_version: MachineVersion) -> bool {
    let is_checked = |node_ref: &NodeRunRef| run.registrations.get(node_ref).is_some_and(|known| known.is_checked);
    keys::need_check(run) && !waiting(run, machine_version).keys().all(is_checked)
}

/// Records that a key had no event for a NodeRun. One check suffices, because the key sends later events by itself.
/// Returns whether all checks of the run are now answered.
pub fn on_checked(run: &mut Run, node_ref: NodeRunRef) -> bool {
    let Some(known) = run.registrations.get_mut(&node_ref) else { return false };
    // An answer counts only if this registration has asked, because it may be meant for an earlier registration.
    known.is_checked = known.is_check_sent;
    run.registrations.values().all(|known| known.is_checked == known.is_check_sent)
}

/// Returns whether a NodeRun reads the events of its key as a *series*: it wants the next event that its run has not
/// received yet (05/E-88).
pub fn reads_series(run: &Run, node_ref: NodeRunRef, machine_version: MachineVersion) -> bool {
    machine_version.is_at_least(EVENT_SERIES) && run.has_python_rules(node_ref.thread, machine_version)
}

/// Stores the next event of a series, which the key has sent for this NodeRun. Any NodeRun that waits for the key can
/// claim it, now or later.
///
/// The event is ignored if the run has received another event of the key since the NodeRun asked, because both may be
/// copies of the same event. Nothing is lost, because the key still has it.
pub fn receive_next(
    run: &mut Run,
    node_ref: NodeRunRef,
    message: &internal::DeliverCorrelatedEvent,
    definition: &pb::ExternalEventDef,
    context: &mut Context<'_>,
) {
    let Some(event) = &message.event else { return invariant_broken("the message has an event") };
    let Some((name, _)) = event.id.as_ref().map(events::names) else { return invariant_broken("an event has an id") };
    // If the NodeRun still waits after this command, it registers again.
    unregister(run, node_ref, context);
    let latest = run.events.latest_of_key(&name, &message.key).into_iter().next().unwrap_or_default();
    // `follows` is the guid of the event that the run had received last when the NodeRun asked.
    if message.is_exclusive || message.follows.as_ref().is_none_or(|follows| *follows == latest) {
        let event = pb::ExternalEvent { thread_run_number: None, node_run_position: None, ..event.clone() };
        let posted = internal::PostedEvent {
            event: Some(event),
            key: message.key.clone(),
            stored_at_key_ms: message.stored_at_key_ms,
            is_exclusive: message.is_exclusive,
            ..Default::default()
        };
        events::store(run, posted, definition);
    }
}

/// Unregisters all NodeRuns of a run that is deleted.
pub fn unregister_all(run: &mut Run, context: &mut Context<'_>) {
    while let Some(node_ref) = run.registrations.keys().next().copied() {
        unregister(run, node_ref, context);
    }
}

/// Returns the NodeRuns that should be registered, each with its key. A NodeRun is left out if it can claim an event
/// that has already arrived, even if its thread is halted. Of several NodeRuns that read the same series, only the
/// first is registered.
fn waiting(run: &Run, machine_version: MachineVersion) -> BTreeMap<NodeRunRef, pb::CorrelatedEventId> {
    let threads = run.wf_run.thread_runs.iter().filter(|thread| match thread.status() {
        LhStatus::Running | LhStatus::Halting => !run.is_cancelled(),
        // In a finished run, no halted thread resumes.
        LhStatus::Halted => !run.is_terminal() && !halt::stays_halted(run, thread),
        _ => false,
    });
    let mut series = BTreeSet::new();
    let waiting = threads.filter_map(|thread| {
        let node_run = run.current_node(thread).filter(|record| !record.is_abandoned)?.node_run.as_ref()?;
        let Some(NodeType::ExternalEvent(waiting)) = &node_run.node_type else { return None };
        let key = waiting.correlation_key.as_ref().filter(|key| is_key(key, machine_version))?;
        if is_terminal(node_run.status()) || waiting.timed_out || waiting.external_event_id.is_some() {
            return None;
        }
        let node_ref = NodeRunRef::current(thread);
        let definition = waiting.external_event_def_id.as_ref().map_or("", |id| &id.name);
        if events::eligible(run, definition, node_ref).is_some()
            || (reads_series(run, node_ref, machine_version) && !series.insert((definition, key)))
        {
            return None;
        }
        let id =
            pb::CorrelatedEventId { key: key.clone(), external_event_def_id: waiting.external_event_def_id.clone() };
        Some((node_ref, id))
    });
    waiting.collect()
}

/// Returns whether an event can be put under this key (05/E-44). Old logs refused keys with `/` or `~`.
pub fn is_key(key: &str, machine_version: MachineVersion) -> bool {
    !key.is_empty() && (machine_version.is_at_least(ANY_CORRELATION_KEY) || !key.contains(['/', '~']))
}

/// Sends a message to the shard of a correlation key.
pub(in crate::run) fn send(run: &Run, id: &pb::CorrelatedEventId, message: Message, context: &mut Context<'_>) {
    let definition = id.external_event_def_id.as_ref().map_or("", |id| &id.name);
    let root = placement::correlation_root(definition, &id.key);
    let target_shard = context.slots.route(&run.tenant, &root);
    context.effects.pending_messages.push(PendingMessage { target_shard, tenant: run.tenant.to_string(), message });
}

/// Returns the registrations for the run's record.
pub fn records(run: &Run) -> impl Iterator<Item = internal::Registration> {
    run.registrations.values().cloned()
}

/// Reads the registrations of a run's record.
pub fn of_records(records: Vec<internal::Registration>) -> Registrations {
    let node_refs = records.into_iter().filter_map(|record| {
        let node_ref = record.place?;
        Some((NodeRunRef::new(node_ref.thread_run_number, node_ref.position), record))
    });
    node_refs.collect()
}
