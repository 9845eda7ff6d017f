//! Executes RescueThreadRun: a thread that ended in ERROR retries its node, or continues after it (03 section 8.1).
//!
//! A request takes the first of these routes that applies:
//!
//! 1. If workers must replay the run first, `replayed.rs` begins that, and the rescue follows their answers.
//! 2. If the rescue is for the failed event handlers of a Python workflow, `rescue_handlers` retries or dismisses them.
//! 3. Otherwise `rescue_failed` reopens the runs of a forced rescue, and `rescue_all` calls `execute` for each thread.
//!
//! `execute` either lets the rescue wait for permits (`delayed_rescue.rs`) or calls `rescue_copy`, which works upwards:
//! it also revives the threads and parent runs that have failed because of the thread. It changes copies of the runs,
//! so that a rejection leaves no trace. `resumable_rescue::applies` is true of a failed run with activations, which
//! is rescued as a whole. In any other run, each revived thread enters a node again.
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
pub mod supplied_result;
pub(crate) mod targets;
pub(crate) mod task_rescue;

use self::{replayed::ReplayPlan, resumable_rescue::ChildRescue};
use super::gate::{self, Access, Admission, Change, Operation, rights, signatures, status};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    claims::late_reports::{adoption, reopening},
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{ContinueRescue, FailureOrigin, RescuedThread, SuppliedResult, deadline::Kind},
    invariants::invariant_broken,
    key,
    missing_records::{ancestor_records, family_records},
    node::user_task,
    pb::{self, LhStatus, node_run::NodeType, wait_for_threads_run::WaitingThreadStatus},
    read::public_wf_run,
    run::{
        NodeRunRef, Run, advance, edge, halt, handler, history, is_terminal, milliseconds, related_runs::RelatedRuns,
    },
    state::Context,
    version::{
        ANCESTOR_PERMITS, CONFINED_RESCUES, REPAIR_OPTIONS, REPLAYED_FIXES, RERUN_TAKEOVER, RESCUED_PARENT_CHECK,
        RESCUED_TASK_LINKS, RESCUES_KEEP_OTHER_WORK, SIGNED_VALUES, SUPPLIED_RESULTS, WITHDRAWN_ATTEMPTS,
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
        Ok(FailedThreads { threads, supplied_result: supplied_result.transpose()? })
    }

    fn change<'a>(&'a self, plan: &'a FailedThreads) -> Change<'a> {
        if self.0.skip_current_node { Change::Skip(self.0, plan.supplied_result.as_ref()) } else { Change::Nothing }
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
    let FailedThreads { mut threads, supplied_result } = plan;
    let skip_current_node = request.skip_current_node;
    let version = MachineVersion::from_stamp(stamp);
    let uses_latest = request.uses_latest && version.is_at_least(REPAIR_OPTIONS);
    let (first, thread_run_number) = threads.remove(0);
    let rescued =
        RescuedThread { thread_run_number, skip_current_node, uses_latest, supplied_result, ..Default::default() };
    execute(state, stamp, (tenant, &first), &rescued, effects)?;
    signatures::record(state, tenant, &id, &changes);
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

/// Checks that a thread can be rescued (03/E-730).
pub(crate) fn check(run: &Run, number: i32) -> Result<(), Rejection> {
    if resumable_rescue::applies(run) {
        return resumable_rescue::check(run).map_err(failed_precondition);
    }
    let Some(thread) = run.thread_index(number).map(|index| &run.wf_run.thread_runs[index]) else {
        return Err(failed_precondition(format!("Thread {number} is no longer active.")));
    };
    if thread.status() != LhStatus::Error {
        let status = thread.status().as_str_name();
        return Err(failed_precondition(format!(
            "Thread {number} is {status}: only a thread in ERROR can be rescued."
        )));
    }
    if let Some(waiting) = run.wf_run.thread_runs.iter().find(|waiting| is_handled_by(run, number, waiting)) {
        return Err(failed_precondition(format!(
            "The failure of thread {number} is being handled by thread {}.",
            waiting.number
        )));
    }
    let mut below = thread;
    while let Some(above) = below.parent_thread_id.and_then(|parent| run.thread(parent)) {
        if above.handled_failed_children.contains(&below.number) && !has_raised_again(run, above, below.number) {
            return Err(failed_precondition(format!(
                "The failure of thread {} was handled by thread {}.",
                below.number, above.number
            )));
        }
        below = above;
    }
    Ok(())
}

/// Returns whether a handler processes the failure of a thread on behalf of a thread that waits for it (03/E-451).
/// Until the handler ends, the failure is neither handled nor can it be rescued.
fn is_handled_by(run: &Run, number: i32, waiting: &pb::ThreadRun) -> bool {
    let node_run = run.node_run(NodeRunRef::current(waiting));
    let Some(NodeType::WaitForThreads(wait)) = node_run.and_then(|node_run| node_run.node_type.as_ref()) else {
        return false;
    };
    let is_handled = |entry: &pb::wait_for_threads_run::WaitForThread| {
        entry.thread_run_number == number && entry.waiting_status() == WaitingThreadStatus::ThreadHandlingFailure
    };
    !is_terminal(waiting.status()) && wait.threads.iter().any(is_handled)
}

/// Returns a copy of the run in which the thread, and the parents that failed because of it, retry their
/// nodes. Parents enter their nodes first: only the arrival of the thread itself can queue tasks, so that
/// a failure leaves no queue entries.
pub(crate) fn rescue(run: &Run, request: &RescuedThread, context: &mut Context<'_>) -> Result<Box<Run>, Rejection> {
    let mut ancestors = Vec::new();
    let outcome = rescue_copy(run, request, &mut ancestors, context);
    if outcome.is_ok() || context.machine_version.is_before(RESCUED_PARENT_CHECK) {
        ancestors.into_iter().for_each(|ancestor| context.related_runs.replace(ancestor));
    }
    outcome
}

/// Works like `rescue`, and appends the copies of rescued ancestors, which must not take effect if a run below them
/// fails. A thread enters its failed node again (its `origin`, if it has one), or the next node if the step is skipped.
/// A skip with a supplied result also enters the failed node, whose task then succeeds at once with that result.
#[allow(clippy::vec_box, reason = "runs are boxed wherever they are kept")]
fn rescue_copy(
    run: &Run,
    request: &RescuedThread,
    ancestors: &mut Vec<Box<Run>>,
    context: &mut Context<'_>,
) -> Result<Box<Run>, Rejection> {
    let RescuedThread { thread_run_number: number, skip_current_node: skip, is_alone, is_automatic, .. } = *request;
    check(run, number)?;
    if resumable_rescue::applies(run) {
        if !skip {
            resumable_rescue::check_children(run).map_err(failed_precondition)?;
        }
        let above = if is_alone { None } else { rescue_waiting_parent(run, is_automatic, ancestors, context)? };
        let mut rescued = Box::new(run.clone());
        history::interventions::record_rescue(&mut rescued, skip, context);
        revive(&mut rescued, 0);
        supplied_result::keep(&mut rescued, request.supplied_result.clone());
        continue_workflow(&mut rescued, skip, is_automatic, context);
        ancestors.extend(above);
        return Ok(rescued);
    }
    let failed_threads = failed_threads(run, number);
    if context.machine_version.is_at_least(RESCUED_PARENT_CHECK) {
        failed_threads[1..].iter().try_for_each(|parent| check(run, *parent))?;
    }
    let mut rescued = Box::new(run.clone());
    history::interventions::record_rescue(&mut rescued, skip, context);
    replay::discard(&mut rescued, context);
    for number in &failed_threads {
        revive(&mut rescued, *number);
        let end = run.thread(*number).and_then(|thread| thread.end_time.as_ref());
        if let Some(end) = end.filter(|_| context.machine_version.is_at_least(RESCUES_KEEP_OTHER_WORK)) {
            user_task::reopen_orphaned(&mut rescued, milliseconds(end), context);
        }
    }
    let has_parent = failed_threads.contains(&0) && !is_alone;
    let above = if has_parent { rescue_waiting_parent(run, is_automatic, ancestors, context)? } else { None };
    for thread in failed_threads.into_iter().rev() {
        let could_not = |message: &str| failed_precondition(format!("Could not rescue threadRun: {message}"));
        let Some(node_ref) = rescued.current_node_ref(thread) else { continue };
        let current = rescued.node_run(node_ref).map(|node_run| node_run.node_name.clone()).unwrap_or_default();
        let supplied_result = request.supplied_result.clone().filter(|_| thread == number);
        let node = match (origin(run, thread), skip && thread == number && supplied_result.is_none()) {
            (None, false) => Ok(current),
            (None, true) => edge::sink(&rescued, node_ref, context),
            (Some(origin), false) => Ok(origin.node_name.clone()),
            (Some(origin), true) => edge::sink_of_node(&rescued, thread, &origin.node_name, context),
        };
        let node = node.map_err(|error| could_not(&error.message))?;
        context.supplied_result = supplied_result.map(Box::new);
        let arrival = advance::enter(&mut rescued, thread, &node, context);
        context.supplied_result = None;
        arrival.map_err(|failure| could_not(&failure.message))?;
        if context.machine_version.is_at_least(RESCUED_TASK_LINKS) && !(skip && thread == number) {
            let failed = match origin(run, thread) {
                Some(origin) => run.resident_node(NodeRunRef::new(thread, origin.position)),
                None => run.nodes.get(&node_ref).map(Box::as_ref),
            };
            if let Some(failed) = failed {
                task_rescue::replace(&mut rescued, thread, failed);
            }
        }
        if context.machine_version.is_at_least(REPAIR_OPTIONS) && !(skip && thread == number) {
            task_rescue::take_latest_options(&mut rescued, thread, request.uses_latest, context);
        }
        halt_new_children(&mut rescued, thread, context.machine_version);
    }
    ancestors.extend(above);
    Ok(rescued)
}

/// Halts the threads that a thread below a halted one has started on its arrival.
fn halt_new_children(run: &mut Run, thread: i32, version: MachineVersion) {
    let is_halting = run.thread(thread).is_some_and(|thread| thread.status() == LhStatus::Halting);
    if is_halting && version.is_at_least(WITHDRAWN_ATTEMPTS) {
        halt::halt_children(run, thread, |_| true);
    }
}

/// Continues a revived run with activations. An operator's rescue includes its failed handlers (03/E-3021).
fn continue_workflow(run: &mut Run, skips: bool, is_automatic: bool, context: &mut Context<'_>) {
    if is_automatic {
        return reopening::rescue_overruled(run, context);
    }
    resumable_rescue::rescue(run, skips, context);
    if context.machine_version.is_at_least(REPLAYED_FIXES) {
        failed_handlers::retry(run);
    }
}

/// Rescues the thread of the parent WfRun that waits for this run, if there is one.
#[allow(clippy::vec_box, reason = "runs are boxed wherever they are kept")]
fn rescue_waiting_parent(
    run: &Run,
    is_automatic: bool,
    ancestors: &mut Vec<Box<Run>>,
    context: &mut Context<'_>,
) -> Result<Option<Box<Run>>, Rejection> {
    let Some((parent, thread_run_number)) = waiting_parent(run, is_automatic, &context.related_runs)? else {
        return Ok(None);
    };
    let parent_key = parent.key.clone();
    let Some(parent) = context.related_runs.take(&parent_key) else { return Ok(None) };
    let request = RescuedThread { thread_run_number, is_automatic, ..Default::default() };
    let outcome = rescue_copy(&parent, &request, ancestors, context);
    context.related_runs.add_ancestor(parent);
    outcome.map(Some)
}

/// Returns the parent WfRun and its thread that waits for this run, if there is one. Its rescue must be possible
/// (03/E-736).
fn waiting_parent<'a>(
    run: &Run,
    is_automatic: bool,
    related_runs: &'a RelatedRuns,
) -> Result<Option<(&'a Run, i32)>, Rejection> {
    let id = run.id();
    let parent = related_runs.parent(&run.tenant, &id).filter(|_| run.wf_run.parent_trigger.is_some());
    let found = parent.and_then(|parent| Some((parent, parent.children.get(&id.id)?.waiting?)));
    let Some((parent, waiting)) = found else { return Ok(None) };
    let node_ref = NodeRunRef::new(waiting.thread_run_number, waiting.position);
    if parent.threads.get(&node_ref.thread).is_some_and(|thread| thread.branch.is_some()) {
        return match resumable_rescue::of_child(parent, &id.id, node_ref) {
            ChildRescue::WithParent => check(parent, 0).map(|()| Some((parent, 0))),
            ChildRescue::Alone => Ok(None),
            ChildRescue::TooLate => {
                let reason = resumable_rescue::check(parent).err().map(|it| format!(" {it}")).unwrap_or_default();
                Err(failed_precondition(format!("The failure of the WfRun was handled by its parent WfRun.{reason}")))
            }
        };
    }
    let failure = parent.node_run(node_ref).and_then(|node_run| node_run.failures.last());
    let is_handled = failure.is_some_and(|failure| failure.was_properly_handled)
        || parent.current_node_ref(node_ref.thread) != Some(node_ref);
    if is_handled && origin(parent, node_ref.thread).is_none_or(|origin| origin.position != node_ref.position) {
        return Err(failed_precondition("The failure of the WfRun was handled by its parent WfRun."));
    }
    if parent.thread(node_ref.thread).is_some_and(|thread| thread.status() == LhStatus::Halted) {
        // The thread has not seen the failure, and finds the child running when it resumes.
        if is_automatic && failure.is_none() {
            return Ok(None);
        }
        return Err(failed_precondition(format!(
            "The parent WfRun {} waits for this one in a thread that is halted. If it was stopped, resume it first.",
            key::path(&parent.id()).join("_")
        )));
    }
    check(parent, node_ref.thread)?;
    Ok(Some((parent, node_ref.thread)))
}

