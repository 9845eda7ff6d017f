//! Finds the tasks that a reported activation starts, so that the shard claims them in the same batch (03/E-1860).
//!
//! An *outline* is a protobuf message with only the fields that are needed here, under the tags of the full message.

use prost::Message;

use super::{joins, only_fills_inbox};
use crate::{
    admin::Join,
    extensions::ACTIVATION_NODE,
    next_tasks,
    pb::{self, report_task_run, variable_value::Value},
    run::{Run, TaskRunRef},
};

/// The steps of an `ActivationResult`. Decoding it copies neither rows nor arguments.
#[derive(Message)]
struct ResultOutline {
    #[prost(message, repeated, tag = "3")]
    steps: Vec<StepOutline>,
    #[prost(message, optional, tag = "610")]
    packed: Option<PackedOutline>,
}

/// The result of an `EarlyActivation`.
#[derive(Message)]
struct EarlyOutline {
    #[prost(message, optional, tag = "3")]
    result: Option<ResultOutline>,
    #[prost(message, optional, tag = "5")]
    packed_result: Option<PackedOutline>,
}

/// The nodes of a `PackedResult`.
#[derive(Message)]
struct PackedOutline {
    #[prost(string, repeated, tag = "3")]
    node_names: Vec<String>,
}

/// The only field of a `BranchStep` that the prediction needs.
#[derive(Message)]
struct StepOutline {
    #[prost(string, tag = "4")]
    node_name: String,
}

/// Returns the node that follows the next result of a join, if any does.
fn next_node(run: &Run, join: &Join) -> Option<String> {
    if let Some(call) = joins::next_queued_call(run).filter(|_| join.operations.len() > 1) {
        return Some(call.node_name.clone());
    }
    // `calls` is in reverse order. Without a listed call, only a worker can continue or end the join.
    match join.calls.last() {
        Some(call) => Some(call.node_name.clone()),
        None => (join.has_more_calls || join.operations.len() == 1).then(|| ACTIVATION_NODE.to_owned()),
    }
}

/// Returns the task queues to which a report will probably add tasks, as pairs of tenant and TaskDef. Returns `None` if
/// the caller should predict them from the edges of the task's node.
pub fn fed_queues<'a>(run: &'a Run, at: TaskRunRef, report: &pb::ReportTaskRun) -> Option<Vec<(&'a str, &'a str)>> {
    let inbox = &run.history.activations.as_deref()?.inbox;
    let ends_joins = !report.early_activation.is_empty() && joins::are_open(run);
    let names = match (run.nodes.get(&at.node_run)?.activation.as_deref(), &report.result) {
        (
            Some(record),
            Some(report_task_run::Result::Output(pb::VariableValue { value: Some(Value::Bytes(bytes)), .. })),
        ) => {
            let ResultOutline { steps, packed } = ResultOutline::decode(bytes.as_slice()).ok()?;
            let packed_names = packed.into_iter().flat_map(|packed| packed.node_names);
            // Outcomes that this activation has not got will cause another activation.
            let next = (inbox.len() > record.outcomes as usize).then(|| ACTIVATION_NODE.to_owned());
            steps.into_iter().map(|step| step.node_name).chain(packed_names).chain(next).collect()
        }
        _ if !ends_joins && at.reminder.is_none() && only_fills_inbox(run, at.node_run) => {
            joins::of_node(run, at.node_run).and_then(|join| next_node(run, join)).into_iter().collect()
        }
        _ => match EarlyOutline::decode(report.early_activation.as_slice()).ok()? {
            EarlyOutline { packed_result: Some(packed), .. } => packed.node_names,
            EarlyOutline { result, .. } => result?.steps.into_iter().map(|step| step.node_name).collect(),
        },
    };
    let nodes = names.iter().filter_map(|name| run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, name));
    Some(nodes.filter_map(next_tasks::task_def).map(|name| (&*run.tenant, name)).collect())
}
