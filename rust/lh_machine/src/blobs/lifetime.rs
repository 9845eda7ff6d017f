//! Keeps a blob while it has a holder or a lease, and then deletes it (03/E-9404).

use super::{chunk_keys, record_key};
use crate::{
    Effects, Rejection, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{
        Blob, EraseBlob, HoldBlob,
        deadline::{Kind, Retention},
    },
    key,
    run::{Run, TreeRecord, waits::deadline},
    signatures::ledger::discard,
};

/// Time for which an upload waits for its first holder, in ms. A person may attach a file, and submit it the next day.
const UPLOAD_LEASE_MS: i64 = 86_400_000;

/// Time for which a blob waits for the call that a client has announced, in ms: several deadlines of a call.
const USE_LEASE_MS: i64 = 300_000;

fn lease_end_ms(blob: &Blob) -> i64 {
    blob.leased_at_ms.saturating_add(if blob.was_held { USE_LEASE_MS } else { UPLOAD_LEASE_MS })
}

/// Applies the message of a holder. A blob that does not exist ignores it, because any text may look like a name.
pub(crate) fn on_hold(state: &mut State, stamp: &Stamp, tenant: &str, hold: &HoldBlob, effects: &mut Effects) {
    let Some(mut record) = state.take_auxiliary(&record_key(tenant, &hold.id)) else { return };
    let TreeRecord::Blob(blob) = &mut record.kind else { return state.return_run(record) };
    match (blob.holders.binary_search(&hold.holder), hold.is_released) {
        (Ok(index), true) => drop(blob.holders.remove(index)),
        // The sender of a message has held, and its receiver releases, so the release may arrive first.
        (Err(_), true) if hold.is_of_message => blob.early_releases.push(hold.holder),
        (Err(_), false) if blob.early_releases.contains(&hold.holder) => {
            blob.early_releases.retain(|holder| *holder != hold.holder);
        }
        (Err(index), false) => {
            blob.holders.insert(index, hold.holder);
            blob.was_held = true;
        }
        (Ok(_), false) | (Err(_), true) => {}
    }
    put_back_or_delete(state, stamp, record, effects);
}

/// Returns the record of a blob to the state, with a timer if only its lease keeps it, or deletes it with its chunks.
pub(crate) fn put_back_or_delete(state: &mut State, stamp: &Stamp, mut record: Box<Run>, effects: &mut Effects) {
    let TreeRecord::Blob(blob) = &record.kind else { return state.put_run(record) };
    let end_ms = blob.holders.is_empty().then(|| lease_end_ms(blob));
    let mut context = state.context(stamp, effects);
    record.deadlines.clear();
    match end_ms {
        Some(end_ms) if end_ms > stamp.now_ms => {
            deadline::add(&mut record, deadline::RUN_LEVEL, end_ms, Kind::Retention(Retention {}));
            deadline::update_timer(&mut record, &mut context);
        }
        _ => deadline::cancel_timer(&mut record, &mut context),
    }
    match &record.kind {
        TreeRecord::Blob(blob) if end_ms.is_some_and(|end_ms| end_ms <= stamp.now_ms) => {
            state.pending_writes.extend(chunk_keys(&record.key, blob).map(|key| (key, None)));
            discard(state, &record);
        }
        _ => state.put_run(record),
    }
}

impl CommandBehavior for EraseBlob {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("EraseBlob", AdmissionClass::Removal)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        self.record_id.iter().map(|id| key::run(tenant, id)).collect()
    }

    /// Ends the lease of a blob that has lost its last holder, so that an erasure leaves nothing of it.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let Some(mut record) = self.record_id.as_ref().and_then(|id| state.take_auxiliary(&key::run(tenant, id)))
        else {
            return Ok(Reply::Done);
        };
        if let TreeRecord::Blob(blob) = &mut record.kind
            && blob.was_held
            && blob.holders.is_empty()
        {
            blob.leased_at_ms = 0;
        }
        put_back_or_delete(state, stamp, record, effects);
        Ok(Reply::Done)
    }
}
