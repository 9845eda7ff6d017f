//! Accepts the result of an activation, and applies all of it or nothing (03/E-1102, E-1108, E-1109).
//!
//! This has two stages. [`accept`] checks the result when the worker reports it, and stores it in the NodeRun. `finish`
//! *commits* it when the thread of the activation takes its next step: the delivered outcomes leave the *inbox* (where
//! outcomes wait for the workflow), the rows become the run's state, the variables are written, and the *steps* are
//! executed, each of which moves a branch to a node or cancels its operation.
//!
//! A result is discarded instead if the run was corrected or cancelled while the worker had the activation. Its
//! outcomes are still in the inbox then, so another activation gets them.

mod old_logs;

use super::{
    MAIN_BRANCH, SPARE_BRANCH, abandoned_children, activations_mut, arguments, has_timed_out, joins, outcomes, pieces,
    position_of, request, retries, steps, unfinished_events,
};
use crate::{
    MachineVersion,
    admin::{ActivationFailure, ActivationResult, ActivationVariable, BranchStep, branch_step::Action},
    extensions::{ACTIVATION_NODE, RAISE},
    internal::{ActivationRecord, Decision, StoredState},
    invariants::invariant_broken,
    mutants::{self, Mutant},
    nesting,
    node::{self, NodeProgress},
    operations::{
        cancel::failed_cleanup,
        migrate::resumable_migration,
        rerun::resumable_rerun,
        rescue::{cancelled_children, failed_handlers, forced::passed_savepoints, replay, resumable_rescue},
    },
    pb::{self, LhStatus, node::Node, variable_value::Value},
    run::{
        NodeRunRef, Run, TaskRunRef, VariableRef, edge, failure,
        history::VariableWriter,
        scope::{ComputedValue, VariableLocation},
        task_run_ref::is_open,
        timestamp,
    },
    signatures::watched,
    spec::CompiledWfSpec,
    state::Context,
    value::{self, mask::Secrets, truncate::truncate_middle},
    version::{
        BLOCKED_TASKS, FAILED_ACTIVATION_TRACES, JOINS, LONG_TEXTS, RESCUES_KEEP_OTHER_WORK, RIVAL_TIMEOUTS,
        UNDECODABLE_RESULT_ERROR, UNFINISHED_EVENTS, UNREAD_EVENT_RELEASE,
    },
};

/// Maximum length of the id of a state, in bytes.
const STATE_ID_BYTES_MAX: usize = 64;

/// Maximum size of the log of an activation, in bytes. Our workers keep the log of any attempt below this size.
const LOG_BYTES_MAX: usize = 64 << 10;

/// Maximum size of a call trace, in bytes, which suffices for 100,000 branches. A larger trace is dropped, because the
/// dashboard can do without it.
const CALL_TRACE_BYTES_MAX: usize = 2 << 20;

/// Maximum size of the recorded values of an activation, in bytes. A replay notices if they were dropped.
const RECORDED_VALUES_BYTES_MAX: usize = 1 << 20;

/// Maximum number of the pending `finally` blocks that a failure names.
const PENDING_CLEANUP_MAX: usize = 20;

const EARLIER_RELEASE: &str = "The worker is of an earlier release, and cannot execute this version.";

