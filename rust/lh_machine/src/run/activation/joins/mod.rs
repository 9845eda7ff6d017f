//! Waits for a whole `gather`, and begins the next calls of an `each`, without activations (03/E-2700 to E-2703).
//!
//! A `gather` of 1,000 tasks could need 1,000 activations, although the workflow does nothing until it has the last
//! result. So the worker declares a *join*: a set of open operations whose results the workflow only collects.
//!
//! Such a result is *quiet*: it stays in the *inbox*, where outcomes wait for the workflow, and causes no activation.
//! The last result of a join, or any other outcome, ends all joins, and the workflow then gets the whole inbox in its
//! order. For the workflow, that is the same as if its worker had come late. The thread of a quiet result ends at once,
//! so that people see which branches are left.
//!
//! The join of an `each` also lists the calls that come next. After a result, the server begins the first of these
//! calls in the same branch, as the *successor* of that result. `catch_up` later brings the state of the workflow up to
//! date.
//!
//! A fan-out with more tasks than a run may have open keeps the others in a queue of its state. The worker lists the
//! first of these *queued calls*, and the server begins one as the successor of each result, in the call's own branch
//! (03/E-2704).

pub(crate) mod catch_up;

use std::collections::BTreeSet;

use prost::Message;

use super::{MAIN_BRANCH, activations_mut, arguments, branch, early, steps};
use crate::{
    admin::{BranchStep, Join, Joins, OperationOutcome, QueuedCall, operation_outcome::Kind},
    extensions::{ACTIVATION_NODE, END_NODE},
    internal::{Activations, OpenJoins},
    operations::migrate::whole,
    pb::{LhStatus, node::Node},
    run::{NodeRunRef, Run, advance},
    state::Context,
};

/// Maximum total size of the quiet outcomes of a run, in bytes. Each flush writes them again, and they should all fit
/// into one request.
const QUIET_BYTES_MAX: u64 = 256 << 10;

/// What a result in the inbox leads to.
enum Reaction {
    /// Its branch begins the next call, or ends while the join waits for other operations.
    Step(BranchStep),
    /// Its branch ends, and a queued call begins in another one.
    Replace { ended_branch: u64, step: BranchStep },
    /// The workflow must get the result now.
    Activate,
}

/// Checks that the next calls of the declared joins are tasks of the WfSpec.
///
/// # Errors The first call that is no such task, or that is queued without a branch and an operation of its own.
pub(super) fn check(run: &Run, declared: &Joins) -> Result<(), String> {
    for call in declared.joins.iter().flat_map(|join| &join.calls) {
        check_task(run, &call.node_name, &call.arguments)?;
    }
    for call in &declared.queued_calls {
        check_task(run, &call.node_name, &call.arguments)?;
        if call.branch <= MAIN_BRANCH || call.operation == 0 {
            return Err(format!("the queued call of {} has no branch or operation of its own", call.node_name));
        }
    }
    Ok(())
}

fn check_task(run: &Run, node_name: &str, given: &[u8]) -> Result<(), String> {
    let node = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, node_name);
    let chosen = node.and_then(|node| arguments::combine(node, given));
    if node_name == ACTIVATION_NODE || !matches!(chosen, Some(Node::Task(_))) {
        return Err(format!("the WfSpec has no such task as {node_name}"));
    }
    Ok(())
}

/// Opens the joins that an activation has declared, after its steps have been executed.
pub(super) fn open(run: &mut Run, declared: Option<Joins>) {
    let (Some(mut declared), Some(activations)) = (declared, run.history.activations.as_deref()) else { return };
    if activations.allows_shortcuts || catch_up::outcomes(activations) > 0 {
        return;
    }
    // If results already wait for all queued calls, an activation that gets the whole inbox begins more tasks.
    if (1..=activations.inbox.len()).contains(&declared.queued_calls.len()) {
        return;
    }
    // A join with an operation that gets no outcome would wait for ever.
    let steps = activations.threads.values().filter_map(|thread| branch(run, *thread)?.step.as_ref());
    let ended = activations.inbox.iter().flat_map(|pending| &pending.outcome).map(|outcome| outcome.operation);
    let queued = declared.queued_calls.iter().map(|call| call.operation);
    let mut expected: BTreeSet<u64> = steps.map(|step| step.operation).chain(ended).chain(queued).collect();
    // The number 0 stands for a step without an operation.
    expected.remove(&0);
    declared.joins.retain(|join| join.operations.iter().all(|operation| expected.remove(operation)));
    activations_mut(run).joins = Some(OpenJoins { remaining: Some(declared), ..Default::default() });
}

