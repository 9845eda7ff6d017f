//! Starts operations again whose outcomes the workflow must not get (03/E-1112, E-1152).
//!
//! A failed or cancelled outcome is stored with its *retry*, the step that starts its operation again. The retry has
//! the same operation number, so the workflow just keeps waiting and never learns of the first try.
//!
//! A rescue retries the causes of its failure directly. Other outcomes become *void* while they wait for the workflow
//! in its *inbox*: they no longer hold, such as the failure of a child run that has been rescued since. Void outcomes
//! are replaced by their retries before the next activation. If only a worker can compute the arguments, the workflow
//! gets an `Outdated` outcome instead, and makes the call again.

use std::collections::BTreeSet;

use prost::Message;

use super::{activations_mut, arguments, steps};
use crate::{
    admin::{ActivationFailure, BranchStep, OperationOutcome, branch_step::Action, operation_outcome::Kind},
    internal::{NodeRunPosition, PendingOutcome},
    node::user_task,
    operations::{rerun::resumable_rerun, rescue::task_rescue},
    pb::{self, LhStatus, TaskStatus, node::Node, variable_assignment::Source, variable_value::Value},
    run::{NodeRunRef, Run, failure, history, scope::RunScope},
    spec::variables_of,
    state::Context,
    value,
    version::{REPAIR_OPTIONS, RESCUED_TASK_LINKS},
};

/// Returns the child run for which the retry of an outcome waits.
pub(crate) fn awaited_child(pending: &PendingOutcome) -> Option<pb::WfRunId> {
    let Node::WaitForChildWf(node) = pb::Node::decode(pending.retry.as_ref()?.arguments.as_slice()).ok()?.node? else {
        return None;
    };
    match node.child_wf_run_id?.source? {
        Source::LiteralValue(pb::VariableValue { value: Some(Value::WfRunId(id)), .. }) => Some(id),
        _ => None,
    }
}

/// Returns whether an outcome is void, so that its operation must begin again. The outcome needs a retry, and is one of
/// these:
///
/// * the timeout of a task that a late report has overruled,
/// * the failure of a child run that has been rescued since,
/// * a cancellation that a rescue has undone, so that its operation is listed in `uncancelled`.
pub(crate) fn is_void(run: &Run, pending: &PendingOutcome) -> bool {
    let Some(outcome) = pending.outcome.as_ref().filter(|_| pending.retry.is_some()) else { return false };
    let wait = NodeRunPosition { thread_run_number: outcome.thread_run_number, position: outcome.position };
    let has_recovered = |id: pb::WfRunId| {
        history::child_result(run, &id).is_some_and(|it| {
            it.void_wait == Some(wait) || !matches!(it.status(), LhStatus::Error | LhStatus::Exception)
        })
    };
    match outcome.kind() {
        Kind::Failed if crate::claims::late_reports::reopening::is_overruled(run, outcome) => true,
        Kind::Failed => !run.children.is_empty() && awaited_child(pending).is_some_and(has_recovered),
        Kind::Cancelled => run.history.activations.iter().any(|it| it.uncancelled.contains(&outcome.operation)),
        _ => false,
    }
}

/// Returns whether any of the first `outcomes` entries of the inbox is void.
pub(crate) fn has_void(run: &Run, outcomes: usize) -> bool {
    let inbox = run.history.activations.iter().flat_map(|activations| &activations.inbox);
    inbox.take(outcomes).any(|pending| is_void(run, pending))
}

/// Replaces the void outcomes in the inbox by retries. Returns whether there were any.
pub(crate) fn retry_void(run: &mut Run, context: &mut Context<'_>) -> bool {
    if !has_void(run, usize::MAX) {
        return false;
    }
    let (main, arrivals) = (run.current_node_ref(0).unwrap_or_default(), run.history.arrivals);
    let inbox = std::mem::take(&mut activations_mut(run).inbox);
    let (void, others): (Vec<_>, Vec<_>) = inbox.into_iter().partition(|pending| is_void(run, pending));
    activations_mut(run).inbox = others;
    void.into_iter().for_each(|pending| retry(run, pending, context));
    resumable_rerun::record_retries(run, main, arrivals);
    true
}

/// Returns a placeholder for the value of a technical error, for an outcome that a rescue is about to retry or skip.
pub(crate) fn any_error() -> pb::VariableValue {
    let error =
        serde_json::json!({"name": "TASK_FAILURE", "message": "The step has failed.", "classes": [], "fields": {}});
    value::of(Value::JsonObj(error.to_string()))
}

