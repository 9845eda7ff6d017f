//! Moves a thread from a finished node to the next node (03/E-320..322, 01/MUT-1).
//!
//! The conditions of the edges are evaluated in their order. The mutations of the chosen edge are all evaluated before
//! any variable is written, so an error in one mutation changes nothing. The *sink* of an edge is the node to which it
//! leads.

use std::collections::BTreeMap;

use super::{
    NodeRunRef, Run, VariableRef,
    activation::shortcuts,
    advance,
    encoding::archived_parts,
    failure,
    history::{self, VariableWriter},
    scope::{ComputedValue, RunScope, VariableLocation, masking},
};
use crate::{
    key,
    node::external_event,
    operations::migrate,
    pb,
    state::{Context, RECORD_BYTES_MAX},
    value::{self, Scope, VarSubError},
    version::{DERIVED_MASKS, LARGE_VALUES, SAFE_MIGRATIONS},
};

/// Takes the first edge whose condition holds, applies its mutations and activates its sink. If a condition or a
/// mutation cannot be evaluated, or no condition holds, the NodeRun fails with `VAR_SUB_ERROR` and no variable changes.
pub fn take_edge(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) {
    match choose(run, node_ref, context) {
        Ok((sink, written)) => {
            write_all(run, node_ref, written, context);
            let sink = pass_nop_nodes(run, node_ref, sink, context);
            advance::activate(run, node_ref.thread, &sink, context);
        }
        Err(error) => failure::fail_node(run, node_ref, failure::value_failure("VAR_SUB_ERROR", error), context),
    }
}

/// Takes a shortcut after an awaited node that has not failed (03/E-1105). Returns whether the thread has moved.
pub(crate) fn take_shortcut(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> bool {
    shortcuts::take(run, node_ref, None, context) == shortcuts::Shortcut::Taken
}

/// Chooses a shortcut from a node of thread 0 without changing anything. Returns the sink and the writes of the first
/// edge whose condition holds, as if the variables had the `given` values.
///
/// Returns `None` if no condition holds, if something cannot be evaluated, or if a value would lose its *type notes*,
/// which record its Python type (03/E-2203). A worker must then execute the code instead.
pub(super) fn choose_shortcut(
    run: &Run,
    name: &str,
    given: VariableWrites,
    context: &Context<'_>,
) -> Option<(String, VariableWrites)> {
    let node = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, name)?;
    let source = EdgeSource { thread: 0, name, node, node_ref: None, mutates: true, given };
    context.work.lost_notes.set(None);
    let chosen = choose_from(run, &source, context).ok();
    // A standalone workflow may have no worker to fall back on. It may lose optional notes, which only its external
    // tasks would have got.
    let tolerated = run.spec.is_standalone.then_some(value::type_notes::NotesKind::Optional);
    chosen.filter(|_| context.work.lost_notes.get() <= tolerated)
}

/// Applies the mutations of an edge that leaves a NodeRun.
pub(super) fn write_all(run: &mut Run, left: NodeRunRef, written: VariableWrites, context: &mut Context<'_>) {
    for (variable, value) in written {
        write(run, VariableWriter::Edge(left), variable, value, context);
    }
}

/// Follows the edges of NOP nodes without creating NodeRuns for them, in threads that were compiled from Python and in
/// computations that take several commands (03/E-307, E-1004). Their writes are recorded at the NodeRun that the thread
/// has `left`.
///
/// Returns the next node to enter. That is a NOP only if its edges fail, if the thread migrates there, or if the
/// command has used up its slice.
fn pass_nop_nodes(run: &mut Run, left: NodeRunRef, mut name: String, context: &mut Context<'_>) -> String {
    if run.history.computation.is_none() && !run.has_python_rules(left.thread, context.machine_version) {
        return name;
    }
    let spec = run.spec_of(left.thread).clone();
    let Some(thread) = run.thread(left.thread).and_then(|thread| spec.thread(&thread.thread_spec_name)) else {
        return name;
    };
    let limit = context.work.limit();
    while let Some(node) = thread.nodes.get(&name).filter(|node| matches!(node.node, Some(pb::node::Node::Nop(_)))) {
        if migrate::is_planned_at(run, left.thread, &name) || !context.work.record_node(limit) {
            break;
        }
        let given = VariableWrites::new();
        let source = EdgeSource { thread: left.thread, name: &name, node, node_ref: None, mutates: true, given };
        let Ok((sink, written)) = choose_from(run, &source, context) else { break };
        write_all(run, left, written, context);
        name = sink;
    }
    name
}

/// Returns the sink of the first edge of a node whose condition holds, without mutations (03/E-1003).
///
/// # Errors
/// As [`sink`].
pub fn sink_of_node(run: &Run, thread: i32, name: &str, context: &Context<'_>) -> Result<String, VarSubError> {
    let node = run.thread(thread).and_then(|it| run.spec_of(thread).node(&it.thread_spec_name, name));
    let node = node.ok_or_else(|| VarSubError::new(format!("Node {name} is gone from the WfSpec.")))?;
    let source = EdgeSource { thread, name, node, node_ref: None, mutates: false, given: VariableWrites::new() };
    choose_from(run, &source, context).map(|(sink, _)| sink)
}

