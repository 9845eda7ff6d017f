//! Lets a run continue as new: it begins again under its id, with new inputs and without its history (03/E-1165).
//!
//! The history is removed like that of a deleted run, by timers and in parts. The run takes no step meanwhile, but
//! accepts events. The command that removes the last part starts the next generation, so the id always has a run.

use std::collections::BTreeSet;

use super::unfinished_events;
use crate::{
    admin::{UnreadEvent, operation_outcome::Kind},
    command::delete_wf_run::FIRST,
    internal::{PostedEvent, Renewal, deadline},
    node::run_child_wf,
    operations::{cancel::cancellation, rescue::failed_handlers},
    pb::{self, node::Node},
    run::{
        self, NodeRunRef, Run, control::abandonment, history::signed_values, scope::masking, start, timestamp,
        waits::events,
    },
    signatures::deployments,
    state::Context,
    version::UNFINISHED_EVENTS,
};

/// Number of the latest claimed events that the next generation keeps. It also keeps the latest event of up to this
/// many correlation keys. With these events, it recognises repeated events, knows its position in a series, and still
/// has the recent replies.
const KEPT_EVENTS_MAX: usize = 512;

/// Checks the inputs of the next generation, and begins to remove the history.
///
/// # Errors
/// The workflow does not take these inputs, or the run is being cancelled.
pub fn begin(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::RunChildWfNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    if run.history.cancellation.is_some() {
        return Err(abandonment::cancelled());
    }
    let explained = |failure: pb::Failure| {
        let reason = failure.message.trim_end_matches('.');
        let advice = "Deploy a version that takes its inputs, and rescue it";
        pb::Failure { message: format!("The run cannot continue as new: {reason}. {advice}."), ..failure }
    };
    let start = Some(run_child_wf::command(run, node_ref, node, run.id(), context).map_err(explained)?);
    let mut unread = unread(run, node_ref);
    if context.machine_version.is_before(UNFINISHED_EVENTS) {
        for each in &mut unread {
            each.event.clear();
        }
    }
    let signed_inputs = super::signed_values_of_step(run, node_ref.thread);
    run.history.renewal = Some(Box::new(Renewal { start, unread, signed_inputs }));
    run.deadlines.clear();
    run::waits::deadline::add(run, FIRST, context.now_ms, deadline::Kind::Delete(deadline::Delete {}));
    Ok(())
}

/// Returns the events that nodes have claimed but the workflow has not read. `last` is the NodeRun at which the
/// workflow ends, whose step lists the events that have reached the worker.
pub(in crate::run) fn unread(run: &Run, last: NodeRunRef) -> Vec<UnreadEvent> {
    let step = run.nodes.get(&last).and_then(|record| record.step.as_deref());
    step.into_iter().flat_map(|step| step.unread.iter().cloned()).chain(undelivered(run)).collect()
}

/// Returns the claimed events that are still in the inbox.
fn undelivered(run: &Run) -> impl Iterator<Item = UnreadEvent> {
    let inbox = run.history.activations.iter().flat_map(|activations| &activations.inbox);
    let outcomes = inbox.filter_map(|pending| pending.outcome.as_ref()).filter(|it| it.kind() == Kind::Finished);
    outcomes.filter_map(|outcome| {
        let node = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &outcome.node_name)?;
        let Some(Node::ExternalEvent(waiting)) = &node.node else { return None };
        let name = waiting.external_event_def_id.as_ref()?.name.clone();
        Some(UnreadEvent {
            name,
            key: outcome.key.clone(),
            content: outcome.value.clone(),
            event: outcome.event.clone(),
        })
    })
}

