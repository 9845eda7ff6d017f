//! Records which steps a migrating thread has executed, and carries their results over to the new version (02/M-20).
//!
//! A thread normally keeps only the outputs that its own version reads, under the names of their nodes. The new version
//! may read other outputs, and its nodes may have other names: `1-reserve` may now be `2-reserve`. So a migration has
//! three stages:
//!
//! * When the plan is applied, `recall` reads the thread's past NodeRuns. It notes the *visited* steps, and recovers
//!   the outputs that the new version reads.
//! * Until the thread migrates, `record_visit` and `needs_output` keep both up to date.
//! * When the thread migrates, `rename` translates both to the node names of the new version.
//!
//! The visited steps let `obstacles` tell whether a step would be repeated. They are *partial* if some NodeRuns of the
//! thread were not read, so that a step that is not listed may still have been executed.

use std::{collections::BTreeMap, ops::RangeInclusive};

use super::{old_logs, pairs::StepPairs, plan_entry};
use crate::{
    MachineVersion,
    internal::{NodeRecord, VisitedSteps},
    node::{self, external_event},
    pb::{self, LhStatus, node::Node, node_run::NodeType, task_attempt},
    run::{NodeRunRef, Run, VariableRef, history, is_terminal, scope::masking},
    state::Definitions,
    version::{DERIVED_MASKS, SAFE_MIGRATIONS},
};

/// Maximum number of the latest NodeRuns of a ThreadRun that a migration reads, because all must be in memory at once.
const SEARCHED_MAX: i32 = 1_000;

fn searched_positions(thread: &pb::ThreadRun) -> RangeInclusive<i32> {
    (thread.current_node_position - SEARCHED_MAX).max(0)..=thread.current_node_position
}

fn living_threads(run: &Run) -> impl Iterator<Item = &pb::ThreadRun> {
    run.wf_run.thread_runs.iter().filter(|thread| !is_terminal(thread.status()))
}

/// Returns the NodeRuns that `recall` may read, so that they can be loaded first: the latest NodeRuns of each thread
/// that has not ended, and the older NodeRuns of its visited steps.
pub fn searched_node_runs(run: &Run) -> impl Iterator<Item = NodeRunRef> {
    living_threads(run).flat_map(|thread| {
        let searched = searched_positions(thread);
        let first = *searched.start();
        let visited = run.migration.as_ref().and_then(|state| state.visited.get(&thread.number));
        let earlier = visited.into_iter().flat_map(|it| it.positions.values().copied()).filter(move |at| *at < first);
        searched.chain(earlier).map(|position| NodeRunRef::new(thread.number, position))
    })
}

/// Reads the past of the threads that will migrate: the steps that they have executed, and the outputs that only the
/// new version refers to. An output that a thread already has is never replaced. `spilled` returns the NodeRuns that
/// have records of their own.
pub fn recall<'a>(
    run: &mut Run,
    version: MachineVersion,
    definitions: &Definitions,
    spilled: impl Fn(&[u8]) -> Option<&'a NodeRecord>,
) {
    let migrating = living_threads(run).filter(|thread| plan_entry(run, thread.number).is_some());
    let migrating: Vec<_> = migrating.map(|thread| (thread.number, searched_positions(thread))).collect();
    if version.is_before(SAFE_MIGRATIONS) {
        return old_logs::recall(run, migrating, version, spilled);
    }
    for (number, searched) in migrating {
        let find = |position: i32| {
            let node_ref = NodeRunRef::new(number, position);
            run.nodes.get(&node_ref).map(|record| &**record).or_else(|| spilled(&run.node_key(node_ref)))
        };
        let visited = visited_steps(run, number, searched.clone(), find);
        // A position before the searched range may be outdated if the list is partial: the step may have been executed
        // again in a NodeRun that was never read.
        let steps = visited.positions.clone().into_iter();
        let steps = steps.filter(|(_, position)| !visited.is_partial || searched.contains(position));
        let wanted = steps.filter(|(name, _)| needs_output(run, number, name, version));
        let mut masked = Vec::new();
        let outputs = wanted.filter_map(|(name, position)| {
            let record = find(position)?;
            if record.node_run.as_ref()?.status() != LhStatus::Completed {
                return None;
            }
            if version.is_at_least(DERIVED_MASKS) && masking::has_masked_output(run, record, definitions) {
                masked.push(name.clone());
            }
            Some((name, output_of(run, record)?))
        });
        let mut outputs: BTreeMap<_, _> = outputs.collect();
        if let Some(state) = run.threads.get_mut(&number) {
            outputs.append(&mut state.outputs);
            state.outputs = outputs;
            masked.retain(|name| !state.masked_outputs.contains(name));
            state.masked_outputs.append(&mut masked);
        }
        if let Some(state) = &mut run.migration {
            state.set_visited(number, visited, run.history.arrivals);
        }
    }
}

/// Returns the latest position of each step that a thread has executed. It combines the steps that are already
/// recorded, as from an earlier migration, with the `searched` NodeRuns of the thread's present version.
fn visited_steps<'a>(
    run: &Run,
    number: i32,
    searched: RangeInclusive<i32>,
    find: impl Fn(i32) -> Option<&'a NodeRecord>,
) -> VisitedSteps {
    let Some(state) = &run.migration else { return VisitedSteps::default() };
    let first = state.first_position(number);
    let brought = state.visited.get(&number).cloned();
    let mut visited = brought.unwrap_or(VisitedSteps { is_partial: first > 0, ..Default::default() });
    visited.is_partial |= *searched.start() > first;
    for position in searched.filter(|position| *position >= first) {
        let node_run = find(position).and_then(|record| record.node_run.as_ref());
        visited.positions.extend(node_run.map(|node_run| (node_run.node_name.clone(), position)));
    }
    visited
}

