//! Rescues a run by returning to the state before the activation that received its failure (03/E-1112).
//!
//! The *savepoint* has that state and everything that was delivered since. It is given up when an operation begins,
//! because the workflow would start that again.

use std::collections::BTreeMap;

use super::{
    activations_mut, branch, branch_mut, cancelled_children,
    forced::{kept_steps, passed_savepoints},
    has_mark, later_nodes, node_type, order, outcomes, replay, rerun, retries, steps,
};
use crate::{
    MachineVersion,
    admin::{ActivationResult, ActivationVariable, BranchStep, OperationOutcome, operation_outcome::Kind},
    extensions::{RENEWING, title_of},
    internal::{PendingOutcome, Savepoint},
    key,
    mutants::{self, Mutant},
    node::user_task,
    pb::{self, LhStatus, node_run::NodeType},
    run::{
        NodeRunRef, Run, edge, finish,
        history::{self, VariableWriter},
        is_terminal,
        migration::whole,
        scope::ComputedValue,
    },
    state::Context,
    version::{EARLIER_FAILURE_RETRIES, REPAIR_OPTIONS, RESCUES_KEEP_OTHER_WORK, UNREADABLE_RESULT_RETRIES},
};

/// Maximum number of outcomes in a savepoint. A handler may receive events for years after a failure was caught.
const OUTCOMES_MAX: usize = 2_048;

fn failure_of(pending: &PendingOutcome) -> Option<&OperationOutcome> {
    pending.outcome.as_ref().filter(|outcome| outcome.kind() == Kind::Failed)
}

/// Returns the savepoint, which is the current state if there was none.
pub(super) fn savepoint_now(run: &mut Run, version: MachineVersion) -> &mut Savepoint {
    if activations_mut(run).savepoint.is_none() {
        let mut savepoint = Savepoint { greatest_thread: run.wf_run.greatest_threadrun_number, ..Default::default() };
        savepoint.state.clone_from(&activations_mut(run).state);
        if version.is_at_least(REPAIR_OPTIONS) {
            savepoint.branches = activations_mut(run).threads.len() as u32;
            savepoint.greatest_operation = passed_savepoints::greatest_operation(run);
        }
        activations_mut(run).savepoint = Some(savepoint);
    }
    activations_mut(run).savepoint.get_or_insert_default()
}

/// Removes the outcomes that an activation has committed from the inbox, before its state is stored. Failures that it
/// no longer postpones return to the inbox (03/E-1151).
pub(super) fn consume(
    run: &mut Run,
    outcomes: usize,
    variables: Vec<ActivationVariable>,
    result: &ActivationResult,
    context: &Context<'_>,
) {
    let outcomes = if mutants::is_on(Mutant::LateOutcomeDropped) { usize::MAX } else { outcomes };
    let outcomes = outcomes - usize::from(mutants::is_on(Mutant::OutcomeDeliveredAgain) && outcomes > 1);
    let is_postponed = |it: &PendingOutcome| failure_of(it).is_some_and(|it| result.postponed.contains(&it.operation));
    let mut given = activations_mut(run).inbox.iter().take(outcomes);
    if result.has_timed_out || given.any(|pending| failure_of(pending).is_some() && !is_postponed(pending)) {
        savepoint_now(run, context.machine_version);
    }
    let activations = activations_mut(run);
    let (postponed, delivered): (Vec<_>, Vec<_>) =
        activations.inbox.drain(..outcomes.min(activations.inbox.len())).partition(is_postponed);
    let released: Vec<_> = activations.postponed.extract_if(.., |pending| !is_postponed(pending)).collect();
    activations.inbox.splice(..0, released);
    activations.postponed.extend(postponed);
    let mut failed = delivered.iter().filter_map(failure_of).map(|outcome| &outcome.node_name).peekable();
    if result.has_timed_out || failed.peek().is_some() {
        later_nodes::begin(activations, failed, context.machine_version);
    }
    let Some(savepoint) = passed_savepoints::recording(activations) else { return };
    savepoint.outcomes.extend(delivered);
    savepoint.variables.extend(variables);
    if savepoint.outcomes.len() > OUTCOMES_MAX {
        activations.savepoint = None;
        passed_savepoints::clear(activations);
    }
}

