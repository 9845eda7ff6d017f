//! Stores records that are handled like those of runs: early events, correlation keys, schedules.

use super::correlated_event;
use crate::{
    Effects, Stamp, State,
    run::{Run, TreeRecord, waits::deadline, waits::early_events},
};

/// Puts the record back, or deletes it with its timer and its index entries once it is empty.
pub(crate) fn put_back_or_delete(state: &mut State, stamp: &Stamp, mut record: Box<Run>, effects: &mut Effects) {
    correlated_event::taken_events::forget_expired(&mut record, stamp.now_ms);
    let mut context = state.context(stamp, effects);
    if record.deadlines.is_empty() {
        deadline::cancel_timer(&mut record, &mut context);
    } else {
        deadline::update_timer(&mut record, &mut context);
    }
    let is_needed = match &record.kind {
        TreeRecord::Run | TreeRecord::EarlyEvents => false,
        TreeRecord::CorrelationKey(correlation) => !correlated_event::is_empty(correlation),
        TreeRecord::Schedule(_) | TreeRecord::KeptSignature(_) | TreeRecord::SignatureLedger(_) => true,
        TreeRecord::LegalHolds(_) | TreeRecord::HeldItem(_) | TreeRecord::Blob(_) => true,
    };
    if is_needed || !record.events.is_empty() {
        state.put_run(record);
        return;
    }
    for entry in &record.stored.index {
        context.writes.insert(entry.clone(), None);
    }
    let id = record.id();
    state.mark_deleted(&record.key, record.children);
    early_events::record(state, &record.tenant, &id, false);
}
