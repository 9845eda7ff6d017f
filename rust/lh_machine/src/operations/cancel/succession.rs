//! Lets a run wait for the cleanup of the run that it has replaced under its key (03/E-7511).
//!
//! Otherwise the `finally` block of the earlier run could free what the later run has just reserved. The later run is
//! the *successor*, and the earlier run is its *predecessor*. A run that is replaced while it waits for a predecessor
//! passes the news of that run's end on to its own successor.

use crate::{
    Effects, Stamp, State,
    admin::operation_outcome::Kind,
    effects::PendingMessage,
    internal::{ContinueRescue, PendingOutcome, receive_message::Message},
    key,
    limits::run_start,
    pb::{TaskStatus, WfRunId},
    run::{Run, TaskRunRef, advance, control::open_tasks},
    state::Context,
};

/// Returns whether another run may take the place of this one: it has ended, and so have the attempts that its
/// cancellation has interrupted.
pub(crate) fn has_stopped(run: &Run) -> bool {
    let is_running = |at: &TaskRunRef| {
        run.task(*at).is_some_and(|task| task.status() == TaskStatus::TaskRunning)
            && run.nodes.get(&at.node_run).is_some_and(|record| record.activation.is_none())
    };
    run.is_terminal()
        && !(run.is_cancelled() && run.history.has_single_effects && open_tasks(run).iter().any(is_running))
}

/// Returns whether the successor of a run may start. A failed cleanup could still free what the successor reserves.
pub(crate) fn has_cleaned_up(run: &Run) -> bool {
    has_stopped(run) && !run.has_failed_cleanup() && run.history.predecessor.is_none()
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
