//! Restores the NodeRuns at which parallel threads were when a run entered a step.

use crate::{
    internal::{NodeRecord, OperationRecord},
    pb::{
        self, LhStatus, ThreadType,
        node_run::NodeType,
        wait_for_threads_run::{WaitForThread, WaitingThreadStatus},
    },
    run::{events, failure},
};

/// Removes reminders that still run, and the numbers of checkpoints, which stay with the old run.
pub(super) fn without_open_tasks(mut record: NodeRecord) -> NodeRecord {
    let is_closed = |task_run: &pb::TaskRun| !crate::run::task_run_ref::is_open(task_run.status());
    record.reminders.retain(|reminder| reminder.task_run.as_ref().is_some_and(is_closed));
    record.task_run.iter_mut().for_each(|task_run| task_run.total_checkpoints = 0);
    // The task of a stopped thread stays in the queue of the old run.
    record.task_state.iter_mut().for_each(|state| (state.queue_sequence, state.limits) = (0, None));
    record
}

/// Returns the current node of a thread as it was before its thread left it, if it has a result: it had begun before
/// the step, so that it is not executed again. The failure of a task is a result if a handler has processed it, or the
/// failure of its thread. The event that the node has claimed is returned, too.
pub(super) fn reopen(record: &NodeRecord, is_thread_handled: bool) -> Option<(NodeRecord, Option<(String, String)>)> {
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
pub(super) fn restart(record: &NodeRecord) -> NodeRecord {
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

/// Returns a node whose failure handler had begun, so that neither of them is executed again; `None` if none had.
/// `has_ended` returns for a thread whether it had ended, or `None` if it had not begun.
pub(super) fn with_handler(record: &NodeRecord, has_ended: impl Fn(i32) -> Option<bool>) -> Option<NodeRecord> {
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

/// Returns a node that waits for threads, with the handlers that it had started for their failures. Its next step reads
/// the state of all these threads.
pub(super) fn with_waited_threads(record: &NodeRecord, had_begun: impl Fn(i32) -> bool) -> Option<NodeRecord> {
    let Some(NodeType::WaitForThreads(wait)) = &record.node_run.as_ref()?.node_type else { return None };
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

/// Returns whether a node that waits for threads has started this handler, below the thread that has failed (03/E-452).
pub(super) fn handles_failed_parent(thread: &pb::ThreadRun) -> bool {
    thread.r#type() == ThreadType::FailureHandler && thread.failure_being_handled.is_none()
}
