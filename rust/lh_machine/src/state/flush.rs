//! Collects the writes to the store as one set that ends at a log entry.
//!
//! Records are encoded once per flush, in slices between which commands continue (decision 002).
//!
//! A set is *open* while it is encoded, and *handed over* while the store writes it. It must contain the state as of
//! the log entry at which it was started. So a command that changes a run of the open set first encodes that run. A
//! *slice* here is a portion of that encoding, measured in the objects of runs, such as NodeRuns.
//!
//! ```text
//! begin_flush       opens a set with the pending writes and the keys of the dirty runs
//! continue_flush    spills and encodes a slice of these runs, and returns the set after the last slice
//! set_flushing      keeps the set readable while the store writes it (in `finished_runs.rs`)
//! on_flushed        forgets the set, so that its runs may leave memory
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    State,
    counts::{self, CountChanges},
    finished_runs::FinishedRuns,
};
use prost::Message;

use crate::{
    index, internal, key,
    mutants::{self, Mutant},
    pb,
    run::{
        NodeRunRef, Run,
        encoding::{
            archived_parts,
            large_values::{LARGE_VALUE_BYTES, SharingLevel},
            record::{self, CLOSED_NODE_RUNS_INLINE_MAX},
            value_fields::MessageKind,
        },
        is_terminal, task_run_ref,
        waits::events::workflow_event_def_name,
    },
};

/// A slice grows by its requested size whenever this many further runs wait, so that runs are encoded faster than new
/// runs arrive.
const RUNS_PER_SLICE: usize = 128;

/// Number of bytes of a record that count as another object, because copying them takes as long.
const BYTES_LIKE_AN_OBJECT: usize = 4 << 10;

/// The writes of one flush: an atomic batch that includes the applied record.
#[derive(Debug, Default)]
pub struct FlushSet {
    /// The writes. A map, because converting it to a list would take as long as many
    /// slices, without a pause for commands.
    pub writes: Writes,
}

/// Values by key, `None` = delete.
pub type Writes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Progress of the flush sets: started, being written, stored.
#[derive(Debug, Default)]
pub(super) struct FlushProgress {
    /// Number of the set that was started last.
    pub(super) started_set: u64,
    /// Number of the last set that the store has.
    pub(super) stored_set: u64,
    /// Whether a log entry was applied since the last set was started.
    pub(super) advanced: bool,
    /// Whether all servers of the cluster support short records, which omit data that can be derived.
    pub(super) is_short: bool,
    /// Whether all servers of the cluster support archived parts.
    pub(super) archives_parts: bool,
    /// The references to large values that all servers of the cluster support.
    pub(super) sharing: SharingLevel,
    /// Last queue sequence that was assigned when the last set was started. Entries
    /// with later ones are not in the store.
    pub(super) queue_sequence: u64,
    /// The set that is being encoded.
    pub(super) open_set: Option<OpenFlushSet>,
    /// The set that is being written to the store.
    pub(super) handed_over: Option<Arc<FlushSet>>,
    /// Size of the records that wait for the next set, in bytes.
    pending_bytes: usize,
    /// Size of the chunks of blobs among them, in bytes.
    pending_blob_bytes: usize,
    /// Size of the records that are encoded in the set started last, in bytes.
    flushing_bytes: usize,
    /// Keys of the finished runs of the set that was started last.
    finished: Vec<Vec<u8>>,
}

/// A set that is being encoded. All of its records have the state at the log entry at which the set was started.
#[derive(Debug, Default)]
pub(super) struct OpenFlushSet {
    /// The records encoded so far.
    pub(super) writes: Writes,
    /// Changes of the run counts by these records.
    count_changes: CountChanges,
    /// Runs that belong to the set and are not encoded yet. A command that changes one of them must encode it first.
    runs: BTreeSet<Vec<u8>>,
}

impl FlushProgress {
    /// Returns the size of the records that the store does not have, in bytes.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.pending_bytes + self.flushing_bytes
    }

    /// Returns the encoded records of all sets that the store does not have, the older set first.
    pub(super) fn unflushed(&self) -> impl Iterator<Item = &Writes> {
        let handed_over = self.handed_over.as_ref().map(|set| &set.writes);
        handed_over.into_iter().chain(self.open_set.as_ref().map(|open_set| &open_set.writes))
    }

    /// Returns the properties of the set that was started last.
    fn options(&self) -> FlushSetOptions {
        FlushSetOptions { number: self.started_set, is_short: self.is_short, sharing: self.sharing, is_last: false }
    }

    /// Encodes a run that is about to be changed, if the open set needs its current state. Its NodeRuns are not
    /// spilled, because the command may have checked already that they are there.
    pub(super) fn encode_before_change(&mut self, run: &mut Run) {
        let set = self.options();
        let Some(open_set) = &mut self.open_set else { return };
        if open_set.runs.remove(&run.key) {
            self.flushing_bytes += encode_run(run, set, &mut open_set.writes, &mut open_set.count_changes);
            if run.is_terminal() {
                self.finished.push(run.key.clone());
            }
        }
    }
}

