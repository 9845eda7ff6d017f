//! Lets an operator rescue a run that has reacted to its failure, with steps or an exception of its own (03/E-2402).
//!
//! ```text
//! try:
//!     await charge(order)      # fails during an outage
//! except Exception:
//!     await alert(order)       # gives up the savepoint, so an ordinary rescue is refused
//!     raise
//! ```
//!
//! Only a person can tell whether `charge` may be retried after such a reaction, so this rescue must be *forced*. The
//! savepoints that a run has given up stay for a while as `passed_savepoints`. [`reopen`] merges those since the
//! failure into one savepoint, so that an ordinary rescue can follow. That rescue sets the steps since the failure
//! aside as `kept_steps`, so that their results can be used again. A *reopened* run is the copy that [`reopen`]
//! returns.

pub(crate) mod kept_steps;
pub(crate) mod passed_savepoints;
pub(crate) mod reopened_tree;

use std::collections::BTreeMap;

use super::{cancelled_children, resumable_rescue};
use crate::{
    admin::{ActivationFailure, operation_outcome::Kind},
    extensions::title_of,
    internal::{Activations, PendingOutcome, Savepoint},
    pb::{LhStatus, TaskStatus},
    run::{
        NodeRunRef, Run, TaskRunRef,
        activation::{activations_mut, retries},
        history,
    },
};

/// Returns all savepoints of a run, the oldest first.
pub(crate) fn savepoints(activations: &Activations) -> impl Iterator<Item = &Savepoint> {
    activations.passed_savepoints.iter().chain(&activations.savepoint)
}

/// Returns the operation whose technical error the workflow has caught and turned into the business exception that has
/// ended the run (03/E-2404). If the operation is a child run, the child's workflow may have turned the error into the
/// exception instead.
pub fn wrapped_error(run: &Run) -> Option<u64> {
    let origin = run.threads.get(&0)?.origin.as_deref()?;
    let failed = NodeRunRef::new(origin.thread_run_number.unwrap_or(0), origin.position);
    let mut delivered = savepoints(run.history.activations.as_deref()?).flat_map(|savepoint| &savepoint.outcomes);
    let pending = delivered.find(|pending| {
        let outcome = pending.outcome.as_ref().filter(|outcome| outcome.kind() == Kind::Failed);
        outcome.is_some_and(|outcome| NodeRunRef::new(outcome.thread_run_number, outcome.position) == failed)
    })?;
    let child = retries::awaited_child(pending).and_then(|id| history::child_result(run, &id));
    let is_wrapped_below = child.and_then(|child| child.original.as_ref()).is_some_and(|failure| failure.wraps_error);
    (is_wrapped_below || retries::is_error(pending)).then_some(pending.outcome.as_ref()?.operation)
}

/// Returns a copy of a failed run that has the savepoint of its failure again, so that an ordinary rescue can continue
/// it. Returns `None` if the run needs no force, or if force does not help because that savepoint is gone.
pub fn reopen(run: &Run) -> Option<Run> {
    let activations = run.history.activations.as_deref().filter(|_| !run.is_cancelled())?;
    let mut failure = match run.wf_run.status() {
        LhStatus::Error if resumable_rescue::check(run).is_err() => activations.failure.clone()?,
        LhStatus::Exception => ActivationFailure { operations: vec![wrapped_error(run)?], ..Default::default() },
        _ => return None,
    };
    let has_cause = |savepoint: &Savepoint| {
        let mut delivered = savepoint.outcomes.iter().filter_map(|pending| pending.outcome.as_ref());
        delivered.any(|outcome| failure.operations.contains(&outcome.operation))
    };
    let first = savepoints(activations).position(has_cause)?;
    let savepoint = savepoints(activations).skip(first).cloned().reduce(join)?;
    // The restored workflow has not begun the operations that followed the savepoint, so they cannot be retried.
    let is_later = |operation: &u64| savepoint.later_steps.iter().any(|step| step.operation == *operation);
    failure.operations.retain(|operation| !is_later(operation));
    failure.further_operations.retain(|operation| !is_later(operation));
    let alike = failed_alike(activations, &savepoint, &failure.operations);
    failure.further_operations.extend(alike.into_iter().filter(|operation| !is_later(operation)));
    let mut reopened = cancelled_children::as_failed(run);
    let activations = activations_mut(&mut reopened);
    activations.passed_savepoints.truncate(first);
    activations.savepoint = Some(savepoint);
    activations.failure = Some(failure);
    resumable_rescue::check(&reopened).is_ok().then_some(reopened)
}

/// Merges two consecutive savepoints. The result has the state of the earlier savepoint, and all that both have
/// recorded.
fn join(mut earlier: Savepoint, later: Savepoint) -> Savepoint {
    earlier.outcomes.extend(later.outcomes);
    earlier.variables.extend(later.variables);
    earlier.cancelled.extend(later.cancelled);
    earlier.cancelled_children.extend(later.cancelled_children);
    earlier.later_steps.extend(later.later_steps);
    earlier
}

/// Returns the other operations that the rescue should retry: they have failed at the same node as one of the `causes`,
/// and their branches have so far reacted in the same way. Without a retry, each of them would end the run once more
/// for the same outage.
fn failed_alike(activations: &Activations, savepoint: &Savepoint, causes: &[u64]) -> Vec<u64> {
    let mut reactions: BTreeMap<u64, Vec<&str>> = BTreeMap::new();
    for step in &savepoint.later_steps {
        reactions.entry(step.branch).or_default().push(&step.node_name);
    }
    let reaction = |branch: u64| reactions.get(&branch).map_or(&[][..], Vec::as_slice);
    let all = savepoint.outcomes.iter().chain(&activations.inbox).chain(&activations.postponed);
    let errors = all.filter(|pending| retries::is_retriable_error(pending));
    let (fatal, others): (Vec<_>, Vec<_>) = errors
        .filter_map(|pending: &PendingOutcome| pending.outcome.as_ref())
        .partition(|outcome| causes.contains(&outcome.operation));
    let alike = others.into_iter().filter(|other| {
        let mut at_same_node = fatal.iter().filter(|cause| cause.node_name == other.node_name);
        at_same_node.any(|cause| reaction(cause.branch).starts_with(reaction(other.branch)))
    });
    alike.map(|outcome| outcome.operation).collect()
}

/// Returns the nodes of the work that a reopened run has begun since its failure.
pub fn later_work(run: &Run) -> impl Iterator<Item = &String> {
    let savepoint = run.history.activations.iter().filter_map(|activations| activations.savepoint.as_ref());
    let names = savepoint.flat_map(|savepoint| &savepoint.later_steps).map(|step| &step.node_name);
    names.filter(|name| kept_steps::is_work(run, name))
}

/// Returns why a reopened run cannot be rescued yet: a worker still executes a task that began after the failure. That
/// task has no result to keep, and it must not be started a second time.
pub fn refusal(run: &Run) -> Option<String> {
    let is_running = |node_ref: &NodeRunRef| {
        run.task(TaskRunRef::node(*node_ref)).is_some_and(|task_run| task_run.status() == TaskStatus::TaskRunning)
    };
    let savepoint = run.history.activations.as_deref()?.savepoint.as_ref()?;
    let running = kept_steps::open_nodes(run, savepoint).into_iter().find(is_running)?;
    let step = title_of(&run.node_run(running)?.node_name);
    Some(format!("A worker still executes {step}, which began after the failure. Rescue the run when that has ended."))
}
