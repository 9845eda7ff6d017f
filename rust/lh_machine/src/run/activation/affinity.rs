//! Finds the worker that has the state of a run in its memory, so that the run can stay there (04/E-2001).

use super::node_ref_of;
use crate::{
    pb,
    run::{NodeRunRef, Run, TaskRunRef},
};

/// Returns the id of the worker that has written the present state.
pub fn holder(run: &Run) -> Option<&str> {
    let state = run.history.activations.as_deref()?.state.as_ref()?;
    worker_of(run, node_ref_of(state.activation?))
}

/// Returns the id of the worker that will have written the state after the report of a task.
pub fn holder_after<'a>(run: &'a Run, reported: TaskRunRef, report: &pb::ReportTaskRun) -> Option<&'a str> {
    let current = run.history.activations.as_deref()?.current;
    let has_activation = !report.early_activation.is_empty() || current.map(node_ref_of) == Some(reported.node_run);
    if has_activation { worker_of(run, reported.node_run) } else { holder(run) }
}

fn worker_of(run: &Run, node_ref: NodeRunRef) -> Option<&str> {
    let attempt = run.nodes.get(&node_ref)?.task_run.as_ref()?.attempts.last()?;
    Some(&attempt.task_worker_id)
}
