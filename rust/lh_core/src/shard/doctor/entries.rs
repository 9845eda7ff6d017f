//! Checks the entries of one shard's log.
//!
//! Each entry must be decodable, terms must never decrease, and stamps may go back only if a clock was corrected
//! (I11, I19).

use super::Finding;
use crate::shard::{batching::chunks::ChunkAssembler, limits, log::RecoveredShard};

/// Returns the problems of the entries. The log reader has already checked their bytes and indexes.
pub fn check(part: &str, log: &RecoveredShard) -> Vec<Finding> {
    let mut findings = Vec::new();
    let (mut term, mut now_ms) = (log.compacted_to.1, i64::MIN);
    let mut chunks = ChunkAssembler::default();
    for entry in &log.entries {
        if entry.term < term {
            let text = format!("log entry {} has term {}, after an entry with term {term}", entry.index, entry.term);
            findings.push(Finding::problem(part, text));
        }
        term = entry.term;
        if entry.is_membership {
            continue;
        }
        match chunks.decode_entry(&entry.data) {
            Ok(batch) => {
                // The first entry of a leader has no stamp.
                let Some(stamp_ms) = batch.stamp.map(|stamp| stamp.now_ms) else { continue };
                let set_back_ms = now_ms.saturating_sub(stamp_ms);
                // A leader follows its clock back only by a large step, so a small step is a fault.
                if (1..=limits::CLOCK_SET_BACK_MIN_MS).contains(&set_back_ms) {
                    let text = format!(
                        "log entry {} has a stamp {set_back_ms} ms before that of the previous entry",
                        entry.index
                    );
                    findings.push(Finding::problem(part, text));
                }
                now_ms = stamp_ms;
            }
            Err(error) => {
                let text =
                    format!("log entry {} cannot be read ({error}): perhaps a newer version wrote it", entry.index);
                findings.push(Finding::problem(part, text));
            }
        }
    }
    findings
}
