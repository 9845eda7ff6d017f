//! Has a worker execute another version against the recorded steps of a run (03/E-3000).
//!
//! A fix may change code that the run has already passed, so the current state may already have a wrong value. In a
//! *replay*, a worker executes the new version from an earlier point of the run, and answers its calls with the
//! recorded outcomes. It returns the resulting state, and a report of how the calls differ. The run stays as it is
//! meanwhile.
//!
//! A replay is an activation in the *spare* thread, which belongs to no branch of the workflow and which even a failed
//! run can have. One rescue may need the replays of several runs of a tree. Each answer therefore stays in its NodeRun
//! until `rescue/replayed.rs` has all answers, and applies all of them or none.
//!
//! `request` gives the run a `PendingReplay`. `advance` sets `has_begun` when it starts the activation, and `has_ended`
//! when it has notified the *owner*, which is the run that waits for the answers. `end` or `discard` removes it again.
//!
//! `record` describes the steps for the worker · `answer` checks and masks the result · `installation` applies it.

pub mod answer;
pub mod installation;
pub mod record;

use std::collections::BTreeSet;

use super::{failed_handlers, forced};
use crate::{
    admin::{ActivationFailure, ActivationRequest, MigrationRequest, ReplayRequest, TaskKey},
    effects::PendingMessage,
    internal::{ContinueRescue, PendingReplay, RerunStart, receive_message::Message},
    invariants::invariant_broken,
    key,
    node::task,
    operations::{
        migrate::{Migration, resumable_migration, whole},
        rerun::resumable_rerun,
    },
    pb::{self, LhStatus, TaskStatus, node_run::NodeType, variable_value::Value},
    run::{
        NodeRunRef, Run, TaskRunRef,
        activation::{
            SPARE_BRANCH, activations_mut, arguments, begin_activation, branch, node_ref_of, node_type, outcomes, steps,
        },
        control::abandonment,
        task_run_ref::is_open,
        timestamp,
    },
    state::{Context, Definitions},
    value,
};

/// Returns the replay that has been requested for a run.
pub fn pending(run: &Run) -> Option<&PendingReplay> {
    run.history.activations.as_deref()?.replay.as_deref()
}

fn pending_mut(run: &mut Run) -> Option<&mut PendingReplay> {
    run.history.activations.as_deref_mut()?.replay.as_deref_mut()
}

/// Returns the NodeRun of a replay that has begun.
fn node_of(run: &Run) -> Option<NodeRunRef> {
    pending(run).filter(|replay| replay.has_begun)?;
    run.history.activations.as_deref()?.current.map(node_ref_of)
}

/// Returns whether a thread must stay at its NodeRun, so that the recorded steps do not change while a replay reads
/// them. A thread at an EXIT node may still end.
pub(crate) fn holds(run: &Run, node_ref: NodeRunRef) -> bool {
    node_of(run).is_some() && !matches!(node_type(run, node_ref), Some(NodeType::Exit(_)))
}

/// Requests a replay, which begins when no other activation is running. The run `owner` gets a message when the replay
/// has ended.
pub fn request(run: &mut Run, owner: pb::WfRunId, to: &Migration, choices: ReplayRequest, definitions: &Definitions) {
    let entry = to.plan.thread_migrations.get(&run.spec.wf_spec.entrypoint_thread_name);
    let pairs = entry.into_iter().flat_map(|entry| &entry.node_migrations);
    let request = MigrationRequest {
        destination: Some(to.destination.id.clone()),
        header: resumable_migration::header(&to.destination).unwrap_or_default(),
        nodes: pairs.map(|(old, new)| (old.clone(), new.new_node_name.clone())).collect(),
        replay: Some(Box::new(choices)),
        ..Default::default()
    };
    let latest = definitions.wf_spec(&run.tenant, &run.spec.id.name, None, None).map(|latest| latest.id.clone());
    let replay = PendingReplay { owner: Some(owner), request: Some(request), latest, ..Default::default() };
    activations_mut(run).replay = Some(Box::new(replay));
}

/// Begins a requested replay, or tells its owner that it has ended. Returns whether the run has changed, or `None` if
/// no replay holds the run, which then continues as usual.
pub(crate) fn advance(run: &mut Run, context: &mut Context<'_>) -> Option<bool> {
    let replay = pending(run)?;
    if run.history.cancellation.is_some() || run.wf_run.status() == LhStatus::Completed {
        discard(run, context);
        return Some(true);
    }
    if let Some(node_ref) = node_of(run) {
        let is_running = run.task(TaskRunRef::node(node_ref)).is_some_and(|task_run| is_open(task_run.status()));
        if !is_running && !replay.has_ended {
            tell_owner(run, context);
            pending_mut(run)?.has_ended = true;
        }
        return Some(false);
    }
    // The replay of an open run waits until the workflow has received all outcomes. The joins are ended because they
    // would hold their results back.
    activations_mut(run).joins = None;
    let activations = run.history.activations.as_deref()?;
    let is_busy = activations.failure.is_some() || !activations.inbox.is_empty();
    if activations.current.is_some() || is_busy && !run.is_terminal() && !activations.needs_replay {
        return None;
    }
    let replay = pending_mut(run)?;
    replay.has_begun = true;
    replay.is_outdated = false;
    let thread = steps::thread_of(run, SPARE_BRANCH, context);
    begin_activation(run, thread, context);
    Some(true)
}

