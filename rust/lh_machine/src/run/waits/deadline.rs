//! Stores the times at which a run must be processed again (decision 004).
//!
//! A run may have many deadlines, but the store and the timer queue have only one timer for it. The timer is moved only
//! when a new deadline is earlier. So it may fire too early, but never too late, and a task that ends before its
//! timeout causes no write to the timer table.

use crate::run::{NodeRunRef, Run};
use crate::{
    TimerUpdate,
    internal::{self, deadline::Kind},
    key,
    state::Context,
};

/// `node_ref` of deadlines that belong to no NodeRun.
pub const RUN_LEVEL: NodeRunRef = NodeRunRef::new(-1, -1);

/// Adds a deadline of a NodeRun. A due time of 0 or less becomes 1, because 0 means that no timer is armed.
pub fn add(run: &mut Run, node_ref: NodeRunRef, due_ms: i64, kind: internal::deadline::Kind) {
    let due_ms = due_ms.max(1);
    run.deadlines.push(internal::Deadline {
        due_ms,
        thread_run_number: node_ref.thread,
        position: node_ref.position,
        kind: Some(kind),
    });
}

/// Removes all deadlines of a NodeRun.
pub fn clear(run: &mut Run, node_ref: NodeRunRef) {
    run.deadlines.retain(|deadline| NodeRunRef::new(deadline.thread_run_number, deadline.position) != node_ref);
}

/// Removes the deadlines that are due and returns them, earliest first. Deadlines that delete the run remain, because a
/// separate timer command, which is due at once, processes them (03/E-940, E-943).
pub fn take_due(run: &mut Run, now_ms: i64) -> Vec<internal::Deadline> {
    let is_over = run.is_terminal();
    let deletes = |kind: &Option<Kind>| match kind {
        Some(Kind::Delete(_)) => true,
        Some(Kind::Retention(_)) => is_over,
        _ => false,
    };
    let is_taken = |deadline: &internal::Deadline| deadline.due_ms <= now_ms && !deletes(&deadline.kind);
    let mut due: Vec<_> = run.deadlines.iter().filter(|deadline| is_taken(deadline)).cloned().collect();
    run.deadlines.retain(|deadline| !is_taken(deadline));
    due.sort_by_key(|deadline| (deadline.due_ms, deadline.thread_run_number, deadline.position));
    due
}

/// Arms an earlier timer if the armed one would fire too late. Cancels the timer of a
/// finished run that has no deadlines.
pub fn update_timer(run: &mut Run, context: &mut Context<'_>) {
    let earliest = run.deadlines.iter().map(|deadline| deadline.due_ms).min();
    match earliest {
        Some(due_ms) if run.armed_ms == 0 || due_ms < run.armed_ms => {
            cancel_timer(run, context);
            run.armed_ms = due_ms;
            let before = context.writes.insert(key::timer(due_ms, &run.tenant, &run.id()), Some(Vec::new()));
            // `Some(None)` is a deletion of this timer that has not been flushed yet, so the store still has the timer.
            run.stored.is_timer_stored = before == Some(None);
            context.effects.timers.push(armed_timer(run));
        }
        None if run.is_terminal() => cancel_timer(run, context),
        _ => {}
    }
}

/// Returns the update that arms the run's timer.
pub fn armed_timer(run: &Run) -> TimerUpdate {
    TimerUpdate { due_ms: run.armed_ms, tenant: run.tenant.to_string(), wf_run_id: run.id(), is_armed: true }
}

/// Cancels the armed timer. If the timer was never flushed, its pending write is dropped, so that the store needs no
/// deletion.
pub fn cancel_timer(run: &mut Run, context: &mut Context<'_>) {
    if run.armed_ms == 0 {
        return;
    }
    let (due_ms, tenant, wf_run_id) = (run.armed_ms, run.tenant.to_string(), run.id());
    let timer_key = key::timer(due_ms, &tenant, &wf_run_id);
    context.effects.timers.push(TimerUpdate { due_ms, tenant, wf_run_id, is_armed: false });
    if run.stored.is_timer_stored {
        context.writes.insert(timer_key, None);
    } else {
        context.writes.remove(&timer_key);
    }
    run.armed_ms = 0;
    run.stored.is_timer_stored = false;
}
