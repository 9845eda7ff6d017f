//! Handles the end of an operation: takes a shortcut, or adds the outcome to the inbox (03/E-1103 to E-1106).
//!
//! When a task, a sleep or another awaited node ends, the workflow's code must decide what comes next. If the compiler
//! has turned that code into an edge, the server takes this shortcut. Otherwise, the outcome waits in the run's inbox
//! for an activation, and the thread is idle until a step moves it.
//!
//! A failure is an outcome too, because the workflow may catch it. It enters the inbox together with its *retry*, the
//! step that would start the operation again, so that a rescue can do that without a worker.

use super::{
    activations_mut, arguments,
    blocked_tasks::{children, lag},
    branch, branch_mut, has_mark, is_awaited, node_type, operation_mut, order,
    shortcuts::{self, Shortcut},
    unfinished_events,
};
use crate::{
    admin::{ActivationFailure, BranchStep, OperationOutcome, operation_outcome::Kind},
    extensions::{self, GUARDED, RENEWING, REPEATED},
    internal::PendingOutcome,
    node::{
        sleep,
        user_task::{owners, signers},
    },
    operations::{
        cancel::{cancellation::CANCELLED, failed_cleanup},
        migrate,
    },
    pb::{self, TaskStatus, node::Node, node_run::NodeType, variable_value::Value},
    run::{NodeRunRef, Run, advance, cause, control::abandonment, edge, finish, history, scope::masking},
    state::{Context, Definitions},
    value::{self, mask},
    version::{
        BLOCKED_TASKS, EVENT_ARRIVAL_ORDER, REPLAYED_FIXES, RETURNED_ANSWERS, STANDALONE_CHILD_FAILURES,
        UNREAD_EVENT_RELEASE, WORKFLOW_TIMERS_RESTART,
    },
};

/// Returns whether the server may try shortcuts after a NodeRun. It may do so only in thread 0, if the latest
/// activation has allowed shortcuts and nothing else waits for the workflow. During a cancellation, only a standalone
/// run has shortcuts.
pub(crate) fn may_continue(run: &Run, node_ref: NodeRunRef) -> bool {
    let is_quiet = run.history.activations.as_deref().is_some_and(|activations| {
        let is_busy = activations.current.is_some() || activations.failure.is_some();
        // A worker must see every change of a signed input, so it takes the first step too (06/E-8114).
        let is_watched = !run.history.signed_inputs.is_empty() && !run.spec.is_standalone;
        activations.allows_shortcuts && activations.inbox.is_empty() && !is_busy && !is_watched
    });
    is_quiet && node_ref.thread == 0 && (run.history.cancellation.is_none() || run.spec.is_standalone)
}

/// Continues after an awaited NodeRun that has completed: takes a shortcut, or else adds the outcome to the inbox. The
/// thread then becomes idle, except at a `@repeated` node, which it enters again to wait for the next event of a
/// handler.
pub(in crate::run) fn on_finished(
    run: &mut Run,
    node_ref: NodeRunRef,
    output: Option<pb::VariableValue>,
    context: &mut Context<'_>,
) {
    let node_name = run.node_run(node_ref).map(|node_run| node_run.node_name.clone()).unwrap_or_default();
    if may_continue(run, node_ref)
        && migrate::whole::pending(run).is_none()
        && !children::holds_shortcut(run, node_ref, context)
    {
        finish::store_output(run, node_ref.thread, &node_name, output.clone(), context);
        if edge::take_shortcut(run, node_ref, context) {
            return;
        }
    }
    let mut pending = finished(run, node_ref, output, context.definitions);
    if context.machine_version.is_at_least(UNREAD_EVENT_RELEASE)
        && let Some(outcome) = &mut pending.outcome
    {
        outcome.event = unfinished_events::of_node(run, node_ref).unwrap_or_default();
    }
    if let Some(outcome) = pending.outcome.as_mut().filter(|_| context.machine_version.is_at_least(RETURNED_ANSWERS)) {
        outcome.author = owners::author(run, node_ref).map(Box::new);
    }
    add(run, node_ref, pending, context);
    if has_mark(run, node_ref, REPEATED) {
        activations_mut(run).pauses_handlers |= context.machine_version.is_at_least(REPLAYED_FIXES);
        advance::activate(run, node_ref.thread, &node_name, context);
    } else {
        set_idle(run, node_ref.thread);
    }
}

