//! Executes ReceiveMessage: applies a message from another shard's outbox.
//!
//! Messages are never rejected, and take effect once (05/E-85).

use super::{correlated_event, correlated_event::taken_events, run_wf, scheduled_wf_run};
use crate::{
    Command, Effects, MachineVersion, Rejection, Reply, Stamp, State, blobs,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{self, PermitDecision, node_request::Target, permit_decision, receive_message::Message},
    invariants::invariant_broken,
    key,
    limits::{Requester, attempt, permit_pools, run_start},
    missing_records::{ancestor_records, family_records},
    mutants::{self, Mutant},
    operations::{
        cancel::{repeated_cancellation, succession},
        rescue::{self, delayed_rescue},
    },
    outbox, pb,
    run::{NodeRunRef, Run, activation::node_request, advance, edge, waits::correlation, waits::events},
    signatures::ledger,
};

/// The record that a message concerns.
pub enum MessageTarget<'a> {
    /// The record of a correlation key.
    Correlation(&'a pb::CorrelatedEventId),
    /// The record of a run.
    Run(&'a pb::WfRunId),
    /// The record of a run to be started.
    Start(&'a internal::RunWf),
    /// The record of the ScheduledWfRun with this id.
    Schedule(&'a str),
    /// The permit pool with this name.
    PermitPool(&'a str),
    /// The record of the blob with this id.
    Blob(&'a [u8]),
}

/// Returns the record that must be in memory for the message.
pub fn target(message: &internal::ReceiveMessage) -> Option<MessageTarget<'_>> {
    match message.message.as_ref()? {
        Message::AwaitCorrelation(message) => message.id.as_ref().map(MessageTarget::Correlation),
        Message::StopAwaitingCorrelation(message) => message.id.as_ref().map(MessageTarget::Correlation),
        Message::ReturnCorrelatedEvent(message) => message.id.as_ref().map(MessageTarget::Correlation),
        Message::ReleaseCorrelatedEvents(message) => message.id.as_ref().map(MessageTarget::Correlation),
        Message::CheckKey(message) => message.id.as_ref().map(MessageTarget::Correlation),
        Message::KeyChecked(message) => message.node_run_id.as_ref()?.wf_run_id.as_ref().map(MessageTarget::Run),
        Message::DeliverCorrelatedEvent(message) => {
            message.event.as_ref()?.id.as_ref()?.wf_run_id.as_ref().map(MessageTarget::Run)
        }
        Message::VariableWritten(message) => message.wf_run_id.as_ref().map(MessageTarget::Run),
        Message::RunWf(message) => Some(MessageTarget::Start(message)),
        Message::StartRefused(message) => Some(MessageTarget::Schedule(&message.schedule_id)),
        Message::WatchScheduledRun(message) => {
            message.wf_run_id.as_ref().filter(|_| !message.is_relayed).map(MessageTarget::Run)
        }
        Message::ScheduledRunStatus(message) => Some(MessageTarget::Schedule(&message.schedule_id)),
        Message::PermitDecision(message) => message.holder.as_ref()?.wf_run_id.as_ref().map(MessageTarget::Run),
        Message::RequestPermit(message) => Some(MessageTarget::PermitPool(&message.pool)),
        Message::UsePermit(message) => Some(MessageTarget::PermitPool(&message.pool)),
        Message::ReturnPermit(message) => Some(MessageTarget::PermitPool(&message.pool)),
        Message::CountPermit(message) => Some(MessageTarget::PermitPool(&message.pool)),
        Message::CancelWfRun(message) => message.wf_run_id.as_ref().map(MessageTarget::Run),
        Message::ContinueRescue(message)
        | Message::ContinueCancelled(message)
        | Message::ReplayEnded(message)
        | Message::PredecessorEnded(message) => message.wf_run_id.as_ref().map(MessageTarget::Run),
        Message::NodeRequest(message) => Some(match message.target.as_ref()? {
            Target::Start(start) => MessageTarget::Start(start),
            Target::Run(id) => MessageTarget::Run(id),
            Target::Key(id) => MessageTarget::Correlation(id),
        }),
        Message::HoldBlob(message) => Some(MessageTarget::Blob(&message.id)),
        Message::NodeAnswer(message) => message.sender.as_ref()?.wf_run_id.as_ref().map(MessageTarget::Run),
    }
}

/// Returns the event that the message delivers to a run.
pub fn event(message: &internal::ReceiveMessage) -> Option<&pb::ExternalEvent> {
    match message.message.as_ref()? {
        Message::DeliverCorrelatedEvent(message) => message.event.as_ref(),
        _ => None,
    }
}

/// Returns whether a command is a message that this shard has not applied yet.
pub(crate) fn is_new(state: &State, command: &Command) -> bool {
    matches!(&command.kind, Some(internal::command::Kind::ReceiveMessage(message)) if !is_duplicate(state, message))
}

fn is_duplicate(state: &State, message: &internal::ReceiveMessage) -> bool {
    state.applied.received.get(&message.source_shard).is_some_and(|received| message.sequence <= *received)
}

impl CommandBehavior for internal::ReceiveMessage {
    /// Never deferred: later messages of the same source shard depend on it.
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("FromShard", AdmissionClass::Removal)
    }

    fn records(&self, state: &State, tenant: &str, claims_before: usize) -> Vec<Vec<u8>> {
        let is_replaced =
            matches!(&self.message, Some(Message::PermitDecision(it)) if it.kind() == permit_decision::Kind::Replaced);
        let needs_family = matches!(self.message, Some(Message::CancelWfRun(_) | Message::ReplayEnded(_)));
        let mut keys = match target(self) {
            Some(MessageTarget::Correlation(id)) => vec![correlated_event::record_key(tenant, id)],
            Some(MessageTarget::Run(id)) if is_replaced || needs_family => family_records(state, tenant, Some(id)),
            Some(MessageTarget::Run(id)) => ancestor_records(tenant, Some(id)),
            Some(MessageTarget::Start(run_wf)) => run_wf.records(state, tenant, claims_before),
            Some(MessageTarget::Schedule(id)) => vec![scheduled_wf_run::record_key(tenant, id)],
            Some(MessageTarget::Blob(id)) => vec![blobs::record_key(tenant, id)],
            // Permit pools are in memory.
            Some(MessageTarget::PermitPool(_)) | None => Vec::new(),
        };
        if let Some(Message::NodeRequest(request)) = &self.message {
            keys.extend(node_request::receiver_record(state, tenant, request));
        }
        // A refused run is deleted.
        if matches!(&self.message, Some(Message::PermitDecision(it)) if it.kind() == permit_decision::Kind::Refused) {
            let refused = keys.first().and_then(|key| state.run(key));
            keys.extend(refused.and_then(ledger::key_for_deletion));
        }
        keys
    }

    fn fed_queues<'a>(&'a self, state: &'a State, tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        if is_duplicate(state, self) {
            return Vec::new();
        }
        if let Some(Message::PermitDecision(PermitDecision { holder: Some(holder), .. })) = &self.message {
            return run_start::fed_queues(state, tenant, holder);
        }
        let Some(event_id) = event(self).and_then(|event| event.id.as_ref()) else { return Vec::new() };
        let run = event_id.wf_run_id.as_ref().and_then(|id| state.run(&key::run(tenant, id)));
        run.map(|run| edge::queues_after_event(run, &events::names(event_id).0)).unwrap_or_default()
    }

    /// Applies the message unless it is a duplicate: its source repeats it until it knows of its arrival. If its tree
    /// has moved, the message follows it.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let received = state.applied.received.entry(self.source_shard).or_insert(0);
        if self.sequence <= *received && !mutants::is_on(Mutant::MessageTakenTwice) {
            return Ok(Reply::Done);
        }
        *received = self.sequence;
        if let Some(target_shard) = state.onward_target(tenant, self) {
            if let Some(message) = self.message.clone() {
                outbox::send(state, target_shard, tenant, message, effects);
            }
            return Ok(Reply::Done);
        }
        match &self.message {
            Some(Message::AwaitCorrelation(it)) => correlated_event::await_key(state, stamp, tenant, it, effects),
            Some(Message::StopAwaitingCorrelation(message)) => {
                let (Some(id), Some(node_run_id)) = (&message.id, &message.node_run_id) else { return Ok(Reply::Done) };
                correlated_event::stop_awaiting_key(state, stamp, tenant, id, node_run_id, effects);
            }
            Some(Message::DeliverCorrelatedEvent(message)) => deliver_event(state, stamp, tenant, message, effects),
            Some(Message::ReturnCorrelatedEvent(it)) => correlated_event::take_back(state, stamp, tenant, it, effects),
            Some(Message::ReleaseCorrelatedEvents(it)) => taken_events::release(state, stamp, tenant, it, effects),
            Some(Message::CheckKey(check)) => return_check(state, tenant, check, effects),
            Some(Message::KeyChecked(check)) => on_key_checked(state, stamp, tenant, check, effects),
            Some(Message::VariableWritten(message)) => {
                let Some(id) = &message.wf_run_id else { return Ok(Reply::Done) };
                recheck(state, stamp, tenant, id, effects);
            }
            // A refused start is skipped, and the schedule continues (07/SC-8).
            Some(Message::RunWf(message)) => {
                if let Err(refused) = message.apply(state, stamp, tenant, effects) {
                    scheduled_wf_run::send_refusal(state, tenant, message, refused, effects);
                }
            }
            Some(Message::CancelWfRun(message)) if message.reason == repeated_cancellation::REASON => {
                repeated_cancellation::receive(state, stamp, tenant, message, effects);
            }
            Some(Message::CancelWfRun(it)) => drop(it.apply(state, stamp, tenant, effects)), // the run may have ended
            Some(Message::HoldBlob(hold)) => blobs::lifetime::on_hold(state, stamp, tenant, hold, effects),
            Some(Message::NodeRequest(message)) => node_request::on_request(state, stamp, tenant, message, effects),
            Some(Message::NodeAnswer(message)) => node_request::on_answer(state, stamp, tenant, message, effects),
            Some(Message::StartRefused(it)) => scheduled_wf_run::record_refusal(state, stamp, tenant, it, effects),
            Some(Message::WatchScheduledRun(message)) => scheduled_wf_run::on_watch(state, tenant, message, effects),
            Some(Message::ScheduledRunStatus(message)) => {
                scheduled_wf_run::on_run_status(state, stamp, tenant, message, effects);
            }
            Some(Message::RequestPermit(message)) => permit_pools::on_request(state, stamp, tenant, message, effects),
            Some(Message::UsePermit(message)) => permit_pools::on_use(state, stamp, tenant, message, effects),
            Some(Message::ReturnPermit(message)) => permit_pools::on_return(state, stamp, tenant, message, effects),
            Some(Message::CountPermit(message)) => permit_pools::on_count(state, stamp, tenant, message, effects),
            Some(Message::ContinueRescue(message)) => {
                let Some(id) = &message.wf_run_id else { return Ok(Reply::Done) };
                delayed_rescue::on_parent_decided(state, stamp, tenant, id, effects);
            }
            Some(Message::PredecessorEnded(it)) => succession::on_predecessor_ended(state, stamp, tenant, it, effects),
            Some(Message::ReplayEnded(it)) => rescue::replayed::conclude(state, stamp, tenant, it, effects),
            Some(Message::ContinueCancelled(it)) => rescue::continue_child(state, stamp, tenant, it, effects),
            Some(Message::PermitDecision(message)) => match message.holder.as_ref().map(Requester::of_holder) {
                Some(Requester::Attempt { .. }) => attempt::on_granted(state, stamp, tenant, message, effects),
                _ => {
                    if let Some(refused) = run_start::on_decision(state, stamp, tenant, message, effects) {
                        run_wf::delete_refused(state, stamp, refused, &message.pool, effects);
                    }
                }
            },
            None => {}
        }
        Ok(Reply::Done)
    }
}

