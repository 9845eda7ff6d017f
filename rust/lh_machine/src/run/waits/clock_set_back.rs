//! Restarts waits after the clock was ahead and has been set back (decision 018).
//!
//! If the clock was a year ahead when a sleep of one minute began, the sleep would now last for a year and a minute.

use crate::run::{NodeRunRef, Run, TaskRunRef, milliseconds};
use crate::{
    MachineVersion, Stamp,
    claims::outages,
    internal::{Deadline, deadline::Kind},
    node::{sleep, task_backoff, task_heartbeats, user_task},
    version::{REPEATED_OUTAGES, WORKFLOW_TIMERS_RESTART},
};

/// Makes the waits that started in the future start now. Returns whether there were any. Deadlines at an absolute time
/// do not change. Nor do deadlines that only delete or archive data, because it does not matter if they are late.
pub fn restart_waits(run: &mut Run, stamp: &Stamp) -> bool {
    let (now_ms, version) = (stamp.now_ms, MachineVersion::from_stamp(stamp));
    let ahead_ms =
        |deadline: &Deadline| started_ms(run, deadline, version).map_or(0, |started_ms| (started_ms - now_ms).max(0));
    let ahead: Vec<i64> = run.deadlines.iter().map(ahead_ms).collect();
    let mut sleeps = Vec::new();
    for (deadline, ahead_ms) in run.deadlines.iter_mut().zip(&ahead) {
        deadline.due_ms -= ahead_ms;
        if *ahead_ms > 0 && version.is_at_least(REPEATED_OUTAGES) {
            outages::on_clock_set_back(deadline, now_ms);
        }
        if matches!(deadline.kind, Some(Kind::Sleep(_))) {
            sleeps.push((node_of_deadline(deadline), deadline.due_ms));
        }
    }
    for (node_ref, until_ms) in sleeps {
        sleep::show_end(run, node_ref, until_ms);
    }
    ahead.iter().any(|ahead_ms| *ahead_ms > 0)
}

fn node_of_deadline(deadline: &Deadline) -> NodeRunRef {
    NodeRunRef::new(deadline.thread_run_number, deadline.position)
}

/// Returns the start of a wait that has a fixed duration.
fn started_ms(run: &Run, deadline: &Deadline, version: MachineVersion) -> Option<i64> {
    let node_ref = node_of_deadline(deadline);
    let arrival_ms = || run.node_run(node_ref)?.arrival_time.as_ref().map(milliseconds);
    match deadline.kind.as_ref()? {
        Kind::Sleep(_) if sleep::is_duration(run, node_ref) => arrival_ms(),
        // A Python workflow names the end of a timer, but asyncio measures every timer on a monotonic clock.
        Kind::Sleep(_) if run.spec_of(node_ref.thread).is_resumable && version.is_at_least(WORKFLOW_TIMERS_RESTART) => {
            arrival_ms()
        }
        Kind::EventTimeout(_) | Kind::TaskExpiry(_) => arrival_ms(),
        Kind::TaskTimeout(timeout) => {
            let task_run = run.task(TaskRunRef { node_run: node_ref, reminder: timeout.reminder })?;
            Some(deadline.due_ms - i64::from(task_run.timeout_seconds) * 1000)
        }
        Kind::HeartbeatCheck(check) => Some(deadline.due_ms - task_heartbeats::check_interval_ms(check.timeout_ms)),
        Kind::TaskRetry(retry) => {
            let task_run = run.task(TaskRunRef { node_run: node_ref, reminder: retry.reminder })?;
            let ended = usize::try_from(retry.attempt_number).ok()?;
            let computed_ms = || Some(task_backoff::backoff_ms(task_run.exponential_backoff.as_ref()?, ended));
            Some(deadline.due_ms - retry.delay_ms.or_else(computed_ms)?)
        }
        Kind::UserTaskTrigger(trigger) => user_task::trigger::started_ms(run, node_ref, trigger).or_else(arrival_ms),
        Kind::Sleep(_)
        | Kind::Retention(_)
        | Kind::Delete(_)
        | Kind::Archive(_)
        | Kind::Continue(_)
        | Kind::Abandon(_)
        | Kind::DelayedStart(_)
        | Kind::EventRetention(_)
        | Kind::CorrelatedEventTtl(_)
        | Kind::ScheduledStart(_) => None,
    }
}
