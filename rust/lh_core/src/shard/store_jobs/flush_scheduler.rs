//! Decides when a shard's store is flushed and its log is compacted.
//!
//! One flush runs at a time, in these stages:
//!
//! 1. `flush_if_due` begins it when changes are old enough, memory is short, a search waits, or the log should shrink.
//! 2. `encode_flush_slice` encodes a part of its set in each turn (`is_encoding`), then hands the set to the flush job.
//! 3. The job writes the set to the store, and `on_flushed` notes that (`is_written`).
//! 4. `release_memory` completes it between two batches: it evicts runs if necessary, and notifies the waiters.
//!
//! An ordinary flush makes changes readable in the store, but need not make them durable. Only after a flush with
//! `persist` is the log compacted.

use std::{sync::Arc, time::Duration};

use tokio::{sync::oneshot, time::Instant};

use crate::ports::{DiskSpace, ShardError};
use crate::shard::replication::consensus::{Consensus, EntryId};
use crate::shard::{
    limits,
    log::{LogRecord, RecordKind},
    replica_core::{ReplicaCore, applied_entry},
};

/// Receives the result of a flush.
type FlushWaiter = oneshot::Sender<Result<(), ShardError>>;

/// State of the flushes of a shard.
pub struct FlushScheduler {
    /// Time of the oldest change that is in no flush set.
    dirty_since: Option<Instant>,
    /// Number of the entries that have been applied since then.
    dirty_entries: u32,
    /// The current flush.
    flushing: Option<RunningFlush>,
    /// The set of the current flush is in the store.
    is_written: bool,
    /// The disk has no space for the current flush.
    is_disk_full: bool,
    /// Callers that need everything applied by now in the store.
    waiters: Vec<FlushWaiter>,
    /// Set by every tick: the next flush check also checks the length of the log.
    pub(in crate::shard) check_log_length: bool,
    /// Index up to which the log is compacted.
    compacted_to: u64,
    /// The last flush of a stopping shard has been started.
    final_flush_started: bool,
}

struct RunningFlush {
    /// The set is still being encoded, a few objects at a time between batches.
    is_encoding: bool,
    /// Last applied entry that the flush contains.
    entry_id: EntryId,
    /// The store is made durable afterwards, so that the log can be compacted.
    persist: bool,
    /// The log is compacted up to `entry_id`, although peers may still need some of the entries.
    removes_entries: bool,
    waiters: Vec<FlushWaiter>,
}

impl FlushScheduler {
    /// Creates a scheduler for a log that is compacted up to `compacted_to`.
    pub fn new(compacted_to: u64) -> Self {
        Self {
            dirty_since: None,
            dirty_entries: 0,
            flushing: None,
            is_written: false,
            is_disk_full: false,
            waiters: Vec::new(),
            check_log_length: true,
            compacted_to,
            final_flush_started: false,
        }
    }

    /// Records that an entry was applied.
    pub fn mark_dirty(&mut self) {
        self.dirty_since.get_or_insert_with(Instant::now);
        self.dirty_entries = self.dirty_entries.saturating_add(1);
    }

    /// Adds a caller that needs a flush before it scans the store.
    pub fn add_waiter(&mut self, waiter: FlushWaiter) {
        self.waiters.push(waiter);
        if self.is_disk_full {
            self.fail_waiters();
        }
    }

    /// Records that the set of the current flush is in the store.
    pub fn on_flushed(&mut self) {
        self.is_written = true;
        self.is_disk_full = false;
    }

    /// Fails all waiting callers because the disk is full. Waiting until an operator frees space would take too long.
    pub fn fail_waiters(&mut self) {
        self.is_disk_full = true;
        let waiters = self.flushing.iter_mut().flat_map(|flushing| std::mem::take(&mut flushing.waiters));
        for waiter in waiters.chain(std::mem::take(&mut self.waiters)) {
            let reason =
                "the disk of the server is full; searches cannot find the latest changes until an operator frees space";
            // The receiver may have been dropped.
            let _ = waiter.send(Err(ShardError::DiskFull(reason.to_owned())));
        }
    }

    /// Returns whether a flush set is being encoded.
    pub fn is_encoding(&self) -> bool {
        self.flushing.as_ref().is_some_and(|flushing| flushing.is_encoding)
    }

