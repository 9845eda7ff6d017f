//! Halts a thread and its subtree, and resumes them once every halt reason is resolved (03/E-601..608).
//!
//! A thread can be halted for several reasons at once: a client has stopped it, its parent has halted, or a handler for
//! an interrupt or a failure must run first. It is HALTING until its task has ended and its children have halted, and
//! HALTED after that. Each pass removes the reasons that no longer apply, and the thread resumes when none is left.

use super::{NodeRunRef, Run, TaskRunRef, control::withdrawal, failure, is_terminal, task_run_ref};
use crate::{
    invariants::invariant_broken,
    limits::run_start,
    node::task,
    pb::{self, LhStatus, ThreadType, thread_halt_reason::Reason},
    state::Context,
};

/// Returns the halt reason for the children of a halted or failed thread.
pub fn parent_halted(parent_thread_id: i32) -> Reason {
    Reason::ParentHalted(pb::ParentHalted { parent_thread_id })
}

/// Adds a reason to the thread and halts its subtree. A thread that has ended does not change, nor
/// do the threads below it (03/E-602).
pub fn halt(run: &mut Run, number: i32, reason: Reason) {
    // An archived thread has completed, and does not change.
    let Some(thread) = run.thread_mut(number) else { return };
    let has_it = thread.halt_reasons.iter().any(|present| present.reason.as_ref() == Some(&reason));
    if is_terminal(thread.status()) || has_it {
        return;
    }
    let is_interrupt = matches!(reason, Reason::PendingInterrupt(_));
    let is_queued = thread.status() == LhStatus::Starting;
    thread.halt_reasons.push(pb::ThreadHaltReason { reason: Some(reason) });
    match thread.status() {
        // A queued thread executes nothing that it would have to wait for (03/E-914).
        LhStatus::Starting => thread.set_status(LhStatus::Halted),
        LhStatus::Halted => {}
        _ => thread.set_status(LhStatus::Halting),
    }
    let node_ref = NodeRunRef::new(number, thread.current_node_position);
    if let Some(node_run) = run.node_run_mut(node_ref).filter(|node_run| node_run.status() == LhStatus::Running) {
        node_run.set_status(LhStatus::Halting);
    }
    run.may_have_halted_in_queue |= is_queued;
    // An interrupt does not halt the handlers of earlier interrupts (03/E-602).
    halt_children(run, number, |child| !is_interrupt || child.r#type() != ThreadType::Interrupt);
}

/// Halts the children of a halted or failed thread to which the condition applies.
pub fn halt_children(run: &mut Run, number: i32, applies: impl Fn(&pb::ThreadRun) -> bool) {
    let Some(thread) = run.thread(number) else { return invariant_broken("the ThreadRun exists") };
    let children = run.unarchived_children(thread).filter(|child| applies(child));
    let children: Vec<i32> = children.map(|child| child.number).collect();
    for child in children {
        halt(run, child, parent_halted(number));
    }
}

/// Changes HALTING to HALTED once no task of the thread's node is open and no child is active (03/E-604). Returns
/// whether the status has changed.
pub fn finish_halting(run: &mut Run, number: i32) -> bool {
    let Some(thread) = run.thread(number).filter(|thread| thread.status() == LhStatus::Halting) else { return false };
    let node_ref = NodeRunRef::new(number, thread.current_node_position);
    // An interrupt does not halt the handlers of earlier interrupts (03/E-602). Such a handler may still run after a
    // rescue, and the thread must not wait for it.
    let is_interrupted = |present: &pb::ThreadHaltReason| {
        matches!(present.reason, Some(Reason::PendingInterrupt(_) | Reason::Interrupted(_)))
    };
    let spares_handlers = !thread.halt_reasons.is_empty() && thread.halt_reasons.iter().all(is_interrupted);
    let is_quiet = |child: &pb::ThreadRun| {
        is_terminal(child.status())
            || child.status() == LhStatus::Halted
            || spares_handlers && child.r#type() == ThreadType::Interrupt && child.status() == LhStatus::Running
    };
    if is_executing(run, node_ref) || !run.unarchived_children(thread).all(is_quiet) {
        return false;
    }
    if let Some(node_run) = run.node_run_mut(node_ref).filter(|node_run| node_run.status() == LhStatus::Halting) {
        node_run.set_status(LhStatus::Halted);
    }
    if let Some(thread) = run.thread_mut(number) {
        thread.set_status(LhStatus::Halted);
    }
    true
}

/// Calls [`finish_halting`] for all threads, children before their parents: threads are in creation order.
pub fn finish_halting_all(run: &mut Run) {
    let numbers: Vec<i32> = run.wf_run.thread_runs.iter().rev().map(|thread| thread.number).collect();
    for number in numbers {
        finish_halting(run, number);
    }
}

/// Returns whether the TaskRun of a node is open, and not withdrawn. Only this delays halting (03/E-401, E-604).
fn is_executing(run: &Run, node_ref: NodeRunRef) -> bool {
    let task_run = run.nodes.get(&node_ref).and_then(|record| record.task_run.as_ref());
    task_run.is_some_and(|task_run| task_run_ref::is_open(task_run.status()))
        && !task::is_suspended(run, TaskRunRef::node(node_ref))
}

/// Removes the resolved reasons of a HALTED thread, and resumes it if none remains (03/E-606, E-607).
/// Returns whether anything changed.
pub fn release(run: &mut Run, number: i32, context: &mut Context<'_>) -> bool {
    let Some(thread) = run.thread(number) else { return false };
    let unresolved = |present: &&pb::ThreadHaltReason| {
        present.reason.as_ref().is_some_and(|reason| !is_resolved(run, thread, reason))
    };
    let left: Vec<pb::ThreadHaltReason> = thread.halt_reasons.iter().filter(unresolved).cloned().collect();
    if left.len() == thread.halt_reasons.len() && !left.is_empty() {
        return false;
    }
    let goes_on = left.is_empty();
    if let Some(thread) = run.thread_mut(number) {
        thread.halt_reasons = left;
    }
    if goes_on {
        resume(run, number, context);
    }
    true
}

/// Removes the resolved reasons of a queued thread. If none remains, the thread may start (03/E-914). Returns whether
/// the thread may start.
pub fn release_queued(run: &mut Run, number: i32) -> bool {
    let Some(thread) = run.thread(number).filter(|thread| thread.status() == LhStatus::Halted) else { return false };
    let unresolved = |present: &&pb::ThreadHaltReason| {
        present.reason.as_ref().is_some_and(|reason| !is_resolved(run, thread, reason))
    };
    let left: Vec<pb::ThreadHaltReason> = thread.halt_reasons.iter().filter(unresolved).cloned().collect();
    let Some(thread) = run.thread_mut(number) else { return false };
    let may_start = left.is_empty();
    thread.halt_reasons = left;
    if may_start {
        thread.set_status(LhStatus::Starting);
    }
    may_start
}

/// Resumes the thread. If its node has an unhandled failure, the thread ends with it (03/E-607).
fn resume(run: &mut Run, number: i32, context: &mut Context<'_>) {
    let Some(node_ref) = run.current_node_ref(number) else { return };
    // After a rescue, a branch is idle at the node that has failed. That old failure must not end it again.
    let is_idle = run.threads.get(&number).is_some_and(|state| state.branch.as_ref().is_some_and(|it| it.is_idle));
    if let Some(node_run) = run.node_run_mut(node_ref).filter(|_| !is_idle) {
        if matches!(node_run.status(), LhStatus::Halted | LhStatus::Halting) {
            node_run.set_status(LhStatus::Running);
        }
        if let Some(failure) = node_run.failures.last().filter(|failure| !failure.was_properly_handled).cloned() {
            failure::fail_thread(run, number, failure, context);
            return;
        }
    }
    withdrawal::reinstate(run, TaskRunRef::node(node_ref), task::QueueEnd::Back, context);
    if let Some(thread) = run.thread_mut(number) {
        thread.set_status(LhStatus::Running);
    }
}

/// Returns whether a HALTED thread can only be resumed by the rescue of an ancestor.
pub fn stays_halted(run: &Run, thread: &pb::ThreadRun) -> bool {
    thread.halt_reasons.iter().any(|present| match &present.reason {
        Some(Reason::HaltedByParent(_)) => true,
        Some(Reason::ParentHalted(reason)) => run
            .thread(reason.parent_thread_id)
            .is_some_and(|parent| is_terminal(parent.status()) || stays_halted(run, parent)),
        _ => false,
    })
}

/// Returns whether a thread would run below a thread that has ended. Such a thread stays halted if it is resumed
/// (03/E-703). Handlers are allowed to run there.
pub fn is_orphan(run: &Run, thread: &pb::ThreadRun) -> bool {
    match thread.parent_thread_id.and_then(|parent| run.thread(parent)) {
        Some(parent) if is_terminal(parent.status()) => thread.r#type() == ThreadType::Child,
        Some(parent) => is_orphan(run, parent),
        None => false,
    }
}

/// Returns whether a thread was stopped manually, also by a stop of a thread above it, or is no longer needed by its
/// parent. `find` returns a ThreadRun of the same run.
pub fn is_stopped<'a>(thread: &pb::ThreadRun, find: &impl Fn(i32) -> Option<&'a pb::ThreadRun>) -> bool {
    thread.halt_reasons.iter().any(|present| match &present.reason {
        Some(Reason::ManualHalt(_) | Reason::HaltedByParent(_)) => true,
        Some(Reason::ParentHalted(reason)) => {
            find(reason.parent_thread_id).is_some_and(|parent| is_stopped(parent, find))
        }
        _ => false,
    })
}

