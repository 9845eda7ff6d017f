//! Defers a rescue or a rerun that uses another version until workers have replayed its runs (03/E-3000, E-3001).
//!
//! Such a deferred request is called a *repair* here, even if it concerns only one run. The run that the request names
//! is the *owner*, which keeps the request and the reports of the replays. If any replay is refused, no run changes.
//!
//! 1. `plan` finds the runs that need a replay, the *members*. `begin_rescue` stores the repair in the owner, and
//!    requests the replays. For `begin_rerun`, the new run is owner and only member.
//! 2. When a replay has ended, a `ReplayEnded` message calls `conclude`, which waits until all members have answered.
//! 3. If all have accepted and the request is no dry run, their new states are installed and the rescue is executed.
//!
//! In the stored `ReplayedRepair`, an empty `runs` means that the repair has ended and only its status remains. While
//! it is pending, an empty `request` means that it is a rerun.

use prost::Message;

use super::{
    failed_handlers, failed_precondition, forced,
    replay::{
        self,
        answer::{self, ReplayAnswer},
        installation,
    },
    rescue_children, rescue_failed, resumable_rescue, supplied_result, taken_over, targets,
};
use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    admin::{ReplayReport, ReplayRequest, ReplayStatus, replay_status},
    internal::{ChildRun, ContinueRescue, EndedChild, ReplayedRepair, RerunWfRun, SuppliedResult},
    invariants::invariant_broken,
    key,
    operations::{
        gate::{rights, signatures},
        migrate::{self, Migration, whole},
    },
    pb::{self, LhStatus},
    read::public_wf_run,
    run::{
        Run,
        activation::control,
        advance,
        history::{self, shown_values, signed_values},
        is_terminal,
    },
    schema::entrances::task_of_jobs,
    state::Context,
    version::{LASTING_SIGNATURES, SIGNED_VALUES},
};

/// Number of the runs of a repair whose reports its owner keeps.
const REPORTS_MAX: usize = 4;

/// The replays that a rescue needs.
pub(crate) struct ReplayPlan {
    /// The members, each with the version on which it is replayed.
    moves: Vec<(pb::WfRunId, Migration)>,
    /// The result that the operator supplies for the skipped step.
    pub(super) supplied_result: Option<SuppliedResult>,
}

/// Finds the replays that a rescue needs. Returns `None` if it needs none, and can be executed at once.
///
/// # Errors
/// Why the rescue is impossible whatever the workers answer.
pub(super) fn plan(
    request: &pb::RescueThreadRunRequest,
    state: &State,
    owner: &Run,
    version: MachineVersion,
) -> Result<Option<ReplayPlan>, Rejection> {
    let runs = continued_runs(state, owner, request);
    let moves: Vec<_> = runs.iter().filter_map(|run| Some((run.id(), migration_of(state, run, request)?))).collect();
    if moves.is_empty() {
        let text = "A dry run needs a Python workflow that has failed, or has failed handlers, and a later version.";
        return if request.is_dry { Err(failed_precondition(text)) } else { Ok(None) };
    }
    runs.iter().try_for_each(|run| check(state, run, request))?;
    let mut supplied_result = None;
    if request.skip_current_node && !request.supplied_result.is_empty() {
        let reopened = forced::reopen(owner);
        let failed = reopened.as_ref().unwrap_or(owner);
        supplied_result = Some(supplied_result::accept(failed, request, &state.definitions, version)?);
    }
    Ok(Some(ReplayPlan { moves, supplied_result }))
}

