//! Caches runs in memory: loads them on demand, pins them for waiting commands, and evicts the least recently used.
//!
//! A command *takes* its run out of the cache and *puts* it back afterwards. A run is *dirty* from then until it is
//! encoded for a flush, and can be evicted only once the store has it. *Auxiliary* records, such as schedules and
//! correlation keys, have the type `Run` too and are cached in the same way.
//!
//! The machine never reads the store. The shard fetches the records that a command needs, and hands them to
//! [`State::insert`]. The key of a run is then in one of three places, and a key in none of them must be fetched:
//!
//! * `runs` has the run itself.
//! * `absent` says that the store has no such record.
//! * `deleted_runs` says that the run was deleted, although the store may still have it.
//!
//! A run leaves `runs` in three ways. [`State::evict`] removes stored runs when memory is short, and
//! [`State::drop_finished`] removes finished runs after their flush. `take_packable` removes a finished run before the
//! flush, and the run's encoded record then waits among the pending writes. None of them removes a pinned run.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    sync::Arc,
};

use foldhash::fast::RandomState;
use indexmap::IndexMap;

use super::{
    CorruptRecord, State,
    finished_runs::{FinishedRuns, is_one_record},
    flush::{FlushProgress, slice},
};
use crate::{
    blobs::holders::HolderTracker,
    change_feed::ChangeTracker,
    internal, key,
    mutants::{self, Mutant},
    operations::migrate::MigrationState,
    pb,
    run::{
        Run,
        encoding::{large_values, record},
        related_runs::{self, Children},
    },
    spec::CompiledWfSpec,
    trace,
};

/// Runs in memory, and keys of runs that do not exist.
#[derive(Debug, Default)]
pub(super) struct RunCache {
    /// A task looks its run up a dozen times, so this is a hash table. Its order does not depend on the hashes.
    pub(super) runs: IndexMap<Vec<u8>, Box<Run>, RandomState>,
    /// Key of the run that was taken last. Usually that run is the next one to be put back.
    last_taken: Vec<u8>,
    /// Keys of the runs that have changed since the latest flush set was started. The next set takes all of them.
    pub(super) dirty: BTreeSet<Vec<u8>>,
    /// Keys for which a fetch has found no record. A key is removed with its last pin, or when it gets a record.
    absent: BTreeSet<Vec<u8>>,
    /// Deleted runs, each with the number of the flush set that deletes it in the store (0 = already deleted there) and
    /// the remaining runs below it.
    deleted_runs: BTreeMap<Vec<u8>, (u64, Children)>,
    /// NodeRuns with records of their own.
    pub(super) nodes: SpilledRecordCache<internal::NodeRecord>,
    /// WorkflowEvents with records of their own.
    pub(super) workflow_events: SpilledRecordCache<pb::WorkflowEvent>,
    deferred_drops: DeferredDrops,
    pub(super) finished_runs: FinishedRuns,
    /// Number of the pins of each pinned key.
    pins: BTreeMap<Vec<u8>, usize>,
    /// Previous state of the runs that the current command uses, if its changes are recorded.
    change_tracker: Option<ChangeTracker>,
    /// The records that the current command uses, if it concerns blobs.
    holder_tracker: HolderTracker,
    /// Increases whenever a run is loaded or changed, and so orders the runs for eviction.
    use_counter: u64,
    /// Estimated size of `runs`, in bytes. A run does not count while it is taken out.
    pub(super) bytes: usize,
}

/// Data that the store has and that is no longer needed in memory. It is dropped in slices, because dropping it all at
/// once would delay commands.
#[derive(Debug, Default)]
struct DeferredDrops {
    runs: Vec<Vec<u8>>,
    nodes: Vec<btree_map::IntoIter<Vec<u8>, internal::NodeRecord>>,
    workflow_events: Vec<btree_map::IntoIter<Vec<u8>, pb::WorkflowEvent>>,
}

/// Records of a run that are stored separately from the run's own record.
#[derive(Debug)]
pub(super) struct SpilledRecordCache<T> {
    /// Records that were fetched for a command; `None` = the store has no such record.
    fetched: BTreeMap<Vec<u8>, Option<T>>,
    /// Records that were spilled in a flush set that the store may not have yet. A command that was checked before the
    /// spill can still read them.
    pub(super) unflushed: BTreeMap<Vec<u8>, T>,
}