/// Returns the ancestors that the rescue of a thread includes, the parent first, each with its thread that has failed.
pub(crate) fn failed_ancestors<'a>(
    run: &Run,
    number: i32,
    related_runs: &'a RelatedRuns,
) -> Result<Vec<(&'a Run, i32)>, Rejection> {
    ancestors_of_rescue(run, &RescuedThread { thread_run_number: number, ..Default::default() }, related_runs)
}

/// Works like `failed_ancestors`, for a rescue that may be automatic.
pub(crate) fn ancestors_of_rescue<'a>(
    run: &Run,
    rescued: &RescuedThread,
    related_runs: &'a RelatedRuns,
) -> Result<Vec<(&'a Run, i32)>, Rejection> {
    let mut ancestors = Vec::new();
    let mut below = (run, rescued.thread_run_number);
    while failed_threads(below.0, below.1).contains(&0)
        && let Some(above) = waiting_parent(below.0, rescued.is_automatic, related_runs)?
    {
        ancestors.push(above);
        below = above;
    }
    Ok(ancestors)
}

/// Returns a thread, followed by the threads above it that have failed because of it.
pub(crate) fn failed_threads(run: &Run, number: i32) -> Vec<i32> {
    if resumable_rescue::applies(run) {
        return vec![0];
    }
    std::iter::successors(Some(number), |below| failed_because_of(run, *below)).collect()
}

