//! Lets the state of a workflow follow the calls that the server has begun for it (03/E-2702).
//!
//! The next activation gets the inbox up to the last result with a successor, and nothing else. So none of the user's
//! code runs: `each` makes the calls that were announced, and they get the numbers that the server has given them. The
//! server drops their steps. A worker therefore needs to know nothing of all this, and may be of an earlier release.

use std::collections::BTreeMap;

use crate::{
    admin::{BranchStep, branch_step::Action},
    internal::Activations,
    run::{NodeRunRef, Run, history},
};

/// Returns the number of the outcomes in the inbox up to the last one with a successor.
pub fn outcomes(activations: &Activations) -> usize {
    let last = activations.inbox.iter().rposition(|pending| pending.outcome.iter().any(|it| it.successor != 0));
    last.map_or(0, |place| place + 1)
}

/// Returns whether a migration must wait until the state has caught up. If that has failed, the fix comes first.
pub fn precedes_migration(run: &Run) -> bool {
    let Some(activations) = run.history.activations.as_deref() else { return false };
    activations.failure.is_none() && !activations.is_rescued && outcomes(activations) > 0
}

/// Drops the steps that the server has already taken from the result of an activation with `delivered` outcomes.
///
/// # Errors
/// The workflow has made other calls, which would get the results of those steps.
pub fn drop_repeated_steps(run: &Run, delivered: usize, steps: &mut Vec<BranchStep>) -> Result<(), String> {
    let inbox = run.history.activations.iter().flat_map(|activations| &activations.inbox);
    let mut branches_by_operation = BTreeMap::new();
    for outcome in inbox.take(delivered).flat_map(|pending| &pending.outcome) {
        branches_by_operation.remove(&outcome.operation);
        if outcome.successor != 0 {
            branches_by_operation.insert(outcome.successor, outcome.branch);
        }
    }
    steps.retain(|step| {
        let is_repeated =
            step.action() == Action::Enter && branches_by_operation.get(&step.operation) == Some(&step.branch);
        if is_repeated {
            branches_by_operation.remove(&step.operation);
        }
        !is_repeated
    });
    match branches_by_operation.first_key_value() {
        None => Ok(()),
        Some((operation, _)) => Err(format!("it lacks the operation {operation}, which the server has begun")),
    }
}

/// Returns the successor of the result of a NodeRun if it was among the first `arrivals` NodeRuns of the run; otherwise 0.
pub fn successor_until(run: &Run, at: NodeRunRef, operation: u64, arrivals: u64) -> u64 {
    let mut later = run.nodes.range(NodeRunRef::new(at.thread, at.position + 1)..NodeRunRef::new(at.thread + 1, 0));
    let next = later.find(|(_, record)| record.activation.is_none());
    let begun = next.filter(|(next, record)| history::arrival(**next, record) <= arrivals);
    let step = begun.and_then(|(_, record)| record.step.as_deref());
    step.filter(|step| operation != 0 && step.predecessor == operation).map_or(0, |step| step.operation)
}