fn tell_owner(run: &Run, context: &mut Context<'_>) {
    let Some(owner) = pending(run).and_then(|replay| replay.owner.clone()) else { return };
    let target_shard = context.slots.route(&run.tenant, key::root_id(&owner));
    let message = Message::ReplayEnded(ContinueRescue { wf_run_id: Some(owner) });
    context.effects.pending_messages.push(PendingMessage { target_shard, tenant: run.tenant.to_string(), message });
}

/// Turns the request of an activation into the request for a replay, if the activation executes a replay. The request
/// then has no outcomes and variables, because the worker reads the recorded steps instead.
pub(crate) fn add_to(request: &mut ActivationRequest, run: &Run) {
    let Some(mut migration) = node_of(run).and(pending(run)).and_then(|replay| replay.request.clone()) else { return };
    let Some(activations) = run.history.activations.as_deref() else {
        return invariant_broken("a replayed run has activations");
    };
    let replay = migration.replay.get_or_insert_default();
    if let Some(failure) = &activations.failure {
        replay.causes.extend(failure.operations.iter().chain(&failure.further_operations));
    }
    replay.causes.extend(forced::wrapped_error(run));
    replay.causes.extend(failed_handlers::blocking_operations(&run.history));
    replay.held_events = failed_handlers::waiting(&run.history).map(|handler| handler.event.clone()).collect();
    let has_ended_handlers = run.history.failed_handlers.len() > replay.held_events.len();
    // A failed handler is given up if it has ended, was dismissed, or could not be paused for a rescue.
    replay.has_given_up_handlers =
        has_ended_handlers || activations.has_dismissed_handlers || !activations.pauses_handlers;
    replay.is_rerun = activations.needs_replay;
    replay.restorable_from = run.history.restorable_from;
    request.outcomes.clear();
    request.variables.clear();
    request.migration = Some(migration);
}

/// Drops the replay of a run that continues in another way. The owner is notified, and refuses the rescue or rerun.
pub fn discard(run: &mut Run, context: &mut Context<'_>) {
    tell_owner(run, context);
    end(run, context);
}

/// Removes a replay with its answer, and ends its thread.
pub fn end(run: &mut Run, context: &mut Context<'_>) {
    let node_ref = node_of(run);
    if let Some(activations) = &mut run.history.activations {
        activations.replay = None;
    }
    let Some(node_ref) = node_ref else { return };
    let at = TaskRunRef::node(node_ref);
    if run.task(at).is_some_and(|task_run| is_open(task_run.status())) {
        abandonment::abandon(run, node_ref, None, context);
    }
    if run.task(at).is_some_and(|task_run| task_run.status() == TaskStatus::TaskPending) {
        task::end_withdrawn(run, at, context);
    }
    if let Some(record) = run.nodes.get_mut(&node_ref) {
        record.activation = Some(Box::default());
    }
    if let Some(node_run) = run.node_run_mut(node_ref) {
        node_run.set_status(LhStatus::Completed);
        node_run.end_time = Some(timestamp(context.now_ms));
    }
    activations_mut(run).current = None;
    steps::end(run, SPARE_BRANCH, context);
}

/// Prepares a rerun on another version, whose first steps its replay will choose (03/E-3010). The open NodeRuns are
/// closed instead of being restarted. The idempotency keys of their tasks are kept for the same calls of the new code.
pub fn start_rerun(run: &mut Run, start: RerunStart, context: &mut Context<'_>) {
    activations_mut(run).allows_shortcuts = false;
    let restarted: BTreeSet<NodeRunRef> = start.restarted.into_iter().map(node_ref_of).collect();
    // The start of a child run stays open unless it is restarted, because it only leads to the wait that has the
    // child's result.
    for node_ref in whole::open_nodes(run) {
        let is_start = matches!(node_type(run, node_ref), Some(NodeType::RunChildWf(_)));
        if is_start && !restarted.contains(&node_ref) {
            continue;
        }
        run.nodes.get_mut(&node_ref).into_iter().for_each(|record| resumable_rerun::close(record));
        outcomes::set_idle(run, node_ref.thread);
        // `threads` no longer lists a thread that was about to end. It is listed again, so that the replay ends it.
        if let Some(id) = branch(run, node_ref.thread).map(|branch| branch.id) {
            activations_mut(run).threads.insert(id, node_ref.thread);
        }
    }
    if !whole::open_nodes(run).iter().any(|node_ref| node_ref.thread == 0) {
        outcomes::set_idle(run, 0);
    }
    installation::end_fan_outs(run, context);
    let keys = start.kept_keys.into_iter().map(|kept| TaskKey {
        call_digest: kept.call_digest,
        replaced: vec![pb::CheckpointId { task_run: kept.task_run_id, checkpoint_number: 0, call_key: kept.call_key }],
    });
    activations_mut(run).task_keys = keys.collect();
}

/// Fails a rerun whose replay was refused, because it must not execute its old code instead.
pub fn fail_rerun(run: &mut Run, refusal: &str) {
    let message = format!("The rerun cannot use the latest version. {refusal}");
    let content = serde_json::json!({"name": "VAR_ERROR", "message": message}).to_string();
    let arguments = arguments::raising(value::of(Value::JsonObj(content)), false);
    activations_mut(run).failure = Some(ActivationFailure { arguments, ..Default::default() });
}
