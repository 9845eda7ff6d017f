//! Executes RUN_CHILD_WF nodes: they start a child WfRun on arrival and finish at once with its id (03/E-480..485).

use std::{collections::BTreeMap, sync::Arc};

use super::NodeProgress;
use crate::{
    MachineVersion, Rejection, check,
    command::run_wf::same_inputs,
    extensions::EXPECTED_RESULT,
    internal, key,
    limits::run_start,
    pb::{self, node_run::NodeType, run_child_wf_node::WfSpec, variable_value::Value},
    run::{
        NodeRunRef, Run, activation,
        call_keys::{self, CallDigest},
        control::retention,
        failure, related_runs,
        scope::{RunScope, masking},
        start,
        waits::early_events::EarlyEvents,
    },
    schema::{entrances, masked_fields::MaskedFields},
    signatures::deployments,
    spec::CompiledWfSpec,
    state::Context,
    trace,
    value::{self, VarSubError},
    version::{AGENT_SCHEMAS, CHILD_ID_LIMIT, DEEPER_TREES, DERIVED_INPUT_MASKS, KEYED_CHILD_JOINS},
};

/// Maximum number of runs that the nodes of one command can start. It ends WfSpecs that start each other without end
/// (03/E-307).
const STARTED_MAX: usize = 10_000;

/// Maximum depth of a tree of runs. Ids are nested messages, and decoders accept 100 levels: a request may use 84 of
/// them, and has up to four around an id.
pub const DEPTH_MAX: usize = 80;

/// Rejects the id of a run that would exceed [`DEPTH_MAX`].
pub fn require_depth(id: &pb::WfRunId, version: MachineVersion) -> Result<(), Rejection> {
    let depth_max = if version.is_before(DEEPER_TREES) { super::old_logs::DEPTH_MAX } else { DEPTH_MAX };
    if key::path(id).len() > depth_max {
        return Err(Rejection::invalid(format!("There can be {depth_max} WfRuns above each other.")));
    }
    Ok(())
}

/// The values with which a node starts a run.
struct CheckedInputs {
    spec: Arc<CompiledWfSpec>,
    values: BTreeMap<String, pb::VariableValue>,
    /// Names of the inputs that are masked in the new run.
    masked: Vec<String>,
    /// The inputs as clients see them in the NodeRun.
    shown: BTreeMap<String, pb::VariableValue>,
}

fn checked_inputs(
    run: &Run,
    thread: i32,
    node: &pb::RunChildWfNode,
    context: &Context<'_>,
) -> Result<CheckedInputs, pb::Failure> {
    let invalid = |error: VarSubError| failure::value_failure("VAR_SUB_ERROR", error);
    let spec = spec(run, thread, node, context)?;
    let entrypoint = spec.wf_spec.entrypoint_thread_name.as_str();
    let mut inputs =
        start::evaluate_inputs(run, thread, (&spec, entrypoint), &node.inputs, context).map_err(invalid)?;
    if let Some(masked) = MaskedFields::of_inputs(&spec, context.definitions, &run.tenant) {
        inputs.values.iter_mut().for_each(|(name, value)| masked.apply(name, value, context.machine_version));
    }
    let shown = shown_inputs(&inputs, &spec, context);
    let version = context.machine_version;
    if let Some((of_parent, own)) = run.spec_of(thread).schemas().zip(spec.schemas()) {
        let classes = of_parent.newly_validated(&spec.id.name, own);
        inputs
            .values
            .values_mut()
            .for_each(|value| crate::value::type_notes::skip_validation(value, &classes, version));
    }
    let values = match inputs.values {
        values if run.spec_of(thread).has_python_rules => entrances::require_bounds(&spec, &values, version)
            .and_then(|()| entrances::with_defaults(&spec, values, context.definitions, &run.tenant, version)),
        values => entrances::inputs(&spec, values, context.definitions, &run.tenant, version),
    };
    let mut values = values
        .map(|values| with_expected_result(values, &spec, run.spec_of(thread), version))
        .and_then(|values| start::initial_values(&spec, entrypoint, values, &context.definitions.of(&run.tenant)))
        .map_err(|rejected| invalid(VarSubError::new(rejected.message)))?;
    entrances::note_own_inputs(run.spec_of(thread), &spec, &mut values, version);
    Ok(CheckedInputs { spec, values, masked: inputs.masked, shown })
}

