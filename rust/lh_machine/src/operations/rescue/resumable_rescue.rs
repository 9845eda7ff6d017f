//! Rescues a run by returning to the state before the activation that received its failure (03/E-1112).
//!
//! Retrying the failed task is not enough, because the exception has already unwound the workflow's frames. So whenever
//! an activation receives a failure or a timeout, the run keeps a *savepoint*: the state before that activation, and
//! the outcomes and variables that are delivered from then on.
//!
//! ```text
//! state 7    charge fails; the savepoint is state 7
//! state 8    the TaskGroup cancels reserve, and waits for it to stop
//! ERROR      the workflow raises the error
//! rescue     returns to state 7, and starts charge and reserve again
//! ```
//!
//! Any other outcomes since the savepoint are delivered again. The savepoint is given up as soon as the workflow begins
//! an operation, because the restored state would know nothing of that operation, and could start it a second time.
//! Only a forced rescue (see `forced`) is possible after that.
//!
//! The first functions, from `savepoint_now` to `record_left`, maintain the savepoint while the run advances. Those
//! from `applies` to `child_is_gone` change nothing, and say whether a rescue is possible and which child runs it
//! concerns. `rescue` and `repeat_failure` return to the savepoint. A *passed* savepoint is one that was given up, and
//! the *causes* are the outcomes of the operations that the run's failure names in `operations`.

use std::collections::BTreeMap;

use super::{
    cancelled_children,
    forced::{kept_steps, passed_savepoints},
    later_nodes, replay,
};
use crate::{
    MachineVersion,
    admin::{ActivationResult, ActivationVariable, BranchStep, OperationOutcome, operation_outcome::Kind},
    extensions::{RENEWING, title_of},
    internal::{PendingOutcome, Savepoint},
    key,
    mutants::{self, Mutant},
    node::user_task,
    operations::{
        migrate::{resumable_migration, whole},
        rerun::resumable_rerun,
    },
    pb::{self, LhStatus, node_run::NodeType},
    run::{
        NodeRunRef, Run,
        activation::{activations_mut, branch, branch_mut, has_mark, node_type, order, outcomes, retries, steps},
        edge, finish,
        history::{self, VariableWriter},
        is_terminal,
        scope::{ComputedValue, VariableLocation},
    },
    state::Context,
    version::{EARLIER_FAILURE_RETRIES, REPAIR_OPTIONS, RESCUES_KEEP_OTHER_WORK, UNREADABLE_RESULT_RETRIES},
};

/// Maximum number of outcomes in a savepoint. A handler may receive events for years after a failure was caught.
const OUTCOMES_MAX: usize = 2_048;

fn failure_of(pending: &PendingOutcome) -> Option<&OperationOutcome> {
    pending.outcome.as_ref().filter(|outcome| outcome.kind() == Kind::Failed)
}

