//! Keeps savepoints for a while after they were given up, so that a forced rescue can return to one (03/E-2401).
//!
//! A savepoint is the state of a workflow just before it received a failure. It is *given up* when the workflow begins
//! another operation, such as an alert in an `except` block, and an ordinary rescue is refused from then on. An
//! operator can still accept the risk and *force* the rescue.
//!
//! A savepoint that was given up is called *passed*. It goes on recording outcomes and steps until the next savepoint
//! begins. Together, the passed savepoints thus have everything that has happened since the oldest of them. Most
//! failures are caught and never rescued, so a passed savepoint is dropped after a limited number of steps.

use prost::Message;

use super::kept_steps;
use crate::{
    admin::BranchStep,
    internal::{Activations, Savepoint},
    run::Run,
};

/// Number of later steps after which a passed savepoint is dropped, for each branch that the run had at the savepoint.
/// Handling a failure takes only a few steps, but the other branches continue meanwhile.
const STEPS_PER_BRANCH_MAX: usize = 24;

/// Number of later steps after which any passed savepoint is dropped. An operator could not review more steps.
const STEPS_MAX: usize = 500;

/// Maximum size of the passed savepoints, in bytes. They are written with each change of the run.
const BYTES_MAX: usize = 1 << 20;

/// Returns the greatest number among the operations that are open, or whose outcomes the workflow has not received.
/// Operations that begin later have greater numbers.
pub(crate) fn greatest_operation(run: &Run) -> u64 {
    let branches = run.threads.values().filter_map(|thread| thread.branch.as_ref());
    let open = branches.filter_map(|branch| branch.step.as_ref()).map(|step| step.operation);
    let waiting = run.history.activations.iter().flat_map(|all| all.inbox.iter().chain(&all.postponed));
    let ended = waiting.filter_map(|pending| pending.outcome.as_ref()).map(|outcome| outcome.operation);
    open.chain(ended).filter(|number| *number != kept_steps::NO_OPERATION).max().unwrap_or_default()
}

/// Returns the savepoint that records what happens now, whether or not it has been given up.
pub(crate) fn recording(activations: &mut Activations) -> Option<&mut Savepoint> {
    activations.savepoint.as_mut().or(activations.passed_savepoints.last_mut())
}

/// Keeps a savepoint that has just been given up, if a forced rescue could return to it. Otherwise, the earlier passed
/// savepoints are dropped too, because their record of what has happened since would have a gap.
pub(crate) fn add(activations: &mut Activations, savepoint: Savepoint) {
    // `branches` is 0 in savepoints from before machine version 18, which lack the records for a forced rescue. A
    // savepoint that precedes a cancellation serves only the rescue of the run's parent.
    let is_usable = savepoint.branches > 0 && !savepoint.precedes_cancellation;
    activations.passed_savepoints.push(savepoint);
    // The savepoint was pushed first, so that `clear` also drops the drafts of the user tasks that it lists.
    if !is_usable {
        clear(activations);
    }
}

/// Adds a step to the latest passed savepoint if the step has begun a new operation. Call this after the step has been
/// executed: its execution may turn the current savepoint into the latest passed savepoint, which must then get the
/// step.
pub(crate) fn record_step(activations: &mut Activations, step: &BranchStep) {
    let Some(latest) = activations.passed_savepoints.last_mut() else { return };
    // A step with a lower number starts no operation, or starts an earlier timer again.
    if step.operation > latest.greatest_operation {
        latest.later_steps.push(kept_steps::describe(step));
    }
}

/// Drops the savepoints that lie too far back.
pub(crate) fn trim(activations: &mut Activations) {
    while let Some(oldest) = activations.passed_savepoints.first() {
        let passed = &activations.passed_savepoints;
        let steps: usize = passed.iter().map(|savepoint| savepoint.later_steps.len()).sum();
        let bytes: usize = passed.iter().map(Message::encoded_len).sum();
        if steps <= STEPS_MAX.min(oldest.branches as usize * STEPS_PER_BRANCH_MAX) && bytes <= BYTES_MAX {
            return;
        }
        drop_oldest(activations);
    }
}

/// Drops all passed savepoints, because something has happened that a forced rescue could not undo.
pub(crate) fn clear(activations: &mut Activations) {
    while !activations.passed_savepoints.is_empty() {
        drop_oldest(activations);
    }
}

/// Drops the oldest passed savepoint, and the drafts of cancelled user tasks that were kept for a rescue to it.
fn drop_oldest(activations: &mut Activations) {
    let dropped = activations.passed_savepoints.remove(0);
    activations.cancelled_user_tasks.retain(|operation, _| !dropped.cancelled.contains(operation));
}
