//! Refuses to change values once a signed form has opened, and records forced changes (06/E-5710 to E-5713).
//!
//! A signed form is a user task with rules about who may answer it. If somebody approves an amount and an operator then
//! corrects that amount, the signature would seem to cover a value that the signer never saw. So a run is *protected*
//! once such a form has opened in its tree, and a change needs `is_forced` and the right `override-signatures`.
//!
//! An *early* change comes before that, and needs neither. It is recorded too, because the workflow may still hold a copy
//! of the old value, which no form shows (06/E-5717). The same holds for an *uncovered* correction, which leaves the
//! values of `shows=` as they are (06/E-6510).

use std::collections::BTreeMap;

use crate::{
    MachineVersion, Rejection, RejectionCode, Stamp, State,
    admin::{
        ForcedChange,
        forced_change::{Cause, Kind},
    },
    internal, key,
    operations::{migrate::Migration, rerun::RerunPlan, rescue::targets},
    pb,
    read::{public_variable, response_size::shorten_values},
    run::{
        Run, VariableRef,
        history::signed_values::{self, has_signature, has_signed_form, lineage_ids},
    },
    signatures::coverage,
    state::Context,
    version::{LASTING_SIGNATURES, SIGNED_VALUES},
};

/// Maximum number of the forced changes in a tree of runs. None is ever dropped, and each form shows them all.
const CHANGES_MAX: usize = 100;

/// Size above which a value in a forced change is shortened, in bytes. All changes then fit into a response.
const VALUE_BYTES_MAX: usize = 4 << 10;

/// Maximum number of the early changes that a run keeps, and the size above which their values are shortened, in bytes.
/// Runs without any signed form store them too, so they must stay small.
const EARLY_CHANGES_MAX: usize = 100;
const EARLY_VALUE_BYTES_MAX: usize = 1 << 10;

/// The reason of the refusals, for programs.
const REASON: &str = "SIGNED_VALUES";

/// Whether a client forces a change. `overrider` is the name of the client if it has the right to do so, and is empty
/// otherwise. `principal` is its name in any case.
#[derive(Clone, Copy)]
struct Override<'a> {
    is_forced: bool,
    overrider: &'a str,
    principal: &'a str,
}

impl<'a> Override<'a> {
    fn of_rescue(request: &'a pb::RescueThreadRunRequest) -> Self {
        let is_forced = request.is_forced || request.overrides_signatures;
        Self { is_forced, overrider: &request.overrider, principal: &request.principal }
    }
}

/// A changed value that has failed a run, because a call would have used it (06/E-8112).
pub(crate) struct UnsignedValue {
    pub wf_run_id: pb::WfRunId,
    /// Identifies the signature and the new value.
    pub digest: String,
    pub name: String,
}

/// What an operation changes of the things that a signature may cover.
#[derive(Clone, Copy)]
pub(crate) enum Change<'a> {
    /// The operation leaves the values and the code of the run as they are.
    Nothing,
    /// A variable gets this value.
    Correction(&'a internal::SetVariable, &'a pb::VariableValue),
    /// A failed step is skipped, with the result that the operator supplies or without one.
    Skip(&'a pb::RescueThreadRunRequest, Option<&'a internal::SuppliedResult>),
    /// A rescue continues the runs that these changed values have failed.
    Continuation(&'a pb::RescueThreadRunRequest, &'a [UnsignedValue]),
    /// A new run begins with the history of this one.
    Rerun(&'a internal::RerunWfRun, &'a RerunPlan),
    /// The run moves to this version.
    Migration(&'a pb::ApplyWorkflowMigrationPlanRequest, &'a Migration),
}

/// Checks a change against the signed forms of a run, and returns what must be recorded once it is applied.
pub(super) fn check(
    state: &State,
    run: &Run,
    change: Change<'_>,
    stamp: &Stamp,
) -> Result<Vec<ForcedChange>, Rejection> {
    match change {
        Change::Nothing => Ok(Vec::new()),
        Change::Correction(command, value) => of_correction(state, run, command, value, stamp),
        Change::Skip(request, Some(result)) => of_result(state, run, request, result, stamp),
        Change::Skip(request, None) => of_skip(state, run, request, stamp),
        Change::Continuation(request, values) => of_continuation(state, run, request, values, stamp),
        Change::Rerun(command, plan) if plan.is_protected => of_rerun(state, run, command, plan, stamp),
        Change::Rerun(command, plan) => Ok(of_early_rerun(&plan.rerun, &command.principal, &plan.values, stamp)),
        Change::Migration(request, migration) => of_plan(state, run, request, migration, stamp),
    }
}

