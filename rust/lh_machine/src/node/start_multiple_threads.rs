//! Executes START_MULTIPLE_THREADS nodes: they start one child thread per element of a list (03/E-441).

use std::collections::BTreeMap;

use super::NodeProgress;
use crate::{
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
    let kind = pb::ThreadType::Child;
    let spec = run.spec_for_children(node_ref.thread, context.machine_version);
    let mut numbers = Vec::with_capacity(children.len());
    for values in children {
        let number =
            start::start_thread(run, (&spec, &node.thread_spec_name), kind, Some(node_ref.thread), values, context);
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
    let start::ThreadInputs { values: inputs, mut masked } =
        start::evaluate_inputs(run, node_ref.thread, (&spec, name), &node.variables, context)?;
    masked.extend(list.is_masked.then(|| INPUT.to_owned()));
    let takes_input = spec.thread(name).is_some_and(|thread| {
        thread.variable_defs.iter().filter_map(|it| it.var_def.as_ref()).any(|variable| variable.name == INPUT)
    });
    let definitions = context.definitions.of(&run.tenant);
    let of_element = |element: pb::VariableValue| {
        let mut inputs = inputs.clone();
        if takes_input {
            inputs.insert(INPUT.to_owned(), element);
        }
        start::initial_values(&spec, name, inputs, &definitions).map_err(|rejected| VarSubError::new(rejected.message))
    };
    Ok((elements.into_iter().map(of_element).collect::<Result<_, _>>()?, masked))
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