/// Tells an agent what its parent expects of its result. Its WfSpec cannot describe that result, because each of its
/// runs executes the newest code (11/E-6610).
fn with_expected_result(
    mut values: BTreeMap<String, pb::VariableValue>,
    child: &CompiledWfSpec,
    parent: &CompiledWfSpec,
    version: MachineVersion,
) -> BTreeMap<String, pb::VariableValue> {
    if child.variable_types.contains_key(EXPECTED_RESULT)
        && version.is_at_least(AGENT_SCHEMAS)
        && let Some(text) = crate::schema::child_result_text(&parent.wf_spec, &child.id.name)
    {
        values.insert(EXPECTED_RESULT.to_owned(), value::of(Value::Str(text)));
    }
    values
}

fn record_start(
    run: &mut Run,
    node_ref: NodeRunRef,
    id: &pb::WfRunId,
    wf_spec_id: pb::WfSpecId,
    inputs: &mut CheckedInputs,
) {
    if let Some(NodeType::RunChildWf(started)) = run.node_run_mut(node_ref).and_then(|it| it.node_type.as_mut()) {
        started.child_wf_run_id = Some(id.clone());
        started.wf_spec_id = Some(wf_spec_id);
        started.inputs = std::mem::take(&mut inputs.shown);
    }
}

/// Evaluates all inputs of a node whose run is no child, and returns the command that starts it under this id.
///
/// # Errors
/// The WfSpec does not exist, or does not take the inputs.
pub(crate) fn command(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::RunChildWfNode,
    id: pb::WfRunId,
    context: &Context<'_>,
) -> Result<internal::RunWf, pb::Failure> {
    let mut inputs = checked_inputs(run, node_ref.thread, node, context)?;
    if context.machine_version.is_at_least(AGENT_SCHEMAS) {
        inputs.values.remove(EXPECTED_RESULT); // no run awaits this one
    }
    record_start(run, node_ref, &id, inputs.spec.id.clone(), &mut inputs);
    let request = pb::RunWfRequest {
        wf_spec_name: inputs.spec.id.name.clone(),
        major_version: Some(inputs.spec.id.major_version),
        revision: Some(inputs.spec.id.revision),
        variables: inputs.values,
        id: Some(id.id),
        given_key: given_key(node, context.machine_version).unwrap_or_default(),
        ..Default::default()
    };
    let (request, masked_inputs) = (Some(request), inputs.masked);
    Ok(internal::RunWf { request, is_from_node: true, masked_inputs, ..Default::default() })
}

/// Returns the type note that a worker has given the id in a node.
fn note_of_id(node: &pb::RunChildWfNode) -> Option<serde_json::Value> {
    let pb::variable_assignment::Source::LiteralValue(id) = node.child_id.as_ref()?.source.as_ref()? else {
        return None;
    };
    serde_json::from_slice(crate::value::type_notes::lines(id).next()?).ok()
}

/// Returns whether a node accepts the run of its key whatever the inputs of that run are (03/E-7062).
pub(super) fn joins(node: &pb::RunChildWfNode) -> bool {
    note_of_id(node).is_some_and(|note| note["join"] == true)
}

/// Returns the key from which a worker has derived the id in a node (03/E-6308).
fn given_key(node: &pb::RunChildWfNode, version: crate::MachineVersion) -> Option<String> {
    let note = note_of_id(node)?;
    let key = note["given_key"].as_str().filter(|key| key.len() <= crate::check::name::NAME_BYTES_MAX)?;
    version.is_at_least(crate::version::GIVEN_KEYS).then(|| key.to_owned())
}