impl<T> Default for SpilledRecordCache<T> {
    fn default() -> Self {
        Self { fetched: BTreeMap::new(), unflushed: BTreeMap::new() }
    }
}

impl<T> SpilledRecordCache<T> {
    fn is_known(&self, key: &[u8]) -> bool {
        self.fetched.contains_key(key) || self.unflushed.contains_key(key)
    }

    /// Removes the record and returns it.
    fn take(&mut self, key: &[u8]) -> Option<T> {
        let unflushed = self.unflushed.remove(key);
        let fetched = self.fetched.remove(key).flatten();
        unflushed.or(fetched)
    }

    /// Takes the spilled records once the store has them, to be dropped.
    fn take_unflushed(&mut self) -> Option<btree_map::IntoIter<Vec<u8>, T>> {
        let unflushed = std::mem::take(&mut self.unflushed);
        (!unflushed.is_empty()).then(|| unflushed.into_iter())
    }

    /// Removes fetched records that are out of date because a newer version was spilled.
    fn clear_fetched(&mut self) {
        let Self { fetched, unflushed } = self;
        if !fetched.is_empty() {
            fetched.retain(|key, _| !unflushed.contains_key(key));
        }
    }
}

impl State {
    /// Inserts a record that [`crate::missing_records()`] has listed; `None` = the store has none. A record that is
    /// already in memory is not replaced. If a newer version waits to be flushed, that version is inserted instead.
    ///
    /// # Errors
    /// [`CorruptRecord`] if the record cannot be read or names a definition that this shard does not have.
    pub fn insert(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        if self.run_cache.runs.contains_key(key) || self.run_cache.deleted_runs.contains_key(key) {
            return Ok(());
        }
        // `newer` is `None` if no write of this key waits for the store, and `Some(None)` if a deletion waits.
        let newer = self.unflushed_record(key).filter(|_| !mutants::is_on(Mutant::StoreBeforeUnwritten)).cloned();
        let newer = match newer {
            Some(Some(referring)) if large_values::is_referring(&referring) => {
                // If a large value is already in the store, the record need not be inserted, because its object is
                // still in memory: the cache keeps spilled records until the store has them, or a run has taken the
                // object back.
                let Some(whole) = self.with_unflushed_values(key, &referring) else { return Ok(()) };
                Some(Some(whole))
            }
            newer => newer,
        };
        let value = newer.as_ref().map_or(value, Option::as_deref);
        if key::is_node(key) {
            let record = value.map(record::decode_node).transpose()?;
            self.run_cache.nodes.fetched.insert(key.to_vec(), record);
            return Ok(());
        }
        if key::is_workflow_event(key) {
            let record = value.map(record::decode_workflow_event).transpose()?;
            self.run_cache.workflow_events.fetched.insert(key.to_vec(), record);
            return Ok(());
        }
        let Some(value) = value else {
            self.run_cache.absent.insert(key.to_vec());
            return Ok(());
        };
        let (record, archived) = record::decode_with_parts(value)?;
        // A record without a WfRun is what remains of a deleted run whose children still exist (see `mark_deleted`).
        if record.wf_run.is_none() {
            self.run_cache.absent.remove(key);
            self.run_cache.deleted_runs.insert(key.to_vec(), (0, related_runs::by_id(record.children)));
            return Ok(());
        }
        let mut run = self.bind(key, record, value.len())?;
        run.set_archived_parts(archived);
        self.run_cache.use_counter += 1;
        run.stored.last_used = self.run_cache.use_counter;
        self.run_cache.bytes += run.stored.bytes;
        self.run_cache.absent.remove(key);
        self.run_cache.runs.insert(key.to_vec(), Box::new(run));
        Ok(())
    }

    /// Inserts the large values into a record that refers to them, if all of them are still unflushed; `None`
    /// otherwise.
    pub(crate) fn with_unflushed_values(&self, key: &[u8], referring: &[u8]) -> Option<Vec<u8>> {
        let values: Option<Vec<_>> =
            large_values::value_keys(key, referring).iter().map(|key| self.unflushed_record(key).cloned()).collect();
        Some(large_values::insert_values(referring.to_vec(), &values?))
    }

