//! Removes from a key the events that go with the run that has used them (05/E-8151).
//!
//! A sender may still repeat such an event, and another run must not get it then. So the key remembers digests of its id
//! and its content for some time.

use xxhash_rust::xxh3::xxh3_64;

use super::{record_key, series};
use crate::{
    Effects, Rejection, Stamp, State,
    command::{auxiliary_record, run_wf::same_inputs},
    internal::{
        Correlation, ReleaseCorrelatedEvents,
        correlation::TakenEvent,
        deadline::{Kind, Retention},
    },
    invariants::invariant_broken,
    pb,
    run::{Run, milliseconds, waits::deadline},
};

/// Time after its arrival for which a removed event is recognised, in milliseconds. Providers of webhooks repeat a
/// delivery for some days, and let people resend it for up to a month.
const REMEMBERED_MS: i64 = 30 * 86_400_000;

/// Maximum number of the removed events that a key recognises. Each change of the key rewrites them, at 30 bytes each.
const REMEMBERED_MAX: usize = 4_096;

/// Removes the events that a run has got under these guids, unless they have a time to live of their own.
pub(in crate::command) fn release(
    state: &mut State,
    stamp: &Stamp,
    tenant: &str,
    message: &ReleaseCorrelatedEvents,
    effects: &mut Effects,
) {
    let Some(id) = &message.id else { return invariant_broken("the message has its ids") };
    let Some(mut record) = state.take_auxiliary(&record_key(tenant, id)) else { return };
    if record.deadlines.iter().any(|deadline| matches!(deadline.kind, Some(Kind::CorrelatedEventTtl(_)))) {
        return state.return_run(record);
    }
    let correlation = record.kind.as_key();
    for guid in &message.guids {
        let Some((event, event_id)) = series::remove_used(correlation, guid) else { continue };
        correlation.taken.extend(event_id.filter(|id| !id.is_empty()).map(|id| TakenEvent {
            id_digest: xxh3_64(id.as_bytes()),
            content_digest: same_inputs::digest(&event.content.unwrap_or_default()),
            until_ms: event.created_at.as_ref().map_or(0, milliseconds) + REMEMBERED_MS,
        }));
    }
    correlation.taken.drain(..correlation.taken.len().saturating_sub(REMEMBERED_MAX));
    auxiliary_record::put_back_or_delete(state, stamp, record, effects);
}

/// Refuses the repetition of a removed event.
///
/// # Errors
/// Those of 05/E-87.
pub(super) fn require_new(
    correlation: &Correlation,
    event_id: &str,
    content: &pb::VariableValue,
) -> Result<(), Rejection> {
    let id_digest = xxh3_64(event_id.as_bytes());
    let found = correlation.taken.iter().find(|taken| taken.id_digest == id_digest);
    found.map_or(Ok(()), |taken| Err(series::repetition(taken.content_digest == same_inputs::digest(content))))
}

/// Forgets the removed events whose time is over, and gives the record of a key a deadline for the next ones.
pub(in crate::command) fn forget_expired(record: &mut Run, now_ms: i64) {
    let Some(correlation) = record.kind.correlation_mut().filter(|it| !it.taken.is_empty()) else { return };
    correlation.taken.retain(|taken| taken.until_ms > now_ms);
    // The latest time serves all of them, because each other change of the key removes the earlier ones.
    let due_ms = correlation.taken.iter().map(|taken| taken.until_ms).max();
    record.deadlines.retain(|deadline| !matches!(deadline.kind, Some(Kind::Retention(_))));
    if let Some(due_ms) = due_ms {
        deadline::add(record, deadline::RUN_LEVEL, due_ms, Kind::Retention(Retention {}));
    }
}
