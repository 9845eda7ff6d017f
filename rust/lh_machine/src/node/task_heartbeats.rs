//! Executes ExpireAttempt, and reminds the leader of the attempts that need heartbeats (04/TW-54c).
//!
//! Heartbeats never reach the machine: the leader counts them in memory. An effect of the claim names the attempt. A
//! recurring deadline repeats it, so that a new leader finds the attempt even if its worker has died meanwhile.

use crate::{
    Effects, HeartbeatAttempt, MachineVersion, Rejection, Reply, Stamp, State,
    claims::{self, lost_attempts},
    command::{self, AdmissionClass, CommandBehavior, CommandProperties, fire_timer},
    internal::{
        self, Deadline,
        deadline::{HeartbeatCheck, Kind},
    },
    key,
    missing_records::ancestor_records,
    pb::{self, TaskStatus, task_attempt},
    run::{NodeRunRef, Run, TaskRunRef, advance, deadline, milliseconds, task_run_ref},
    state::Context,
};

/// Interval of reminders, in heartbeat timeouts. Each is a log entry, and matters only if worker and leader fail
/// together.
const TIMEOUTS_PER_CHECK: i64 = 4;

impl CommandBehavior for internal::ExpireAttempt {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("ExpireAttempt", AdmissionClass::ExistingWork)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref()))
    }

    /// Ends the attempt like its overall timeout, with an error that names the cause.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        if !MachineVersion::from_stamp(stamp).knows_heartbeats() {
            return Err(command::empty_command());
        }
        let Some(id) = &self.task_run_id else { return Ok(Reply::Done) };
        let (Some(wf_run_id), Some(at)) = (&id.wf_run_id, TaskRunRef::parse(&id.task_guid)) else {
            return Ok(Reply::Done);
        };
        let run_key = key::run(tenant, wf_run_id);
        let timeout_ms = state.run(&run_key).and_then(|run| {
            let is_same = run.task(at)?.id == self.task_run_id
                && claimed_ms(run, at, self.attempt_number) == Some(self.claimed_ms);
            heartbeat_timeout_ms(&run.deadlines, at).filter(|_| is_same)
        });
        let Some(timeout_ms) = timeout_ms else { return Ok(Reply::Done) };
        let Some(mut run) = state.take_run(&run_key) else { return Ok(Reply::Done) };
        let mut context = state.context_with_ancestors(tenant, wf_run_id, stamp, effects);
        let evidence = format!("The worker sent no heartbeat for {} seconds", f64::from(timeout_ms) / 1000.0);
        if let Some(claim) = claims::state_of(&run, at) {
            lost_attempts::record_loss(&mut run, at, claim, &evidence);
        } else if let Some(attempt) = run.task_mut(at).and_then(|(task_run, _)| task_run.attempts.last_mut()) {
            let message = format!("{evidence}.");
            let error = pb::LhTaskError { r#type: pb::LhErrorType::Timeout as i32, message };
            attempt.result = Some(task_attempt::Result::Error(error));
        }
        fire_timer::time_out(&mut run, at, stamp.now_ms, &mut context);
        let run = advance::advance(run, &mut context);
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        Ok(Reply::Done)
    }
}

/// Names a running attempt to the leader, at its claim and at each deadline, and sets the next deadline.
pub(crate) fn remind_leader(run: &mut Run, node_ref: NodeRunRef, check: HeartbeatCheck, context: &mut Context<'_>) {
    let HeartbeatCheck { attempt_number, reminder, timeout_ms } = check;
    let at = TaskRunRef { node_run: node_ref, reminder };
    let Some(claimed_ms) = claimed_ms(run, at, attempt_number) else { return };
    let task_run_id = run.task(at).and_then(|task_run| task_run.id.clone()).unwrap_or_default();
    let attempt = HeartbeatAttempt { task_run_id, attempt_number, claimed_ms, timeout_ms };
    context.effects.heartbeat_attempts.push(attempt);
    let due_ms = context.now_ms.saturating_add(check_interval_ms(timeout_ms));
    deadline::add(run, node_ref, due_ms, Kind::HeartbeatCheck(check));
}

/// Returns the time between two reminders.
pub(crate) fn check_interval_ms(timeout_ms: u32) -> i64 {
    TIMEOUTS_PER_CHECK * i64::from(timeout_ms)
}

/// Returns the heartbeat timeout of the running attempt of a TaskRun, if it has one.
pub(crate) fn heartbeat_timeout_ms(deadlines: &[Deadline], at: TaskRunRef) -> Option<u32> {
    deadlines.iter().find_map(|deadline| Some(task_run_ref::heartbeat_check(deadline, at)?.timeout_ms))
}

/// Returns when an attempt was claimed, if it is running.
fn claimed_ms(run: &Run, at: TaskRunRef, attempt_number: i32) -> Option<i64> {
    let attempt = run.task(at)?.attempts.get(usize::try_from(attempt_number).ok()?)?;
    attempt.start_time.as_ref().filter(|_| attempt.status() == TaskStatus::TaskRunning).map(milliseconds)
}
