//! Handles the end of an operation: takes a shortcut, or adds the outcome to the inbox (03/E-1103 to E-1106).

use super::{activations_mut, arguments, branch, branch_mut, has_mark};
use crate::{
    admin::{ActivationFailure, BranchStep, OperationOutcome, operation_outcome::Kind},
    extensions::{GUARDED, REPEATED},
    internal::PendingOutcome,
    pb::{self, TaskStatus, node::Node, node_run::NodeType, variable_value::Value},
    run::{
        NodeRunRef, Run, advance, cause,
        control::{abandonment, cancellation::CANCELLED},
        edge, finish,
        scope::masking,
    },
    state::Context,
    value::{self, mask},
};

/// Returns whether the server may continue after a NodeRun without an activation.
pub(super) fn may_continue(run: &Run, node_ref: NodeRunRef) -> bool {
    let is_quiet = run.history.activations.as_deref().is_some_and(|activations| {
        activations.allows_shortcuts && activations.inbox.is_empty() && activations.current.is_none()
    });
    is_quiet && node_ref.thread == 0 && run.history.cancellation.is_none()
}

/// Continues after an awaited NodeRun that has completed.
pub(in crate::run) fn on_finished(
    run: &mut Run,
    node_ref: NodeRunRef,
    output: Option<pb::VariableValue>,
    context: &mut Context<'_>,
) {
    let node_name = run.node_run(node_ref).map(|node_run| node_run.node_name.clone()).unwrap_or_default();
    if may_continue(run, node_ref) {
        finish::store_output(run, node_ref.thread, &node_name, output.clone(), context);
        if edge::take_shortcut(run, node_ref, context) {
            return;
        }
    }
    let is_masked = output.as_ref().is_some_and(mask::has_masked_fields)
        || run.nodes.get(&node_ref).is_some_and(|it| masking::has_masked_output(run, it, context.definitions));
    let outcome = OperationOutcome { value: output, is_masked, ..outcome(run, node_ref, Kind::Finished) };
    activations_mut(run).inbox.push(PendingOutcome { outcome: Some(outcome), retry: None });
    if has_mark(run, node_ref, REPEATED) {
        advance::activate(run, node_ref.thread, &node_name, context);
    } else {
        set_idle(run, node_ref.thread);
    }
}

/// Records that thread 0 takes a shortcut, which writes these variables.
pub(in crate::run) fn on_shortcut<'a>(run: &mut Run, variables: impl Iterator<Item = &'a String>) {
    let activations = activations_mut(run);
    activations.savepoint = None;
    for name in variables {
        activations.written.insert(name.clone(), false);
    }
    if let Some(branch) = branch_mut(run, 0) {
        branch.follows_shortcuts = true;
        if let Some(step) = &mut branch.step {
            *step = BranchStep { operation: step.operation, ..Default::default() };
        }
    }
}

/// Gives the failure of a NodeRun to an activation. Returns false if it ends its thread instead.
pub(in crate::run) fn on_failed(run: &mut Run, node_ref: NodeRunRef, failure: &pb::Failure) -> bool {
    let Some(record) = run.nodes.get(&node_ref).filter(|_| run.spec.is_resumable) else { return false };
    let node_type = record.node_run.as_ref().and_then(|node_run| node_run.node_type.as_ref());
    // Only shortcuts wait for threads, which then follow the contract's rules.
    if branch(run, node_ref.thread).is_none()
        || matches!(node_type, Some(NodeType::Exit(_) | NodeType::WaitForThreads(_)))
    {
        return false;
    }
    if record.activation.is_some() {
        super::commit::on_failed(run, node_ref, failure);
        return true;
    }
    let kind = match record.task_run.as_ref().map(pb::TaskRun::status) {
        _ if abandonment::is_abandoned(run, node_ref) && failure.failure_name == CANCELLED => Kind::Cancelled,
        Some(TaskStatus::TaskInputVarSubError)
            if record.task_state.as_ref().is_some_and(|it| it.corrected.is_some()) =>
        {
            Kind::Outdated
        }
        _ => Kind::Failed,
    };
    let value = cause::node_failure_value(run, node_ref, failure);
    let outcome =
        OperationOutcome { value: Some(value.value), is_masked: value.is_masked, ..outcome(run, node_ref, kind) };
    let is_uncaught = kind == Kind::Failed && may_continue(run, node_ref) && !has_mark(run, node_ref, GUARDED);
    let (operations, retry) = (vec![outcome.operation], Some(retry_step(run, node_ref)));
    activations_mut(run).inbox.push(PendingOutcome { outcome: Some(outcome), retry });
    if is_uncaught {
        activations_mut(run).failure = Some(ActivationFailure { operations, ..Default::default() });
        return false;
    }
    set_handled(run, node_ref);
    set_idle(run, node_ref.thread);
    true
}

pub(super) fn set_handled(run: &mut Run, node_ref: NodeRunRef) {
    if let Some(failure) = run.node_run_mut(node_ref).and_then(|node_run| node_run.failures.last_mut()) {
        failure.was_properly_handled = true;
    }
}

pub(super) fn set_idle(run: &mut Run, thread: i32) {
    if let Some(branch) = branch_mut(run, thread) {
        (branch.is_idle, branch.step) = (true, None);
    }
}

/// Returns the outcome of the operation at the current NodeRun of a thread, without a value.
pub(super) fn outcome(run: &Run, node_ref: NodeRunRef, kind: Kind) -> OperationOutcome {
    let (branch, node_run) = (branch(run, node_ref.thread), run.node_run(node_ref));
    let key = match node_run.and_then(|node_run| node_run.node_type.as_ref()) {
        Some(NodeType::ExternalEvent(waiting)) => waiting.correlation_key.clone(),
        _ => None,
    };
    OperationOutcome {
        kind: kind as i32,
        branch: branch.map_or(0, |branch| branch.id),
        operation: branch.and_then(|branch| branch.step.as_ref()).map_or(0, |step| step.operation),
        node_name: node_run.map(|node_run| node_run.node_name.clone()).unwrap_or_default(),
        thread_run_number: node_ref.thread,
        position: node_ref.position,
        key: key.unwrap_or_default(),
        follows_shortcuts: branch.is_some_and(|branch| branch.follows_shortcuts),
        ..Default::default()
    }
}

/// Returns the step that starts the operation of a NodeRun again. For a child run, it waits for the same one.
pub(super) fn retry_step(run: &Run, node_ref: NodeRunRef) -> BranchStep {
    let (Some(branch), Some(record)) = (branch(run, node_ref.thread), run.nodes.get(&node_ref)) else {
        return BranchStep::default();
    };
    let Some(node_run) = &record.node_run else { return BranchStep::default() };
    let mut step = BranchStep {
        branch: branch.id,
        node_name: node_run.node_name.clone(),
        ..branch.step.clone().unwrap_or_default()
    };
    let declared = run.node_of(node_ref);
    let chosen = declared.and_then(|declared| arguments::combine(declared, &step.arguments));
    match (chosen.as_ref().or(declared.and_then(|it| it.node.as_ref())), &record.task_run, &node_run.node_type) {
        (Some(Node::Task(node)), Some(task_run), _) => {
            step.arguments = arguments::encode(Node::Task(arguments::with_inputs(node, task_run, &[])));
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