impl State {
    /// Returns whether there is something to flush.
    pub fn is_dirty(&self) -> bool {
        self.flush_progress.advanced
            || self.flush_progress.open_set.is_some()
            || !self.pending_writes.is_empty()
            || self.worker_groups.is_changed()
            || self.metrics.is_changed()
            || !self.run_cache.dirty.is_empty()
    }

    /// Returns the writes that are in no complete set yet, the older ones first.
    pub(crate) fn incomplete_writes(&self) -> impl Iterator<Item = &Writes> {
        self.flush_progress.open_set.iter().map(|open_set| &open_set.writes).chain([&self.pending_writes])
    }

    /// Returns the runs that have changed since they were last encoded.
    pub(crate) fn unencoded_runs(&self) -> impl Iterator<Item = &Run> {
        let of_open_set = self.flush_progress.open_set.iter().flat_map(|open_set| &open_set.runs);
        of_open_set.chain(&self.run_cache.dirty).filter_map(|key| self.run(key))
    }

    /// Adds the size of a record that waits for the next flush set.
    pub(crate) fn add_pending_bytes(&mut self, bytes: usize) {
        self.flush_progress.pending_bytes += bytes;
    }

    /// Adds a chunk of a blob to the next flush set.
    pub(crate) fn write_blob_chunk(&mut self, key: Vec<u8>, data: &[u8]) {
        self.add_pending_bytes(data.len());
        self.flush_progress.pending_blob_bytes += data.len();
        self.pending_writes.insert(key, Some([&[key::FORMAT], data].concat()));
    }

    /// Returns the size of the chunks of blobs that wait for the next flush set, in bytes.
    pub fn pending_blob_bytes(&self) -> usize {
        self.flush_progress.pending_blob_bytes
    }

    /// Returns all changes since the last call, encoded: the writes that bring the store up to [`State::applied`].
    pub fn take_flush_set(&mut self) -> FlushSet {
        self.begin_flush();
        self.continue_flush(usize::MAX).unwrap_or_default()
    }

    /// Starts a flush set with all changes since the last one, up to [`State::applied`]. Commands may be applied before
    /// [`State::continue_flush`] has returned the set, but no other set may be started.
    pub fn begin_flush(&mut self) {
        self.flush_progress.started_set += 1;
        self.flush_progress.advanced = false;
        self.queues.encode(&mut self.pending_writes);
        self.flush_progress.queue_sequence = self.queues.sequence();
        self.applied.queue_sequence = self.queues.sequence();
        let mut writes = std::mem::take(&mut self.pending_writes);
        self.worker_groups.encode(&mut writes);
        self.metrics.encode(self.applied.last_stamp_ms, &mut writes);
        self.change_feeds.encode(&mut writes);
        if !mutants::is_on(Mutant::FlushWithoutApplied) {
            writes.insert(key::applied(), Some(record::with_format(&self.applied)));
        }
        self.flush_progress.flushing_bytes = std::mem::take(&mut self.flush_progress.pending_bytes);
        self.flush_progress.pending_blob_bytes = 0;
        self.run_cache.finished_runs = FinishedRuns::default();
        let count_changes = std::mem::take(&mut self.count_changes);
        self.flush_progress.open_set =
            Some(OpenFlushSet { writes, count_changes, runs: std::mem::take(&mut self.run_cache.dirty) });
    }