/// Returns the savepoint of a run. If the run has none, its current state becomes the savepoint.
pub(crate) fn savepoint_now(run: &mut Run, version: MachineVersion) -> &mut Savepoint {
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

/// Removes the outcomes that a committed activation has received from the inbox. The activation's state must not have
/// been stored yet, because a failure or a timeout makes the previous state the savepoint.
///
/// The outcomes and `variables` are added to the savepoint, if there is one. A failure that the worker has *postponed*
/// has not been raised in the workflow, so it is set aside instead. It returns to the inbox when a result no longer
/// postpones it (03/E-1151).
pub(crate) fn consume(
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

/// Adds the variables that a failing activation has got to the savepoint, because its result overwrites them.
pub(crate) fn keep_variables(run: &mut Run, variables: Vec<ActivationVariable>, version: MachineVersion) {
    let activations = activations_mut(run);
    for variable in &variables {
        activations.written.remove(&variable.name);
    }
    savepoint_now(run, version).variables.extend(variables);
}

/// Gives up the savepoint, because a node has done something that a rescue cannot undo. The node is recorded for the
/// message of the refusal, and the savepoint is kept for a forced rescue.
pub(crate) fn record_effect(run: &mut Run, node_name: &str) {
    let activations = activations_mut(run);
    let savepoint = activations.savepoint.take_if(|_| !mutants::is_on(Mutant::RescueForgetsEffect));
    if savepoint.is_some() || !activations.later_nodes.is_empty() {
        later_nodes::add(&mut activations.later_nodes, node_name);
    }
    if let Some(savepoint) = savepoint {
        passed_savepoints::add(activations, savepoint);
    }
}

/// Gives up the savepoint like `record_effect`, and rules out a forced rescue too. This is for a cancelled child run
/// that cannot continue.
pub(crate) fn record_final_effect(run: &mut Run, node_name: &str) {
    record_effect(run, node_name);
    passed_savepoints::clear(activations_mut(run));
}

/// Records that a step has asked an operation to stop.
pub(crate) fn record_cancellation(run: &mut Run, operation: u64) {
    if let Some(savepoint) = passed_savepoints::recording(activations_mut(run)) {
        savepoint.cancelled.push(operation);
    }
}

/// Keeps owner and draft of a user task that is about to be cancelled, if a rescue may start it again (03/E-1575).
pub(crate) fn keep_user_task(run: &mut Run, node_ref: NodeRunRef, context: &Context<'_>) {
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

/// Adds an operation that was cancelled without an outcome to the savepoint, so that a rescue starts it again.
pub(crate) fn record_left(run: &mut Run, cancelled: PendingOutcome, version: MachineVersion) {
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

/// Returns the outcomes that a rescue can still retry or deliver: those that the workflow has not received, and those
/// in the savepoint of a failed or cancelled run.
fn undone(run: &Run) -> impl Iterator<Item = &PendingOutcome> {
    run.history.activations.as_deref().into_iter().flat_map(move |activations| {
        let saved = activations.savepoint.iter().filter(move |it| applies(run) || it.precedes_cancellation);
        let saved = saved.flat_map(|it| &it.outcomes);
        saved.chain(&activations.inbox).chain(&activations.postponed)
    })
}

/// Returns the outcome of each operation that has caused the failure of the run. An item is `None` if a rescue can no
/// longer undo the delivery of that outcome.
fn causes(run: &Run) -> impl Iterator<Item = Option<&PendingOutcome>> {
    let failure = run.history.activations.as_deref().and_then(|activations| activations.failure.as_ref());
    failure.into_iter().flat_map(|failure| &failure.operations).map(move |operation| {
        undone(run).find(|pending| pending.outcome.as_ref().is_some_and(|outcome| outcome.operation == *operation))
    })
}

/// Returns the first of the outcomes that have caused the failure of the run.
pub(crate) fn first_cause(run: &Run) -> Option<&PendingOutcome> {
    causes(run).next()?
}

/// Returns whether a skip would only repeat the failure: no operation has caused it, or only skipped ones (03/E-8280).
pub(crate) fn has_nothing_to_skip(run: &Run) -> bool {
    let is_skipped = |pending: &PendingOutcome| pending.outcome.as_ref().is_some_and(|it| it.kind() == Kind::Skipped);
    applies(run) && causes(run).all(|cause| cause.is_some_and(is_skipped))
}

/// Returns the child run whose failure is the first cause of this run's failure.
pub fn causing_child(run: &Run) -> Option<pb::WfRunId> {
    let child = retries::awaited_child(first_cause(run)?)?;
    Some(child).filter(|id| id.parent_wf_run_id.as_deref() == run.wf_run.id.as_ref())
}

/// Returns the child runs for which a failed run waits again after its rescue. A cancelled run has given up the other
/// errors of its children, so only those of its cleanup count.
pub fn awaited_children(run: &Run) -> Vec<pb::WfRunId> {
    let mut children = if applies(run) { children_of_waits(run) } else { Vec::new() };
    if run.has_failed_cleanup() {
        let causing: Vec<_> = causes(run).flatten().filter_map(retries::awaited_child).collect();
        let has_failed_cleanup =
            |id: &pb::WfRunId| history::child_result(run, id).is_some_and(|it| it.has_failed_cleanup);
        children.retain(|id| causing.contains(id) || has_failed_cleanup(id));
    }
    children
}

/// Returns the run's own children for which it still waits, or whose failure or cancellation a rescue could still undo.
pub(crate) fn children_of_waits(run: &Run) -> Vec<pb::WfRunId> {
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
    /// The parent has not received the child's failure, or its own rescue would undo that. It can wait for the child
    /// again.
    Alone,
    /// The parent has received the child's failure, and an ordinary rescue cannot undo that.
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

/// Checks that a rescue can return to the moment before the failure.
///
/// # Errors
/// The reason why it cannot, as a message for the operator.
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

/// Returns the message that refuses a rescue because `later_nodes` have followed the failure of `failed_node`.
pub fn too_late(run: &Run, later_nodes: &[String], failed_node: &str) -> String {
    let mut later: Vec<&str> = later_nodes.iter().map(|name| title_of(name)).collect();
    later.dedup();
    let later = match later.is_empty() {
        true => "gone on".to_owned(),
        false => format!("begun or cancelled {}", later.join(", ")),
    };
    let start = match key::path(&run.id()).as_slice() {
        [root, _, ..] => format!("of {root} from the step that has led to its child run of {}", run.spec.id.name),
        // Only the user knows whether the later steps have undone earlier steps. A rerun assumes that they have, and so
        // needs force (03/E-1743).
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

/// Returns to the savepoint, and retries the failed operations, or skips them if `skips` is set. The caller must have
/// revived thread 0.
///
/// Each outcome since the savepoint or in the inbox is treated in one of these ways:
///
/// * A failure that has caused the run's failure is retried or skipped. If a migration is pending, the retry waits for
///   it.
/// * A timer whose expiry has caused the failure is left for a worker to start again.
/// * A void outcome (see `retries`) is retried.
/// * If the workflow's own code has failed and nothing has changed since, the errors that it had caught are retried.
/// * Any other outcome is delivered again, except for a cancellation of the run that this rescue undoes.
///
/// These facts steer the rescue:
///
/// * `is_from_worker`: an activation has failed the run, and not a shortcut.
/// * `was_cancelled`: the run was cancelled, and the rescue of its parent continues it.
/// * `is_replayed`: a replay was accepted for this rescue. Unless one of these first three facts holds, the savepoint
///   is dropped, and the run keeps its present state.
/// * `is_complete`: the rescue also deals with errors other than the causes. A skip does not, nor do old logs.
/// * `is_further`: an outcome is another failure without a handler, which is retried together with the causes.
/// * `failure.has_rivals`: the order of the branches may matter, so `order` is told which retries come first.
pub fn rescue(run: &mut Run, skips: bool, context: &mut Context<'_>) {
    replay::discard(run, context);
    let is_replayed = std::mem::take(&mut activations_mut(run).is_replayed);
    let (main, arrivals) = (run.current_node_ref(0).unwrap_or_default(), run.history.arrivals);
    let skipped: Vec<_> = causes(run).flatten().filter(|_| skips).filter_map(retries::awaited_child).collect();
    let was_cancelled = cancelled_children::is_prepared(run);
    let failure = activations_mut(run).failure.take().unwrap_or_default();
    resumable_migration::drop_if_superseded(run, context);
    // The workflow function has ended, and only continuing as new has failed. That step is repeated (03/E-1167).
    if has_mark(run, main, RENEWING) && !is_replayed {
        let step = outcomes::retry_step(run, main);
        return steps::enter(run, step, false, context);
    }
    let is_from_worker = matches!(node_type(run, main), Some(NodeType::Exit(_))) && !failure.is_from_shortcut;
    // The operations that the rescue itself ends or begins must not be recorded in the passed savepoints.
    let passed = std::mem::take(&mut activations_mut(run).passed_savepoints);
    kept_steps::set_aside(run, &[failure.operations.as_slice(), &failure.further_operations].concat(), context);
    let savepoint = activations_mut(run).savepoint.take().filter(|_| is_from_worker || was_cancelled || is_replayed);
    // `assignments` applies only if the next activation repeats exactly the code that has failed.
    if !failure.operations.is_empty() || savepoint.as_ref().is_some_and(|it| it.outcomes.iter().any(was_delivered)) {
        activations_mut(run).assignments.clear();
    }
    let is_complete = !skips && context.machine_version.is_at_least(EARLIER_FAILURE_RETRIES);
    // Without a correction or another version, only an error that the code has caught can turn out differently.
    let is_cancelled = was_cancelled || run.history.cancellation.is_some() && failure.is_of_cleanup;
    let retries_caught =
        is_complete && is_from_worker && !is_cancelled && failure.operations.is_empty() && is_unchanged(run);
    let mut undone = savepoint.map(|savepoint| return_to(run, savepoint, &skipped, context)).unwrap_or_default();
    let activations = activations_mut(run);
    undone.append(&mut activations.inbox);
    later_nodes::on_rescue(activations, context.machine_version);
    if is_from_worker {
        (activations.is_rescued, activations.allows_shortcuts, activations.needs_cleanup) = (true, false, true);
    }
    outcomes::set_idle(run, 0);
    // A supplied result is for one task. Other failed tasks may have done their work too, so they are not retried.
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
    resumable_rerun::record_retries(run, main, arrivals);
}

/// Returns whether a run continues on its version, and without a corrected variable.
fn is_unchanged(run: &mut Run) -> bool {
    whole::pending(run).is_none() && !activations_mut(run).written.values().any(|is_corrected| *is_corrected)
}

/// Completes a rescue. If `is_complete` is set, the errors that the rescue has not retried are recorded, so that each
/// of them is retried once if it would end the run again.
fn prepare_next_activation(run: &mut Run, was_cancelled: bool, is_complete: bool) {
    // An operation that shortcuts have begun has the number 0. It may have ended despite the cancellation.
    activations_mut(run).uncancelled.retain(|operation| *operation != 0 || !was_cancelled);
    activations_mut(run).earlier_failures.clear();
    if is_complete {
        retries::record_earlier_failures(run);
    }
    // An operation that begins again after the migration gets its retry that way, and must not get a second one.
    if run.history.latest_at_plan.is_some() {
        let activations = activations_mut(run);
        activations.earlier_failures.retain(|operation| !activations.uncancelled.contains(operation));
    }
    // An idle thread 0 needs an activation, which tells where the workflow function waits.
    activations_mut(run).is_due |= branch(run, 0).is_some_and(|main| main.is_idle);
}

/// Lets a failed run that is being cancelled execute its pending `finally` blocks (03/E-2420). The run returns to its
/// savepoint, and gets all outcomes since then again. The workflow fails in the same way, but this time its other
/// branches clean up. The caller must have revived thread 0.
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

/// Turns the result of a task into a failure if it is among the `causes`. A result fails a run only if the workflow
/// could not read it, and the task must then be retried (03/E-1373).
fn fail_unreadable(run: &Run, pending: &mut PendingOutcome, causes: &[u64]) {
    let Some(outcome) = &mut pending.outcome else { return };
    let node_ref = NodeRunRef::new(outcome.thread_run_number, outcome.position);
    let node = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &outcome.node_name);
    let is_task = matches!(node.and_then(|it| it.node.as_ref()), Some(pb::node::Node::Task(_)));
    if is_task && outcome.kind() == Kind::Finished && causes.contains(&outcome.operation) {
        outcome.set_kind(Kind::Failed);
        // If the NodeRun is not in memory, there is no retry, and a worker makes the call again.
        pending.retry = run.resident_node(node_ref).map(|_| outcomes::retry_step(run, node_ref));
    }
}

/// Returns whether an entry of a savepoint is any outcome other than the cancellation of an operation.
fn was_delivered(pending: &PendingOutcome) -> bool {
    pending.outcome.as_ref().is_some_and(|outcome| outcome.kind() != Kind::Cancelled)
}

/// Makes the state of a savepoint the current state, and returns the outcomes that were delivered since. Threads that
/// were started since then end. The children that were cancelled since then continue, unless they are `skipped`.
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
    // The latest value of each variable comes first. Its entry in `written` then makes the loop skip the earlier ones.
    for ActivationVariable { name, value, is_masked, is_partly_masked, is_corrected } in variables.into_iter().rev() {
        let is_masked = is_masked && !is_partly_masked;
        if !activations_mut(run).written.contains_key(&name) {
            activations_mut(run).written.insert(name.clone(), is_corrected);
            let value = ComputedValue { value: value.unwrap_or_default(), is_masked };
            edge::write(run, VariableWriter::Other, VariableLocation::own(0, name), value, context);
        }
    }
}

/// Gives the workflow a `Skipped` outcome in place of a failure, through a shortcut or the inbox. The outcome keeps its
/// retry, because the workflow may fail without the result, and the next rescue can then retry the operation.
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