/// Returns the next generation of a run whose records were removed. It keeps the parent, the children, the permits
/// and the WorkflowEvents.
pub fn next_generation(mut old: Box<Run>, renewal: Renewal, context: &mut Context<'_>) -> Box<Run> {
    let command = renewal.start.unwrap_or_default();
    let request = command.request.unwrap_or_default();
    let found =
        context.definitions.wf_spec(&old.tenant, &request.wf_spec_name, request.major_version, request.revision);
    let spec = found.unwrap_or_else(|| old.spec.clone());
    let mut run = Box::new(start::new_run(&old.tenant, old.id(), spec.clone(), context.now_ms));
    (run.wf_run.start_time, run.wf_run.parent_trigger) = (old.wf_run.start_time, old.wf_run.parent_trigger.take());
    (run.history.generation, run.reported_status) = (old.history.generation + 1, old.reported_status);
    run.history.incarnation = old.history.incarnation;
    run.history.identity = std::mem::take(&mut old.history.identity);
    run.history.has_single_effects = old.history.has_single_effects;
    if context.machine_version.is_at_least(crate::version::EXCLUSIVE_KEYS) {
        run.history.first_inputs = crate::command::run_wf::same_inputs::of_run(&old);
    }
    run.history.inherited_retention_seconds = old.history.inherited_retention_seconds;
    run.history.inherited_failed_retention_seconds = old.history.inherited_failed_retention_seconds;
    run.history.scheduled = old.history.scheduled.take();
    run.history.starter = old.history.starter.take();
    run.history.signed_values = signed_values::of_next_generation(&old, context.machine_version);
    run.history.signed_inputs = renewal.signed_inputs;
    deployments::on_renewed(&mut run, &old, context);
    run.history.early_changes = std::mem::take(&mut old.history.early_changes);
    run.history.lifted_holds = std::mem::take(&mut old.history.lifted_holds);
    run.history.is_watched_by_schedule = old.history.is_watched_by_schedule;
    run.history.key = std::mem::take(&mut old.history.key);
    run.history.given_key = std::mem::take(&mut old.history.given_key);
    run.adopt(std::mem::take(&mut old.children));
    run.history.successor = old.history.successor.take();
    if old.has_lasting_workflow_events() {
        let bytes = run.events.inherit_workflow_events(&mut old.events);
        run.add_grown_bytes(bytes);
        run.history.held_blobs.clone_from(&old.history.lasting_blobs);
        run.history.lasting_blobs = std::mem::take(&mut old.history.lasting_blobs);
    }
    pass_events(&old, renewal.unread, &mut run, context);
    if context.machine_version.is_at_least(UNFINISHED_EVENTS) {
        unfinished_events::inherit(&mut run, &old.history);
    }
    failed_handlers::inherit(&mut run, &old.history);
    let entrypoint = (&spec, spec.wf_spec.entrypoint_thread_name.as_str());
    start::start_thread(&mut run, entrypoint, pb::ThreadType::Entrypoint, None, request.variables, context);
    masking::mask_inputs(&mut run, 0, &command.masked_inputs, context);
    if old.history.title.is_none() {
        // The run keeps its start time, and searches assume that runs from before machine version 18 have no title
        // (07/E-2612).
        run.history.title = None;
    }
    run.threads.entry(0).or_default().limits = old.threads.get_mut(&0).and_then(|thread| thread.limits.take());
    if let Some(failure) = old.history.cancellation.take() {
        cancellation::cancel(&mut run, *failure, context);
    }
    run
}

/// Gives the next generation the events that the workflow has not read, in their order and unclaimed again, and the
/// latest of the claimed events.
fn pass_events(old: &Run, unread: Vec<UnreadEvent>, run: &mut Run, context: &Context<'_>) {
    let mut released = BTreeSet::new();
    let unread = unread.into_iter().enumerate().map(|(index, UnreadEvent { name, key, content, event })| {
        // The event keeps its id, because its sender uses the id to follow it (03/E-1800).
        if let Some(original) = unfinished_events::claimed(old, &event).filter(|_| released.insert(event)) {
            let created_at = Some(timestamp(context.now_ms));
            let event = pb::ExternalEvent { claimed: false, created_at, ..original.clone() };
            return PostedEvent { event: Some(event), key, ..Default::default() };
        }
        let guid = format!("unread-{}-{index}", old.history.generation);
        let external_event_def_id = Some(pb::ExternalEventDefId { name });
        let id = Some(pb::ExternalEventId { wf_run_id: Some(old.id()), external_event_def_id, guid });
        let event =
            pb::ExternalEvent { id, content, created_at: Some(timestamp(context.now_ms)), ..Default::default() };
        PostedEvent { event: Some(event), key, ..Default::default() }
    });
    let mut posted: Vec<&PostedEvent> = old.events.external_events().collect();
    posted.sort_unstable_by_key(|posted| std::cmp::Reverse(posted.sequence));
    let (mut claimed, mut series) = (0, BTreeSet::new());
    posted.retain(|posted| {
        let Some(event) = posted.event.as_ref().filter(|event| event.claimed) else { return true };
        let name = event.id.as_ref().map(|id| events::names(id).0);
        claimed += 1;
        let is_of_series = !posted.key.is_empty() && !posted.is_direct;
        let is_latest_of_key =
            is_of_series && series.len() < KEPT_EVENTS_MAX && series.insert((name, posted.key.clone()));
        claimed <= KEPT_EVENTS_MAX || is_latest_of_key
    });
    let kept = posted.into_iter().rev().map(|posted| PostedEvent { stored_at_key_ms: None, ..posted.clone() });
    for mut posted in unread.chain(kept) {
        let Some(event) = &mut posted.event else { continue };
        let (name, guid) = event.id.as_ref().map(events::names).unwrap_or_default();
        if run.events.external(&name, &guid).is_some() && context.machine_version.is_at_least(UNFINISHED_EVENTS) {
            continue;
        }
        let definition = context.definitions.external_event_def(&run.tenant, &name).filter(|_| !event.claimed);
        (event.thread_run_number, event.node_run_position) = (None, None);
        posted.is_exclusive &= !event.claimed;
        events::store(run, posted, &definition.unwrap_or_default());
    }
}
