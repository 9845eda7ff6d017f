//! Finds completed work that a rerun may repeat or forget, although its caller has not chosen that (03/E-1570, E-4410).
//!
//! A rerun keeps the results from before a chosen step, and executes the rest again. That is unsafe in three cases.
//! Each has a function that returns the sentence for the refusal, or `None` if the rerun is safe:
//!
//! * [`of_reruns`]: an earlier rerun has already done the work.
//! * [`of_steps`]: other threads have completed work since that step, which would be repeated.
//! * [`of_cleanup`]: the run has undone earlier work. After `charge`, a failed `ship` and `refund`, a rerun from `ship`
//!   would keep the result of `charge` although the money was returned.
//!
//! [`of_signed_work`] names the repeated work for which the gate demands an override of the signatures.
//!
//! A `Moment` is the state of the run when it entered the chosen step. The *arrival* of a NodeRun is its number among
//! all NodeRuns of the run, in the order in which they began.

use std::collections::{BTreeMap, BTreeSet};

use super::{all_node_refs, has_failed, is_rerun_of, moment::Moment, resumable_rerun::first_node};
use crate::{
    State,
    admin::intervention::Action,
    extensions::{COMPUTING_TASK, GUARDED, has_mark, title_of},
    internal::NodeRecord,
    key,
    missing_records::descendants,
    operations::rescue::targets,
    pb::{self, LhStatus, TaskStatus, ThreadType, node_run::NodeType},
    run::{NodeRunRef, Run, history, milliseconds},
};

/// Maximum number of steps that a refusal names.
const NAMES_MAX: usize = 10;

/// Returns the reason against another rerun, unless all earlier reruns have failed without completing anything.
pub(crate) fn of_reruns(state: &State, run: &Run) -> Option<String> {
    // Each id is paired with the run whose rerun it must be; the run that has taken over need not be a rerun. A run
    // that cannot be found is a reason too, because it may have completed the work before it was deleted.
    let mut pending: Vec<_> = run.history.reruns.iter().map(|id| (id, Some(run.id()))).collect();
    pending.extend(run.history.taken_over_by.as_deref().map(|id| (id, None)));
    let mut seen = BTreeSet::new();
    while let Some((id, origin)) = pending.pop() {
        let found = state.run(&key::run(&run.tenant, id)).filter(|it| origin.is_none_or(|of| is_rerun_of(it, &of)));
        let is_later_run = |run: &Run| !run.history.key.is_empty() && run.history.origin.is_none();
        match found.filter(|rerun| has_failed(rerun) && !has_worked(rerun) && !is_later_run(rerun)) {
            Some(rerun) if seen.insert(&id.id) => {
                pending.extend(rerun.history.reruns.iter().map(|later| (later, Some(id.clone()))));
            }
            Some(_) => {}
            None => {
                return Some(format!("The run {} has taken over, and another one would repeat its steps.", id.id));
            }
        }
    }
    None
}

/// Returns the reason against a rerun from a `failed` step, if the rerun would lose the completed work of other
/// threads, or a successful retry of that step.
pub(crate) fn of_steps(
    state: &State,
    run: &Run,
    nodes: &BTreeMap<NodeRunRef, NodeRecord>,
    failed: NodeRunRef,
    moment: &Moment,
) -> Option<String> {
    let kept = kept_nodes(moment);
    let operation = |record: &NodeRecord| record.operation.as_ref().map(|it| it.number).filter(|number| *number != 0);
    let (own_operation, own_child) = (operation(nodes.get(&failed)?), awaited_child(nodes.get(&failed)?));
    // Without rivals, the workflow function has got the error at once, so its later steps have handled it.
    let is_handling = run.history.activations.iter().flat_map(|it| &it.failure).any(|failure| !failure.has_rivals);
    // Work is beside the failed step if another thread has done it, except to handle the failure, or if it belongs to
    // the same operation, as a retry of the step does.
    let is_beside = |at: NodeRunRef, record: &NodeRecord| {
        let is_handler = at.thread == 0 && is_handling
            || run.thread(at.thread).is_some_and(|it| it.r#type() == ThreadType::FailureHandler);
        at.thread != failed.thread && !is_handler || own_operation.is_some() && operation(record) == own_operation
    };
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, record) in nodes.iter().filter(|(at, record)| !kept.contains(at) && is_beside(**at, record)) {
        let child = awaited_child(record).filter(|id| Some(*id) != own_child);
        // The result of a child that has completed may be kept although the wait begins again.
        let ended = moment.record.history.iter().flat_map(|it| &it.ended_children).find(|it| it.id.as_ref() == child);
        let has_result = ended.and_then(|it| it.result.as_ref()).is_some_and(|it| it.status() == LhStatus::Completed);
        let has_begun = child.and_then(|id| state.run(&key::run(&run.tenant, id))).is_some_and(has_worked);
        if !has_result && (has_begun || completion_ms(record).is_some()) {
            *counts.entry(title_of(&record.node_run.as_ref()?.node_name)).or_default() += 1;
        }
    }
    listed(&counts).map(|names| format!("It may repeat work that has completed beside it: {names}."))
}

