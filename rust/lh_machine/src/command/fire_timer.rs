//! Executes FireTimer: processes the deadlines of a run that are due (03/E-306, 04/TW-52).
//!
//! A run has many deadlines but one timer, whose time is `armed_ms`. The command takes the first route that applies:
//!
//! 1. The id stands for a permit pool, or for an auxiliary record such as a schedule, which handles the timer itself.
//! 2. The retention period has ended, or a deletion is under way: the run is deleted, unless its retention is extended.
//! 3. The timer fires early because the clock was set back, and the run's waits are restarted.
//! 4. The timer is stale, or is early and has no wait to restart: the run does not change.
//! 5. `handle` processes each deadline that is due, and the run advances.

use super::{auxiliary_record, correlated_event, delete_wf_run, run_wf::key_runs, scheduled_wf_run};
use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    claims::{self, late_reports, lost_attempts, outages, overruns},
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{
        self,
        deadline::{ClaimState, Kind},
    },
    invariants::invariant_broken,
    key,
    legal_holds::held_history,
    limits::{permit_pools, run_start},
    missing_records::ancestor_records,
    node::{external_event, sleep, task, task_backoff::RetryAdvice, task_expiry, task_heartbeats, user_task::trigger},
    pb::{self, TaskStatus},
    placement,
    run::{
        self, NodeRunRef, Run, TaskRunRef, advance, control::retention, task_run_ref, waits::clock_set_back,
        waits::deadline, waits::events,
    },
    signatures::ledger,
    state::Context,
    version::{CLOCK_CORRECTION, OUTAGE_TOLERANCE, RETENTION_DUE_CHECK},
};

impl CommandBehavior for internal::FireTimer {
    fn properties(&self) -> CommandProperties<'_> {
        let is_schedule = self.wf_run_id.as_ref().is_some_and(|id| placement::is_schedule(&id.id));
        let class = if is_schedule { AdmissionClass::Run } else { AdmissionClass::ExistingWork };
        CommandProperties::new("TimerDue", class)
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        if permit_pool(self).is_some() {
            return Vec::new();
        }
        let mut keys = ancestor_records(tenant, self.wf_run_id.as_ref());
        let run = keys.first().and_then(|key| state.run(key));
        if let Some((run, from)) = run.and_then(|run| Some((run, delete_wf_run::due(run, self.due_ms)?))) {
            keys.extend(delete_wf_run::spilled_keys(run, from));
            keys.extend(ledger::key_for_deletion(run));
        } else if run.is_none() {
            keys.extend(ledger::expired_keys(state, keys.first()));
            keys.extend(held_history::expired_keys(state, keys.first()));
        }
        keys.extend(key_runs::records_of(state, keys.first()));
        keys
    }

    /// Processes the deadlines that are due and advances the run. A timer other than the armed one is stale and
    /// ignored. A timer that fires before any deadline only arms the next one.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let Some(wf_run_id) = &self.wf_run_id else { return Ok(Reply::Done) };
        if let Some(pool) = permit_pool(self) {
            permit_pools::on_timer(state, stamp, tenant, pool, self.due_ms, effects);
            return Ok(Reply::Done);
        }
        let run_key = key::run(tenant, wf_run_id);
        if let Some(auxiliary) = state.take_auxiliary(&run_key) {
            handle_auxiliary(state, stamp, auxiliary, self, effects);
            return Ok(Reply::Done);
        }
        let Some(mut run) = state.take_run(&run_key) else { return Ok(Reply::Done) };
        if let Some(from) = delete_wf_run::due(&run, self.due_ms)
            && !is_still_retained(&run, self.due_ms, stamp)
        {
            let version = MachineVersion::from_stamp(stamp);
            if let Some(due_ms) = retention::next_review_ms(state, &run, stamp.now_ms, version) {
                retention::extend(&mut run, due_ms, &mut state.context(stamp, effects));
                state.put_run(run);
            } else {
                if run.history.is_deleted_at_end && !run.is_being_deleted() {
                    ledger::keep_for_retention_of(state, stamp, &run, effects);
                }
                delete_wf_run::delete(state, stamp, run, from, effects);
            }
            return Ok(Reply::Done);
        }
        if is_early(&run, self.due_ms, stamp) && clock_set_back::restart_waits(&mut run, stamp) {
            let mut context = state.context(stamp, effects);
            deadline::cancel_timer(&mut run, &mut context);
            deadline::update_timer(&mut run, &mut context);
            state.put_run(run);
            return Ok(Reply::Done);
        }
        if !is_armed_timer(&run, self.due_ms, stamp.now_ms, effects) {
            state.return_run(run);
            return Ok(Reply::Done);
        }
        if MachineVersion::from_stamp(stamp).is_at_least(OUTAGE_TOLERANCE) {
            outages::postpone_timeouts(&mut run, &self.outages, MachineVersion::from_stamp(stamp));
        }
        let stamp = &Stamp { now_ms: command_time(state, &run, stamp.now_ms), ..*stamp };
        let held_events = held_history::expiring_events(state, &run, stamp.now_ms);
        let mut context = state.context_with_ancestors(tenant, wf_run_id, stamp, effects);
        deadline::cancel_timer(&mut run, &mut context);
        for due in deadline::take_due(&mut run, stamp.now_ms) {
            handle(&mut run, &due, self.was_missed, &mut context);
        }
        let run = advance::advance(run, &mut context);
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        held_history::keep(state, tenant, held_events);
        Ok(Reply::Done)
    }
}