    /// Returns whether no flush is running.
    pub fn is_idle(&self) -> bool {
        self.flushing.is_none()
    }

    /// Returns the time of the oldest change that waits for a flush to start.
    pub fn pending_since(&self) -> Option<Instant> {
        self.dirty_since.filter(|_| self.flushing.is_none())
    }
}

impl<C> ReplicaCore<C> {
    /// Returns whether the state is at an entry that the store may be flushed to.
    pub(in crate::shard) fn can_flush(&self) -> bool {
        !self.chunks.is_open() && !self.is_amid_entry
    }

    /// Returns whether the runs in memory exceed their limit by more than 1 / `share` of it. Dirty runs cannot be
    /// evicted.
    pub(in crate::shard) fn exceeds_memory_by(&self, share: usize) -> bool {
        self.parts.state.memory_bytes() > self.memory_bytes(share)
    }

    /// Returns the memory limit of runs plus 1 / `share` of it.
    fn memory_bytes(&self, share: usize) -> usize {
        let limit = self.run_memory_limit().max(limits::RUNS_BYTES_MIN);
        limit.saturating_add(limit / share)
    }

    /// Returns the current memory limit of runs. A process that exceeds its own limit still grants them a minimum.
    pub(in crate::shard) fn run_memory_limit(&self) -> usize {
        self.parts.memory.bytes(limits::RUNS_BYTES_MIN)
    }

    /// Returns how many more runs of average size fit into memory before all commands wait for a flush.
    pub(in crate::shard) fn free_run_capacity(&self) -> usize {
        let state = &self.parts.state;
        let most = self.memory_bytes(limits::OVERSIZE_REFUSE_DIVISOR);
        most.saturating_sub(state.memory_bytes()) / state.average_run_bytes().max(1)
    }
}

impl<C: Consensus> ReplicaCore<C> {
    /// Starts a flush if one is due and none is running.
    pub(in crate::shard) fn flush_if_due(&mut self) {
        self.encode_flush_slice();
        if !self.can_flush() || self.has_failed || self.flushes.flushing.is_some() {
            return;
        }
        let persist = std::mem::take(&mut self.flushes.check_log_length) && self.can_shorten_log();
        let has_waiters = !self.flushes.waiters.is_empty();
        if has_waiters && !self.parts.state.is_dirty() {
            notify_waiters(std::mem::take(&mut self.flushes.waiters));
        } else if persist || has_waiters || self.is_flush_due() {
            self.flush(persist);
        }
    }

    /// Returns whether the log can be compacted further, and should be: it is too long, or has *expired* entries, which
    /// must leave the disk because they may contain deleted values.
    fn can_shorten_log(&self) -> bool {
        let (log, shard) = (&self.parts.log, self.parts.shard);
        let compactable_to = if log.has_expired_entries(shard) {
            applied_entry(&self.parts.state)
        } else if log.should_persist(shard, self.parts.disk_space.get()) {
            self.parts.consensus.compactable_to()
        } else {
            return false;
        };
        compactable_to.index > self.flushes.compacted_to
    }

    /// Returns how long a change may stay out of the store. A busy follower waits longer (decision 002).
    pub(in crate::shard) fn flush_delay(&self) -> Duration {
        let is_busy = self.flushes.dirty_entries >= limits::BUSY_FOLLOWER_ENTRIES;
        let factor = if is_busy && !self.parts.consensus.is_leader() { limits::FOLLOWER_FLUSH_FACTOR } else { 1 };
        self.parts.flush_after * factor
    }

    fn is_flush_due(&self) -> bool {
        self.flushes.dirty_since.is_some_and(|since| {
            since.elapsed() >= self.flush_delay()
                || self.parts.state.pending_blob_bytes() >= limits::FLUSH_BLOB_BYTES
                || self.exceeds_memory_by(limits::OVERSIZE_FLUSH_DIVISOR)
        })
    }

    /// Returns whether commands must wait for the current flush because runs take twice their memory limit. There is a
    /// batch between any two flushes, so the shard continues at the pace of the store. On a full disk commands do not
    /// wait: runs continue in memory and log until admission control rejects commands.
    pub(in crate::shard) fn blocks_on_flush(&self) -> bool {
        let has_space = !self.flushes.is_disk_full && self.parts.disk_space.get() < DiskSpace::Full;
        has_space && self.flushes.flushing.is_some() && self.exceeds_memory_by(limits::OVERSIZE_REFUSE_DIVISOR)
    }

