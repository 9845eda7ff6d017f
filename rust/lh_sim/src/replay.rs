//! Replays the log from its first entry through a new machine. The result must equal the store (I16), and the time in
//! the log must neither go back nor be far ahead (I11).

use lh_core::shard::{batching::chunks::ChunkAssembler, log::LogEntry};
use lh_machine::{MachineConfig, State, apply, load_records, run::encoding::normalize};

use crate::{checker::Violation, devices::store::StoreEntries};

/// Time in ms by which an entry's stamp may be ahead of the correct time: more than any uncorrected clock is wrong.
const CLOCK_AHEAD_MAX_MS: i64 = 10_000;

/// Applies all entries and returns the writes of one final flush. `now_ms` is the correct time, in ms since the epoch.
///
/// # Errors
/// Time went back or far ahead, or an entry cannot be read.
pub fn replay(config: MachineConfig, log: &[&LogEntry], now_ms: i64) -> Result<StoreEntries, Violation> {
    let shard = config.shard;
    let mut state = State::new(config);
    let mut latest_ms = i64::MIN;
    let mut chunks = ChunkAssembler::default();
    for entry in log {
        if entry.is_membership {
            state.set_applied(entry.index, entry.term);
            continue;
        }
        let batch = chunks
            .decode_entry(&entry.data)
            .map_err(|error| violation("I19", format!("entry {} of shard {shard}: {error}", entry.index)))?;
        if let Some(stamp) = batch.stamp {
            if stamp.now_ms < latest_ms {
                let text =
                    format!("entry {} of shard {shard} is stamped {}, after {latest_ms}", entry.index, stamp.now_ms);
                return Err(violation("I11", text));
            }
            if stamp.now_ms > now_ms + CLOCK_AHEAD_MAX_MS {
                let ahead_ms = stamp.now_ms - now_ms;
                let text = format!("entry {} of shard {shard} is stamped {ahead_ms} ms after the end", entry.index);
                return Err(violation("I11", text));
            }
            latest_ms = stamp.now_ms;
            for command in &batch.commands {
                // A record that the log has not created does not exist.
                load_records(&mut state, command, |keys| Ok(vec![None; keys.len()]))
                    .map_err(|text| violation("I16", text))?;
                apply(&mut state, &stamp, command);
            }
        }
        state.set_applied(entry.index, entry.term);
    }
    let writes = state.take_flush_set().writes;
    Ok(writes.into_iter().filter_map(|(key, value)| Some((key, value?))).collect())
}

/// Returns the differences between the store and the replay.
pub fn compare(shard: u32, stored: &StoreEntries, replayed: &StoreEntries) -> Vec<Violation> {
    let (stored, replayed) = match (normalize::split_records(stored), normalize::split_records(replayed)) {
        (Ok(stored), Ok(replayed)) => (stored, replayed),
        (Err(corrupt), _) | (_, Err(corrupt)) => {
            return vec![violation("I16", format!("shard {shard}: {}", corrupt.0))];
        }
    };
    let keys = stored.keys().chain(replayed.keys()).filter(|key| stored.get(*key) != replayed.get(*key));
    let mut keys: Vec<&Vec<u8>> = keys.collect();
    keys.sort_unstable();
    keys.dedup();
    let first = keys.iter().take(3).map(|key| {
        let kind = match (stored.get(*key), replayed.get(*key)) {
            (Some(_), None) => "only in the store",
            (None, Some(_)) => "only in the replay",
            _ => "different",
        };
        violation(
            "I16",
            format!("shard {shard}: {} entries differ; {:?} is {kind}", keys.len(), String::from_utf8_lossy(key)),
        )
    });
    first.collect()
}

fn violation(rule: &'static str, text: String) -> Violation {
    Violation { rule, text }
}
