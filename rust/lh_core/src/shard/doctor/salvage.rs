//! Copies the readable records of a damaged store to a new one, see [`lh_machine::salvage`].

use std::{collections::BTreeSet, sync::Arc};

use lh_machine::{
    MachineConfig, Writes,
    salvage::{Salvage, without_parts_of_lost_runs},
};

use super::store::{stream, whole_entry};
use crate::{
    ports::Store,
    shard::opening::open::{self, OpenError},
};

/// Bytes that are written at a time.
const BATCH_BYTES: usize = 4 << 20;

/// Copies the intact records of `damaged`, which skips what it cannot read, to the empty store `new`. Returns the kinds
/// and ids of lost objects, as far as other records name them.
///
/// # Errors
/// A store fails, or the record of the applied entry is lost, without which a shard cannot work.
pub fn salvage(
    config: MachineConfig,
    damaged: &Arc<dyn Store>,
    new: &Arc<dyn Store>,
) -> Result<BTreeSet<String>, OpenError> {
    let shard = config.shard;
    let store_error = |source| OpenError::Store { shard, source };
    let state = open::load(config, damaged)?;
    if state.applied().index == 0 {
        let detail = "the record that names the store's log entry is lost".to_owned();
        return Err(OpenError::Damaged { shard, detail });
    }
    let mut salvage = Salvage::new(&state);
    let (mut writes, mut bytes, mut result) = (Writes::new(), 0, Ok(()));
    stream(damaged, &Writes::new(), &mut |key, value| {
        let whole = whole_entry(damaged, &Writes::new(), key, value);
        salvage.entry(key, value, &whole, &mut |key, value| {
            bytes += key.len() + value.len();
            writes.insert(key, Some(value));
        });
        if bytes >= BATCH_BYTES && result.is_ok() {
            result = new.write(&std::mem::take(&mut writes));
            bytes = 0;
        }
    })
    .map_err(store_error)?;
    result.and_then(|()| new.write(&writes)).and_then(|()| new.persist()).map_err(store_error)?;
    let mut lost = BTreeSet::new();
    stream(damaged, &Writes::new(), &mut |key, value| lost.extend(salvage.lost(key, value))).map_err(store_error)?;
    Ok(without_parts_of_lost_runs(lost))
}