/// Yields a run and its ancestors, as far as they exist.
fn lineage<'a>(state: &'a State, run: &'a Run) -> impl Iterator<Item = &'a Run> {
    run.wf_run.id.iter().flat_map(lineage_ids).filter_map(|id| state.run(&key::run(&run.tenant, id)))
}

/// Returns whether a signed form covers the values of a run.
pub(crate) fn is_protected(state: &State, run: &Run, stamp: &Stamp) -> bool {
    MachineVersion::from_stamp(stamp).is_at_least(SIGNED_VALUES) && lineage(state, run).any(has_signed_form)
}

fn refusal(run: &Run, code: RejectionCode, advice: &str) -> Rejection {
    let id = key::path(&run.id()).join("_");
    let text = format!("A signed form covers the values of WfRun {id}. {advice}");
    Rejection::new(code, text).because(REASON, &[("run", &id)])
}

/// Returns the changes of a run as [`authorize`] does if the run is protected, and otherwise as early changes.
fn admit(
    state: &State,
    run: &Run,
    forcing: Override<'_>,
    change: ForcedChange,
    stamp: &Stamp,
) -> Result<Vec<ForcedChange>, Rejection> {
    if is_protected(state, run, stamp) {
        return authorize(state, run, forcing, vec![change], stamp);
    }
    Ok(early(change, forcing.principal, stamp).into_iter().collect())
}

fn early(change: ForcedChange, principal: &str, stamp: &Stamp) -> Option<ForcedChange> {
    let shortened = |value| shorten_values(pb::Variable { value, ..Default::default() }, EARLY_VALUE_BYTES_MAX).value;
    MachineVersion::from_stamp(stamp).is_at_least(SIGNED_VALUES).then(|| ForcedChange {
        time_ms: stamp.now_ms,
        principal: principal.to_owned(),
        before: shortened(change.before),
        value: shortened(change.value),
        is_early: true,
        ..change
    })
}

/// Returns the changes with their operator and time. Rejects the changes if they are not forced, if the client lacks
/// the right, or if there would be too many.
fn authorize(
    state: &State,
    run: &Run,
    forcing: Override<'_>,
    changes: Vec<ForcedChange>,
    stamp: &Stamp,
) -> Result<Vec<ForcedChange>, Rejection> {
    if !forcing.is_forced {
        // A new run would not help with a failed step, and would repeat the finished ones, such as a payment.
        let again = "Rerun it from before the first void signature, so that people are asked again, or override the signatures.";
        let advice = match changes.first().map(|change| (change.kind(), change.cause(), &change.name)) {
            Some((Kind::SuppliedResult, ..)) => "Retry the step instead, or override the signatures.".to_owned(),
            Some((_, Cause::Continuation, name)) => format!("{name} has changed since it was signed. {again}"),
            Some((_, Cause::Repetition, steps)) => format!("It has already used its signatures for {steps}. {again}"),
            _ => "Start a new run, so that people are asked again, or override the signatures.".to_owned(),
        };
        return Err(refusal(run, RejectionCode::FailedPrecondition, &advice));
    }
    if forcing.overrider.is_empty() {
        return Err(refusal(
            run,
            RejectionCode::PermissionDenied,
            "Changing them needs the right override-signatures.",
        ));
    }
    let recorded = lineage(state, run).filter_map(|run| run.history.signed_values.as_ref());
    let is_counted = |it: &&ForcedChange| it.kind() != Kind::Migration && it.watch_id.is_empty();
    let counts = recorded.map(|signed| signed.forced_changes.iter().filter(is_counted).count());
    if counts.max().unwrap_or(0) + changes.len() > CHANGES_MAX {
        let advice = format!("At most {CHANGES_MAX} changes can be forced. Start a new run.");
        return Err(refusal(run, RejectionCode::ResourceExhausted, &advice));
    }
    let complete = |change| ForcedChange { time_ms: stamp.now_ms, principal: forcing.overrider.to_owned(), ..change };
    Ok(changes.into_iter().map(complete).collect())
}

/// Returns a value as clients may see it.
pub(crate) fn shown(value: Option<&pb::VariableValue>, masked: bool) -> Option<pb::VariableValue> {
    let variable = pb::Variable { value: Some(value.cloned().unwrap_or_default()), masked, ..Default::default() };
    shorten_values(public_variable(variable), VALUE_BYTES_MAX).value
}

