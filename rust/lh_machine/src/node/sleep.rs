//! Executes SLEEP nodes: they wait for some seconds, or until a timestamp or an ISO-8601 instant (03/E-460..462).

use super::{NodeProgress, instant};
use crate::{
    internal::deadline,
    pb::{self, node_run::NodeType, sleep_node::SleepLength, variable_assignment::Source, variable_value::Value},
    run::{self, NodeRunRef, Run, activation, failure, scope::RunScope},
    state::Context,
    value::{self, VarSubError},
};

pub(super) fn arrive(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::SleepNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let until =
        wake_time(run, node_ref, node, context).map_err(|error| failure::value_failure("VAR_SUB_ERROR", error))?;
    set_maturation(run, node_ref, until);
    Ok(())
}

pub(super) fn progress(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> NodeProgress {
    let Some(sleep) = sleep_run(run, node_ref) else { return NodeProgress::Waiting };
    let until = sleep.maturation_time.as_ref().map(run::milliseconds).unwrap_or_default();
    if sleep.matured {
        let end_ms = until.max(arrival_ms(run, node_ref)).min(context.now_ms);
        return NodeProgress::Finished { output: None, end_ms };
    }
    // `timestamp` and `iso_date` are re-evaluated while the node waits, because their variable can change (03/E-461).
    let spec = run.spec_of(node_ref.thread).clone();
    let Some(node_run) = run.nodes.get(&node_ref).and_then(|record| record.node_run.as_ref()) else {
        return NodeProgress::Waiting;
    };
    let node = spec.node(&node_run.thread_spec_name, &node_run.node_name).and_then(|node| node.node.as_ref());
    let Some(pb::node::Node::Sleep(node)) = node else { return NodeProgress::Waiting };
    if spec.is_resumable || matches!(node.sleep_length, Some(SleepLength::RawSeconds(_))) {
        return NodeProgress::Waiting;
    }
    match wake_time(run, node_ref, node, context) {
        Ok(again) if again != until => set_maturation(run, node_ref, again),
        Ok(_) => {}
        Err(error) => return NodeProgress::Failed(failure::value_failure("VAR_SUB_ERROR", error)),
    }
    NodeProgress::Waiting
}

/// Records that the sleep has ended; the next step finishes the node. Early timers are ignored.
pub fn on_timer(run: &mut Run, node_ref: NodeRunRef, now_ms: i64) {
    let Some(NodeType::Sleep(sleep)) = run
        .nodes
        .get_mut(&node_ref)
        .and_then(|record| record.node_run.as_mut())
        .and_then(|node_run| node_run.node_type.as_mut())
    else {
        return;
    };
    if sleep.maturation_time.as_ref().is_some_and(|until| run::milliseconds(until) <= now_ms) {
        sleep.matured = true;
    }
}

/// Returns whether the node sleeps for a duration, not until a given instant.
pub fn is_duration(run: &Run, node_ref: NodeRunRef) -> bool {
    let node_run = run.node_run(node_ref);
    let node = node_run
        .and_then(|node_run| run.spec_of(node_ref.thread).node(&node_run.thread_spec_name, &node_run.node_name));
    let sleep = node.and_then(|node| match &node.node {
        Some(pb::node::Node::Sleep(sleep)) => sleep.sleep_length.as_ref(),
        _ => None,
    });
    matches!(sleep, Some(SleepLength::RawSeconds(_)))
}

/// Returns by how much earlier than its step has requested a sleep ends, because the clock was corrected.
pub(crate) fn set_back_ms(run: &Run, node_ref: NodeRunRef) -> Option<i64> {
    let until_ms = run::milliseconds(sleep_run(run, node_ref)?.maturation_time.as_ref()?);
    let pb::node::Node::Sleep(node) = activation::arguments::chosen_node(run, node_ref)? else { return None };
    let SleepLength::Timestamp(requested) = node.sleep_length? else { return None };
    match requested.source? {
        Source::LiteralValue(pb::VariableValue { value: Some(Value::Int(requested_ms)), .. }) => {
            Some(requested_ms.saturating_sub(until_ms).max(0))
        }
        _ => None,
    }
}

fn sleep_run(run: &Run, node_ref: NodeRunRef) -> Option<&pb::SleepNodeRun> {
    match run.nodes.get(&node_ref)?.node_run.as_ref()?.node_type.as_ref()? {
        NodeType::Sleep(sleep) => Some(sleep),
        _ => None,
    }
}

fn arrival_ms(run: &Run, node_ref: NodeRunRef) -> i64 {
    let node_run = run.nodes.get(&node_ref).and_then(|record| record.node_run.as_ref());
    node_run.and_then(|node_run| node_run.arrival_time.as_ref()).map(run::milliseconds).unwrap_or_default()
}

fn set_maturation(run: &mut Run, node_ref: NodeRunRef, until_ms: i64) {
    show_end(run, node_ref, until_ms);
    run::waits::deadline::clear(run, node_ref);
    run::waits::deadline::add(run, node_ref, until_ms, deadline::Kind::Sleep(deadline::Sleep {}));
}

/// Sets the wake-up time that the NodeRun shows.
pub fn show_end(run: &mut Run, node_ref: NodeRunRef, until_ms: i64) {
    if let Some(NodeType::Sleep(sleep)) = run
        .nodes
        .get_mut(&node_ref)
        .and_then(|record| record.node_run.as_mut())
        .and_then(|node_run| node_run.node_type.as_mut())
    {
        sleep.maturation_time = Some(run::timestamp(until_ms));
    }
}

/// Returns the time at which the node must wake up, in milliseconds since the epoch.
fn wake_time(run: &Run, node_ref: NodeRunRef, node: &pb::SleepNode, context: &Context<'_>) -> Result<i64, VarSubError> {
    let scope = RunScope::of(run, node_ref.thread, context);
    match &node.sleep_length {
        Some(SleepLength::RawSeconds(seconds)) => {
            let value = value::resolve::resolve(seconds, &scope)?;
            match value::convert::cast(value, pb::VariableType::Int)?.value {
                Some(Value::Int(seconds)) => Ok(context.now_ms.saturating_add(seconds.saturating_mul(1000))),
                _ => Err(VarSubError::new("The length of the sleep is NULL.")),
            }
        }
        Some(SleepLength::Timestamp(instant)) => match value::resolve::resolve(instant, &scope)?.value {
            Some(Value::Int(ms)) => Ok(ms),
            Some(Value::UtcTimestamp(instant)) => Ok(run::milliseconds(&instant)),
            _ => Err(VarSubError::new("The instant to sleep until is neither INT (epoch milliseconds) nor TIMESTAMP.")),
        },
        Some(SleepLength::IsoDate(text)) => match value::resolve::resolve(text, &scope)?.value {
            Some(Value::Str(text)) => instant::parse_ms(&text).ok_or_else(|| {
                let text = format!("'{text}' is not an ISO-8601 instant like 2026-12-31T00:00:00Z.");
                value::Scope::mask_error(&scope, VarSubError::new(text))
            }),
            _ => Err(VarSubError::new("The date to sleep until is not STR.")),
        },
        None => Err(VarSubError::new("The SLEEP node has no length.")),
    }
}
