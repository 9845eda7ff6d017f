//! Executes RescueThreadRun: a thread that ended in ERROR retries its node, or continues after it (03 section 8.1).
//!
//! A request takes the first of these routes that applies:
//!
//! 1. If workers must replay the run first, `replayed.rs` begins that, and the rescue follows their answers.
//! 2. If the rescue is for the failed event handlers of a Python workflow, `rescue_handlers` retries or dismisses them.
//! 3. Otherwise `rescue_failed` reopens the runs of a forced rescue, and `rescue_all` calls `execute` for each thread.
//!
//! `execute` either lets the rescue wait for permits (`delayed_rescue.rs`), or revives the thread and those that have
//! failed because of it (`revival.rs`).
//!
//! * `plan` tells clients beforehand what a rescue would do, and `targets` finds the threads that it must name.
//! * `resumable_rescue` returns a Python workflow to the state before its failure. `forced` does so after the workflow
//!   has reacted to the failure, and `later_nodes` records what a refusal names.
//! * `cancelled_children` continues child runs, and `failed_handlers` keeps failed event handlers waiting.
//! * `task_rescue` links a retried task to the failed one, and `supplied_result` gives a skipped task its result.
//! * `replay` has a worker execute another version against the recorded steps.

pub mod cancelled_children;
pub mod delayed_rescue;
pub(crate) mod failed_handlers;
pub mod forced;
pub(crate) mod later_nodes;
pub(crate) mod plan;
pub(crate) mod replay;
pub(crate) mod replayed;
pub mod resumable_rescue;
mod revival;
pub mod supplied_result;
pub(crate) mod targets;
pub(crate) mod task_rescue;

use self::replayed::ReplayPlan;
pub(crate) use self::revival::{ancestors_of_rescue, check, failed_ancestors, failed_threads, origin, rescue, revive};
use super::gate::{
    self, Access, Admission, Change, Operation, rights,
    signatures::{self, UnsignedValue},
    status,
};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    claims::late_reports::adoption,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{ContinueRescue, RescuedThread, SuppliedResult},
    invariants::invariant_broken,
    key,
    missing_records::{ancestor_records, family_records},
    pb::{self, LhStatus},
    read::public_wf_run,
    run::{Run, advance, history, related_runs::RelatedRuns},
    signatures::watched,
    version::{
        ANCESTOR_PERMITS, CONFINED_RESCUES, LASTING_SIGNATURES, REPAIR_OPTIONS, REPLAYED_FIXES, RERUN_TAKEOVER,
        SIGNED_VALUES, SUPPLIED_RESULTS,
    },
};

impl CommandBehavior for pb::RescueThreadRunRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("RescueThreadRun", AdmissionClass::ExistingWork)
            .deferrable()
            .advancing(self.wf_run_id.as_ref())
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        let id = self.wf_run_id.as_ref();
        match id.and_then(|id| state.run(&key::run(tenant, id))) {
            Some(run) if rights::reaches_children(self, run) => family_records(state, tenant, id),
            _ => ancestor_records(tenant, id),
        }
    }

    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let has_operator = !self.principal.is_empty() || !self.overrider.is_empty();
        if has_operator && MachineVersion::from_stamp(stamp).is_before(SIGNED_VALUES) {
            let known = Self { principal: String::new(), overrider: String::new(), ..self.clone() };
            return known.apply(state, stamp, tenant, effects); // as replicas of earlier releases store it in a replay
        }
        if !self.own_workflows.is_empty() && MachineVersion::from_stamp(stamp).is_before(CONFINED_RESCUES) {
            return Self { own_workflows: String::new(), ..self.clone() }.apply(state, stamp, tenant, effects);
        }
        if self.overrides_signatures && MachineVersion::from_stamp(stamp).is_before(LASTING_SIGNATURES) {
            return Self { overrides_signatures: false, ..self.clone() }.apply(state, stamp, tenant, effects);
        }
        let Admission { id, plan: route, .. } = gate::admit(self, state, stamp, tenant)?;
        match route {
            Route::Replay(plan) => replayed::begin_rescue(self, plan, state, stamp, tenant, effects)
                .ok_or_else(|| Rejection::missing("WfRun", &key::path(&id).join("_"))),
            Route::Handlers => rescue_handlers(self, state, stamp, tenant, effects),
            Route::Failed => rescue_failed(self, state, stamp, tenant, effects),
        }
    }
}