/// Returns whether the run has joins. After [`take_results`], all outcomes in its inbox are then quiet.
pub(in crate::run) fn are_open(run: &Run) -> bool {
    run.history.activations.as_deref().is_some_and(|activations| activations.joins.is_some())
}

/// Returns the join that has the operation of a NodeRun.
pub(in crate::run) fn of_node(run: &Run, node_ref: NodeRunRef) -> Option<&Join> {
    let remaining = run.history.activations.as_deref()?.joins.as_ref()?.remaining.as_ref()?;
    let operation = run.nodes.get(&node_ref)?.operation.as_deref()?.number;
    remaining.joins.iter().find(|join| join.operations.contains(&operation))
}

/// Returns the queued call that begins after the next result of a join.
pub(super) fn next_queued_call(run: &Run) -> Option<&QueuedCall> {
    run.history.activations.as_deref()?.joins.as_ref()?.remaining.as_ref()?.queued_calls.last()
}

/// Returns how many outcomes at the head of the inbox must keep their positions, because the server has already acted
/// on them.
pub(super) fn fixed_outcomes(activations: &Activations) -> usize {
    activations.joins.as_ref().map_or_else(|| catch_up::outcomes(activations), |joins| joins.quiet_outcomes as usize)
}

/// Returns whether the server may begin the calls of a join by itself. It may not while the run has savepoints or other
/// records for a rescue, because these records have only the steps that workers have chosen. A run with few branches
/// uses early activations instead.
pub(super) fn may_begin_calls(run: &Run) -> bool {
    let Some(activations) = run.history.activations.as_deref() else { return false };
    activations.threads.len() > early::BRANCHES_MAX
        && activations.savepoint.is_none()
        && activations.passed_savepoints.is_empty()
        && activations.kept_steps.is_empty()
        && activations.postponed.is_empty()
        && activations.written.is_empty()
        && run.history.cancellation.is_none()
}

/// Gives the new outcomes in the inbox to their joins, or ends all joins. Returns whether a thread has moved.
pub(in crate::run) fn take_results(run: &mut Run, context: &mut Context<'_>) -> bool {
    let is_migrating = whole::pending(run).is_some();
    let activations = activations_mut(run);
    let Some(joins) = &activations.joins else { return false };
    let mut new = activations.inbox.iter().skip(joins.quiet_outcomes as usize).flat_map(|pending| &pending.outcome);
    if activations.is_due || is_migrating || new.any(|outcome| outcome.kind() != Kind::Finished) {
        activations.joins = None;
    }
    let mut has_moved = false;
    while let Some(reaction) = take_next(run) {
        match reaction {
            Reaction::Step(step) => has_moved |= take_step(run, step, context),
            Reaction::Replace { ended_branch, step } => {
                take_step(run, end_step(ended_branch), context);
                steps::thread_of(run, step.branch, context);
                has_moved |= take_step(run, step, context);
            }
            Reaction::Activate => activations_mut(run).joins = None,
        }
    }
    has_moved
}

