//! Prepares the new TaskRun that a rescue or a rerun creates in place of a failed TaskRun (04/E-1610).
//!
//! The new TaskRun keeps the idempotency key and the checkpoints of the TaskRuns that it *replaces*, so that a payment
//! provider, for example, sees the same call again. "Key" in this file means that idempotency key, which is the one of
//! the first TaskRun. The new TaskRun may also get the options of a later version.
//!
//! A replaced TaskRun is listed as the id that its next checkpoint would have had, which gives both its id and its
//! number of checkpoints. That id also carries its key.

use std::collections::BTreeMap;

use prost::Message;

use crate::{
    internal::{KeptKey, NodeRecord, TaskState},
    key,
    node::task::TIMEOUT_SECONDS_DEFAULT,
    pb::{self, TaskStatus, node::Node, variable_assignment::Source},
    run::{
        NodeRunRef, Run, TaskRunRef,
        call_keys::{self, CallDigest},
    },
    schema::entrances::task_of_jobs,
    spec::CompiledWfSpec,
    state::Context,
};

/// A job is a run of a single task, and its workflow has a node for each set of options. This variable selects the
/// node. Its default stands for the task's own options.
pub(crate) const JOB_OPTIONS: &str = "job-options";

/// Returns the TaskRuns that a retry of this node replaces: the first TaskRun, which gives the key, and the later
/// TaskRuns that have checkpoints.
pub(crate) fn replaced_by_retry(record: &NodeRecord) -> Vec<pb::CheckpointId> {
    let Some((task_run, state)) = record.task_run.as_ref().zip(record.task_state.as_ref()) else { return Vec::new() };
    let mut replaced = state.replaced.clone();
    if replaced.is_empty() || task_run.total_checkpoints > 0 {
        let checkpoint_number = task_run.total_checkpoints;
        let call_key = state.call_key.clone();
        replaced.push(pb::CheckpointId { task_run: task_run.id.clone(), checkpoint_number, call_key });
    }
    replaced
}

/// Records what the task at a node replaces. A rerun has renamed these tasks, and lacks their checkpoints.
pub(crate) fn set_replaced(run: &mut Run, node_ref: NodeRunRef, replaced: Vec<pb::CheckpointId>) {
    let Some((task_run, state)) = run.task_mut(TaskRunRef::node(node_ref)) else { return };
    state.replaced = replaced;
    if !state.replaced.is_empty() && !state.call_key.is_empty() {
        let (call, unused_key) = (CallDigest::of_task(task_run), std::mem::take(&mut state.call_key));
        call_keys::return_key(run, call, &unused_key);
    }
}

/// Lets the current task of a thread replace the task of a failed node, if it is the same call.
pub(crate) fn replace(run: &mut Run, thread: i32, failed: &NodeRecord) {
    let Some(node_ref) = run.current_node_ref(thread) else { return };
    let Some((new, old)) = run.task(TaskRunRef::node(node_ref)).zip(failed.task_run.as_ref()) else { return };
    if new.task_def_id == old.task_def_id && new.input_variables == old.input_variables {
        set_replaced(run, node_ref, replaced_by_retry(failed));
    }
}

/// Stands in the place of the run in an idempotency key that was derived from its call.
const CALL_KEY_PREFIX: &str = "call";

/// Tells a worker the key of a task, and which TaskRuns it replaces.
///
/// Workers take the key from the first of those. So a derived key is listed as a TaskRun without checkpoints, and the
/// workers of all releases agree on it. A task from before machine version 23 has the id of its first TaskRun as key.
pub(crate) fn add_replaced(task: &mut pb::ScheduledTask, state: &TaskState) {
    let call_key = state.replaced.first().map_or(&state.call_key, |first| &first.call_key);
    let call_key = <[u8; 16]>::try_from(&call_key[..]).ok().map(|key| format!("{:032x}:0", u128::from_be_bytes(key)));
    let own_run = task.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref());
    let origin = state.replaced.first().and_then(|first| first.task_run.as_ref()?.wf_run_id.as_ref());
    if call_key.is_some() {
        CALL_KEY_PREFIX.clone_into(&mut task.run_of_key);
    } else if let Some(origin) = origin.filter(|origin| Some(*origin) != own_run) {
        task.run_of_key = key::path(origin).join("/");
    }
    let text = |it: &pb::CheckpointId| Some(format!("{}:{}", it.task_run.as_ref()?.task_guid, it.checkpoint_number));
    let listed = call_key.into_iter().chain(state.replaced.iter().filter_map(text));
    task.replaced = listed.reduce(|list, next| format!("{list} {next}")).unwrap_or_default();
}

/// Returns a digest of a name and of the values of arguments.
pub(crate) fn digest<'a>(name: &str, values: impl Iterator<Item = Option<&'a pb::VariableValue>>) -> Vec<u8> {
    let mut hasher = xxhash_rust::xxh3::Xxh3::new();
    hasher.update(name.as_bytes());
    for value in values {
        hasher.update(&value.map(Message::encode_length_delimited_to_vec).unwrap_or_default());
    }
    hasher.digest128().to_be_bytes().to_vec()
}

/// Returns what identifies the call of a TaskRun.
pub(crate) fn call_digest(task_run: &pb::TaskRun) -> Vec<u8> {
    let name = task_run.task_def_id.as_ref().map_or("", |id| &id.name);
    digest(name, task_run.input_variables.iter().map(|input| input.value.as_ref()))
}

