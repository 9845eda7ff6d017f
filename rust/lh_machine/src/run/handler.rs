//! Selects, starts and completes failure handlers (03/E-503, E-520..532).
//!
//! A handler is a child thread of the thread that has failed:
//!
//! 1. `of_node` selects the handler, and `schedule_handler` halts the failed thread with the reason `PendingFailure`.
//! 2. Once that thread is HALTED, `start_pending` starts the handler, and changes the reason to `HandlingFailure`.
//! 3. When the handler has completed, `on_handler_completed` marks the failure as handled. The halt is then resolved,
//!    and the thread continues.
//!
//! A handler that only stores the failure in a variable needs no thread and no halt (`store_failure`).

use std::{collections::BTreeMap, sync::Arc};

use super::{
    NodeRunRef, Run, cause, edge, failure, halt,
    history::VariableWriter,
    scope::{ComputedValue, RunScope, masking},
    start,
};
use crate::{
    extensions,
    invariants::invariant_broken,
    mutants::{self, Mutant},
    operations::cancel::cancellation::CANCELLED,
    pb::{self, failure_handler_def::FailureToCatch, node_run::NodeType, thread_halt_reason::Reason},
    spec::{CompiledWfSpec, INPUT},
    state::Context,
    version::EXTENSIONS,
};

/// Returns whether the handler catches this failure (03/E-503).
pub fn catches(handler: &pb::FailureHandlerDef, failure_name: &str) -> bool {
    match &handler.failure_to_catch {
        None => true,
        Some(FailureToCatch::SpecificFailure(name)) => {
            name == failure_name
                || (failure_name == CANCELLED && extensions::cancelling_variable(handler).is_some())
                || (name == "VAR_ERROR" && matches!(failure_name, "VAR_SUB_ERROR" | "VAR_MUTATION_ERROR"))
                || (name == "TASK_ERROR" && matches!(failure_name, "TASK_FAILURE" | "TIMEOUT"))
        }
        Some(FailureToCatch::AnyFailureOfType(kind)) => {
            let is_error = failure::status_of(failure_name) == pb::LhStatus::Error;
            is_error == (*kind == pb::failure_handler_def::LhFailureType::FailureTypeError as i32)
        }
    }
}

/// Returns the ThreadSpec name of the node's first handler, in list order, that catches the failure (03/E-503).
pub(super) fn of_node(run: &Run, node_ref: NodeRunRef, failure: &pb::Failure) -> Option<String> {
    let handlers = &run.node_of(node_ref)?.failure_handlers;
    let cancelling = run.nodes.get(&node_ref)?.cancelling_handler.filter(|_| failure.failure_name == CANCELLED);
    // A handler may name a *cancelling variable*, which cancels the node when it is set. That handler gets the
    // cancellation that its variable has caused, and other cancellations only if no other handler catches them
    // (03/E-1007). A *mark* is a handler that only flags its node, and catches nothing.
    let handler = cancelling.and_then(|index| handlers.get(index as usize)).or_else(|| {
        let catching = handlers.iter().filter(|it| catches(it, &failure.failure_name) && !extensions::is_mark(it));
        catching.min_by_key(|handler| extensions::cancelling_variable(handler).is_some())
    })?;
    Some(handler.handler_spec_name.clone())
}

/// Schedules the handler of a failure. It starts once the thread and its children are halted (03/E-520).
pub(super) fn schedule_handler(run: &mut Run, node_ref: NodeRunRef, handler_spec_name: String) {
    let pending = pb::PendingFailureHandler { failed_thread_run: node_ref.thread, handler_spec_name };
    run.wf_run.pending_failures.push(pending);
    let reason = pb::PendingFailureHandlerHaltReason { node_run_position: node_ref.position };
    halt::halt(run, node_ref.thread, Reason::PendingFailure(reason));
}

/// Handles a failure by writing it to a variable. The thread takes its edges in its next step (03/E-1006).
pub(super) fn store_failure(
    run: &mut Run,
    node_ref: NodeRunRef,
    variable: &str,
    failure: pb::Failure,
    context: &mut Context<'_>,
) {
    let Some(owner) = RunScope::of(run, node_ref.thread, context).owner(variable) else {
        return failure::fail_thread(run, node_ref.thread, failure, context);
    };
    let value = cause::node_failure_value(run, node_ref, &failure);
    edge::write(run, VariableWriter::Edge(node_ref), owner, value, context);
    let NodeRunRef { thread: thread_run_number, position: node_run_position } = node_ref;
    on_handler_completed(run, &pb::FailureBeingHandled { thread_run_number, node_run_position, failure_number: 0 });
}

/// Starts the thread of a handler below a failed thread. Its variables whose names begin with
/// `extensions::FAILURE_VARIABLE` get the value of `failure` (03/E-1001).
pub fn start_thread(
    run: &mut Run,
    handler: (&Arc<CompiledWfSpec>, &str),
    (failed, mut values): (i32, BTreeMap<String, pb::VariableValue>),
    failure: impl Fn(&Run) -> ComputedValue,
    context: &mut Context<'_>,
) -> i32 {
    let mut masked = Vec::new();
    for (name, value) in &mut values {
        if name.starts_with(extensions::FAILURE_VARIABLE) && context.machine_version.is_at_least(EXTENSIONS) {
            let failure = failure(run);
            *value = failure.value;
            masked.extend(failure.is_masked.then(|| name.clone()));
        }
    }
    let number = start::start_thread(run, handler, pb::ThreadType::FailureHandler, Some(failed), values, context);
    masking::mask_inputs(run, number, &masked, context);
    number
}

