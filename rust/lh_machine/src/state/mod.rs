//! Holds the state of a shard's machine: definitions, queues, metadata, and the runs that are in memory.
//!
//! The *resident tables*, such as definitions, queues and the outbox, are loaded whole when the shard opens
//! ([`State::load`]). Runs are loaded on demand (`run_cache`). A command takes its run out of the cache, changes it
//! with a [`Context`] that borrows the other parts of the state, and puts it back.
//!
//! No command writes to the store. Changes wait in `pending_writes`, or in the changed run or table itself, until
//! `flush` collects them into a set.

pub mod counts;
pub mod definitions;
mod finished_runs;
pub mod flush;
pub mod metric_windows;
pub mod packed_records;
mod queue_entries;
pub mod queues;
pub mod run_cache;
pub mod task_load;
pub mod tree_location;
pub mod worker_groups;

use std::collections::{BTreeMap, BTreeSet};

use counts::{CountChanges, RunCountTable};
pub use definitions::{Definitions, DefinitionsOf};
pub use flush::{FlushSet, Writes};
use metric_windows::MetricWindows;
use prost::Message;
use queues::{QueueLength, TaskQueues};
use worker_groups::WorkerGroups;

use crate::{
    Command, Effects, MachineVersion, OutboxMessage, Stamp,
    change_feed::ChangeFeeds,
    claims::table::ClaimTable,
    command,
    extensions::COMPUTING_TASK,
    internal::{self, QueueEntry},
    key,
    limits::{PermitPools, PoolUse, Priority},
    mutants::{self, Mutant},
    pb,
    placement::{PARKED, SlotTable},
    run::{
        Run,
        encoding::{large_values::SharingLevel, record},
        related_runs::RelatedRuns,
    },
    step_queues,
    trace::Span,
    version::{ARCHIVED_PARTS, LASTING_SIGNATURES, POOL_TIMER_TABLE, SHORT_RECORDS, STORED_VERSION},
};

/// Maximum size of a stored public object, in bytes (01/SIZ-1).
pub const RECORD_BYTES_MAX: usize = 1_047_000;

fn earlier_by_priority(since_ms: i64, entry: &QueueEntry) -> i64 {
    since_ms.saturating_sub(entry.order.as_deref().map_or(0, Priority::advantage_ms))
}

/// Configuration of a machine, fixed while its shard is open.
#[derive(Clone, Debug)]
pub struct MachineConfig {
    /// Index of this run shard; the metadata group has [`MachineConfig::META_SHARD`].
    pub shard: u32,
    /// Number of run shards of the cluster, unless the shard has a slot table.
    pub run_shards: u32,
}

impl MachineConfig {
    /// The metadata group's shard number.
    pub const META_SHARD: u32 = u32::MAX;
}

/// Error for a stored value that cannot be read: the store is damaged or from a newer version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorruptRecord(pub String);

/// A metadata entry: its version and the serialized public message.
#[derive(Clone, Debug, PartialEq)]
pub struct MetaValue {
    /// Increases with every write of the entry; never 0.
    pub version: u64,
    /// Serialized definition.
    pub value: bytes::Bytes,
}

/// Metadata entries by meta key. A copy shares all entries with the original, and later changes duplicate only what
/// differs.
pub type MetaEntries = imbl::OrdMap<Vec<u8>, MetaValue>;

/// State of one shard's machine: all resident tables, and the runs that are in the cache.
#[derive(Debug)]
pub struct State {
    /// Configuration of the machine.
    pub config: MachineConfig,
    /// Definitions that this shard has received.
    pub definitions: Definitions,
    /// The run shard of each slot, as this shard knows it.
    pub(crate) slots: SlotTable,
    pub(crate) meta: MetaEntries,
    /// Undelivered messages, by target shard and sequence. Parked messages have the target `PARKED`, and sort last.
    pub(crate) outbox: BTreeMap<(u32, u64), Command>,
    pub(crate) queues: TaskQueues,
    pub(crate) claims: ClaimTable,
    pub(crate) permit_pools: PermitPools,
    pub(crate) worker_groups: WorkerGroups,
    pub(crate) metrics: MetricWindows,
    pub(crate) change_feeds: ChangeFeeds,
    /// Spans that the current command has ended. They become its effects.
    pub(crate) ended_spans: Vec<Span>,
    /// See [`Effects::ended_runs`]; empty between commands.
    pub(crate) ended_runs: Vec<Vec<u8>>,
    counts: RunCountTable,
    /// Changes of the counts by the records in `pending_writes`.
    pub(crate) count_changes: CountChanges,
    pub(crate) applied: internal::AppliedRecord,
    /// Writes of resident tables and of finished runs since the last flush set. Other runs
    /// are encoded when the set is taken.
    pub(crate) pending_writes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    run_cache: run_cache::RunCache,
    flush_progress: flush::FlushProgress,
}

