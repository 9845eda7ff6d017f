//! Executes START_THREAD nodes: they start a child thread on arrival and finish at once with its number (03/E-440).

use super::NodeProgress;
use crate::{
    pb::{self, node_run::NodeType, variable_value::Value},
    run::{NodeRunRef, Run, failure, scope::masking, start},
    state::Context,
    value::{self, VarSubError},
};

/// Evaluates and checks the inputs, then starts the child.
pub(super) fn arrive(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::StartThreadNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let invalid = |error| failure::value_failure("VAR_SUB_ERROR", error);
    let spec = run.spec_for_children(node_ref.thread, context.machine_version);
    let child = (&*spec, node.thread_spec_name.as_str());
    let inputs = start::evaluate_inputs(run, node_ref.thread, child, &node.variables, context).map_err(invalid)?;
    let definitions = context.definitions.of(&run.tenant);
    let values = start::initial_values(&spec, &node.thread_spec_name, inputs.values, &definitions)
        .map_err(|rejected| invalid(VarSubError::new(rejected.message)))?;
    let kind = pb::ThreadType::Child;
    let number =
        start::start_thread(run, (&spec, &node.thread_spec_name), kind, Some(node_ref.thread), values, context);
    masking::mask_inputs(run, number, &inputs.masked, context);
    if let Some(NodeType::StartThread(started)) = run.node_run_mut(node_ref).and_then(|it| it.node_type.as_mut()) {
        started.child_thread_id = Some(number);
    }
    Ok(())
}

/// Finishes the node with the child's number.
pub(super) fn progress(started: &pb::StartThreadRun, context: &Context<'_>) -> NodeProgress {
    NodeProgress::Finished { output: output(started), end_ms: context.now_ms }
}

/// Returns the number of the thread.
pub(super) fn output(started: &pb::StartThreadRun) -> Option<pb::VariableValue> {
    started.child_thread_id.map(|number| value::of(Value::Int(i64::from(number))))
}