    /// Removes what was fetched for a key, because it has another record now.
    pub(crate) fn forget_fetched(&mut self, key: &[u8]) {
        self.run_cache.nodes.take(key);
        self.run_cache.workflow_events.take(key);
    }

    /// Creates a run from its record, bound to its definitions.
    ///
    /// # Errors
    /// [`CorruptRecord`] if one of them is not stored.
    pub(crate) fn bind(&self, key: &[u8], mut record: internal::RunRecord, bytes: usize) -> Result<Run, CorruptRecord> {
        let spec = self.bound_spec(record.spec_uid)?;
        let migration = record.migration.take().map(|it| MigrationState::of_record(it, |uid| self.bound_spec(uid)));
        Ok(record::into_run(key.to_vec(), record, (spec, migration.transpose()?), bytes))
    }

    /// Returns the definition that a stored run is bound to, or an empty one for records of other kinds.
    fn bound_spec(&self, uid: u64) -> Result<Arc<CompiledWfSpec>, CorruptRecord> {
        let empty = (uid == 0).then(CompiledWfSpec::none);
        empty
            .or_else(|| self.definitions.spec_by_uid(uid))
            .ok_or_else(|| CorruptRecord(format!("a run record is bound to WfSpec {uid}, which is not stored")))
    }

    /// Keeps the run, or the information that it does not exist, in memory until [`State::unpin`]. Pins are counted.
    pub fn pin(&mut self, key: &[u8]) {
        *self.run_cache.pins.entry(key.to_vec()).or_insert(0) += 1;
    }

    /// Releases one pin. Returns whether it was the last one and the record is no longer in memory.
    pub fn unpin(&mut self, key: &[u8]) -> bool {
        let Some(pins) = self.run_cache.pins.get_mut(key) else { return false };
        *pins -= 1;
        if *pins > 0 {
            return false;
        }
        self.run_cache.pins.remove(key);
        let was_absent = self.run_cache.absent.remove(key);
        let node = self.run_cache.nodes.fetched.remove(key);
        let workflow_events = self.run_cache.workflow_events.fetched.remove(key);
        was_absent || node.is_some() || workflow_events.is_some()
    }

    /// Returns whether a command on this run can be applied: it is in memory, or known not to exist.
    pub fn is_run_known(&self, key: &[u8]) -> bool {
        let run_cache = &self.run_cache;
        run_cache.runs.contains_key(key) || run_cache.absent.contains(key) || run_cache.deleted_runs.contains_key(key)
    }

    /// Returns whether this record need not be fetched: a run for which [`State::is_run_known`] holds, or a spilled
    /// record in memory.
    pub fn is_known(&self, key: &[u8]) -> bool {
        let run_cache = &self.run_cache;
        self.is_run_known(key) || run_cache.nodes.is_known(key) || run_cache.workflow_events.is_known(key)
    }

    /// Returns whether the run was deleted, possibly not yet in the store.
    pub(crate) fn is_deleted(&self, key: &[u8]) -> bool {
        self.run_cache.deleted_runs.contains_key(key)
    }

    /// Returns a NodeRun that was spilled in a flush set that the store may not have yet.
    pub(crate) fn unflushed_node_run(&self, key: &[u8]) -> Option<&internal::NodeRecord> {
        self.run_cache.nodes.unflushed.get(key)
    }

    /// Returns a spilled NodeRun that is being flushed or was fetched.
    pub(crate) fn spilled(&self, key: &[u8]) -> Option<&internal::NodeRecord> {
        self.unflushed_node_run(key).or_else(|| self.run_cache.nodes.fetched.get(key)?.as_ref())
    }

    /// Removes a spilled NodeRun from the cache and returns it.
    pub(crate) fn take_spilled(&mut self, key: &[u8]) -> Option<internal::NodeRecord> {
        let record = self.run_cache.nodes.take(key)?;
        if let Some(before) = &mut self.run_cache.change_tracker {
            before.track_node_run(key, &record);
        }
        Some(record)
    }

    /// Sets the tracker that records the previous state of runs, or none. Returns the preceding tracker.
    pub(crate) fn set_change_tracker(&mut self, before: Option<ChangeTracker>) -> Option<ChangeTracker> {
        std::mem::replace(&mut self.run_cache.change_tracker, before)
    }

    /// Returns the tracker of the records that may hold blobs.
    pub(crate) fn holder_tracker(&mut self) -> &mut HolderTracker {
        &mut self.run_cache.holder_tracker
    }