/// Returns the outcome of a NodeRun that has completed.
pub(crate) fn finished(
    run: &Run,
    node_ref: NodeRunRef,
    output: Option<pb::VariableValue>,
    definitions: &Definitions,
) -> PendingOutcome {
    let is_wholly_masked = run.nodes.get(&node_ref).is_some_and(|it| masking::has_masked_output(run, it, definitions));
    let is_masked = is_wholly_masked || output.as_ref().is_some_and(mask::has_masked_fields);
    let is_partly_masked = !is_wholly_masked && output.as_ref().is_some_and(mask::has_noted_secrets);
    let signature = signers::signing(run, node_ref).and_then(|signing| signing.signature.clone()).map(Box::new);
    let outcome = OperationOutcome {
        value: output,
        is_masked,
        is_partly_masked,
        signature,
        signed_values: signed_in_child(run, node_ref).unwrap_or_default(),
        ..outcome(run, node_ref, Kind::Finished)
    };
    PendingOutcome { outcome: Some(outcome), retry: None }
}

/// Returns what people have signed in the child run for which a NodeRun has waited.
fn signed_in_child(run: &Run, node_ref: NodeRunRef) -> Option<Vec<u8>> {
    run.history.signed_values.as_ref()?;
    let NodeType::WaitForChildWf(waiting) = super::node_type(run, node_ref)? else { return None };
    Some(history::child_result(run, waiting.child_wf_run_id.as_ref()?)?.signed_values.clone())
}

/// Returns the outcome of a NodeRun that has failed, with the step that retries it.
pub(crate) fn failed(run: &Run, node_ref: NodeRunRef, failure: &pb::Failure, kind: Kind) -> PendingOutcome {
    let value = cause::node_failure_value(run, node_ref, failure);
    let is_of_cleanup = failed_cleanup::is_of_child(run, node_ref);
    let outcome = OperationOutcome {
        value: Some(value.value),
        is_masked: value.is_masked,
        is_of_cleanup,
        ..outcome(run, node_ref, kind)
    };
    PendingOutcome { outcome: Some(outcome), retry: Some(retry_step(run, node_ref)) }
}

/// Adds the outcome of a NodeRun to the inbox, with the times that decide its order and the run's lag. The NodeRun
/// records the kind and the number of its outcome, so that a rerun or a replay can rebuild the inbox.
fn add(run: &mut Run, node_ref: NodeRunRef, mut pending: PendingOutcome, context: &Context<'_>) {
    if context.machine_version.is_at_least(EVENT_ARRIVAL_ORDER)
        && let Some(outcome) = &mut pending.outcome
    {
        outcome.earlier_event = order::events::latest_before(run, node_ref);
        if outcome.kind() == Kind::Finished {
            outcome.wait_end_ms = order::keys::wait_end_ms(run, node_ref);
        }
    }
    if context.machine_version.is_at_least(BLOCKED_TASKS)
        && let Some(outcome) = &mut pending.outcome
    {
        lag::record(run, node_ref, outcome, context.now_ms);
    }
    if context.machine_version.is_at_least(WORKFLOW_TIMERS_RESTART)
        && let Some(outcome) = pending.outcome.as_mut().filter(|outcome| outcome.value.is_none())
    {
        outcome.set_back_ms = sleep::set_back_ms(run, node_ref).unwrap_or(0);
    }
    let kind = pending.outcome.as_ref().map_or(0, |outcome| outcome.kind);
    order::insert(run, node_ref, pending);
    let activations = activations_mut(run);
    activations.outcomes += 1;
    let order = activations.outcomes;
    if let Some(operation) = operation_mut(run, node_ref) {
        (operation.outcome_order, operation.outcome_kind) = (order, kind);
    }
}

