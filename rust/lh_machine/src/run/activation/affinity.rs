//! Finds the worker that has the state of a run in its memory, so that the run can stay there (04/E-2001, E-4900).
//!
//! That worker, the *holder*, has executed the activation that wrote the run's present state.

use super::node_ref_of;
use crate::{
    State, key, pb,
    run::{NodeRunRef, Run, TaskRunRef},
};

/// An activation that waits for a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueuedActivation<'a> {
    /// Sequence number of its entry in the queue.
    pub sequence: u64,
    /// Time at which it was queued, in ms since the epoch.
    pub scheduled_ms: i64,
    /// Id of the worker that has written the state of its run; `None` before the first activation.
    pub holder: Option<&'a str>,
}

/// Returns the oldest entries of a queue, up to the first entry that is not the activation of a run in memory.
pub fn queued_activations<'a>(
    state: &'a State,
    tenant: &'a str,
    queue: &'a str,
) -> impl Iterator<Item = QueuedActivation<'a>> {
    state.queues.oldest_first(tenant, queue).map_while(move |(sequence, entry)| {
        let run = state.run(&key::run(tenant, entry.wf_run_id.as_ref()?))?;
        let current = node_ref_of(run.history.activations.as_deref()?.current?);
        let is_activation = current == NodeRunRef::new(entry.thread_run_number, entry.position);
        is_activation.then(|| QueuedActivation { sequence, scheduled_ms: entry.scheduled_ms, holder: holder(run) })
    })
}

/// Returns the id of the worker that has written the present state.
pub fn holder(run: &Run) -> Option<&str> {
    let state = run.history.activations.as_deref()?.state.as_ref()?;
    worker_of(run, node_ref_of(state.activation?))
}

/// Returns the id of the worker that will have written the state after the report of a task.
pub fn holder_after<'a>(run: &'a Run, reported: TaskRunRef, report: &pb::ReportTaskRun) -> Option<&'a str> {
    let current = run.history.activations.as_deref()?.current;
    // The report writes a state if it brings an early activation, or if the reported task is itself the activation.
    let has_activation = !report.early_activation.is_empty() || current.map(node_ref_of) == Some(reported.node_run);
    if has_activation { worker_of(run, reported.node_run) } else { holder(run) }
}

fn worker_of(run: &Run, node_ref: NodeRunRef) -> Option<&str> {
    let attempt = run.nodes.get(&node_ref)?.task_run.as_ref()?.attempts.last()?;
    Some(&attempt.task_worker_id)
}
