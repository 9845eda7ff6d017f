//! Lets a worker reconcile an attempt that has timed out (04/E-2810 to E-2813, decision 080).
//!
//! A timeout says only that the server has heard nothing. The worker's *late report* says that the function has
//! finished, or that it never began. This file stores the report with its attempt, whose status stays. Two rules give
//! it effect:
//!
//! * `reopening` gives the call another attempt, unless the workflow has reacted to the timeout.
//! * `adoption` ends the next attempt of the call with the late result, before any worker gets it. That attempt may
//!   come from `reopening`, from a retry or from a rescue.

pub(crate) mod adoption;
pub(crate) mod reopening;

use std::collections::BTreeSet;

use crate::{
    Effects, Stamp, State,
    admin::TaskClaim,
    internal::{FailureCause, TimedOutAttempt, timed_out_attempt::Word},
    invariants::invariant_broken,
    mutants::{self, Mutant},
    pb::{self, LhStatus, TaskStatus, task_attempt},
    run::{NodeRunRef, Run, TaskRunRef, advance, milliseconds, scope::masking, task_run_ref::is_open},
    state::Context,
    version::{AWAITED_TIMEOUTS, OUTAGE_TOLERANCE},
};

/// Maximum number of the attempts of a run whose reports can count. Each keeps a NodeRun in the record of the run.
const ATTEMPTS_MAX: usize = 256;

/// Age from which a further timeout makes a run forget an attempt without a report, in ms.
const AWAITED_MAX_MS: i64 = 24 * 3_600_000;

fn task_of(entry: &TimedOutAttempt) -> TaskRunRef {
    TaskRunRef::node(NodeRunRef::new(entry.thread_run_number, entry.position))
}

fn number_of(entry: &TimedOutAttempt) -> usize {
    entry.claim.as_ref().map_or(0, |claim| claim.attempt_number as usize)
}

fn attempt_of<'a>(run: &'a Run, entry: &TimedOutAttempt) -> Option<&'a pb::TaskAttempt> {
    run.task(task_of(entry))?.attempts.get(number_of(entry))
}

fn attempt_mut<'a>(run: &'a mut Run, entry: &TimedOutAttempt) -> Option<&'a mut pb::TaskAttempt> {
    run.task_mut(task_of(entry))?.0.attempts.get_mut(number_of(entry))
}