/// The parts of the state that a command uses while its run is taken out of the cache.
pub struct Context<'a> {
    /// The batch's time, in milliseconds since the epoch.
    pub now_ms: i64,
    /// Random seed of the batch.
    pub seed: u64,
    /// Machine version of the batch.
    pub machine_version: MachineVersion,
    /// Number of the data copy that wrote the batch; 0 = the original.
    pub copy: u32,
    /// Number of this shard.
    pub shard: u32,
    /// Ancestors of the run, and runs that the command starts.
    pub related_runs: RelatedRuns,
    /// Definitions of all tenants.
    pub definitions: &'a Definitions,
    /// Queues of all tenants.
    pub queues: &'a mut TaskQueues,
    /// Metrics of the current minute.
    pub metrics: &'a mut MetricWindows,
    /// The run shard of each slot.
    pub slots: &'a SlotTable,
    /// Writes of resident tables.
    pub writes: &'a mut BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// Consequences to execute after the commit.
    pub effects: &'a mut Effects,
    /// What the run that is being advanced has computed in this command.
    pub work: crate::run::maxima::loop_guard::Work,
    /// The result that a rescue gives to the task whose node it is entering (03/E-5331).
    pub supplied_result: Option<Box<crate::internal::SuppliedResult>>,
    run_cache: &'a mut run_cache::RunCache,
    flush: &'a mut flush::FlushProgress,
}

impl Context<'_> {
    /// Takes a record that is not a run, like [`State::take_auxiliary`].
    pub(crate) fn take_auxiliary(&mut self, key: &[u8]) -> Option<Box<Run>> {
        self.run_cache.take_auxiliary(key, self.flush)
    }
}

impl State {
    /// Creates the empty state of a shard that has not applied anything.
    pub fn new(config: MachineConfig) -> Self {
        Self {
            slots: SlotTable::modulo(config.run_shards),
            config,
            definitions: Definitions::default(),
            meta: MetaEntries::default(),
            outbox: BTreeMap::new(),
            queues: TaskQueues::default(),
            claims: ClaimTable::default(),
            permit_pools: PermitPools::default(),
            worker_groups: WorkerGroups::default(),
            metrics: MetricWindows::default(),
            change_feeds: ChangeFeeds::default(),
            ended_spans: Vec::new(),
            ended_runs: Vec::new(),
            counts: RunCountTable::default(),
            count_changes: CountChanges::default(),
            applied: internal::AppliedRecord { counts_runs: true, ..Default::default() },
            pending_writes: BTreeMap::new(),
            run_cache: run_cache::RunCache::default(),
            flush_progress: flush::FlushProgress::default(),
        }
    }

    /// Returns whether [`State::load`] needs the entries of a table. The answer for the timers depends on the applied
    /// record, which precedes them in the store.
    pub fn needs_table(&self, table: u8) -> bool {
        key::RESIDENT_TABLES.contains(&table) || table == key::TABLE_TIMER && !self.lists_pool_timers()
    }

    /// Returns whether [`key::TABLE_POOL_TIMER`] is complete. No older release, which would neglect that table, opens
    /// such a store.
    pub(crate) fn lists_pool_timers(&self) -> bool {
        MachineVersion::from_number(self.applied.machine_version).is_at_least(POOL_TIMER_TABLE)
    }