/// Advances a run after an ancestor has written a variable that the run may wait for (03/E-461).
fn recheck(state: &mut State, stamp: &Stamp, tenant: &str, id: &pb::WfRunId, effects: &mut Effects) {
    let Some(run) = state.take_run(&key::run(tenant, id)) else { return };
    let mut context = state.context_with_ancestors(tenant, id, stamp, effects);
    // Waiting children of the run are notified as well.
    context.related_runs.mark_written(run.key.clone());
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}

/// Returns a key check to its run. A run sends a check to the shard of a correlation key to learn that no earlier event
/// is still in transit: messages keep their order, so the check arrives after those events (03/E-2904).
fn return_check(state: &mut State, tenant: &str, check: &internal::KeyCheck, effects: &mut Effects) {
    let Some(id) = check.node_run_id.as_ref().and_then(|waiting| waiting.wf_run_id.as_ref()) else {
        return invariant_broken("the message has its ids");
    };
    let target_shard = state.slots.route(tenant, key::root_id(id));
    outbox::send(state, target_shard, tenant, Message::KeyChecked(check.clone()), effects);
}

/// Advances a run once all its key checks (see [`return_check`]) have returned.
fn on_key_checked(state: &mut State, stamp: &Stamp, tenant: &str, check: &internal::KeyCheck, effects: &mut Effects) {
    let Some(waiting) = &check.node_run_id else { return invariant_broken("the message has its ids") };
    let Some(id) = &waiting.wf_run_id else { return invariant_broken("the message has its ids") };
    let Some(mut run) = state.take_run(&key::run(tenant, id)) else { return };
    let mut context = state.context_with_ancestors(tenant, id, stamp, effects);
    if correlation::on_checked(&mut run, NodeRunRef::new(waiting.thread_run_number, waiting.position)) {
        run = advance::advance(run, &mut context);
    }
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}

