//! Executes EXTERNAL_EVENT nodes: they wait for an event, or until a timeout (03/E-420..422, spec 05 section 4).

use super::NodeProgress;
use crate::{
    internal::deadline::{EventTimeout, Kind},
    pb::{self, node_run::NodeType, variable_value::Value},
    run::{NodeRunRef, Run, failure, is_terminal, milliseconds, scope::RunScope, waits::deadline, waits::events},
    schema::entrances,
    state::Context,
    value::{self, VarSubError},
    version::{ANY_CORRELATION_KEY, DERIVED_MASKS, EVENTS_WHILE_HALTED},
};

pub(crate) fn arrive(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::ExternalEventNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let invalid = |error| failure::value_failure("VAR_ERROR", error);
    if let Some(key) = &node.correlation_key {
        let (key, is_masked) = correlation_key(run, node_ref, key, context).map_err(invalid)?;
        if let Some(waiting) = waiting_mut(run, node_ref) {
            waiting.correlation_key = Some(key);
            waiting.mask_correlation_key |= is_masked && context.machine_version.is_at_least(DERIVED_MASKS);
        }
    }
    if let Some(timeout) = &node.timeout_seconds {
        let seconds = timeout_seconds(run, node_ref, timeout, context).map_err(invalid)?;
        let due_ms = context.now_ms.saturating_add(seconds.saturating_mul(1000));
        deadline::add(run, node_ref, due_ms, Kind::EventTimeout(EventTimeout {}));
    }
    Ok(())
}

/// Creates the type-specific part of the NodeRun, as clients see it from the arrival on.
pub(super) fn node_run(node: &pb::ExternalEventNode) -> pb::ExternalEventNodeRun {
    pb::ExternalEventNodeRun {
        external_event_def_id: node.external_event_def_id.clone(),
        mask_correlation_key: node.mask_correlation_key,
        ..Default::default()
    }
}

/// Evaluates the timeout, which must be an INT (05/E-34).
fn timeout_seconds(
    run: &Run,
    node_ref: NodeRunRef,
    timeout: &pb::VariableAssignment,
    context: &Context<'_>,
) -> Result<i64, VarSubError> {
    match value::resolve::resolve(timeout, &RunScope::of(run, node_ref.thread, context))?.value {
        Some(Value::Int(seconds)) => Ok(seconds),
        _ => Err(VarSubError::new("The timeout of an EXTERNAL_EVENT node must be INT.")),
    }
}

/// Evaluates the correlation key. It must be a STR (05/E-48) that is not empty, because no event can have an empty key
/// (05/E-44). Also returns whether it is computed from a masked value.
fn correlation_key(
    run: &Run,
    node_ref: NodeRunRef,
    key: &pb::VariableAssignment,
    context: &Context<'_>,
) -> Result<(String, bool), VarSubError> {
    let scope = RunScope::of(run, node_ref.thread, context);
    let computed = scope.track(|| value::resolve::resolve(key, &scope))?;
    match computed.value.value {
        Some(Value::Str(key)) if key.is_empty() && context.machine_version.is_at_least(ANY_CORRELATION_KEY) => {
            Err(VarSubError::new("The correlation key is empty: no event can have it."))
        }
        Some(Value::Str(key)) => Ok((key, computed.is_masked)),
        _ => Err(VarSubError::new("The correlation key must be STR.")),
    }
}

