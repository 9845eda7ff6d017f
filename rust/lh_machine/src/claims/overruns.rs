//! Lets the timeout of an attempt wait until its function has stopped (04/E-7030, decision 080).
//!
//! A thread cannot be interrupted, and an `async` function may need time to clean up. So if the worker is in contact
//! and has not reported that the function has stopped, the attempt becomes *overdue* and stays RUNNING. The worker's
//! next report ends it as timed out. A result in that report counts as a late one (`late_reports`).
//!
//! A function that does not stop in time has *hung*. Its run then fails, because a retry or an `except` block would run
//! beside it (04/E-7032).

use super::lost_attempts;
use crate::{
    Effects, Stamp, State,
    command::fire_timer,
    internal::{
        Deadline,
        deadline::{ClaimState, Kind, TaskTimeout},
    },
    invariants::invariant_broken,
    node::task_heartbeats::heartbeat_timeout_ms,
    pb::{self, TaskStatus},
    run::{NodeRunRef, Run, TaskRunRef, advance, waits::deadline},
    state::Context,
};

/// Interval at which an overdue attempt is checked for the loss of its worker, in ms.
const CHECK_INTERVAL_MS: i64 = 5_000;

/// Maximum time for which an attempt is overdue, in ms. Workers give a function up much earlier, unless their event
/// loop is blocked, or other tasks delay the replacement of their process.
const OVERDUE_MAX_MS: i64 = 600_000;

/// Returns whether the running attempt of a TaskRun has used up its time.
pub(crate) fn is_overdue(deadlines: &[Deadline], at: TaskRunRef) -> bool {
    super::state_in(deadlines, at).is_some_and(|claim| claim.overdue_since_ms != 0)
}

fn reports_timeouts(claim: ClaimState) -> bool {
    claim.origin.is_some_and(|origin| origin.reports_timeouts)
}

/// Sets the next check of an attempt whose `timeout` is due, if its function may still be running. Returns whether it
/// did.
pub(crate) fn wait_for_function(
    run: &mut Run,
    at: TaskRunRef,
    timeout: &TaskTimeout,
    context: &mut Context<'_>,
) -> bool {
    let Some(claim) = timeout.claim.filter(|claim| reports_timeouts(*claim) && !claim.has_stopped) else {
        return false;
    };
    let was_overdue = claim.overdue_since_ms != 0;
    let overdue_since_ms = if was_overdue { claim.overdue_since_ms } else { context.now_ms };
    // A process that makes way for a new one closes its connection before it exits. Its heartbeats then end the wait.
    let is_exiting = was_overdue && claim.is_closed && heartbeat_timeout_ms(&run.deadlines, at).is_some();
    let is_activation = run.nodes.get(&at.node_run).is_some_and(|record| record.activation.is_some());
    if is_activation || claim.is_disconnected && !is_exiting {
        return false;
    }
    if context.now_ms - overdue_since_ms >= OVERDUE_MAX_MS {
        record_hang(run, at);
        return false;
    }
    let next = TaskTimeout { claim: Some(ClaimState { overdue_since_ms, ..claim }), ..*timeout };
    deadline::add(run, at.node_run, context.now_ms + CHECK_INTERVAL_MS, Kind::TaskTimeout(next));
    if !was_overdue {
        context.effects.stopped_runs.push(run.key.clone());
    }
    true
}

fn record_hang(run: &mut Run, at: TaskRunRef) {
    let Some((task_run, task)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    task.has_hung = true;
    if let Some(attempt) = task_run.attempts.last_mut() {
        let message = "Its function is still running ten minutes later, so nothing may follow it. Restart its worker, \
                       and then rescue the run.";
        let error = pb::LhTaskError { r#type: pb::LhErrorType::Timeout as i32, message: message.to_owned() };
        attempt.result = Some(pb::task_attempt::Result::Error(error));
    }
}

/// Returns whether the task of a NodeRun has ended although its function was still running.
pub(crate) fn has_hung(run: &Run, node_ref: NodeRunRef) -> bool {
    run.nodes.get(&node_ref).and_then(|record| record.task_state.as_ref()).is_some_and(|task| task.has_hung)
}

/// What a report on a running attempt has done to its timeout.
pub(crate) enum TimeoutReport {
    /// Nothing: the report ends the attempt as usual.
    Unrelated,
    /// The report only says that the function has stopped.
    Taken,
    /// The attempt has timed out now, so the report is a late one.
    Late,
}

/// Handles a report on a running attempt, if it concerns the timeout.
pub(crate) fn on_report(
    (state, stamp, effects): (&mut State, &Stamp, &mut Effects),
    (run_key, at): (&[u8], TaskRunRef),
    report: &pb::ReportTaskRun,
) -> TimeoutReport {
    let claim = state.run(run_key).and_then(|run| super::state_of(run, at)).filter(|claim| reports_timeouts(*claim));
    let is_timeout = report.status() == TaskStatus::TaskTimeout;
    let Some(claim) = claim.filter(|claim| is_timeout || claim.overdue_since_ms != 0) else {
        return TimeoutReport::Unrelated;
    };
    let Some(mut run) = state.take_run(run_key) else { return TimeoutReport::Unrelated };
    if claim.overdue_since_ms == 0 {
        // Workers stop functions a moment early. The attempt ends at its usual time.
        super::set_state(&mut run, at, ClaimState { has_stopped: true, ..claim });
        state.put_run(run);
        return TimeoutReport::Taken;
    }
    let mut context = state.context_with_ancestors(&run.tenant, &run.id(), stamp, effects);
    end(&mut run, at, claim, &mut context);
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
    if is_timeout { TimeoutReport::Taken } else { TimeoutReport::Late }
}

/// Times out an overdue attempt. Its function was too slow, whatever has become of its worker since.
pub(crate) fn end(run: &mut Run, at: TaskRunRef, claim: ClaimState, context: &mut Context<'_>) {
    lost_attempts::record_survival(run, at);
    // It ends at its deadline. With a later time, its late report would count as one that has finished in time.
    let claim = ClaimState { is_disconnected: false, ..claim };
    fire_timer::time_out(run, at, Some(claim), claim.overdue_since_ms, context);
}