/// Adds the event to those of its run and advances the run. A deleted run gets none (05/E-50, E-52), nor does a NodeRun
/// that already has it: it may have stopped waiting and started again while the event was in transit. The event
/// triggers no interrupts (05/E-56). Under Python rules, the event is for the run instead of the NodeRun (05/E-88).
fn deliver_event(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    message: &internal::DeliverCorrelatedEvent,
    effects: &mut Effects,
) {
    let Some(event) = &message.event else { return invariant_broken("the message has an event") };
    let Some(id) = &event.id else { return invariant_broken("an event has an id") };
    let Some(wf_run_id) = &id.wf_run_id else { return invariant_broken("the message has its ids") };
    let (name, _) = events::names(id);
    let run_key = key::run(tenant, wf_run_id);
    let mut node_ref = NodeRunRef::new(event.thread_run_number(), event.node_run_position());
    if message.is_exclusive {
        let key =
            pb::CorrelatedEventId { key: message.key.clone(), external_event_def_id: id.external_event_def_id.clone() };
        let Some(waiter) = state.run(&run_key).and_then(|run| correlation::waiter_for(run, &key)) else {
            return return_event(state, tenant, key, &id.guid, effects);
        };
        node_ref = waiter;
    }
    let is_of_series = |run: &Run| {
        !message.key.is_empty() && correlation::reads_series(run, node_ref, MachineVersion::from_stamp(stamp))
    };
    let has_it =
        |run: &Run| !is_of_series(run) && run.events.has_duplicate(event) && !mutants::is_on(Mutant::MessageTakenTwice);
    if state.run(&run_key).is_none_or(has_it) {
        return;
    }
    let Some(mut run) = state.take_run(&run_key) else { return };
    // If the definition was deleted meanwhile, the event has no retention period.
    let definition = state.definitions.external_event_def(tenant, &name).unwrap_or_default();
    let mut context = state.context_with_ancestors(tenant, wf_run_id, stamp, effects);
    if is_of_series(&run) {
        correlation::receive_next(&mut run, node_ref, message, &definition, &mut context);
    } else {
        events::post(&mut run, event.clone(), &definition);
    }
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}

/// Returns an event that its run no longer waits for to its key, so that another run can use it (05/E-7051).
fn return_event(state: &mut State, tenant: &str, id: pb::CorrelatedEventId, guid: &str, effects: &mut Effects) {
    let root = crate::placement::correlation_root(correlated_event::definition_of(&id), &id.key);
    let target_shard = state.slots.route(tenant, &root);
    let message = internal::ReturnCorrelatedEvent { id: Some(id), guid: guid.to_owned() };
    outbox::send(state, target_shard, tenant, Message::ReturnCorrelatedEvent(message), effects);
}