/// Checks the output that a worker has reported for an activation, and stores it until the thread takes its next step.
///
/// Fields that the machine version of the batch did not know are cleared, so that old logs keep their results.
///
/// # Errors
/// Why the output is not a valid result for this run.
pub fn accept(
    run: &mut Run,
    node_ref: NodeRunRef,
    output: pb::VariableValue,
    version: MachineVersion,
) -> Result<(), String> {
    let Some(Value::Bytes(encoded)) = output.value else { return Err(EARLIER_RELEASE.to_owned()) };
    let mut result: ActivationResult =
        nesting::decode(encoded.into()).map_err(|_| match version.is_at_least(UNDECODABLE_RESULT_ERROR) {
            true => "The result of the activation cannot be decoded: it is damaged or nested too deeply.",
            false => EARLIER_RELEASE,
        })?;
    if let Some(packed) = result.packed.take().filter(|_| version.is_at_least(LONG_TEXTS)) {
        let invalid = "The packed result of the activation is invalid.";
        let unpacked = super::packed_result::unpack(&packed, &[]).ok_or(invalid)?;
        run.add_grown_bytes(unpacked.len() - packed.literals.len());
        result = nesting::decode(unpacked.into()).map_err(|_| invalid)?;
    }
    add_staged_fields(run, node_ref, &mut result).ok_or("The staged result of the activation is invalid.")?;
    result.packed = None;
    if version.is_before(JOINS) {
        result.joins = None;
    }
    // Only the server sets `predecessor`, to mark the calls of a join that it has begun by itself.
    result.steps.iter_mut().for_each(|step| step.predecessor = 0);
    let invalid = |reason| format!("The result of the activation is invalid: {reason}.");
    check(run, node_ref, &result).map_err(invalid)?;
    if result.failure.is_none() {
        let activation = run.nodes.get(&node_ref).and_then(|record| record.activation.as_deref());
        let delivered = activation.map_or(0, |activation| activation.outcomes as usize);
        joins::catch_up::drop_repeated_steps(run, delivered, &mut result.steps).map_err(invalid)?;
    }
    if let Some(failure) = &mut result.failure {
        if version.is_before(RESCUES_KEEP_OTHER_WORK) {
            failure.has_rivals = false;
        }
        if version.is_before(RIVAL_TIMEOUTS) {
            failure.timeout_ms = 0;
        }
        failure.is_of_cleanup &= failed_cleanup::may_fail(run);
        failure.pending_cleanup.truncate(PENDING_CLEANUP_MAX);
    }
    if version.is_before(UNREAD_EVENT_RELEASE) {
        (result.begun_events, result.finished_events, result.unread_events) = (Vec::new(), Vec::new(), Vec::new());
    }
    if version.is_before(UNFINISHED_EVENTS) {
        result.steps.iter_mut().flat_map(|step| &mut step.unread).for_each(|unread| unread.event.clear());
    }
    old_logs::clear_later_fields(&mut result, version);
    if result.tape.len() > RECORDED_VALUES_BYTES_MAX {
        result.tape.clear();
    }
    result.call_trace.take_if(|trace| trace.len() > CALL_TRACE_BYTES_MAX);
    let rows = result.change.as_mut().map(|change| std::mem::take(&mut change.rows));
    if let Some(record) = run.nodes.get_mut(&node_ref).and_then(|record| record.activation.as_deref_mut()) {
        record.parts.extend(rows.map(|rows| value::of(Value::Bytes(rows))));
        record.result = Some(Box::new(result));
    }
    Ok(())
}

/// Moves the fields that did not fit into the report from the last *staged parts*, which the worker has sent ahead of
/// its report, to the result (03/E-1121).
fn add_staged_fields(run: &mut Run, node_ref: NodeRunRef, result: &mut ActivationResult) -> Option<()> {
    let parts = &mut run.nodes.get_mut(&node_ref)?.activation.as_deref_mut()?.parts;
    let staged = parts.split_off(parts.len().checked_sub(result.staged_result_parts as usize)?);
    let fields = staged.iter().map(request::rows_of).collect::<Vec<_>>().concat();
    nesting::merge(result, fields.into()).ok()
}

/// Checks a result before anything of it is stored: its rows must be complete and continue the run's state, and its
/// variables, joins and steps must exist in the WfSpec.
fn check(run: &Run, node_ref: NodeRunRef, result: &ActivationResult) -> Result<(), String> {
    let state = run.history.activations.as_deref().and_then(|activations| activations.state.as_ref());
    let staged = run.nodes.get(&node_ref).and_then(|record| record.activation.as_deref()).map(|it| it.parts.len());
    if let Some(change) = &result.change {
        // A change without a base is a whole state, which depends on no earlier rows.
        let is_based = change.base.is_empty() || state.is_some_and(|state| state.id == change.base);
        if !is_based || !(1..=STATE_ID_BYTES_MAX).contains(&change.id.len()) {
            return Err("its rows do not continue the state of the run".to_owned());
        }
    }
    if staged != Some(result.staged_parts as usize) {
        return Err("a part of its rows is missing".to_owned());
    }
    for variable in &result.variables {
        if !run.variables.contains_key(&VariableRef::new(0, &variable.name)) {
            return Err(format!("the run has no variable {}", variable.name));
        }
        value::check_named(
            format_args!("Variable {}", variable.name),
            variable.value.as_ref().unwrap_or(&Default::default()),
        )?;
    }
    result.joins.iter().try_for_each(|declared| joins::check(run, declared))?;
    let failing = result.failure.as_ref().map(raise_step);
    let mut entering = result.steps.iter().chain(&failing).filter(|step| step.action() == Action::Enter);
    entering.try_for_each(|step| check_step(&run.spec, step))
}