/// Adds a new NodeRun to the visited steps of its thread, if the thread still waits to migrate.
pub(crate) fn record_visit(run: &mut Run, node_ref: NodeRunRef, version: MachineVersion) {
    if plan_entry(run, node_ref.thread).is_none() || version.is_before(SAFE_MIGRATIONS) {
        return;
    }
    let name = run.node_run(node_ref).map(|node_run| node_run.node_name.clone());
    let Some((state, name)) = run.migration.as_mut().zip(name) else { return };
    let known = state.visited.remove(&node_ref.thread);
    let mut visited = known.unwrap_or(VisitedSteps { is_partial: node_ref.position > 0, ..Default::default() });
    visited.positions.insert(name, node_ref.position);
    state.set_visited(node_ref.thread, visited, run.history.arrivals);
}

/// Returns whether a ThreadRun may need the output of this node after its migration, under the same name or under the
/// name that the plan gives the node.
pub(crate) fn needs_output(run: &Run, number: i32, node_name: &str, version: MachineVersion) -> bool {
    let Some((migration, entry)) = plan_entry(run, number) else { return false };
    let Some(new) = migration.destination.threads.get(&entry.new_thread_name) else { return false };
    let target = entry.node_migrations.get(node_name).filter(|_| version.is_at_least(SAFE_MIGRATIONS));
    new.referenced_outputs.contains(node_name)
        || target.is_some_and(|target| new.referenced_outputs.contains(&target.new_node_name))
}

/// Returns whether a thread has the result of a node of its present version: an output, or the threads that the node
/// has started.
pub(super) fn has_result(run: &Run, number: i32, node_name: &str) -> bool {
    run.threads.get(&number).is_some_and(|state| state.outputs.contains_key(node_name))
        || handle(run, number, node_name).is_some_and(|value| value.value.is_some())
}

/// Returns the value of a node's *handle*: the variable in which the SDKs keep the threads that the node has started.
/// The variable is named after the node, so its value must follow when the node is renamed.
fn handle<'a>(run: &'a Run, number: i32, node_name: &str) -> Option<&'a pb::VariableValue> {
    run.variables.get(&VariableRef::new(number, node_name))?.value.as_ref()
}

/// The past of a thread under the node names of its new version.
#[derive(Default)]
pub(super) struct RenamedResults {
    pub(super) visited: VisitedSteps,
    pub(super) outputs: BTreeMap<String, pb::VariableValue>,
    pub(super) masked_outputs: Vec<String>,
    /// Variables that the new version declares as masked.
    pub(super) masked_variables: Vec<String>,
    /// Values of the variables that are named after nodes.
    pub(super) handles: BTreeMap<String, pb::VariableValue>,
}

/// Translates the visited steps, outputs and handles of a thread to the node names of its new version. Steps without a
/// counterpart are left out. If several old nodes lead to one new node, the one that was executed last counts.
pub(super) fn rename(run: &Run, number: i32, pairs: &StepPairs<'_>) -> RenamedResults {
    let before = run.migration.as_ref().and_then(|state| state.visited.get(&number));
    let position = |old: &str| before?.positions.get(old).copied();
    let visited = VisitedSteps { is_partial: before.is_none_or(|it| it.is_partial), ..Default::default() };
    let mut renamed = RenamedResults { visited, ..Default::default() };
    let declared = pairs.new.spec.variable_defs.iter().filter_map(|it| it.var_def.as_ref());
    let masked = declared.filter(|variable| crate::value::types::var_def_type(variable).masked);
    renamed.masked_variables = masked.map(|variable| variable.name.clone()).collect();
    let Some(state) = run.threads.get(&number) else { return renamed };
    for (new, node) in &pairs.new.spec.nodes {
        if matches!(node.node, Some(Node::Entrypoint(_) | Node::Nop(_) | Node::Exit(_))) {
            continue;
        }
        let source = pairs.result_sources(new).into_iter().max_by_key(|old| position(old));
        renamed.visited.positions.extend(source.and_then(position).map(|position| (new.clone(), position)));
        if source.is_some_and(|old| state.masked_outputs.iter().any(|name| name == old)) {
            renamed.masked_outputs.push(new.clone());
        }
        if pairs.new.compiled.referenced_outputs.contains(new) {
            let output = source.and_then(|old| state.outputs.get(old));
            renamed.outputs.extend(output.map(|output| (new.clone(), output.clone())));
        }
        if matches!(node.node, Some(Node::StartThread(_) | Node::StartMultipleThreads(_))) {
            let value = source.and_then(|old| handle(run, number, old));
            renamed.handles.insert(new.clone(), value.cloned().unwrap_or_default());
        }
    }
    renamed
}

/// Returns the output of a finished NodeRun.
pub(crate) fn output_of(run: &Run, record: &NodeRecord) -> Option<pb::VariableValue> {
    match record.node_run.as_ref()?.node_type.as_ref()? {
        NodeType::ExternalEvent(waiting) => external_event::claimed_content(run, waiting).cloned(),
        NodeType::UserTask(_) => record.user_task_state.as_ref()?.output.clone(),
        NodeType::Task(_) => match record.task_run.as_ref()?.attempts.last()?.result.as_ref()? {
            task_attempt::Result::Output(output) => Some(output.clone()),
            _ => None,
        },
        NodeType::WaitForChildWf(wait) => history::child_result(run, wait.child_wf_run_id.as_ref()?)?.output.clone(),
        NodeType::WaitForThreads(wait) if run.spec.has_python_rules => {
            node::wait_for_threads::output(run, &wait.threads).ok()
        }
        started => node::output_of_start(started),
    }
}
