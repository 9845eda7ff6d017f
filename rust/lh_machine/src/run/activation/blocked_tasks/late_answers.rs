//! Refuses the answer to a form whose deadline has passed, although no worker has cancelled the form yet (03/E-4404).
//!
//! A timeout around a form takes effect only in an activation. While no worker is there, a person could still complete
//! the form, and would believe that the answer counts.

use super::lag::is_overdue;
use crate::{
    Rejection, RejectionCode,
    admin::{OperationOutcome, operation_outcome::Kind},
    pb::node_run::NodeType,
    run::{
        NodeRunRef, Run,
        activation::{node_ref_of, node_type},
        is_terminal, milliseconds,
    },
    state::Context,
    version::BLOCKED_TASKS,
};

/// Checks that the workflow would still take the answer to the form at a NodeRun.
///
/// # Errors
/// `FAILED_PRECONDITION` after the deadline, or while a cancellation waits for a worker.
pub(crate) fn require_in_time(run: &Run, form: NodeRunRef, context: &Context<'_>) -> Result<(), Rejection> {
    if context.machine_version.is_before(BLOCKED_TASKS) {
        return Ok(());
    }
    let text = if deadline_ms(run, form).is_some_and(|due_ms| due_ms <= context.now_ms) {
        "The deadline of the user task has passed."
    } else if is_cancellation_overdue(run, context) {
        "The run of the user task is being cancelled, and waits for a worker of its workflow."
    } else {
        return Ok(());
    };
    Err(Rejection::new(RejectionCode::FailedPrecondition, text))
}

/// Returns whether a run should have been cancelled more than the grace period ago: the run or an ancestor has a
/// cancellation in its inbox, or a parent's timeout around one of them has expired. The workflow may shield its form
/// from these, so healthy workers get the grace period to decide.
fn is_cancellation_overdue(run: &Run, context: &Context<'_>) -> bool {
    let parent_of = |child: &Run| context.related_runs.parent(&child.tenant, &child.id());
    let mut lineage = std::iter::successors(Some(run), |child| parent_of(child));
    lineage.any(|run| {
        let cancelled_ms = inbox(run).find(|it| it.kind() == Kind::RunCancelled).and_then(|it| it.happened_ms);
        let expired_ms = parent_of(run)
            .and_then(|parent| deadline_ms(parent, node_ref_of(parent.children.get(&run.id().id)?.waiting?)));
        cancelled_ms.into_iter().chain(expired_ms).any(|since_ms| is_overdue(since_ms, context.now_ms))
    })
}

fn inbox(run: &Run) -> impl Iterator<Item = &OperationOutcome> {
    let activations = run.history.activations.iter().filter(|_| !run.is_terminal());
    activations.flat_map(|activations| &activations.inbox).flat_map(|pending| &pending.outcome)
}

/// Returns the `linked_operations` of the step of a NodeRun: for a form or a child run, the timers that cancel it when
/// they expire, and for a timer, the operations that it cancels.
pub(super) fn links_of(run: &Run, node_ref: NodeRunRef) -> &[u64] {
    let step = run.nodes.get(&node_ref).and_then(|record| record.step.as_deref());
    step.map_or(&[], |step| &step.linked_operations)
}

fn open_operation(run: &Run, node_ref: NodeRunRef) -> Option<u64> {
    run.node_run(node_ref).filter(|node_run| !is_terminal(node_run.status()))?;
    Some(run.nodes.get(&node_ref)?.operation.as_deref()?.number)
}

/// Returns the earliest time at which a timer cancels an open NodeRun. A failed run has no such deadline, because its
/// rescue may start the timers again.
fn deadline_ms(run: &Run, node_ref: NodeRunRef) -> Option<i64> {
    let operation = open_operation(run, node_ref).filter(|_| !run.is_terminal())?;
    let is_linked = |timer: u64, links: &[u64]| links.contains(&operation) || links_of(run, node_ref).contains(&timer);
    let waiting = run.wf_run.thread_runs.iter().map(NodeRunRef::current).filter_map(|at| {
        let NodeType::Sleep(sleep) = node_type(run, at)? else { return None };
        let timer = open_operation(run, at)?;
        sleep.maturation_time.as_ref().map(milliseconds).filter(|_| is_linked(timer, links_of(run, at)))
    });
    let expired = inbox(run).filter(|it| it.kind() == Kind::Finished && is_linked(it.operation, &it.linked_operations));
    waiting.chain(expired.filter_map(|outcome| outcome.happened_ms)).min()
}
