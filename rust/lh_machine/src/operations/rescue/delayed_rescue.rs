//! Lets a rescue wait for permits (04/L-7).
//!
//! A run that has failed has given its permits back, and so have the ancestors that failed with it. They all need
//! permits again before they can *return*, which here means to become active again.
//!
//! The runs return from the top down, in the order in which they began. Each is STARTING until its parent has returned
//! and it has its own permits. In the opposite order, a child could hold a permit that another tree needs, while that
//! tree holds the permit that the child's parent waits for.

use crate::{
    Effects, Rejection, RejectionCode, Stamp, State,
    effects::PendingMessage,
    internal::{ContinueRescue, RescuedThread, receive_message::Message},
    key,
    limits::{Requester, permits, run_start},
    operations::rescue,
    pb::{self, LhStatus},
    run::{Run, advance, finish},
    state::Context,
};

/// Returns a copy of the run in which the rescue waits; `None` if no run that it revives needs a permit.
///
/// # Errors
/// The rejection of a rescue that is impossible. Nothing has changed then.
pub fn delay(run: &Run, rescued: &RescuedThread, context: &mut Context<'_>) -> Result<Option<Box<Run>>, Rejection> {
    rescue::check(run, rescued.thread_run_number)?;
    if run.history.start.is_some() && run_start::is_waiting(run) {
        let text = "The rerun waits for a limit: its threads can be rescued once it has started.";
        return Err(Rejection::new(RejectionCode::FailedPrecondition, text));
    }
    let ancestors = match rescue::ancestors_of_rescue(run, rescued, &context.related_runs) {
        // An earlier rescue, which still waits, has already dealt with the ancestors.
        Err(_) if run_start::is_waiting(run) => Vec::new(),
        found => found?,
    };
    if !must_wait(run, context) && !ancestors.iter().any(|(ancestor, _)| must_wait(ancestor, context)) {
        return Ok(None);
    }
    let mut runs = vec![(Box::new(run.clone()), RescuedThread { is_alone: true, ..rescued.clone() })];
    for (ancestor, thread_run_number) in ancestors {
        let child_id = runs.last().map(|(child, _)| child.id().id).unwrap_or_default();
        let is_automatic = rescued.is_automatic;
        let rescued = RescuedThread { thread_run_number, is_alone: true, child_id, is_automatic, ..Default::default() };
        runs.push((Box::new(ancestor.clone()), rescued));
    }
    let mut above: Option<Box<Run>> = None;
    for (mut run, rescued) in runs.into_iter().rev() {
        if let Some(parent) = above.take() {
            context.related_runs.replace(parent);
            add(&mut run, rescued, true);
        } else if must_wait(&run, context) {
            add(&mut run, rescued, false);
            run = run_start::proceed(run, context);
        } else {
            run = rescue::rescue(&run, &rescued, context)?;
            inform_child(&run, rescued, context);
        }
        above = Some(run);
    }
    Ok(above)
}

/// Returns whether the rescue of a run must wait for its own permits, as before machine version 9. Its ancestors need
/// none.
pub fn delay_without_ancestors(run: &mut Run, rescued: &RescuedThread, context: &mut Context<'_>) -> bool {
    let has_ended = run.wf_run.status() == LhStatus::Error;
    if !run_start::is_waiting(run) && (!has_ended || permits::request_missing(run, Requester::Run, true, context)) {
        return false;
    }
    run.wf_run.set_status(LhStatus::Starting);
    if let Some(limits) = run_start::limits_mut(run) {
        limits.rescues = vec![rescued.clone()];
    }
    true
}

fn must_wait(run: &Run, context: &Context<'_>) -> bool {
    // A cleanup needs no permit. It could otherwise replace the run that has replaced its own, or wait for that.
    let has_failed = run.wf_run.status() == LhStatus::Error && !run.has_failed_cleanup();
    run_start::is_waiting(run) || has_failed && !Requester::Run.needed_permits(run, context, |_| true).is_empty()
}

/// Adds a rescue to the waiting rescues of a run. It replaces an earlier rescue of the same thread.
fn add(run: &mut Run, mut rescued: RescuedThread, awaits_parent: bool) {
    run.wf_run.set_status(LhStatus::Starting);
    Requester::Run.state_mut(run);
    let is_resumable = run.spec.is_resumable;
    let Some(limits) = run_start::limits_mut(run) else { return };
    limits.awaits_parent |= awaits_parent;
    // Several children may wait for the rescue of a run with activations.
    let is_same = |earlier: &mut RescuedThread| {
        let is_for_another = is_resumable && !earlier.child_id.is_empty() && earlier.child_id != rescued.child_id;
        earlier.thread_run_number == rescued.thread_run_number && !is_for_another
    };
    if let Some(earlier) = limits.rescues.extract_if(.., is_same).last().filter(|_| rescued.child_id.is_empty()) {
        rescued.child_id = earlier.child_id;
    }
    limits.rescues.push(rescued);
}

/// Executes the rescues of a run that has its permits now. If all have become impossible, the run ends again.
pub(crate) fn execute(mut run: Box<Run>, rescues: Vec<RescuedThread>, context: &mut Context<'_>) -> Box<Run> {
    run.wf_run.set_status(LhStatus::Error);
    let mut is_rescued = false;
    for rescued in rescues {
        if let Ok(changed) = rescue::rescue(&run, &rescued, context) {
            (run, is_rescued) = (changed, true);
        }
        inform_child(&run, rescued, context);
    }
    if !is_rescued {
        finish::end_run(&mut run, LhStatus::Error, context);
    }
    run
}

/// Drops the rescues of a run that has ended in another way, or is being deleted.
pub(crate) fn abandon(run: &mut Run, context: &mut Context<'_>) {
    let Some(limits) = run_start::limits_mut(run) else { return };
    limits.awaits_parent = false;
    for rescued in std::mem::take(&mut limits.rescues) {
        inform_child(run, rescued, context);
    }
}

/// Informs the child that waits for this rescue, if there is one. That takes a message, because the descendants of a
/// command's run need not be in memory.
fn inform_child(run: &Run, rescued: RescuedThread, context: &mut Context<'_>) {
    if rescued.child_id.is_empty() {
        return;
    }
    let id = pb::WfRunId { id: rescued.child_id, parent_wf_run_id: Some(Box::new(run.id())) };
    let target_shard = context.slots.route(&run.tenant, key::root_id(&id));
    let message = Message::ContinueRescue(ContinueRescue { wf_run_id: Some(id) });
    context.effects.pending_messages.push(PendingMessage { target_shard, tenant: run.tenant.to_string(), message });
}

/// Continues the rescue of a run whose parent waits no longer. If the parent has not returned, the run does not either.
pub(crate) fn on_parent_decided(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    id: &pb::WfRunId,
    effects: &mut Effects,
) {
    let Some(mut run) = state.take_run(&key::run(tenant, id)) else { return };
    let limits = run_start::limits_mut(&mut run);
    if !limits.is_some_and(|limits| std::mem::take(&mut limits.awaits_parent)) || run.is_being_deleted() {
        return state.put_run(run);
    }
    let mut context = state.context_with_ancestors(tenant, id, stamp, effects);
    if context.related_runs.parent(tenant, id).is_some_and(is_without_return) {
        finish::end_run(&mut run, LhStatus::Error, &mut context);
    } else {
        run = run_start::proceed(run, &mut context);
    }
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}

/// Returns whether a parent has ended without success. A parent that has completed was rescued without waiting for its
/// child.
fn is_without_return(parent: &Run) -> bool {
    matches!(parent.wf_run.status(), LhStatus::Error | LhStatus::Exception)
}
