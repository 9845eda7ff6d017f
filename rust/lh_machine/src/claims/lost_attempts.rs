//! Decides what follows when a worker dies with an attempt (04/E-2310 to E-2312).
//!
//! A task that kills its worker takes all other attempts of that process with it. They are then retried together, and
//! die together again. So a task that was lost twice in a row is *quarantined*: a worker executes only one such attempt
//! at a time, and announces when it begins. The second loss uses no retry, nor does a later loss before that start.

use crate::{
    internal::{TaskState, deadline::ClaimState},
    invariants::invariant_broken,
    pb::{self, task_attempt},
    run::{Run, TaskRunRef},
};

/// Number of losses in a row after which a task is quarantined. One loss is usual when a machine fails.
const LOSSES_BEFORE_QUARANTINE: u32 = 2;

/// Maximum number of a task's losses that use no retry. Each needs space in the record of the TaskRun.
const EXCUSED_LOSSES_MAX: u32 = 50;

/// Returns whether an attempt with this claim is quarantined. Only workers that reconcile their claims support
/// quarantine.
pub(crate) fn is_quarantined(task: &TaskState, claim: ClaimState) -> bool {
    task.losses_in_a_row >= LOSSES_BEFORE_QUARANTINE && is_reconciled_by_worker(claim)
}

fn is_reconciled_by_worker(claim: ClaimState) -> bool {
    claim.origin.is_some_and(|origin| origin.worker != 0)
}

/// Records that the worker of a running attempt is gone, before the attempt times out. `evidence` is the start of the
/// attempt's error message.
pub(crate) fn record_loss(run: &mut Run, at: TaskRunRef, claim: ClaimState, evidence: &str) {
    let Some((task_run, task)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    // A quarantined attempt that has not announced its start was only waiting, so it cannot have killed the worker.
    let has_waited = is_quarantined(task, claim) && !claim.has_begun_apart;
    if !has_waited {
        task.losses_in_a_row += 1;
    }
    // Unlike `has_waited`, this includes the loss that has just led to the quarantine.
    let may_be_bystander = is_quarantined(task, claim) && !claim.has_begun_apart;
    if may_be_bystander && task.excused_losses < EXCUSED_LOSSES_MAX {
        task.excused_losses += 1;
        task_run.total_attempts = task_run.total_attempts.saturating_add(1);
    }
    let has_retry = (task_run.attempts.len() as i64) < i64::from(task_run.total_attempts);
    let advice = if claim.has_begun_apart {
        format!(
            " This task probably kills its worker, for example by using up its memory: that has happened {} times in a \
             row, even without the other tasks that were lost with it.",
            task.losses_in_a_row
        )
    } else if has_retry {
        String::new()
    } else {
        " The task may have begun, so only a retry runs it again: if that is safe, raise its `retries`.".to_owned()
    };
    if let Some(attempt) = task_run.attempts.last_mut() {
        let message = format!("{evidence}: it has died or lost its connection.{advice}");
        let error = pb::LhTaskError { r#type: pb::LhErrorType::Timeout as i32, message };
        attempt.result = Some(task_attempt::Result::Error(error));
    }
}

/// Records that a worker has survived an attempt.
pub(crate) fn record_survival(run: &mut Run, at: TaskRunRef) {
    if let Some((_, task)) = run.task_mut(at) {
        task.losses_in_a_row = 0;
    }
}
