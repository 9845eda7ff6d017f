//! Executes runs of Python workflows, in which a worker chooses each thread's next node (03 section 14, decision 056).
//!
//! The server cannot execute Python, so the edges of such a *resumable* WfSpec do not say what comes next. The server
//! only executes *operations*, such as tasks and sleeps, and asks a worker what the workflow does with their
//! *outcomes*. That question is an *activation*, a task with the stored state of the workflow and the new outcomes. For
//! `receipt = await charge(total)`:
//!
//! ```text
//! activation   gets the inputs        returns a state, and the step "branch 1 enters charge"
//! charge       is an ordinary task    its outcome goes to the run's inbox, and its thread becomes idle
//! activation   gets that outcome      returns the step "branch 1 enters @return"
//! ```
//!
//! The workflow's asyncio tasks and timers are *branches*, and each branch that waits for the server has a thread. A
//! *step* moves a branch to its next node, or cancels its operation. A run has one activation at a time, which borrows
//! a free thread or gets a *spare* thread. The *inbox* has the outcomes that the workflow has not received yet. Start
//! reading at `schedule`.
//!
//! The path of an activation:
//!
//! * `outcomes` fills the inbox. `order` and `resumption` decide the order of the outcomes.
//! * `request` builds the task, `staging` takes large rows before the result, and `commit` applies the result.
//! * `steps` moves the threads, and `arguments` combines a step with its node.
//!
//! Saving time:
//!
//! * `shortcuts` continues without a worker, and `joins` waits for a whole `gather` and feeds an `each`.
//! * `early` takes an activation together with the report that causes it.
//! * `pieces` stores only the changes of a large variable.
//! * `prediction` names the tasks that follow an activation, and `affinity` finds the worker that has the state.
//!
//! Cancellations and corrections:
//!
//! * `control` passes both to the workflow, and `blocked_tasks` keeps tasks waiting until the workflow has reacted.
//! * `abandoned_children` lets the child runs clean up that the workflow leaves behind.
//!
//! Rescues, reruns and migrations are in `operations/`. They start operations again with `retries`.
//!
//! Besides, `renewal` continues a run as new, `node_request` executes what a run requests of another run, and
//! `unfinished_events` tracks the events that the workflow has not finished with. `closed_handlers` refuses events that
//! no code can take any more, and `unread_key_events` returns those to their keys that no code has read.

pub(crate) mod abandoned_children;
pub mod affinity;
pub mod arguments;
pub(crate) mod blocked_tasks;
pub(crate) mod closed_handlers;
pub mod commit;
pub mod control;
pub mod early;
pub(crate) mod joins;
pub(crate) mod node_request;
pub(crate) mod order;
pub mod outcomes;
mod packed_result;
pub(crate) mod pieces;
pub mod prediction;
pub mod renewal;
pub mod request;
pub(super) mod resumption;
pub(crate) mod retries;
pub(super) mod shortcuts;
pub mod staging;
pub(crate) mod steps;
pub(crate) mod unfinished_events;
pub(crate) mod unread_key_events;

use super::{NodeRunRef, Run, TaskRunRef, advance, is_terminal, waits::correlation};
use crate::{
    admin::BranchStep,
    extensions::{self, ACTIVATION_NODE},
    internal::{Activations, Branch, NodeRecord, NodeRunPosition, OperationRecord},
    operations::{migrate::resumable_migration, rescue::replay},
    pb::{self, LhStatus, TaskStatus, node_run::NodeType, variable_assignment::Source, variable_value::Value},
    state::Context,
};

/// The branch of the workflow function, which has thread 0.
pub(crate) const MAIN_BRANCH: u64 = 1;

/// The id of a branch that is not part of the workflow. Its thread only executes an activation when no other thread is
/// free.
pub(crate) const SPARE_BRANCH: u64 = 0;

/// Number of timeouts of one activation at which the run fails. The workflow's code may be in an endless loop, and each
/// further attempt would then block another thread of a worker.
const TIMEOUTS_MAX: usize = 3;

