//! Rescues a run by returning to the state before the activation that received its failure (03/E-1112).
//!
//! The *savepoint* has that state and everything that was delivered since. It is given up when an operation begins,
//! because the workflow would start that again.

use super::{MAIN_BRANCH, activations_mut, arguments, branch_mut, outcomes, steps};
use crate::{
    admin::{ActivationVariable, BranchStep, OperationOutcome, operation_outcome::Kind},
    internal::{Activations, PendingOutcome, Savepoint},
    pb::{LhStatus, node::Node},
    run::{
        NodeRunRef, Run, edge, finish,
        history::VariableWriter,
        scope::{ComputedValue, RunScope},
    },
    spec::variables_of,
    state::Context,
    value,
};

/// Maximum number of nodes that a refusal names.
const LATER_NODES_MAX: usize = 5;

/// Maximum number of outcomes in a savepoint. A handler may receive events for years after a failure was caught.
const OUTCOMES_MAX: usize = 2_048;

fn is_failure(pending: &PendingOutcome) -> bool {
    pending.outcome.as_ref().is_some_and(|outcome| outcome.kind() == Kind::Failed)
}

/// Returns the savepoint, which is the current state if there was none.
fn savepoint_now(activations: &mut Activations) -> &mut Savepoint {
    let state = &activations.state;
    activations.savepoint.get_or_insert_with(|| Savepoint { state: state.clone(), ..Default::default() })
}

/// Removes the outcomes that an activation has committed from the inbox, before its state is stored.
pub(super) fn consume(run: &mut Run, outcomes: usize, variables: Vec<ActivationVariable>) {
    let activations = activations_mut(run);
    let delivered: Vec<PendingOutcome> = activations.inbox.drain(..outcomes.min(activations.inbox.len())).collect();
    if delivered.iter().any(is_failure) {
        savepoint_now(activations);
        activations.later_nodes.clear();
    }
    let Some(savepoint) = &mut activations.savepoint else { return };
    savepoint.outcomes.extend(delivered);
    savepoint.variables.extend(variables);
    if savepoint.outcomes.len() > OUTCOMES_MAX {
        activations.savepoint = None;
    }
}

/// Keeps the variables that a failing activation has got, because it overwrites them.
pub(super) fn keep_variables(run: &mut Run, variables: Vec<ActivationVariable>) {
    let activations = activations_mut(run);
    for variable in &variables {
        activations.written.remove(&variable.name);
    }
    savepoint_now(activations).variables.extend(variables);
}

/// Gives the savepoint up, because a node has done something that cannot be undone.
pub(super) fn record_effect(run: &mut Run, node_name: &str) {
    let Activations { savepoint, later_nodes, .. } = activations_mut(run);
    let follows_failure = savepoint.take().is_some() || !later_nodes.is_empty();
    if follows_failure && later_nodes.len() < LATER_NODES_MAX && !later_nodes.iter().any(|name| name == node_name) {
        later_nodes.push(node_name.to_owned());
    }
}

/// Records an operation that was cancelled without an outcome, which a rescue starts again.
pub(super) fn record_cancelled(run: &mut Run, cancelled: PendingOutcome) {
    let activations = activations_mut(run);
    if activations.failure.is_some() {
        activations.inbox.push(cancelled);
    } else if let Some(savepoint) = &mut activations.savepoint {
        savepoint.outcomes.push(cancelled);
    }
}

/// Returns whether the run has failed in a way that [`rescue`] reverts.
pub fn applies(run: &Run) -> bool {
    run.wf_run.status() == LhStatus::Error && run.history.activations.as_ref().is_some_and(|it| it.failure.is_some())
}

/// Returns the outcomes that a rescue would deliver again or retry.
fn undone(activations: &Activations) -> impl Iterator<Item = &PendingOutcome> {
    activations.savepoint.iter().flat_map(|savepoint| &savepoint.outcomes).chain(&activations.inbox)
}

/// Returns the failure of an operation that has caused that of the run, unless a rescue cannot undo its delivery.
fn cause(activations: &Activations, operation: u64) -> Option<&OperationOutcome> {
    let failures = undone(activations).filter(|pending| is_failure(pending));
    failures.filter_map(|pending| pending.outcome.as_ref()).find(|outcome| outcome.operation == operation)
}

fn causes(activations: &Activations) -> impl Iterator<Item = Option<&OperationOutcome>> {
    let operations = activations.failure.iter().flat_map(|failure| &failure.operations);
    operations.map(|operation| cause(activations, *operation))
}

/// Returns whether a rescue of the run retries this NodeRun.
pub fn retries(run: &Run, node_ref: NodeRunRef) -> bool {
    let mut causes = run.history.activations.as_deref().filter(|_| applies(run)).into_iter().flat_map(causes).flatten();
    causes.any(|outcome| NodeRunRef::new(outcome.thread_run_number, outcome.position) == node_ref)
}