pub(super) fn progress(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> NodeProgress {
    let Some(waiting) = waiting_mut(run, node_ref) else { return NodeProgress::Waiting };
    let definition = waiting.external_event_def_id.as_ref().map(|id| id.name.clone()).unwrap_or_default();
    if waiting.timed_out && !has_event_in_time(run, &definition, node_ref) {
        let message = format!("ExternalEvent {definition} did not arrive in time.");
        return NodeProgress::Failed(failure::technical("TIMEOUT", message));
    }
    if run.has_python_rules(node_ref.thread, context.machine_version) && is_older_event_awaited(run, node_ref) {
        return NodeProgress::Waiting;
    }
    let Some(event) = events::claim_for_node(run, &definition, node_ref) else { return NodeProgress::Waiting };
    if let Some(waiting) = waiting_mut(run, node_ref) {
        waiting.timed_out = false;
        waiting.event_time = event.created_at;
        waiting.external_event_id = event.id;
    }
    deadline::clear(run, node_ref);
    let content = event.content.unwrap_or_default();
    let spec = run.spec_of(node_ref.thread);
    let versions = context.definitions.versions_of(&run.tenant, &spec.id.name);
    let claimed = entrances::claimed_event(spec, &definition, content, versions, context.machine_version);
    if !claimed.ignored_fields.is_empty()
        && let Some(record) = run.nodes.get_mut(&node_ref)
    {
        record.ignored_fields = claimed.ignored_fields;
    }
    NodeProgress::Finished { output: Some(claimed.content), end_ms: context.now_ms }
}

/// Returns whether another running thread can claim an event that arrived before this node's event. This node then
/// waits, so that the workflow gets its events in the order of their arrival (03/E-1009).
fn is_older_event_awaited(run: &Run, node_ref: NodeRunRef) -> bool {
    let sequence = |node_ref: NodeRunRef| {
        let record = run.nodes.get(&node_ref).filter(|record| !record.is_abandoned)?;
        let node_run = record.node_run.as_ref().filter(|node_run| node_run.failures.is_empty())?;
        let Some(pb::node_run::NodeType::ExternalEvent(waiting)) = &node_run.node_type else { return None };
        events::eligible(run, &waiting.external_event_def_id.as_ref()?.name, node_ref).map(|posted| posted.sequence)
    };
    let Some(own) = sequence(node_ref) else { return false };
    let running = run.wf_run.thread_runs.iter().filter(|thread| thread.status() == pb::LhStatus::Running);
    running.filter_map(|thread| sequence(NodeRunRef::current(thread))).any(|other| other < own)
}

/// Returns whether a node that has timed out has an event that arrived before the timeout, while its thread was halted.
fn has_event_in_time(run: &Run, definition: &str, node_ref: NodeRunRef) -> bool {
    let timeout_ms = run.nodes.get(&node_ref).map(|record| record.event_timeout_ms).filter(|ms| *ms != 0);
    let created =
        events::eligible(run, definition, node_ref).and_then(|posted| posted.event.as_ref()?.created_at.as_ref());
    timeout_ms.zip(created).is_some_and(|(timeout_ms, created)| milliseconds(created) <= timeout_ms)
}

/// Records that the timeout has expired. The next step of the thread fails the node, unless an event has arrived in
/// time; a halted thread has no step until it resumes (05/E-37..39).
pub fn time_out(run: &mut Run, node_ref: NodeRunRef, context: &Context<'_>) {
    let is_finished = run.node_run(node_ref).is_none_or(|node_run| is_terminal(node_run.status()));
    if is_finished {
        return;
    }
    let Some(waiting) = waiting_mut(run, node_ref) else { return };
    waiting.timed_out = true;
    let definition = waiting.external_event_def_id.as_ref().map(|id| id.name.clone()).unwrap_or_default();
    if context.machine_version.is_at_least(EVENTS_WHILE_HALTED)
        && events::eligible(run, &definition, node_ref).is_some()
        && let Some(record) = run.nodes.get_mut(&node_ref)
    {
        record.event_timeout_ms = context.now_ms;
    }
}

/// Returns the output of a NodeRun that has claimed an event, for the deprecated right-hand form (01/MUT-7).
pub fn claimed_content<'a>(run: &'a Run, waiting: &pb::ExternalEventNodeRun) -> Option<&'a pb::VariableValue> {
    let (definition, guid) = events::names(waiting.external_event_id.as_ref()?);
    run.events.external(&definition, &guid)?.content.as_ref()
}

fn waiting_mut(run: &mut Run, node_ref: NodeRunRef) -> Option<&mut pb::ExternalEventNodeRun> {
    match run.node_run_mut(node_ref)?.node_type.as_mut()? {
        NodeType::ExternalEvent(waiting) => Some(waiting),
        _ => None,
    }
}