/// Gives the failure of a NodeRun to the workflow, through a shortcut or the inbox. Returns false if the failure must
/// end the thread instead, as when no code of the workflow would catch it.
///
/// If `catch` finds that nothing catches the failure, it still enters the inbox, and `activations.failure` names its
/// operation, so that a rescue can retry it. The failure of an activation itself goes to `commit::on_failed`.
pub(in crate::run) fn on_failed(
    run: &mut Run,
    node_ref: NodeRunRef,
    failure: &pb::Failure,
    context: &mut Context<'_>,
) -> bool {
    let Some(record) = run.nodes.get(&node_ref).filter(|_| run.spec.is_resumable) else { return false };
    let node_type = record.node_run.as_ref().and_then(|node_run| node_run.node_type.as_ref());
    // Only shortcuts lead to WAIT_FOR_THREADS. Its failure, like that of an EXIT, follows the contract's rules.
    if branch(run, node_ref.thread).is_none()
        || matches!(node_type, Some(NodeType::Exit(_) | NodeType::WaitForThreads(_)))
    {
        return false;
    }
    if has_mark(run, node_ref, RENEWING) {
        // Continuing as new has failed. The empty failure lets a rescue repeat that step, unless the run is cancelled.
        activations_mut(run).failure = run.history.cancellation.is_none().then(ActivationFailure::default);
        return false;
    }
    if record.activation.is_some() {
        super::commit::on_failed(run, node_ref, failure);
        return true;
    }
    let kind = match record.task_run.as_ref().map(pb::TaskRun::status) {
        _ if abandonment::is_abandoned(run, node_ref) && failure.failure_name == CANCELLED => Kind::Cancelled,
        // The task's inputs no longer fit after a correction, so a worker must make the call again.
        Some(TaskStatus::TaskInputVarSubError)
            if record.task_state.as_ref().is_some_and(|it| it.corrected.is_some()) =>
        {
            Kind::Outdated
        }
        _ => Kind::Failed,
    };
    let is_of_cleanup = failed_cleanup::on_failed_step(run, node_ref, failure);
    let shortcut = match kind != Kind::Outdated && may_continue(run, node_ref) {
        true => catch(run, node_ref, failure, context),
        false => Shortcut::Missing,
    };
    if shortcut == Shortcut::Taken {
        return true;
    }
    let pending = failed(run, node_ref, failure, kind);
    let operations = pending.outcome.iter().map(|outcome| outcome.operation).collect();
    add(run, node_ref, pending, context);
    if shortcut == Shortcut::Uncaught {
        activations_mut(run).failure = Some(ActivationFailure { operations, is_of_cleanup, ..Default::default() });
        return false;
    }
    set_handled(run, node_ref);
    set_idle(run, node_ref.thread);
    true
}

/// Decides without an activation what becomes of the failure of a NodeRun, if that is possible (03/E-1106, E-1190).
///
/// The mark `@guarded` says that a failure of the node executes code of the workflow, such as an `except` block.
/// Without the mark, the failure ends the run. With it, the shortcuts of a standalone run may handle the failure, and
/// any other run needs an activation, for which the result is `Missing`.
fn catch(run: &mut Run, node_ref: NodeRunRef, failure: &pb::Failure, context: &mut Context<'_>) -> Shortcut {
    let is_server_error = || cause::of_node(run, node_ref, failure).classes.is_empty();
    let is_unguarded =
        || context.machine_version.is_at_least(STANDALONE_CHILD_FAILURES) && awaits_unguarded_child(run, node_ref);
    if !has_mark(run, node_ref, GUARDED) || run.spec.is_standalone && (is_server_error() || is_unguarded()) {
        return Shortcut::Uncaught;
    }
    if !run.spec.is_standalone || !is_awaited(run, node_ref) {
        return Shortcut::Missing;
    }
    let caught = cause::node_failure_value(run, node_ref, failure);
    shortcuts::take(run, node_ref, Some(caught), context)
}