/// Prepares a new run, before thread 0 enters its ENTRYPOINT node.
pub(super) fn begin(run: &mut Run) {
    let is_needed = |value: &pb::VariableValue| value.value.is_some() || crate::value::type_notes::is_omitted(value);
    let inputs = run.variables.iter().filter(|(_, it)| it.value.as_ref().is_some_and(is_needed));
    // Marking the inputs as written sends them to the first activation. `false` says that they are no corrections.
    let written = inputs.map(|(variable, _)| (variable.name.clone(), false)).collect();
    let threads = [(MAIN_BRANCH, 0)].into();
    run.history.activations =
        Some(Box::new(Activations { written, threads, allows_shortcuts: true, ..Default::default() }));
    run.threads.entry(0).or_default().branch = Some(Box::new(Branch { id: MAIN_BRANCH, ..Default::default() }));
}

pub(crate) fn branch(run: &Run, thread: i32) -> Option<&Branch> {
    run.threads.get(&thread)?.branch.as_deref()
}

/// Returns the signed values that the latest step of a thread passes to another run or generation (06/E-8114).
pub(crate) fn signed_values_of_step(run: &Run, thread: i32) -> Vec<u8> {
    branch(run, thread).and_then(|it| it.step.as_ref()).map(|step| step.signed_values.clone()).unwrap_or_default()
}

pub(crate) fn branch_mut(run: &mut Run, thread: i32) -> Option<&mut Branch> {
    run.threads.get_mut(&thread)?.branch.as_deref_mut()
}

/// Returns the state of the activations of a run for which [`begin`] was called.
pub(crate) fn activations_mut(run: &mut Run) -> &mut Activations {
    run.history.activations.get_or_insert_default()
}

pub(crate) fn operation_mut(run: &mut Run, node_ref: NodeRunRef) -> Option<&mut OperationRecord> {
    Some(run.nodes.get_mut(&node_ref)?.operation.get_or_insert_default())
}

/// Returns the type-specific part of a NodeRun in the run's record.
pub(crate) fn node_type(run: &Run, node_ref: NodeRunRef) -> Option<&NodeType> {
    run.node_run(node_ref)?.node_type.as_ref()
}

pub(crate) fn node_ref_of(position: NodeRunPosition) -> NodeRunRef {
    NodeRunRef::new(position.thread_run_number, position.position)
}

fn position_of(node_ref: NodeRunRef) -> NodeRunPosition {
    NodeRunPosition { thread_run_number: node_ref.thread, position: node_ref.position }
}

/// Returns whether the node of a NodeRun has a *mark*, a flag from `extensions` that the compiler has put on it.
pub(crate) fn has_mark(run: &Run, node_ref: NodeRunRef, mark: &str) -> bool {
    run.node_of(node_ref).is_some_and(|node| extensions::has_mark(node, mark))
}

/// Returns whether the outcome of a NodeRun goes to an activation, unless a shortcut applies.
pub(crate) fn is_awaited(run: &Run, node_ref: NodeRunRef) -> bool {
    run.spec.is_resumable && branch(run, node_ref.thread).is_some() && has_mark(run, node_ref, extensions::AWAITED)
}

/// Returns whether an edge exists only for the diagram. Its condition is the literal `false`, so the server never takes
/// it, and only the step of an activation can lead that way.
pub fn is_drawn_only(edge: &pb::Edge) -> bool {
    let Some(pb::edge::EdgeCondition::Condition(condition)) = &edge.edge_condition else { return false };
    matches!(&condition.source, Some(Source::LiteralValue(pb::VariableValue { value: Some(Value::Bool(false)), .. })))
}

/// Returns whether a variable is a local variable of the workflow function, and not an input. As in Python, a local
/// variable can hold a value of any type.
pub fn is_local(run: &Run, name: &str) -> bool {
    let thread = run.spec.thread(&run.spec.wf_spec.entrypoint_thread_name).filter(|_| run.spec.is_resumable);
    thread.into_iter().flat_map(|thread| &thread.variable_defs).any(|definition| {
        let is_optional = |variable: &pb::VariableDef| variable.name == name && variable.default_value.is_none();
        !definition.required && definition.var_def.as_ref().is_some_and(is_optional)
    })
}

