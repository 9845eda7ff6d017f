//! Gives a run the state and the version that its replay has produced (03/E-3003).
//!
//! The *answer*, the checked result of the replay, lists the operations for which the new state waits. An operation is
//! *adopted* if an open NodeRun already executes the same call, and that NodeRun continues. All other operations are
//! put into the *inbox*, where outcomes wait for the workflow, each with the step that starts it (its *retry*), and the
//! remaining threads of the old version end.
//!
//! No operation begins here. A failed run now looks as if it had failed *on the new version*, at the calls that replace
//! the failed calls. An ordinary rescue follows, so parents, children, limits, skips and supplied results need no
//! second implementation.

use std::collections::{BTreeMap, BTreeSet};

use super::{answer::ReplayAnswer, end, node_of};
use crate::{
    admin::{ActivationFailure, BranchStep, OperationOutcome, ReplayedOperation, operation_outcome::Kind},
    internal::{Activations, Branch, Decision, PendingOutcome, Savepoint},
    invariants::invariant_broken,
    operations::{
        migrate::whole,
        rerun::resumable_rerun,
        rescue::{cancelled_children, failed_handlers, forced::kept_steps},
    },
    pb::{self, LhStatus, thread_halt_reason::Reason},
    run::{
        NodeRunRef, Run,
        activation::{
            MAIN_BRANCH, activations_mut, branch, branch_mut, commit, is_parked, operation_mut, outcomes, retries,
            steps, unfinished_events,
        },
        halt, handler, is_terminal, timestamp,
    },
    state::Context,
};

/// Applies an answer that has no refusal.
pub fn install(run: &mut Run, answer: ReplayAnswer, context: &mut Context<'_>) {
    let ReplayAnswer { migration, mut result, replay, .. } = answer;
    let Some(node_ref) = node_of(run) else { return invariant_broken("the replay has a node") };
    let mut activation = run.nodes.get_mut(&node_ref).and_then(|record| record.activation.take()).unwrap_or_default();
    activation.result = None;
    activation.call_trace = result.call_trace.take();
    let arrivals_before = run.history.arrivals;
    end(run, context);
    let (adopted, others): (Vec<_>, Vec<_>) = replay.operations.into_iter().partition(|operation| operation.is_adopted);
    let adopted: BTreeMap<NodeRunRef, BranchStep> = adopted.into_iter().filter_map(with_node).collect();
    let mut next = next_activations(run, others);
    next.task_keys.extend(replay.keys);
    failed_handlers::take_waiting(&mut run.history);
    end_other_branches(run, &adopted, &next, context);
    end_fan_outs(run, context);
    next.outcomes = activations_mut(run).outcomes;
    *activations_mut(run) = next;
    commit::store(run, node_ref, *activation, &result);
    if migration.destination.uid != run.spec.uid {
        run.migration.get_or_insert_default().migration = Some(migration);
        rebind(run, &adopted, context);
    }
    adopted.into_iter().for_each(|(at, step)| adopt(run, at, step));
    if run.is_terminal() {
        // A run that has ended with a business exception gets ERROR too, so that the ordinary rescue accepts it.
        run.wf_run.set_status(LhStatus::Error);
        run.thread_mut(0).into_iter().for_each(|main| main.set_status(LhStatus::Error));
    }
    run.history.migration_refusal.clear();
    run.history.events_in_handlers.clear();
    unfinished_events::on_committed(run, &result);
    // The next activation shows the variables, and says where the workflow function waits or how it has ended.
    let activations = activations_mut(run);
    (activations.is_due, activations.is_rescued, activations.needs_cleanup) = (true, true, true);
    activations.allows_shortcuts = false;
    if let Some(savepoint) = &mut activations.savepoint {
        savepoint.state.clone_from(&activations.state);
    }
    resumable_rerun::record_decision(run, node_ref, Decision { arrivals_before, ..Default::default() }, true);
}

/// Returns the open NodeRun that an adopted operation continues, with the operation's step.
fn with_node(operation: ReplayedOperation) -> Option<(NodeRunRef, BranchStep)> {
    let earlier = operation.earlier?;
    Some((NodeRunRef::new(earlier.thread_run_number, earlier.position), operation.step?))
}

