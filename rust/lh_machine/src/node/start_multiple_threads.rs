//! Executes START_MULTIPLE_THREADS nodes: they start one child thread per element of a list (03/E-441).

use std::collections::BTreeMap;

use super::NodeProgress;
use crate::{
    extensions,
    internal::ThreadGroup,
    pb::{self, node_run::NodeType, variable_value::Value},
    run::{
        NodeRunRef, Run, failure,
        scope::{RunScope, masking},
        start,
    },
    spec::INPUT,
    state::Context,
    value::{self, VarSubError},
};

/// Maximum number of threads that one node starts. Every pass of the run iterates over all of them.
const STARTED_MAX: usize = 10_000;

/// Number of the threads of one node with Python rules that run at the same time, unless the node sets a number.
const AT_ONCE_DEFAULT: i64 = 64;

/// Maximum of that number. Each report of a task costs a pass over these threads.
const AT_ONCE_MAX: i64 = 1_024;

/// Evaluates the inputs of all children before the first one starts, so that an invalid element leaves no children
/// behind.
pub(super) fn arrive(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::StartMultipleThreadsNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let (children, masked) =
        children(run, node_ref, node, context).map_err(|error| failure::value_failure("VAR_SUB_ERROR", error))?;
    let group = group(run, node_ref, node, children.len(), context);
    let kind = (pb::ThreadType::Child, group.map_err(|error| failure::value_failure("VAR_SUB_ERROR", error))?);
    let spec = run.spec_for_children(node_ref.thread, context.machine_version);
    let mut numbers = Vec::with_capacity(children.len());
    for values in children {
        let number =
            start::start_in_group(run, (&spec, &node.thread_spec_name), kind, Some(node_ref.thread), values, context);
        masking::mask_inputs(run, number, &masked, context);
        numbers.push(number);
    }
    if let Some(NodeType::StartMultipleThreads(started)) =
        run.node_run_mut(node_ref).and_then(|it| it.node_type.as_mut())
    {
        started.child_thread_ids = numbers;
    }
    Ok(())
}

/// Returns the group of the threads that a node with Python rules is about to start (03/E-1005). A group is a range of
/// thread numbers, of which only `at_once` threads run at the same time.
fn group(
    run: &Run,
    node_ref: NodeRunRef,
    node: &pb::StartMultipleThreadsNode,
    count: usize,
    context: &Context<'_>,
) -> Result<Option<ThreadGroup>, VarSubError> {
    if !run.has_python_rules(node_ref.thread, context.machine_version) {
        return Ok(None);
    }
    let scope = RunScope::of(run, node_ref.thread, context);
    let given = node.variables.get(extensions::AT_ONCE).map(|it| value::resolve::resolve(it, &scope)).transpose()?;
    let at_once = match given.and_then(|given| given.value) {
        None => AT_ONCE_DEFAULT,
        Some(Value::Int(at_once @ 1..)) => at_once.min(AT_ONCE_MAX),
        Some(_) => return Err(VarSubError::new("The number of threads that run at once must be an INT from 1.")),
    };
    let before = run.wf_run.greatest_threadrun_number;
    Ok(Some(ThreadGroup { first: before + 1, last: before + count as i32, at_once: at_once as u32 }))
}

type Values = BTreeMap<String, pb::VariableValue>;

/// Returns the initial values of each child, and the names of the variables that are computed from masked values.
fn children(
    run: &Run,
    node_ref: NodeRunRef,
    node: &pb::StartMultipleThreadsNode,
    context: &Context<'_>,
) -> Result<(Vec<Values>, Vec<String>), VarSubError> {
    let scope = RunScope::of(run, node_ref.thread, context);
    let iterable = node.iterable.as_ref().ok_or_else(|| VarSubError::new("The node has nothing to iterate over."))?;
    let list = scope.track(|| value::resolve::resolve(iterable, &scope))?;
    let elements = elements(list.value)?;
    if elements.len() > STARTED_MAX {
        return Err(VarSubError::new(format!(
            "There are {} elements; one node can start {STARTED_MAX} threads.",
            elements.len()
        )));
    }
    let name = &node.thread_spec_name;
    let spec = run.spec_for_children(node_ref.thread, context.machine_version);
    let start::ThreadInputs { values: mut inputs, mut masked } =
        start::evaluate_inputs(run, node_ref.thread, (&spec, name), &node.variables, context)?;
    masked.extend(list.is_masked.then(|| INPUT.to_owned()));
    let has_python_rules = run.has_python_rules(node_ref.thread, context.machine_version);
    if has_python_rules {
        inputs.remove(extensions::AT_ONCE);
    }
    let declared = spec.thread(name).into_iter().flat_map(|thread| &thread.variable_defs);
    let names = declared.filter_map(|it| Some(&it.var_def.as_ref()?.name));
    let indexes: Vec<_> = names.filter(|it| has_python_rules && it.starts_with(extensions::INDEX_VARIABLE)).collect();
    let definitions = context.definitions.of(&run.tenant);
    let of_element = |(index, element): (usize, pb::VariableValue)| {
        let mut inputs = inputs.clone();
        if let Some(declared) = spec.declared(name, INPUT) {
            let had_masked_fields = value::mask::has_masked_fields(&element);
            let element = value::json_conversion::convert(element, declared, &scope).map_err(|it| it.at(INPUT))?;
            // The fields lose their masks when a struct becomes JSON, so the whole variable is masked instead.
            if had_masked_fields && !value::mask::has_masked_fields(&element) && !masked.iter().any(|it| it == INPUT) {
                masked.push(INPUT.to_owned());
            }
            inputs.insert(INPUT.to_owned(), element);
        }
        inputs.extend(indexes.iter().map(|name| ((*name).clone(), value::of(Value::Int(index as i64)))));
        start::initial_values(&spec, name, inputs, &definitions).map_err(|rejected| VarSubError::new(rejected.message))
    };
    let children = elements.into_iter().enumerate().map(of_element).collect::<Result<_, _>>()?;
    Ok((children, masked))
}

/// Returns the elements: those of a JSON_ARR typed by their JSON type, those of an Array unchanged.
fn elements(iterable: pb::VariableValue) -> Result<Vec<pb::VariableValue>, VarSubError> {
    match iterable.value {
        Some(Value::Array(array)) => Ok(array.items),
        Some(Value::JsonArr(_)) => match value::json::of_json_value(&iterable)? {
            Some(serde_json::Value::Array(items)) => items.iter().map(value::json::to_value).collect(),
            _ => Err(VarSubError::new("The value to iterate over is NULL.")),
        },
        _ => Err(VarSubError::new("The value to iterate over is neither JSON_ARR nor an Array.")),
    }
}

/// Finishes the node with the list of the children's numbers.
pub(super) fn progress(started: &pb::StartMultipleThreadsRun, context: &Context<'_>) -> NodeProgress {
    NodeProgress::Finished { output: Some(output(started)), end_ms: context.now_ms }
}

/// Returns the numbers of the threads.
pub(super) fn output(started: &pb::StartMultipleThreadsRun) -> pb::VariableValue {
    let numbers: Vec<String> = started.child_thread_ids.iter().map(ToString::to_string).collect();
    value::of(Value::JsonArr(format!("[{}]", numbers.join(","))))
}