/// Describes the change of a variable of `run`, whose mask applies to both values.
fn variable_change(
    kind: Kind,
    run: &Run,
    variable: &VariableRef,
    before: Option<&pb::VariableValue>,
    value: Option<&pb::VariableValue>,
) -> ForcedChange {
    let masked = run.variables.get(variable).is_some_and(|variable| variable.masked);
    ForcedChange {
        kind: kind.into(),
        wf_run_id: Some(run.id()),
        name: variable.name.clone(),
        before: shown(before, masked),
        value: shown(value, masked),
        ..Default::default()
    }
}

/// Checks a correction. Returns the forced changes to pass to [`record`] once the correction is applied.
fn of_correction(
    state: &State,
    run: &Run,
    command: &internal::SetVariable,
    value: &pb::VariableValue,
    stamp: &Stamp,
) -> Result<Vec<ForcedChange>, Rejection> {
    let variable = VariableRef::new(command.thread_run_number, &command.name);
    let before = run.variables.get(&variable).and_then(|variable| variable.value.as_ref());
    let change = variable_change(Kind::Correction, run, &variable, before, Some(value));
    if coverage::is_uncovered(run, lineage(state, run), &variable, value) {
        let uncovered = |change| ForcedChange { is_early: false, is_uncovered: true, ..change };
        return Ok(early(change, &command.principal, stamp).into_iter().map(uncovered).collect());
    }
    let forcing =
        Override { is_forced: command.is_forced, overrider: &command.overrider, principal: &command.principal };
    admit(state, run, forcing, change, stamp)
}

/// Checks a rerun that stays protected, and returns its forced changes. A correction that the rerun undoes
/// counts as a change too, and so does the second use of a signature.
fn of_rerun(
    state: &State,
    old: &Run,
    command: &internal::RerunWfRun,
    plan: &RerunPlan,
    stamp: &Stamp,
) -> Result<Vec<ForcedChange>, Rejection> {
    let (restored, values) = (&plan.moment.record, &plan.values);
    let restored_value = |wanted: &VariableRef| {
        let is_wanted = |id: &pb::VariableId| id.thread_run_number == wanted.thread && id.name == wanted.name;
        restored.variables.iter().find(|variable| variable.id.as_ref().is_some_and(is_wanted))?.value.as_ref()
    };
    let kept_arrivals = restored.history.as_ref().map_or(0, |history| history.arrivals);
    let mut pairs = BTreeMap::new();
    for undone in old.history.changes.iter().filter(|it| it.value.is_some() && it.arrivals > kept_arrivals) {
        let variable = VariableRef::new(undone.thread_run_number, &undone.name);
        pairs.insert(variable.clone(), (undone.value.as_ref(), restored_value(&variable)));
    }
    for (variable, value) in values {
        pairs.entry(variable.clone()).or_insert((restored_value(variable), None)).1 = Some(value);
    }
    let new_id = pb::WfRunId { id: command.id.clone(), parent_wf_run_id: None };
    let change = |(variable, (before, value))| ForcedChange {
        wf_run_id: Some(new_id.clone()),
        ..variable_change(Kind::Rerun, old, &variable, before, value)
    };
    let repetition = plan.signed_work.clone().map(|name| ForcedChange {
        kind: Kind::Rerun.into(),
        cause: Cause::Repetition.into(),
        wf_run_id: Some(new_id.clone()),
        name,
        ..Default::default()
    });
    let changes: Vec<_> = pairs.into_iter().map(change).chain(repetition).collect();
    if changes.is_empty() {
        return Ok(changes);
    }
    authorize(
        state,
        old,
        Override { is_forced: command.is_forced, overrider: &command.overrider, principal: &command.principal },
        changes,
        stamp,
    )
}

/// Returns the early changes of a rerun that is not protected. It has not got its `values` yet.
fn of_early_rerun(
    rerun: &Run,
    principal: &str,
    values: &BTreeMap<VariableRef, pb::VariableValue>,
    stamp: &Stamp,
) -> Vec<ForcedChange> {
    let changes = values.iter().filter_map(|(variable, value)| {
        let before = rerun.variables.get(variable).and_then(|variable| variable.value.as_ref());
        early(variable_change(Kind::Rerun, rerun, variable, before, Some(value)), principal, stamp)
    });
    changes.collect()
}

