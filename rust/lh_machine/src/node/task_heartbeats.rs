//! Executes ExpireAttempt, and reminds the leader of the attempts that need heartbeats (04/TW-54c).
//!
//! Heartbeats never reach the machine: the leader counts them in memory. An effect of the claim tells the leader about
//! the attempt. A recurring deadline, the *heartbeat check*, repeats that effect, so that a new leader finds the
//! attempt even if its worker has died meanwhile. If the heartbeats stop, the leader proposes ExpireAttempt.

use crate::{
    Effects, HeartbeatAttempt, MachineVersion, Rejection, Reply, Stamp, State,
    claims::{self, lost_attempts},
    command::{self, AdmissionClass, CommandBehavior, CommandProperties, fire_timer},
    internal::{
        self, Deadline,
        deadline::{ClaimState, HeartbeatCheck, Kind},
    },
    key,
    missing_records::ancestor_records,
    pb::{self, TaskStatus, task_attempt},
    run::{NodeRunRef, Run, TaskRunRef, advance, milliseconds, task_run_ref, waits::deadline},
    state::Context,
    version::{HEARTBEATS, OUTAGE_TOLERANCE},
};

/// Valid heartbeat timeouts, in ms. Workers send two heartbeats a second, and an election takes up to two seconds.
pub const HEARTBEAT_TIMEOUT_MS: std::ops::RangeInclusive<u32> = 2_000..=86_400_000;

/// Interval of heartbeat checks, in heartbeat timeouts. It is long, because each check is a log entry, and matters only
/// if worker and leader fail together.
const TIMEOUTS_PER_CHECK: i64 = 4;

/// Further heartbeat timeouts for which a retry waits if a worker is silent but its connection is not closed, because
/// the worker may have the result. With the defaults, the retry waits for the task's timeout.
const GRACE_TIMEOUTS: u32 = 3;

impl CommandBehavior for internal::ExpireAttempt {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("ExpireAttempt", AdmissionClass::ExistingWork)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref()))
    }

    /// Ends the attempt like its overall timeout, with an error that names the cause.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        if MachineVersion::from_stamp(stamp).is_before(HEARTBEATS) {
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
        let evidence = match state.run(&run_key).map_or(0, |run| grace_ms(&run.deadlines, at)) {
            0 => format!("The worker sent no heartbeat for {} seconds", f64::from(timeout_ms) / 1000.0),
            _ => "The worker has stopped sending heartbeats".to_owned(),
        };
        end_lost_attempt((state, stamp, effects), (&run_key, at), &evidence);
        Ok(Reply::Done)
    }
}

