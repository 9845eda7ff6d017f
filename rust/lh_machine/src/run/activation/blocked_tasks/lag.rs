//! Tracks the time of the oldest outcome to which a workflow has not reacted (03/E-4400, E-4401).
//!
//! A run *lags* when that outcome is older than `GRACE_MS`. Its tasks are then blocked, which must not cause a
//! deadlock. So a run lags only while an activation or a timer is due, and those can always proceed: timers are never
//! blocked, and neither are the activations of the topmost lagging run or of a cancelled run. A run whose activation
//! waits for a task, as in a join or during the retries of a rescue, does not lag for the outcomes in its *inbox*, the
//! list of outcomes that the workflow has not received yet.

use crate::{
    admin::{OperationOutcome, operation_outcome::Kind},
    internal::{Deadline, deadline},
    invariants::invariant_broken,
    pb::{self, LhStatus, node::Node, node_run::NodeType},
    run::{
        NodeRunRef, Run,
        activation::{activations_mut, node_type, order},
        control::abandonment::is_abandoned,
        history, is_terminal, milliseconds,
        related_runs::RelatedRuns,
        waits::correlation,
    },
    state::Context,
};

/// Time for which an outcome may wait before tasks are blocked, in milliseconds. Healthy workers need far less.
const GRACE_MS: i64 = 1_000;

/// The time that stands for the cancellation of a run, so that a cancellation blocks tasks without a grace period.
const LONG_AGO_MS: i64 = 0;

pub(super) fn is_overdue(since_ms: i64, now_ms: i64) -> bool {
    now_ms.saturating_sub(since_ms) > GRACE_MS
}

fn since_ms(run: &Run) -> Option<i64> {
    run.history.activations.as_deref()?.lags_since_ms
}

fn is_running(run: &Run) -> bool {
    run.thread(0).is_some_and(|main| main.status() == LhStatus::Running) && !run.is_being_deleted()
}

/// Returns whether the attempts of a run and of its descendants must wait for its workflow.
pub(super) fn is_lagging(run: &Run, now_ms: i64) -> bool {
    run.history.activations.is_some()
        && (since_ms(run).is_some_and(|since_ms| is_overdue(since_ms, now_ms)) || has_overdue_timer(run, now_ms))
        && is_running(run)
}

/// Returns whether a timer should have fired more than the grace period ago. After an outage of the server, claims may
/// be executed before the timers that it has missed.
fn has_overdue_timer(run: &Run, now_ms: i64) -> bool {
    let is_missed = |timer: &Deadline| {
        matches!(timer.kind, Some(deadline::Kind::Sleep(_) | deadline::Kind::Abandon(_)))
            && is_overdue(timer.due_ms, now_ms)
    };
    // The run's wake-up at `armed_ms` is no later than any deadline, so this test usually saves the search.
    is_overdue(run.armed_ms, now_ms) && run.deadlines.iter().any(is_missed)
}

/// Returns whether a run in ERROR has an expired timer, which its workflow will see only after a rescue. The timer may
/// then cancel tasks, so they must not begin. Without such a timer, the tasks of the other branches run to their end.
pub(super) fn has_failed_with_expired_timer(run: &Run, now_ms: i64) -> bool {
    let failed = run.history.activations.as_deref().filter(|_| run.wf_run.status() == LhStatus::Error);
    let Some(activations) = failed else { return false };
    let is_of_timer = |outcome: &OperationOutcome| {
        let node = run.spec.node(&run.spec.wf_spec.entrypoint_thread_name, &outcome.node_name);
        node.is_some_and(|node| matches!(node.node, Some(Node::Sleep(_))))
    };
    let has_expired = |thread: &pb::ThreadRun| match node_type(run, NodeRunRef::current(thread)) {
        Some(NodeType::Sleep(sleep)) => sleep.maturation_time.is_some_and(|time| milliseconds(&time) <= now_ms),
        _ => false,
    };
    activations.inbox.iter().flat_map(|pending| &pending.outcome).any(is_of_timer)
        || run.wf_run.thread_runs.iter().any(has_expired)
}