    /// Returns a WorkflowEvent that was spilled in a flush set that the store may not have yet.
    pub(crate) fn unflushed_workflow_event(&self, key: &[u8]) -> Option<&pb::WorkflowEvent> {
        self.run_cache.workflow_events.unflushed.get(key)
    }

    /// Removes a spilled WorkflowEvent, which is being flushed or was fetched, from the cache and returns it.
    pub(crate) fn take_workflow_event(&mut self, key: &[u8]) -> Option<pb::WorkflowEvent> {
        self.run_cache.workflow_events.take(key)
    }

    /// Records that a run, which was taken out before, is deleted. `left` has the runs below it that remain. If there
    /// are any, the store keeps a record that lists only these children.
    pub(crate) fn mark_deleted(&mut self, key: &[u8], left: Children) {
        self.run_cache.dirty.remove(key);
        self.run_cache.absent.remove(key);
        let remaining = internal::RunRecord { children: left.values().cloned().collect(), ..Default::default() };
        let value = (!left.is_empty()).then(|| record::with_format(&remaining));
        if !mutants::is_on(Mutant::DeletedRunKeptInStore) {
            self.pending_writes.insert(key.to_vec(), value);
        }
        self.run_cache.deleted_runs.insert(key.to_vec(), (self.flush_progress.started_set + 1, left));
    }

    /// Takes the remaining children of a deleted run. The caller must store a new run under this
    /// key or call `mark_deleted` again.
    pub(crate) fn take_deleted(&mut self, key: &[u8]) -> Children {
        self.run_cache.deleted_runs.get_mut(key).map(|(_, left)| std::mem::take(left)).unwrap_or_default()
    }

    /// Removes fetched records that are out of date because a newer version was spilled.
    pub(super) fn clear_fetched(&mut self) {
        self.run_cache.nodes.clear_fetched();
        self.run_cache.workflow_events.clear_fetched();
    }

    /// Returns whether the run is in memory.
    pub(crate) fn has_run(&self, key: &[u8]) -> bool {
        self.run(key).is_some()
    }

    /// Returns the run, if it is in memory.
    pub(crate) fn run(&self, key: &[u8]) -> Option<&Run> {
        self.record(key).filter(|run| !run.is_auxiliary())
    }

    /// Returns the record of any kind ([`crate::run::TreeRecord`]), if it is in memory.
    pub(crate) fn record(&self, key: &[u8]) -> Option<&Run> {
        self.run_cache.runs.get(key).map(|run| &**run)
    }

    /// Returns the record of any kind mutably, to take its tracked changes or to finish the current command.
    pub(crate) fn record_mut(&mut self, key: &[u8]) -> Option<&mut Run> {
        self.run_cache.runs.get_mut(key).map(|run| &mut **run)
    }

    /// Takes a run out of the cache to change it. [`State::put_run`] returns it.
    pub(crate) fn take_run(&mut self, key: &[u8]) -> Option<Box<Run>> {
        if self.has_run(key) { self.take_record(key) } else { None }
    }

    /// Takes a record that is not a run, like [`State::take_run`].
    pub(crate) fn take_auxiliary(&mut self, key: &[u8]) -> Option<Box<Run>> {
        self.run_cache.take_auxiliary(key, &mut self.flush_progress)
    }

    /// Takes the record of any kind, like [`State::take_run`].
    pub(crate) fn take_record(&mut self, key: &[u8]) -> Option<Box<Run>> {
        self.run_cache.take(key, &mut self.flush_progress)
    }

    /// Returns the keys of the records of events that were posted in advance to ids below a run, or below the id of a
    /// run that does not exist. A command that may start such a child needs them.
    pub(crate) fn early_event_keys(&self, key: &[u8]) -> Vec<Vec<u8>> {
        let may_start = |run: &&Run| {
            let sets_child_ids = run.spec.sets_child_ids || run.spec.is_resumable;
            run.has_early_events && (run.is_auxiliary() || sets_child_ids || run.migration.is_some())
        };
        let of_run = || self.record(key).filter(may_start).map(|run| &run.children);
        let children = of_run().or_else(|| self.run_cache.deleted_runs.get(key).map(|(_, left)| left));
        children.map(|children| related_runs::early_event_keys(key, children)).unwrap_or_default()
    }

