//! Converts a NodeRun to its public form.
//!
//! Correlation keys are masked (05/E-53), and the threads that the NodeRun waits for or has waited for are shown in
//! their current state (03/E-451).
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
        variable_value::Value,
        wait_for_threads_run::{WaitForThread, WaitingThreadStatus},
    },
    run::{NodeRunRef, history, is_terminal},
    value::mask,
};

/// The beginning of the output of a branch that has ended with an exception (03/E-1142).
const RAISED_PREFIX: &str = "{\"$exception\"";
/// Maximum size of such an output that a NodeRun shows, in bytes. Our workers shorten the text of the exception.
const RAISED_BYTES_MAX: usize = 64 << 10;

pub(super) fn public_node_run(view: &ReadView<'_>, record: internal::NodeRecord) -> pb::NodeRun {
    let step_context = step_context(view, &record).encode_to_vec();
    let mut node_run = pb::NodeRun { step_context, ..record.node_run.unwrap_or_default() };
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

/// Returns what the NodeRun of a Python workflow has besides the fields of the contract (03/E-1140).
fn step_context(view: &ReadView<'_>, record: &internal::NodeRecord) -> admin::StepContext {
    let Some(node_run) = &record.node_run else { return admin::StepContext::default() };
    let at = node_run.id.as_ref().map(|id| NodeRunRef::new(id.thread_run_number, id.position)).unwrap_or_default();
    let step = record.step.as_deref();
    admin::StepContext {
        call_path: step.map(|step| step.call_path.clone()).unwrap_or_default(),
        origin: origin(view, node_run),
        branch: step.map_or(0, |step| step.branch),
        operation: record.operation.as_ref().map_or(0, |operation| operation.number),
        arrival: if view.has_activations() { history::arrival(at, record) } else { 0 },
        call_trace: record.activation.as_ref().and_then(|activation| activation.call_trace.clone()),
        raised: raised(view, node_run, at.thread),
        ignored_fields: record.ignored_fields.clone(),
    }
}

/// Returns the output of a thread that has completed at this NodeRun with an exception in place of a result.
fn raised(view: &ReadView<'_>, node_run: &pb::NodeRun, thread: i32) -> Option<pb::VariableValue> {
    let is_exit = thread > 0 && matches!(node_run.node_type, Some(NodeType::Exit(_)));
    let thread = is_exit.then(|| view.thread(thread)).flatten()?;
    let Some(Value::JsonObj(output)) = &thread.output.as_ref()?.value else { return None };
    let mut shown = (output.len() <= RAISED_BYTES_MAX && output.starts_with(RAISED_PREFIX)).then(|| thread.clone())?;
    view.mask_thread(&mut shown);
    shown.output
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
    // While the node is still open, it decides itself whether a failure is handled, so its stored status is current.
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
