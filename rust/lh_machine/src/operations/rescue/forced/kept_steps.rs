//! Keeps the results of the steps that a forced rescue has undone, so that no work is done twice (03/E-2403).
//!
//! After a forced rescue, the workflow has forgotten the steps that it took after its failure. It never reaches some of
//! them again, such as an alert in an `except` block. But other branches make the same calls once more, and so does a
//! `finally` block. If such a call has the same call site and arguments as a *kept step*, which is one of those
//! forgotten steps, it gets the earlier outcome instead of being executed. If the earlier task had no result, the new
//! task gets its idempotency key.
//!
//! A *step* moves a branch to a node. The *inbox* has the outcomes that the workflow has not received yet, and the
//! *retry* of an outcome is the step that starts its operation again.
//!
//! `set_aside` creates the kept steps during the rescue. `apply` is then asked about the steps of later activations,
//! and uses each kept step once.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use crate::{
    admin::{BranchStep, OperationOutcome, operation_outcome::Kind},
    internal::{Activations, KeptStep, LaterStep, PendingOutcome, Savepoint},
    node::{self, NodeProgress},
    operations::rescue::{resumable_rescue, task_rescue},
    pb::{self, node::Node, node_run::NodeType, variable_assignment::Source},
    run::{
        NodeRunRef, Run,
        activation::{MAIN_BRANCH, activations_mut, branch, node_type, outcomes, retries, steps},
        failure, finish,
    },
    state::Context,
};

/// The operation number for an event whose `receive` was undone. No operation waits for this number, so the worker
/// keeps the event for the next `receive`.
pub(super) const NO_OPERATION: u64 = u64::MAX;

/// Returns what identifies the call of a step: its call site and a digest of its arguments. The options of a task, such
/// as its timeout, are left out.
pub(super) fn describe(step: &BranchStep) -> LaterStep {
    let arguments_digest = match pb::Node::decode(step.arguments.as_slice()).ok().and_then(|node| node.node) {
        Some(Node::Task(task)) => task_rescue::digest("", task.variables.iter().map(literal_in)),
        _ => xxhash_rust::xxh3::xxh3_128(&step.arguments).to_be_bytes().to_vec(),
    };
    LaterStep {
        branch: step.branch,
        operation: step.operation,
        node_name: step.node_name.clone(),
        call_path: step.call_path.clone(),
        arguments_digest,
    }
}

/// Returns the literal value of an argument, also if a call such as `masked` encloses it.
fn literal_in(argument: &pb::VariableAssignment) -> Option<&pb::VariableValue> {
    match argument.source.as_ref()? {
        Source::LiteralValue(value) => Some(value),
        Source::FormatString(call) => literal_in(call.args.first()?),
        _ => None,
    }
}

fn declared<'a>(run: &'a Run, node_name: &str) -> Option<&'a Node> {
    run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, node_name)?.node.as_ref()
}

/// Returns whether a node has effects outside its run: it starts a task, a child run or a form, or sends an event.
pub(super) fn is_work(run: &Run, node_name: &str) -> bool {
    matches!(
        declared(run, node_name),
        Some(Node::Task(_) | Node::RunChildWf(_) | Node::UserTask(_) | Node::ThrowEvent(_))
    )
}

/// Returns the current NodeRuns of the threads that still execute an operation that began after the savepoint.
pub(super) fn open_nodes(run: &Run, savepoint: &Savepoint) -> Vec<NodeRunRef> {
    let later: BTreeSet<u64> = savepoint.later_steps.iter().map(|step| step.operation).collect();
    let is_later = |thread: &&pb::ThreadRun| {
        let step = branch(run, thread.number).and_then(|branch| branch.step.as_ref());
        step.is_some_and(|step| later.contains(&step.operation))
    };
    run.wf_run.thread_runs.iter().filter(is_later).map(NodeRunRef::current).collect()
}