/// Completes the record of a new NodeRun. The record says that the NodeRun is an activation, or else which operation it
/// executes and which step has led to it.
pub(super) fn record_arrival(run: &Run, thread: i32, record: &mut NodeRecord) {
    let Some(branch) = run.spec.is_resumable.then(|| branch(run, thread)).flatten() else { return };
    let node_name = record.node_run.as_ref().map_or("", |node_run| &node_run.node_name);
    if node_name == ACTIVATION_NODE {
        record.activation = Some(Box::default());
        return;
    }
    let (number, follows_shortcuts) = (branch.step.as_ref().map_or(0, |step| step.operation), branch.follows_shortcuts);
    // A step with the number 0 starts no operation, unless shortcuts have led here and no worker has numbered it.
    if number != 0 || follows_shortcuts {
        record.operation = Some(Box::new(OperationRecord { number, follows_shortcuts, ..Default::default() }));
    }
    // The node that waits for a child run shares the call path of the node that started the child, but not its
    // arguments.
    record.step = branch.step.as_ref().filter(|step| !step.node_name.is_empty()).map(|step| {
        let arguments = if step.node_name == node_name { step.arguments.clone() } else { Vec::new() };
        Box::new(BranchStep { arguments, node_name: node_name.to_owned(), ..step.clone() })
    });
}