/// The routes of a rescue, as the list at the top of this file describes them.
pub(crate) enum Route {
    Replay(ReplayPlan),
    Handlers,
    Failed,
}

impl Operation for pb::RescueThreadRunRequest {
    type Plan = Route;

    fn wf_run_id(&self) -> Option<&pb::WfRunId> {
        self.wf_run_id.as_ref()
    }

    fn access(&self) -> Access<'_> {
        Access::Rescue(self)
    }

    fn plan(&self, state: &State, run: &Run, stamp: &Stamp) -> Result<Route, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        if version.is_at_least(REPLAYED_FIXES)
            && let Some(plan) = replayed::plan(self, state, run, version)?
        {
            return Ok(Route::Replay(plan));
        }
        Ok(if failed_handlers::are_rescued(run, self.is_forced) { Route::Handlers } else { Route::Failed })
    }

    fn change<'a>(&'a self, route: &'a Self::Plan) -> Change<'a> {
        match route {
            // No worker replays for a skip that would be refused. The change is recorded once it is made.
            Route::Replay(plan) if self.skip_current_node => Change::Skip(self, plan.supplied_result.as_ref()),
            Route::Replay(_) | Route::Handlers | Route::Failed => Change::Nothing,
        }
    }
}

/// The rescue of a failed thread or run. It passes the gate by itself, because its run may have been reopened or
/// replayed since the request was admitted.
struct FailedRescue<'a>(&'a pb::RescueThreadRunRequest);

/// The threads that a rescue continues, each with its run, and the result that it supplies for the first one.
struct FailedThreads {
    threads: Vec<(pb::WfRunId, i32)>,
    supplied_result: Option<SuppliedResult>,
    /// The changed values that have failed these runs.
    unsigned_values: Vec<UnsignedValue>,
}

impl Operation for FailedRescue<'_> {
    type Plan = FailedThreads;

    fn wf_run_id(&self) -> Option<&pb::WfRunId> {
        self.0.wf_run_id.as_ref()
    }

    fn access(&self) -> Access<'_> {
        Access::Continue(self.0.thread_run_number)
    }

    fn plan(&self, state: &State, run: &Run, stamp: &Stamp) -> Result<FailedThreads, Rejection> {
        let (request, version) = (self.0, MachineVersion::from_stamp(stamp));
        let skips = request.skip_current_node;
        // The whole run is retried, so the threads to rescue are found by following its failure down to child runs.
        let is_whole = !skips && resumable_rescue::applies(run) && check(run, 0).is_ok();
        let threads = if is_whole { targets::all(state, run) } else { vec![(run.id(), request.thread_run_number)] };
        let has_result = skips && !request.supplied_result.is_empty() && version.is_at_least(SUPPLIED_RESULTS);
        let supplied_result = has_result.then(|| supplied_result::accept(run, request, &state.definitions, version));
        let failed_runs = threads.iter().filter_map(|(id, _)| state.run(&key::run(&run.tenant, id))).filter(|_| !skips);
        let unsigned_values = failed_runs.flat_map(|failed| {
            watched::unsigned_values(failed).map(move |(digest, name)| UnsignedValue {
                wf_run_id: failed.id(),
                digest: digest.clone(),
                name: name.clone(),
            })
        });
        let unsigned_values = unsigned_values.collect();
        Ok(FailedThreads { threads, supplied_result: supplied_result.transpose()?, unsigned_values })
    }

    fn change<'a>(&'a self, plan: &'a FailedThreads) -> Change<'a> {
        if self.0.skip_current_node {
            Change::Skip(self.0, plan.supplied_result.as_ref())
        } else {
            Change::Continuation(self.0, &plan.unsigned_values)
        }
    }
}

/// Rescues a failed thread or run on the version that it has.
fn rescue_failed(
    request: &pb::RescueThreadRunRequest,
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    effects: &mut Effects,
) -> Result<Reply, Rejection> {
    let is_forced = request.is_forced && MachineVersion::from_stamp(stamp).is_at_least(REPAIR_OPTIONS);
    let forced_run = request.wf_run_id.as_ref().filter(|_| is_forced);
    let has_result = request.skip_current_node && !request.supplied_result.is_empty();
    let reopened =
        forced_run.map(|id| forced::reopened_tree::reopen_tree(state, tenant, id, has_result)).transpose()?;
    let reply = rescue_all(request, state, stamp, tenant, effects);
    forced::reopened_tree::close_unrescued(state, reopened.unwrap_or_default());
    reply
}

