//! Converts a NodeRun to its public form: correlation keys are masked (05/E-53), and the threads that it waits for or
//! has waited for are shown in their current state (03/E-451).
//!
//! A node does not update its entries of threads after it has finished, although some of them may
//! continue or be halted. The stored entries are therefore those on which the node's result was based,
//! and the current state is added here.

use prost::Message;

use super::view::ReadView;
use crate::{
    admin, extensions, internal,
    pb::{
        self, LhStatus,
        node_run::NodeType,
        wait_for_threads_run::{WaitForThread, WaitingThreadStatus},
    },
    run::is_terminal,
    value::mask,
};

pub(super) fn public_node_run(view: &ReadView<'_>, record: internal::NodeRecord) -> pb::NodeRun {
    let mut node_run = record.node_run.unwrap_or_default();
    let call_path = record.step.map(|step| step.call_path).unwrap_or_default();
    node_run.step_context = admin::StepContext { call_path, origin: origin(view, &node_run) }.encode_to_vec();
    let is_over = is_terminal(node_run.status());
    let errors = node_run.failures.iter_mut().map(|failure| &mut failure.message).chain(&mut node_run.error_message);
    errors.for_each(|error| view.mask_error(error));
    node_run.failures.iter_mut().filter_map(|failure| failure.content.as_mut()).for_each(mask::mask_structs);
    match &mut node_run.node_type {
        Some(NodeType::RunChildWf(started)) => started.inputs.values_mut().for_each(mask::mask_structs),
        Some(NodeType::ExternalEvent(waiting)) if waiting.mask_correlation_key => {
            if let Some(key) = &mut waiting.correlation_key {
                mask::MASK.clone_into(key);
            }
        }
        Some(NodeType::WaitForThreads(waiting)) => {
            waiting.threads.iter_mut().for_each(|entry| update_thread_entry(view, entry, is_over));
        }
        _ => {}
    }
    node_run
}

/// Returns where the failure began with which a run of a resumable WfSpec has ended at this NodeRun (03/E-1140).
fn origin(view: &ReadView<'_>, node_run: &pb::NodeRun) -> Option<admin::ThreadPlace> {
    let origin = view.origin.filter(|_| node_run.node_name == extensions::RAISE)?;
    (node_run.id.as_ref()?.position == view.thread(0)?.current_node_position).then(|| admin::ThreadPlace {
        thread_run_number: origin.thread_run_number.unwrap_or_default(),
        position: origin.position,
        node_name: origin.node_name.clone(),
    })
}

fn update_thread_entry(view: &ReadView<'_>, entry: &mut WaitForThread, is_over: bool) {
    use WaitingThreadStatus::{
        ThreadCompletedOrFailureHandled, ThreadHandlingFailure, ThreadInProgress, ThreadUnsuccessful,
    };
    let Some(thread) = view.thread(entry.thread_run_number) else { return };
    entry.set_thread_status(thread.status());
    entry.thread_end_time = thread.end_time;
    // Until then, the node decides whether a failure is handled.
    if !is_over {
        return;
    }
    let decisive = match entry.waiting_status() {
        ThreadInProgress => Some(thread),
        ThreadHandlingFailure => entry.failure_handler_thread_run_id.and_then(|handler| view.thread(handler)),
        _ => None,
    };
    match decisive.map(pb::ThreadRun::status) {
        Some(LhStatus::Completed) => entry.set_waiting_status(ThreadCompletedOrFailureHandled),
        Some(LhStatus::Error | LhStatus::Exception) => entry.set_waiting_status(ThreadUnsuccessful),
        _ => {}
    }
}