/// Sets `happened_ms`, the time from which an outcome counts towards the lag, before the outcome enters the inbox.
///
/// A late workflow may need several activations to catch up: it cancels a task, learns that the task has stopped, and
/// only then leaves a TaskGroup, which cancels further tasks. The outcome of a cancelled operation therefore keeps the
/// time at which the present lag began.
pub(in crate::run) fn record(run: &mut Run, node_ref: NodeRunRef, outcome: &mut OperationOutcome, now_ms: i64) {
    let lag_ms = since_ms(run).unwrap_or(now_ms);
    let time_of = |time: Option<prost_types::Timestamp>| time.as_ref().map_or(now_ms, milliseconds);
    let arrival_ms = || time_of(run.node_run(node_ref).and_then(|node_run| node_run.arrival_time));
    let happened_ms = match node_type(run, node_ref) {
        _ if is_abandoned(run, node_ref) => lag_ms,
        Some(NodeType::Sleep(sleep)) => {
            // The timer's outcome names the operations that it cancels, so that `late_answers` can refuse answers.
            outcome.linked_operations = super::late_answers::links_of(run, node_ref).to_vec();
            time_of(sleep.maturation_time).max(arrival_ms())
        }
        Some(NodeType::ExternalEvent(waiting)) => {
            let sent_ms = order::keys::stored_ms(run, node_ref).unwrap_or(time_of(waiting.event_time));
            // An event that came before its `receive` counts only from that `receive`, or from the start of the lag.
            sent_ms.max(arrival_ms().min(lag_ms))
        }
        _ => now_ms,
    };
    outcome.happened_ms = Some(happened_ms);
    // During an activation, the report of a task does not advance the whole run, so `update` may not follow.
    let activations = activations_mut(run);
    if activations.current.is_some() && activations.replay.is_none() {
        activations.lags_since_ms = Some(lag_ms.min(happened_ms));
    }
}

/// Computes and stores `lags_since_ms` after a run has been advanced, so that a claim need not read the inbox. An
/// overdue lag continues until the child runs that the workflow has cancelled have reacted.
pub(super) fn update(run: &mut Run, context: &Context<'_>) {
    let Some(activations) = run.history.activations.as_deref() else { return };
    let expects_activation = activations.current.is_some() && activations.replay.is_none()
        || correlation::awaits_check(run, context.machine_version) && activations.retries_first.is_none();
    let inbox = if expects_activation { activations.inbox.as_slice() } else { &[] };
    let times = inbox.iter().flat_map(|pending| &pending.outcome).filter_map(|outcome| match outcome.kind() {
        Kind::RunCancelled => Some(LONG_AGO_MS),
        _ => outcome.happened_ms,
    });
    let earlier = activations.lags_since_ms.filter(|since_ms| is_overdue(*since_ms, context.now_ms));
    let oldest_ms = times.chain(earlier.filter(|_| is_cancelling_child(run))).min();
    activations_mut(run).lags_since_ms = oldest_ms;
}

/// Returns whether the workflow has cancelled a child run whose own workflow has not reacted yet.
fn is_cancelling_child(run: &Run) -> bool {
    let is_unaware = |id: &pb::WfRunId| {
        history::child_result(run, id).is_some_and(|it| !is_terminal(it.status()) && !it.has_taken_cancellation)
    };
    let abandoned = run.wf_run.thread_runs.iter().filter_map(|it| run.current_node(it)).filter(|it| it.is_abandoned);
    let mut open = abandoned.flat_map(|record| &record.node_run).filter(|node_run| !is_terminal(node_run.status()));
    open.any(|node_run| match &node_run.node_type {
        Some(NodeType::WaitForChildWf(wait)) => wait.child_wf_run_id.as_ref().is_some_and(is_unaware),
        _ => false,
    })
}

/// Records in the parent of a run whether the run's workflow has reacted to a cancellation. A parent with a lag is
/// advanced again, because its lag may have waited for this.
pub(super) fn report_cancellation(run: &Run, related_runs: &mut RelatedRuns) {
    let Some(id) = &run.wf_run.id else { return invariant_broken("a run has an id") };
    let Some(parent) = related_runs.parent(&run.tenant, id) else { return };
    let had_taken = parent.children.get(&id.id).is_some_and(|child| child.has_taken_cancellation);
    // The workflow has reacted once no outcome waits for it or it has stopped running, and that is never undone.
    let has_taken = run.history.cancellation.is_some() && (had_taken || since_ms(run).is_none() || !is_running(run));
    if has_taken == had_taken {
        return;
    }
    if since_ms(parent).is_some() {
        let parent_key = parent.key.clone();
        related_runs.advance_again(parent_key);
    }
    if let Some(child) = related_runs.child_record_mut(&run.tenant, id) {
        child.has_taken_cancellation = has_taken;
    }
}
