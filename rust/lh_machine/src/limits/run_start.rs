//! Applies limits to the start of a run: it is STARTING until it has all permits, and returns them when it has ended.
//!
//! The pool may also refuse the run, or end an older run in its favour (`Limit.when_full`). A refusal deletes the run,
//! so it is *undecided* until it has passed the limits that refuse, which it asks first: no read or search finds it,
//! and a second start with its id is repeated later. If a command changes the run anyway, a client has seen it, so the
//! run then waits instead of being refused (04/L-11).
//!
//! `schedule` sends the first request for a permit, and each answer of a pool arrives at `on_decision`:
//!
//! * Granted: `request_or_start` requests what is still missing. Once the run has all permits, it becomes RUNNING, or
//!   executes the rescues that have waited for them (`rescue/delayed_rescue.rs`).
//! * Refused: the run is deleted, or fails if a node has started it. If it can no longer be refused, it asks again.
//! * Replaced: the run is cancelled.
//!
//! A run with a delay is STARTING too, but requests no permit until `end_delay`. Two flags in `RunLimits` describe a
//! new run: `may_be_refused`, and `is_undecided` if the refusal would delete it. Both are cleared once the run no
//! longer waits for a limit that refuses, or when `admit` makes it visible.

use super::{Requester, permits, requester::MAIN_THREAD, schedule_limit};
use crate::{
    Effects, MachineVersion, Stamp, State,
    admin::limit::WhenFull,
    internal::{
        HeldPermit, LimitState, PermitDecision, PermitHolder, ReturnPermit, RunLimits, RunWf,
        deadline::{DelayedStart, Kind as DeadlineKind},
        permit_decision::Kind,
        receive_message::Message,
    },
    key,
    operations::{
        cancel::cancellation::{self, REPLACED},
        rescue::delayed_rescue,
    },
    pb::{Failure, LhStatus, ThreadRun, WfRunId},
    run::{Run, advance, failure, halt, waits::deadline},
    spec::CompiledWfSpec,
    state::Context,
    version::{ANCESTOR_PERMITS, EARLY_REFUSALS, REPLACED_RUN_CANCELLATION, START_OPTIONS},
};

/// Name of the failure of a child run that was refused.
const REFUSED: &str = "refused";

/// Requests the permits of a new run, whose first thread has been created. `command` is the RunWf that has started it.
/// It is `None` if a refusal must not delete the run, as for a child that a node starts. Like a rescue, a rerun is
/// never refused and replaces no other run.
pub fn schedule(run: &mut Run, command: Option<&RunWf>, context: &mut Context<'_>) {
    let is_limited = !context.definitions.limits().is_empty()
        && Requester::Run.limits(run, context).is_some_and(|limits| limits.with_permits().next().is_some());
    if !is_limited && schedule_limit::permit_of(run).is_none() {
        return;
    }
    let order = Requester::Run.order(run, context);
    let may_be_refused = !only_waits(run) && refusing_limit(run, context).is_some();
    // A child that a node has started is never undecided, because a refusal fails it instead of deleting it.
    let is_undecided = may_be_refused && command.is_some() && context.machine_version.is_at_least(EARLY_REFUSALS);
    if let Some(thread) = run.threads.get_mut(&MAIN_THREAD) {
        let (schedule_id, scheduled_ms) =
            command.map(|it| (it.schedule_id.clone(), it.scheduled_ms)).unwrap_or_default();
        let state = Some(LimitState { order, ..Default::default() });
        let limits = RunLimits { state, schedule_id, scheduled_ms, may_be_refused, is_undecided, ..Default::default() };
        thread.limits = Some(Box::new(limits));
    }
    if permits::request_missing(run, Requester::Run, only_waits(run), context) {
        return;
    }
    mark_starting(run);
}

/// Lets a new run wait until this time, without any permit (03/E-1667).
pub fn delay(run: &mut Run, until_ms: i64) {
    run.history.delayed_until_ms = until_ms;
    deadline::add(run, deadline::RUN_LEVEL, until_ms, DeadlineKind::DelayedStart(DelayedStart {}));
    mark_starting(run);
}