/// Begins the replays of a plan.
pub(super) fn begin_rescue(
    request: &pb::RescueThreadRunRequest,
    ReplayPlan { moves, .. }: ReplayPlan,
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    effects: &mut Effects,
) -> Option<Reply> {
    let version = MachineVersion::from_stamp(stamp);
    let owner = find(state, tenant, request.wf_run_id.as_ref()?)?;
    let id = owner.id();
    let mut repair = new_repair(owner, moves.iter().map(|(id, _)| id.clone()).collect(), stamp);
    repair.request = request.encode_to_vec();
    repair.principal.clone_from(&request.principal);
    repair.status.get_or_insert_default().is_dry = request.is_dry;
    change(state, stamp, (tenant, &id), effects, |run, _| run.history.replayed_repair = Some(repair));
    for (member, migration) in moves {
        let skips = request.skip_current_node && member == id;
        let mut choices = ReplayRequest { is_forced: request.is_forced, skips, ..Default::default() };
        let moving = find(state, tenant, &member).filter(|run| run.spec.id != migration.destination.id);
        if let Some(run) = moving.filter(|run| signatures::is_protected(state, run, stamp)) {
            protect(&mut choices, run, &request.overrider, stamp);
        }
        change(state, stamp, (tenant, &member), effects, |run, context| {
            replay::discard(run, context);
            if !run.is_terminal() && whole::pending(run).is_some() && !request.is_dry {
                migrate::detach_plan(run);
                control::discard_result(run);
            }
            replay::request(run, id.clone(), &migration, choices, context.definitions);
        });
    }
    find(state, tenant, &id).map(|run| Reply::WfRun(Box::new(public_wf_run(run, version))))
}

/// Makes the replay of a protected run keep the values that forms show, and lets only an `overrider` force it
/// (06/E-5718). An override without force permits other values, and nothing else (06/E-6512).
fn protect(choices: &mut ReplayRequest, run: &Run, overrider: &str, stamp: &Stamp) {
    let overrides_only = !overrider.is_empty() && !choices.is_forced;
    if overrides_only && MachineVersion::from_stamp(stamp).is_at_least(LASTING_SIGNATURES) {
        return;
    }
    choices.is_forced &= !overrider.is_empty();
    let titles = shown_values::record(run).values.into_iter().map(|shown| shown.variable);
    let declared = run.history.signed_values.iter().flat_map(|signed| signed.declared_variables.iter().cloned());
    choices.signed_variables = titles.chain(declared).collect();
}

/// Makes a new rerun begin with a replay, unless the original run has the latest version (03/E-3010).
///
/// # Errors
/// The rerun cannot move to the latest version.
pub(crate) fn begin_rerun(
    run: &mut Run,
    origin: &Run,
    command: &RerunWfRun,
    state: &State,
    stamp: &Stamp,
) -> Result<(), Rejection> {
    let Some(migration) = to_latest(state, run).filter(|latest| latest.destination.id != run.spec.id) else {
        return Ok(());
    };
    if !run.spec.is_resumable {
        return Err(failed_precondition("Only the rerun of a Python workflow can use the latest version."));
    }
    require_movable(origin, &migration)?;
    // The replay reads the results of the children from before its first step.
    let ended = origin.children.values().filter(|child| is_terminal(child.status()) && !child.is_deleted);
    let ended = ended.map(|child| EndedChild {
        id: Some(pb::WfRunId { id: child.id.clone(), parent_wf_run_id: Some(Box::new(origin.id())) }),
        result: Some(ChildRun { waiting: None, void_wait: None, ..child.clone() }),
    });
    // Only the children from before that step keep their keys, and the rerun has listed those already.
    run.history.ended_children.retain(|kept| kept.result.as_ref().is_some_and(|it| it.keyed_wf_spec_id.is_some()));
    for mut child in origin.history.ended_children.iter().cloned().chain(ended) {
        if let Some(result) = &mut child.result {
            result.keyed_wf_spec_id = None;
        }
        run.history.ended_children.push(child);
    }
    let mut repair = new_repair(run, vec![run.id()], stamp);
    let mut choices = ReplayRequest { is_forced: !command.avoids_repeats, ..Default::default() };
    if MachineVersion::from_stamp(stamp).is_at_least(SIGNED_VALUES) {
        repair.principal.clone_from(&command.principal);
        if signed_values::has_signed_form(run) {
            protect(&mut choices, run, &command.overrider, stamp);
        }
    }
    run.history.replayed_repair = Some(repair);
    run.history.activations.get_or_insert_default().needs_replay = true;
    replay::request(run, run.id(), &migration, choices, &state.definitions);
    Ok(())
}

