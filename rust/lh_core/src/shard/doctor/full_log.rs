//! Replays the full log on a fresh machine, from its first entry: the store must have exactly the resulting records
//! (I16).

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, PoisonError},
};

use lh_machine::{MachineConfig, State, Writes, internal, key, run::encoding::record};

use super::{Finding, replay, store};
use crate::{
    ports::Store,
    shard::{batching::chunks::ChunkAssembler, log::LogEntry},
};

/// Entries between two flushes of the replay. Bounds the records that are in memory twice. In tests, every large
/// command lies across a flush.
const ENTRIES_PER_FLUSH: usize = if cfg!(test) { 1 } else { 2_000 };

/// Number of different keys that are reported in full.
const KEYS_REPORTED_MAX: usize = 5;

/// A machine before its first entry.
pub struct FreshMachine {
    pub config: MachineConfig,
    /// Number of run shards that the data directory was created with. Others were added later.
    pub created_shards: u32,
}

/// Replays `entries` and compares the result with the content that the store will have after `writes`.
pub fn compare(
    part: &str,
    machine: FreshMachine,
    store: &Arc<dyn Store>,
    writes: &Writes,
    entries: &[LogEntry],
) -> Vec<Finding> {
    let first = entries.first().map_or(1, |entry| entry.index);
    if first != 1 {
        return vec![Finding::problem(
            part,
            format!("the whole log is needed for the replay, but it begins at entry {first}"),
        )];
    }
    let mut replayed = match replay_on_fresh_machine(machine, entries) {
        Ok(replayed) => replayed,
        Err(reason) => return vec![Finding::problem(part, format!("whole log: {reason}"))],
    };
    let (mut same, mut different) = (0_usize, Vec::new());
    let read = store::stream(store, writes, &mut |key, value| match replayed.remove(key) {
        Some(replayed_value) if replayed_value == value => same += 1,
        Some(_) => different.push((key.to_vec(), "differs between store and replay")),
        None => different.push((key.to_vec(), "is only in the store")),
    });
    if let Err(error) = read {
        return vec![Finding::problem(part, format!("it cannot be read to its end: {error}"))];
    }
    different.extend(replayed.into_keys().map(|key| (key, "is only in the replay")));
    if different.is_empty() {
        let count = entries.len();
        let text = format!("{count} log entries from the first one on produce the same {same} records, byte for byte");
        return vec![Finding::sound(part, text)];
    }
    let count = different.len();
    let reported = different.iter().take(KEYS_REPORTED_MAX);
    reported
        .map(|(key, difference)| {
            let name = String::from_utf8_lossy(key);
            Finding::problem(part, format!("whole log: {count} records differ, {name:?} ({key:02x?}) {difference}"))
        })
        .collect()
}

/// Returns the records that a store would have at the end of the log.
fn replay_on_fresh_machine(machine: FreshMachine, entries: &[LogEntry]) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, String> {
    let scratch = Arc::new(ScratchStore::default());
    let store: Arc<dyn Store> = scratch.clone();
    let mut state = State::new(machine.config.clone());
    // Shards were added later, so the replay must begin with the slots of the original shards.
    if machine.created_shards != machine.config.run_shards {
        let table = internal::SlotTable { shards: machine.created_shards, ..Default::default() };
        let applied = internal::AppliedRecord { counts_runs: true, slot_table: Some(table), ..Default::default() };
        state.load(&key::applied(), &record::with_format(&applied)).map_err(|corrupt| corrupt.0)?;
    }
    let mut chunks = ChunkAssembler::default();
    for some_entries in entries.chunks(ENTRIES_PER_FLUSH) {
        replay::replay(&mut state, &store, some_entries, &mut chunks)?;
        store.write(&state.take_flush_set().writes).map_err(|error| error.to_string())?;
        state.on_flushed();
        state.drop_finished(usize::MAX);
    }
    Ok(std::mem::take(&mut *scratch.0.lock().unwrap_or_else(PoisonError::into_inner)))
}

/// A temporary store in memory.
#[derive(Default)]
struct ScratchStore(Mutex<BTreeMap<Vec<u8>, Vec<u8>>>);

impl Store for ScratchStore {
    fn get_many(&self, keys: &[Vec<u8>]) -> io::Result<Vec<Option<Vec<u8>>>> {
        let entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(keys.iter().map(|key| entries.get(key).cloned()).collect())
    }

    fn scan(&self, start: &[u8], end: &[u8], limit: usize) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let range = entries.range(start.to_vec()..).take_while(|(key, _)| key.as_slice() < end);
        Ok(range.take(limit).map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    fn write(&self, writes: &Writes) -> io::Result<()> {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (key, value) in writes {
            match value {
                Some(value) => entries.insert(key.clone(), value.clone()),
                None => entries.remove(key),
            };
        }
        Ok(())
    }

    fn persist(&self) -> io::Result<()> {
        Ok(())
    }
}