/// Returns the sink of the first edge whose condition holds (03/E-732). The mutations of a
/// NodeRun that failed are not evaluated.
///
/// # Errors
/// A condition cannot be evaluated, or no condition holds.
pub fn sink(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> Result<String, VarSubError> {
    choose(run, node_ref, context).map(|(sink, _)| sink)
}

pub(super) type VariableWrites = BTreeMap<VariableLocation, ComputedValue>;

/// A node that a thread leaves.
struct EdgeSource<'a> {
    thread: i32,
    name: &'a str,
    node: &'a pb::Node,
    /// Its NodeRun, if it has one.
    node_ref: Option<NodeRunRef>,
    /// Whether the mutations of the edge are evaluated.
    mutates: bool,
    /// Values that its conditions and mutations see in place of the stored variables.
    given: VariableWrites,
}

/// Sets a variable of this run or, if it is inherited, of an ancestor, which is then advanced (03/E-805).
pub(crate) fn write(
    run: &mut Run,
    mut writer: VariableWriter,
    VariableLocation { depth, thread, name }: VariableLocation,
    value: impl Into<ComputedValue>,
    context: &mut Context<'_>,
) {
    let ComputedValue { value, is_masked } = value.into();
    let (mut owner, now_ms) = (run, context.now_ms);
    if depth > 0 {
        writer = VariableWriter::Other;
        let mut id = owner.id();
        for _ in 1..depth {
            id = id.parent_wf_run_id.map(|parent| *parent).unwrap_or_default();
        }
        let tenant = owner.tenant.clone();
        match context.related_runs.parent_mut(&tenant, &id) {
            Some(above) => owner = above,
            None => return,
        }
    }
    // Child runs can inherit the variables of thread 0 that are not private, and may be waiting for this write.
    let is_seen_below = thread == 0 && owner.spec.access_level(&name) != Some(pb::WfRunVariableAccessLevel::PrivateVar);
    if depth > 0 || owner.spec.inherits_variables {
        crate::blobs::holders::hold_value(owner, &value, context.machine_version);
    }
    let bytes = prost::Message::encoded_len(&value);
    owner.add_grown_bytes(bytes);
    archived_parts::restore_thread(owner, thread);
    let variable_ref = VariableRef::new(thread, name);
    if let Some(variable) = owner.variables.get_mut(&variable_ref) {
        variable.masked |= is_masked && context.machine_version.is_at_least(DERIVED_MASKS);
        let correction = matches!(writer, VariableWriter::Client(_)).then(|| value.clone());
        context.work.record_write(bytes, variable.value.as_ref() != Some(&value));
        let before = variable.value.replace(value).unwrap_or_default();
        history::record_write(owner, writer, variable_ref, (before, correction), now_ms);
    }
    if is_seen_below {
        let key = owner.key.clone();
        context.related_runs.mark_written(key);
    }
}