    /// Starts a flush if runs take too much memory, and returns whether a follower must wait for it. A follower with
    /// many unapplied entries would otherwise always be in the middle of an entry, and could neither flush nor evict
    /// (03/E-1932).
    pub(in crate::shard) fn flush_before_entry(&mut self) -> bool {
        if self.flushes.is_idle() && self.exceeds_memory_by(limits::OVERSIZE_FLUSH_DIVISOR) {
            self.flush_if_due();
        }
        self.blocks_on_flush()
    }

    fn flush(&mut self, persist: bool) {
        self.parts.state.begin_flush();
        self.flushes.dirty_since = None;
        self.flushes.dirty_entries = 0;
        let waiters = std::mem::take(&mut self.flushes.waiters);
        let entry_id = applied_entry(&self.parts.state);
        let removes_entries = self.parts.log.has_expired_entries(self.parts.shard);
        let flushing = RunningFlush { is_encoding: true, entry_id, persist, removes_entries, waiters };
        self.flushes.flushing = Some(flushing);
        self.encode_flush_slice();
    }

    /// Encodes the next slice of the flush set, and sends the complete set to the flush job.
    fn encode_flush_slice(&mut self) {
        let delays_commands = self.blocks_on_flush();
        let Some(flushing) = self.flushes.flushing.as_mut().filter(|flushing| flushing.is_encoding) else { return };
        let is_awaited = delays_commands || !flushing.waiters.is_empty() || !self.flushes.waiters.is_empty();
        let slices = if is_awaited { limits::SLICES_WITH_WAITERS } else { 1 };
        let Some(set) = self.parts.state.continue_flush(self.parts.flush_slice * slices) else { return };
        flushing.is_encoding = false;
        let set = Arc::new(set);
        self.parts.state.set_flushing(set.clone());
        self.parts.flusher.flush(set, flushing.persist);
    }

    /// Evicts runs, and completes a written flush unless `must_wait`. Must be called between two batches only.
    pub(in crate::shard) fn release_memory(&mut self, must_wait: impl FnOnce() -> bool) {
        let has_packed = self.parts.state.pack(self.parts.flush_slice * limits::SLICES_TO_PACK);
        let has_swept = self.parts.state.drop_finished(self.parts.flush_slice);
        self.evictions += u64::from(has_packed || has_swept);
        if !self.flushes.is_written || must_wait() {
            return;
        }
        self.flushes.is_written = false;
        let Some(finished) = self.flushes.flushing.take() else { return };
        self.flush_generation += 1;
        self.evictions += 1;
        self.parts.state.on_flushed();
        let limit = self.run_memory_limit();
        if self.parts.state.memory_bytes() > limit {
            self.parts.state.drop_finished(usize::MAX);
            // Evicts a little more than necessary, so that the next flush does not have to search for runs again.
            self.parts.state.evict(limit / 10 * 9);
        }
        if finished.persist {
            // Entries that peers may still need are retained, unless they have expired. Peers can get expired entries
            // from memory until the next restart, and need a copy of the store afterwards.
            let compactable_to = self.parts.consensus.compactable_to();
            let EntryId { index, term } =
                if finished.removes_entries { finished.entry_id } else { finished.entry_id.min(compactable_to) };
            let shard = self.parts.shard;
            self.flushes.compacted_to = self.flushes.compacted_to.max(index);
            let compacted = LogRecord { shard, kind: RecordKind::Compacted, term, index, payload: Vec::new() };
            self.parts.log.append(vec![compacted], None);
        }
        notify_waiters(finished.waiters);
    }

    /// Flushes everything before the shard stops. Returns true once it is in the store.
    pub(in crate::shard) fn finish_flush(&mut self) -> bool {
        if self.flushes.flushing.is_some() {
            return false;
        }
        if !self.flushes.final_flush_started {
            self.flushes.final_flush_started = true;
            self.flush(true);
            return false;
        }
        true
    }
}

/// Reports a finished flush. The receivers may have been dropped.
fn notify_waiters(waiters: Vec<FlushWaiter>) {
    for waiter in waiters {
        let _ = waiter.send(Ok(()));
    }
}
