//! Moves the threads of branches to the nodes that an activation has chosen (03/E-1103, E-1107).
//!
//! The result of an activation has *steps*, such as "branch 1 enters `charge`" or "cancel the operation of branch 2". A
//! branch gets a thread with its first step, and loses it at the node `@end`.

use std::collections::BTreeMap;

use super::{MAIN_BRANCH, activations_mut, arguments, branch, branch_mut, is_parked, operation_mut, outcomes};
use crate::{
    admin::{BranchStep, branch_step::Action, operation_outcome::Kind},
    extensions::END_NODE,
    internal::{Branch, PendingOutcome},
    node::task,
    operations::{
        cancel::repeated_cancellation,
        rescue::{
            cancelled_children,
            forced::{kept_steps, passed_savepoints},
            resumable_rescue,
        },
    },
    pb::{self, LhStatus, TaskStatus, node::Node, node_run::NodeType},
    run::{NodeRunRef, Run, TaskRunRef, advance, control::abandonment, failure, halt, is_terminal, start, timestamp},
    state::Context,
};

/// Executes a step of a committed activation, which cancels the operation of a branch or moves the branch to a node.
/// Both are recorded for a rescue. A step that cancels an operation that has already ended cancels nothing.
pub(crate) fn apply(run: &mut Run, step: BranchStep, context: &mut Context<'_>) {
    let known = activations_mut(run).threads.get(&step.branch).copied();
    if step.action() == Action::Cancel {
        let is_open = |thread: &i32| {
            branch(run, *thread).and_then(|it| it.step.as_ref()).is_some_and(|it| it.operation == step.operation)
        };
        match known.filter(is_open).and_then(|thread| run.current_node_ref(thread)) {
            // The operation is already being cancelled, so this further cancellation interrupts its cleanup.
            Some(node_ref) if step.is_cleanup && abandonment::is_abandoned(run, node_ref) => {
                repeated_cancellation::send(run, node_ref, context);
            }
            Some(node_ref) => {
                let arrivals = run.history.arrivals;
                operation_mut(run, node_ref).into_iter().for_each(|operation| operation.cancelled_after = arrivals);
                resumable_rescue::record_cancellation(run, step.operation);
                cancel(run, node_ref, context);
            }
            None => {}
        }
        // A rescue may have planned to start the operation again, but the workflow no longer wants it.
        return activations_mut(run).uncancelled.retain(|operation| *operation != step.operation);
    }
    let activations = activations_mut(run);
    let is_recorded = activations.savepoint.is_some() || !activations.passed_savepoints.is_empty();
    let recorded = is_recorded.then(|| step.clone());
    if !kept_steps::apply(run, &step, context) {
        enter(run, step, false, context);
    }
    if let Some(step) = recorded {
        passed_savepoints::record_step(activations_mut(run), &step);
    }
}

/// Moves the thread of a branch to the node of a step, and starts a thread if the branch has none. Beginning an
/// operation gives up the savepoint. `follows_shortcuts` is set if no worker knows of the step.
pub(crate) fn enter(run: &mut Run, step: BranchStep, follows_shortcuts: bool, context: &mut Context<'_>) {
    let known = activations_mut(run).threads.get(&step.branch).copied();
    let is_end = step.node_name == END_NODE && step.branch != MAIN_BRANCH;
    // A branch that has never waited gets a thread only to show its exception (03/E-1142).
    if is_end && known.is_none() && step.arguments.is_empty() {
        return;
    }
    let thread = known.unwrap_or_else(|| thread_of(run, step.branch, context));
    if is_end {
        activations_mut(run).threads.remove(&step.branch);
    }
    leave(run, thread, context);
    let node = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &step.node_name);
    // These two kinds of node only show where a branch ends or waits, so entering them keeps the savepoint.
    if !matches!(node.and_then(|node| node.node.as_ref()), Some(Node::Exit(_) | Node::WaitForCondition(_))) {
        resumable_rescue::record_effect(run, &step.node_name);
    }
    let node_name = step.node_name.clone();
    if let Some(branch) = branch_mut(run, thread) {
        *branch = Branch { id: branch.id, step: Some(step), is_idle: false, follows_shortcuts };
    }
    advance::activate(run, thread, &node_name, context);
    if let Some(node_ref) = run.current_node_ref(thread) {
        arguments::drop_inputs(run, node_ref, context.machine_version);
    }
}