/// Returns the keys that a rerun from a failed step keeps: the key of that step's task, and the keys of the last tasks
/// of other threads. Tasks that have ended with a result or a business exception keep no key (04/E-2410).
pub(crate) fn keys_to_keep(nodes: &BTreeMap<NodeRunRef, NodeRecord>, failed: NodeRunRef) -> Vec<KeptKey> {
    let tasks = nodes.iter().filter(|(_, record)| record.task_run.is_some() && record.activation.is_none());
    let candidates = tasks.filter(|(at, _)| at.thread != failed.thread || **at == failed);
    let last_tasks: BTreeMap<i32, &NodeRecord> = candidates.map(|(at, record)| (at.thread, record)).collect();
    let key_of = |(thread_run_number, record): (i32, &NodeRecord)| {
        let task_run = record.task_run.as_ref()?;
        let has_answer = matches!(task_run.status(), TaskStatus::TaskSuccess | TaskStatus::TaskException);
        let first = replaced_by_retry(record).into_iter().next().filter(|_| !has_answer)?;
        let (task_run_id, call_key) = (first.task_run, first.call_key);
        Some(KeptKey { thread_run_number, call_digest: call_digest(task_run), task_run_id, call_key })
    };
    last_tasks.into_iter().filter_map(key_of).collect()
}

/// Gives the first tasks of a rerun these keys, if they are the same calls.
pub(crate) fn restore_keys(run: &mut Run, keys: Vec<KeptKey>) {
    for kept in keys {
        let Some(node_ref) = run.current_node_ref(kept.thread_run_number) else { continue };
        if run.task(TaskRunRef::node(node_ref)).is_some_and(|task_run| call_digest(task_run) == kept.call_digest) {
            set_replaced(
                run,
                node_ref,
                vec![pb::CheckpointId { task_run: kept.task_run_id, checkpoint_number: 0, call_key: kept.call_key }],
            );
        }
    }
}

/// Gives a new task the key of the same call that had failed before a replay (03/E-3003).
pub(crate) fn take_replayed_key(run: &mut Run, node_ref: NodeRunRef) {
    let Some(activations) = run.history.activations.as_deref_mut().filter(|all| !all.task_keys.is_empty()) else {
        return;
    };
    let digest = run.nodes.get(&node_ref).and_then(|record| record.task_run.as_ref()).map(call_digest);
    if let Some(index) = activations.task_keys.iter().position(|key| Some(&key.call_digest) == digest.as_ref()) {
        let key = activations.task_keys.remove(index);
        set_replaced(run, node_ref, key.replaced);
    }
}

/// Gives the task that a rescue has just created the timeout and the retries of the latest version (03/E-2412). A job
/// has no code that its version could keep, so it gets them even without `is_asked`.
pub(crate) fn take_latest_options(run: &mut Run, thread: i32, is_asked: bool, context: &Context<'_>) {
    let Some(node_ref) = run.current_node_ref(thread) else { return };
    let Some(latest) = context.definitions.wf_spec(&run.tenant, &run.spec.id.name, None, None) else { return };
    let Some((node_run, own)) = run.node_run(node_ref).zip(run.node_of(node_ref).and_then(as_task)) else { return };
    let counterpart = if task_of_jobs(&run.spec).is_some() {
        // A job that was started with options of its own keeps them.
        default_job_node(&latest).filter(|_| default_job_node(&run.spec) == Some(own))
    } else {
        same_task(&latest, &node_run.node_name, own).filter(|_| is_asked)
    };
    if let Some((node, (task_run, _))) = counterpart.zip(run.task_mut(TaskRunRef::node(node_ref))) {
        task_run.timeout_seconds =
            if node.timeout_seconds == 0 { TIMEOUT_SECONDS_DEFAULT } else { node.timeout_seconds };
        task_run.total_attempts = node.retries.saturating_add(1);
        task_run.exponential_backoff = node.exponential_backoff;
    }
}

fn as_task(node: &pb::Node) -> Option<&pb::TaskNode> {
    match node.node.as_ref()? {
        Node::Task(task) => Some(task),
        _ => None,
    }
}

/// Returns the node of a version that has the same task: the node of this name, or any such node if all of them have
/// the same options.
fn same_task<'a>(spec: &'a CompiledWfSpec, name: &str, own: &pb::TaskNode) -> Option<&'a pb::TaskNode> {
    let nodes = spec.wf_spec.thread_specs.values().flat_map(|thread| &thread.nodes);
    let tasks = nodes.filter_map(|(name, node)| Some((name, as_task(node)?)));
    let same: Vec<_> = tasks.filter(|(_, task)| task.task_to_execute == own.task_to_execute).collect();
    let options = |task: &pb::TaskNode| (task.timeout_seconds, task.retries, task.exponential_backoff);
    let first = same.first().filter(|(_, first)| same.iter().all(|(_, other)| options(other) == options(first)));
    same.iter().find(|(other_name, _)| *other_name == name).or(first).map(|(_, task)| *task)
}

/// Returns the node that jobs take unless they have options of their own (09/PY-60).
fn default_job_node(spec: &CompiledWfSpec) -> Option<&pb::TaskNode> {
    let thread = spec.thread(&spec.wf_spec.entrypoint_thread_name)?;
    let mut variables = thread.variable_defs.iter().filter_map(|variable| variable.var_def.as_ref());
    let Some(options) = variables.find(|variable| variable.name == JOB_OPTIONS) else {
        return thread.nodes.values().find_map(as_task);
    };
    let default_edge = thread.nodes.values().flat_map(|node| &node.outgoing_edges).find(|edge| {
        let Some(pb::edge::EdgeCondition::Condition(condition)) = &edge.edge_condition else { return false };
        let Some(Source::Expression(comparison)) = &condition.source else { return false };
        let compared = comparison.rhs.as_ref().and_then(|right| right.source.as_ref());
        matches!(compared, Some(Source::LiteralValue(label)) if Some(label) == options.default_value.as_ref())
    })?;
    as_task(thread.nodes.get(&default_edge.sink_node_name)?)
}
