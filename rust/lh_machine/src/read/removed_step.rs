//! Converts a NodeRun to the form in which followers get it after its run has continued as new (11/E-5652).
//!
//! A run that continues as new deletes its steps. The *followers* here are clients that follow the run's progress, and
//! would otherwise miss its last steps.

use super::mask_error;
use crate::{
    admin::RemovedStep,
    internal::NodeRecord,
    pb::{self, node_run::NodeType},
    run::Run,
};

/// Returns the name, kind, status, times and error of a step. Its values are left out, because they may be masked.
pub(crate) fn removed_step(run: &Run, record: &NodeRecord) -> Option<RemovedStep> {
    let node = record.node_run.as_ref()?;
    let last_failure = || node.failures.last().map(|failure| failure.message.clone());
    let mut error_message = node.error_message.clone().filter(|error| !error.is_empty()).or_else(last_failure);
    if let Some(error) = &mut error_message {
        mask_error(run.variables.values(), error);
    }
    let node_run = pb::NodeRun {
        id: node.id.clone(),
        status: node.status,
        arrival_time: node.arrival_time,
        end_time: node.end_time,
        node_name: node.node_name.clone(),
        node_type: node.node_type.as_ref().map(without_content),
        error_message,
        ..Default::default()
    };
    Some(RemovedStep { node_run: Some(node_run), generation_start: run.thread(0)?.start_time, progress_before: 0 })
}

fn without_content(kind: &NodeType) -> NodeType {
    match kind {
        NodeType::Task(_) => NodeType::Task(Default::default()),
        NodeType::ExternalEvent(_) => NodeType::ExternalEvent(Default::default()),
        NodeType::Entrypoint(_) => NodeType::Entrypoint(Default::default()),
        NodeType::Exit(_) => NodeType::Exit(Default::default()),
        NodeType::StartThread(_) => NodeType::StartThread(Default::default()),
        NodeType::WaitForThreads(_) => NodeType::WaitForThreads(Default::default()),
        NodeType::Sleep(_) => NodeType::Sleep(Default::default()),
        NodeType::UserTask(_) => NodeType::UserTask(Default::default()),
        NodeType::StartMultipleThreads(_) => NodeType::StartMultipleThreads(Default::default()),
        NodeType::ThrowEvent(_) => NodeType::ThrowEvent(Default::default()),
        NodeType::WaitForCondition(_) => NodeType::WaitForCondition(Default::default()),
        NodeType::RunChildWf(_) => NodeType::RunChildWf(Default::default()),
        NodeType::WaitForChildWf(_) => NodeType::WaitForChildWf(Default::default()),
    }
}
