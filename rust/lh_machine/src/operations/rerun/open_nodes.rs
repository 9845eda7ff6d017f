//! Restores the NodeRuns at which parallel threads were when a run entered a step.
//!
//! The old run only has the final state of these NodeRuns. Work that had begun before the step should not be done
//! twice, so a NodeRun that has a result is *reopened*: it is RUNNING again, and finishes with that result in the
//! rerun's first pass. A NodeRun without a result is *restarted*, and executes its node again.

use crate::{
    internal::{NodeRecord, OperationRecord},
    pb::{
        self, LhStatus, ThreadType,
        node_run::NodeType,
        wait_for_threads_run::{WaitForThread, WaitingThreadStatus},
    },
    run::{failure, waits::events},
};

/// Removes from the copy of a NodeRun what stays with the old run: open reminders, checkpoints, and the task's queue
/// entry and permits.
pub(crate) fn without_open_tasks(mut record: NodeRecord) -> NodeRecord {
    let is_closed = |task_run: &pb::TaskRun| !crate::run::task_run_ref::is_open(task_run.status());
    record.reminders.retain(|reminder| reminder.task_run.as_ref().is_some_and(is_closed));
    record.task_run.iter_mut().for_each(|task_run| task_run.total_checkpoints = 0);
    // The task of a stopped thread stays in the queue of the old run.
    record.task_state.iter_mut().for_each(|state| (state.queue_sequence, state.limits) = (0, None));
    record
}

/// Returns a NodeRun as it was just before its thread left it, so that the rerun uses its result and does not execute
/// it again. Returns `None` if it has no result. The failure of a task counts as a result if it was handled, either at
/// the node or as the failure of its thread.
///
/// The second value names the event that the NodeRun has claimed. The caller unclaims that event, so that the node can
/// claim it again.
pub(crate) fn reopen(record: &NodeRecord, is_thread_handled: bool) -> Option<(NodeRecord, Option<(String, String)>)> {
    let mut record = without_open_tasks(record.clone());
    let node_run = record.node_run.as_mut()?;
    let is_task = matches!(node_run.node_type, Some(NodeType::Task(_)));
    let is_handled =
        is_task && node_run.failures.last().is_some_and(|failure| failure.was_properly_handled || is_thread_handled);
    if node_run.status() != LhStatus::Completed && !is_handled {
        return None;
    }
    let event = match &mut node_run.node_type {
        Some(NodeType::ExternalEvent(waiting)) => {
            waiting.event_time = None;
            waiting.external_event_id.take().as_ref().map(events::names)
        }
        Some(
            NodeType::Task(_)
            | NodeType::UserTask(_)
            | NodeType::Sleep(_)
            | NodeType::StartThread(_)
            | NodeType::StartMultipleThreads(_)
            | NodeType::RunChildWf(_)
            | NodeType::ThrowEvent(_)
            | NodeType::Entrypoint(_),
        ) => None,
        _ => return None,
    };
    node_run.set_status(LhStatus::Running);
    (node_run.end_time, node_run.error_message) = (None, None);
    node_run.failures.clear();
    node_run.failure_handler_ids.clear();
    record.overwritten.clear();
    Some((record, event))
}

/// Returns the current node of a thread as it was when it began.
pub(crate) fn restart(record: &NodeRecord) -> NodeRecord {
    let node_run = record.node_run.as_ref().map(|before| {
        let mut node_run = pb::NodeRun {
            id: before.id.clone(),
            wf_spec_id: before.wf_spec_id.clone(),
            arrival_time: before.arrival_time,
            thread_spec_name: before.thread_spec_name.clone(),
            node_name: before.node_name.clone(),
            ..Default::default()
        };
        node_run.set_status(LhStatus::Running);
        node_run
    });
    let operation = record.operation.as_deref().map(|before| {
        Box::new(OperationRecord { outcome_order: 0, outcome_kind: 0, cancelled_after: 0, ..before.clone() })
    });
    NodeRecord { node_run, arrival: record.arrival, step: record.step.clone(), operation, ..Default::default() }
}

/// Returns a failed NodeRun as it was while its failure handler ran, so that neither the node nor the handler starts
/// again. Returns `None` if no handler had begun. `has_ended` tells whether a thread had ended, and returns `None` if
/// it had not begun.
pub(crate) fn with_handler(record: &NodeRecord, has_ended: impl Fn(i32) -> Option<bool>) -> Option<NodeRecord> {
    let mut failures = record.node_run.as_ref()?.failures.iter().enumerate();
    let (number, has_handler_ended) =
        failures.find_map(|(number, failure)| Some((number, has_ended(failure.failure_handler_threadrun_id?)?)))?;
    let mut record = without_open_tasks(record.clone());
    record.overwritten.clear();
    let node_run = record.node_run.as_mut()?;
    node_run.failures.truncate(number + 1);
    let failure = node_run.failures.last_mut()?;
    failure.was_properly_handled &= has_handler_ended;
    node_run.error_message = Some(failure.message.clone());
    let status = failure::status_of(&failure.failure_name);
    node_run.set_status(status);
    Some(record)
}

/// Returns a WAIT_FOR_THREADS NodeRun as it was at its start, but with the failure handlers that it had started. The
/// states of the awaited threads are left out, because the node's next step reads them again.
pub(crate) fn with_waited_threads(record: &NodeRecord, had_begun: impl Fn(i32) -> bool) -> Option<NodeRecord> {
    let Some(NodeType::WaitForThreads(wait)) = &record.node_run.as_ref()?.node_type else { return None };
    // Without a list of threads there is nothing to keep, so the caller reopens or restarts the node.
    if wait.threads.is_empty() {
        return None;
    }
    let entry = |before: &WaitForThread| {
        let mut entry = WaitForThread { thread_run_number: before.thread_run_number, ..Default::default() };
        if let Some(handler) = before.failure_handler_thread_run_id.filter(|handler| had_begun(*handler)) {
            entry.failure_handler_thread_run_id = Some(handler);
            entry.set_waiting_status(WaitingThreadStatus::ThreadHandlingFailure);
        }
        entry
    };
    let wait = pb::WaitForThreadsRun { threads: wait.threads.iter().map(entry).collect() };
    let mut record = restart(record);
    record.node_run.as_mut()?.node_type = Some(NodeType::WaitForThreads(wait));
    Some(record)
}

/// Returns whether a thread is a handler that a WAIT_FOR_THREADS node has started for a failed thread. Such a handler
/// is a child of the failed thread (03/E-452).
pub(crate) fn handles_failed_parent(thread: &pb::ThreadRun) -> bool {
    thread.r#type() == ThreadType::FailureHandler && thread.failure_being_handled.is_none()
}
