//! Cancels waiting nodes of threads with Python rules, so that their handlers can clean up (03/E-1007, E-1008).
//!
//! A thread has *Python rules* if its WfSpec was compiled from Python. As in asyncio, a cancellation does not end such
//! a thread, but raises an exception where the thread waits. First, the node is *abandoned*: its task is withdrawn, or
//! its form or child run is cancelled. The node fails with `cancelled` only once its task, its child run and, in a
//! cancelled run, its child threads have ended. The cleanup thus does not overlap with the work that it cleans up.
//!
//! A node is abandoned by a step of an activation, by the cancellation of its run, or by a *cancelling variable*. A
//! failure handler of the node names that variable, which holds `true` or the time of a timeout.

use super::withdrawal;
use crate::{
    effects::PendingMessage,
    extensions,
    internal::{
        CancelWfRun,
        deadline::{Abandon, Kind},
        receive_message::Message,
    },
    invariants::invariant_broken,
    key,
    node::{self, NodeProgress, task, user_task},
    operations::cancel::cancellation::CANCELLED,
    pb::{self, LhStatus, TaskStatus, node::Node, node_run::NodeType, variable_value::Value},
    run::{
        NodeRunRef, Run, TaskRunRef,
        activation::{order, shortcuts},
        failure, halt, is_terminal,
        scope::RunScope,
        waits::deadline,
    },
    state::Context,
    value::Scope,
    version::{BLOCKED_TASKS, EXTENSIONS},
};

/// Returns whether a NodeRun was abandoned.
pub fn is_abandoned(run: &Run, node_ref: NodeRunRef) -> bool {
    run.nodes.get(&node_ref).is_some_and(|record| record.is_abandoned)
}

fn awaits_cancellation(run: &Run, thread: i32) -> bool {
    run.threads.get(&thread).is_some_and(|state| state.awaits_cancellation)
}

/// Returns the times at which cancelling variables cancel a node, each with the index of the handler that names the
/// variable. A handler that has already stored a failure cancels nothing more, so that the nodes of its cleanup can
/// wait. In a resumable WfSpec (one with activations), the only such time is the timeout that a shortcut has set.
fn due_times(run: &Run, node_ref: NodeRunRef, context: &Context<'_>) -> Vec<(u32, i64)> {
    if run.spec.is_resumable {
        return shortcuts::due_ms(run, node_ref).map(|due_ms| (0, due_ms)).into_iter().collect();
    }
    let scope = RunScope::of(run, node_ref.thread, context);
    let value = |name: &str| scope.variable(name).ok().and_then(|value| value.value.as_ref());
    let handlers = (0..).zip(run.node_of(node_ref).into_iter().flat_map(|node| &node.failure_handlers));
    let times = handlers.filter_map(|(index, handler)| {
        let due_ms = match value(extensions::cancelling_variable(handler)?)? {
            // `true` cancels at once, so it stands for the earliest possible time.
            Value::Bool(true) => i64::MIN,
            Value::Int(due_ms) => *due_ms,
            _ => return None,
        };
        extensions::stored_variable(&handler.handler_spec_name).and_then(value).is_none().then_some((index, due_ms))
    });
    times.collect()
}

fn is_wait(node: &pb::Node) -> bool {
    matches!(
        node.node,
        Some(
            Node::Task(_)
                | Node::Sleep(_)
                | Node::ExternalEvent(_)
                | Node::WaitForCondition(_)
                | Node::UserTask(_)
                | Node::WaitForChildWf(_)
                | Node::WaitForThreads(_)
        )
    )
}