/// Checks that a rescue would be exact.
///
/// # Errors
/// Why it would not.
pub fn check(run: &Run) -> Result<(), String> {
    let Some(activations) = run.history.activations.as_deref() else { return Ok(()) };
    if causes(activations).all(|outcome| outcome.is_some()) {
        return Ok(());
    }
    let later = activations.later_nodes.join(", ");
    let steps = if later.is_empty() { String::new() } else { format!(" ({later})") };
    Err(format!(
        "The workflow has executed further steps since the failure{steps}, which a rescue cannot undo. Start a rerun \
         from the failed step instead."
    ))
}

/// Returns to the savepoint, and retries or skips the failed operations. Thread 0 must have been revived.
pub fn rescue(run: &mut Run, skips: bool, context: &mut Context<'_>) {
    let activations = activations_mut(run);
    let failure = activations.failure.take().unwrap_or_default();
    let is_from_worker = !failure.arguments.is_empty();
    let mut undone = Vec::new();
    if let Some(savepoint) = activations.savepoint.take().filter(|_| is_from_worker) {
        (activations.state, undone) = (savepoint.state, savepoint.outcomes);
        restore_variables(run, savepoint.variables, context);
    }
    let activations = activations_mut(run);
    undone.append(&mut activations.inbox);
    if is_from_worker {
        (activations.is_rescued, activations.allows_shortcuts, activations.needs_cleanup) = (true, false, true);
    }
    outcomes::set_idle(run, 0);
    let mut retries = Vec::new();
    for PendingOutcome { outcome, retry } in undone {
        let Some(mut outcome) = outcome else { continue };
        let is_cause = outcome.kind() == Kind::Failed && failure.operations.contains(&outcome.operation);
        match retry {
            _ if is_cause && skips => {
                outcome.set_kind(Kind::Skipped);
                skip(run, outcome, context);
            }
            Some(step) if is_cause || outcome.kind() == Kind::Cancelled => retries.push((outcome, step)),
            retry => activations_mut(run).inbox.push(PendingOutcome { outcome: Some(outcome), retry }),
        }
    }
    retries.into_iter().for_each(|(outcome, step)| retry(run, outcome, step, context));
    // The workflow function says where it waits.
    activations_mut(run).is_due |= super::branch(run, 0).is_some_and(|main| main.is_idle);
}

/// Restores the variables that the undone activations had got, unless a client has corrected them since.
fn restore_variables(run: &mut Run, variables: Vec<ActivationVariable>, context: &mut Context<'_>) {
    for ActivationVariable { name, value, is_masked, is_corrected } in variables.into_iter().rev() {
        if !activations_mut(run).written.contains_key(&name) {
            activations_mut(run).written.insert(name.clone(), is_corrected);
            let value = ComputedValue { value: value.unwrap_or_default(), is_masked };
            edge::write(run, VariableWriter::Other, (0, 0, name), value, context);
        }
    }
}

fn skip(run: &mut Run, outcome: OperationOutcome, context: &mut Context<'_>) {
    let node_ref = NodeRunRef::new(outcome.thread_run_number, outcome.position);
    if outcomes::may_continue(run, node_ref) {
        finish::store_output(run, 0, &outcome.node_name, None, context);
        if let Some(main) = branch_mut(run, 0) {
            (main.is_idle, main.step) =
                (false, Some(BranchStep { operation: outcome.operation, ..Default::default() }));
        }
        if edge::take_shortcut(run, node_ref, context) {
            return;
        }
        outcomes::set_idle(run, 0);
    }
    activations_mut(run).inbox.push(PendingOutcome { outcome: Some(outcome), retry: None });
}

fn retry(run: &mut Run, mut outcome: OperationOutcome, mut step: BranchStep, context: &mut Context<'_>) {
    if correct_inputs(run, &mut step, context).is_none() {
        outcome.set_kind(Kind::Outdated);
        return activations_mut(run).inbox.push(PendingOutcome { outcome: Some(outcome), retry: None });
    }
    let is_main = step.branch == MAIN_BRANCH;
    steps::apply(run, step, context);
    if let Some(main) = branch_mut(run, 0).filter(|_| is_main) {
        main.follows_shortcuts = outcome.follows_shortcuts;
    }
}

/// Evaluates the inputs of a task again that read a corrected variable. Returns `None` if only a worker can do that.
fn correct_inputs(run: &Run, step: &mut BranchStep, context: &Context<'_>) -> Option<()> {
    let declared = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &step.node_name)?;
    let (Some(Node::Task(node)), Some(Node::Task(mut chosen))) =
        (&declared.node, arguments::combine(declared, &step.arguments))
    else {
        return Some(());
    };
    let written = &run.history.activations.as_deref()?.written;
    let scope = RunScope::of(run, 0, context);
    for (assignment, input) in node.variables.iter().zip(&mut chosen.variables) {
        if variables_of(assignment).iter().any(|name| written.get(name) == Some(&true)) {
            let computed = scope.track(|| value::resolve::resolve(assignment, &scope)).ok()?;
            *input = arguments::literal(computed.value, computed.is_masked);
        }
    }
    step.arguments = arguments::encode(Node::Task(chosen));
    Some(())
}