/// Rescues the thread, or the failed children for which a run with activations would wait in vain (03/E-1202).
fn rescue_all(
    request: &pb::RescueThreadRunRequest,
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    effects: &mut Effects,
) -> Result<Reply, Rejection> {
    let Admission { id, plan, changes } = gate::admit(&FailedRescue(request), state, stamp, tenant)?;
    let FailedThreads { mut threads, supplied_result, unsigned_values } = plan;
    let skip_current_node = request.skip_current_node;
    let version = MachineVersion::from_stamp(stamp);
    let uses_latest = request.uses_latest && version.is_at_least(REPAIR_OPTIONS);
    let (first, thread_run_number) = threads.remove(0);
    let rescued =
        RescuedThread { thread_run_number, skip_current_node, uses_latest, supplied_result, ..Default::default() };
    execute(state, stamp, (tenant, &first), &rescued, effects)?;
    signatures::record(state, tenant, &id, &changes);
    if !changes.is_empty() {
        signatures::record_overrides(state, tenant, unsigned_values);
    }
    for (further, thread_run_number) in threads {
        // A child that cannot be rescued stays failed, and its parent gets that failure.
        let rescued = RescuedThread { thread_run_number, uses_latest, ..Default::default() };
        drop(execute(state, stamp, (tenant, &further), &rescued, effects));
    }
    let shown = state.run(&key::run(tenant, &id)).map(|run| public_wf_run(run, version));
    Ok(Reply::WfRun(Box::new(shown.unwrap_or_default())))
}

/// Retries the calls that block the failed handlers of a run, or dismisses these handlers (03/E-2321, E-2322).
fn rescue_handlers(
    request: &pb::RescueThreadRunRequest,
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    effects: &mut Effects,
) -> Result<Reply, Rejection> {
    let access = Access::Thread(request.thread_run_number);
    let id = status::find(state, tenant, request.wf_run_id.as_ref(), access, MachineVersion::from_stamp(stamp))?.id();
    let mut run = gate::take(state, tenant, &id)?;
    let children = failed_handlers::blocking_children(&run.history);
    if request.skip_current_node {
        failed_handlers::dismiss(&mut run);
    } else if let Err(rejection) = failed_handlers::require_waiting(&run) {
        state.return_run(run);
        return Err(rejection);
    } else {
        failed_handlers::retry(&mut run);
    }
    let mut context = state.context_with_ancestors(tenant, &run.id(), stamp, effects);
    history::interventions::record_rescue(&mut run, request.skip_current_node, &context);
    replay::discard(&mut run, &mut context);
    let run = advance::advance(run, &mut context);
    let shown = public_wf_run(&run, context.machine_version);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
    if !request.skip_current_node && MachineVersion::from_stamp(stamp).is_at_least(REPLAYED_FIXES) {
        rescue_children(request, children, state, stamp, tenant, effects);
    }
    Ok(Reply::WfRun(Box::new(shown)))
}

/// Rescues the child runs for which handlers wait again. If a child stays failed, its handler fails again.
fn rescue_children(
    request: &pb::RescueThreadRunRequest,
    children: Vec<pb::WfRunId>,
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    effects: &mut Effects,
) {
    for child in children {
        let request = pb::RescueThreadRunRequest { wf_run_id: Some(child), thread_run_number: 0, ..request.clone() };
        drop(rescue_failed(&request, state, stamp, tenant, effects));
    }
}

