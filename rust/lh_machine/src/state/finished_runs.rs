//! Encodes finished runs before the next flush and removes them from memory (decision 002).
//!
//! They are encoded only once, while they are still in the processor's caches. Until the store has such a record,
//! [`State::unflushed_record`] returns it: it must be called before a run that is not in memory is read from the store.

use std::sync::Arc;

use super::{
    FlushSet, State,
    flush::{FlushSetOptions, encode_run, slice},
};
use crate::run::{
    Run,
    encoding::{archived_parts, large_values::SharingLevel, record::CLOSED_NODE_RUNS_INLINE_MAX},
    waits::events::WORKFLOW_EVENTS_INLINE_MAX,
};

/// Runs in memory that have finished since the last flush set was started.
#[derive(Debug, Default)]
pub(super) struct FinishedRuns {
    keys: Vec<Vec<u8>>,
    /// Approximate number of objects in these runs.
    objects: usize,
}

impl FinishedRuns {
    /// Adds a finished run.
    pub(super) fn add(&mut self, run: &Run) {
        self.keys.push(run.key.clone());
        self.objects += run.objects();
    }
}

impl State {
    /// Encodes finished runs and removes them from memory, once they have about `objects` objects together. Processes
    /// about that many objects per call, more if very many runs wait. Returns whether a run was removed, which
    /// invalidates earlier checks that it is in memory.
    pub fn pack(&mut self, objects: usize) -> bool {
        if self.run_cache.finished_runs.objects < objects {
            return false;
        }
        let mut left = slice(objects, self.run_cache.finished_runs.keys.len());
        let mut has_left = false;
        while left > 0
            && let Some(key) = self.run_cache.finished_runs.keys.pop()
        {
            let Some(mut run) = self.run_cache.take_packable(&key) else { continue };
            let objects = run.objects();
            left = left.saturating_sub(objects);
            self.run_cache.finished_runs.objects = self.run_cache.finished_runs.objects.saturating_sub(objects);
            let set = FlushSetOptions {
                number: self.flush_progress.started_set + 1,
                is_short: self.flush_progress.is_short,
                sharing: SharingLevel::None,
                is_last: true,
            };
            let bytes = encode_run(&mut run, set, &mut self.pending_writes, &mut self.count_changes);
            self.add_pending_bytes(bytes);
            has_left = true;
        }
        if self.run_cache.finished_runs.keys.is_empty() {
            self.run_cache.finished_runs.objects = 0;
        }
        has_left
    }

    /// Sets the complete flush set that is being written to the store. Its records can be read
    /// here until [`State::on_flushed`].
    pub fn set_flushing(&mut self, set: Arc<FlushSet>) {
        self.flush_progress.handed_over = Some(set);
    }

    /// Returns a record that the store does not have yet; `Some(None)` = it was deleted.
    pub(crate) fn unflushed_record(&self, key: &[u8]) -> Option<&Option<Vec<u8>>> {
        let open_set = || self.flush_progress.open_set.as_ref()?.writes.get(key);
        let handed_over = || self.flush_progress.handed_over.as_ref()?.writes.get(key);
        self.pending_writes.get(key).or_else(open_set).or_else(handed_over)
    }
}

/// Returns whether a flush would write the run as a single record. Runs with spilled records stay in memory, because
/// those records must remain readable together with the run.
pub(super) fn is_one_record(run: &Run) -> bool {
    run.nodes.len() <= CLOSED_NODE_RUNS_INLINE_MAX
        && run.events.workflow_events().count() <= WORKFLOW_EVENTS_INLINE_MAX
        && !archived_parts::is_split(run)
        && !run.may_have_large_values()
}