/// Evaluates all inputs, then starts the child, which is advanced within the same command.
///
/// In a Python workflow, an id that the node specifies is a *key*. If a child already has that key, the node starts
/// nothing and finishes with the id of that child. In other WfSpecs, an id that is in use fails the node.
pub(super) fn arrive(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::RunChildWfNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let invalid = |error: VarSubError| failure::value_failure("VAR_SUB_ERROR", error);
    let mut inputs = checked_inputs(run, node_ref.thread, node, context)?;
    let id = child_id(run, node_ref, node, context).map_err(invalid)?;
    let is_keyed =
        node.child_id.is_some() && run.spec.is_resumable && context.machine_version.is_at_least(KEYED_CHILD_JOINS);
    let digests = (is_keyed && run.history.has_single_effects).then(|| same_inputs::of_values(&inputs.values));
    if is_keyed && let Some((first_id, first)) = child_with_key(run, &id) {
        let wf_spec_id = require_same_call(first, &id.id, &inputs.spec, digests.as_ref().filter(|_| !joins(node)))?;
        record_start(run, node_ref, &first_id, wf_spec_id, &mut inputs);
        return Ok(());
    }
    if related_runs::child(&run.children, &id.id).is_some() {
        let message = format!("WfRun with id {} already exists!", id.id);
        return Err(failure::technical("CHILD_FAILURE", message));
    }
    let is_too_deep = require_depth(&id, context.machine_version).is_err();
    if is_too_deep && context.machine_version.is_at_least(DEEPER_TREES) {
        failure::report_loop(run, context);
        let message = format!(
            "Runs can be nested {DEPTH_MAX} deep, and this child would be deeper. Use a loop or continue_as_new() \
             instead of a chain of children."
        );
        return Err(failure::technical("INTERNAL_ERROR", message));
    }
    if context.related_runs.started_runs() >= STARTED_MAX || is_too_deep {
        failure::report_loop(run, context);
        let message = "The WfSpec has a tight loop: it started too many WfRuns in one command, or below each other.";
        return Err(failure::technical("INTERNAL_ERROR", message));
    }
    record_start(run, node_ref, &id, inputs.spec.id.clone(), &mut inputs);
    let CheckedInputs { spec, values, masked, .. } = inputs;
    deployments::on_started(run, &id, &spec, context);
    let entrypoint = spec.wf_spec.entrypoint_thread_name.clone();
    let below = related_runs::register_child(run, &id.id);
    if is_keyed && let Some(registered) = run.children.get_mut(&id.id) {
        registered.keyed_wf_spec_id = Some(spec.id.clone());
        registered.keyed_inputs = digests;
    }
    let call = call_digest(&spec.id.name, node.child_id.as_ref().map(|_| &id), &values);
    let mut child = Box::new(start::new_run(&run.tenant, id, spec, context.now_ms));
    let triggering = run.node_run_id(node_ref);
    let trigger = pb::wf_run::ParentTriggerReference { triggering_node_run: Some(triggering), waiting_node_run: None };
    child.wf_run.parent_trigger = Some(trigger);
    start::begin_history(&mut child, call_keys::next_key(run, call, context.machine_version), context);
    child.history.trace = trace::of_child(run, node_ref, context.now_ms);
    child.history.unsampled_trace.clone_from(&run.history.unsampled_trace);
    child.history.starter.clone_from(&run.history.starter);
    child.history.signed_inputs = activation::signed_values_of_step(run, node_ref.thread);
    if let Some(key) = given_key(node, context.machine_version) {
        child.history.given_key = key;
    }
    retention::inherit(&mut child, run, context.machine_version);
    child.adopt(below);
    if let Some(early_events) = EarlyEvents::take_for_child(context, &child.key) {
        early_events.move_to(&mut child);
    }
    let spec = child.spec.clone();
    start::start_thread(&mut child, (&spec, &entrypoint), pb::ThreadType::Entrypoint, None, values, context);
    masking::mask_inputs(&mut child, 0, &masked, context);
    run_start::schedule(&mut child, None, context);
    context.related_runs.start(child);
    Ok(())
}