/// Lets a new run wait until the run that it replaces has cleaned up, without any permit (03/E-7511).
pub fn await_predecessor(run: &mut Run, predecessor: &WfRunId) {
    run.history.predecessor = Some(Box::new(predecessor.clone()));
    mark_starting(run);
}

/// Lets a delayed run start, or wait for its predecessor or its permits. The caller advances it.
pub fn end_delay(run: &mut Run, context: &mut Context<'_>) {
    run.history.delayed_until_ms = 0;
    if run.history.predecessor.is_some() {
        return;
    }
    mark_running(run);
    schedule(run, None, context);
}

fn mark_running(run: &mut Run) {
    if let Some(thread) = run.thread_mut(MAIN_THREAD).filter(|it| it.status() == LhStatus::Starting) {
        thread.set_status(LhStatus::Running);
    }
}

fn mark_starting(run: &mut Run) {
    run.wf_run.set_status(LhStatus::Starting);
    if let Some(thread) = run.thread_mut(MAIN_THREAD).filter(|thread| thread.status() == LhStatus::Running) {
        thread.set_status(LhStatus::Starting);
    }
}

fn limits(run: &Run) -> Option<&RunLimits> {
    run.threads.get(&MAIN_THREAD)?.limits.as_deref()
}

/// Returns what limits mean for the run, mutably; `None` = it has never been limited.
pub(crate) fn limits_mut(run: &mut Run) -> Option<&mut RunLimits> {
    run.threads.get_mut(&MAIN_THREAD)?.limits.as_deref_mut()
}

/// Returns whether the run is a rerun or is being rescued: it waits for each of its permits, whatever `when_full` says.
fn only_waits(run: &Run) -> bool {
    run.history.start.is_some() || limits(run).is_some_and(|limits| !limits.rescues.is_empty())
}

/// Returns whether the run waits for a permit or the end of its delay: none of its threads is advanced meanwhile.
pub fn is_waiting(run: &Run) -> bool {
    is_delayed(run) || limits(run).is_some_and(|limits| limits.awaits_parent || awaited_permit(limits).is_some())
}

fn is_delayed(run: &Run) -> bool {
    run.history.delayed_until_ms != 0 || run.history.predecessor.is_some()
}

/// Returns the permit that a run has requested and not got.
pub fn awaited_permit(limits: &RunLimits) -> Option<&HeldPermit> {
    limits.state.as_ref()?.permits.iter().find(|held| !held.is_granted)
}

/// Returns whether clients cannot see the run yet, because a limit may refuse it.
pub fn is_undecided(run: &Run) -> bool {
    limits(run).is_some_and(|limits| limits.is_undecided)
}

/// Lets clients see an undecided run. No limit refuses it from now on.
pub fn admit(run: &mut Run) {
    if let Some(limits) = limits_mut(run).filter(|limits| limits.is_undecided) {
        (limits.is_undecided, limits.may_be_refused) = (false, false);
    }
}

/// Advances a run on behalf of its limits. Advancing would admit an undecided run, which has nothing to execute.
pub fn advance_unless_undecided(mut run: Box<Run>, context: &mut Context<'_>) -> Box<Run> {
    if !is_undecided(&run) {
        return advance::advance(run, context);
    }
    deadline::update_timer(&mut run, context);
    run
}

/// Changes the first thread back to STARTING if it was stopped and resumed while the run waits.
pub fn resume_waiting(run: &mut Run) {
    let is_resumed = |thread: &&mut ThreadRun| thread.status() == LhStatus::Halted && thread.halt_reasons.is_empty();
    let Some(thread) = run.thread_mut(MAIN_THREAD).filter(is_resumed) else { return };
    thread.set_status(LhStatus::Starting);
    let node_run = run.current_node_ref(MAIN_THREAD).and_then(|node_ref| run.node_run_mut(node_ref));
    if let Some(node_run) = node_run.filter(|it| matches!(it.status(), LhStatus::Halted | LhStatus::Halting)) {
        node_run.set_status(LhStatus::Running);
    }
}

/// Returns the names of the limits that may refuse the run, which waits for the decision.
pub fn may_be_refused_by(run: &Run, context: &Context<'_>) -> Option<String> {
    let is_decided = context.machine_version.is_at_least(START_OPTIONS) && !is_undecided(run);
    if !is_waiting(run) || run.wf_run.parent_trigger.is_some() || is_decided {
        return None;
    }
    refusing_limit(run, context)
}