/// Times out a running attempt whose worker is gone. `evidence` is the start of the attempt's error message.
pub(crate) fn end_lost_attempt(
    (state, stamp, effects): (&mut State, &Stamp, &mut Effects),
    (run_key, at): (&[u8], TaskRunRef),
    evidence: &str,
) {
    let Some(mut run) = state.take_run(run_key) else { return };
    let mut context = state.context_with_ancestors(&run.tenant, &run.id(), stamp, effects);
    let claim = claims::state_of(&run, at).map(|claim| ClaimState { is_disconnected: true, ..claim });
    match claim {
        Some(claim) if claim.overdue_since_ms != 0 => claims::overruns::end(&mut run, at, claim, &mut context),
        Some(claim) => {
            lost_attempts::record_loss(&mut run, at, claim, evidence);
            fire_timer::time_out(&mut run, at, Some(claim), stamp.now_ms, &mut context);
        }
        None => {
            if let Some(attempt) = run.task_mut(at).and_then(|(task_run, _)| task_run.attempts.last_mut()) {
                let error =
                    pb::LhTaskError { r#type: pb::LhErrorType::Timeout as i32, message: format!("{evidence}.") };
                attempt.result = Some(task_attempt::Result::Error(error));
            }
            fire_timer::time_out(&mut run, at, None, stamp.now_ms, &mut context);
        }
    }
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}

/// Begins the heartbeats of an attempt that was just claimed, if its call or its poll asks for them (04/E-2820, E-7610).
/// Returns whether its function continues when its worker loses contact.
pub(crate) fn begin(run: &mut Run, at: TaskRunRef, claim: &internal::ClaimTask, context: &mut Context<'_>) -> bool {
    let origin = claim.origin.filter(|_| context.machine_version.is_at_least(OUTAGE_TOLERANCE)).unwrap_or_default();
    let Some((task_run, task_state)) = run.task_mut(at) else { return false };
    let options = task_state.attempt_options.as_deref().filter(|_| origin.takes_attempt_options);
    let (silence_timeout_ms, absence_timeout_ms) = match options.and_then(|options| options.heartbeat_timeout_ms) {
        None => (claim.heartbeat_timeout_ms, origin.absence_timeout_ms),
        Some(0) => (0, 0),
        Some(given_ms) => (given_ms.clamp(*HEARTBEAT_TIMEOUT_MS.start(), *HEARTBEAT_TIMEOUT_MS.end()), 0),
    };
    let timeout_ms = silence_timeout_ms.max(absence_timeout_ms);
    if timeout_ms == 0 || context.machine_version.is_before(HEARTBEATS) {
        return false;
    }
    // A task that was just lost may be repeated even without retries, because a second loss in a row uses no retry
    // (04/E-2311).
    let may_be_repeated = (task_run.attempts.len() as i32) < task_run.total_attempts || task_state.losses_in_a_row > 0;
    let can_be_cancelled = silence_timeout_ms > 0;
    let outlasts_silence = absence_timeout_ms > 0 && !(may_be_repeated && can_be_cancelled);
    let grace_ms = match outlasts_silence {
        true => task_run.timeout_seconds.unsigned_abs().saturating_mul(1000),
        false => absence_timeout_ms.saturating_mul(GRACE_TIMEOUTS),
    };
    let attempt_number = task_run.attempts.len() as i32 - 1;
    let check = HeartbeatCheck { attempt_number, reminder: at.reminder, timeout_ms, grace_ms };
    remind_leader(run, at.node_run, check, context);
    outlasts_silence
}

/// Tells the leader about a running attempt, at its claim and at each heartbeat check, and sets the next check.
pub(crate) fn remind_leader(run: &mut Run, node_ref: NodeRunRef, check: HeartbeatCheck, context: &mut Context<'_>) {
    let at = TaskRunRef { node_run: node_ref, reminder: check.reminder };
    let Some(attempt) = describe(run, at, &check) else { return };
    context.effects.heartbeat_attempts.push(attempt);
    let due_ms = context.now_ms.saturating_add(check_interval_ms(check.timeout_ms));
    deadline::add(run, node_ref, due_ms, Kind::HeartbeatCheck(check));
}

/// Tells the leader about a running attempt again, because its claim has changed.
pub(crate) fn update_leader(run: &Run, at: TaskRunRef, effects: &mut Effects) {
    effects.heartbeat_attempts.extend(check_of(&run.deadlines, at).and_then(|check| describe(run, at, check)));
}

fn describe(run: &Run, at: TaskRunRef, check: &HeartbeatCheck) -> Option<HeartbeatAttempt> {
    Some(HeartbeatAttempt {
        claimed_ms: claimed_ms(run, at, check.attempt_number)?,
        task_run_id: run.task(at)?.id.clone()?,
        attempt_number: check.attempt_number,
        timeout_ms: check.timeout_ms,
        grace_ms: if is_closed(&run.deadlines, at) { 0 } else { check.grace_ms },
    })
}

fn check_of(deadlines: &[Deadline], at: TaskRunRef) -> Option<&HeartbeatCheck> {
    deadlines.iter().find_map(|deadline| task_run_ref::heartbeat_check(deadline, at))
}

fn is_closed(deadlines: &[Deadline], at: TaskRunRef) -> bool {
    claims::state_in(deadlines, at).is_some_and(|claim| claim.is_closed)
}

/// Returns how long the running attempt of a TaskRun may be silent beyond its heartbeat timeout.
pub(crate) fn grace_ms(deadlines: &[Deadline], at: TaskRunRef) -> u32 {
    check_of(deadlines, at).filter(|_| !is_closed(deadlines, at)).map_or(0, |check| check.grace_ms)
}

/// Returns the time between two heartbeat checks.
pub(crate) fn check_interval_ms(timeout_ms: u32) -> i64 {
    TIMEOUTS_PER_CHECK * i64::from(timeout_ms)
}

/// Returns the heartbeat timeout of the running attempt of a TaskRun, if it has one.
pub(crate) fn heartbeat_timeout_ms(deadlines: &[Deadline], at: TaskRunRef) -> Option<u32> {
    check_of(deadlines, at).map(|check| check.timeout_ms)
}

/// Returns when an attempt was claimed, if it is running.
fn claimed_ms(run: &Run, at: TaskRunRef, attempt_number: i32) -> Option<i64> {
    let attempt = run.task(at)?.attempts.get(usize::try_from(attempt_number).ok()?)?;
    attempt.start_time.as_ref().filter(|_| attempt.status() == TaskStatus::TaskRunning).map(milliseconds)
}