/// Returns the reason against a rerun that keeps completed work, and drops a completed cleanup (03/E-4410).
pub(crate) fn of_cleanup(
    run: &Run,
    nodes: &BTreeMap<NodeRunRef, NodeRecord>,
    step: NodeRunRef,
    moment: &Moment,
) -> Option<String> {
    let interventions = run.history.interventions.iter().filter(|_| run.is_cancelled());
    let cancelled_ms =
        interventions.filter(|it| matches!(it.action, Some(Action::Cancellation(_)))).map(|it| it.time_ms).max();
    let setback_at = run.spec.is_resumable.then(|| arrival_of_setback(nodes, step)).flatten();
    let failed_at = arrival_of_failure(run, nodes, step).into_iter().chain(setback_at).min();
    // Shortcuts, WfSpecs without activations and workers of earlier releases do not mark steps as cleanup. So every
    // step that follows a failure or a cancellation counts as cleanup too.
    let is_reaction = |at: NodeRunRef, record: &NodeRecord| {
        let began_ms = record.node_run.as_ref().and_then(|node_run| node_run.arrival_time.as_ref()).map(milliseconds);
        failed_at.is_some_and(|failed_at| history::arrival(at, record) > failed_at)
            || cancelled_ms.is_some() && began_ms >= cancelled_ms
    };
    let is_marked = |at: NodeRunRef, record: &NodeRecord| {
        record.step.as_ref().is_some_and(|step| step.is_cleanup)
            || may_be_in_finally(run, nodes, at)
            || run.thread(at.thread).is_some_and(|thread| thread.r#type() == ThreadType::FailureHandler)
    };
    // The new run makes the chosen call again in any case. For a child run, that includes the wait.
    let first = first_node(nodes, step);
    let is_chosen = |at: NodeRunRef| {
        at == step || at.thread == step.thread && at.position == first.position + 1 && first_node(nodes, at) == first
    };
    of_dropped_work(nodes, moment, |at, record| (is_marked(at, record) || is_reaction(at, record)) && !is_chosen(at))
}

/// Returns the work that a rerun from `step` would do a second time under a signature that it keeps (06/E-8130).
///
/// A failed call has not used the signature, and asking a form again uses none.
pub(crate) fn of_signed_work(
    state: &State,
    run: &Run,
    nodes: &BTreeMap<NodeRunRef, NodeRecord>,
    step: NodeRunRef,
    moment: &Moment,
) -> Option<String> {
    let began_ms = nodes.get(&step)?.node_run.as_ref()?.arrival_time.as_ref().map(milliseconds)?;
    let signed_ms = history::signed_values::signed_since_ms(run).filter(|signed_ms| *signed_ms <= began_ms)?;
    let kept = kept_nodes(moment);
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, record) in nodes.iter().filter(|(at, record)| !kept.contains(at) && record.user_task_run.is_none()) {
        let has_begun = awaited_child(record).is_some_and(|id| {
            let mut below = std::iter::once(id.clone()).chain(descendants(state, &run.tenant, id));
            below.any(|id| state.run(&key::run(&run.tenant, &id)).is_some_and(has_worked))
        });
        if has_begun || completion_ms(record) >= Some(signed_ms) {
            *counts.entry(title_of(&record.node_run.as_ref()?.node_name)).or_default() += 1;
        }
    }
    listed(&counts).or_else(|| of_reruns(state, run).map(|_| "the steps of an earlier rerun".to_owned()))
}