    /// Encodes further runs of the open set, with about `objects` objects together, more if very many runs wait.
    /// Returns the set once it is complete.
    pub fn continue_flush(&mut self, objects: usize) -> Option<FlushSet> {
        let mut open_set = self.flush_progress.open_set.take()?;
        let mut left = slice(objects, open_set.runs.len());
        while left > 0
            && let Some(key) = open_set.runs.pop_first()
        {
            let Some(run) = self.run_cache.runs.get_mut(&key) else { continue };
            left = left.saturating_sub(run.objects());
            let unflushed = &mut self.run_cache.nodes.unflushed;
            let set = self.flush_progress.options();
            let mut bytes = spill(run, &set, &mut open_set.writes, unflushed);
            let unflushed = &mut self.run_cache.workflow_events.unflushed;
            bytes += spill_workflow_events(run, &set, &mut open_set.writes, unflushed);
            if self.flush_progress.archives_parts {
                bytes += archived_parts::archive(run, set.sharing, &mut open_set.writes);
            }
            let before = run.stored.bytes;
            bytes += encode_run(run, set, &mut open_set.writes, &mut open_set.count_changes);
            self.flush_progress.flushing_bytes += bytes;
            self.run_cache.bytes = self.run_cache.bytes.saturating_sub(before) + run.stored.bytes;
            left = left.saturating_sub(run.stored.record_bytes / BYTES_LIKE_AN_OBJECT);
            if run.is_terminal() {
                self.flush_progress.finished.push(key);
            }
        }
        self.clear_fetched();
        if open_set.runs.is_empty() {
            self.counts.apply_changes(open_set.count_changes, &mut open_set.writes);
            self.claims.update(&open_set.writes);
            return Some(FlushSet { writes: open_set.writes });
        }
        self.flush_progress.open_set = Some(open_set);
        None
    }

    /// Records that the last set is in the store. Its runs may now be evicted, and the next calls of
    /// [`State::drop_finished`] remove the finished ones.
    pub fn on_flushed(&mut self) {
        self.flush_progress.stored_set = self.flush_progress.started_set;
        self.flush_progress.handed_over = None;
        self.flush_progress.flushing_bytes = 0;
        let finished = std::mem::take(&mut self.flush_progress.finished);
        self.run_cache.schedule_drops(finished, self.flush_progress.stored_set);
    }
}

/// Returns the number of objects to process per call while this many runs wait.
pub(super) fn slice(objects: usize, waiting: usize) -> usize {
    objects.saturating_mul(1 + waiting / RUNS_PER_SLICE)
}

type SpilledRecords<T> = BTreeMap<Vec<u8>, T>;

/// Properties of the flush set that a run is encoded for.
pub(super) struct FlushSetOptions {
    /// Its number.
    pub(super) number: u64,
    /// Whether short records are used.
    pub(super) is_short: bool,
    /// To what extent the records of a run may refer to shared large values.
    pub(super) sharing: SharingLevel,
    /// Whether the run is removed from memory afterwards, so that its list of index keys is not needed.
    pub(super) is_last: bool,
}

/// Adds the run's record, its new large values and its changed index entries to a set. Returns the size of the record
/// and the values in bytes.
pub(super) fn encode_run(
    run: &mut Run,
    set: FlushSetOptions,
    writes: &mut Writes,
    count_changes: &mut CountChanges,
) -> usize {
    let counted = counts::of_run(run);
    count_changes.change(run.stored.counted.as_ref(), counted.as_ref());
    run.stored.counted = counted;
    let entries = index::of_run(run);
    for stale in &run.stored.index {
        if !entries.contains_key(stale) && !mutants::is_on(Mutant::IndexEntryKept) {
            writes.insert(stale.clone(), None);
        }
    }
    let mut keys = Vec::with_capacity(if set.is_last { 0 } else { entries.len() });
    let writes_all = std::mem::take(&mut run.stored.rewrites_index);
    for (key, value) in entries {
        // The keys are sorted, because they come from the sorted entries of the preceding set.
        let is_new = writes_all || run.stored.index.binary_search(&key).is_err();
        if is_new {
            let value = if set.is_short { value } else { index::expand_value(&key, value) };
            if !set.is_last {
                keys.push(key.clone());
            }
            writes.insert(key, Some(value));
        } else if !set.is_last {
            keys.push(key);
        }
    }
    run.stored.index = keys;
    run.stored.is_timer_stored = run.armed_ms != 0;
    let mut record = record::encode(run, set.is_short);
    run.stored.record_bytes = record.len();
    run.stored.grown_bytes = 0;
    run.stored.bytes = run.footprint();
    run.stored.dirty = false;
    run.stored.flush = set.number;
    if !run.is_auxiliary() {
        let has_ended = run.is_terminal();
        record = run.stored.large_values.extract_from_run(&run.key, (record, has_ended), set.sharing, writes);
    }
    let bytes = record.len() + run.stored.large_values.take_written_bytes();
    writes.insert(run.key.clone(), Some(record));
    bytes
}

impl Run {
    /// Returns the number of NodeRuns, in memory or not.
    pub(crate) fn node_run_count(&self) -> i64 {
        self.every_thread().map(|thread| i64::from(thread.current_node_position) + 1).sum()
    }

