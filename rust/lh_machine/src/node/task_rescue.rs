//! Tells the TaskRun of a rescue which ones it replaces, so that it keeps their key and checkpoints (04/E-1610).
//!
//! A replaced TaskRun is listed as the id that its next checkpoint would have had.

use crate::{
    internal::{NodeRecord, TaskState},
    pb,
    run::{NodeRunRef, Run, TaskRunRef},
};

/// Returns the TaskRuns that a retry of this node replaces: the first one, and the later ones with checkpoints.
pub(crate) fn replaced_by_retry(record: &NodeRecord) -> Vec<pb::CheckpointId> {
    let Some((task_run, state)) = record.task_run.as_ref().zip(record.task_state.as_ref()) else { return Vec::new() };
    let mut replaced = state.replaced.clone();
    if replaced.is_empty() || task_run.total_checkpoints > 0 {
        let checkpoint_number = task_run.total_checkpoints;
        replaced.push(pb::CheckpointId { task_run: task_run.id.clone(), checkpoint_number });
    }
    replaced
}

/// Records what the task at a node replaces. A rerun has renamed these tasks, and lacks their checkpoints.
pub(crate) fn set_replaced(run: &mut Run, node_ref: NodeRunRef, replaced: Vec<pb::CheckpointId>) {
    if let Some((_, state)) = run.task_mut(TaskRunRef::node(node_ref)) {
        state.replaced = replaced;
    }
}

/// Lets the current task of a thread replace that of a failed node, if it is the same call.
pub(crate) fn replace(run: &mut Run, thread: i32, failed: &NodeRecord) {
    let Some(node_ref) = run.current_node_ref(thread) else { return };
    let Some((new, old)) = run.task(TaskRunRef::node(node_ref)).zip(failed.task_run.as_ref()) else { return };
    if new.task_def_id == old.task_def_id && new.input_variables == old.input_variables {
        set_replaced(run, node_ref, replaced_by_retry(failed));
    }
}

/// Formats the replaced TaskRuns for a worker.
pub(crate) fn replaced_text(state: &TaskState) -> String {
    let text = |it: &pb::CheckpointId| Some(format!("{}:{}", it.task_run.as_ref()?.task_guid, it.checkpoint_number));
    state.replaced.iter().filter_map(text).collect::<Vec<_>>().join(" ")
}
