//! Combines a node of the WfSpec with the arguments that an activation has chosen for it (03/E-1103).
//!
//! A *step* is an activation's instruction that a branch enters a node, and it carries these arguments. The WfSpec
//! alone decides what a node refers to: its TaskDef, event, form or child workflow.

use prost::Message;

use crate::{
    MachineVersion,
    admin::{BranchStep, UserTaskPrefill},
    calls,
    extensions::RAISE,
    node::old_logs,
    pb::{self, node::Node, ut_action_trigger::Action, variable_assignment::Source, variable_value::Value},
    run::{NodeRunRef, Run},
    spec::CompiledWfSpec,
    value,
    version::ATTEMPT_OPTIONS,
};

/// Returns the node of a NodeRun with the arguments of its step; `None` if it has no step with arguments.
pub fn chosen_node(run: &Run, node_ref: NodeRunRef) -> Option<Node> {
    let step = run.nodes.get(&node_ref)?.step.as_deref()?;
    combine(run.node_of(node_ref)?, &step.arguments)
}

/// Returns the results with which the step of a NodeRun fills in its user task (03/E-1270).
pub fn prefill(run: &Run, node_ref: NodeRunRef) -> UserTaskPrefill {
    let step = run.nodes.get(&node_ref).and_then(|record| record.step.as_deref());
    step.and_then(|step| UserTaskPrefill::decode(step.arguments.as_slice()).ok()).unwrap_or_default()
}

/// Drops the inputs of a task from the step of its NodeRun once the TaskRun has them, so that they are stored only
/// once.
pub(super) fn drop_inputs(run: &mut Run, node_ref: NodeRunRef, version: MachineVersion) {
    let Some(record) = run.nodes.get_mut(&node_ref).filter(|record| record.task_run.is_some()) else { return };
    let Some(step) = record.step.as_deref_mut() else { return };
    if let Ok(pb::Node { node: Some(Node::Task(task)), .. }) = pb::Node::decode(step.arguments.as_slice()) {
        let exponential_backoff = task.exponential_backoff.map(|policy| old_logs::known_policy(policy, version));
        let attempt_options = if version.is_before(ATTEMPT_OPTIONS) { Vec::new() } else { task.attempt_options };
        let options = pb::TaskNode { variables: Vec::new(), exponential_backoff, attempt_options, ..task };
        step.arguments = encode(Node::Task(options));
    }
    if let Some(step) = super::branch_mut(run, node_ref.thread).and_then(|branch| branch.step.as_mut()) {
        step.arguments = Vec::new();
    }
}

/// Removes from the retry of a task the options that only repeat those of the WfSpec. After a migration, the options of
/// the new version then apply.
pub(crate) fn drop_declared_options(retry: &mut BranchStep, spec: &CompiledWfSpec) {
    let declared = spec.node(&spec.wf_spec.entrypoint_thread_name, &retry.node_name);
    let Some(Node::Task(declared)) = declared.and_then(|node| node.node.as_ref()) else { return };
    let Ok(pb::Node { node: Some(Node::Task(mut task)), .. }) = pb::Node::decode(retry.arguments.as_slice()) else {
        return;
    };
    unset_declared_options(&mut task, declared);
    retry.arguments = encode(Node::Task(task));
}

/// Unsets each option of a task that has the same value as in the `declared` node of the WfSpec. An unset timeout is 0.
/// Unset `retries` are -1, because 0 is a valid number of retries.
pub(crate) fn unset_declared_options(task: &mut pb::TaskNode, declared: &pb::TaskNode) {
    if task.timeout_seconds == declared.timeout_seconds {
        task.timeout_seconds = 0;
    }
    if task.retries == declared.retries {
        task.retries = -1;
    }
    task.exponential_backoff.take_if(|policy| Some(*policy) == declared.exponential_backoff);
}

