//! Counts work that is running without the permit that it would need now (04/L-10).
//!
//! That happens if its limit or its key is newer than its start. Such work gets the permit without asking, even if the
//! pool is full.

use super::{Requester, permits, requester::MAIN_THREAD, run_start};
use crate::{
    admin::Limit,
    internal::{CountPermit, HeldPermit, ReturnPermit, receive_message::Message},
    invariants::invariant_broken,
    node::task,
    pb::TaskStatus,
    run::{Run, TaskRunRef, milliseconds},
    state::Context,
    version::RUNNING_WORK_COUNTS,
};

/// Applies the limit with this name to a run and its running attempts. A run that waits requests the permits that it
/// needs now. The caller advances the run.
pub fn count_work(mut run: Box<Run>, limit: &str, context: &mut Context<'_>) -> Box<Run> {
    for RunningAttempt { at, task_def, started_ms } in running_attempts(&run) {
        count(&mut run, Requester::Attempt { at, task_def: &task_def }, limit, started_ms, context);
    }
    if run_start::is_waiting(&run) {
        return run_start::proceed(run, context);
    }
    if !run.is_terminal() {
        let started_ms = run.wf_run.start_time.as_ref().map_or(context.now_ms, milliseconds);
        count(&mut run, Requester::Run, limit, started_ms, context);
    }
    run
}

/// Moves a run to the pools of its new keys, and to its new place among the waiting runs, after a client has corrected
/// a variable. The caller advances the run.
pub fn on_corrected(mut run: Box<Run>, thread: i32, variable: &str, context: &mut Context<'_>) -> Box<Run> {
    if thread != MAIN_THREAD || context.machine_version.is_before(RUNNING_WORK_COUNTS) {
        return run;
    }
    let all = Requester::Run.limits(&run, context);
    let orders_by = |limit: &Limit| limit.priority_by == variable || limit.fair_by == variable;
    if all.is_some_and(|all| all.priority().into_iter().chain(all.fair_by()).any(|limit| orders_by(limit))) {
        run = update_order(run, context);
    }
    let limits = Requester::Run.limits(&run, context).into_iter().flat_map(|limits| limits.with_permits());
    for limit in limits.filter(|limit| limit.by == variable) {
        run = count_work(run, &limit.name, context);
    }
    run
}

/// Gives a run the priority and the `fair_by` key of its present variables. If these have changed, a run that waits
/// requests its permit again.
fn update_order(mut run: Box<Run>, context: &mut Context<'_>) -> Box<Run> {
    let order = Requester::Run.order(&run, context);
    if Requester::Run.state(&run).is_none_or(|state| state.order == order) {
        return run;
    }
    let Some(state) = Requester::Run.state_mut(&mut run) else { return run };
    state.order = order;
    let Some(awaited) = state.permits.extract_if(.., |held| !held.is_granted).next() else { return run };
    let messages = permits::return_message(&run, Requester::Run, awaited).into_iter().collect();
    permits::send(&run.tenant, messages, context.slots, context.effects);
    run_start::proceed(run, context)
}

/// An attempt that a worker has.
struct RunningAttempt {
    at: TaskRunRef,
    task_def: String,
    /// Time of its claim.
    started_ms: i64,
}

fn running_attempts(run: &Run) -> Vec<RunningAttempt> {
    let all = run.nodes.iter().flat_map(|(node_run, record)| {
        let reminders = record.reminders.iter().map(|reminder| Some(reminder.event_number));
        std::iter::once(None).chain(reminders).map(|reminder| TaskRunRef { node_run: *node_run, reminder })
    });
    let running = all.filter_map(|at| {
        let task_run = run.task(at)?;
        let attempt = task_run.attempts.last().filter(|attempt| attempt.status() == TaskStatus::TaskRunning)?;
        let started_ms = milliseconds(attempt.start_time.as_ref()?);
        Some(RunningAttempt { at, task_def: task::task_def_name(task_run).to_owned(), started_ms })
    });
    running.collect()
}

/// Gives a requester the permit of a limit, in place of any other permit of that limit. The pool is informed even if
/// the requester has the permit already: a limit that was deleted in between has forgotten it.
fn count(run: &mut Run, requester: Requester<'_>, limit: &str, started_ms: i64, context: &mut Context<'_>) {
    let needed = requester.needed_permits(run, context, |other| other.name == limit).pop();
    if needed.is_none() && requester.state(run).is_none() {
        return;
    }
    let Some(state) = requester.state_mut(run) else { return invariant_broken("the requester exists") };
    let is_other = |held: &mut HeldPermit| {
        run_start::limit_name(&held.pool) == limit && needed.as_ref().is_none_or(|needed| needed.pool != held.pool)
    };
    let others: Vec<HeldPermit> = state.permits.extract_if(.., is_other).collect();
    let counted = needed.map(|needed| {
        let held = state.permits.iter().find(|held| held.pool == needed.pool).map(|held| held.number);
        let number = held.unwrap_or_else(|| {
            // The permit has no `limit_uid`, because no pool has granted it. It therefore counts as outdated, and an
            // attempt that returns to its queue requests a new permit.
            let number = permits::next_number(context);
            state.permits.push(HeldPermit {
                pool: needed.pool.clone(),
                is_granted: true,
                number,
                ..Default::default()
            });
            number
        });
        (needed, number)
    });
    let mut messages = Vec::new();
    if let Some((needed, number)) = counted {
        // If only the key has changed, the pool of the former key has counted the start, which must not count twice.
        let has_start = others.iter().any(|held| held.pool.split('/').nth(1) == Some(&needed.limit.by));
        let starts_ms = if has_start || needed.limit.starts == 0 { Vec::new() } else { vec![started_ms] };
        let (pool, label, holder) = (needed.pool, needed.label, requester.holder(run, number));
        messages.push(Message::CountPermit(CountPermit {
            pool,
            holder,
            label,
            since_ms: started_ms,
            starts_ms,
            weight: needed.weight,
        }));
    }
    messages.extend(others.into_iter().map(|HeldPermit { pool, number, .. }| {
        let holder = requester.holder(run, number);
        Message::ReturnPermit(ReturnPermit { pool, holder, has_started: true, hold_ms: 0 })
    }));
    permits::send(&run.tenant, messages, context.slots, context.effects);
}
