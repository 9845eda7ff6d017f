//! Selects the entries of a damaged store that a new store can take over.
//!
//! These are all runs that can still be read, with the index entries, queue entries and timers derived from them. The
//! old entries of those tables are not copied, so that the new store is consistent.
//!
//! The caller passes every readable entry, in key order, to [`Salvage::entry`], and then all of them again to
//! [`Salvage::lost`]: an index entry that no saved run has belongs to a lost object.

use std::collections::BTreeSet;

use crate::{
    State, index,
    internal::AppliedRecord,
    key::{self, IndexKind},
    run::{
        Run,
        encoding::{archived_parts::PrecedingParts, record},
    },
    verify::{UnmatchedEntries, derived_entries, fingerprint},
};

/// Progress of one pass over a damaged store.
pub struct Salvage<'a> {
    state: &'a State,
    run: Option<Run>,
    /// Archived parts of the next run.
    parts: PrecedingParts,
    unmatched: UnmatchedEntries,
}

impl<'a> Salvage<'a> {
    /// Starts a pass. `state` has loaded the readable entries of the resident tables.
    pub fn new(state: &'a State) -> Self {
        Self { state, run: None, parts: PrecedingParts::default(), unmatched: UnmatchedEntries::new() }
    }

    /// Processes the next entry of the damaged store, and passes the resulting entries of the new one to `keep`.
    /// `whole` is the value with its large values (`run/encoding/large_values/`).
    pub fn entry(&mut self, key: &[u8], value: &[u8], whole: &[u8], keep: &mut dyn FnMut(Vec<u8>, Vec<u8>)) {
        match key.first() {
            Some(&key::TABLE_INDEX) => self.toggle(fingerprint(key, index::normalized_value(key, value))),
            // The timer of a permit pool belongs to no run, so it is copied. The entries in the next arm are derived
            // again, and the saved runs are counted when the new store is opened.
            Some(&key::TABLE_TIMER) if key::permit_pool_of_timer(key).is_some() => keep(key.to_vec(), value.to_vec()),
            Some(&key::TABLE_QUEUE | &key::TABLE_TIMER | &key::TABLE_COUNT | &key::TABLE_CLAIM) => {}
            Some(&key::TABLE_APPLIED) => {
                let applied = AppliedRecord { counts_runs: false, ..self.state.applied().clone() };
                keep(key.to_vec(), record::with_format(&applied));
            }
            Some(&key::TABLE_TREE) => {
                let parts = self.parts.clone().take(key);
                let Some(joined) = self.parts.join(key, whole) else { return };
                let Some(derived) = (if key::is_run(key) { self.run(key, &joined) } else { self.part(key, whole) })
                else {
                    return;
                };
                parts.into_iter().for_each(|(part, value)| keep(part, value));
                keep(key.to_vec(), value.to_vec());
                for (entry, value) in derived {
                    if entry.first() == Some(&key::TABLE_INDEX) {
                        self.toggle(fingerprint(&entry, &value));
                    }
                    // Checkpoints have records of their own, which are processed like all others.
                    if entry.first() != Some(&key::TABLE_TREE) {
                        keep(entry, value);
                    }
                }
            }
            _ => keep(key.to_vec(), value.to_vec()),
        }
    }

    /// Returns the name of the object of an index entry, if the object was not saved. For the second pass.
    pub fn lost(&self, key: &[u8], value: &[u8]) -> Option<String> {
        if key.first() != Some(&key::TABLE_INDEX)
            || !self.unmatched.contains(&fingerprint(key, index::normalized_value(key, value)))
        {
            return None;
        }
        let key::IndexKey { kind, id_text: id, .. } = key::parse_index(key)?;
        let run = id.split('/').next().unwrap_or_default();
        Some(match kind {
            IndexKind::WfRun | IndexKind::Child | IndexKind::Title | IndexKind::Case => format!("WfRun {id}"),
            IndexKind::ReleasedBlob => return None,
            IndexKind::ScheduledWfRun => format!("schedule {id}"),
            IndexKind::CorrelatedEvent => format!("correlated event {id}"),
            _ => format!("{PARTS}{run}"),
        })
    }

    /// Returns the entries derived from a run record; `None` if the record is unusable.
    fn run(&mut self, key: &[u8], value: &[u8]) -> Option<Vec<(Vec<u8>, Vec<u8>)>> {
        self.run = None;
        let record = record::decode(value).ok()?;
        if record.wf_run.is_none() {
            return Some(Vec::new());
        }
        let run = self.state.bind(key, record, 0).ok()?;
        let derived = derived_entries(&run);
        self.run = Some(run);
        Some(derived)
    }

    /// Returns the entries derived from a further record of the preceding run; `None` if the record is unusable.
    fn part(&self, key: &[u8], value: &[u8]) -> Option<Vec<(Vec<u8>, Vec<u8>)>> {
        let run = self.run.as_ref().filter(|run| key::belongs_to_run(key, &run.key))?;
        if key::is_node(key) {
            return Some(index::of_node(run, &record::decode_node(value).ok()?));
        }
        if key::is_workflow_event(key) {
            return Some(
                index::of_workflow_event(run, &record::decode_workflow_event(value).ok()?).into_iter().collect(),
            );
        }
        Some(Vec::new())
    }

    /// Notes that an index entry was found or derived. The two cancel out, so only entries without a match remain.
    fn toggle(&mut self, fingerprint: u128) {
        if !self.unmatched.remove(&fingerprint) {
            self.unmatched.insert(fingerprint);
        }
    }
}

/// Prefix of the name of data that a saved run has lost.
const PARTS: &str = "parts of WfRun ";

/// Removes the names "parts of WfRun X" from `lost` if it also names the whole run X.
pub fn without_parts_of_lost_runs(mut lost: BTreeSet<String>) -> BTreeSet<String> {
    let whole: BTreeSet<String> =
        lost.iter().filter_map(|name| Some(name.strip_prefix("WfRun ")?.to_owned())).collect();
    lost.retain(|name| name.strip_prefix(PARTS).is_none_or(|run| !whole.contains(run)));
    lost
}