/// Checks the rescue of a thread in the order of 03/E-730, then changes a copy of its run, so that a failed rescue has
/// no effect (03/E-733).
pub(crate) fn execute(
    state: &mut State,
    stamp: &Stamp,
    (tenant, id): (&str, &pb::WfRunId),
    rescued: &RescuedThread,
    effects: &mut Effects,
) -> Result<(), Rejection> {
    let access = Access::Continue(rescued.thread_run_number);
    status::find(state, tenant, Some(id), access, MachineVersion::from_stamp(stamp))?;
    let mut run = gate::take(state, tenant, id)?;
    let mut context = state.context_with_ancestors(tenant, id, stamp, effects);
    let rerun =
        rerun_instead(&run, &context.related_runs).filter(|_| context.machine_version.is_at_least(RERUN_TAKEOVER));
    let delayed = if let Some(rejection) = rerun.map(taken_over) {
        Err(rejection)
    } else if context.machine_version.is_at_least(ANCESTOR_PERMITS) {
        delayed_rescue::delay(&run, rescued, &mut context)
    } else {
        let is_delayed = check(&run, rescued.thread_run_number).is_ok()
            && delayed_rescue::delay_without_ancestors(&mut run, rescued, &mut context);
        Ok(is_delayed.then(|| run.clone()))
    };
    // `delayed` is a rejection, a copy in which the rescue waits for permits, or `Ok(None)` if it need not wait.
    let outcome = delayed.transpose().unwrap_or_else(|| rescue(&run, rescued, &mut context));
    match outcome {
        Ok(mut run) => {
            if !rescued.is_automatic {
                adoption::forget_errors(&mut run);
            }
            let run = advance::advance(run, &mut context);
            let related_runs = context.related_runs;
            state.put_back(run, related_runs);
            Ok(())
        }
        Err(rejection) => {
            let related_runs = context.related_runs;
            state.return_run(run);
            related_runs.into_runs().for_each(|(run, _)| state.return_run(run));
            Err(rejection)
        }
    }
}

/// Continues a cancelled run whose parent was rescued (03/E-1820). If that is impossible, the parent gets its end again.
pub(crate) fn continue_child(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    message: &ContinueRescue,
    effects: &mut Effects,
) {
    let Some(id) = &message.wf_run_id else { return invariant_broken("the message has its ids") };
    let Some(mut run) = state.take_run(&key::run(tenant, id)) else { return };
    if run.is_being_deleted() {
        return state.return_run(run);
    }
    let mut context = state.context_with_ancestors(tenant, id, stamp, effects);
    let is_awaited = context.related_runs.parent(tenant, id).is_some_and(|parent| {
        let is_open = history::child_result(parent, id).is_some_and(|child| child.status() == LhStatus::Running);
        is_open && !parent.is_cancelled() && parent.history.cancellation.is_none()
    });
    if is_awaited && run.is_cancelled() && cancelled_children::may_continue(&run) {
        let (failed, alone) =
            (cancelled_children::as_failed(&run), RescuedThread { is_alone: true, ..Default::default() });
        let delayed = delayed_rescue::delay(&failed, &alone, &mut context);
        run = delayed.transpose().unwrap_or_else(|| rescue(&failed, &alone, &mut context)).unwrap_or(run);
    }
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}

/// Returns the rerun that has taken over the work of a failed run, or of a failed ancestor of the run (03/E-1201).
pub(crate) fn rerun_instead<'a>(run: &'a Run, related_runs: &'a RelatedRuns) -> Option<&'a pb::WfRunId> {
    std::iter::successors(Some(run), |below| related_runs.parent(&below.tenant, &below.id()))
        .take_while(|run| !run.has_failed_cleanup()) // no other run does that cleanup
        .filter(|run| matches!(run.wf_run.status(), LhStatus::Error | LhStatus::Exception))
        .find_map(|run| history::taken_over_by(&run.history))
}

/// Tells each run in `ids` that has not completed that a `successor` does its work.
pub(crate) fn set_taken_over(state: &mut State, tenant: &str, ids: &[pb::WfRunId], successor: &pb::WfRunId) {
    for id in ids {
        let Some(mut run) = state.take_run(&key::run(tenant, id)) else { continue };
        if run.wf_run.status() == LhStatus::Completed || run.is_being_deleted() {
            state.return_run(run);
        } else {
            run.history.taken_over_by = Some(Box::new(successor.clone()));
            state.put_run(run);
        }
    }
}

/// Returns the rejection of a rescue whose work this rerun, or this later run of its key, does.
pub(crate) fn taken_over(rerun: &pb::WfRunId) -> Rejection {
    let id = &rerun.id;
    failed_precondition(format!("The run {id} has taken over, so a rescue would execute its steps a second time."))
}

fn failed_precondition(message: impl Into<String>) -> Rejection {
    Rejection::new(RejectionCode::FailedPrecondition, message)
}
