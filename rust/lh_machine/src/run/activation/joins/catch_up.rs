//! Lets the stored state of a workflow catch up with the calls that the server has begun for it (03/E-2702).
//!
//! While a join is open, the server begins the next calls of an `each` by itself, and the state knows nothing of them.
//! The next activation therefore gets the inbox (the outcomes that wait for the workflow) only up to the last result
//! with a *successor*, which is the call that the server has begun after that result. With these results, none of the
//! user's code runs: `each` just makes the calls that it had announced, and they get the operation numbers that the
//! server has given them. Queued calls begin likewise, because each result makes room for one. The server then drops
//! the steps for these calls, since it has already taken them.
//!
//! A worker thus needs no special code for catching up, and may be of an earlier release.

use std::{collections::BTreeMap, ops::RangeInclusive};

use crate::{
    admin::{BranchStep, branch_step::Action},
    internal::Activations,
    run::{NodeRunRef, Run, history},
};

/// Returns the number of the outcomes in the inbox up to the last outcome with a successor. A `successor` of 0 means
/// that the server has begun no call.
pub fn outcomes(activations: &Activations) -> usize {
    let last = activations.inbox.iter().rposition(|pending| pending.outcome.iter().any(|it| it.successor != 0));
    last.map_or(0, |place| place + 1)
}

/// Returns whether a migration must wait until the state has caught up. If the run has failed or has just been rescued,
/// the migration comes first, because the new version may have the fix.
pub fn precedes_migration(run: &Run) -> bool {
    let Some(activations) = run.history.activations.as_deref() else { return false };
    activations.failure.is_none() && !activations.is_rescued && outcomes(activations) > 0
}

/// Removes the steps that the server has already taken from the result of an activation that has got `delivered`
/// outcomes.
///
/// # Errors
/// The workflow has not made a call that the server has begun, so another call could get its result.
pub fn drop_repeated_steps(run: &Run, delivered: usize, steps: &mut Vec<BranchStep>) -> Result<(), String> {
    let inbox = run.history.activations.iter().flat_map(|activations| &activations.inbox);
    let mut branches_by_operation = BTreeMap::new();
    for outcome in inbox.take(delivered).flat_map(|pending| &pending.outcome) {
        // A successor whose own result is among the delivered outcomes has ended, so the worker sends no step for it.
        branches_by_operation.remove(&outcome.operation);
        if outcome.successor != 0 {
            let branch = if outcome.successor_branch == 0 { outcome.branch } else { outcome.successor_branch };
            branches_by_operation.insert(outcome.successor, branch);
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

/// Returns the operation that the server began after the result of `operation` at a NodeRun. Returns 0 if there is none
/// among the first `arrivals` NodeRuns of the run.
pub fn successor_until(run: &Run, at: NodeRunRef, operation: u64, arrivals: u64) -> u64 {
    let mut later = run.nodes.range(NodeRunRef::new(at.thread, at.position + 1)..NodeRunRef::new(at.thread + 1, 0));
    let next = later.find(|(_, record)| record.activation.is_none());
    let begun = next.filter(|(next, record)| history::arrival(**next, record) <= arrivals);
    let step = begun.and_then(|(_, record)| record.step.as_deref());
    step.filter(|step| operation != 0 && step.predecessor == operation).map_or(0, |step| step.operation)
}

/// Returns the steps with which the server began queued calls among these `arrivals`, by the operation after whose
/// result each began. Such a step is the first of its thread, whereas a call of an `each` follows its predecessor.
pub fn queued_successors(run: &Run, arrivals: RangeInclusive<u64>) -> BTreeMap<u64, &BranchStep> {
    let first_nodes = run.nodes.iter().filter(|(at, _)| at.position == 1);
    let begun = first_nodes.filter(|(at, record)| arrivals.contains(&history::arrival(**at, record)));
    let steps = begun.filter_map(|(_, record)| record.step.as_deref());
    steps.filter(|step| step.predecessor != 0).map(|step| (step.predecessor, step)).collect()
}
