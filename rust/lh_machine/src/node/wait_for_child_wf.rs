//! Executes WAIT_FOR_CHILD_WF nodes: they wait for a child WfRun and take its output or failure (03/E-490..492).

use super::NodeProgress;
use crate::{
    internal, key,
    pb::{self, LhStatus, node_run::NodeType, variable_value::Value},
    run::{NodeRunRef, Run, failure, history, scope::RunScope},
    state::Context,
    value::{self, VarSubError},
    version::SINGLE_WAITS,
};

/// Evaluates the child's id. The NodeRun stores it, and the child's record refers to the waiting NodeRun.
pub(super) fn arrive(
    run: &mut Run,
    node_ref: NodeRunRef,
    node: &pb::WaitForChildWfNode,
    context: &mut Context<'_>,
) -> Result<(), pb::Failure> {
    let id = child_id(run, node_ref.thread, node, context)
        .map_err(|error| failure::value_failure("VAR_SUB_ERROR", error))?;
    if let Some(child) = child_key(run, &id).and_then(|key| run.children.get_mut(&key)) {
        child.has_single_wait = child.waiting.is_none() && context.machine_version.is_at_least(SINGLE_WAITS);
        child.waiting =
            Some(internal::NodeRunPosition { thread_run_number: node_ref.thread, position: node_ref.position });
    }
    if let Some(NodeType::WaitForChildWf(waiting)) = run.node_run_mut(node_ref).and_then(|it| it.node_type.as_mut()) {
        waiting.child_wf_run_id = Some(id);
    }
    Ok(())
}

fn child_id(
    run: &Run,
    thread: i32,
    node: &pb::WaitForChildWfNode,
    context: &Context<'_>,
) -> Result<pb::WfRunId, VarSubError> {
    let assignment = node.child_wf_run_id.as_ref().ok_or_else(|| VarSubError::new("The node names no child WfRun."))?;
    match value::resolve::resolve(assignment, &RunScope::of(run, thread, context))?.value {
        Some(Value::WfRunId(id)) => Ok(id),
        _ => Err(VarSubError::new("The id of the child WfRun is not WF_RUN_ID.")),
    }
}

/// Returns the key of the child in this run's records; `None` if `id` is not a child of this run.
fn child_key(run: &Run, id: &pb::WfRunId) -> Option<String> {
    (id.parent_wf_run_id.as_deref() == run.wf_run.id.as_ref()).then(|| id.id.clone())
}

/// Checks the status that the child has reported (03/E-491).
pub(super) fn progress(run: &Run, waiting: &pb::WaitForChildWfNodeRun, context: &Context<'_>) -> NodeProgress {
    let Some(id) = &waiting.child_wf_run_id else { return NodeProgress::Waiting };
    let Some(child) = history::child_result(run, id) else {
        let message = format!("Child WfRun {} does not exist below this WfRun.", key::path(id).join("_"));
        return NodeProgress::Failed(failure::technical("CHILD_FAILURE", message));
    };
    match child.status() {
        LhStatus::Completed => NodeProgress::Finished { output: child.output.clone(), end_ms: context.now_ms },
        LhStatus::Error | LhStatus::Exception => {
            let failure = child.failure.clone().unwrap_or_default();
            let message = format!("Child WfRun failed: {}", failure.message);
            if child.status() == LhStatus::Error {
                return NodeProgress::Failed(failure::technical("CHILD_FAILURE", message));
            }
            let (name, content) = (failure.failure_name, failure.content);
            NodeProgress::Failed(pb::Failure { failure_name: name, message, content, ..pb::Failure::default() })
        }
        _ => NodeProgress::Waiting,
    }
}