/// Describes the move of a protected run to the version `destination`, unless the run has that version (06/E-5718).
pub(crate) fn of_migration(
    state: &State,
    run: &Run,
    destination: &pb::WfSpecId,
    principal: &str,
    stamp: &Stamp,
) -> Option<ForcedChange> {
    let is_listed = *destination != run.spec.id && is_protected(state, run, stamp);
    is_listed.then(|| version_change(run, destination, principal, stamp.now_ms))
}

/// Returns a version as a change has it.
pub(crate) fn version_value(id: &pb::WfSpecId) -> pb::VariableValue {
    let text = format!("{}.{}", id.major_version, id.revision);
    pb::VariableValue { value: Some(pb::variable_value::Value::Str(text)), ..Default::default() }
}

/// Describes the move of a run to the version `destination`.
pub(crate) fn version_change(run: &Run, destination: &pb::WfSpecId, principal: &str, now_ms: i64) -> ForcedChange {
    ForcedChange {
        kind: Kind::Migration.into(),
        time_ms: now_ms,
        principal: principal.to_owned(),
        wf_run_id: Some(run.id()),
        name: destination.name.clone(),
        before: Some(version_value(&run.spec.id)),
        value: Some(version_value(destination)),
        ..Default::default()
    }
}

/// Checks a migration plan, which moves a run that somebody has signed only with an override (06/E-6511). While all
/// forms are still open, their signers see the move instead.
fn of_plan(
    state: &State,
    run: &Run,
    request: &pb::ApplyWorkflowMigrationPlanRequest,
    migration: &Migration,
    stamp: &Stamp,
) -> Result<Vec<ForcedChange>, Rejection> {
    check_migrated_variables(state, run, request, stamp)?;
    let destination = &migration.destination.id;
    if MachineVersion::from_stamp(stamp).is_before(LASTING_SIGNATURES) || *destination == run.spec.id {
        return Ok(Vec::new());
    }
    if lineage(state, run).any(has_signature) {
        if !request.overrides_signatures {
            let advice = "It stays on the version that people have signed, unless you override the signatures.";
            return Err(refusal(run, RejectionCode::FailedPrecondition, advice));
        }
        if request.overrider.is_empty() {
            let advice = "Moving it to another version needs the right override-signatures.";
            return Err(refusal(run, RejectionCode::PermissionDenied, advice));
        }
    }
    // A worker may still refuse to move a Python workflow, so `on_migrated` records that move.
    let change = of_migration(state, run, destination, &request.principal, stamp).filter(|_| !run.spec.is_resumable);
    Ok(change.into_iter().collect())
}

/// Records that a plan moves a Python workflow to the version `destination` now, if the run is protected.
pub(crate) fn on_migrated(run: &mut Run, destination: &pb::WfSpecId, context: &mut Context<'_>) {
    let is_protected = has_signed_form(run) || signed_values::follows_signed_form(run, &context.related_runs);
    if is_protected && context.machine_version.is_at_least(LASTING_SIGNATURES) {
        let change = [version_change(run, destination, &run.history.migration_principal, context.now_ms)];
        signed_values::change_lineage(run, &mut context.related_runs, |run| add(run, &change));
    }
}

/// Checks the result that a rescue supplies for a task, and returns the forced changes to pass to [`record`].
fn of_result(
    state: &State,
    run: &Run,
    request: &pb::RescueThreadRunRequest,
    result: &internal::SuppliedResult,
    stamp: &Stamp,
) -> Result<Vec<ForcedChange>, Rejection> {
    // Whether the result will be masked is decided only when its task begins again, so it is masked here if in doubt.
    let task_def = state.definitions.task_def(&run.tenant, &result.task_def);
    let is_masked_type = task_def.is_some_and(|task_def| {
        task_def.return_type.as_ref().and_then(|it| it.return_type.as_ref()).is_some_and(|it| it.masked)
    });
    let may_be_masked = is_masked_type || run.variables.values().any(|variable| variable.masked);
    let change = ForcedChange {
        kind: Kind::SuppliedResult.into(),
        wf_run_id: Some(run.id()),
        name: result.task_def.clone(),
        value: shown(result.value.as_ref(), may_be_masked),
        ..Default::default()
    };
    admit(state, run, Override::of_rescue(request), change, stamp)
}