/// Abandons a new NodeRun if its cancellation is already due. Returns whether the caller must omit the node's arrival
/// action, such as scheduling its task. A node that waits for threads or a child run is not abandoned yet, because only
/// its arrival action determines what it waits for.
pub fn on_arrival(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> bool {
    let is_needed = |node: &pb::Node| matches!(node.node, Some(Node::WaitForThreads(_) | Node::WaitForChildWf(_)));
    run.has_python_rules(node_ref.thread, context.machine_version)
        && !run.node_of(node_ref).is_some_and(is_needed)
        && abandon_if_due(run, node_ref, context)
}

/// Stops the work of a node if that is due. Returns whether the node is abandoned.
pub(crate) fn abandon_if_due(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> bool {
    if is_abandoned(run, node_ref) {
        return true;
    }
    // In such a run, the activations decide which nodes are abandoned.
    if run.spec.is_resumable && !run.spec.is_standalone {
        return false;
    }
    if !run.node_of(node_ref).is_some_and(is_wait) || run.node_run(node_ref).is_none_or(|it| !it.failures.is_empty()) {
        return false;
    }
    let is_cancelled = awaits_cancellation(run, node_ref.thread);
    let due = due_times(run, node_ref, context).into_iter().find(|(_, due_ms)| *due_ms <= context.now_ms);
    if !is_cancelled && due.is_none() {
        return false;
    }
    abandon(run, node_ref, due.filter(|_| !is_cancelled).map(|(index, _)| index), context);
    true
}

/// Stops the work of a node. `handler` is the index of the failure handler whose variable has cancelled it.
pub(crate) fn abandon(run: &mut Run, node_ref: NodeRunRef, handler: Option<u32>, context: &mut Context<'_>) {
    let Some(record) = run.nodes.get_mut(&node_ref) else { return invariant_broken("the NodeRun exists") };
    record.is_abandoned = true;
    record.cancelling_handler = handler;
    match record.node_run.as_ref().and_then(|node_run| node_run.node_type.clone()) {
        Some(NodeType::Task(_)) => withdrawal::enforce(run, TaskRunRef::node(node_ref), context),
        Some(NodeType::UserTask(_)) if user_task::user_task(run, node_ref).is_some_and(user_task::is_open) => {
            user_task::cancel(run, node_ref, cancelled(), context.now_ms);
        }
        Some(NodeType::WaitForChildWf(waiting)) => cancel_child(run, waiting.child_wf_run_id, context),
        Some(NodeType::Sleep(_) | NodeType::ExternalEvent(_)) => deadline::clear(run, node_ref),
        _ => {}
    }
}

/// Has a child run cancelled by a later command, which has the runs below it in memory.
pub(in crate::run) fn cancel_child(run: &Run, child: Option<pb::WfRunId>, context: &mut Context<'_>) {
    let Some(id) = child.filter(|id| id.parent_wf_run_id.as_deref() == run.wf_run.id.as_ref()) else { return };
    let reason = "its parent no longer waits for it".to_owned();
    let mut command = CancelWfRun { wf_run_id: Some(id), reason, ..Default::default() };
    if let Some(own) = run.history.cancellation.as_ref().filter(|_| context.machine_version.is_at_least(BLOCKED_TASKS))
    {
        command.reason = format!("its parent was {}", own.failure_name);
        command.cleanup = run.history.activations.as_ref().is_some_and(|it| it.abandoned_failure.is_some());
    }
    send_cancellation(run, command, context);
}

/// Sends the cancellation of a child to the shard of a run.
pub(crate) fn send_cancellation(run: &Run, command: CancelWfRun, context: &mut Context<'_>) {
    let target_shard = context.slots.route(&run.tenant, key::root_id(&run.id()));
    let message = Message::CancelWfRun(command);
    context.effects.pending_messages.push(PendingMessage { target_shard, tenant: run.tenant.to_string(), message });
}

/// Returns the failure of an abandoned node.
pub(crate) fn cancelled() -> pb::Failure {
    failure::technical(CANCELLED, "The step was cancelled.")
}

/// Checks the current node of a thread like [`node::progress`], and abandons it if that is due.
///
/// An abandoned node fails once its work has stopped. If its task or child run has succeeded all the same, the result
/// counts, because the work was done. In a run from before machine version 23, a timeout that a shortcut has set does
/// not wait for the task.
pub fn progress(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> NodeProgress {
    let has_failed = run.node_run(node_ref).is_none_or(|node_run| !node_run.failures.is_empty());
    // Normally, the node is checked first, so an end that has come beats a timeout that is due. If a cancellation is
    // already under way, it goes first. The code after this `if` is reached only for an abandoned node.
    if has_failed || !is_abandoned(run, node_ref) && !awaits_cancellation(run, node_ref.thread) {
        let progress = node::progress(run, node_ref, context);
        if !matches!(progress, NodeProgress::Waiting) || !abandon_if_due(run, node_ref, context) {
            return progress;
        }
    } else if !abandon_if_due(run, node_ref, context) {
        return node::progress(run, node_ref, context);
    }
    let at = TaskRunRef::node(node_ref);
    // In a run with activations, only the timeout that a shortcut has set gives a node a `cancelling_handler`.
    let is_late = run.spec.is_resumable && run.nodes.get(&node_ref).is_some_and(|it| it.cancelling_handler.is_some());
    let mut failure = if is_late { failure::technical("TASK_FAILURE", shortcuts::TIMED_OUT) } else { cancelled() };
    match (run.task(at).map(pb::TaskRun::status), run.node_run(node_ref).and_then(|it| it.node_type.as_ref())) {
        (Some(TaskStatus::TaskRunning | TaskStatus::TaskSuccess), _) if !is_late || run.history.has_single_effects => {
            return node::progress(run, node_ref, context);
        }
        (Some(TaskStatus::TaskTimeout), _) if crate::claims::overruns::has_hung(run, node_ref) => {
            return node::progress(run, node_ref, context);
        }
        (Some(TaskStatus::TaskPending), _) => task::end_withdrawn(run, at, context),
        (_, Some(NodeType::WaitForChildWf(_))) => match node::progress(run, node_ref, context) {
            NodeProgress::Failed(own) if own.failure_name != CANCELLED => failure = own,
            NodeProgress::Failed(_) => {}
            other => return other,
        },
        _ => {}
    }
    if awaits_cancellation(run, node_ref.thread) {
        if has_live_children(run, node_ref.thread) {
            return NodeProgress::Waiting;
        }
        run.threads.entry(node_ref.thread).or_default().awaits_cancellation = false;
        if let Some(record) = run.nodes.get_mut(&node_ref) {
            record.cancelling_handler = None;
        }
    }
    NodeProgress::Failed(failure)
}

fn has_live_children(run: &Run, number: i32) -> bool {
    let is_live = |child: &pb::ThreadRun| {
        !(is_terminal(child.status()) || child.status() == LhStatus::Halted && halt::stays_halted(run, child))
    };
    run.thread(number).is_some_and(|thread| run.unarchived_children(thread).any(is_live))
}

/// Sets the run's deadline for the earliest time at which a timeout abandons a node, or at which the next activation
/// stops waiting for the retries of a rescue.
pub fn update_deadline(run: &mut Run, context: &Context<'_>) {
    let is_compiled = run.spec.has_python_rules && (!run.spec.is_resumable || run.spec.is_standalone);
    let until_ms = order::until_ms(run);
    if !is_compiled && run.migration.is_none() && until_ms.is_none() || context.machine_version.is_before(EXTENSIONS) {
        return;
    }
    run.deadlines.retain(|deadline| !matches!(deadline.kind, Some(Kind::Abandon(_))));
    let running = run.wf_run.thread_runs.iter().filter(|thread| thread.status() == LhStatus::Running);
    let times =
        running.flat_map(|thread| due_times(run, NodeRunRef::current(thread), context)).map(|(_, due_ms)| due_ms);
    if let Some(due_ms) = times.chain(until_ms).filter(|due_ms| *due_ms > context.now_ms).min() {
        deadline::add(run, deadline::RUN_LEVEL, due_ms, Kind::Abandon(Abandon {}));
    }
}