/// Returns the permit pool to which the timer belongs, if it does not belong to a run.
fn permit_pool(command: &internal::FireTimer) -> Option<&str> {
    placement::permit_pool(&command.wf_run_id.as_ref()?.id)
}

/// Returns the time at which the command takes effect: that of the earliest deadline, however late it is processed
/// (03/E-230), but not before the latest progress of the run and its ancestors. Later deadlines have timers of their
/// own. Deadlines that only archive or delete data are ignored here, because they set no visible times; they are
/// processed together. The deadlines of a computation's next slice, during which time passes, and of a heartbeat check
/// are ignored too.
fn command_time(state: &State, run: &Run, now_ms: i64) -> i64 {
    let mut advanced_ms = run.advanced_ms;
    let id = run.id();
    let mut above = id.parent_wf_run_id.as_deref();
    while let Some(id) = above {
        advanced_ms = advanced_ms.max(state.run(&key::run(&run.tenant, id)).map_or(0, |run| run.advanced_ms));
        above = id.parent_wf_run_id.as_deref();
    }
    let sets_time = |kind: &Option<Kind>| {
        !matches!(kind, Some(Kind::Archive(_) | Kind::EventRetention(_) | Kind::Continue(_) | Kind::HeartbeatCheck(_)))
    };
    let relevant = run.deadlines.iter().filter(|deadline| sets_time(&deadline.kind));
    let due_ms = relevant.map(|deadline| deadline.due_ms).min().unwrap_or(now_ms);
    due_ms.max(advanced_ms).min(now_ms)
}

/// Returns whether the timer is the armed one and is due. If it was stamped too early because the clock was set back,
/// it is armed again, because nothing else would advance the run.
fn is_armed_timer(run: &Run, due_ms: i64, now_ms: i64, effects: &mut Effects) -> bool {
    let is_armed = run.armed_ms == due_ms;
    if is_armed && due_ms > now_ms {
        effects.timers.push(deadline::armed_timer(run));
    }
    is_armed && due_ms <= now_ms
}

/// Returns whether the armed timer fires before its time, which may have been set by a clock that was ahead.
fn is_early(run: &Run, due_ms: i64, stamp: &Stamp) -> bool {
    run.armed_ms == due_ms && due_ms > stamp.now_ms && MachineVersion::from_stamp(stamp).is_at_least(CLOCK_CORRECTION)
}

/// Returns whether the timer that would delete a run fires before its time. A deletion that has begun continues.
fn is_still_retained(run: &Run, due_ms: i64, stamp: &Stamp) -> bool {
    let is_being_deleted = run.deadlines.iter().any(|deadline| matches!(deadline.kind, Some(Kind::Delete(_))));
    due_ms > stamp.now_ms && !is_being_deleted && MachineVersion::from_stamp(stamp).is_at_least(RETENTION_DUE_CHECK)
}

/// Processes the deadlines of an auxiliary record, which is stored like a run but holds a schedule, a correlation key
/// or events that were posted in advance: events expire (05/E-27), and a schedule starts a run.
fn handle_auxiliary(
    state: &mut State,
    stamp: &Stamp,
    mut auxiliary: Box<Run>,
    command: &internal::FireTimer,
    effects: &mut Effects,
) {
    let due_ms = command.due_ms;
    let has_new_rules = scheduled_wf_run::adopt_zone_rules(&mut auxiliary, command.leader_zone.as_ref(), stamp);
    if is_early(&auxiliary, due_ms, stamp) && scheduled_wf_run::reschedule(&mut auxiliary, stamp) {
        auxiliary_record::put_back_or_delete(state, stamp, auxiliary, effects);
        return;
    }
    if !is_armed_timer(&auxiliary, due_ms, stamp.now_ms, effects) {
        return if has_new_rules { state.put_run(auxiliary) } else { state.return_run(auxiliary) };
    }
    let mut context = state.context(stamp, effects);
    deadline::cancel_timer(&mut auxiliary, &mut context);
    for due in deadline::take_due(&mut auxiliary, stamp.now_ms) {
        handle(&mut auxiliary, &due, command.was_missed, &mut context);
    }
    if matches!(auxiliary.kind, run::TreeRecord::SignatureLedger(_)) {
        return ledger::on_timer(state, stamp, auxiliary, effects);
    }
    if auxiliary.kind.blob().is_some() {
        return crate::blobs::lifetime::put_back_or_delete(state, stamp, auxiliary, effects);
    }
    if matches!(auxiliary.kind, run::TreeRecord::LegalHolds(_)) {
        return held_history::on_timer(state, stamp, auxiliary, effects);
    }
    auxiliary_record::put_back_or_delete(state, stamp, auxiliary, effects);
}