/// Returns whether a thread, or one above it, is no longer needed by its parent. `find` is as in [`is_stopped`].
pub fn has_lost_race<'a>(thread: &pb::ThreadRun, find: &impl Fn(i32) -> Option<&'a pb::ThreadRun>) -> bool {
    thread.halt_reasons.iter().any(|present| match &present.reason {
        Some(Reason::HaltedByParent(_)) => true,
        Some(Reason::ParentHalted(reason)) => find(reason.parent_thread_id).is_some_and(|it| has_lost_race(it, find)),
        _ => false,
    })
}

/// Returns whether a halt reason no longer applies (the table of 03/E-601).
fn is_resolved(run: &Run, thread: &pb::ThreadRun, reason: &Reason) -> bool {
    let status = |number: i32| run.thread(number).map(pb::ThreadRun::status);
    match reason {
        Reason::ParentHalted(reason) => match run.thread(reason.parent_thread_id) {
            // A thread whose parent has ended stays halted, so that no orphan runs (03/E-703).
            Some(parent) if is_terminal(parent.status()) => false,
            Some(parent) if matches!(parent.status(), LhStatus::Halting | LhStatus::Halted) => {
                may_run_below(thread, parent)
            }
            _ => true,
        },
        Reason::Interrupted(reason) => status(reason.interrupt_thread_id) == Some(LhStatus::Completed),
        Reason::HandlingFailure(reason) => status(reason.handler_thread_id).is_some_and(is_terminal),
        // These reasons never end by themselves. Other code replaces or removes them, as when a handler starts.
        Reason::PendingInterrupt(_) | Reason::PendingFailure(_) | Reason::ManualHalt(_) | Reason::HaltedByParent(_) => {
            false
        }
    }
}