/// Returns the parent, if it failed at a node that waits for its children because one of them failed (03/E-735).
fn failed_because_of(run: &Run, number: i32) -> Option<i32> {
    let parent = run.thread(run.thread(number)?.parent_thread_id?)?;
    let node_run = run.node_run(NodeRunRef::current(parent))?;
    let waits = matches!(node_run.node_type, Some(NodeType::WaitForThreads(_) | NodeType::Exit(_)));
    let is_cause = node_run.failures.last().is_some_and(|failure| failure.failure_name == "CHILD_FAILURE");
    let is_affected = match origin(run, parent.number) {
        Some(origin) => origin.child == Some(number),
        None => waits && is_cause,
    };
    (parent.status() == LhStatus::Error && is_affected).then_some(parent.number)
}

/// Returns the node whose failure a thread has raised again, and which a rescue therefore retries (03/E-1003). After a
/// migration, the ThreadSpec may lack it.
pub(crate) fn origin(run: &Run, number: i32) -> Option<&FailureOrigin> {
    let (origin, thread) = (run.threads.get(&number)?.origin.as_deref()?, run.thread(number)?);
    run.spec_of(number).node(&thread.thread_spec_name, &origin.node_name).map(|_| origin)
}

/// Returns whether a thread has ended with the error of this child, after it had handled it.
fn has_raised_again(run: &Run, parent: &pb::ThreadRun, child: i32) -> bool {
    parent.status() == LhStatus::Error && origin(run, parent.number).is_some_and(|origin| origin.child == Some(child))
}