    /// Returns the children in the record with this key, which may be that of a deleted run, if it is in memory.
    pub(crate) fn children(&self, key: &[u8]) -> Option<&Children> {
        let of_run = self.record(key).map(|run| &run.children);
        of_run.or_else(|| self.run_cache.deleted_runs.get(key).map(|(_, left)| left))
    }

    /// Puts back a changed run, or adds a new one, and marks it as dirty. This also ends the spans of a traced run's
    /// finished work, and lists an ended run for packing and in `ended_runs`.
    pub(crate) fn put_run(&mut self, run: impl Into<Box<Run>>) {
        let mut run = run.into();
        if run.history.trace.is_some() {
            trace::end_spans(&mut run, self.applied.last_stamp_ms, &mut self.ended_spans);
        }
        if let Some(before) = &mut self.run_cache.change_tracker {
            before.mark_changed(&run.key);
        }
        self.run_cache.holder_tracker.on_changed(&run, run.stored.last_used == 0);
        self.run_cache.use_counter += 1;
        run.stored.last_used = self.run_cache.use_counter;
        if !std::mem::replace(&mut run.stored.dirty, true) {
            self.run_cache.dirty.insert(run.key.clone());
        }
        if run.is_terminal() {
            self.run_cache.finished_runs.add(&run);
            self.ended_runs.push(run.key.clone());
        }
        run.stored.bytes = run.footprint();
        self.run_cache.bytes += run.stored.bytes;
        self.run_cache.absent.remove(&run.key);
        self.run_cache.deleted_runs.remove(&run.key);
        self.run_cache.put_back(run);
    }

    /// Puts back a run that was taken out and not changed.
    pub(crate) fn return_run(&mut self, run: Box<Run>) {
        self.run_cache.bytes += run.stored.bytes;
        self.run_cache.put_back(run);
    }

    /// Returns the estimated size of the runs in memory and of the records that the store does not have, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.run_cache.bytes + self.flush_progress.waiting_bytes()
    }

    /// Returns the average size of a run in memory, in bytes.
    pub fn average_run_bytes(&self) -> usize {
        self.run_cache.bytes / self.run_cache.runs.len().max(1)
    }

    /// Returns the number of runs in memory.
    pub fn resident_runs(&self) -> usize {
        self.run_cache.runs.len()
    }

    /// Evicts clean, unpinned runs, least recently used first, until `memory_bytes() <= target_bytes` or none is left.
    pub fn evict(&mut self, target_bytes: usize) {
        let target_bytes = target_bytes.saturating_sub(self.flush_progress.waiting_bytes());
        if self.run_cache.bytes <= target_bytes {
            return;
        }
        let flushed = self.flush_progress.stored_set;
        let run_cache = &mut self.run_cache;
        let mut candidates: Vec<(u64, Vec<u8>)> = run_cache
            .runs
            .values()
            .filter(|run| {
                let is_stored = !run.stored.dirty && run.stored.flush <= flushed;
                (is_stored || mutants::is_on(Mutant::DirtyRunEvicted)) && !run_cache.pins.contains_key(&run.key)
            })
            .map(|run| (run.stored.last_used, run.key.clone()))
            .collect();
        candidates.sort_unstable();
        for (_, key) in candidates {
            if run_cache.bytes <= target_bytes {
                break;
            }
            run_cache.remove(&key);
        }
    }

    /// Removes finished runs that the store has from memory, because reads find them there. Processes about `objects`
    /// objects per call, more if very many runs wait. Returns whether a run was removed, which invalidates earlier
    /// checks that it is in memory.
    pub fn drop_finished(&mut self, objects: usize) -> bool {
        let flushed = self.flush_progress.stored_set;
        let run_cache = &mut self.run_cache;
        let mut has_left = false;
        let mut left = slice(objects, run_cache.deferred_drops.runs.len());
        while left > 0
            && let Some(key) = run_cache.deferred_drops.runs.pop()
        {
            let Some(run) = run_cache.runs.get(&key) else { continue };
            let is_clean = run.is_terminal() && !run.stored.dirty && run.stored.flush <= flushed;
            if is_clean && !run_cache.pins.contains_key(&key) {
                left = left.saturating_sub(run.objects());
                run_cache.remove(&key);
                has_left = true;
            }
        }
        while left > 0 && drop_one(&mut run_cache.deferred_drops.nodes) {
            left -= 1;
        }
        while left > 0 && drop_one(&mut run_cache.deferred_drops.workflow_events) {
            left -= 1;
        }
        has_left
    }

    /// Returns whether [`State::drop_finished`] has something to do.
    pub fn has_deferred_drops(&self) -> bool {
        self.run_cache.has_deferred_drops()
    }
}