/// Returns whether a handler may run although its parent is halted. Interrupt handlers run concurrently, followed by
/// the failure handler (03/E-608).
fn may_run_below(thread: &pb::ThreadRun, parent: &pb::ThreadRun) -> bool {
    let mut reasons = parent.halt_reasons.iter().filter_map(|present| present.reason.as_ref());
    match thread.r#type() {
        ThreadType::Interrupt => {
            // A failure handler that has not started yet waits for the interrupt handlers.
            use Reason::{HandlingFailure, Interrupted, PendingFailure};
            reasons.all(|reason| matches!(reason, Interrupted(_) | HandlingFailure(_) | PendingFailure(_)))
        }
        ThreadType::FailureHandler => reasons.all(
            |reason| matches!(reason, Reason::HandlingFailure(reason) if reason.handler_thread_id == thread.number),
        ),
        ThreadType::Entrypoint | ThreadType::Child => false,
    }
}

/// Sets the status of the WfRun: HALTED exactly while thread 0 is HALTED and was halted manually (03/E-221, E-222), and
/// STARTING while it waits for a permit (04/L-7).
pub fn update_status(run: &mut Run) {
    if run.is_terminal() {
        return;
    }
    let is_stopped = run.wf_run.thread_runs.first().is_some_and(|thread| {
        thread.status() == LhStatus::Halted
            && thread.halt_reasons.iter().any(|present| matches!(present.reason, Some(Reason::ManualHalt(_))))
    });
    let is_waiting = !is_stopped && run_start::is_waiting(run);
    if is_waiting {
        run_start::resume_waiting(run);
    }
    run.wf_run.set_status(match is_stopped {
        true => LhStatus::Halted,
        false if is_waiting => LhStatus::Starting,
        false => LhStatus::Running,
    });
}