fn refusing_limit(run: &Run, context: &Context<'_>) -> Option<String> {
    let needed = Requester::Run.needed_permits(run, context, |limit| limit.when_full() == WhenFull::Refuse);
    let names: Vec<&str> = needed.iter().map(|permit| permit.limit.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(" or "))
}

/// Gives the permits of a run that has ended or is being deleted back to their pools.
pub fn return_permits(run: &mut Run, context: &mut Context<'_>) {
    // A cancellation may have ended an undecided run, which must become visible now.
    admit(run);
    if context.machine_version.is_at_least(ANCESTOR_PERMITS) {
        delayed_rescue::abandon(run, context);
    }
    if Requester::Run.state(run).is_none_or(|state| state.permits.is_empty()) {
        return;
    }
    let permits = Requester::Run.state_mut(run).map(|state| std::mem::take(&mut state.permits)).unwrap_or_default();
    let message = |held: HeldPermit| {
        let holder = Requester::Run.holder(run, held.number);
        Message::ReturnPermit(ReturnPermit { pool: held.pool, holder, has_started: held.is_granted, hold_ms: 0 })
    };
    let messages = permits.into_iter().map(message).collect();
    permits::send(&run.tenant, messages, context.slots, context.effects);
}

/// Processes the decision of a pool. Returns a run that was refused and has no parent that waits for it: the caller
/// deletes it.
pub(crate) fn on_decision(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    message: &PermitDecision,
    effects: &mut Effects,
) -> Option<Box<Run>> {
    let run = take_holder(state, tenant, message.holder.as_ref()?)?;
    let (name, text) = match message.kind() {
        Kind::Granted => {
            start(state, stamp, run, message, effects);
            return None;
        }
        Kind::Refused if !may_be_refused(&run, MachineVersion::from_stamp(stamp)) => {
            request_again(state, stamp, run, message, effects);
            return None;
        }
        Kind::Refused if run.wf_run.parent_trigger.is_none() => return Some(run),
        Kind::Refused => (REFUSED, refusal(&message.pool)),
        Kind::Replaced => {
            (REPLACED, format!("A newer run has taken the place of this one: limit {}.", limit_name(&message.pool)))
        }
    };
    end(state, stamp, run, failure::technical(name, text), effects);
    None
}

/// Returns whether a limit may still refuse the run.
pub(super) fn may_be_refused(run: &Run, version: MachineVersion) -> bool {
    // A refusal would delete a run that clients may have seen already.
    let would_vanish = version.is_at_least(EARLY_REFUSALS) && !is_undecided(run) && run.wf_run.parent_trigger.is_none();
    !only_waits(run) && !would_vanish && limits(run).is_some_and(|limits| limits.may_be_refused)
}

/// Requests a permit again after a refusal that comes too late: the start was acknowledged before the limit began to
/// refuse runs, so the run waits instead.
fn request_again(state: &mut State, stamp: &Stamp, mut run: Box<Run>, message: &PermitDecision, effects: &mut Effects) {
    if let Some(limits) = Requester::Run.state_mut(&mut run) {
        limits.permits.retain(|held| held.pool != message.pool);
    }
    continue_start(state, stamp, run, true, effects);
}

/// Returns why a run was not started.
pub fn refusal(pool: &str) -> String {
    format!("The limit {} allows no further run at present.", limit_name(pool))
}

/// Returns the name of the limit that a pool belongs to.
pub(super) fn limit_name(pool: &str) -> &str {
    pool.split('/').next().unwrap_or_default()
}

/// Records a permit. The run starts unless it needs another permit.
fn start(state: &mut State, stamp: &Stamp, mut run: Box<Run>, message: &PermitDecision, effects: &mut Effects) {
    permits::record_grant(&mut run, message);
    let only_waits = only_waits(&run);
    continue_start(state, stamp, run, only_waits, effects);
}