fn handle(run: &mut Run, due: &internal::Deadline, was_missed: bool, context: &mut Context<'_>) {
    let node_ref = NodeRunRef::new(due.thread_run_number, due.position);
    match &due.kind {
        Some(Kind::Sleep(_)) => sleep::on_timer(run, node_ref, context.now_ms),
        Some(Kind::EventTimeout(_)) => external_event::time_out(run, node_ref, context),
        Some(Kind::EventRetention(retention)) => events::expire(run, retention, context.machine_version),
        Some(Kind::TaskRetry(retry)) => {
            let at = TaskRunRef { node_run: node_ref, reminder: retry.reminder };
            if last_attempt_is(run, at, retry.attempt_number, TaskStatus::TaskPending) {
                task::schedule_attempt(run, at, context);
            }
        }
        Some(Kind::TaskTimeout(timeout)) => {
            let at = TaskRunRef { node_run: node_ref, reminder: timeout.reminder };
            // The deadline is stale if the attempt has ended, or has stored a checkpoint since the deadline was set.
            if last_attempt_is(run, at, timeout.attempt_number, TaskStatus::TaskRunning)
                && run.task(at).is_some_and(|task_run| task_run.total_checkpoints == timeout.checkpoints)
                && !overruns::wait_for_function(run, at, timeout, context)
            {
                if let Some(claim) = timeout.claim.filter(|claim| claim.overdue_since_ms != 0) {
                    return overruns::end(run, at, claim, context);
                }
                match timeout.claim.filter(|claim| claim.is_disconnected) {
                    Some(claim) => lost_attempts::record_loss(run, at, claim, "The worker has left without a report"),
                    None => lost_attempts::record_survival(run, at),
                }
                time_out(run, at, timeout.claim, due.due_ms, context);
            }
        }
        Some(Kind::TaskExpiry(_)) => task_expiry::on_timer(run, node_ref, context),
        Some(Kind::HeartbeatCheck(check)) => task_heartbeats::remind_leader(run, node_ref, *check, context),
        Some(Kind::DelayedStart(_)) => run_start::end_delay(run, context),
        Some(Kind::CorrelatedEventTtl(_)) => correlated_event::remove_event(run),
        Some(Kind::ScheduledStart(_)) => scheduled_wf_run::on_due(run, due.due_ms, was_missed, context),
        Some(Kind::UserTaskTrigger(due_trigger)) => {
            trigger::run_action(run, node_ref, due_trigger, due.due_ms, context)
        }
        Some(Kind::Retention(_) | Kind::Delete(_) | Kind::Archive(_) | Kind::Continue(_) | Kind::Abandon(_)) | None => {
        }
    }
}

fn last_attempt_is(run: &Run, at: TaskRunRef, number: i32, status: TaskStatus) -> bool {
    run.task(at).is_some_and(|task_run| {
        task_run.attempts.len() as i64 - 1 == i64::from(number)
            && task_run.attempts.last().is_some_and(|attempt| attempt.status() == status)
    })
}

/// Ends the attempt with the time of its deadline, however late it is processed.
pub(crate) fn time_out(
    run: &mut Run,
    at: TaskRunRef,
    claim: Option<ClaimState>,
    deadline_ms: i64,
    context: &mut Context<'_>,
) {
    let claim = claim.and_then(|claim| claims::describe(run, at, claim));
    task_run_ref::clear_deadlines(run, at);
    let Some((task_run, _)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    if let Some(attempt) = task_run.attempts.last_mut() {
        attempt.set_status(pb::TaskStatus::TaskTimeout);
        attempt.end_time = Some(run::timestamp(deadline_ms));
    }
    task_run.set_status(TaskStatus::TaskTimeout);
    task::end_attempt(run, at, RetryAdvice::default(), context);
    if let Some(claim) = claim {
        late_reports::await_late_report(run, at, claim, context);
    }
}