/// Keeps the variables that a failing activation has got, because it overwrites them.
pub(super) fn keep_variables(run: &mut Run, variables: Vec<ActivationVariable>, version: MachineVersion) {
    let activations = activations_mut(run);
    for variable in &variables {
        activations.written.remove(&variable.name);
    }
    savepoint_now(run, version).variables.extend(variables);
}

/// Gives the savepoint up, because a node has done something that cannot be undone.
pub(super) fn record_effect(run: &mut Run, node_name: &str) {
    let activations = activations_mut(run);
    let savepoint = activations.savepoint.take_if(|_| !mutants::is_on(Mutant::RescueForgetsEffect));
    if savepoint.is_some() || !activations.later_nodes.is_empty() {
        later_nodes::add(&mut activations.later_nodes, node_name);
    }
    if let Some(savepoint) = savepoint {
        passed_savepoints::add(activations, savepoint);
    }
}

/// Does the same for a cancelled child that cannot continue, which rules out a forced rescue too.
pub(super) fn record_final_effect(run: &mut Run, node_name: &str) {
    record_effect(run, node_name);
    passed_savepoints::clear(activations_mut(run));
}

/// Records that a step has asked an operation to stop.
pub(super) fn record_cancellation(run: &mut Run, operation: u64) {
    if let Some(savepoint) = passed_savepoints::recording(activations_mut(run)) {
        savepoint.cancelled.push(operation);
    }
}

/// Keeps owner and draft of a user task that is about to be cancelled, if a rescue may start it again (03/E-1575).
pub(super) fn keep_user_task(run: &mut Run, node_ref: NodeRunRef, context: &Context<'_>) {
    let Some(task) = user_task::user_task(run, node_ref).filter(|task| user_task::is_open(task)) else { return };
    // The new task has no hand-over, so its recipient would need no group.
    let sender = user_task::owners::hand_over(run, node_ref).map(|hand_over| hand_over.sender.clone());
    let user_id = sender.or_else(|| task.user_id.clone());
    let (user_group, results) = (task.user_group.clone(), task.results.clone());
    let operation = outcomes::outcome(run, node_ref, Kind::Cancelled).operation;
    let activations = activations_mut(run);
    if passed_savepoints::recording(activations).is_some()
        && context.machine_version.is_at_least(RESCUES_KEEP_OTHER_WORK)
    {
        let kept = pb::UserTaskRun { user_id, user_group, results, ..Default::default() };
        activations.cancelled_user_tasks.insert(operation, kept);
    }
}

/// Records an operation that was cancelled without an outcome, which a rescue starts again.
pub(super) fn record_left(run: &mut Run, cancelled: PendingOutcome, version: MachineVersion) {
    if activations_mut(run).failure.is_some() {
        savepoint_now(run, version);
    }
    if let Some(savepoint) = passed_savepoints::recording(activations_mut(run)) {
        savepoint.cancelled.extend(cancelled.outcome.as_ref().map(|outcome| outcome.operation));
        savepoint.outcomes.push(cancelled);
    }
}

/// Returns whether the run has failed in a way that [`rescue`] reverts.
pub fn applies(run: &Run) -> bool {
    run.thread(0).is_some_and(|main| main.status() == LhStatus::Error)
        && run.history.activations.as_ref().is_some_and(|it| it.failure.is_some())
}

/// Returns the outcomes that the workflow has not got, or will not have got after a rescue.
fn undone(run: &Run) -> impl Iterator<Item = &PendingOutcome> {
    run.history.activations.as_deref().into_iter().flat_map(move |activations| {
        let saved = activations.savepoint.iter().filter(move |it| applies(run) || it.precedes_cancellation);
        let saved = saved.flat_map(|it| &it.outcomes);
        saved.chain(&activations.inbox).chain(&activations.postponed)
    })
}