/// Returns the run's new `Activations`, whose inbox has an outcome with a retry for each operation that must begin.
///
/// In a failed run, an operation that replaces a failed call appears as a cause of the failure, so the rescue retries
/// or skips it. Any other operation appears as a *void* outcome: the workflow never gets it, and `retries` starts the
/// operation instead.
fn next_activations(run: &Run, operations: Vec<ReplayedOperation>) -> Activations {
    let Some(old) = run.history.activations.as_deref() else { return Activations::default() };
    let (has_rivals, timeout_ms) = old.failure.as_ref().map_or((false, 0), |old| (old.has_rivals, old.timeout_ms));
    let mut failure = ActivationFailure { has_rivals, timeout_ms, ..Default::default() };
    let mut next = Activations {
        threads: [(MAIN_BRANCH, 0)].into(),
        task_keys: old.task_keys.clone(),
        pauses_handlers: old.pauses_handlers,
        dismissed_events: old.dismissed_events.clone(),
        has_dismissed_handlers: old.has_dismissed_handlers,
        is_replayed: run.is_terminal(),
        ..Default::default()
    };
    let mut cancelled_children = Vec::new();
    for ReplayedOperation { step, earlier, is_retry, .. } in operations {
        let step = step.unwrap_or_default();
        let earlier = earlier.unwrap_or_default();
        let draft = old.cancelled_user_tasks.get(&earlier.operation).cloned();
        next.cancelled_user_tasks.extend(draft.map(|draft| (step.operation, draft)));
        let mut outcome = OperationOutcome {
            branch: step.branch,
            operation: step.operation,
            node_name: step.node_name.clone(),
            thread_run_number: earlier.thread_run_number,
            position: earlier.position,
            ..Default::default()
        };
        if is_retry && run.is_terminal() {
            outcome.set_kind(Kind::Failed);
            outcome.value = Some(retries::any_error());
            failure.operations.push(step.operation);
        } else {
            outcome.set_kind(Kind::Cancelled);
            next.uncancelled.push(step.operation);
        }
        let pending = PendingOutcome { outcome: Some(outcome), retry: Some(step) };
        let child = retries::awaited_child(&pending).map(|child| child.id);
        cancelled_children.extend(child.filter(|child| cancelled_children::is_listed(run, child)));
        next.inbox.push(pending);
    }
    next.failure = run.is_terminal().then_some(failure);
    let greatest_thread = run.wf_run.greatest_threadrun_number;
    next.savepoint = run.is_terminal().then(|| Savepoint { cancelled_children, greatest_thread, ..Default::default() });
    next
}

/// Ends the threads whose steps are not adopted. Their child runs are cancelled, unless `next` waits for them.
fn end_other_branches(
    run: &mut Run,
    adopted: &BTreeMap<NodeRunRef, BranchStep>,
    next: &Activations,
    context: &mut Context<'_>,
) {
    let continued = next.inbox.iter().filter(|pending| retries::awaited_child(pending).is_some());
    let continued = continued.flat_map(|pending| &pending.outcome);
    let continued: BTreeSet<_> = continued.map(|wait| NodeRunRef::new(wait.thread_run_number, wait.position)).collect();
    activations_mut(run).allows_shortcuts = false;
    for (id, thread) in activations_mut(run).threads.clone() {
        let Some(at) = run.current_node_ref(thread).filter(|at| !adopted.contains_key(at)) else { continue };
        if run.node_run(at).is_some_and(|node_run| !is_terminal(node_run.status())) && !is_parked(run, at) {
            if !continued.contains(&at) {
                steps::cancel(run, at, context);
            }
            kept_steps::close(run, at, context);
        }
        if id == MAIN_BRANCH {
            steps::leave(run, 0, context);
            outcomes::set_idle(run, 0);
            branch_mut(run, 0).into_iter().for_each(|main| main.follows_shortcuts = false);
        } else {
            steps::end(run, id, context);
        }
    }
}

/// Ends the threads that shortcuts have started for a *fan-out*, a set of parallel calls. In the replayed state,
/// branches do their work.
pub(super) fn end_fan_outs(run: &mut Run, context: &Context<'_>) {
    for number in run.wf_run.thread_run_queue.clone() {
        halt::halt(run, number, Reason::HaltedByParent(pb::HaltedByParentNodeHaltReason::default()));
    }
    let started = run.wf_run.thread_runs.iter().filter(|thread| branch(run, thread.number).is_none());
    for (at, status) in started.map(|thread| (NodeRunRef::current(thread), thread.status())).collect::<Vec<_>>() {
        if matches!(status, LhStatus::Error | LhStatus::Exception) {
            handler::add_handled_children(run, 0, vec![at.thread]);
        } else if let Some(thread) = run.thread_mut(at.thread).filter(|_| status != LhStatus::Completed) {
            thread.set_status(LhStatus::Completed);
            thread.halt_reasons.clear();
            thread.end_time = Some(timestamp(context.now_ms));
            run.nodes.get_mut(&at).into_iter().for_each(|record| resumable_rerun::close(record));
        }
    }
}

/// Binds the threads to the new version. A failed thread 0 is set to RUNNING first, because `whole::rebind` leaves
/// ended threads out.
fn rebind(run: &mut Run, adopted: &BTreeMap<NodeRunRef, BranchStep>, context: &mut Context<'_>) {
    let new_name = |at: NodeRunRef| {
        let name = &run.node_run(at)?.node_name;
        Some((name.clone(), adopted.get(&at).map_or(name, |step| &step.node_name).clone()))
    };
    let nodes = whole::open_nodes(run).into_iter().filter_map(new_name).collect();
    if run.is_terminal() {
        run.thread_mut(0).into_iter().for_each(|main| main.set_status(LhStatus::Running));
    }
    whole::rebind(run, &nodes, context);
}

/// Makes an open NodeRun the operation of a step of the new version, and its thread the thread of the step's branch.
fn adopt(run: &mut Run, at: NodeRunRef, mut step: BranchStep) {
    activations_mut(run).threads.insert(step.branch, at.thread);
    if let Some(operation) = operation_mut(run, at) {
        (operation.number, operation.follows_shortcuts) = (step.operation, false);
    }
    if let Some(record) = run.nodes.get_mut(&at) {
        step.arguments = record.step.take().map(|earlier| earlier.arguments).unwrap_or_default();
        record.step = Some(Box::new(step.clone()));
        record.node_run.iter_mut().for_each(|node_run| node_run.node_name.clone_from(&step.node_name));
    }
    if let Some(branch) = branch_mut(run, at.thread) {
        *branch = Branch { id: step.branch, step: Some(step), ..Default::default() };
    }
}
