//! Reads what a worker's server needs to know of a running attempt, such as how long it may continue.

use prost::Message;

use super::{FetchedRecords, ReadInterrupt, get::record_in, view::with_run};
use crate::{
    MachineVersion, Rejection, State,
    claims::{outages::AttemptTimeout, overruns},
    internal::{self, deadline::Kind},
    node::{
        task,
        task_heartbeats::{grace_ms, heartbeat_timeout_ms},
    },
    pb::TaskStatus,
    run::{TaskRunRef, control::withdrawal::stopped_thread, halt, milliseconds},
    version::{HANDED_BACK_TASKS, WITHDRAWN_ATTEMPTS},
};

/// Returns an [`internal::TaskAttemptState`]. Errors: `NOT_FOUND` if there is no such attempt, also after its run was
/// deleted.
pub(super) fn task_attempt(
    state: &State,
    tenant: &str,
    id: &internal::TaskAttemptId,
    fetched: &FetchedRecords,
    now_ms: i64,
) -> Result<Vec<u8>, ReadInterrupt> {
    let task_run_id = id.task_run_id.clone().unwrap_or_default();
    let wf_run_id = task_run_id.wf_run_id.clone().unwrap_or_default();
    let unknown = || Rejection::not_found(format!("Couldn't find TaskRun {}.", task_run_id.task_guid));
    let at = TaskRunRef::parse(&task_run_id.task_guid).ok_or_else(unknown)?;
    with_run(state, tenant, &wf_run_id, fetched, |view| {
        let record = record_in(&view, tenant, at.node_run, "TaskRun", fetched)?;
        let found = at.find(&record).filter(|task_run| task_run.id.as_ref() == Some(&task_run_id));
        let (task_run, task_state) = found.zip(at.find_state(&record)).ok_or_else(unknown)?;
        let number = usize::try_from(id.attempt_number).map_err(|_| unknown())?;
        let attempt = task_run.attempts.get(number).ok_or_else(unknown)?;
        let is_timeout = |deadline: &&internal::Deadline| {
            (deadline.thread_run_number, deadline.position) == (at.node_run.thread, at.node_run.position)
                && matches!(&deadline.kind, Some(Kind::TaskTimeout(timeout)) if timeout.reminder == at.reminder)
        };
        let version = MachineVersion::from_number(state.applied().machine_version);
        let postponed_ms = |deadline: &internal::Deadline| {
            let postpone = |timeout: AttemptTimeout, outage| timeout.postponed(outage, version).unwrap_or(timeout);
            let timeout = AttemptTimeout::new(deadline, task_run);
            timeout.map_or(deadline.due_ms, |timeout| id.outages.iter().fold(timeout, postpone).due_ms)
        };
        let due_ms = view.deadlines.iter().filter(is_timeout).map(postponed_ms).max();
        // A worker is told about a stop only if it can hand the attempt back safely. Before machine version 7, a task
        // that was handed back failed. Before version 9, a reminder that was handed back was queued again at once.
        let is_returnable =
            version.is_at_least(WITHDRAWN_ATTEMPTS) || at.reminder.is_none() && version.is_at_least(HANDED_BACK_TASKS);
        let find = |number| view.thread(number);
        let stopped = stopped_thread(at.node_run.thread, &find).filter(|_| is_returnable);
        let is_running = attempt.status() == TaskStatus::TaskRunning;
        let attempt_state = internal::TaskAttemptState {
            task_def_name: task_run.task_def_id.as_ref().map(|id| id.name.clone()).unwrap_or_default(),
            is_running,
            is_stopped: view.is_cancelled
                || record.is_abandoned
                || stopped.is_some_and(|it| halt::has_lost_race(it, &find)),
            is_halted: stopped.is_some(),
            is_overdue: overruns::is_overdue(view.deadlines, at),
            remaining_ms: due_ms.map_or(0, |due_ms| due_ms.saturating_sub(now_ms)),
            is_masked: task::is_masked(task_state) || task_run.input_variables.iter().any(|input| input.masked),
            heartbeat_timeout_ms: heartbeat_timeout_ms(view.deadlines, at).filter(|_| is_running).unwrap_or(0),
            grace_ms: grace_ms(view.deadlines, at),
            claimed_ms: attempt.start_time.as_ref().map_or(0, milliseconds),
        };
        Ok(attempt_state.encode_to_vec())
    })
}