    /// Loads a stored entry when the shard opens, see [`State::needs_table`].
    ///
    /// # Errors
    /// [`CorruptRecord`] if key or value cannot be read.
    pub fn load(&mut self, key: &[u8], value: &[u8]) -> Result<(), CorruptRecord> {
        let damaged = |what: &str| CorruptRecord(format!("{what} under key {key:02x?}"));
        match key.first() {
            Some(&key::TABLE_APPLIED) => {
                self.applied = decode(value)?;
                if let Some(table) = &self.applied.slot_table {
                    self.slots = SlotTable::of_record(table);
                }
                self.queues.set_sequence(self.applied.queue_sequence);
                self.flush_progress.queue_sequence = self.applied.queue_sequence;
            }
            Some(&key::TABLE_DEFINITION) => self.definitions.load(&key[1..], value)?,
            Some(&key::TABLE_META) => {
                let entry: internal::MetaEntry = decode(value)?;
                let value = MetaValue { version: entry.version, value: entry.value.into() };
                self.meta.insert(key[1..].to_vec(), value);
            }
            Some(&key::TABLE_OUTBOX) => {
                let entry: internal::OutboxEntry = decode(value)?;
                let command = Command::decode(&*entry.command).map_err(|_| damaged("outbox command"))?;
                self.outbox.insert((entry.target_shard, entry.sequence), command);
            }
            Some(&key::TABLE_QUEUE) if mutants::is_on(Mutant::QueueLostAtRestart) => {}
            Some(&key::TABLE_QUEUE) => {
                let key::NumberedKey { tenant, name: task_def, sequence } =
                    key::parse_numbered(key).ok_or_else(|| damaged("queue key"))?;
                self.queues.load(&tenant, &task_def, sequence, decode(value)?);
            }
            Some(&key::TABLE_TIMER | &key::TABLE_POOL_TIMER) => {
                let timer_key = key::with_table(key::TABLE_TIMER, &key[1..]);
                let key::TimerKey { due_ms, tenant, wf_run_id: id } =
                    key::parse_timer(&timer_key).ok_or_else(|| damaged("timer key"))?;
                self.permit_pools.load_timer(due_ms, &tenant, &id);
            }
            Some(&key::TABLE_PERMIT) => {
                let key::NumberedKey { tenant, name: pool, sequence } =
                    key::parse_numbered(key).ok_or_else(|| damaged("permit key"))?;
                self.permit_pools.load(&tenant, &pool, sequence, decode(value)?);
            }
            Some(&key::TABLE_CLAIM) => self.claims.load(key)?,
            Some(&key::TABLE_WORKER_GROUP) => self.worker_groups.load(key, decode(value)?),
            Some(&key::TABLE_COUNT) => self.counts.load(key, value)?,
            Some(&key::TABLE_OPEN_METRICS) => self.metrics.load(value)?,
            Some(&key::TABLE_CHANGE_RETENTION) => self.change_feeds.load(key, value)?,
            _ => return Err(damaged("entry of an unknown table")),
        }
        Ok(())
    }

    /// Returns the progress of the shard: index and term of the last applied log entry, and the Raft conf state.
    pub fn applied(&self) -> &internal::AppliedRecord {
        &self.applied
    }

    /// Records that the log entry at `index` was applied. Call it after the entry's commands were applied.
    pub fn set_applied(&mut self, index: u64, term: u64) {
        self.applied.index = index;
        self.applied.term = term;
        self.flush_progress.advanced = true;
        let bytes = self.change_feeds.write_records(&mut self.pending_writes);
        self.add_pending_bytes(bytes);
    }

    /// Returns the counts of runs as of the last flush set.
    pub fn counts(&self) -> &RunCountTable {
        &self.counts
    }

    /// Returns whether the store comes from a server that did not count runs. If so, [`State::take_counts`] must be
    /// called before anything is applied.
    pub fn lacks_counts(&self) -> bool {
        !self.applied.counts_runs
    }

    /// Sets the counts of all runs of the store, and writes them with the next flush set.
    pub fn take_counts(&mut self, counts: RunCountTable) {
        counts.encode(&mut self.pending_writes);
        self.counts = counts;
        self.applied.counts_runs = true;
    }

    /// Records the time of a batch: no later batch may be stamped earlier.
    pub(crate) fn record_time(&mut self, stamp: &Stamp) {
        let last_ms = self.applied.last_stamp_ms;
        if metric_windows::is_other_minute(last_ms, stamp.now_ms) {
            self.metrics.close(last_ms, self.applied.clock_set_backs, &mut self.pending_writes);
            self.applied.clock_set_backs += u32::from(stamp.now_ms < last_ms);
            self.change_feeds.expire(stamp.now_ms, &mut self.pending_writes);
            self.count_changes.expire_deleted(last_ms, stamp.now_ms);
        }
        self.change_feeds.set_stamp(stamp);
        let machine_version = MachineVersion::from_stamp(stamp);
        self.flush_progress.is_short = machine_version.is_at_least(SHORT_RECORDS);
        self.flush_progress.archives_parts = machine_version.is_at_least(ARCHIVED_PARTS);
        self.flush_progress.sharing = SharingLevel::of_version(machine_version);
        if machine_version.is_at_least(POOL_TIMER_TABLE) && !self.lists_pool_timers() {
            self.permit_pools.list_timers(&mut self.pending_writes);
        }
        if self.applied.machine_version < machine_version.number()
            && machine_version.is_at_least(LASTING_SIGNATURES)
            && MachineVersion::from_number(self.applied.machine_version).is_before(LASTING_SIGNATURES)
        {
            self.applied.unindexed_signatures_until_ms = last_ms;
        }
        if machine_version.is_at_least(STORED_VERSION) {
            self.applied.machine_version = self.applied.machine_version.max(machine_version.number());
        }
        self.applied.last_stamp_ms = stamp.now_ms;
    }

