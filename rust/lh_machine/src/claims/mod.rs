//! Tracks the claims of running attempts, so that a fault between server and worker costs no retry (decision 069).
//!
//! `table` finds the claims of a worker · `reconcile` executes what a worker says about a claim · `lost_attempts`
//! decides what follows when a worker dies with an attempt · `outages` postpones timeouts · `late_reports` lets a
//! worker reconcile an attempt that has timed out · `overruns` lets a timeout wait for the end of its function
//!
//! The state of a claim is part of its attempt's timeout deadline, which exists exactly as long as the attempt runs.

pub(crate) mod late_reports;
pub(crate) mod lost_attempts;
pub(crate) mod outages;
pub(crate) mod overruns;
mod reconcile;
pub(crate) mod table;

use crate::{
    admin::TaskClaim,
    internal::{
        Deadline,
        deadline::{ClaimState, Kind},
    },
    node::task::task_def_name,
    run::{NodeRunRef, Run, TaskRunRef, milliseconds},
};

/// Returns the TaskRun and the claim to which a deadline belongs. Claims before machine version 18 have no state.
fn of_deadline(deadline: &Deadline) -> Option<(TaskRunRef, ClaimState)> {
    let Some(Kind::TaskTimeout(timeout)) = &deadline.kind else { return None };
    let node_run = NodeRunRef::new(deadline.thread_run_number, deadline.position);
    Some((TaskRunRef { node_run, reminder: timeout.reminder }, timeout.claim?))
}

/// Returns the state of the claim of a TaskRun's running attempt.
pub(crate) fn state_of(run: &Run, at: TaskRunRef) -> Option<ClaimState> {
    state_in(&run.deadlines, at)
}

/// Returns the state of that claim like [`state_of`], given only the deadlines of the run.
pub(crate) fn state_in(deadlines: &[Deadline], at: TaskRunRef) -> Option<ClaimState> {
    deadlines.iter().filter_map(of_deadline).find(|(task_run, _)| *task_run == at).map(|(_, state)| state)
}

/// Replaces the state of the claim of a TaskRun's running attempt.
fn set_state(run: &mut Run, at: TaskRunRef, state: ClaimState) {
    for deadline in &mut run.deadlines {
        let is_meant = of_deadline(deadline).is_some_and(|(task_run, _)| task_run == at);
        if is_meant && let Some(Kind::TaskTimeout(timeout)) = &mut deadline.kind {
            timeout.claim = Some(state);
        }
    }
}

/// Returns the claim of a TaskRun's running attempt as its worker sees it.
pub(crate) fn describe(run: &Run, at: TaskRunRef, state: ClaimState) -> Option<TaskClaim> {
    let task_run = run.task(at)?;
    Some(TaskClaim {
        task_run_id: task_run.id.clone(),
        attempt_number: task_run.attempts.len() as i32 - 1,
        task_def_name: task_def_name(task_run).to_owned(),
        origin: state.origin,
        claimed_ms: task_run.attempts.last()?.start_time.as_ref().map(milliseconds)?,
        is_disconnected: state.is_disconnected,
        has_ended: false,
    })
}

/// Returns the claims of all running attempts of a run, and the claims that a late report could still reconcile.
fn of_run(run: &Run) -> impl Iterator<Item = TaskClaim> {
    let running = run.deadlines.iter().filter_map(of_deadline).filter_map(|(at, state)| describe(run, at, state));
    running.chain(late_reports::listed_claims(run).cloned())
}

/// Returns whether two descriptions, which may be from different times, are of the same claim.
fn is_same(one: &TaskClaim, other: &TaskClaim) -> bool {
    let identity = |claim: &TaskClaim| TaskClaim { is_disconnected: false, has_ended: false, ..claim.clone() };
    identity(one) == identity(other)
}
