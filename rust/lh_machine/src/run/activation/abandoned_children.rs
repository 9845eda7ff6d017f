//! Cancels the child runs that a workflow leaves behind, so that their branches clean up (03/E-4402, E-4405).
//!
//! When a run fails with an error, its other branches stay where they are, so that a rescue can continue them. Their
//! `finally` blocks are *pending*. If the run is a child whose parent catches the error and goes on, no rescue will
//! come. The parent therefore cancels the child, which executes the pending blocks.

use super::node_ref_of;
use crate::{
    internal::{CancelWfRun, ChildRun},
    operations::{
        cancel::cancellation,
        rescue::{
            cancelled_children,
            forced::passed_savepoints,
            resumable_rescue::{self, ChildRescue},
        },
    },
    pb::{self, LhStatus},
    run::{Run, control::abandonment},
    state::Context,
};

fn id_of(run: &Run, child: &ChildRun) -> pb::WfRunId {
    pb::WfRunId { id: child.id.clone(), parent_wf_run_id: Some(Box::new(run.id())) }
}

/// Returns whether a run in ERROR, or a failed run below it, has branches that wait inside a `finally` or a `with`.
pub(crate) fn has_pending_cleanup(run: &Run) -> bool {
    let failure = run.history.activations.as_deref().and_then(|activations| activations.failure.as_ref());
    run.wf_run.status() == LhStatus::Error
        && !run.has_failed_cleanup()
        && (failure.is_some_and(|failure| !failure.pending_cleanup.is_empty())
            || super::control::has_failed_at_guarded_node(run)
            || run.children.values().any(|child| child.has_pending_cleanup))
}

/// Returns the *caught* children: they have failed with pending cleanup, the workflow has received their errors, and an
/// ordinary rescue can no longer return to those errors.
pub(super) fn caught(run: &Run) -> Vec<pb::WfRunId> {
    let is_caught = |child: &&ChildRun| {
        child.waiting.is_some_and(|wait| {
            matches!(resumable_rescue::of_child(run, &child.id, node_ref_of(wait)), ChildRescue::TooLate)
        })
    };
    let failed = run.children.values().filter(|child| child.has_pending_cleanup);
    failed.filter(is_caught).map(|child| id_of(run, child)).collect()
}

/// Cancels the children that `caught` returns, so that they clean up. A forced rescue cannot return to their errors
/// afterwards.
pub(super) fn clean_up_caught(run: &mut Run, context: &mut Context<'_>) {
    for id in caught(run) {
        run.children.entry(id.id.clone()).and_modify(|child| child.has_pending_cleanup = false);
        passed_savepoints::clear(super::activations_mut(run));
        let reason = "its parent has caught its error".to_owned();
        let command = CancelWfRun { wf_run_id: Some(id), reason, cleanup: true, ..Default::default() };
        abandonment::send_cancellation(run, command, context);
    }
}

/// Cleans up the caught children once the workflow has ended beyond any rescue, or *continues as new* (see `renewal`).
/// A cancelled run is left alone while the rescue of its own parent could still continue it.
pub(in crate::run) fn on_advanced(run: &mut Run, context: &mut Context<'_>) {
    let has_ended = cancellation::has_ended_for_good(run) || run.history.renewal.is_some();
    if has_ended && run.spec.is_resumable && !cancelled_children::is_prepared(run) {
        clean_up_caught(run, context);
    }
}

/// Cancels the children that are still running or in ERROR when the cleanup of a run ends. The cleanup may have failed
/// before it reached them. Children with pending cleanup are left to `clean_up_caught`.
pub(crate) fn cancel_remaining(run: &Run, context: &mut Context<'_>) {
    if !super::control::cancels_by_steps(run, context.machine_version) {
        return;
    }
    let is_left = |child: &&ChildRun| {
        matches!(child.status(), LhStatus::Running | LhStatus::Error) && !child.is_deleted && !child.has_pending_cleanup
    };
    for child in run.children.values().filter(is_left) {
        abandonment::cancel_child(run, Some(id_of(run, child)), context);
    }
}