/// Checks a rescue that skips a step. The workflow continues as if the step had returned nothing, so a skipped approval
/// or check counts as a supplied result.
fn of_skip(
    state: &State,
    run: &Run,
    request: &pb::RescueThreadRunRequest,
    stamp: &Stamp,
) -> Result<Vec<ForcedChange>, Rejection> {
    let failed = targets::failed_node(run, request.thread_run_number);
    let node_run = failed.and_then(|at| run.nodes.get(&at)?.node_run.as_ref());
    let change = ForcedChange {
        kind: Kind::SuppliedResult.into(),
        wf_run_id: Some(run.id()),
        name: node_run.map_or_else(|| "a step".to_owned(), |node_run| node_run.node_name.clone()),
        value: Some(pb::VariableValue::default()),
        ..Default::default()
    };
    admit(state, run, Override::of_rescue(request), change, stamp)
}

/// Checks a rescue of runs that changed values have failed (06/E-8113). A rescue with new code needs no override,
/// because that code may ask again. The worker refuses the call otherwise.
fn of_continuation(
    state: &State,
    run: &Run,
    request: &pb::RescueThreadRunRequest,
    values: &[UnsignedValue],
    stamp: &Stamp,
) -> Result<Vec<ForcedChange>, Rejection> {
    let forcing = Override::of_rescue(request);
    if values.is_empty() || request.uses_latest && (!forcing.is_forced || forcing.overrider.is_empty()) {
        return Ok(Vec::new());
    }
    let change = |value: &UnsignedValue| ForcedChange {
        cause: Cause::Continuation.into(),
        wf_run_id: Some(value.wf_run_id.clone()),
        name: value.name.clone(),
        ..Default::default()
    };
    // Several people may have signed a value.
    let mut changes: Vec<_> = values.iter().map(change).collect();
    changes.sort_by(|first, second| first.name.cmp(&second.name));
    changes.dedup();
    authorize(state, run, forcing, changes, stamp)
}

/// Tells the workers of some runs that an operator has overridden these changes.
pub(crate) fn record_overrides(state: &mut State, tenant: &str, values: Vec<UnsignedValue>) {
    for UnsignedValue { wf_run_id, digest, .. } in values {
        let Some(mut run) = state.take_run(&key::run(tenant, &wf_run_id)) else { continue };
        run.history.signed_values.get_or_insert_default().overridden_values.push(digest);
        state.put_run(run);
    }
}

/// Checks that a migration overwrites no variable of a protected run. No override permits that.
fn check_migrated_variables(
    state: &State,
    run: &Run,
    request: &pb::ApplyWorkflowMigrationPlanRequest,
    stamp: &Stamp,
) -> Result<(), Rejection> {
    let mut names = request.migration_vars_by_thread.values().flat_map(|it| it.var_assignment_by_var_name.keys());
    match names.find(|name| run.variables.keys().any(|variable| variable.name == **name)) {
        Some(name) if is_protected(state, run, stamp) => {
            let advice = format!("A migration cannot set its variable {name}: force a correction instead.");
            Err(refusal(run, RejectionCode::FailedPrecondition, &advice))
        }
        _ => Ok(()),
    }
}

/// Adds forced changes to a run and to its ancestors.
pub(crate) fn record(state: &mut State, tenant: &str, id: &pb::WfRunId, changes: &[ForcedChange]) {
    if changes.is_empty() {
        return;
    }
    for id in lineage_ids(id) {
        let Some(mut run) = state.take_run(&key::run(tenant, id)) else { continue };
        add(&mut run, changes);
        state.put_run(run);
    }
}

/// Adds changes to one run.
pub(crate) fn add(run: &mut Run, changes: &[ForcedChange]) {
    for mut change in changes.iter().cloned() {
        if change.is_early || change.is_uncovered {
            // The values of a child must not outlive the child in a tree that may never have a signed form.
            if change.wf_run_id != run.wf_run.id {
                (change.before, change.value) = (None, None);
            }
            if run.history.early_changes.len() == EARLY_CHANGES_MAX {
                run.history.early_changes.remove(0);
            }
            run.history.early_changes.push(change);
        } else {
            let forced = &mut run.history.signed_values.get_or_insert_default().forced_changes;
            // An operator may move thousands of children to one version. The latest of these moves stands for all.
            forced.retain(|earlier| !is_same_migration(earlier, &change));
            forced.push(change);
        }
    }
}

fn is_same_migration(first: &ForcedChange, second: &ForcedChange) -> bool {
    let is_in_child = |change: &ForcedChange| change.wf_run_id.iter().any(|id| id.parent_wf_run_id.is_some());
    let is_move = |change: &ForcedChange| change.kind() == Kind::Migration && change.before.is_some();
    [first, second].into_iter().all(|change| is_move(change) && is_in_child(change))
        && (&first.principal, &first.name, &first.value) == (&second.principal, &second.name, &second.value)
}
