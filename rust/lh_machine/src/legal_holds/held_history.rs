//! Keeps what a held run drops when it continues as new, or when an unread event expires (07/E-8173).
//!
//! The run goes on as without a hold. Each dropped item gets a numbered record, which is deleted after the last hold has
//! been lifted. The mark has the next number, so keeping an item needs no record but the root.

use prost::Message;

use super::{HOLDS_ID, id_below, is_held, root_of};
use crate::{
    Effects, Stamp, State,
    admin::HeldItem,
    internal::{
        LegalHolds,
        deadline::{Kind, Retention},
    },
    key,
    read::held_items,
    run::{
        Run, TreeRecord,
        encoding::tree_record::new_auxiliary,
        related_runs::Children,
        waits::{deadline, early_events},
    },
    signatures::ledger::discard,
};

/// The start of the last id of an item's record.
const ITEM_ID_PREFIX: &str = "/held-";

/// Maximum number of items that one timer deletes. Each must be read, and may have values of several MiB.
const EXPIRED_ITEMS_MAX: u64 = 32;

/// Stores items of one case. Its root must be in memory, and not taken out.
pub(crate) fn keep(state: &mut State, tenant: &str, items: Vec<HeldItem>) {
    let Some(root) = items.first().and_then(|item| item.wf_run_id.as_ref()).map(|id| key::root_id(id).to_owned())
    else {
        return;
    };
    let mut numbers = 0..0;
    early_events::change_any_children(state, &key::run(tenant, &root_of(&root)), |children| {
        if let Some(mark) = children.get_mut(HOLDS_ID) {
            numbers = mark.next_held_item..mark.next_held_item + items.len() as u64;
            mark.next_held_item = numbers.end;
        }
    });
    for (number, item) in numbers.zip(items) {
        let mut record = new_auxiliary(tenant, &id_below(&root, format!("{ITEM_ID_PREFIX}{number}")), Children::new());
        record.add_grown_bytes(item.encoded_len());
        record.kind = TreeRecord::HeldItem(item.encode_to_vec());
        state.put_run(record);
    }
}

/// Returns the unread events that a held record loses by `now_ms`.
pub(crate) fn expiring_events(state: &State, record: &Run, now_ms: i64) -> Vec<HeldItem> {
    let due = record.deadlines.iter().filter(|deadline| deadline.due_ms <= now_ms);
    let events = due.filter_map(|deadline| match &deadline.kind {
        Some(Kind::EventRetention(it)) if is_held(state, record) => {
            record.events.external(&it.external_event_def, &it.guid).filter(|event| !event.claimed)
        }
        _ => None,
    });
    events.map(|event| held_items::of_event(state, record, event)).collect()
}

/// Returns the keys of the items that the next timer of a record deletes, if that record has the holds of a case.
pub(crate) fn expired_keys(state: &State, record_key: Option<&Vec<u8>>) -> Vec<Vec<u8>> {
    let Some(record) = record_key.and_then(|key| state.record(key)) else { return Vec::new() };
    let TreeRecord::LegalHolds(holds) = &record.kind else { return Vec::new() };
    next_expired(record, holds)
}

fn next_expired(record: &Run, holds: &LegalHolds) -> Vec<Vec<u8>> {
    let (id, end) = (record.id(), holds.expired_before.min(holds.first_item + EXPIRED_ITEMS_MAX));
    let key_of = |number| key::run(&record.tenant, &id_below(key::root_id(&id), format!("{ITEM_ID_PREFIX}{number}")));
    (holds.first_item..end).map(key_of).collect()
}

/// Deletes the next items that no hold needs.
pub(crate) fn on_timer(state: &mut State, stamp: &Stamp, mut record: Box<Run>, effects: &mut Effects) {
    let TreeRecord::LegalHolds(holds) = &record.kind else { return state.put_run(record) };
    let keys = next_expired(&record, holds);
    for key in &keys {
        if let Some(item) = state.take_auxiliary(key) {
            discard(state, &item);
        }
    }
    if let TreeRecord::LegalHolds(holds) = &mut record.kind {
        holds.first_item += keys.len() as u64;
    }
    settle(state, stamp, record, effects);
}

/// Returns the record of the holds to the state, with a timer if items are left to delete, or deletes it if it is empty.
pub(super) fn settle(state: &mut State, stamp: &Stamp, mut record: Box<Run>, effects: &mut Effects) {
    let TreeRecord::LegalHolds(holds) = &record.kind else { return state.put_run(record) };
    let (has_expired, is_in_force) = (holds.first_item < holds.expired_before, !holds.in_force.is_empty());
    let mut context = state.context(stamp, effects);
    record.deadlines.clear();
    deadline::cancel_timer(&mut record, &mut context);
    if has_expired {
        deadline::add(&mut record, deadline::RUN_LEVEL, stamp.now_ms, Kind::Retention(Retention {}));
        deadline::update_timer(&mut record, &mut context);
    }
    if has_expired || is_in_force { state.put_run(record) } else { discard(state, &record) }
}