/// Checks that a branch can enter the node of a step.
pub(crate) fn check_step(spec: &CompiledWfSpec, step: &BranchStep) -> Result<(), String> {
    let node = spec.node(&spec.wf_spec.entrypoint_thread_name, &step.node_name);
    let is_known = node.is_some_and(|node| match step.arguments.is_empty() {
        // A step without arguments enters the node as the WfSpec declares it, but no branch can start again.
        true => !matches!(node.node, Some(Node::Entrypoint(_))),
        false => arguments::combine(node, &step.arguments).is_some(),
    });
    let is_allowed = is_known && step.node_name != ACTIVATION_NODE && step.branch != SPARE_BRANCH;
    is_allowed.then_some(()).ok_or_else(|| format!("the WfSpec has no such node as {}", step.node_name))
}

/// Executes one step of the thread of an activation. Returns whether anything has changed.
pub(super) fn progress(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> bool {
    match node::progress(run, node_ref, context) {
        NodeProgress::Waiting | NodeProgress::Handled => return false,
        NodeProgress::Failed(failure) => failure::fail_node(run, node_ref, failure, context),
        NodeProgress::Finished { .. } => finish(run, node_ref, context),
    }
    true
}

fn end(run: &mut Run, node_ref: NodeRunRef) {
    activations_mut(run).current = None;
    outcomes::set_idle(run, node_ref.thread);
}

/// Handles an activation that has used up its attempts or could not begin.
///
/// Another activation follows if the failed activation has not timed out too often, as when workers have only handed it
/// back. Otherwise, a migration is refused, and any other activation fails the run. So does an activation that never
/// got a TaskRun.
pub(super) fn on_failed(run: &mut Run, node_ref: NodeRunRef, failure: &pb::Failure) {
    // A failed replay must not fail the run. The rescue or rerun that has requested the replay is refused instead.
    if replay::holds(run, node_ref) {
        return outcomes::set_handled(run, node_ref);
    }
    end(run, node_ref);
    outcomes::set_handled(run, node_ref);
    let Some(record) = run.nodes.get(&node_ref) else { return invariant_broken("the NodeRun exists") };
    let is_migration = record.activation.as_ref().is_some_and(|activation| activation.is_migration);
    // `has_timed_out` is true only after `TIMEOUTS_MAX` timeouts. Without a TaskRun, the activation could not begin.
    let message = match (has_timed_out(record), &record.task_run) {
        (false, Some(_)) => return activations_mut(run).is_due = true,
        (true, _) if is_migration => return resumable_migration::refuse(run, "Its workers did not answer in time."),
        (false, None) => failure.message.clone(),
        (true, _) => "The code of the workflow did not reach an await in time, or its workers died.".to_owned(),
    };
    let content = serde_json::json!({"name": failure.failure_name, "message": message}).to_string();
    let arguments = arguments::raising(value::of(Value::JsonObj(content)), false);
    let is_of_cleanup = failed_cleanup::may_fail(run);
    activations_mut(run).failure = Some(ActivationFailure { arguments, is_of_cleanup, ..Default::default() });
}

/// Ends the NodeRun of a reported activation, and commits its result. The result is discarded, and another activation
/// becomes due, if a client has changed the run meanwhile or a delivered outcome has become *void*, so that its
/// operation must begin again (see `retries`).
fn finish(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) {
    end(run, node_ref);
    let Some(record) = run.nodes.get_mut(&node_ref) else { return invariant_broken("the NodeRun exists") };
    if let Some(node_run) = &mut record.node_run {
        node_run.set_status(LhStatus::Completed);
        node_run.end_time = Some(timestamp(context.now_ms));
    }
    // An empty record stays behind, which marks the NodeRun as an activation. Only a commit puts the rows back.
    let mut activation = record.activation.replace(Box::default()).unwrap_or_default();
    // A mutant is a deliberate bug that tests switch on, to prove that they would notice it.
    activation.is_outdated &= !mutants::is_on(Mutant::OutdatedResultCommitted);
    let result = activation.result.take().map(|result| *result);
    if let Some(failure) = result.as_ref().and_then(|it| it.failure.as_ref()).filter(|_| !activation.is_outdated) {
        retries::void_earlier_failures(run, failure);
    }
    let mut result =
        result.filter(|_| !activation.is_outdated && !retries::has_void(run, activation.outcomes as usize));
    let assignments = result.as_ref().map(|result| result.assignments.clone()).unwrap_or_default();
    let log = result.as_mut().map(|result| std::mem::take(&mut result.log)).unwrap_or_default();
    activation.call_trace = result.as_mut().and_then(|result| result.call_trace.take());
    let arrivals_before = run.history.arrivals;
    let is_committed = match result {
        None => {
            activations_mut(run).is_due = true;
            false
        }
        Some(result) if activation.is_migration => {
            resumable_migration::finish(run, node_ref, *activation, result, context)
        }
        Some(result) => apply(run, node_ref, *activation, result, context),
    };
    if !log.is_empty() {
        store_log(run, node_ref, log);
    }
    steps::end(run, SPARE_BRANCH, context);
    resumable_rerun::record_decision(
        run,
        node_ref,
        Decision { arrivals_before, assignments, ..Default::default() },
        is_committed,
    );
}

/// Stores what the workflow has logged as the log of the activation's attempt. The values of masked variables are
/// masked in the text (03/E-2605).
fn store_log(run: &mut Run, node_ref: NodeRunRef, mut log: String) {
    let mut secrets = Secrets::default();
    for variable in run.variables.values() {
        variable.value.iter().for_each(|value| secrets.add(value, variable.masked));
    }
    secrets.mask_in(&mut log);
    let log = truncate_middle(&log, LOG_BYTES_MAX).unwrap_or(log);
    run.add_grown_bytes(log.len());
    let task_run = run.nodes.get_mut(&node_ref).and_then(|record| record.task_run.as_mut());
    if let Some(attempt) = task_run.and_then(|task_run| task_run.attempts.last_mut()) {
        attempt.log_output = Some(value::of(Value::Str(log)));
    }
}

/// Commits the result of an activation. Returns false if the result is a failure of the run.
///
/// A failure changes only the variables, and cancels operations. The state and the inbox stay as they were, so that a
/// rescue can continue from them. `fail_run` ends the run afterwards.
fn apply(
    run: &mut Run,
    node_ref: NodeRunRef,
    activation: ActivationRecord,
    mut result: ActivationResult,
    context: &mut Context<'_>,
) -> bool {
    watched::record(run, std::mem::take(&mut result.signed_changes), context);
    // `written` has the variables that were changed outside activations, with `true` for a client's correction.
    let corrected = |name: &str| run.history.activations.as_deref().and_then(|it| it.written.get(name)) == Some(&true);
    let variables = activation.variables.iter().map(|name| request::variable(run, name, corrected(name))).collect();
    if let Some(failure) = result.failure.take() {
        if context.machine_version.is_at_least(FAILED_ACTIVATION_TRACES)
            && let Some(record) = run.nodes.get_mut(&node_ref).and_then(|record| record.activation.as_deref_mut())
        {
            record.call_trace = activation.call_trace;
        }
        resumable_rescue::keep_variables(run, variables, context.machine_version);
        pieces::store(run, node_ref, &mut result);
        let activations = activations_mut(run);
        (activations.failure, activations.assignments) = (Some(failure), result.assignments);
        write_variables(run, node_ref, result.variables, context);
        if context.machine_version.is_at_least(BLOCKED_TASKS) {
            // A failing workflow begins nothing new, but the operations that it has cancelled must stop.
            result.steps.retain(|step| step.action() == Action::Cancel); // 03/E-4403
            result.steps.into_iter().for_each(|step| steps::apply(run, step, context));
        }
        return false;
    }
    resumable_rescue::consume(run, activation.outcomes as usize, variables, &result, context);
    unfinished_events::on_committed(run, &result);
    failed_handlers::on_committed(run, &result, context.now_ms);
    store(run, node_ref, activation, &result);
    pieces::store(run, node_ref, &mut result);
    write_variables(run, node_ref, result.variables, context);
    retries::forget_moved(run, &result.steps);
    result.steps.into_iter().for_each(|step| steps::apply(run, step, context));
    if result.has_caught_children {
        abandoned_children::clean_up_caught(run, context);
    }
    passed_savepoints::trim(activations_mut(run));
    joins::open(run, result.joins);
    true
}

/// Makes the rows of an activation the state of the run. A variable counts as *written* until an activation has got its
/// new value. If written variables remain after this activation, a further activation is due.
pub(crate) fn store(run: &mut Run, node_ref: NodeRunRef, mut activation: ActivationRecord, result: &ActivationResult) {
    let is_cancelled = run.history.cancellation.is_some();
    activation.tape.clone_from(&result.tape);
    let activations = activations_mut(run);
    for name in std::mem::take(&mut activation.variables) {
        activations.written.remove(&name);
    }
    activations.is_due = !activations.written.is_empty();
    // The flag of a rescue stays only if this activation has got no outcome, and more variables wait to be delivered.
    activations.is_rescued &= activation.outcomes == 0 && activations.is_due;
    if !activations.is_rescued {
        activations.rescued_ms = 0;
    }
    if activation.outcomes > 0 {
        activations.assignments.clear();
    }
    activations.allows_shortcuts = result.allows_shortcuts && !is_cancelled && activations.kept_steps.is_empty();
    activations.has_conditions = result.has_conditions;
    activations.needs_cleanup = result.needs_cleanup;
    if let Some(change) = &result.change {
        let state = StoredState { id: change.id.clone(), activation: Some(position_of(node_ref)) };
        // A whole state needs no link to the earlier rows, whereas a partial change is read on top of its `base`.
        let is_whole = change.base.is_empty() || mutants::is_on(Mutant::RowsLoseTheirBase);
        activation.base = activations.state.replace(state).filter(|_| !is_whole);
        activation.state.clone_from(&change.id);
    }
    if let Some(record) = run.nodes.get_mut(&node_ref) {
        record.activation = Some(Box::new(activation));
    }
}

fn write_variables(run: &mut Run, node_ref: NodeRunRef, variables: Vec<ActivationVariable>, context: &mut Context<'_>) {
    for ActivationVariable { name, value, is_masked, .. } in variables {
        let value = value.map(value::type_notes::accept);
        // The worker has not seen this write by a client or a shortcut, for which its request had no room. That value
        // stays.
        if activations_mut(run).written.contains_key(&name) {
            continue;
        }
        let value = ComputedValue { value: value.unwrap_or_default(), is_masked };
        edge::write(run, VariableWriter::Edge(node_ref), VariableLocation::own(0, name), value, context);
    }
}

fn raise_step(failure: &ActivationFailure) -> BranchStep {
    BranchStep {
        branch: MAIN_BRANCH,
        node_name: RAISE.to_owned(),
        arguments: failure.arguments.clone(),
        call_path: failure.call_path.clone(),
        ..Default::default()
    }
}

/// Moves thread 0 to `@raise` and fails it with the failure that an activation has reported. Returns whether it did.
///
/// If the task of thread 0 is still open, the failure waits for its end. A rescue would otherwise execute that task
/// twice.
pub(super) fn fail_run(run: &mut Run, context: &mut Context<'_>) -> bool {
    let Some(main) = run.current_node_ref(0) else { return false };
    if run.task(TaskRunRef::node(main)).is_some_and(|task_run| is_open(task_run.status())) {
        return false;
    }
    let Some(step) = activations_mut(run).failure.as_ref().map(raise_step) else { return false };
    cancelled_children::before_failure(run);
    steps::apply(run, step, context);
    let Some(exit) = run.current_node_ref(0) else { return true };
    if let NodeProgress::Failed(failure) = node::progress(run, exit, context) {
        failure::fail_node(run, exit, failure, context);
    } else {
        activations_mut(run).failure = None;
    }
    true
}