fn error_result(kind: pb::LhErrorType, message: &str) -> task_attempt::Result {
    task_attempt::Result::Error(pb::LhTaskError { r#type: kind as i32, message: message.to_owned() })
}

/// Begins to wait for the late report about an attempt that has just timed out.
///
/// No report is awaited from the workers of the published SDKs, which keep the contract's rules. Nor is it awaited for
/// an activation, which has no effects, or for the reminder of a user task, for which nothing waits.
pub(crate) fn await_late_report(run: &mut Run, at: TaskRunRef, claim: TaskClaim, context: &Context<'_>) {
    let is_task = at.reminder.is_none() && run.nodes.get(&at.node_run).is_some_and(|it| it.activation.is_none());
    let is_ours = claim.origin.is_some_and(|origin| origin.worker != 0);
    if !(is_task && is_ours && context.machine_version.is_at_least(OUTAGE_TOLERANCE)) {
        return;
    }
    let mut entries = std::mem::take(&mut run.history.timed_out_attempts);
    entries.retain(|entry| {
        let ended_ms = attempt_of(run, entry).and_then(|attempt| attempt.end_time.as_ref()).map_or(0, milliseconds);
        entry.word() == Word::Finished || context.now_ms - ended_ms < AWAITED_MAX_MS
    });
    if entries.len() >= ATTEMPTS_MAX {
        // An entry without a report is dropped first, because a rescue that waits for a permit may depend on a late
        // report that has arrived.
        entries.remove(entries.iter().position(|entry| entry.word() == Word::Awaited).unwrap_or(0));
    }
    let was_silent = claim.is_disconnected;
    let has_retry = run.task(at).is_some_and(|task_run| is_open(task_run.status()));
    entries.push(TimedOutAttempt {
        thread_run_number: at.node_run.thread,
        position: at.node_run.position,
        claim: Some(TaskClaim { is_disconnected: false, has_ended: was_silent && !has_retry, ..claim }),
        was_silent,
        ..Default::default()
    });
    run.history.timed_out_attempts = entries;
}

/// Returns the NodeRuns that must stay in the record of their run.
pub(crate) fn needed_nodes(run: &Run) -> BTreeSet<NodeRunRef> {
    run.history.timed_out_attempts.iter().map(|entry| task_of(entry).node_run).collect()
}

fn awaited_claim(entry: &TimedOutAttempt) -> Option<&TaskClaim> {
    entry.claim.as_ref().filter(|_| entry.word() == Word::Awaited)
}

/// Returns the claims that a worker must learn of although their attempts have ended, in case they have never arrived.
pub(super) fn listed_claims(run: &Run) -> impl Iterator<Item = &TaskClaim> {
    let may_continue = !matches!(run.wf_run.status(), LhStatus::Completed | LhStatus::Exception);
    let awaited = run.history.timed_out_attempts.iter().filter_map(awaited_claim);
    awaited.filter(move |claim| claim.has_ended && may_continue)
}

/// Returns the index and the claim of an attempt whose late report is awaited.
pub(crate) fn find<'a>(run: &'a Run, id: &pb::TaskRunId, attempt_number: i32) -> Option<(usize, &'a TaskClaim)> {
    let entries = run.history.timed_out_attempts.iter().enumerate();
    let mut awaited = entries.filter_map(|(index, entry)| Some((index, awaited_claim(entry)?)));
    let found = awaited.find(|(_, it)| it.task_run_id.as_ref() == Some(id) && it.attempt_number == attempt_number);
    found.filter(|_| !run.is_being_deleted())
}

/// Returns whether a run has a late report that has not taken effect.
pub(crate) fn has_late_report(run: &Run) -> bool {
    run.history.timed_out_attempts.iter().any(|entry| entry.word() != Word::Awaited)
}

/// Keeps the description of an exception for the late report that follows it.
pub(crate) fn describe_failure(run: &mut Run, index: usize, mut cause: FailureCause) {
    if let Some(task_run) = run.task(task_of(&run.history.timed_out_attempts[index])) {
        masking::mask_cause(&task_run.input_variables, &mut cause);
    }
    run.add_grown_bytes(prost::Message::encoded_len(&cause));
    run.history.timed_out_attempts[index].cause = Some(cause);
}

/// Calls `store` to add a late report to a run, and continues the run as far as the report allows.
pub(crate) fn take_late_report(
    (state, stamp, effects): (&mut State, &Stamp, &mut Effects),
    run_key: &[u8],
    store: impl FnOnce(&mut Run, &mut Context<'_>),
) {
    let Some(mut run) = state.take_run(run_key) else { return };
    let mut context = state.context_with_ancestors(&run.tenant, &run.id(), stamp, effects);
    store(&mut run, &mut context);
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
    reopening::continue_failed_run(state, stamp, run_key, effects);
}

/// Stores the report that an attempt never began. Like an attempt that was handed back, it then uses no retry
/// (04/TW-55a).
pub(crate) fn store_never_began(run: &mut Run, index: usize, context: &mut Context<'_>) {
    let entry = &mut run.history.timed_out_attempts[index];
    entry.set_word(Word::NeverBegan);
    entry.was_silent = true;
    let entry = entry.clone();
    if let Some(attempt) = attempt_mut(run, &entry) {
        let message = "The worker has reported since that the task never began.";
        attempt.result = Some(error_result(pb::LhErrorType::InternalError, message));
    }
    if let Some((task_run, _)) = run.task_mut(task_of(&entry)).filter(|(task_run, _)| is_open(task_run.status())) {
        task_run.total_attempts = task_run.total_attempts.saturating_add(1);
    }
    super::lost_attempts::record_survival(run, task_of(&entry));
    reopening::reopen_call(run, &entry, context);
}

/// Stores a late report. `record` checks and masks it, and writes it to its attempt, as for a running attempt.
pub(crate) fn store_report(
    run: &mut Run,
    index: usize,
    report: &pb::ReportTaskRun,
    context: &mut Context<'_>,
    record: impl FnOnce(&mut Run, &Context<'_>),
) {
    if report.has_not_begun || mutants::is_on(Mutant::LateResultTakenForNeverBegun) {
        return store_never_began(run, index, context);
    }
    let mut entry = run.history.timed_out_attempts.remove(index);
    let at = task_of(&entry);
    super::lost_attempts::record_survival(run, at);
    // Without an exception of its own, the function was interrupted, so the timeout stands.
    if report.status() == TaskStatus::TaskFailed && entry.cause.is_none() {
        return;
    }
    let task_status = run.task(at).map(pb::TaskRun::status).unwrap_or_default();
    let timed_out = attempt_of(run, &entry).and_then(|attempt| attempt.end_time);
    record(run, context);
    if let Some((task_run, _)) = run.task_mut(at) {
        task_run.set_status(task_status);
    }
    let Some(attempt) = attempt_mut(run, &entry) else { return invariant_broken("the late attempt exists") };
    let finished = std::mem::replace(&mut attempt.end_time, timed_out);
    entry.status = std::mem::replace(&mut attempt.status, TaskStatus::TaskTimeout as i32);
    // If the function has finished in time, only its report was late. A worker whose clock is behind cannot show that.
    let [started, finished, timed_out] =
        [attempt.start_time, finished, timed_out].map(|it| it.as_ref().map(milliseconds));
    let is_behind = finished == started && context.machine_version.is_at_least(AWAITED_TIMEOUTS);
    entry.was_silent |= finished < timed_out && !is_behind;
    entry.set_word(Word::Finished);
    let is_retried = entry.status() == TaskStatus::TaskFailed && is_open(task_status) && !report.is_final;
    if entry.status() == TaskStatus::TaskSuccess || reopening::counts(run, &entry) && !is_retried {
        run.history.timed_out_attempts.insert(index, entry.clone());
        reopening::reopen_call(run, &entry, context);
    }
}