/// Ends the operations that have begun since the savepoint of a forced rescue, and turns their outcomes into kept
/// steps. `retried` has the operations that the rescue retries.
///
/// The restored workflow knows nothing of these operations, so their outcomes are removed from the savepoint and the
/// inbox. Only events stay there, to be delivered again. A kept step remembers its branch only if that is the main
/// branch or the branch of a retried operation, because only those may have been handling the failure.
pub(crate) fn set_aside(run: &mut Run, retried: &[u64], context: &mut Context<'_>) {
    let savepoint = run.history.activations.as_deref().and_then(|activations| activations.savepoint.as_ref());
    let Some(savepoint) = savepoint.filter(|savepoint| !savepoint.later_steps.is_empty()) else { return };
    let open = open_nodes(run, savepoint);
    let mut savepoint = activations_mut(run).savepoint.take().unwrap_or_default();
    let left: Vec<PendingOutcome> = open.into_iter().filter_map(|node_ref| close(run, node_ref, context)).collect();
    let later_steps = std::mem::take(&mut savepoint.later_steps);
    let later: BTreeSet<u64> = later_steps.iter().map(|step| step.operation).collect();
    let spec = run.spec.clone();
    let is_event = |outcome: &OperationOutcome| {
        let node = spec.node(&spec.wf_spec.entrypoint_thread_name, &outcome.node_name);
        outcome.kind() == Kind::Finished
            && matches!(node.and_then(|node| node.node.as_ref()), Some(Node::ExternalEvent(_)))
    };
    let activations = activations_mut(run);
    activations.inbox.extend(left);
    activations.uncancelled.retain(|operation| !later.contains(operation));
    activations.cancelled_user_tasks.retain(|operation, _| !later.contains(operation));
    savepoint.cancelled.retain(|operation| !later.contains(operation));
    let mut handling_branches = BTreeSet::from([MAIN_BRANCH]);
    let mut results = BTreeMap::new();
    for list in [&mut savepoint.outcomes, &mut activations.inbox, &mut activations.postponed] {
        for mut pending in std::mem::take(list) {
            let Some(outcome) = &mut pending.outcome else { continue };
            if !later.contains(&outcome.operation) {
                handling_branches.extend(retried.contains(&outcome.operation).then_some(outcome.branch));
                list.push(pending);
            } else if is_event(outcome) {
                outcome.operation = NO_OPERATION;
                list.push(pending);
            } else {
                results.insert(outcome.operation, pending);
            }
        }
    }
    activations.savepoint = Some(savepoint);
    for mut step in later_steps {
        let result = results.remove(&step.operation).filter(|_| is_work(run, &step.node_name));
        let Some(result) = result.map(without_void_outcome) else { continue };
        if !handling_branches.contains(&step.branch) {
            // No branch of the workflow has the id 0, so `take` never counts this step as the step of a branch.
            step.branch = 0;
        }
        activations_mut(run).kept_steps.push(KeptStep { step: Some(step), result: Some(result) });
    }
}