/// Returns the `declared` node of the WfSpec with the arguments of a step, or `None` unless the arguments are a
/// serialized node of the same kind. A task keeps the declared value of each option that the arguments leave unset. An
/// unset timeout is 0, and unset `retries` are -1.
pub(super) fn combine(declared: &pb::Node, arguments: &[u8]) -> Option<Node> {
    let given = pb::Node::decode(arguments).ok()?.node?;
    Some(match (declared.node.as_ref()?, given) {
        (Node::Task(node), Node::Task(given)) => Node::Task(pb::TaskNode {
            task_to_execute: node.task_to_execute.clone(),
            timeout_seconds: if given.timeout_seconds > 0 { given.timeout_seconds } else { node.timeout_seconds },
            retries: if given.retries >= 0 { given.retries } else { node.retries },
            exponential_backoff: given.exponential_backoff.or(node.exponential_backoff),
            variables: given.variables,
            attempt_options: given.attempt_options,
        }),
        (Node::ExternalEvent(node), Node::ExternalEvent(given)) => {
            Node::ExternalEvent(pb::ExternalEventNode { correlation_key: given.correlation_key, ..node.clone() })
        }
        (Node::ThrowEvent(node), Node::ThrowEvent(given)) => {
            Node::ThrowEvent(pb::ThrowEventNode { content: given.content, ..node.clone() })
        }
        (Node::UserTask(node), Node::UserTask(mut given)) => {
            // A step may schedule only reassignments, since other actions could name a TaskDef that the WfSpec lacks.
            given.actions.retain(|trigger| matches!(trigger.action, Some(Action::Reassign(_))));
            let pb::UserTaskNode { user_id, user_group, notes, actions, .. } = given;
            Node::UserTask(pb::UserTaskNode { user_id, user_group, notes, actions, ..node.clone() })
        }
        (Node::RunChildWf(node), Node::RunChildWf(pb::RunChildWfNode { inputs, child_id, .. })) => {
            Node::RunChildWf(pb::RunChildWfNode { inputs, child_id, ..node.clone() })
        }
        (Node::Sleep(_), given @ Node::Sleep(_))
        | (Node::Exit(_), given @ Node::Exit(_))
        | (Node::WaitForChildWf(_), given @ Node::WaitForChildWf(_)) => given,
        _ => return None,
    })
}

/// Returns the arguments of a step for a node.
pub(super) fn encode(node: Node) -> Vec<u8> {
    pb::Node { node: Some(node), ..Default::default() }.encode_to_vec()
}

/// Returns the arguments with which the node `@raise` fails the run. `failure` is a JSON object with the name and the
/// message of the failure (03/E-1001).
pub(crate) fn raising(failure: pb::VariableValue, is_masked: bool) -> Vec<u8> {
    let content = Some(literal(failure, is_masked));
    let raised = pb::FailureDef { failure_name: RAISE.to_owned(), content, ..Default::default() };
    encode(Node::Exit(pb::ExitNode { result: Some(pb::exit_node::Result::FailureDef(raised)) }))
}

/// Returns an assignment that evaluates to this value, and masks it if `is_masked` is set.
pub(super) fn literal(value: pb::VariableValue, is_masked: bool) -> pb::VariableAssignment {
    let plain = assignment(Source::LiteralValue(value));
    if is_masked { call(b"masked", plain) } else { plain }
}

fn assignment(source: Source) -> pb::VariableAssignment {
    pb::VariableAssignment { source: Some(source), ..Default::default() }
}

/// Returns an assignment that calls a built-in function. The contract has no calls, so a call is encoded as a format
/// string whose format is the name of the function as BYTES.
fn call(function: &[u8], argument: pb::VariableAssignment) -> pb::VariableAssignment {
    let name = assignment(Source::LiteralValue(value::of(Value::Bytes(function.to_vec()))));
    let call = pb::variable_assignment::FormatString { format: Some(Box::new(name)), args: vec![argument] };
    assignment(Source::FormatString(Box::new(call)))
}

/// Returns the assignment that gives a TaskRun one of its inputs again.
fn repeated(input: &pb::VarNameAndVal) -> pb::VariableAssignment {
    let given = literal(input.value.clone().unwrap_or_default(), input.masked);
    if input.var_name == calls::BINDING_INPUT { call(calls::BINDING_FUNCTION, given) } else { given }
}

/// Returns a node that creates a TaskRun with the same inputs as `task_run`. The exceptions are the inputs whose
/// indexes are in `evaluated`, which are evaluated again from their assignments in `declared`.
pub fn with_inputs(declared: &pb::TaskNode, task_run: &pb::TaskRun, evaluated: &[u32]) -> pb::TaskNode {
    let inputs = task_run.input_variables.iter().zip(0..).map(|(input, index)| {
        let assignment = declared.variables.get(index as usize).filter(|_| evaluated.contains(&index));
        assignment.cloned().unwrap_or_else(|| repeated(input))
    });
    // The TaskRun has no input for the usual argument binding, but a correction may change the binding.
    let next_index = task_run.input_variables.len() as u32;
    let binding = calls::split(&declared.variables).1.filter(|_| evaluated.contains(&next_index));
    pb::TaskNode { variables: inputs.chain(binding.cloned()).collect(), ..declared.clone() }
}