fn continue_start(state: &mut State, stamp: &Stamp, run: Box<Run>, only_waits: bool, effects: &mut Effects) {
    let (tenant, id) = (run.tenant.clone(), run.id());
    let mut context = state.context_with_ancestors(&tenant, &id, stamp, effects);
    let run = request_or_start(run, only_waits, &mut context);
    let run = advance_unless_undecided(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}

/// Lets a STARTING run request the permit that it needs now, or start if it has all. The caller advances it.
pub(crate) fn proceed(run: Box<Run>, context: &mut Context<'_>) -> Box<Run> {
    let only_waits = only_waits(&run);
    request_or_start(run, only_waits, context)
}

fn request_or_start(mut run: Box<Run>, only_waits: bool, context: &mut Context<'_>) -> Box<Run> {
    if is_delayed(&run) || limits(&run).is_some_and(|limits| limits.awaits_parent) {
        return run;
    }
    let has_all = permits::request_missing(&mut run, Requester::Run, only_waits, context);
    if context.machine_version.is_at_least(EARLY_REFUSALS) && !awaits_refusing_limit(&run, context) {
        limits_mut(&mut run)
            .into_iter()
            .for_each(|limits| (limits.is_undecided, limits.may_be_refused) = (false, false));
    }
    if !has_all {
        return run;
    }
    permits::on_started(&run, Requester::Run, context);
    let rescues = limits_mut(&mut run).map(|limits| std::mem::take(&mut limits.rescues)).unwrap_or_default();
    if !rescues.is_empty() {
        return delayed_rescue::execute(run, rescues, context);
    }
    mark_running(&mut run);
    run
}

fn awaits_refusing_limit(run: &Run, context: &Context<'_>) -> bool {
    let Some(awaited) = limits(run).and_then(awaited_permit) else { return false };
    let mut limits = Requester::Run.limits(run, context).into_iter().flat_map(|limits| limits.with_permits());
    limits.any(|limit| limit.name == limit_name(&awaited.pool) && limit.when_full() == WhenFull::Refuse)
}

/// Takes the run that has or requests the permit; `None` = it has ended.
fn take_holder(state: &mut State, tenant: &str, holder: &PermitHolder) -> Option<Box<Run>> {
    let run = state.take_run(&key::run(tenant, holder.wf_run_id.as_ref()?))?;
    let limits = Requester::Run.state(&run);
    if limits.is_some_and(|state| state.permits.iter().any(|held| held.number == holder.number)) {
        return Some(run);
    }
    state.return_run(run);
    None
}

fn end(state: &mut State, stamp: &Stamp, mut run: Box<Run>, failure: Failure, effects: &mut Effects) {
    let (tenant, id) = (run.tenant.clone(), run.id());
    if failure.failure_name == REPLACED && MachineVersion::from_stamp(stamp).is_at_least(REPLACED_RUN_CANCELLATION) {
        state.return_run(run);
        return cancellation::cancel_tree(
            state,
            stamp,
            (&tenant, &id),
            (failure, cancellation::Cleanup::usual(MachineVersion::from_stamp(stamp))),
            effects,
        );
    }
    let mut context = state.context_with_ancestors(&tenant, &id, stamp, effects);
    if let Some(node_ref) = run.current_node_ref(MAIN_THREAD) {
        failure::record(&mut run, node_ref, failure.clone(), &context);
    }
    failure::fail_thread(&mut run, MAIN_THREAD, failure, &mut context);
    halt::finish_halting_all(&mut run);
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}

/// Returns the queues (tenant, TaskDef) that a decision about this holder may feed.
pub fn fed_queues<'a>(state: &'a State, tenant: &'a str, holder: &'a PermitHolder) -> Vec<(&'a str, &'a str)> {
    if !holder.task_def_name.is_empty() {
        return vec![(tenant, &holder.task_def_name)];
    }
    let run = holder.wf_run_id.as_ref().and_then(|id| state.run(&key::run(tenant, id)));
    run.map(|run| queues_at_start(&run.spec, tenant)).unwrap_or_default()
}

/// Returns the queues (tenant, TaskDef) that the start of a run may feed.
pub fn queues_at_start<'a>(spec: &'a CompiledWfSpec, tenant: &'a str) -> Vec<(&'a str, &'a str)> {
    let thread = &spec.wf_spec.entrypoint_thread_name;
    let Some(compiled) = spec.threads.get(thread) else { return Vec::new() };
    spec.feeds(thread, &compiled.entrypoint).iter().map(|name| (tenant, name.as_str())).collect()
}