impl RunCache {
    /// Takes the record of any kind. The caller may change it, so the open flush set and the change tracker first get
    /// its present state, if they need it.
    pub(super) fn take(&mut self, key: &[u8], flush: &mut FlushProgress) -> Option<Box<Run>> {
        let (key, mut run) = self.runs.swap_remove_entry(key)?;
        self.last_taken = key;
        self.bytes = self.bytes.saturating_sub(run.stored.bytes);
        flush.encode_before_change(&mut run);
        if let Some(before) = &mut self.change_tracker {
            before.track_run(&mut run);
        }
        self.holder_tracker.on_taken(&run);
        Some(run)
    }

    fn put_back(&mut self, run: Box<Run>) {
        let key = if self.last_taken == run.key { std::mem::take(&mut self.last_taken) } else { run.key.clone() };
        self.runs.insert(key, run);
    }

    /// Takes a record that is not a run.
    pub(super) fn take_auxiliary(&mut self, key: &[u8], flush: &mut FlushProgress) -> Option<Box<Run>> {
        let is_auxiliary = self.runs.get(key).is_some_and(|run| run.is_auxiliary());
        if is_auxiliary { self.take(key, flush) } else { None }
    }

    /// Takes a finished run that can be encoded as a single record and is not pinned,
    /// unless an open flush set needs it.
    pub(super) fn take_packable(&mut self, key: &[u8]) -> Option<Box<Run>> {
        let is_packable = |run: &Run| run.is_terminal() && is_one_record(run) && !self.pins.contains_key(key);
        if !self.runs.get(key).is_some_and(|run| is_packable(run)) || !self.dirty.remove(key) {
            return None;
        }
        let run = self.runs.swap_remove(key)?;
        self.bytes = self.bytes.saturating_sub(run.stored.bytes);
        Some(run)
    }

    /// Schedules finished runs and spilled records that the store has now for removal, and removes
    /// information about deletions. Deletions are retained for one more flush set, because a record that
    /// was read before may still arrive.
    pub(super) fn schedule_drops(&mut self, finished: Vec<Vec<u8>>, done: u64) {
        self.deferred_drops.runs.extend(finished);
        self.deferred_drops.nodes.extend(self.nodes.take_unflushed());
        self.deferred_drops.workflow_events.extend(self.workflow_events.take_unflushed());
        self.deleted_runs.retain(|_, (flush, _)| *flush >= done);
    }

    fn has_deferred_drops(&self) -> bool {
        !self.deferred_drops.runs.is_empty()
            || !self.deferred_drops.nodes.is_empty()
            || !self.deferred_drops.workflow_events.is_empty()
    }

    fn remove(&mut self, key: &[u8]) {
        if let Some(run) = self.runs.swap_remove(key) {
            self.bytes = self.bytes.saturating_sub(run.stored.bytes);
        }
    }
}

/// Drops one of these records. Returns whether there was one.
fn drop_one<T>(records: &mut Vec<btree_map::IntoIter<Vec<u8>, T>>) -> bool {
    while let Some(last) = records.last_mut() {
        if last.next().is_some() {
            return true;
        }
        records.pop();
    }
    false
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::{MachineConfig, State, key, pb};

    /// A command may find a record in memory because another one has fetched it. It must
    /// notice that the record was removed.
    #[test]
    fn last_unpin_reports_the_removal() {
        let mut state = State::new(MachineConfig { shard: 0, run_shards: 1 });
        let key = key::run("default", &pb::WfRunId { id: "a".to_owned(), parent_wf_run_id: None });
        state.insert(&key, None).unwrap();
        (0..2).for_each(|_| state.pin(&key));
        assert!(!state.unpin(&key));
        assert!(state.is_known(&key));
        assert!(state.unpin(&key));
        assert!(!state.is_known(&key));
        assert!(!state.unpin(&key));
    }
}
