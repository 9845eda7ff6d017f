//! Finds the run of an operation, and says which operation is allowed in which status.

use crate::{
    MachineVersion, Rejection, RejectionCode, State, key,
    operations::{
        cancel::{
            cancellation::{self, CANCELLED, REPLACED},
            failed_cleanup,
        },
        rescue::forced,
    },
    pb::{self, LhStatus},
    run::Run,
    version::REPAIR_OPTIONS,
};

/// What an operation needs of its run.
#[derive(Clone, Copy)]
pub(crate) enum Access<'a> {
    /// Stops a thread, or retries or dismisses failed handlers. Any status is allowed.
    Thread(i32),
    /// Lets a stopped or failed thread continue. The run must not be cancelled.
    Continue(i32),
    /// Corrects a variable of a thread. The run must not have ended for good.
    Correct(i32),
    /// Cancels the run, which must not have ended for good, except by a cancellation.
    Cancel,
    /// Moves the run to another version. It must be open, or a failed Python workflow that a rescue can continue.
    Migrate,
    /// Copies the history of the run. Any status is allowed, but a failed cleanup needs a decision first.
    Rerun,
    /// Selects the route of a rescue. Any status is allowed here, because each route asks for its own access.
    Rescue(&'a pb::RescueThreadRunRequest),
}

/// Returns the run of an operation, if its status allows the operation.
///
/// # Errors
/// `NOT_FOUND` for an unknown run or one that is being deleted, `UNAVAILABLE` while it continues as new,
/// `INVALID_ARGUMENT` for a number that no thread ever had, and `FAILED_PRECONDITION` for the wrong status.
pub(crate) fn find<'a>(
    state: &'a State,
    tenant: &str,
    id: Option<&pb::WfRunId>,
    access: Access<'_>,
    version: MachineVersion,
) -> Result<&'a Run, Rejection> {
    // The contract spells the field of a migration differently.
    let field = if matches!(access, Access::Migrate) { "wfRun_id" } else { "wf_run_id" };
    let id = id.ok_or_else(|| Rejection::invalid(format!("Missing required field {field}.")))?;
    let missing = || Rejection::missing("WfRun", &key::path(id).join("_"));
    let run = state.run(&key::run(tenant, id)).ok_or_else(missing)?;

    // A run that continues as new is deleted on the way, and then begins again under its id.
    let is_renewing = run.history.renewal.is_some();
    let must_wait = match access {
        Access::Thread(_) | Access::Continue(_) | Access::Correct(_) => is_renewing,
        Access::Rescue(_) => is_renewing && run.is_being_deleted(),
        Access::Cancel | Access::Migrate | Access::Rerun => false,
    };
    if must_wait {
        let text = format!("WfRun {} is about to continue as new: try again.", id_text(run));
        return Err(Rejection::new(RejectionCode::Unavailable, text));
    }
    let cancels_renewal = is_renewing && matches!(access, Access::Cancel);
    if run.is_being_deleted() && !cancels_renewal {
        return Err(missing());
    }

    match access {
        Access::Thread(thread) => require_thread(run, thread)?,
        Access::Continue(thread) => {
            cancellation::require_not_cancelled(run)?;
            require_thread(run, thread)?;
        }
        Access::Correct(thread) => {
            require_thread(run, thread)?;
            // If the run no longer has the thread, the correction changes nothing.
            if run.thread(thread).is_some() {
                require_correctable(run)?;
            }
        }
        Access::Cancel => require_cancellable(run)?,
        Access::Migrate => require_movable(run, version)?,
        Access::Rerun => failed_cleanup::require_none(run)?,
        Access::Rescue(_) => {}
    }
    Ok(run)
}

fn id_text(run: &Run) -> String {
    key::path(&run.id()).join("_")
}

/// Returns the refusal of an operation. `predicate` continues the sentence "WfRun ID …".
fn refusal(run: &Run, predicate: &str) -> Rejection {
    Rejection::new(RejectionCode::FailedPrecondition, format!("WfRun {} {predicate}", id_text(run)))
}

fn require_thread(run: &Run, thread: i32) -> Result<(), Rejection> {
    if (0..=run.wf_run.greatest_threadrun_number).contains(&thread) {
        return Ok(());
    }
    Err(Rejection::invalid(format!("WfRun {} has no thread {thread}.", id_text(run))))
}

fn require_correctable(run: &Run) -> Result<(), Rejection> {
    cancellation::require_not_cancelled(run)?;
    if !cancellation::has_ended_for_good(run) {
        return Ok(());
    }
    let status = run.wf_run.status().as_str_name();
    let advice = "A rerun can begin with another value.";
    Err(refusal(run, &format!("has ended: it is {status}, so no step would read the variable. {advice}")))
}

fn require_cancellable(run: &Run) -> Result<(), Rejection> {
    if !cancellation::has_ended_for_good(run) || [CANCELLED, REPLACED].contains(&cancellation::failure_name(run)) {
        return Ok(());
    }
    let status = run.wf_run.status().as_str_name();
    Err(refusal(run, &format!("cannot be cancelled: it has ended, and is {status}.")))
}

/// A run with activations moves when it is rescued, and a later plan replaces one that it waits for (03/E-2411).
fn require_movable(run: &Run, version: MachineVersion) -> Result<(), Rejection> {
    let is_replanned = run.spec.is_resumable && version.is_at_least(REPAIR_OPTIONS);
    let is_rescuable = match run.wf_run.status() {
        LhStatus::Error => run.spec.is_resumable,
        LhStatus::Exception => is_replanned && forced::reopen(run).is_some(),
        _ => false,
    };
    if run.is_terminal() && !is_rescuable {
        return Err(refusal(run, &format!("has ended: it is {}.", run.wf_run.status().as_str_name())));
    }
    if run.wf_run.workflow_migration_plan_id.is_some() && !is_replanned {
        return Err(Rejection::new(RejectionCode::FailedPrecondition, "A migration is already in progress"));
    }
    Ok(())
}