fn new_repair(owner: &Run, runs: Vec<pb::WfRunId>, stamp: &Stamp) -> Box<ReplayedRepair> {
    let earlier = owner.history.replayed_repair.as_ref().and_then(|repair| repair.status.as_ref());
    let number = earlier.map_or(0, |earlier| earlier.number) + 1;
    let status = ReplayStatus { number, began_ms: stamp.now_ms, ..Default::default() };
    Box::new(ReplayedRepair { status: Some(status), runs, ..Default::default() })
}

fn find<'a>(state: &'a State, tenant: &str, id: &pb::WfRunId) -> Option<&'a Run> {
    state.run(&key::run(tenant, id)).filter(|run| !run.is_being_deleted())
}

/// Changes a run, if it exists, and advances it.
fn change(
    state: &mut State,
    stamp: &Stamp,
    (tenant, id): (&str, &pb::WfRunId),
    effects: &mut Effects,
    action: impl FnOnce(&mut Run, &mut Context<'_>),
) {
    let run_key = find(state, tenant, id).map(|run| run.key.clone());
    let Some(mut run) = run_key.and_then(|run_key| state.take_run(&run_key)) else { return };
    let mut context = state.context_with_ancestors(tenant, id, stamp, effects);
    action(&mut run, &mut context);
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}

/// Returns the runs that a rescue continues: the owner, those that have failed because of it, and its failed children.
fn continued_runs<'a>(state: &'a State, owner: &'a Run, request: &pb::RescueThreadRunRequest) -> Vec<&'a Run> {
    let has_failed = |run: &&Run| match run.wf_run.status() {
        LhStatus::Error => true,
        LhStatus::Exception => request.is_forced && forced::reopen(run).is_some(),
        _ => false,
    };
    let has_handlers = failed_handlers::require_waiting(owner).is_ok() && owner.history.renewal.is_none();
    if !(has_failed(&owner) || has_handlers && !request.skip_current_node) {
        return Vec::new();
    }
    let failed_children = |run: &Run| targets::failed_children(forced::reopen(run).as_ref().unwrap_or(run));
    let failed_parent = |below: &&'a Run| {
        let parent = find(state, &owner.tenant, below.id().parent_wf_run_id.as_deref()?).filter(has_failed)?;
        failed_children(parent).contains(&below.id()).then_some(parent)
    };
    let mut runs: Vec<&Run> = std::iter::successors(Some(owner), failed_parent).collect();
    let has_children = owner.spec.is_resumable && !request.skip_current_node;
    let mut pending = if has_children { failed_children(owner) } else { Vec::new() };
    if has_handlers {
        pending.extend(failed_handlers::blocking_children(&owner.history));
    }
    while let Some(id) = pending.pop() {
        if let Some(child) = find(state, &owner.tenant, &id).filter(has_failed) {
            pending.extend(failed_children(child));
            runs.push(child);
        }
    }
    runs
}

/// Returns the version that a rescue replays a run with; `None` if it continues as it is.
fn migration_of(state: &State, run: &Run, request: &pb::RescueThreadRunRequest) -> Option<Migration> {
    let latest = to_latest(state, run).filter(|_| run.spec.is_resumable)?;
    if request.uses_latest && latest.destination.id != run.spec.id && rights::is_own(request, run) {
        return Some(latest);
    }
    let is_current = run.history.latest_at_plan.as_deref().is_none_or(|known| *known == latest.destination.id);
    if let Some(accepted) = whole::pending(run).filter(|_| is_current) {
        return Some(accepted.clone());
    }
    // A paused handler may have reacted to its failure, so that only a replay reaches that (03/E-3021).
    let is_paused = failed_handlers::waiting(&run.history).any(|handler| handler.paused_branch != 0);
    (request.is_forced && is_paused).then(|| Migration { plan: empty_plan(run), destination: run.spec.clone() })
}

