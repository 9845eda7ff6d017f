//! Keeps a cancelled run whose cleanup has failed, until an operator has decided about it (03/E-8000 to E-8004).
//!
//! Such a run is in ERROR like any failed run, and still has `history.cancellation`. A rescue continues the cleanup,
//! after which the run ends as cancelled, and a forced cancellation gives the cleanup up.
//!
//! An error that the cancellation has given up, such as that of a cancelled step, is no failure of the cleanup. The
//! worker tells the two apart, and sets `is_of_cleanup`. For shortcuts, `on_failed_step` and `is_raised` do that.

use super::cancellation::{self, CANCELLED};
use crate::{
    Rejection, RejectionCode,
    admin::operation_outcome::Kind,
    internal::PendingOutcome,
    key,
    operations::{migrate, rescue::resumable_rescue},
    pb::{self, LhStatus, node_run::NodeType},
    run::{
        NodeRunRef, Run,
        activation::{activations_mut, control, node_type},
        control::abandonment,
        failure, history,
    },
    state::Context,
    version::FAILED_CLEANUPS,
};

impl Run {
    /// Returns whether the run was cancelled, and is in ERROR because its cleanup has failed.
    pub fn has_failed_cleanup(&self) -> bool {
        self.history.cancellation.is_some() && self.wf_run.status() == LhStatus::Error
    }
}

/// Returns whether a failure of the cleanup would leave a run in ERROR.
pub(crate) fn may_fail(run: &Run) -> bool {
    run.history.cancellation.is_some() && run.first_version().is_at_least(FAILED_CLEANUPS)
}

/// Rejects an operation that would leave the failed cleanup of a run undone.
///
/// # Errors
/// `FAILED_PRECONDITION` if the cleanup of the run has failed.
pub(crate) fn require_none(run: &Run) -> Result<(), Rejection> {
    if !run.has_failed_cleanup() {
        return Ok(());
    }
    let text = format!(
        "WfRun {} was cancelled, but its cleanup has failed. Rescue it, or give the cleanup up with a forced \
         cancellation.",
        key::path(&run.id()).join("_")
    );
    Err(Rejection::new(RejectionCode::FailedPrecondition, text))
}

/// Returns whether a NodeRun has waited for a child run whose cleanup has failed.
pub(crate) fn is_of_child(run: &Run, node_ref: NodeRunRef) -> bool {
    let Some(NodeType::WaitForChildWf(waiting)) = node_type(run, node_ref) else { return false };
    let child = waiting.child_wf_run_id.as_ref().and_then(|id| history::child_result(run, id));
    child.is_some_and(|child| child.has_failed_cleanup)
}

/// Records the failure of a step if it belongs to the cleanup of a standalone run. Returns whether it does.
pub(crate) fn on_failed_step(run: &mut Run, node_ref: NodeRunRef, failure: &pb::Failure) -> bool {
    let is_of_cleanup = may_fail(run)
        && run.spec.is_standalone
        && failure.failure_name != CANCELLED
        && (!abandonment::is_abandoned(run, node_ref) || is_of_child(run, node_ref));
    if is_of_cleanup {
        activations_mut(run).cleanup_failures.push(node_ref.position);
    }
    is_of_cleanup
}

/// Returns whether the exception `name` that a shortcut raises is a failure of the cleanup. `origin` is the position
/// of the NodeRun that has caused it.
pub(crate) fn is_raised(run: &Run, name: &str, origin: Option<i64>, has_begun_cleanup: bool) -> bool {
    let mut failed = run.history.activations.iter().flat_map(|activations| &activations.cleanup_failures);
    may_fail(run)
        && name != CANCELLED
        && match origin {
            Some(origin) => failed.any(|position| i64::from(*position) == origin),
            None => has_begun_cleanup && failure::status_of(name) == LhStatus::Error,
        }
}

/// Decides what the failure of thread 0 means for a cancelled run. Returns the failure with which the run is in ERROR,
/// or `None` if the run has ended as cancelled or goes on.
pub(crate) fn on_failure(run: &mut Run, ending: pb::Failure, context: &mut Context<'_>) -> Option<pb::Failure> {
    let reported = run.history.activations.as_deref().and_then(|it| it.failure.as_ref()).filter(|_| may_fail(run));
    if reported.is_some_and(|it| it.is_of_cleanup) {
        prepare_rescue(run);
        return Some(match failure::status_of(&ending.failure_name) {
            LhStatus::Error => ending,
            _ => {
                let message = format!("The cleanup has raised {}: {}", ending.failure_name, ending.message);
                failure::technical("VAR_SUB_ERROR", message)
            }
        });
    }
    let is_repeated = run.history.activations.iter().any(|it| it.abandoned_failure.is_some());
    if reported.is_some_and(|it| !it.pending_cleanup.is_empty())
        && !is_repeated
        && control::has_undelivered_cancellation(run)
    {
        // The workflow has failed before it saw its cancellation, so it cleans up like a failed run.
        resumable_rescue::repeat_failure(run, ending.message, context);
    } else {
        cancellation::finish_cleanup(run, Some(&ending), context);
    }
    None
}

/// Makes sure that a rescue continues the cleanup, and begins nothing again that the cancellation has stopped.
fn prepare_rescue(run: &mut Run) {
    migrate::detach_plan(run); // a cancelled run does not migrate, so the retries would wait for ever
    let has_kind = |pending: &PendingOutcome, kind| pending.outcome.as_ref().is_some_and(|it| it.kind() == kind);
    let activations = activations_mut(run);
    let is_own_error = activations.failure.as_ref().is_some_and(|failure| failure.operations.is_empty());
    let Some(savepoint) = &mut activations.savepoint else { return };
    savepoint.precedes_cancellation = false;
    let is_undelivered = activations.inbox.iter().any(|it| has_kind(it, Kind::RunCancelled));
    if is_own_error && (is_undelivered || savepoint.outcomes.iter().any(|it| has_kind(it, Kind::RunCancelled))) {
        savepoint.cancelled.clear();
        savepoint.cancelled_children.clear();
        // The workflow gets its cancellation again, and must get it before the ends of the operations.
        let ends = savepoint.outcomes.extract_if(.., |it| is_undelivered && has_kind(it, Kind::Cancelled));
        activations.inbox.extend(ends);
    }
}
