//! Reads the result of an activation as the servers that wrote an old log did.
//!
//! A worker may be newer than its server, and report fields that the server does not know. The log has the whole
//! report, but that server ignored these fields. A server that applies the log again must ignore them too.

use crate::{
    MachineVersion,
    admin::ActivationResult,
    version::{
        BLOCKED_TASKS, CLEANUP_CHECK, DROPPED_EVENT_RECORDS, LONG_TEXTS, POSTPONED_CANCELLATION, QUEUED_CALLS,
        REPAIR_OPTIONS, REPLAYED_FIXES, RUN_DESCRIPTIONS, WATCHED_VALUES,
    },
};

/// Clears fields that were added after this version.
pub(super) fn clear_later_fields(result: &mut ActivationResult, version: MachineVersion) {
    if version.is_before(REPAIR_OPTIONS)
        && let Some(failure) = &mut result.failure
    {
        failure.pending_cleanup.clear();
    }
    if version.is_before(DROPPED_EVENT_RECORDS) {
        result.handler_failures.clear();
    }
    if version.is_before(RUN_DESCRIPTIONS) {
        (result.log, result.call_trace) = (String::new(), None);
    }
    if version.is_before(POSTPONED_CANCELLATION) {
        result.steps.iter_mut().for_each(|step| (step.is_shielded, step.precedes_cancellation) = (false, false));
    }
    if version.is_before(REPLAYED_FIXES) {
        result.tape.clear();
    }
    if version.is_before(CLEANUP_CHECK) {
        result.steps.iter_mut().for_each(|step| step.is_cleanup = false);
    }
    if version.is_before(BLOCKED_TASKS) {
        result.has_caught_children = false;
    }
    if version.is_before(LONG_TEXTS) {
        result.pieces.clear();
    }
    if version.is_before(WATCHED_VALUES) {
        result.signed_changes.clear();
        result.steps.iter_mut().for_each(|step| step.signed_values.clear());
        result.failure.iter_mut().for_each(|failure| failure.unsigned_values.clear());
    }
    if version.is_before(QUEUED_CALLS)
        && let Some(joins) = &mut result.joins
    {
        joins.queued_calls.clear();
    }
}