/// Returns the outcomes that have caused the failure of the run; `None` for one whose delivery a rescue cannot undo.
fn causes(run: &Run) -> impl Iterator<Item = Option<&PendingOutcome>> {
    let failure = run.history.activations.as_deref().and_then(|activations| activations.failure.as_ref());
    failure.into_iter().flat_map(|failure| &failure.operations).map(move |operation| {
        undone(run).find(|pending| pending.outcome.as_ref().is_some_and(|outcome| outcome.operation == *operation))
    })
}

/// Returns the first of the outcomes that have caused the failure of the run.
pub(super) fn first_cause(run: &Run) -> Option<&PendingOutcome> {
    causes(run).next()?
}

/// Returns the child run whose failure is the first cause of that of the run.
pub fn causing_child(run: &Run) -> Option<pb::WfRunId> {
    let child = retries::awaited_child(first_cause(run)?)?;
    Some(child).filter(|id| id.parent_wf_run_id.as_deref() == run.wf_run.id.as_ref())
}

/// Returns the child runs for which a failed run waits again after its rescue.
pub fn awaited_children(run: &Run) -> Vec<pb::WfRunId> {
    if applies(run) { children_of_waits(run) } else { Vec::new() }
}

/// Returns the child runs whose waits are open, or have failed without the workflow having got that for good.
pub(super) fn children_of_waits(run: &Run) -> Vec<pb::WfRunId> {
    let current = run.wf_run.thread_runs.iter().filter_map(|thread| run.node_run(NodeRunRef::current(thread)));
    let open = current.filter(|node_run| !is_terminal(node_run.status())).filter_map(|it| match &it.node_type {
        Some(NodeType::WaitForChildWf(waiting)) => waiting.child_wf_run_id.clone(),
        _ => None,
    });
    let all = undone(run).filter_map(retries::awaited_child).chain(open);
    let own = all.filter(|id| id.parent_wf_run_id.as_deref() == run.wf_run.id.as_ref());
    own.map(|id| (id.id.clone(), id)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// What the rescue of a child run means for its parent (03/E-1152).
pub enum ChildRescue {
    /// The parent has failed because of the child, and is rescued with it.
    WithParent,
    /// The workflow has not got the failure, and never will.
    Alone,
    /// It has got it for good.
    TooLate,
}

/// Returns what the rescue of a child means for a run that waits or has waited for it at this NodeRun. Several
/// NodeRuns may have waited for a child with a key, and each of them counts.
pub fn of_child(run: &Run, child: &str, waiting: NodeRunRef) -> ChildRescue {
    let is_keyed = run.children.get(child).is_some_and(|child| child.keyed_wf_spec_id.is_some());
    let is_it = |pending: &PendingOutcome| {
        pending.outcome.as_ref().is_some_and(|it| NodeRunRef::new(it.thread_run_number, it.position) == waiting)
            || is_keyed && retries::awaited_child(pending).is_some_and(|id| id.id == child)
    };
    let is_open = run.current_node_ref(waiting.thread) == Some(waiting)
        && run.node_run(waiting).is_some_and(|node_run| !is_terminal(node_run.status()));
    if applies(run) && causes(run).flatten().any(is_it) {
        ChildRescue::WithParent
    } else if (applies(run) || !run.is_terminal()) && (is_open || undone(run).any(is_it)) {
        ChildRescue::Alone
    } else {
        ChildRescue::TooLate
    }
}

/// Checks that a rescue would be exact.
///
/// # Errors
/// Why it would not.
pub fn check(run: &Run) -> Result<(), String> {
    if run.history.activations.as_ref().is_some_and(|activations| activations.needs_replay) {
        return Err("The rerun has not begun, so only a rescue that migrates it can start it.".to_owned());
    }
    if let Some(step) = cancelled_children::deleted(run).map(title_of) {
        return Err(format!("The cancelled child WfRun of {step} has been deleted. Start a rerun instead."));
    }
    if causes(run).all(|outcome| outcome.is_some()) {
        return Ok(());
    }
    let origin = run.threads.get(&0).and_then(|main| main.origin.as_deref());
    let failed = origin.map_or("the step that failed", |origin| &origin.node_name);
    Err(too_late(run, &later_nodes::since_failure(run), failed))
}

/// Returns why a run cannot be rescued after these nodes have followed the failure of another one.
pub fn too_late(run: &Run, later_nodes: &[String], failed_node: &str) -> String {
    let mut later: Vec<&str> = later_nodes.iter().map(|name| title_of(name)).collect();
    later.dedup();
    let later = match later.is_empty() {
        true => "gone on".to_owned(),
        false => format!("begun or cancelled {}", later.join(", ")),
    };
    let start = match key::path(&run.id()).as_slice() {
        [root, _, ..] => format!("of {root} from the step that has led to its child run of {}", run.spec.id.name),
        // Only the user knows whether they are compensations, so 03/E-1743 takes them for such.
        _ => format!(
            "from the first step that these have undone. If they have undone none, start it from {}, with force if \
             they have completed",
            title_of(failed_node)
        ),
    };
    format!("Since its failure, the workflow has {later}, which a rescue cannot undo. Start a rerun {start}.")
}

/// Checks that the child runs still exist for which a rescue would wait again.
///
/// # Errors
/// One of them was deleted.
pub fn check_children(run: &Run) -> Result<(), String> {
    let is_gone = |pending: &&PendingOutcome| {
        retries::awaited_child(pending).is_some_and(|id| history::child_result(run, &id).is_none())
    };
    let gone = causes(run).flatten().find(is_gone).and_then(|pending| pending.outcome.as_ref());
    gone.map_or(Ok(()), |outcome| Err(child_is_gone(&outcome.node_name)))
}

/// Returns why a node cannot wait again for a child run that was deleted.
pub fn child_is_gone(node_name: &str) -> String {
    let step = title_of(node_name);
    format!("The child WfRun of {step} has been deleted. Start a rerun from {step}, or skip that step.")
}

/// Returns to the savepoint, and retries or skips the failed operations. Thread 0 must have been revived.
pub fn rescue(run: &mut Run, skips: bool, context: &mut Context<'_>) {
    replay::discard(run, context);
    let is_replayed = std::mem::take(&mut activations_mut(run).is_replayed);
    let (main, arrivals) = (run.current_node_ref(0).unwrap_or_default(), run.history.arrivals);
    let skipped: Vec<_> = causes(run).flatten().filter(|_| skips).filter_map(retries::awaited_child).collect();
    let was_cancelled = cancelled_children::is_prepared(run);
    let failure = activations_mut(run).failure.take().unwrap_or_default();
    super::migration::drop_if_superseded(run, context);
    // The workflow function has ended, so only the renewal remains (03/E-1167).
    if has_mark(run, main, RENEWING) && !is_replayed {
        let step = outcomes::retry_step(run, main);
        return steps::enter(run, step, false, context);
    }
    let is_from_worker = matches!(node_type(run, main), Some(NodeType::Exit(_))) && !failure.is_from_shortcut;
    // What the rescue itself ends or begins does not belong to the earlier savepoints.
    let passed = std::mem::take(&mut activations_mut(run).passed_savepoints);
    kept_steps::set_aside(run, &[failure.operations.as_slice(), &failure.further_operations].concat(), context);
    let savepoint = activations_mut(run).savepoint.take().filter(|_| is_from_worker || was_cancelled || is_replayed);
    // Otherwise the code that has failed may not be executed again.
    if !failure.operations.is_empty() || savepoint.as_ref().is_some_and(|it| it.outcomes.iter().any(was_delivered)) {
        activations_mut(run).assignments.clear();
    }
    let is_complete = !skips && context.machine_version.is_at_least(EARLIER_FAILURE_RETRIES);
    // Without a correction or another version, only an error that the code has caught can turn out differently.
    let retries_caught =
        is_complete && is_from_worker && !was_cancelled && failure.operations.is_empty() && is_unchanged(run);
    let mut undone = savepoint.map(|savepoint| return_to(run, savepoint, &skipped, context)).unwrap_or_default();
    let activations = activations_mut(run);
    undone.append(&mut activations.inbox);
    later_nodes::on_rescue(activations, context.machine_version);
    if is_from_worker {
        (activations.is_rescued, activations.allows_shortcuts, activations.needs_cleanup) = (true, false, true);
    }
    outcomes::set_idle(run, 0);
    // Other failed tasks may have done their work too, so they stay failed.
    let supplied = activations_mut(run).supplied_result.as_ref().map(|supplied| supplied.operation);
    let mut retried = Vec::new();
    for mut pending in undone {
        if context.machine_version.is_at_least(UNREADABLE_RESULT_RETRIES) {
            fail_unreadable(run, &mut pending, &failure.operations);
        }
        let Some(outcome) = &pending.outcome else { continue };
        let is_cause = failure.operations.contains(&outcome.operation);
        let is_further = !skips && failure.further_operations.contains(&outcome.operation);
        let is_retried = (!skips && (is_cause || is_further)) || supplied == Some(outcome.operation);
        match outcome.kind() {
            Kind::RunCancelled if was_cancelled => {}
            Kind::Finished if is_cause => retries::set_outdated(run, outcome.clone()),
            Kind::Failed if is_cause && skips && supplied.is_none() => skip(run, pending, context),
            Kind::Failed | Kind::Skipped if is_retried => match whole::pending(run) {
                Some(_) => retries::retry_later(run, pending),
                None if failure.has_rivals && context.machine_version.is_at_least(RESCUES_KEEP_OTHER_WORK) => {
                    let place = activations_mut(run).inbox.len();
                    order::put_first(run, &pending, place, context.now_ms);
                    retried.push(pending);
                }
                None => retried.push(pending),
            },
            Kind::Failed if retries_caught && retries::is_retriable_error(&pending) => retried.push(pending),
            _ if retries::is_void(run, &pending) => retried.push(pending),
            _ => activations_mut(run).inbox.push(pending),
        }
    }
    retried.into_iter().for_each(|pending| retries::retry(run, pending, context));
    order::limit(run, failure.timeout_ms, context.now_ms);
    prepare_next_activation(run, was_cancelled, is_complete);
    activations_mut(run).passed_savepoints = passed;
    rerun::record_retries(run, main, arrivals);
}

/// Returns whether a run continues on its version, and without a corrected variable.
fn is_unchanged(run: &mut Run) -> bool {
    whole::pending(run).is_none() && !activations_mut(run).written.values().any(|is_corrected| *is_corrected)
}

/// Ends a rescue. One that `is_complete` also retries the earlier failures that would end the run again.
fn prepare_next_activation(run: &mut Run, was_cancelled: bool, is_complete: bool) {
    // An operation of a shortcut has no number, and may have ended despite the cancellation.
    activations_mut(run).uncancelled.retain(|operation| *operation != 0 || !was_cancelled);
    activations_mut(run).earlier_failures.clear();
    if is_complete {
        retries::record_earlier_failures(run);
    }
    // An operation that begins again after the migration has had its retry.
    if run.history.latest_at_plan.is_some() {
        let activations = activations_mut(run);
        activations.earlier_failures.retain(|operation| !activations.uncancelled.contains(operation));
    }
    // The workflow function says where it waits.
    activations_mut(run).is_due |= branch(run, 0).is_some_and(|main| main.is_idle);
}

/// Returns to the savepoint of a failed run that is cancelled, and has everything since then delivered again. The
/// workflow then fails in the same way, but its other branches clean up (03/E-2420). Thread 0 must have been revived.
pub fn repeat_failure(run: &mut Run, message: String, context: &mut Context<'_>) {
    replay::discard(run, context);
    let activations = activations_mut(run);
    activations.failure = None;
    passed_savepoints::clear(activations);
    let mut outcomes = Vec::new();
    if let Some(mut savepoint) = activations.savepoint.take() {
        savepoint.cancelled.clear();
        savepoint.cancelled_children.clear();
        outcomes = return_to(run, savepoint, &[], context);
    }
    let activations = activations_mut(run);
    activations.inbox.splice(..0, outcomes);
    activations.abandoned_failure = Some(message);
    activations.is_rescued = true;
    activations.allows_shortcuts = false;
    outcomes::set_idle(run, 0);
}

/// Turns the result of a task into a failure if it is among the causes, which means that it was unreadable (03/E-1373).
fn fail_unreadable(run: &Run, pending: &mut PendingOutcome, causes: &[u64]) {
    let Some(outcome) = &mut pending.outcome else { return };
    let node_ref = NodeRunRef::new(outcome.thread_run_number, outcome.position);
    let node = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &outcome.node_name);
    let is_task = matches!(node.and_then(|it| it.node.as_ref()), Some(pb::node::Node::Task(_)));
    if is_task && outcome.kind() == Kind::Finished && causes.contains(&outcome.operation) {
        outcome.set_kind(Kind::Failed);
        // Without a step, the worker makes the call again.
        pending.retry = run.resident_node(node_ref).map(|_| outcomes::retry_step(run, node_ref));
    }
}

fn was_delivered(pending: &PendingOutcome) -> bool {
    pending.outcome.as_ref().is_some_and(|outcome| outcome.kind() != Kind::Cancelled)
}

/// Makes the state of a savepoint the current one, and returns the outcomes since then. The children that it has
/// cancelled continue, unless they are `skipped`.
fn return_to(
    run: &mut Run,
    mut savepoint: Savepoint,
    skipped: &[pb::WfRunId],
    context: &mut Context<'_>,
) -> Vec<PendingOutcome> {
    savepoint.cancelled_children.retain(|child| !skipped.iter().any(|id| id.id == *child));
    cancelled_children::continue_all(run, savepoint.cancelled_children, context);
    let activations = activations_mut(run);
    if !mutants::is_on(Mutant::RescueKeepsLaterState) {
        activations.state = savepoint.state;
    }
    activations.uncancelled.extend(savepoint.cancelled);
    let later = activations.threads.iter().filter(|(_, thread)| **thread > savepoint.greatest_thread);
    for branch in later.map(|(branch, _)| *branch).collect::<Vec<_>>() {
        steps::end(run, branch, context);
    }
    restore_variables(run, savepoint.variables, context);
    savepoint.outcomes
}

/// Restores the variables that the undone activations had got, unless a client has corrected them since.
fn restore_variables(run: &mut Run, variables: Vec<ActivationVariable>, context: &mut Context<'_>) {
    for ActivationVariable { name, value, is_masked, is_partly_masked, is_corrected } in variables.into_iter().rev() {
        let is_masked = is_masked && !is_partly_masked;
        if !activations_mut(run).written.contains_key(&name) {
            activations_mut(run).written.insert(name.clone(), is_corrected);
            let value = ComputedValue { value: value.unwrap_or_default(), is_masked };
            edge::write(run, VariableWriter::Other, (0, 0, name), value, context);
        }
    }
}

/// Keeps the retry of the operation, because the workflow may fail for the lack of its result.
fn skip(run: &mut Run, pending: PendingOutcome, context: &mut Context<'_>) {
    let PendingOutcome { outcome: Some(mut outcome), retry } = pending else { return };
    outcome.set_kind(Kind::Skipped);
    let node_ref = NodeRunRef::new(outcome.thread_run_number, outcome.position);
    if outcomes::may_continue(run, node_ref) {
        finish::store_output(run, 0, &outcome.node_name, None, context);
        if let Some(main) = branch_mut(run, 0) {
            (main.is_idle, main.step) =
                (false, Some(BranchStep { operation: outcome.operation, ..Default::default() }));
        }
        if edge::take_shortcut(run, node_ref, context) {
            return;
        }
        outcomes::set_idle(run, 0);
    }
    activations_mut(run).inbox.push(PendingOutcome { outcome: Some(outcome), retry });
}