/// Executes one step of a thread that is idle or at an activation, and returns whether anything has changed. Returns
/// `None` for all other threads.
pub(super) fn step(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> Option<bool> {
    let branch = run.spec.is_resumable.then(|| branch(run, node_ref.thread)).flatten()?;
    if replay::holds(run, node_ref) || branch.is_idle || is_parked(run, node_ref) {
        return Some(false);
    }
    let is_activation = run.nodes.get(&node_ref)?.activation.is_some();
    is_activation.then(|| commit::progress(run, node_ref, context))
}

/// Returns whether the code of a branch has ended at a NodeRun: the node is an EXIT, or continues the run as new. No
/// state is stored for the end of the workflow function, so no activation may follow that end.
fn is_last(run: &Run, node_ref: NodeRunRef) -> bool {
    matches!(node_type(run, node_ref), Some(NodeType::Exit(_))) || has_mark(run, node_ref, extensions::RENEWING)
}

/// Returns whether the workflow function has ended. After a rescue, thread 0 is idle at the node at which it had
/// failed.
fn is_ending(run: &Run) -> bool {
    run.current_node_ref(0).is_some_and(|main| is_last(run, main)) && branch(run, 0).is_some_and(|it| !it.is_idle)
}

/// Returns whether a branch is *parked* at a NodeRun. Such a NodeRun has no operation, and only shows people where the
/// branch waits for other branches.
pub(crate) fn is_parked(run: &Run, node_ref: NodeRunRef) -> bool {
    matches!(node_type(run, node_ref), Some(NodeType::WaitForCondition(_)))
}

/// Begins an activation if one is due and none is running. Returns whether the run has changed.
///
/// Several things come first: a replay, the failure that an earlier activation has reported (03/E-1102), and whatever
/// the server can do without a worker. The activation then takes the spare thread if that exists, or else the thread of
/// the oldest outcome or thread 0 if one of them is free, or else a new spare thread.
pub(super) fn schedule(run: &mut Run, context: &mut Context<'_>) -> bool {
    if let Some(has_changed) = replay::advance(run, context) {
        return has_changed;
    }
    let Some(activations) = run.history.activations.as_deref() else { return false };
    if run.thread(0).is_none_or(|main| main.status() != LhStatus::Running) {
        return false;
    }
    if activations.failure.is_some() {
        return commit::fail_run(run, context);
    }
    if activations.current.is_some() || is_ending(run) {
        return false;
    }
    resumable_migration::drop_if_superseded(run, context);
    if !resumable_migration::is_due(run) && (retries::retry_void(run, context) || shortcuts::repeat(run, context))
        || resumable_migration::move_if_not_begun(run, context)
        || joins::take_results(run, context)
    {
        return true;
    }
    let Some(activations) = run.history.activations.as_deref() else { return false };
    let is_free = |thread: i32| {
        let running = run.thread(thread).filter(|thread| thread.status() == LhStatus::Running);
        running.is_some_and(|it| {
            branch(run, thread).is_some_and(|it| it.is_idle) || is_parked(run, NodeRunRef::current(it))
        })
    };
    // While joins are open, the inbox has only results that they collect, and those need no activation.
    let has_news = !activations.inbox.is_empty() && activations.joins.is_none();
    // After shortcuts, a worker learns where thread 0 is only from its next outcome, so the activation waits for it.
    let is_due = (activations.is_due || has_news) && (is_free(0) || !control::is_in_shortcut(run));
    let spare = activations.threads.get(&SPARE_BRANCH).copied();
    if !is_due && !resumable_migration::is_due(run) {
        steps::end(run, SPARE_BRANCH, context);
        return spare.is_some();
    }
    let is_blocked = order::is_waiting(run, context.now_ms) || correlation::awaits_check(run, context.machine_version);
    if is_blocked && !resumable_migration::is_due(run) {
        return false;
    }
    let waiting = activations.inbox.first().and_then(|pending| Some(pending.outcome.as_ref()?.thread_run_number));
    let free = spare.or_else(|| waiting.into_iter().chain([0]).find(|thread| is_free(*thread)));
    let thread = free.unwrap_or_else(|| steps::thread_of(run, SPARE_BRANCH, context));
    begin_activation(run, thread, context);
    activations_mut(run).retries_first = None;
    true
}

/// Moves a thread to the node `@activation`, which schedules the task of the activation.
pub(crate) fn begin_activation(run: &mut Run, thread: i32, context: &mut Context<'_>) {
    steps::leave(run, thread, context);
    if let Some(branch) = branch_mut(run, thread) {
        (branch.is_idle, branch.step) = (false, None);
    }
    let next = run.current_node_ref(thread).map(|at| NodeRunRef::new(thread, at.position + 1));
    activations_mut(run).current = next.map(position_of);
    activations_mut(run).joins = None;
    advance::activate(run, thread, ACTIVATION_NODE, context);
}

/// Returns whether the end of an operation changes nothing but its own thread, the inbox and its join. That is the case
/// while an activation is already under way, or while the operation belongs to a join.
pub(super) fn only_fills_inbox(run: &Run, node_ref: NodeRunRef) -> bool {
    let activation = run.history.activations.as_deref().and_then(|activations| activations.current).map(node_ref_of);
    let is_running = |thread: &pb::ThreadRun| thread.status() == LhStatus::Running;
    activation.map_or_else(|| joins::of_node(run, node_ref).is_some(), |activation| activation != node_ref)
        && run.history.renewal.is_none()
        && run.thread(0).is_some_and(is_running)
        && run.thread(node_ref.thread).is_some_and(|it| is_running(it) && NodeRunRef::current(it) == node_ref)
        && is_awaited(run, node_ref)
}

/// Returns whether a task gets no further attempt, because its NodeRun has ended or it is an activation that has timed
/// out too often.
pub fn gives_up(run: &Run, at: TaskRunRef) -> bool {
    let Some(record) = run.nodes.get(&at.node_run).filter(|_| run.spec.is_resumable && at.reminder.is_none()) else {
        return false;
    };
    let is_left = record.node_run.as_ref().is_some_and(|node_run| is_terminal(node_run.status()));
    is_left || record.activation.is_some() && has_timed_out(record)
}

/// Returns whether an activation has had `TIMEOUTS_MAX` timeouts, not counting the `excused_losses`, the lost attempts
/// that are not charged to the task.
fn has_timed_out(activation: &NodeRecord) -> bool {
    let attempts = activation.task_run.iter().flat_map(|task_run| &task_run.attempts);
    let excused = activation.task_state.as_ref().map_or(0, |state| state.excused_losses as usize);
    attempts.filter(|attempt| attempt.status() == TaskStatus::TaskTimeout).count() >= TIMEOUTS_MAX + excused
}