    /// Stores the Raft conf state, which the machine does not interpret.
    pub fn set_conf_state(&mut self, conf_state: Vec<u8>) {
        self.applied.conf_state = conf_state;
        self.flush_progress.advanced = true;
    }

    /// Returns the changes of timers with `start <= key < end` that the store may lack: each key, and whether it is
    /// armed. A later item overrides an earlier one.
    pub fn unflushed_timers(&self, start: &[u8], end: &[u8]) -> impl Iterator<Item = (&Vec<u8>, bool)> {
        let sets = self.flush_progress.unflushed().chain([&self.pending_writes]);
        let changes = sets.flat_map(move |writes| writes.range(start.to_vec()..end.to_vec()));
        changes.map(|(key, value)| (key, value.is_some()))
    }

    /// Returns all undelivered messages to other shards, oldest first per target. A new leader must send them.
    pub fn outbox(&self) -> Vec<OutboxMessage> {
        self.outbox
            .range(..(PARKED, 0))
            .map(|(&(target_shard, sequence), command)| OutboxMessage {
                target_shard,
                sequence,
                command: command.clone(),
            })
            .collect()
    }

    /// Returns the sequence of the oldest undelivered message to any shard.
    pub fn oldest_undelivered(&self) -> Option<u64> {
        let parked = self.outbox.range((PARKED, 0)..).next().map(|(at, _)| at.1);
        parked.into_iter().chain(self.oldest_sent()).min()
    }

    /// Returns the sequence of the oldest undelivered message that is not parked (see `outbox.rs`).
    pub fn oldest_sent(&self) -> Option<u64> {
        let (mut oldest, mut target) = (None, 0);
        while let Some((&(shard, sequence), _)) = self.outbox.range((target, 0)..(PARKED, 0)).next() {
            oldest = oldest.into_iter().chain([sequence]).min();
            target = shard + 1;
        }
        oldest
    }