/// Returns whether an outcome is a technical error.
pub(crate) fn is_error(pending: &PendingOutcome) -> bool {
    let Some(outcome) = pending.outcome.as_ref().filter(|it| it.kind() == Kind::Failed) else { return false };
    let object = outcome.value.as_ref().and_then(|it| value::json::from_value(it).ok()).unwrap_or_default();
    object["name"].as_str().is_some_and(|name| failure::status_of(name) == LhStatus::Error)
}

/// Returns whether an outcome is a technical error of an operation that can begin again. A child run cannot: it needs
/// its own rescue.
pub(crate) fn is_retriable_error(pending: &PendingOutcome) -> bool {
    is_error(pending) && pending.retry.is_some() && awaited_child(pending).is_none()
}

/// Records the errors that a rescue has not retried: those that wait in the inbox or are postponed, and those of the
/// failed tasks at which threads have halted. `void_earlier_failures` uses this list.
pub(crate) fn record_earlier_failures(run: &mut Run) {
    let current = run.wf_run.thread_runs.iter().filter_map(|thread| run.current_node(thread));
    let failed = current.filter(|record| {
        record
            .task_run
            .as_ref()
            .is_some_and(|it| matches!(it.status(), TaskStatus::TaskFailed | TaskStatus::TaskTimeout))
    });
    let mut found: BTreeSet<u64> = failed.filter_map(|record| Some(record.operation.as_ref()?.number)).collect();
    let activations = activations_mut(run);
    let waiting = activations.inbox.iter().chain(&activations.postponed).filter(|it| is_retriable_error(it));
    found.extend(waiting.filter_map(|pending| Some(pending.outcome.as_ref()?.operation)));
    activations.earlier_failures = found.into_iter().collect();
}

/// Makes the errors void with which an activation would fail the run, if all causes of that failure date from before
/// the latest rescue (03/E-1412). One outage often fails several tasks, and the run would otherwise need a rescue for
/// each of them. Each error is retried only once in this way.
pub(crate) fn void_earlier_failures(run: &mut Run, failure: &ActivationFailure) {
    if run.history.cancellation.is_some() {
        return;
    }
    let activations = activations_mut(run);
    let is_earlier = |pending: &PendingOutcome| {
        let operation = pending.outcome.as_ref()?.operation;
        (activations.earlier_failures.binary_search(&operation).is_ok() && is_retriable_error(pending))
            .then_some(operation)
    };
    let earlier: BTreeSet<u64> = activations.inbox.iter().filter_map(is_earlier).collect();
    if failure.operations.is_empty() || !failure.operations.iter().all(|it| earlier.contains(it)) {
        return;
    }
    let fatal = failure.operations.iter().chain(&failure.further_operations);
    let fatal: BTreeSet<u64> = fatal.copied().filter(|it| earlier.contains(it)).collect();
    let outcomes = activations.inbox.iter_mut().filter_map(|pending| pending.outcome.as_mut());
    // An outcome is void if it is `Cancelled` and its operation is listed in `uncancelled`; see `is_void`.
    outcomes.filter(|it| fatal.contains(&it.operation)).for_each(|outcome| outcome.set_kind(Kind::Cancelled));
    activations.earlier_failures.retain(|operation| !fatal.contains(operation));
    activations.uncancelled.extend(fatal);
}

/// Drops the retries of the outcomes in the inbox whose branches these steps move to other nodes. Such a branch no
/// longer waits for the operation, so it must not begin again.
pub(crate) fn forget_moved(run: &mut Run, steps: &[BranchStep]) {
    let moved: BTreeSet<u64> = steps.iter().filter(|it| it.action() == Action::Enter).map(|it| it.branch).collect();
    for pending in &mut activations_mut(run).inbox {
        pending.retry.take_if(|retry| moved.contains(&retry.branch));
    }
}