/// Starts the handlers whose thread is HALTED for no other reason. If the thread or its parent is halted for another
/// reason, the handler starts once that is resolved. Returns whether any started.
pub(super) fn start_pending(run: &mut Run, context: &mut Context<'_>) -> bool {
    let mut started = false;
    let mut at = 0;
    while let Some(pending) = run.wf_run.pending_failures.get(at) {
        let is_quiet = run.thread(pending.failed_thread_run).is_some_and(|thread| {
            thread.status() == pb::LhStatus::Halted
                && matches!(
                    thread.halt_reasons.as_slice(),
                    [pb::ThreadHaltReason { reason: Some(Reason::PendingFailure(_)) }]
                )
        });
        if is_quiet {
            let pending = run.wf_run.pending_failures.remove(at);
            start_handler(run, &pending, context);
            if mutants::is_on(Mutant::HandlerTwice) {
                start_handler(run, &pending, context);
            }
            started = true;
        } else {
            at += 1;
        }
    }
    started
}

fn start_handler(run: &mut Run, pending: &pb::PendingFailureHandler, context: &mut Context<'_>) {
    let failed = pending.failed_thread_run;
    let Some(node_ref) = run.current_node_ref(failed) else {
        return invariant_broken("a failed thread has a current node");
    };
    let last =
        run.node_run(node_ref).and_then(|node_run| Some((node_run.failures.len() - 1, node_run.failures.last()?)));
    let Some((failure_number, failure)) = last else { return invariant_broken("a failed node has a failure") };
    let spec = run.spec_for_children(failed, context.machine_version);
    let values = values_with_input(&spec, &pending.handler_spec_name, failure.content.clone());
    let failure = failure.clone();
    let value = |run: &Run| cause::node_failure_value(run, node_ref, &failure);
    let number = start_thread(run, (&spec, &pending.handler_spec_name), (failed, values), value, context);
    if let Some(thread) = run.thread_mut(number) {
        thread.failure_being_handled = Some(pb::FailureBeingHandled {
            thread_run_number: failed,
            node_run_position: node_ref.position,
            failure_number: failure_number as i32,
        });
    }
    if let Some(node_run) = run.node_run_mut(node_ref) {
        node_run.failure_handler_ids.push(number);
        if let Some(failure) = node_run.failures.last_mut() {
            failure.failure_handler_threadrun_id = Some(number);
        }
    }
    if let Some(thread) = run.thread_mut(failed) {
        let reason = Reason::HandlingFailure(pb::HandlingFailureHaltReason { handler_thread_id: number });
        thread.halt_reasons = vec![pb::ThreadHaltReason { reason: Some(reason) }];
    }
}

/// Returns the default values of all variables of a ThreadSpec except `INPUT`, which gets the content without a type
/// check, or NULL if there is none (03/E-521).
pub fn values_with_input(
    spec: &CompiledWfSpec,
    thread_name: &str,
    content: Option<pb::VariableValue>,
) -> BTreeMap<String, pb::VariableValue> {
    let inherited = pb::WfRunVariableAccessLevel::InheritedVar;
    let definitions = spec.thread(thread_name).map_or(&[][..], |thread| &thread.variable_defs);
    let mut content = content.unwrap_or_default();
    definitions
        .iter()
        .filter(|definition| definition.access_level() != inherited)
        .filter_map(|definition| definition.var_def.as_ref())
        .map(|variable| {
            let value = match variable.name.as_str() {
                INPUT => std::mem::take(&mut content),
                _ => variable.default_value.clone().unwrap_or_default(),
            };
            (variable.name.clone(), value)
        })
        .collect()
}

/// Marks the failure as handled once its handler has COMPLETED, together with the failures of the threads that a
/// WAIT_FOR_THREADS node waited for (03/E-530, E-456). The thread continues with its next step.
pub(super) fn on_handler_completed(run: &mut Run, handled: &pb::FailureBeingHandled) {
    let node_ref = NodeRunRef::new(handled.thread_run_number, handled.node_run_position);
    let Some(node_run) = run.node_run_mut(node_ref) else { return invariant_broken("the NodeRun exists") };
    if let Some(failure) = node_run.failures.get_mut(handled.failure_number as usize) {
        failure.was_properly_handled = true;
    }
    let Some(NodeType::WaitForThreads(waiting)) = &node_run.node_type else { return };
    let waited: Vec<i32> = waiting.threads.iter().map(|thread| thread.thread_run_number).collect();
    let failed = |number: &i32| {
        let status = run.thread(*number).map(pb::ThreadRun::status);
        matches!(status, Some(pb::LhStatus::Error | pb::LhStatus::Exception))
    };
    let failed: Vec<i32> = waited.into_iter().filter(failed).collect();
    add_handled_children(run, node_ref.thread, failed);
}

/// Adds children whose failures the EXIT node of this thread must ignore (03/E-206).
pub fn add_handled_children(run: &mut Run, thread: i32, numbers: impl IntoIterator<Item = i32>) {
    let Some(thread) = run.thread_mut(thread) else { return invariant_broken("the ThreadRun exists") };
    for number in numbers {
        if !thread.handled_failed_children.contains(&number) {
            thread.handled_failed_children.push(number);
        }
    }
}