/// Returns whether a task of a standalone WfSpec may be in a `finally` block. Such a WfSpec does not say where the body
/// of a `try` statement ends, so this is true of every task in the statement that follows another step of it.
fn may_be_in_finally(run: &Run, nodes: &BTreeMap<NodeRunRef, NodeRecord>, at: NodeRunRef) -> bool {
    let is_guarded = |position: i32| {
        let node_run = nodes.get(&NodeRunRef::new(at.thread, position)).and_then(|record| record.node_run.as_ref());
        let node = node_run.and_then(|node_run| run.spec.node(&node_run.thread_spec_name, &node_run.node_name));
        node.is_some_and(|node| has_mark(node, GUARDED))
    };
    let is_task = nodes.get(&at).is_some_and(|record| record.task_run.is_some());
    run.spec.is_standalone && is_task && is_guarded(at.position) && is_guarded(at.position - 1)
}

/// Returns the arrival after which the NodeRuns of a failed run may be reactions to its failure.
fn arrival_of_failure(run: &Run, nodes: &BTreeMap<NodeRunRef, NodeRecord>, step: NodeRunRef) -> Option<u64> {
    let failed = targets::failed_node(run, targets::failed_thread(run)).filter(|_| has_failed(run))?;
    // As in `await refund(); raise Rejected`, a workflow may undo its work anywhere before its own exception.
    let record = nodes.get(&failed)?;
    let is_exit = matches!(record.node_run.as_ref()?.node_type, Some(NodeType::Exit(_)));
    let is_raised = (is_exit || record.activation.is_some()) && !run.is_cancelled();
    let last_ordinary = if is_raised { step } else { failed };
    Some(history::arrival(last_ordinary, nodes.get(&last_ordinary)?))
}

/// Returns the arrival of the first call from `step` on that has failed or was given up, and has not succeeded since.
/// Such a call matters even in a completed run: a workflow may note the failure in a variable, undo its work anywhere
/// later, and complete.
fn arrival_of_setback(nodes: &BTreeMap<NodeRunRef, NodeRecord>, step: NodeRunRef) -> Option<u64> {
    let start = history::arrival(step, nodes.get(&step)?);
    let mut latest_success: BTreeMap<&str, u64> = BTreeMap::new();
    let mut setbacks = Vec::new();
    for (at, record) in nodes.iter().filter(|(_, record)| record.activation.is_none()) {
        let Some(node_run) = record.node_run.as_ref() else { continue };
        let arrival = history::arrival(*at, record);
        let is_call = record.task_run.is_some() || record.user_task_run.is_some() || awaited_child(record).is_some();
        if completion_ms(record).is_some() {
            let latest = latest_success.entry(&node_run.node_name).or_default();
            *latest = arrival.max(*latest);
        } else if is_call && arrival >= start && (record.is_abandoned || !node_run.failures.is_empty()) {
            setbacks.push((arrival, node_run.node_name.as_str()));
        }
    }
    setbacks.retain(|(arrival, name)| latest_success.get(name).is_none_or(|latest| latest < arrival));
    setbacks.into_iter().map(|(arrival, _)| arrival).min()
}

/// Replaces [`of_cleanup`] for old logs, which check only a rerun from the step that has `failed` its run.
pub(crate) fn of_compensation(
    run: &Run,
    nodes: &BTreeMap<NodeRunRef, NodeRecord>,
    failed: NodeRunRef,
    moment: &Moment,
) -> Option<String> {
    if targets::failed_node(run, targets::failed_thread(run)) != Some(failed) {
        return None;
    }
    let arrival = history::arrival(failed, nodes.get(&failed)?);
    of_dropped_work(nodes, moment, |at, record| history::arrival(at, record) > arrival)
}

