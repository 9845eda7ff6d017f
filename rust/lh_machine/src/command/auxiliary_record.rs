//! Stores records that are handled like those of runs but are none: events posted in
//! advance, correlation keys, schedules.

use super::correlated_event;
use crate::{
    Effects, Stamp, State,
    run::{Run, TreeRecord, deadline, early_events, events::RunEvents},
};

/// Deletes the events that were posted to an id in advance. The record of a run stays unchanged.
pub(crate) fn delete_early_events(state: &mut State, stamp: &Stamp, run_key: &[u8], effects: &mut Effects) {
    let Some(mut record) = state.take_auxiliary(run_key) else { return };
    if matches!(record.kind, TreeRecord::EarlyEvents) {
        record.events = RunEvents::default();
        record.deadlines.clear();
    }
    put_back_or_delete(state, stamp, record, effects);
}

/// Puts the record back, or deletes it with its timer and its index entries once it is empty.
pub(super) fn put_back_or_delete(state: &mut State, stamp: &Stamp, mut record: Box<Run>, effects: &mut Effects) {
    let mut context = state.context(stamp, effects);
    if record.deadlines.is_empty() {
        deadline::cancel_timer(&mut record, &mut context);
    } else {
        deadline::update_timer(&mut record, &mut context);
    }
    let is_needed = match &record.kind {
        TreeRecord::Run | TreeRecord::EarlyEvents => false,
        TreeRecord::CorrelationKey(correlation) => !correlated_event::is_empty(correlation),
        TreeRecord::Schedule(_) => true,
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