/// Returns whether a NodeRun waits for a child run that was started outside of any `try`. The mark of the starting node
/// decides, because the waiting node may be marked as guarded regardless.
fn awaits_unguarded_child(run: &Run, node_ref: NodeRunRef) -> bool {
    let Some(Node::WaitForChildWf(wait)) = run.node_of(node_ref).and_then(|it| it.node.as_ref()) else { return false };
    let start = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &wait.child_wf_run_source_node);
    start.is_some_and(|node| !extensions::has_mark(node, GUARDED))
}

pub(super) fn set_handled(run: &mut Run, node_ref: NodeRunRef) {
    if let Some(failure) = run.node_run_mut(node_ref).and_then(|node_run| node_run.failures.last_mut()) {
        failure.was_properly_handled = true;
    }
}

pub(crate) fn set_idle(run: &mut Run, thread: i32) {
    if let Some(branch) = branch_mut(run, thread) {
        (branch.is_idle, branch.step) = (true, None);
    }
}

/// Returns the outcome of the operation at a NodeRun, without a value.
pub(crate) fn outcome(run: &Run, node_ref: NodeRunRef, kind: Kind) -> OperationOutcome {
    let operation = run.nodes.get(&node_ref).and_then(|record| record.operation.as_deref());
    let key = match node_type(run, node_ref) {
        Some(NodeType::ExternalEvent(waiting)) => waiting.correlation_key.clone(),
        _ => None,
    };
    OperationOutcome {
        kind: kind as i32,
        branch: branch(run, node_ref.thread).map_or(0, |branch| branch.id),
        operation: operation.map_or(0, |operation| operation.number),
        node_name: run.node_run(node_ref).map(|node_run| node_run.node_name.clone()).unwrap_or_default(),
        thread_run_number: node_ref.thread,
        position: node_ref.position,
        key: key.unwrap_or_default(),
        follows_shortcuts: operation.is_some_and(|operation| operation.follows_shortcuts),
        ..Default::default()
    }
}

/// Returns the step that starts the operation of a NodeRun again. A task gets the same inputs. For a child run, the
/// step waits for the same child, and does not start a new one.
pub(crate) fn retry_step(run: &Run, node_ref: NodeRunRef) -> BranchStep {
    let Some(record) = run.nodes.get(&node_ref) else { return BranchStep::default() };
    let OperationOutcome { branch, operation, node_name, .. } = outcome(run, node_ref, Kind::Cancelled);
    let mut step = BranchStep { branch, operation, node_name, ..record.step.as_deref().cloned().unwrap_or_default() };
    let declared = run.node_of(node_ref);
    let chosen = declared.and_then(|declared| arguments::combine(declared, &step.arguments));
    match (chosen.as_ref().or(declared.and_then(|it| it.node.as_ref())), &record.task_run, node_type(run, node_ref)) {
        (Some(Node::Task(node)), Some(task_run), _) => {
            step.arguments = arguments::encode(Node::Task(arguments::with_inputs(node, task_run, &[])));
            // Only runs that were started from machine version 14 on have an incarnation, which serves as a test of the
            // version here. An older replica would not store `replaced`.
            if run.history.incarnation != 0 {
                step.replaced = crate::operations::rescue::task_rescue::replaced_by_retry(record);
            }
        }
        (_, _, Some(NodeType::WaitForChildWf(pb::WaitForChildWfNodeRun { child_wf_run_id: Some(id) }))) => {
            let child_wf_run_id = Some(arguments::literal(value::of(Value::WfRunId(id.clone())), false));
            let node = pb::WaitForChildWfNode { child_wf_run_id, ..Default::default() };
            step.arguments = arguments::encode(Node::WaitForChildWf(node));
        }
        _ => {}
    }
    step
}