/// Returns the way to the latest version. Its plan, which pairs the steps of stored states, may be missing.
fn to_latest(state: &State, run: &Run) -> Option<Migration> {
    let destination = state.definitions.wf_spec(&run.tenant, &run.spec.id.name, None, None)?;
    let (old, new) = (&run.spec.id, &destination.id);
    let name = format!("{}-{}.{}-to-{}.{}", old.name, old.major_version, old.revision, new.major_version, new.revision);
    let plan = state.definitions.migration_plan(&run.tenant, &name).map(|plan| (*plan).clone());
    let plan = plan.unwrap_or_else(|| empty_plan(run));
    task_of_jobs(&run.spec).is_none().then_some(Migration { plan, destination })
}

fn empty_plan(run: &Run) -> pb::WorkflowMigrationPlan {
    pb::WorkflowMigrationPlan { old_wf_spec: Some(run.spec.id.clone()), ..Default::default() }
}

fn require_movable(run: &Run, migration: &Migration) -> Result<(), Rejection> {
    let Some(reason) = whole::refusal(run, &Default::default(), migration) else { return Ok(()) };
    let (id, to) = (key::path(&run.id()).join("_"), &migration.destination.id);
    let text = format!("WfRun {id} cannot move to version {}.{}. {reason}", to.major_version, to.revision);
    Err(failed_precondition(text))
}

/// Checks one of the runs that a rescue continues, as far as that needs no worker.
fn check(state: &State, run: &Run, request: &pb::RescueThreadRunRequest) -> Result<(), Rejection> {
    if let Some(rerun) = history::taken_over_by(&run.history).filter(|_| run.is_terminal()) {
        return Err(taken_over(rerun));
    }
    let waiting = run.history.replayed_repair.as_ref().filter(|repair| !repair.runs.is_empty());
    if request.is_dry && waiting.is_some_and(|repair| repair.status.iter().any(|status| !status.is_dry)) {
        return Err(failed_precondition("A rescue of the WfRun already waits for a worker."));
    }
    match migration_of(state, run, request) {
        Some(migration) => require_movable(run, &migration),
        None if resumable_rescue::applies(run) && !request.is_forced => {
            resumable_rescue::check(run).map_err(failed_precondition)
        }
        None => Ok(()),
    }
}

