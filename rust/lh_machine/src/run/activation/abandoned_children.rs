//! Cancels the child runs that a workflow leaves behind, so that their branches clean up (03/E-4402, E-4405).

use super::{
    forced::passed_savepoints,
    node_ref_of,
    rescue::{self, ChildRescue},
};
use crate::{
    internal::{CancelWfRun, ChildRun},
    pb::{self, LhStatus},
    run::{
        Run,
        control::{abandonment, cancellation},
    },
    state::Context,
};

fn id_of(run: &Run, child: &ChildRun) -> pb::WfRunId {
    pb::WfRunId { id: child.id.clone(), parent_wf_run_id: Some(Box::new(run.id())) }
}

/// Returns whether a run in ERROR, or a failed run below it, has branches that wait inside a `finally` or a `with`.
pub(in crate::run) fn has_pending_cleanup(run: &Run) -> bool {
    let failure = run.history.activations.as_deref().and_then(|activations| activations.failure.as_ref());
    run.wf_run.status() == LhStatus::Error
        && (failure.is_some_and(|failure| !failure.pending_cleanup.is_empty())
            || run.children.values().any(|child| child.has_pending_cleanup))
}

/// Returns the failed children with such branches whose errors the workflow has got for good.
pub(super) fn caught(run: &Run) -> Vec<pb::WfRunId> {
    let is_caught = |child: &&ChildRun| {
        child
            .waiting
            .is_some_and(|wait| matches!(rescue::of_child(run, &child.id, node_ref_of(wait)), ChildRescue::TooLate))
    };
    let failed = run.children.values().filter(|child| child.has_pending_cleanup);
    failed.filter(is_caught).map(|child| id_of(run, child)).collect()
}

/// Has those children clean up. No forced rescue can return to their errors afterwards.
pub(super) fn clean_up_caught(run: &mut Run, context: &mut Context<'_>) {
    for id in caught(run) {
        run.children.entry(id.id.clone()).and_modify(|child| child.has_pending_cleanup = false);
        passed_savepoints::clear(super::activations_mut(run));
        let reason = "its parent has caught its error".to_owned();
        let command = CancelWfRun { wf_run_id: Some(id), reason, cleanup: true, ..Default::default() };
        abandonment::send_cancellation(run, command, context);
    }
}

/// Does the same if the workflow has ended, unless the rescue of its own parent may continue it.
pub(in crate::run) fn on_advanced(run: &mut Run, context: &mut Context<'_>) {
    let has_ended = cancellation::has_ended_for_good(run) || run.history.renewal.is_some();
    if has_ended && run.spec.is_resumable && !super::cancelled_children::is_prepared(run) {
        clean_up_caught(run, context);
    }
}

/// Cancels the children that remain at the end of a cleanup, which may have failed before it has reached them.
pub(in crate::run) fn cancel_remaining(run: &Run, context: &mut Context<'_>) {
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