/// Gives the first outcome that the joins have not seen to its join, and returns what must happen next. Returns `None`
/// if there is no such outcome, or no join.
fn take_next(run: &mut Run) -> Option<Reaction> {
    let activations = run.history.activations.as_deref()?;
    let place = activations.joins.as_ref()?.quiet_outcomes as usize;
    let outcome = activations.inbox.get(place)?.outcome.as_ref()?;
    let thread = activations.threads.get(&outcome.branch).copied();
    if thread.is_some_and(|thread| !is_free_branch(run, thread)) {
        return Some(Reaction::Activate);
    }
    let may_begin = thread.is_some() && may_begin_calls(run);

    let Activations { joins: Some(joins), inbox, .. } = activations_mut(run) else { return None };
    let outcome = inbox.get_mut(place)?.outcome.as_mut()?;
    joins.quiet_outcomes += 1;
    joins.quiet_bytes += outcome.encoded_len() as u64;
    if outcome.kind() != Kind::Finished || joins.quiet_bytes > QUIET_BYTES_MAX {
        return Some(Reaction::Activate);
    }
    Some(react(joins.remaining.as_mut()?, outcome, may_begin))
}

/// Returns whether a thread other than that of the workflow function waits for its next step.
fn is_free_branch(run: &Run, thread: i32) -> bool {
    let is_running = run.thread(thread).is_some_and(|thread| thread.status() == LhStatus::Running);
    thread != 0 && is_running && branch(run, thread).is_some_and(|branch| branch.is_idle)
}

/// Removes the operation of a result from its join, and puts its successor there.
fn react(remaining: &mut Joins, result: &mut OperationOutcome, may_begin: bool) -> Reaction {
    let Some(join) = remaining.joins.iter_mut().find(|join| join.operations.contains(&result.operation)) else {
        return Reaction::Activate;
    };
    join.operations.retain(|operation| *operation != result.operation);
    // None of the user's code runs before the last result, so an earlier result can cancel nothing and causes no lag.
    if !join.operations.is_empty() {
        result.happened_ms = None;
    }
    // The user's code may continue after the last result, so that result must not have a successor.
    if !join.operations.is_empty()
        && let Some(call) = remaining.queued_calls.pop()
    {
        return if may_begin { replace(result, call) } else { Reaction::Activate };
    }
    // `calls` is in reverse order. `has_more_calls` says that the `each` has calls that the worker has not listed.
    let Some(call) = join.calls.pop() else {
        if join.has_more_calls || join.operations.is_empty() {
            return Reaction::Activate;
        }
        return Reaction::Step(end_step(result.branch));
    };
    // After a masked result, only a worker may begin the next call: it masks the result's text in later arguments.
    if !may_begin || result.is_masked {
        return Reaction::Activate;
    }
    remaining.latest_operation = remaining.latest_operation.saturating_add(1);
    result.successor = remaining.latest_operation;
    join.operations.push(result.successor);
    Reaction::Step(BranchStep {
        branch: result.branch,
        operation: result.successor,
        predecessor: result.operation,
        node_name: call.node_name,
        arguments: call.arguments,
        ..Default::default()
    })
}

/// Makes a queued call the successor of a result. Its arguments were fixed when it was queued.
fn replace(result: &mut OperationOutcome, call: QueuedCall) -> Reaction {
    result.successor = call.operation;
    result.successor_branch = call.branch;
    let step = BranchStep {
        branch: call.branch,
        operation: call.operation,
        predecessor: result.operation,
        node_name: call.node_name,
        arguments: call.arguments,
        is_cleanup: call.is_cleanup,
        ..Default::default()
    };
    Reaction::Replace { ended_branch: result.branch, step }
}

fn end_step(branch: u64) -> BranchStep {
    BranchStep { branch, node_name: END_NODE.to_owned(), ..Default::default() }
}

/// Moves a branch to the node of a step and advances its thread once. That ends the thread at `@end`, or fails a task
/// whose inputs are invalid. Returns false if the branch no longer has a thread.
fn take_step(run: &mut Run, step: BranchStep, context: &mut Context<'_>) -> bool {
    let Some(thread) = activations_mut(run).threads.get(&step.branch).copied() else { return false };
    steps::enter(run, step, false, context);
    if let Some(index) = run.thread_index(thread) {
        advance::step(run, index, context);
    }
    true
}