/// Ends the thread of a branch, if it has one.
pub(crate) fn end(run: &mut Run, branch: u64, context: &mut Context<'_>) {
    enter(run, BranchStep { branch, node_name: END_NODE.to_owned(), ..Default::default() }, false, context);
}

/// Asks the operation at a NodeRun to stop.
pub(crate) fn cancel(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) {
    let Some(node_run) = run.node_run(node_ref).filter(|node_run| !is_terminal(node_run.status())) else { return };
    if let Some(NodeType::WaitForChildWf(wait)) = &node_run.node_type {
        let child = wait.child_wf_run_id.as_ref().map(|id| id.id.clone()).unwrap_or_default();
        cancelled_children::on_cancelling(run, child, &node_run.node_name.clone(), context);
    }
    resumable_rescue::keep_user_task(run, node_ref, context);
    abandonment::abandon(run, node_ref, None, context);
}

/// Returns the thread of a branch, and starts one if there is none. A new thread is a child of thread 0 with the same
/// ThreadSpec, but without variables of its own.
pub(crate) fn thread_of(run: &mut Run, id: u64, context: &mut Context<'_>) -> i32 {
    if let Some(thread) = activations_mut(run).threads.get(&id) {
        return *thread;
    }
    let spec = run.spec.clone();
    let name = &spec.wf_spec.entrypoint_thread_name;
    let thread = start::start_thread(run, (&spec, name), pb::ThreadType::Child, Some(0), BTreeMap::new(), context);
    run.threads.entry(thread).or_default().branch = Some(Box::new(Branch { id, ..Default::default() }));
    activations_mut(run).threads.insert(id, thread);
    if run.thread(0).is_some_and(|main| matches!(main.status(), LhStatus::Halting | LhStatus::Halted)) {
        halt::halt(run, thread, halt::parent_halted(0));
    }
    thread
}

/// Ends the current NodeRun of a thread, so that the thread can enter another node. An open operation is cancelled
/// without an outcome, and the thread does not wait for a worker that still has the task.
pub(crate) fn leave(run: &mut Run, thread: i32, context: &mut Context<'_>) {
    let Some(node_ref) = run.current_node_ref(thread) else { return };
    let Some(node_run) = run.node_run(node_ref).filter(|node_run| !is_terminal(node_run.status())) else { return };
    if is_parked(run, node_ref) || matches!(node_run.node_type, Some(NodeType::Entrypoint(_))) {
        if let Some(node_run) = run.node_run_mut(node_ref) {
            node_run.set_status(LhStatus::Completed);
            node_run.end_time = Some(timestamp(context.now_ms));
        }
        return;
    }
    let (at, node_name) = (TaskRunRef::node(node_ref), node_run.node_name.clone());
    let is_child = matches!(node_run.node_type, Some(NodeType::WaitForChildWf(_)));
    let outcome = Some(outcomes::outcome(run, node_ref, Kind::Cancelled));
    resumable_rescue::record_left(
        run,
        PendingOutcome { outcome, retry: Some(outcomes::retry_step(run, node_ref)) },
        context.machine_version,
    );
    // Only a failing run leaves a child run without having cancelled it. The child goes on, because a rescue will wait
    // for it again.
    if !is_child {
        resumable_rescue::keep_user_task(run, node_ref, context);
        abandonment::abandon(run, node_ref, None, context);
    }
    match run.task(at).map(pb::TaskRun::status) {
        Some(TaskStatus::TaskPending) => task::end_withdrawn(run, at, context),
        Some(_) => resumable_rescue::record_effect(run, &node_name),
        None => {}
    }
    failure::record(run, node_ref, abandonment::cancelled(), context);
    outcomes::set_handled(run, node_ref);
}