/// Ends the open NodeRun of a halted thread, and returns a `Cancelled` outcome with its retry. If the operation has
/// ended meanwhile, its real outcome goes to the inbox as usual, and the result is `None`.
pub(crate) fn close(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> Option<PendingOutcome> {
    let is_event = matches!(node_type(run, node_ref), Some(NodeType::ExternalEvent(_)));
    // `progress` is skipped for an event node, because it could claim an event for a `receive` that is being undone.
    match if is_event { NodeProgress::Waiting } else { node::progress(run, node_ref, context) } {
        NodeProgress::Finished { output, end_ms } => finish::finish_node(run, node_ref, output, end_ms, context),
        NodeProgress::Failed(failure) => failure::fail_node(run, node_ref, failure, context),
        NodeProgress::Waiting | NodeProgress::Handled => {
            let outcome = Some(outcomes::outcome(run, node_ref, Kind::Cancelled));
            let retry = Some(outcomes::retry_step(run, node_ref));
            steps::leave(run, node_ref.thread, context);
            outcomes::set_idle(run, node_ref.thread);
            return Some(PendingOutcome { outcome, retry });
        }
    }
    None
}

/// Removes the outcome from a kept step, unless it is a result or a business exception. The same call then gets only
/// the retry. The failure of a child run is always removed, so that the call waits for the child again.
fn without_void_outcome(mut pending: PendingOutcome) -> PendingOutcome {
    let is_answer = match pending.outcome.as_ref().map(OperationOutcome::kind) {
        Some(Kind::Finished) => true,
        Some(Kind::Failed) => !retries::is_error(&pending) && retries::awaited_child(&pending).is_none(),
        _ => false,
    };
    pending.outcome.take_if(|_| !is_answer);
    pending
}

/// Returns a kept step without an outcome, for a task whose statement a worker executes again. If the new call has the
/// same arguments, it gets the idempotency key of the failed task.
pub(crate) fn of_retry(retry: &BranchStep) -> KeptStep {
    let key = BranchStep { replaced: retry.replaced.clone(), ..Default::default() };
    KeptStep { step: Some(describe(retry)), result: Some(PendingOutcome { outcome: None, retry: Some(key) }) }
}

/// Executes a step of an activation by means of the kept step for the same call. Returns false if the call has no kept
/// step.
///
/// A kept outcome goes straight to the inbox, and a kept child run is awaited again. Any other operation begins as
/// usual, but with the earlier idempotency key.
pub(crate) fn apply(run: &mut Run, step: &BranchStep, context: &mut Context<'_>) -> bool {
    if activations_mut(run).kept_steps.is_empty() || !is_work(run, &step.node_name) {
        return false;
    }
    let Some(mut kept) = take(activations_mut(run), &describe(step)) else { return false };
    if let Some(retry) = &mut kept.retry {
        (retry.branch, retry.operation) = (step.branch, step.operation);
    }
    let thread = |run: &mut Run| activations_mut(run).threads.get(&step.branch).copied();
    if let Some(outcome) = &mut kept.outcome {
        (outcome.branch, outcome.operation) = (step.branch, step.operation);
        if let Some(thread) = thread(run) {
            steps::leave(run, thread, context);
            outcomes::set_idle(run, thread);
        }
        resumable_rescue::record_effect(run, &step.node_name);
        activations_mut(run).inbox.push(kept);
    } else if retries::awaited_child(&kept).is_some() {
        steps::enter(run, kept.retry.unwrap_or_default(), false, context);
    } else {
        steps::enter(run, step.clone(), false, context);
        if let Some(node_ref) = thread(run).and_then(|thread| run.current_node_ref(thread)) {
            task_rescue::set_replaced(run, node_ref, kept.retry.unwrap_or_default().replaced);
        }
    }
    true
}

/// Removes the kept step for a call, and returns its result.
///
/// If a branch makes a call at a call site for which it has no kept step, it has left the path that it took after the
/// failure. Its kept steps are dropped then. Otherwise, the kept alert for the first failure would stand in for the
/// alert for a later failure. If the main branch is the only branch left, all kept steps are dropped.
fn take(activations: &mut Activations, call: &LaterStep) -> Option<PendingOutcome> {
    let is_same_call_site = |step: &LaterStep| {
        // A step that shortcuts have reached has no call path.
        step.node_name == call.node_name && (step.call_path.is_empty() || step.call_path == call.call_path)
    };
    let is_same_call = |step: &LaterStep| is_same_call_site(step) && step.arguments_digest == call.arguments_digest;
    let kept_steps = &mut activations.kept_steps;
    if let Some(index) = kept_steps.iter().position(|kept| kept.step.as_ref().is_some_and(is_same_call)) {
        return kept_steps.remove(index).result;
    }
    let is_own = |kept: &KeptStep| kept.step.as_ref().is_some_and(|step| step.branch == call.branch);
    if !kept_steps.iter().any(|kept| is_own(kept) && kept.step.as_ref().is_some_and(is_same_call_site)) {
        let is_alone = call.branch == MAIN_BRANCH && activations.threads.len() == 1 && activations.inbox.is_empty();
        kept_steps.retain(|kept| !is_alone && !is_own(kept));
    }
    None
}
