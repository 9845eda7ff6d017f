//! Processes the failure of a node (spec 03 section 6).
//!
//! The failure starts a handler, or else ends the ThreadRun. If that is thread 0, the WfRun ends with it.

use super::{NodeRunRef, Run, activation, cause, finish, halt, handler, history, interrupt, is_terminal, timestamp};
use crate::{
    extensions, invariants::invariant_broken, operations::cancel::failed_cleanup, pb, state::Context,
    value::VarSubError,
};

/// Creates a technical failure from an evaluation error.
pub fn value_failure(name: &str, error: VarSubError) -> pb::Failure {
    technical(name, error.message)
}

/// Creates a failure without content.
pub fn technical(name: &str, message: impl Into<String>) -> pb::Failure {
    pb::Failure { failure_name: name.to_owned(), message: message.into(), ..pb::Failure::default() }
}

/// Returns ERROR for the nine reserved names and EXCEPTION for any other (03/E-502).
pub fn status_of(failure_name: &str) -> pb::LhStatus {
    if pb::LhErrorType::from_str_name(failure_name).is_some() { pb::LhStatus::Error } else { pb::LhStatus::Exception }
}

/// Appends the failure to the NodeRun (03/E-510), then starts its handler or ends its thread (03/E-511, E-520).
///
/// Only the first failure of a NodeRun is handled. A failure after a handled one ends the thread (03/E-531).
pub fn fail_node(run: &mut Run, node_ref: NodeRunRef, failure: pb::Failure, context: &mut Context<'_>) {
    let is_first = run.node_run(node_ref).is_some_and(|node_run| node_run.failures.is_empty());
    record(run, node_ref, failure.clone(), context);
    // In a Python workflow, the failure of an operation goes to the workflow's code, and not to a handler.
    if activation::outcomes::on_failed(run, node_ref, &failure, context) {
        return;
    }
    match is_first.then(|| handler::of_node(run, node_ref, &failure)).flatten() {
        Some(handler_name) => match extensions::stored_variable(&handler_name) {
            Some(variable) if run.has_python_rules(node_ref.thread, context.machine_version) => {
                handler::store_failure(run, node_ref, variable, failure, context);
            }
            _ => handler::schedule_handler(run, node_ref, handler_name),
        },
        None => {
            cause::keep(run, node_ref, &failure, context);
            fail_thread(run, node_ref.thread, failure, context);
        }
    }
}

/// Appends the failure to the NodeRun. Every failure sets the end time and the message (03/E-231).
pub fn record(run: &mut Run, node_ref: NodeRunRef, failure: pb::Failure, context: &Context<'_>) {
    let Some(node_run) = run.node_run_mut(node_ref) else { return invariant_broken("the NodeRun exists") };
    node_run.set_status(status_of(&failure.failure_name));
    node_run.end_time.get_or_insert(timestamp(context.now_ms));
    node_run.error_message = Some(failure.message.clone());
    node_run.failures.push(failure);
}

/// Ends the ThreadRun with a failure that no handler of its node catches. Its children are halted. If it is
/// itself a handler, the thread that it serves fails as well (03/E-511, E-532, E-533). A thread that has already
/// ended does not change (03/E-220).
pub fn fail_thread(run: &mut Run, number: i32, mut failure: pb::Failure, context: &mut Context<'_>) {
    if number == 0 && run.history.cancellation.is_some() {
        let Some(of_cleanup) = failed_cleanup::on_failure(run, failure, context) else { return };
        failure = of_cleanup;
    }
    let status = status_of(&failure.failure_name);
    let Some(thread) = run.thread_mut(number) else { return invariant_broken("the ThreadRun exists") };
    if is_terminal(thread.status()) {
        return;
    }
    thread.set_status(status);
    thread.end_time = Some(timestamp(context.now_ms));
    thread.error_message = Some(failure.message.clone());
    let serves = thread.failure_being_handled.map(|served| served.thread_run_number);
    let interrupts = (thread.r#type() == pb::ThreadType::Interrupt).then_some(thread.parent_thread_id).flatten();
    halt::halt_children(run, number, |_| true);
    run.wf_run.pending_failures.retain(|pending| pending.failed_thread_run != number);
    run.wf_run.pending_interrupts.retain(|pending| pending.interrupted_thread_id != number);
    finish::clear_waits(run, number);
    if let Some(state) = run.threads.get_mut(&number) {
        state.failure = Some(failure.clone());
    }
    if number == 0 {
        history::outcome::store(run, &failure, context.machine_version);
        finish::end_run(run, status, context);
    }
    if let Some(interrupted) = interrupts {
        cause::pass_on(run, number, interrupted);
        interrupt::handler_failed(run, interrupted, number, &failure, context);
    }
    if let Some(served) = serves {
        cause::pass_on(run, number, served);
        fail_thread(run, served, failure, context);
    }
}

/// Tells the shard that a run of this WfSpec loops, so that the shard can defer further runs of the WfSpec.
pub fn report_loop(run: &Run, context: &mut Context<'_>) {
    let wf_spec = (run.tenant.to_string(), run.spec.id.name.clone());
    if !context.effects.looping_specs.contains(&wf_spec) {
        context.effects.looping_specs.push(wf_spec);
    }
}

/// Ends thread 0 of a run that loops with `INTERNAL_ERROR`, without a handler (03/E-307). Threads that continue
/// although thread 0 has ended (03/E-452) end in the same way.
pub fn fail_tight_loop(run: &mut Run, reason: &str, context: &mut Context<'_>) {
    let message = format!("The WfSpec has a tight loop: {reason}.");
    report_loop(run, context);
    let guilty: Vec<i32> = if run.is_terminal() {
        let running = |thread: &&pb::ThreadRun| thread.status() == pb::LhStatus::Running;
        run.wf_run.thread_runs.iter().filter(running).map(|thread| thread.number).collect()
    } else {
        vec![0]
    };
    for number in guilty {
        let failure = technical("INTERNAL_ERROR", message.clone());
        if let Some(node_ref) = run.current_node_ref(number) {
            record(run, node_ref, failure.clone(), context);
        }
        fail_thread(run, number, failure, context);
    }
    halt::finish_halting_all(run);
}
