//! Applies the entries that the log has beyond the store, in memory only, as a start would.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use lh_machine::{State, apply, internal::Batch, load_records, run::encoding::archived_parts::read_records};

use crate::{
    ports::Store,
    shard::{batching::chunks::ChunkAssembler, log::LogEntry},
};

/// Applies all entries that `state` lacks. The error says at which entry and why a start would fail.
///
/// `chunks` has the beginning of a large command that earlier entries have left unfinished.
pub fn replay(
    state: &mut State,
    store: &Arc<dyn Store>,
    entries: &[LogEntry],
    chunks: &mut ChunkAssembler,
) -> Result<(), String> {
    let applied = state.applied().index;
    for entry in entries.iter().filter(|entry| entry.index > applied) {
        let describe = |reason: String| format!("log entry {} cannot be applied: {reason}", entry.index);
        if !entry.is_membership {
            let batch = chunks.decode_entry(&entry.data).map_err(|error| describe(error.to_string()))?;
            apply_batch(state, store, &batch).map_err(describe)?;
        }
        state.set_applied(entry.index, entry.term);
    }
    Ok(())
}

/// Applies the commands of a batch, with the records that they need from the store. The effects are dropped: a server
/// that starts derives them from the state. The error says why a server would fail; the state must be discarded then.
pub fn apply_batch(state: &mut State, store: &Arc<dyn Store>, batch: &Batch) -> Result<(), String> {
    let stamp = batch.stamp.unwrap_or_default();
    for command in &batch.commands {
        let read =
            |keys: &[Vec<u8>]| read_records(keys, |keys| store.get_many(keys)).map_err(|error| error.to_string());
        load_records(state, command, read)?;
        // A panic here would stop a server at this entry.
        catch_unwind(AssertUnwindSafe(|| apply(state, &stamp, command)))
            .map_err(|_| "the machine panicked (its message is above)".to_owned())?;
    }
    Ok(())
}