/// Returns a sentence that names the completed steps that a rerun drops and that `may_undo` earlier steps. Returns
/// `None` if there are no such steps, or if the rerun keeps no completed step.
fn of_dropped_work(
    nodes: &BTreeMap<NodeRunRef, NodeRecord>,
    moment: &Moment,
    may_undo: impl Fn(NodeRunRef, &NodeRecord) -> bool,
) -> Option<String> {
    let kept = kept_nodes(moment);
    let completed = nodes.iter().filter(|(_, record)| completion_ms(record).is_some());
    let (earlier, lost): (Vec<_>, Vec<_>) = completed.partition(|(at, _)| kept.contains(at));
    if earlier.is_empty() {
        return None;
    }
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (_, record) in lost.into_iter().filter(|(at, record)| may_undo(**at, record)) {
        *counts.entry(title_of(&record.node_run.as_ref()?.node_name)).or_default() += 1;
    }
    listed(&counts).map(|names| {
        format!(
            "Since then it has completed {names}, which may have undone steps whose results the rerun would keep: \
             start from the first of those."
        )
    })
}

/// Returns the names of steps with their numbers of calls; `None` if there are none.
fn listed(counts: &BTreeMap<&str, usize>) -> Option<String> {
    let name = |(name, count): (&&str, &usize)| {
        if *count > 1 { format!("{name} ({count} calls)") } else { (*name).to_owned() }
    };
    let mut names: Vec<String> = counts.iter().take(NAMES_MAX).map(name).collect();
    names.extend((counts.len() > NAMES_MAX).then(|| "and others".to_owned()));
    (!names.is_empty()).then(|| names.join(", "))
}

/// Returns the NodeRuns that a rerun takes over from the original run and does not execute again.
fn kept_nodes(moment: &Moment) -> BTreeSet<NodeRunRef> {
    let ids = moment.record.nodes.iter().filter_map(|record| record.node_run.as_ref()?.id.as_ref());
    let mut kept: BTreeSet<_> = ids.map(|id| NodeRunRef::new(id.thread_run_number, id.position)).collect();
    let Some(history) = &moment.record.history else { return kept };
    let (start, activations) = (history.start.as_deref(), history.activations.as_deref());
    for at in start.iter().flat_map(|start| &start.restarted) {
        kept.remove(&NodeRunRef::new(at.thread_run_number, at.position));
    }
    let waiting = activations.iter().flat_map(|it| it.inbox.iter().chain(&it.postponed));
    let retried = start.iter().flat_map(|start| &start.steps).chain(waiting).filter(|pending| pending.retry.is_some());
    for outcome in retried.filter_map(|pending| pending.outcome.as_ref()) {
        kept.remove(&NodeRunRef::new(outcome.thread_run_number, outcome.position));
    }
    kept
}

fn awaited_child(record: &NodeRecord) -> Option<&pb::WfRunId> {
    match record.node_run.as_ref()?.node_type.as_ref()? {
        NodeType::WaitForChildWf(waiting) => waiting.child_wf_run_id.as_ref(),
        _ => None,
    }
}

/// Returns whether a run has completed work since its start. A NodeRun that a flush may have spilled cannot be
/// inspected, so it counts as completed work.
fn has_worked(run: &Run) -> bool {
    let start_ms = run.wf_run.start_time.as_ref().map_or(0, milliseconds);
    all_node_refs(run).any(|at| run.resident_node(at).is_none_or(|record| completion_ms(record) >= Some(start_ms)))
}

/// Returns when a NodeRun has completed work that others can see.
fn completion_ms(record: &NodeRecord) -> Option<i64> {
    let node_run = record.node_run.as_ref().filter(|_| record.activation.is_none())?;
    let time = match node_run.node_type.as_ref()? {
        NodeType::Task(_) => {
            let task_run = record.task_run.as_ref().filter(|it| it.status() == TaskStatus::TaskSuccess)?;
            task_run.task_def_id.as_ref().filter(|id| !id.name.ends_with(COMPUTING_TASK))?;
            task_run.attempts.last()?.end_time
        }
        NodeType::WaitForChildWf(_) | NodeType::ThrowEvent(_) | NodeType::UserTask(_) => {
            node_run.end_time.filter(|_| node_run.status() == LhStatus::Completed)
        }
        // No node waits for a run that was started without a parent, so the start itself counts as the work.
        NodeType::RunChildWf(it) if it.child_wf_run_id.as_ref()?.parent_wf_run_id.is_none() => node_run.end_time,
        _ => None,
    };
    time.as_ref().map(milliseconds)
}