/// Sets the thread to RUNNING and removes all data about its end (03/E-734, E-737).
///
/// Its failed interrupt and failure handlers count as handled: their failures ended the thread, which the rescue
/// reverts. Otherwise EXIT would treat them as failed children (03/E-430), and no rescue could ever lead to COMPLETED.
/// The specification does not define this. To retry a handler, rescue the handler itself first.
pub(crate) fn revive(run: &mut Run, number: i32) {
    let raised_child = origin(run, number).and_then(|origin| origin.child);
    let Some(thread) = run.thread_mut(number) else { return invariant_broken("the ThreadRun exists") };
    thread.handled_failed_children.retain(|child| Some(*child) != raised_child);
    thread.set_status(LhStatus::Running);
    thread.end_time = None;
    thread.error_message = None;
    thread.halt_reasons.clear();
    let parent = thread.parent_thread_id;
    let children = thread.child_thread_ids.clone();
    let handlers: Vec<i32> = children.into_iter().filter(|child| is_failed_handler(run, *child)).collect();
    handler::add_handled_children(run, number, handlers);
    if let Some(state) = run.threads.get_mut(&number) {
        (state.failure, state.cause, state.origin) = (None, None, None);
    }
    if number == 0 {
        run.wf_run.set_status(LhStatus::Running);
        run.wf_run.end_time = None;
        // Metrics do not include rescues (07/M-7), but they include later changes of the status.
        run.reported_status = Some(LhStatus::Running);
        run.deadlines.retain(|deadline| !matches!(deadline.kind, Some(Kind::Retention(_))));
    }
    let is_halted = |parent: &i32| {
        let status = run.thread(*parent).map(pb::ThreadRun::status);
        matches!(status, Some(LhStatus::Halting | LhStatus::Halted))
    };
    if let Some(parent) = parent.filter(is_halted) {
        halt::halt(run, number, halt::parent_halted(parent));
    }
}

fn is_failed_handler(run: &Run, number: i32) -> bool {
    run.thread(number).is_some_and(|thread| {
        matches!(thread.r#type(), pb::ThreadType::Interrupt | pb::ThreadType::FailureHandler)
            && matches!(thread.status(), LhStatus::Error | LhStatus::Exception)
    })
}