    /// Returns the queues (tenant, TaskDef) that may get a task by this command. The shard predicts claims from them.
    pub fn feedable_queues<'a>(&'a self, command: &'a Command) -> Vec<(&'a str, &'a str)> {
        let kind = command.kind.as_ref();
        kind.map_or_else(Vec::new, |kind| command::behavior(kind).fed_queues(self, &command.tenant))
    }

    /// Returns the id of the worker that will have the state of a Python workflow's run after this command, if known.
    pub fn holder_after(&self, command: &Command) -> Option<&str> {
        let Some(crate::internal::command::Kind::ReportTask(report)) = &command.kind else { return None };
        let id = report.task_run_id.as_ref()?;
        let run = self.run(&crate::key::run(&command.tenant, id.wf_run_id.as_ref()?))?;
        run.history.activations.as_ref()?;
        crate::run::activation::affinity::holder_after(run, crate::run::TaskRunRef::parse(&id.task_guid)?, report)
    }

    /// Returns the non-empty queues with their lengths. The steps in the queues of workflows
    /// count for `python-step` as well, because its polls get them.
    pub fn queues(&self) -> Vec<QueueLength<'_>> {
        let mut queues = self.queues.lengths();
        let steps = queues.iter().filter(|queue| step_queues::is_step_queue(queue.name));
        for tenant in steps.map(|queue| queue.tenant).collect::<BTreeSet<_>>() {
            queues.retain(|queue| queue.tenant != tenant || queue.name != COMPUTING_TASK);
            queues.push(QueueLength {
                tenant,
                name: COMPUTING_TASK,
                length: self.queue_length(tenant, COMPUTING_TASK),
            });
        }
        queues
    }

    /// Returns the non-empty queues of built-in steps.
    pub fn step_queues(&self, tenant: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.queues.served_by(tenant, COMPUTING_TASK)
    }

    /// Returns the numbers of permits of all limits together.
    pub fn permit_use(&self) -> PoolUse {
        self.permit_pools.total()
    }

    /// Returns the length of all queues that serve a poll for this name.
    pub fn queue_length(&self, tenant: &str, task_def: &str) -> usize {
        self.queues.served_by(tenant, task_def).map(|queue| self.entry_count(tenant, queue)).sum()
    }

    /// Returns the length of one queue.
    pub fn entry_count(&self, tenant: &str, queue: &str) -> usize {
        self.queues.length(tenant, queue)
    }

    /// Returns the time at which the next entry of a queue was scheduled, in ms since the epoch. It is earlier by
    /// [`Priority::advantage_ms`]: shards compare their queues by this time.
    pub fn queued_since_ms(&self, tenant: &str, task_def: &str) -> Option<i64> {
        let heads = self.queues.served_by(tenant, task_def).filter_map(|queue| self.queues.next(tenant, queue, false));
        heads.map(|(_, entry)| earlier_by_priority(entry.scheduled_ms, &entry)).min()
    }

    /// Returns the time of [`State::queued_since_ms`] as if the entry had been scheduled at `served_ms`, when the queue
    /// was last served; `None` unless a limit shares the queue fairly. Shards then take turns instead of comparing
    /// ages, because the old tasks of one shard may all have the same `fair_by` key.
    pub fn fair_since_ms(&self, tenant: &str, task_def: &str, served_ms: i64) -> Option<i64> {
        let limits = self.definitions.limits();
        if limits.is_empty() || !limits.is_fair(tenant, step_queues::task_def_of(task_def)) {
            return None;
        }
        let (_, entry) = self.queues.next(tenant, task_def, false)?;
        Some(earlier_by_priority(served_ms, &entry))
    }

    /// Returns whether a queue has entries that are not executed in the order of arrival.
    pub fn has_order(&self, tenant: &str, task_def: &str) -> bool {
        self.queues.has_order(tenant, task_def)
    }

    /// Returns the metadata entries (meta key -> version, value). Only the metadata group has any.
    pub fn meta(&self) -> &MetaEntries {
        &self.meta
    }

    /// Creates the context for a command on a run, with the ancestors of the run.
    /// [`State::put_back`] returns all of them.
    pub(crate) fn context_with_ancestors<'a>(
        &'a mut self,
        tenant: &str,
        id: &pb::WfRunId,
        stamp: &Stamp,
        effects: &'a mut Effects,
    ) -> Context<'a> {
        let mut related_runs = RelatedRuns::default();
        let mut above = id.parent_wf_run_id.as_deref();
        while let Some(id) = above {
            if let Some(run) = self.take_run(&key::run(tenant, id)) {
                related_runs.add_ancestor(run);
            }
            above = id.parent_wf_run_id.as_deref();
        }
        Context { related_runs, ..self.context(stamp, effects) }
    }

    /// Returns a changed run and its related runs to the cache.
    pub(crate) fn put_back(&mut self, run: Box<Run>, related_runs: RelatedRuns) {
        self.put_run(run);
        for (run, changed) in related_runs.into_runs() {
            if changed { self.put_run(run) } else { self.return_run(run) }
        }
    }

    /// Creates the context for a command that concerns no other run.
    pub(crate) fn context<'a>(&'a mut self, stamp: &Stamp, effects: &'a mut Effects) -> Context<'a> {
        Context {
            now_ms: stamp.now_ms,
            seed: stamp.seed,
            machine_version: MachineVersion::from_stamp(stamp),
            copy: stamp.copy_number,
            shard: self.config.shard,
            related_runs: RelatedRuns::default(),
            definitions: &self.definitions,
            queues: &mut self.queues,
            metrics: &mut self.metrics,
            slots: &self.slots,
            writes: &mut self.pending_writes,
            effects,
            work: Default::default(),
            supplied_result: None,
            run_cache: &mut self.run_cache,
            flush: &mut self.flush_progress,
        }
    }

    /// Removes an entry from its queue. If it was never flushed, no write remains.
    pub(crate) fn remove_from_queue(&mut self, tenant: &str, task_def: &str, sequence: u64) {
        let removed = self.queues.remove(tenant, task_def, sequence);
        if removed.is_none_or(|(_, is_encoded)| is_encoded) {
            self.delete_numbered(key::queue(tenant, task_def, sequence), sequence);
        }
    }

    /// Deletes the record of a queue entry or a permit, whose sequence numbers come from the same counter. If the
    /// record was never flushed, no write remains.
    pub(crate) fn delete_numbered(&mut self, key: Vec<u8>, sequence: u64) {
        if sequence > self.flush_progress.queue_sequence {
            self.pending_writes.remove(&key);
        } else {
            self.pending_writes.insert(key, None);
        }
    }
}

pub(crate) fn decode<M: Message + Default>(value: &[u8]) -> Result<M, CorruptRecord> {
    M::decode(record::payload(value)?).map_err(|error| CorruptRecord(format!("stored record: {error}")))
}
