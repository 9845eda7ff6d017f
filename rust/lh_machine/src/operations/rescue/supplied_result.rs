//! Lets a rescue supply the result of a failed task, so that no worker executes it again (03/E-2230, E-5331).
//!
//! The step begins again as for a retry, but its TaskRun has succeeded as soon as it exists. So the history has the
//! failure and the result, and masks, shortcuts and reruns treat the result like any other.

use prost::Message;

use super::{origin, resumable_rescue};
use crate::{
    MachineVersion, Rejection, RejectionCode, admin,
    extensions::COMPUTING_TASK,
    internal::SuppliedResult,
    pb::{self, node::Node, task_node::TaskToExecute},
    run::{
        NodeRunRef, Run,
        activation::{activations_mut, branch},
    },
    schema::entrances,
    state::{Context, Definitions},
    value,
    version::SUPPLIED_THREAD_RESULTS,
};

/// Identifies the task for which a result can be supplied, as a `SuppliedResult` without a value. In a run with
/// activations, that is the first cause of the run's failure. In any other run, it is the task that has failed
/// `thread`.
pub fn failed_task(run: &Run, thread: i32, version: MachineVersion) -> Option<SuppliedResult> {
    if resumable_rescue::applies(run) {
        let outcome = resumable_rescue::first_cause(run)?.outcome.as_ref()?;
        let node = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &outcome.node_name)?;
        let task_def = task_def_of(node)?;
        return Some(SuppliedResult { branch: outcome.branch, operation: outcome.operation, task_def, value: None });
    }
    let failed = run.thread(thread).filter(|_| version.is_at_least(SUPPLIED_THREAD_RESULTS))?;
    let node = match origin(run, thread) {
        Some(origin) => run.spec_of(thread).node(&failed.thread_spec_name, &origin.node_name)?,
        None => run.node_of(NodeRunRef::current(failed))?,
    };
    // A computing task only evaluates code of the workflow, so it has no outside work to supply a result for.
    let task_def = task_def_of(node).filter(|name| !name.ends_with(COMPUTING_TASK))?;
    (failed.status() == pb::LhStatus::Error).then(|| SuppliedResult { task_def, ..Default::default() })
}

fn task_def_of(node: &pb::Node) -> Option<String> {
    match node.node.as_ref()? {
        Node::Task(pb::TaskNode { task_to_execute: Some(TaskToExecute::TaskDefId(id)), .. }) => Some(id.name.clone()),
        _ => None,
    }
}

/// Checks the result in a request like the report of a worker.
///
/// # Errors
/// No task has failed the run, or the value does not fit its TaskDef.
pub fn accept(
    run: &Run,
    request: &pb::RescueThreadRunRequest,
    definitions: &Definitions,
    version: MachineVersion,
) -> Result<SuppliedResult, Rejection> {
    let refused = |message: String| Rejection::new(RejectionCode::FailedPrecondition, message);
    let no_task = "A result can be supplied only for a task that has failed its run.";
    let failed = failed_task(run, request.thread_run_number, version).ok_or_else(|| refused(no_task.to_owned()))?;
    let name = failed.task_def.as_str();
    let task_def = definitions.task_def(&run.tenant, name);
    let task_def = task_def.ok_or_else(|| refused(format!("The TaskDef {name} has been deleted.")))?;
    let supplied = admin::SuppliedResult::decode(&request.supplied_result[..]);
    let given = supplied.map_err(|error| Rejection::invalid(error.to_string()))?.value.unwrap_or_default();
    value::check_named("The result", &given).map_err(Rejection::invalid)?;
    let return_type = task_def.return_type.as_ref();
    let struct_defs = definitions.of(&run.tenant);
    let accepted = entrances::supplied_result(run, name, given, (return_type, &struct_defs), definitions, version)
        .and_then(|checked| value::ingress::task_output(return_type, checked, &struct_defs))
        .map_err(|reason| Rejection::invalid(format!("The result does not fit the task {name}: {reason}")))?;
    Ok(SuppliedResult { value: Some(accepted), ..failed })
}

/// Keeps the result of a rescue until its task begins again, which a migration may delay.
pub fn keep(run: &mut Run, supplied: Option<SuppliedResult>) {
    activations_mut(run).supplied_result = supplied;
}

/// Returns the supplied result for a task that begins, if there is one. Only the next task of the rescued branch can
/// get it, and the result is dropped if that task has another TaskDef.
pub fn take(
    run: &mut Run,
    node_ref: NodeRunRef,
    task_def: &str,
    context: &mut Context<'_>,
) -> Option<pb::VariableValue> {
    // A run without activations restarts its task within the rescue's command, so the context carries the result.
    if let Some(supplied) = context.supplied_result.take() {
        return supplied.value.filter(|_| supplied.task_def == task_def);
    }
    let waiting_branch = run.history.activations.as_deref()?.supplied_result.as_ref()?.branch;
    let is_activation = run.nodes.get(&node_ref)?.activation.is_some();
    if is_activation || branch(run, node_ref.thread)?.id != waiting_branch {
        return None;
    }
    let supplied = activations_mut(run).supplied_result.take()?;
    supplied.value.filter(|_| supplied.task_def == task_def)
}