/// Returns the digest of the start of a run. `chosen_id` is its id unless that was generated.
pub(super) fn call_digest(
    name: &str,
    chosen_id: Option<&pb::WfRunId>,
    values: &BTreeMap<String, pb::VariableValue>,
) -> CallDigest {
    // The slash keeps it apart from the call of a task with the same name.
    let name = format!("{name}/{}", chosen_id.map_or("", |id| &id.id));
    let given = values.iter().filter(|(name, value)| *name != EXPECTED_RESULT && value.value.is_some());
    CallDigest::new(&name, given.map(|(_, value)| value))
}

/// Returns the id and the state of the child that already has the key of `id`. In a rerun, that may be a child of the
/// original run (03/E-5101).
fn child_with_key<'a>(run: &'a Run, id: &pb::WfRunId) -> Option<(pb::WfRunId, &'a internal::ChildRun)> {
    let is_keyed = |child: &&internal::ChildRun| child.keyed_wf_spec_id.is_some();
    if let Some(child) = related_runs::child(&run.children, &id.id) {
        return Some(child).filter(is_keyed).map(|child| (id.clone(), child));
    }
    run.history.ended_children.iter().find_map(|ended| {
        let ended_id = ended.id.as_ref().filter(|ended_id| ended_id.id == id.id)?;
        Some((ended_id.clone(), ended.result.as_ref().filter(is_keyed)?))
    })
}

/// Checks that a call is the one that has started the `first` child with its key. Returns the WfSpec of that child.
fn require_same_call(
    first: &internal::ChildRun,
    key: &str,
    spec: &CompiledWfSpec,
    inputs: Option<&internal::InputDigests>,
) -> Result<pb::WfSpecId, pb::Failure> {
    let wf_spec_id = first.keyed_wf_spec_id.clone().unwrap_or_default();
    let refusal = if wf_spec_id.name == spec.id.name {
        let compared = first.keyed_inputs.as_ref().zip(inputs);
        let difference = compared.and_then(|(first, own)| same_inputs::difference(key, first, own));
        difference.map(|text| format!("{text} Use another key, or pass join=True to with_options."))
    } else {
        Some(format!("The key {key} belongs to a run of {}, not of {}.", wf_spec_id.name, spec.id.name))
    };
    refusal.map_or(Ok(wf_spec_id), |message| Err(failure::technical("CHILD_FAILURE", message)))
}

/// Returns the latest revision of the pinned major version, or, if the name is computed at run time, of the major
/// version that the node specifies; -1 = the latest version (03/E-481).
pub(super) fn spec(
    run: &Run,
    thread: i32,
    node: &pb::RunChildWfNode,
    context: &Context<'_>,
) -> Result<Arc<CompiledWfSpec>, pb::Failure> {
    let invalid = |error: VarSubError| failure::value_failure("VAR_SUB_ERROR", error);
    let name = match &node.wf_spec {
        Some(WfSpec::WfSpecName(name)) => name.clone(),
        Some(WfSpec::WfSpecVar(assignment)) => text(run, thread, assignment, context).map_err(invalid)?,
        None => return Err(invalid(VarSubError::new("The node names no WfSpec."))),
    };
    let major = (node.major_version >= 0).then_some(node.major_version);
    let found = context.definitions.wf_spec(&run.tenant, &name, major, None);
    let spec = found.ok_or_else(|| failure::technical("CHILD_FAILURE", format!("Couldn't find WfSpec {name}")))?;
    match &spec.unsupported_feature {
        Some(what) => {
            let message = format!("WfSpec {name} uses {what}, which this server cannot run yet.");
            Err(failure::technical("CHILD_FAILURE", message))
        }
        None => Ok(spec),
    }
}