/// Applies or refuses the repair of an owner once all its replays have ended.
pub(crate) fn conclude(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    message: &ContinueRescue,
    effects: &mut Effects,
) {
    let Some(id) = &message.wf_run_id else { return invariant_broken("the message has its ids") };
    let repair = find(state, tenant, id).and_then(|owner| owner.history.replayed_repair.clone());
    let Some(repair) = repair.filter(|repair| !repair.runs.is_empty()) else { return };
    let is_own = |run: &Run| replay::pending(run).is_some_and(|replay| replay.owner.as_ref() == Some(id));
    let members: Vec<_> = repair.runs.iter().map(|id| find(state, tenant, id).filter(|run| is_own(run))).collect();
    let is_open = |run: &&Run| replay::pending(run).is_some_and(|replay| !replay.has_ended);
    // If a member is gone, or no longer replays for this owner, the repair is refused without waiting for the others.
    if members.iter().all(Option::is_some) && members.iter().flatten().any(is_open) {
        return;
    }
    let answer_of = |run: Option<&Run>| {
        let run = run.filter(|run| !is_open(run)).ok_or(answer::HAS_CHANGED)?;
        match history::taken_over_by(&run.history).filter(|_| run.is_terminal()) {
            Some(rerun) => Err(taken_over(rerun).message),
            None => answer::of(run, &state.definitions),
        }
    };
    let answers: Vec<Result<ReplayAnswer, String>> = members.into_iter().map(answer_of).collect();
    let mut status = decided(&repair, &answers);
    if status.state() == replay_status::State::Applied {
        record_moves(state, stamp, tenant, &repair, &answers);
    }
    let is_applied = status.state() == replay_status::State::Applied;
    let has_failed = find(state, tenant, id).is_some_and(Run::is_terminal);
    let children = find(state, tenant, id).map(|owner| failed_handlers::blocking_children(&owner.history));
    for (member, answer) in repair.runs.iter().zip(answers) {
        change(state, stamp, (tenant, member), effects, |run, context| match answer {
            Ok(answer) if is_applied => installation::install(run, answer, context),
            _ if is_own(run) => end_unapplied(run, &status, repair.request.is_empty(), context),
            _ => {}
        });
    }
    let request = pb::RescueThreadRunRequest::decode(repair.request.as_slice()).unwrap_or_default();
    if is_applied
        && has_failed
        && let Err(rejection) = rescue_failed(&request, state, stamp, tenant, effects)
    {
        status.set_state(replay_status::State::Refused);
        status.reports.insert(0, refused(id, rejection.message));
    }
    // An owner that has not ended is rescued for its failed handlers, which may wait for failed children.
    if is_applied && !has_failed && !repair.request.is_empty() {
        change(state, stamp, (tenant, id), effects, |run, context| {
            history::interventions::record_rescue(run, false, context)
        });
        rescue_children(&request, children.unwrap_or_default(), state, stamp, tenant, effects);
    }
    let ended = ReplayedRepair { status: Some(status), ..Default::default() };
    change(state, stamp, (tenant, id), effects, |run, _| run.history.replayed_repair = Some(Box::new(ended)));
}

/// Shows signers and auditors that protected runs move to other code.
fn record_moves(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    repair: &ReplayedRepair,
    answers: &[Result<ReplayAnswer, String>],
) {
    for (id, answer) in repair.runs.iter().zip(answers) {
        let destination = answer.as_ref().ok().and_then(|answer| answer.report.destination.as_ref());
        let (Some(run), Some(destination)) = (find(state, tenant, id), destination) else { continue };
        let moved = signatures::of_migration(state, run, destination, &repair.principal, stamp);
        signatures::record(state, tenant, id, moved.as_slice());
    }
}

fn refused(id: &pb::WfRunId, refusal: String) -> ReplayReport {
    ReplayReport { wf_run_id: Some(id.clone()), refusal, ..Default::default() }
}

/// Returns the status of a repair whose runs have these answers.
fn decided(repair: &ReplayedRepair, answers: &[Result<ReplayAnswer, String>]) -> ReplayStatus {
    let mut status = repair.status.clone().unwrap_or_default();
    for (id, answer) in repair.runs.iter().zip(answers) {
        let report = answer.as_ref().map(|answer| answer.report.clone());
        status.reports.push(report.unwrap_or_else(|refusal| refused(id, refusal.clone())));
    }
    // Refusals come first, so that the truncation keeps them, led by those that a forced rescue would get too.
    status.reports.sort_by_key(|report| (report.refusal.is_empty(), report.needs_force));
    status.reports.truncate(REPORTS_MAX);
    let is_refused = status.reports.iter().any(|report| !report.refusal.is_empty());
    status.set_state(match (is_refused, status.is_dry) {
        (true, _) => replay_status::State::Refused,
        (false, true) => replay_status::State::Possible,
        (false, false) => replay_status::State::Applied,
    });
    status
}

/// Ends the replay of a dry run, or of a repair that was refused. The next rescue must not try the same plan again.
fn end_unapplied(run: &mut Run, status: &ReplayStatus, is_rerun: bool, context: &mut Context<'_>) {
    replay::end(run, context);
    let Some(report) = status.reports.first().filter(|_| !status.is_dry) else { return };
    run.history.migration_refusal.clone_from(&report.refusal);
    migrate::detach_plan(run);
    if is_rerun {
        replay::fail_rerun(run, &report.refusal);
    }
}