/// Starts the operation of an outcome again, with the corrected values of the variables that its arguments read.
///
/// A task whose arguments are unchanged keeps its idempotency key, and a form gets its owner and its draft back. If the
/// server cannot compute the step, a worker makes the call again.
pub(crate) fn retry(run: &mut Run, pending: PendingOutcome, context: &mut Context<'_>) {
    let Some(outcome) = pending.outcome else { return };
    activations_mut(run).uncancelled.retain(|operation| *operation != outcome.operation);
    let cancelled = activations_mut(run).cancelled_user_tasks.remove(&outcome.operation);
    let arguments = pending.retry.as_ref().map(|step| complete_arguments(run, step, context));
    let Some(mut step) = pending.retry.and_then(|step| corrected(run, step, context)) else {
        return set_outdated(run, outcome);
    };
    // `replaced` names the earlier TaskRuns of this call, from which the new task inherits its idempotency key.
    let mut replaced = std::mem::take(&mut step.replaced);
    if replaced.is_empty() {
        let failed = run.resident_node(NodeRunRef::new(outcome.thread_run_number, outcome.position));
        replaced = failed.map(task_rescue::replaced_by_retry).unwrap_or_default();
    }
    let is_same_call =
        context.machine_version.is_at_least(RESCUED_TASK_LINKS) && arguments.as_ref() == Some(&step.arguments);
    steps::enter(run, step, outcome.follows_shortcuts, context);
    let thread = activations_mut(run).threads.get(&outcome.branch).copied();
    let node_ref = thread.and_then(|thread| run.current_node_ref(thread));
    if let Some(node_ref) = node_ref.filter(|_| is_same_call && !replaced.is_empty()) {
        task_rescue::set_replaced(run, node_ref, replaced);
    }
    if let Some((cancelled, node_ref)) = cancelled.zip(node_ref) {
        user_task::resume(run, node_ref, cancelled, context);
    }
}

/// Returns the arguments of a step in the encoding that [`corrected`] gives them, so that the two can be compared. It
/// adds the options of a task that a migration has removed.
fn complete_arguments(run: &Run, step: &BranchStep, context: &Context<'_>) -> Vec<u8> {
    let declared = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &step.node_name);
    let declared = declared.filter(|_| context.machine_version.is_at_least(REPAIR_OPTIONS));
    match declared.and_then(|declared| arguments::combine(declared, &step.arguments)) {
        Some(task @ Node::Task(_)) => arguments::encode(task),
        _ => step.arguments.clone(),
    }
}

/// Starts the operation of an outcome again after the pending migration has been made or refused (03/E-1204). The
/// outcome is made void for that, because void outcomes are not retried while a migration is due.
pub(crate) fn retry_later(run: &mut Run, mut pending: PendingOutcome) {
    let (activations, Some(outcome)) = (activations_mut(run), &mut pending.outcome) else { return };
    outcome.set_kind(Kind::Cancelled);
    activations.uncancelled.push(outcome.operation);
    activations.inbox.push(pending);
}

/// Gives the workflow an `Outdated` outcome, on which a worker evaluates the arguments and starts the operation again.
pub(crate) fn set_outdated(run: &mut Run, outcome: OperationOutcome) {
    let outcome = OperationOutcome { kind: Kind::Outdated as i32, value: None, is_masked: false, ..outcome };
    activations_mut(run).inbox.push(PendingOutcome { outcome: Some(outcome), retry: None });
}

/// Returns a step with new values for those arguments that read a corrected variable. The server can evaluate only the
/// inputs of tasks. Returns `None` if another argument is affected or the evaluation fails, so that a worker is needed.
fn corrected(run: &Run, mut step: BranchStep, context: &Context<'_>) -> Option<BranchStep> {
    let declared = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &step.node_name)?;
    let written = &run.history.activations.as_deref()?.written;
    // In `written`, `true` marks a client's correction, and `false` a write by the server.
    let is_corrected =
        |it: &pb::VariableAssignment| variables_of(it).iter().any(|name| written.get(name) == Some(&true));
    let Some(chosen) = arguments::combine(declared, &step.arguments) else { return Some(step) };
    let read: Vec<&pb::VariableAssignment> = match (declared.node.as_ref()?, chosen) {
        (Node::Task(node), Node::Task(mut chosen)) => {
            let scope = RunScope::of(run, 0, context);
            for (assignment, input) in node.variables.iter().zip(&mut chosen.variables).filter(|it| is_corrected(it.0))
            {
                let computed = scope.track(|| value::resolve::resolve(assignment, &scope)).ok()?;
                *input = arguments::literal(computed.value, computed.is_masked);
            }
            step.arguments = arguments::encode(Node::Task(chosen));
            return Some(step);
        }
        (Node::RunChildWf(node), _) => node.inputs.values().chain(&node.child_id).collect(),
        (Node::UserTask(node), _) => node.user_id.iter().chain(&node.user_group).chain(&node.notes).collect(),
        (Node::ExternalEvent(node), _) => node.correlation_key.iter().collect(),
        (Node::ThrowEvent(node), _) => node.content.iter().collect(),
        _ => Vec::new(),
    };
    (!read.into_iter().any(is_corrected)).then_some(step)
}