/// Returns the inputs of a child run as clients see them in the NodeRun of its parent.
fn shown_inputs(
    inputs: &start::ThreadInputs,
    spec: &CompiledWfSpec,
    context: &Context<'_>,
) -> BTreeMap<String, pb::VariableValue> {
    let shown = inputs.values.iter().map(|(name, value)| {
        let declared = spec.declared(&spec.wf_spec.entrypoint_thread_name, name);
        let is_masked = inputs.masked.contains(name) || declared.is_some_and(|declared| declared.masked);
        let is_hidden = is_masked && context.machine_version.is_at_least(DERIVED_INPUT_MASKS);
        (name.clone(), if is_hidden { value::mask::mask_value() } else { value.clone() })
    });
    shown.collect()
}

/// Returns the id that the node specifies, otherwise a generated one (03/E-482, E-485).
pub(super) fn child_id(
    run: &Run,
    node_ref: NodeRunRef,
    node: &pb::RunChildWfNode,
    context: &Context<'_>,
) -> Result<pb::WfRunId, VarSubError> {
    let id = match &node.child_id {
        Some(assignment) => text(run, node_ref.thread, assignment, context)?,
        None => generate_id(run, node_ref, context),
    };
    if !check::name::is_name(&id) {
        return Err(VarSubError::new(format!("Child WfRun ID must be a valid hostname: '{id}'")));
    }
    if id.len() > check::NAME_BYTES_MAX && context.machine_version.is_at_least(CHILD_ID_LIMIT) {
        let text = format!("Child WfRun ID has {} bytes; it can have {}", id.len(), check::NAME_BYTES_MAX);
        return Err(VarSubError::new(text));
    }
    Ok(pb::WfRunId { id, parent_wf_run_id: Some(Box::new(run.id())) })
}

fn text(
    run: &Run,
    thread: i32,
    assignment: &pb::VariableAssignment,
    context: &Context<'_>,
) -> Result<String, VarSubError> {
    let scope = RunScope::of(run, thread, context);
    let value = value::resolve::resolve(assignment, &scope)?;
    match value::convert::cast(value, pb::VariableType::Str)?.value {
        Some(Value::Str(text)) => Ok(text),
        _ => Err(VarSubError::new("The name is NULL.")),
    }
}

/// Generates an id of 32 hex digits in the form of a UUIDv7: the time, then a digest of the batch's random number and
/// of the position of the node, so that every replica generates the same id and no two ids are equal.
pub(super) fn generate_id(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> String {
    let digest = |start: u64| {
        let text = format!("{}-{:016x}-{}-{}", context.seed, run.id_digest, node_ref.thread, node_ref.position);
        text.bytes().fold(start, |digest, byte| (digest ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3))
    };
    let (first, second) = (digest(0xcbf2_9ce4_8422_2325), digest(0x9e37_79b9_7f4a_7c15));
    let variant = 0x8 | (second >> 62);
    let time = context.now_ms & 0xffff_ffff_ffff;
    format!(
        "{time:012x}7{:03x}{variant:x}{:015x}",
        first & 0xfff,
        (first >> 12) ^ (second & 0x0fff_ffff_ffff_ffff) >> 4
    )
}

/// Finishes the node with the child's id.
pub(super) fn progress(started: &pb::RunChildWfNodeRun, context: &Context<'_>) -> NodeProgress {
    NodeProgress::Finished { output: output(started), end_ms: context.now_ms }
}

/// Returns the id of the child.
pub(super) fn output(started: &pb::RunChildWfNodeRun) -> Option<pb::VariableValue> {
    started.child_wf_run_id.clone().map(|id| value::of(Value::WfRunId(id)))
}
