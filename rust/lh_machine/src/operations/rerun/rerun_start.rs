//! Lets a rerun enter its first step. Until then, it only has the restored record, and executes nothing (03/E-755).

use super::resumable_rerun;
use crate::{
    internal::PendingOutcome,
    node,
    operations::rescue::{replay, task_rescue},
    pb::{self, LhStatus, TaskStatus, ThreadType, thread_halt_reason::Reason},
    run::{NodeRunRef, Run, TaskRunRef, advance, failure, halt, is_terminal, task_run_ref::is_open, timestamp},
    state::Context,
    trace,
    version::SAFE_MIGRATIONS,
};

/// Starts a rerun: restarts the open nodes of the other threads, enters the first step, and halts the threads whose
/// handlers were running. Returns false if a client has stopped or ended the run meanwhile.
pub fn start(run: &mut Run, context: &mut Context<'_>) -> bool {
    let Some(open) = startable_threads(run) else { return false };
    let (Some(mut start), Some(step)) = (run.history.start.take(), run.history.origin.clone()) else { return false };
    open.iter().for_each(|number| set_running(run, *number));
    if run.history.activations.as_ref().is_some_and(|activations| activations.needs_replay) {
        replay::start_rerun(run, *start, context);
        return true;
    }
    let others = open.iter().filter(|number| **number != step.thread_run_number);
    for node_ref in others.filter_map(|number| run.current_node_ref(*number)).collect::<Vec<_>>() {
        trace::begin_step(run, node_ref, context.now_ms);
    }
    for at in &start.restarted {
        restart_node(run, NodeRunRef::new(at.thread_run_number, at.position), context);
    }
    drop_inherited_keys(&mut start.steps, &run.id());
    // `is_chosen` says that the first steps are those that an activation of the old run had chosen.
    if start.is_chosen {
        resumable_rerun::start(run, start.steps, context);
    } else {
        advance::activate(run, step.thread_run_number, &step.node_name, context);
    }
    task_rescue::restore_keys(run, start.kept_keys);
    open.iter().for_each(|number| halt_for_handler(run, *number));
    for pending in run.wf_run.pending_interrupts.clone() {
        halt::halt(run, pending.interrupted_thread_id, pending_interrupt(pending.external_event_id));
    }
    true
}

/// Returns the threads that continue with the rerun, or `None` if a client has stopped or ended the run.
fn startable_threads(run: &Run) -> Option<Vec<i32>> {
    let is_open = |thread: &&pb::ThreadRun| !is_terminal(thread.status()) && !halt::stays_halted(run, thread);
    let open: Vec<&pb::ThreadRun> = run.wf_run.thread_runs.iter().filter(is_open).collect();
    let mut reasons = open.iter().flat_map(|thread| &thread.halt_reasons);
    if run.is_terminal() || reasons.any(|present| matches!(present.reason, Some(Reason::ManualHalt(_)))) {
        return None;
    }
    Some(open.iter().map(|thread| thread.number).collect())
}

/// Lets a node that was open at the restored moment begin again.
fn restart_node(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) {
    // The wait begins again now. A later migration counts a changed duration from this time.
    if let Some(node_run) = run.node_run_mut(node_ref).filter(|_| context.machine_version.is_at_least(SAFE_MIGRATIONS))
    {
        node_run.arrival_time = Some(timestamp(context.now_ms));
    }
    if let Err(failure) = node::arrive(run, node_ref, context) {
        failure::fail_node(run, node_ref, failure, context);
    }
}

/// Removes the idempotency keys of earlier runs from the steps that a rerun retries.
///
/// If the old run was a rerun too, its task may have the key of a still earlier run. That task has completed since, so
/// the key must not be passed on (04/E-2410).
fn drop_inherited_keys(steps: &mut [PendingOutcome], own_id: &pb::WfRunId) {
    let is_own = |task_run: &pb::TaskRunId| task_run.wf_run_id.as_ref() == Some(own_id);
    for retry in steps.iter_mut().filter_map(|step| step.retry.as_mut()) {
        retry.replaced.retain(|replaced| replaced.task_run.as_ref().is_some_and(is_own));
    }
}

/// Withdraws the open attempts that a rerun has copied with threads that stay halted, such as the losers of a race.
/// These attempts are queued or executed only for the old run, so the copied threads would wait for them for ever.
pub fn withdraw_copied_attempts(run: &mut Run) {
    let tasks: Vec<_> = run.wf_run.thread_runs.iter().map(|it| TaskRunRef::node(NodeRunRef::current(it))).collect();
    for at in tasks {
        let Some((task_run, _)) = run.task_mut(at).filter(|(task_run, _)| is_open(task_run.status())) else { continue };
        task_run.set_status(TaskStatus::TaskPending);
        if let Some(attempt) = task_run.attempts.last_mut() {
            *attempt = pb::TaskAttempt { status: TaskStatus::TaskPending as i32, ..Default::default() };
        }
    }
}

/// Removes the halt reasons that a thread has got while the rerun was waiting to start.
fn set_running(run: &mut Run, number: i32) {
    if let Some(thread) = run.thread_mut(number) {
        thread.halt_reasons.clear();
        thread.set_status(LhStatus::Running);
    }
    let node_run = run.current_node_ref(number).and_then(|node_ref| run.node_run_mut(node_ref));
    if let Some(node_run) = node_run.filter(|it| matches!(it.status(), LhStatus::Halted | LhStatus::Halting)) {
        node_run.set_status(LhStatus::Running);
    }
}

/// If a thread is a handler, halts the thread whose failure or interrupt it handles (03/E-520, E-620).
fn halt_for_handler(run: &mut Run, number: i32) {
    let Some(handler) = run.thread(number).filter(|thread| !is_terminal(thread.status())) else { return };
    if let Some(failed) = handler.failure_being_handled.map(|handled| handled.thread_run_number) {
        let Some(thread) = run.thread_mut(failed).filter(|thread| !is_terminal(thread.status())) else { return };
        let reason = Reason::HandlingFailure(pb::HandlingFailureHaltReason { handler_thread_id: number });
        thread.halt_reasons.push(pb::ThreadHaltReason { reason: Some(reason) });
        thread.set_status(LhStatus::Halted);
        halt::halt_children(run, failed, |child| child.number != number && child.r#type() != ThreadType::Interrupt);
    } else if let (Some(event), Some(interrupted)) = (&handler.interrupt_trigger_id, handler.parent_thread_id) {
        // The thread is first halted as for a pending interrupt, because only that reason leaves its interrupt handlers
        // running.
        let pending = pending_interrupt(Some(event.clone()));
        halt::halt(run, interrupted, pending.clone());
        let reasons = run.thread_mut(interrupted).into_iter().flat_map(|thread| &mut thread.halt_reasons);
        for present in reasons.filter(|present| present.reason.as_ref() == Some(&pending)) {
            present.reason = Some(Reason::Interrupted(pb::Interrupted { interrupt_thread_id: number }));
        }
    }
}

fn pending_interrupt(external_event_id: Option<pb::ExternalEventId>) -> Reason {
    Reason::PendingInterrupt(pb::PendingInterruptHaltReason { external_event_id })
}