    /// Returns a closed NodeRun only if `spill` cannot have taken it. Each replica flushes at its own time, so no
    /// command may depend on whether that has happened.
    pub(crate) fn resident_node(&self, at: NodeRunRef) -> Option<&internal::NodeRecord> {
        let has_few = usize::try_from(self.node_run_count()).is_ok_and(|it| it <= CLOSED_NODE_RUNS_INLINE_MAX);
        self.nodes.get(&at).map(Box::as_ref).filter(|record| has_few && record.encoded_len() < LARGE_VALUE_BYTES)
    }
}

/// Moves closed NodeRuns to records of their own if the run has too many (decision 003), or if they have large values,
/// except the current node of a thread. Returns the memory that these records take until the store has them, in bytes.
fn spill(
    run: &mut Run,
    set: &FlushSetOptions,
    writes: &mut Writes,
    unflushed: &mut SpilledRecords<internal::NodeRecord>,
) -> usize {
    let has_many = run.nodes.len() > CLOSED_NODE_RUNS_INLINE_MAX;
    let has_reason = has_many || set.sharing != SharingLevel::None && run.may_have_large_values();
    if !has_reason {
        return 0;
    }
    let current: BTreeSet<NodeRunRef> = run.wf_run.thread_runs.iter().map(NodeRunRef::current).collect();
    let timed_out = crate::claims::late_reports::needed_nodes(run);
    let closed: Vec<NodeRunRef> = run
        .nodes
        .iter()
        // A closed NodeRun stays while commands may need it: for an open task, a late report or the signers of forms.
        .filter(|(node_ref, record)| !current.contains(node_ref) && is_closed(record.node_run.as_ref()))
        .filter(|(_, record)| !task_run_ref::has_open_reminder(record) && !task_run_ref::is_left_running(record))
        .filter(|(node_ref, _)| !timed_out.contains(node_ref))
        .filter(|(_, record)| !crate::node::user_task::signers::restricts_other_forms(record))
        .filter(|(_, record)| has_many || record.encoded_len() >= LARGE_VALUE_BYTES)
        .map(|(node_ref, _)| *node_ref)
        .collect();
    let id = run.id();
    let mut entries = BTreeSet::new();
    let mut bytes = 0;
    for node_ref in closed {
        let Some(record) = run.nodes.remove(&node_ref) else { continue };
        // Its index entries are final: they are written here and not compared again.
        for (key, value) in index::of_node(run, &record) {
            entries.insert(key.clone());
            let value = if set.is_short { value } else { index::expand_value(&key, value) };
            writes.insert(key, Some(value));
        }
        let key = key::node(&run.tenant, &id, node_ref);
        let whole = (MessageKind::NodeRecord, record::with_format(&record));
        let encoded = run.stored.large_values.extract(&run.key, whole, set.sharing, writes);
        bytes += encoded.len() + record.encoded_len();
        writes.insert(key.clone(), Some(encoded));
        unflushed.insert(key, *record);
    }
    run.stored.index.retain(|stored| !entries.contains(stored));
    bytes
}

/// Moves WorkflowEvents, which never change, to records of their own if the run has too many (decision 003). Returns
/// the memory that these records take until the store has them, in bytes.
fn spill_workflow_events(
    run: &mut Run,
    set: &FlushSetOptions,
    writes: &mut Writes,
    unflushed: &mut SpilledRecords<pb::WorkflowEvent>,
) -> usize {
    let thrown = run.events.spill_workflow_events();
    if thrown.is_empty() {
        return 0;
    }
    let mut bytes = 0;
    let id = run.id();
    let mut entries = BTreeSet::new();
    // The large values of a run are deleted with its generation, so an event that outlasts it must not refer to them.
    let sharing = if run.has_lasting_workflow_events() { SharingLevel::None } else { set.sharing };
    for event in thrown {
        // As for NodeRuns, their index entries are final.
        if let Some((key, value)) = index::of_workflow_event(run, &event) {
            entries.insert(key.clone());
            writes.insert(key, Some(value));
        }
        let Some(event_id) = &event.id else { continue };
        let key = key::workflow_event(&run.tenant, &id, workflow_event_def_name(event_id), event_id.number);
        let whole = (MessageKind::WorkflowEvent, record::with_format(&event));
        let encoded = run.stored.large_values.extract(&run.key, whole, sharing, writes);
        bytes += encoded.len() + event.encoded_len();
        writes.insert(key.clone(), Some(encoded));
        unflushed.insert(key, event);
    }
    run.stored.index.retain(|stored| !entries.contains(stored));
    bytes
}

fn is_closed(node_run: Option<&pb::NodeRun>) -> bool {
    node_run.is_some_and(|node_run| is_terminal(node_run.status()))
}
