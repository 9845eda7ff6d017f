//! Withdraws the attempts of threads that were stopped or have lost a race, and of cancelled runs (04/TW-15a).
//!
//! A withdrawn attempt is PENDING, and has no queue entry, no permit and no deadline. It keeps its number, so it uses
//! up no retry. A thread has *lost a race* if it was halted because its parent waited only for the first of several
//! threads. A *reminder* is a task that a user task schedules.

use super::{abandonment::is_abandoned, open_tasks};
use crate::{
    MachineVersion,
    invariants::invariant_broken,
    limits::permits,
    mutants::{self, Mutant},
    node::task::{self, QueueEnd},
    pb::{self, LhStatus, TaskStatus},
    run::{Run, TaskRunRef, activation::blocked_tasks, halt, is_terminal},
    state::Context,
    version::WITHDRAWN_ATTEMPTS,
};

/// Returns whether the last attempt of a TaskRun must not begin.
pub fn is_withheld(run: &Run, at: TaskRunRef, machine_version: MachineVersion) -> bool {
    let find = |number| run.thread(number);
    let is_stopped = || stopped_thread(at.node_run.thread, &find).is_some_and(|it| !is_spared_by_mutant(run, it, at));
    machine_version.is_at_least(WITHDRAWN_ATTEMPTS)
        && (run.is_cancelled()
            || is_stopped()
            || is_abandoned(run, at.node_run)
            || blocked_tasks::old_logs::is_blocked(run, at, machine_version))
}

/// Returns the thread with this number if it is stopped. If the thread has ended, its nearest ancestor that has not
/// ended counts instead, because a reminder can outlive its thread.
pub fn stopped_thread<'a>(number: i32, find: &impl Fn(i32) -> Option<&'a pb::ThreadRun>) -> Option<&'a pb::ThreadRun> {
    let thread = find(number)?;
    if is_terminal(thread.status()) {
        return stopped_thread(thread.parent_thread_id?, find);
    }
    halt::is_stopped(thread, find).then_some(thread)
}

/// Returns whether a *mutant*, a deliberate bug that tests switch on, lets the attempt of a stopped thread begin.
fn is_spared_by_mutant(run: &Run, stopped: &pb::ThreadRun, at: TaskRunRef) -> bool {
    let is_retry = run.task(at).is_some_and(|task_run| task_run.attempts.len() > 1);
    mutants::is_on(if is_retry { Mutant::RetrySurvivesStop } else { Mutant::QueuedAttemptSurvivesStop })
        || mutants::is_on(Mutant::RaceLoserContinues) && halt::stays_halted(run, stopped)
}

/// Withdraws the last attempt of a task if it must not begin. An attempt that a worker already has continues, but the
/// worker is notified.
pub fn enforce(run: &mut Run, at: TaskRunRef, context: &mut Context<'_>) {
    let Some(status) = run.task(at).map(pb::TaskRun::status) else { return };
    if !is_withheld(run, at, context.machine_version) {
        return;
    }
    match status {
        TaskStatus::TaskScheduled => unschedule(run, at, context),
        TaskStatus::TaskPending => suspend_backoff(run, at),
        TaskStatus::TaskRunning if context.effects.stopped_runs.last() != Some(&run.key) => {
            context.effects.stopped_runs.push(run.key.clone());
        }
        _ => {}
    }
}

/// Changes a SCHEDULED attempt to PENDING: it leaves its queue, and returns its permits.
pub(crate) fn unschedule(run: &mut Run, at: TaskRunRef, context: &mut Context<'_>) {
    let tenant = run.tenant.clone();
    let Some((task_run, state)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    let sequence = std::mem::take(&mut state.queue_sequence);
    context.queues.invalidate(&tenant, &crate::step_queues::of_attempt(task_run, state), sequence, context.writes);
    permits::send(&tenant, permits::return_messages(task_run, state, at, 0), context.slots, context.effects);
    if let Some(attempt) = task_run.attempts.last_mut() {
        attempt.set_status(TaskStatus::TaskPending);
        attempt.schedule_time = None;
    }
    task_run.set_status(TaskStatus::TaskPending);
}

/// Moves the end of a backoff from the deadlines of the run to the TaskRun, where no timer fires for it.
fn suspend_backoff(run: &mut Run, at: TaskRunRef) {
    let Some(index) = run.deadlines.iter().position(|deadline| task::is_retry_of(deadline, at)) else { return };
    let due_ms = run.deadlines.remove(index).due_ms;
    if let Some((_, state)) = run.task_mut(at) {
        state.backoff_end_ms = due_ms;
    }
}

/// Schedules the last attempt if it was withdrawn, after the rest of its backoff.
pub fn reinstate(run: &mut Run, at: TaskRunRef, end: QueueEnd, context: &mut Context<'_>) {
    if !task::is_suspended(run, at) {
        return;
    }
    let due_ms = run.task_mut(at).map_or(0, |(_, state)| std::mem::take(&mut state.backoff_end_ms));
    if due_ms > context.now_ms {
        task::add_retry_deadline(run, at, due_ms, context);
    } else {
        task::schedule_attempt_at(run, at, end, context);
    }
}

/// Withdraws the reminders of stopped threads, and schedules those of resumed threads again. This needs its own
/// function, because a thread halts without waiting for its reminders, so its steps never look at them.
pub fn update_reminders(run: &mut Run, context: &mut Context<'_>) {
    if !run.spec.uses_user_tasks && run.migration.is_none() || context.machine_version.is_before(WITHDRAWN_ATTEMPTS) {
        return;
    }
    for at in open_tasks(run).into_iter().filter(|at| at.reminder.is_some()) {
        if is_withheld(run, at, context.machine_version) {
            enforce(run, at, context);
        } else {
            reinstate(run, at, QueueEnd::Back, context);
        }
    }
}

/// Halts the threads that a stop has missed because a failed thread lies between them and the stopped thread
/// (03/E-602). These are the handlers of the failed thread, and its children whose tasks still run to their end.
/// Returns whether it has halted any.
pub fn halt_below_failed_threads(run: &mut Run, machine_version: MachineVersion) -> bool {
    let threads = &run.wf_run.thread_runs;
    let has_failed = |thread: &pb::ThreadRun| matches!(thread.status(), LhStatus::Error | LhStatus::Exception);
    if !threads.iter().any(has_failed) || machine_version.is_before(WITHDRAWN_ATTEMPTS) {
        return false;
    }
    let find = |number| run.thread(number);
    let missed = threads.iter().filter(|it| !is_terminal(it.status()) && !halt::is_stopped(it, &find));
    let missed = missed.filter_map(|thread| {
        let parent = find(thread.parent_thread_id?).filter(|parent| is_terminal(parent.status()))?;
        Some((thread.number, stopped_thread(parent.number, &find)?.number))
    });
    let missed: Vec<(i32, i32)> = missed.collect();
    for (number, stopped) in &missed {
        halt::halt(run, *number, halt::parent_halted(*stopped));
    }
    !missed.is_empty()
}
