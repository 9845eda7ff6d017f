//! Lets a run wait for the cleanup of the run that it has replaced under its key (03/E-7511).
//!
//! Otherwise the `finally` block of the earlier run could free what the later run has just reserved. The later run is
//! the *successor*, and the earlier run is its *predecessor*. A run that is replaced while it waits for a predecessor
//! passes the news of that run's end on to its own successor.

use crate::{
    Effects, Stamp, State,
    admin::operation_outcome::Kind,
    effects::PendingMessage,
    internal::{ChildRun, ContinueRescue, PendingOutcome, receive_message::Message},
    key,
    limits::run_start,
    pb::{LhStatus, TaskStatus, WfRunId},
    run::{Run, TaskRunRef, advance, control::open_tasks, related_runs::RelatedRuns},
    state::Context,
};

/// Returns whether another run may take the place of this one: it has ended, and so have the attempts and the
/// runs below it that its cancellation has interrupted. A run without cleanup code ends before its children do.
pub(crate) fn has_stopped(run: &Run) -> bool {
    let is_running = |at: &TaskRunRef| {
        run.task(*at).is_some_and(|task| task.status() == TaskStatus::TaskRunning)
            && run.nodes.get(&at.node_run).is_some_and(|record| record.activation.is_none())
    };
    let is_working = |child: &ChildRun| !child.is_deleted && (child.status() == LhStatus::Running || child.is_stopping);
    let has_work = || open_tasks(run).iter().any(is_running) || run.children.values().any(is_working);
    run.is_terminal() && !(awaits_its_work(run) && has_work())
}

fn awaits_its_work(run: &Run) -> bool {
    run.is_cancelled() && run.history.has_single_effects
}

fn has_failed_cleanup_below(run: &Run) -> bool {
    awaits_its_work(run) && run.children.values().any(|it| it.has_failed_cleanup || it.has_failed_cleanup_below)
}

/// Tells the parent of a run whether anything in or below that run is still cleaning up.
pub(crate) fn notify_parent(run: &Run, related_runs: &mut RelatedRuns) {
    let Some(id) = run.wf_run.id.as_ref().filter(|_| awaits_its_work(run)) else { return };
    let Some(parent) = related_runs.parent(&run.tenant, id) else { return };
    let facts = (run.is_terminal() && !has_stopped(run), has_failed_cleanup_below(run));
    if parent.children.get(&id.id).is_none_or(|it| (it.is_stopping, it.has_failed_cleanup_below) == facts) {
        return;
    }
    if let Some(child) = related_runs.parent_mut(&run.tenant, id).and_then(|parent| parent.children.get_mut(&id.id)) {
        (child.is_stopping, child.has_failed_cleanup_below) = facts;
    }
}

/// Returns whether the successor of a run may start. A failed cleanup could still free what the successor reserves.
pub(crate) fn has_cleaned_up(run: &Run) -> bool {
    has_stopped(run) && !run.has_failed_cleanup() && !has_failed_cleanup_below(run) && run.history.predecessor.is_none()
}

/// Makes a run that was just replaced tell its `successor` of its end. Returns false if there is nothing to wait for.
pub(crate) fn link(state: &mut State, run_key: &[u8], successor: &WfRunId) -> bool {
    let is_awaited = state.run(run_key).is_some_and(|run| !has_cleaned_up(run));
    let Some(mut run) = is_awaited.then(|| state.take_run(run_key)).flatten() else { return false };
    run.history.successor = Some(Box::new(successor.clone()));
    if let Some(activations) = run.history.activations.as_deref_mut() {
        // The undelivered events count as lost, and may be sent to the successor, so the cancellation overtakes them.
        let is_cancellation =
            |it: &PendingOutcome| it.outcome.as_ref().is_some_and(|it| it.kind() == Kind::RunCancelled);
        if activations.inbox.iter().any(is_cancellation) {
            activations.inbox.sort_by_key(|it| it.outcome.as_ref().is_some_and(|outcome| !outcome.event.is_empty()));
        }
    }
    state.put_run(run);
    true
}

/// Lets the successor of a run start, because the run has ended or is being deleted.
pub(crate) fn release_successor(run: &mut Run, context: &mut Context<'_>) {
    let Some(successor) = run.history.successor.take() else { return };
    let target_shard = context.slots.route(&run.tenant, key::root_id(&successor));
    let message = Message::PredecessorEnded(ContinueRescue { wf_run_id: Some((*successor).clone()) });
    context.effects.pending_messages.push(PendingMessage { target_shard, tenant: run.tenant.to_string(), message });
    run.history.taken_over_by = Some(successor);
}

/// Starts a run whose predecessor has ended, unless its delay lasts longer.
pub(crate) fn on_predecessor_ended(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    message: &ContinueRescue,
    effects: &mut Effects,
) {
    let Some(id) = &message.wf_run_id else { return };
    let run_key = key::run(tenant, id);
    let is_waiting = state.run(&run_key).is_some_and(|run| run.history.predecessor.is_some());
    let Some(mut run) = is_waiting.then(|| state.take_run(&run_key)).flatten() else { return };
    let mut context = state.context_with_ancestors(tenant, id, stamp, effects);
    run.history.predecessor = None;
    if !run.is_terminal() && run.history.delayed_until_ms == 0 {
        run_start::end_delay(&mut run, &mut context);
    }
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}