fn choose(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> Result<(String, VariableWrites), VarSubError> {
    let spec = run.spec_of(node_ref.thread).clone();
    let Some(node_run) = run.nodes.get(&node_ref).and_then(|record| record.node_run.as_ref()) else {
        return Err(VarSubError::new("The NodeRun is gone."));
    };
    let node = spec
        .node(&node_run.thread_spec_name, &node_run.node_name)
        .ok_or_else(|| VarSubError::new(format!("Node {} is gone from the WfSpec.", node_run.node_name)))?;
    // Mutations are skipped if the NodeRun had any failure, even a handled one (03/E-321).
    let mutates = node_run.failures.is_empty();
    let (name, given) = (&node_run.node_name, VariableWrites::new());
    let source = EdgeSource { thread: node_ref.thread, name, node, node_ref: Some(node_ref), mutates, given };
    choose_from(run, &source, context)
}

fn choose_from(
    run: &Run,
    source: &EdgeSource<'_>,
    context: &Context<'_>,
) -> Result<(String, VariableWrites), VarSubError> {
    let scope = RunScope::of(run, source.thread, context).with_written(&source.given);
    for edge in &source.node.outgoing_edges {
        let named = |error: VarSubError| {
            VarSubError::new(format!(
                "Failed evaluating edge with sink node {}: {}",
                edge.sink_node_name, error.message
            ))
        };
        if !value::condition::edge_holds(edge, &scope).map_err(|error| named(scope.mask_error(error)))? {
            continue;
        }
        let written =
            if source.mutates { mutate(run, source, edge, context).map_err(named)? } else { VariableWrites::new() };
        return Ok((edge.sink_node_name.clone(), written));
    }
    Err(VarSubError::new(format!("No outgoing edges found from node {} whose condition holds.", source.name)))
}

fn mutate(
    run: &Run,
    source: &EdgeSource<'_>,
    edge: &pb::Edge,
    context: &Context<'_>,
) -> Result<VariableWrites, VarSubError> {
    let mut written = source.given.clone();
    let source_output = source.node_ref.and_then(|node_ref| output_of(run, node_ref));
    for mutation in &edge.variable_mutations {
        let scope = RunScope::of(run, source.thread, context).with_written(&written);
        let name = &mutation.lhs_name;
        let operation = mutation.operation().as_str_name();
        let named = |error: VarSubError| {
            VarSubError::new(format!("Mutating variable {name} with operation {operation}: {}", error.message))
        };
        let owner =
            scope.owner(name).ok_or_else(|| named(VarSubError::new(format!("Variable {name} is not in scope."))))?;
        let owning_run = scope.run_above(owner.depth).unwrap_or(run);
        let owner_thread =
            owning_run.thread(owner.thread).map(|thread| thread.thread_spec_name.as_str()).unwrap_or_default();
        let declared = owning_run
            .spec_of(owner.thread)
            .declared(owner_thread, name)
            .or_else(|| {
                // The owner may have migrated to a version that no longer declares the variable.
                let own = run.spec_of(source.thread).declared(owner_thread, name);
                own.filter(|_| owner.depth == 0 && context.machine_version.is_at_least(SAFE_MIGRATIONS))
            })
            .ok_or_else(|| named(VarSubError::new(format!("Variable {name} is not declared."))))?;
        let new = scope.track(|| {
            if matches!(mutation.rhs_value, Some(pb::variable_mutation::RhsValue::NodeOutput(_)))
                && source
                    .node_ref
                    .and_then(|at| run.nodes.get(&at))
                    .is_some_and(|it| masking::has_masked_output(run, it, context.definitions))
            {
                scope.on_masked_read();
            }
            value::mutation::mutate(mutation, source_output, declared, scope.variable(name)?, &scope)
        });
        let new = new.map_err(named)?;
        let bytes = prost::Message::encoded_len(&new.value);
        if bytes > RECORD_BYTES_MAX && context.machine_version.is_before(LARGE_VALUES) {
            let text =
                format!("RESOURCE_EXHAUSTED: the value would have {bytes} bytes, the limit is {RECORD_BYTES_MAX}.");
            return Err(named(VarSubError::new(text)));
        }
        value::check_bytes(bytes).map_err(named)?;
        written.insert(owner, new);
    }
    Ok(written)
}

/// Returns the output of a finished NodeRun, for a mutation whose right-hand side is the deprecated `node_output`
/// (01/MUT-7).
fn output_of(run: &Run, node_ref: NodeRunRef) -> Option<&pb::VariableValue> {
    let record = run.nodes.get(&node_ref)?;
    if let Some(pb::node_run::NodeType::ExternalEvent(waiting)) = &record.node_run.as_ref()?.node_type {
        return external_event::claimed_content(run, waiting);
    }
    if let Some(state) = &record.user_task_state {
        return state.output.as_ref();
    }
    match record.task_run.as_ref()?.attempts.last()?.result.as_ref()? {
        pb::task_attempt::Result::Output(output) => Some(output),
        _ => None,
    }
}

/// Returns the queues that may get a task once the NodeRun is finished. They only help to predict claims.
pub fn next_queues(run: &Run, node_ref: NodeRunRef) -> Vec<(&str, &str)> {
    let Some(node_run) = run.nodes.get(&node_ref).and_then(|record| record.node_run.as_ref()) else {
        return Vec::new();
    };
    let task_defs = run.spec_of(node_ref.thread).feeds(&node_run.thread_spec_name, &node_run.node_name);
    task_defs.iter().map(|task_def| (&*run.tenant, task_def.as_str())).collect()
}

/// Returns the queues that may get a task after an event of this definition, if a NodeRun waits for it.
pub fn queues_after_event<'a>(run: &'a Run, definition: &str) -> Vec<(&'a str, &'a str)> {
    let waits = |thread: &&pb::ThreadRun| {
        let node_run = run.current_node(thread).and_then(|record| record.node_run.as_ref());
        node_run.is_some_and(|node_run| {
            matches!(&node_run.node_type, Some(pb::node_run::NodeType::ExternalEvent(waiting))
                if waiting.external_event_def_id.as_ref().is_some_and(|id| id.name == definition))
        })
    };
    let waiting = run.wf_run.thread_runs.iter().filter(waits);
    waiting.flat_map(|thread| next_queues(run, NodeRunRef::current(thread))).collect()
}

/// Returns the readable name of a NodeRun, for messages.
pub fn describe(run: &Run, node_ref: NodeRunRef) -> String {
    format!("{}/{}/{}", key::path(&run.id()).join("_"), node_ref.thread, node_ref.position)
}
