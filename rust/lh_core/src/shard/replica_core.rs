//! Holds what a replica has whether it leads or not: the machine's state, the log, the store, and how to apply
//! commands.

use std::{
    collections::VecDeque,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use lh_machine::{
    Command, Effects, MachineConfig, Stamp, State, apply,
    internal::{Outage, command::Kind},
    key::MetaKind,
    mutants::{self, Mutant},
    properties,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

use super::{
    commit::PendingReplies,
    event::ShardEvent,
    limits,
    log::{HardState, LogHandle},
    store_jobs::fetch::{FetchExtent, FetchReply, Fetcher},
    store_jobs::flush::Flusher,
    store_jobs::flush_scheduler::FlushScheduler,
};
use crate::ports::{
    ClaimSource, Clock, ClusterMachineVersion, DiskSpace, EffectExecutor, Entropy, FailureHandler, FailureKind,
    NewRunGate, PeerNetwork, RefusedReports, RunMemoryShare, ServerFailure, ShardMessage, ShardMetrics,
    SharedDiskSpace, SharedLeader, TimerPrecision, shard_name,
};
use crate::shard::{
    batching::chunks::ChunkAssembler,
    replication::{
        consensus::{Consensus, EntryId, RaftMessage, Ready},
        outage_log::{OutageLog, ShardCondition},
        stored_commit::StoredCommit,
    },
};

/// Dependencies and settings of a replica.
pub struct ReplicaParts<C> {
    /// Number of the shard.
    pub shard: u32,
    /// State of its machine, as of the store.
    pub state: State,
    /// Its consensus, as of the log.
    pub consensus: C,
    /// The log of the server.
    pub log: LogHandle,
    /// Free space of the disk, in classes.
    pub disk_space: SharedDiskSpace,
    /// Calls that were refused before they reached a shard.
    pub refused_reports: RefusedReports,
    /// Clock of the server.
    pub clock: Arc<dyn Clock>,
    /// Precision of short waits.
    pub timer_precision: TimerPrecision,
    /// Source of the seeds of stamps.
    pub entropy: Arc<dyn Entropy>,
    /// Executes effects.
    pub effector: Arc<dyn EffectExecutor>,
    /// Waiting polls of workers.
    pub polls: Arc<dyn ClaimSource>,
    /// Reads the store.
    pub fetcher: Fetcher,
    /// Writes the store.
    pub flusher: Flusher,
    /// Memory that its runs may take.
    pub memory: RunMemoryShare,
    /// See [`super::limits::FLUSH_SLICE`].
    pub flush_slice: usize,
    /// See [`super::limits::TIMER_PAGE`].
    pub timer_page: usize,
    /// See [`super::limits::FLUSH_AFTER`].
    pub flush_after: Duration,
    /// See [`super::limits::CHUNK_BYTES`].
    pub chunk_bytes: usize,
    /// Index up to which the log was compacted, see [`super::log::RecordKind::Compacted`].
    pub compacted_to: u64,
    /// Part of the stamp of every batch, see [`super::ShardsConfig::copy_number`].
    pub copy_number: u32,
    /// See [`super::ReplicationConfig::machine_version`].
    pub machine_version: ClusterMachineVersion,
    /// Called with a sentence when the shard cannot continue.
    pub failure: FailureHandler,
    /// Messages to this shard.
    pub inbox: UnboundedReceiver<ShardMessage>,
    /// Tells the frontend whether new runs would be refused.
    pub new_runs: NewRunGate,
    /// When any shard of this server has closed its latest batch.
    pub latest_batch_ns: Arc<AtomicU64>,
    /// See [`ReplicaCore::metadata_sequence`].
    pub metadata_sequence: Arc<AtomicU64>,
    /// Metrics of the shard.
    pub metrics: Arc<ShardMetrics>,
    /// Publishes the current leader to the other components of the server.
    pub leader: SharedLeader,
    /// Sends messages to the other replicas.
    pub network: Arc<dyn PeerNetwork>,
    /// Channel for events of background jobs and of peers.
    pub events: (UnboundedSender<ShardEvent>, UnboundedReceiver<ShardEvent>),
}

/// State that a replica keeps across changes of its role.
pub struct ReplicaCore<C> {
    pub(super) parts: ReplicaParts<C>,
    /// Replies that wait until other shards have applied the command's messages.
    pub(super) pending_replies: PendingReplies,
    /// Applied chunks of a command whose last chunk has not been applied yet.
    pub(super) chunks: ChunkAssembler,
    pub(super) flushes: FlushScheduler,
    /// Incremented by every flush. Changed runs may be evicted after a flush, so records that were requested in an
    /// earlier generation are requested again.
    pub(super) flush_generation: u64,
    /// Incremented whenever runs are evicted: commands that were found ready before are checked again.
    pub(super) evictions: u64,
    /// An entry is partly applied: no flush may start, and nothing may be evicted.
    pub(super) is_amid_entry: bool,
    /// Number of each `Ready` whose records are being synced, with the messages that must not be sent before that.
    syncing: VecDeque<(u64, Vec<RaftMessage>)>,
    stored_commit: StoredCommit,
    pub(super) outage_log: OutageLog,
    /// Reports that this replica has refused because its queues were full.
    pub(super) refusals: u64,
    last_ticket: u64,
    /// Fetches without a reply yet, whatever their purpose: the store must not be closed before they end.
    pub(super) open_fetches: usize,
    /// Token of the latest read-index request. It starts at a random number, so that replicas and processes do not
    /// share tokens.
    pub(super) last_read_token: u64,
    /// Metadata was written but not yet published on this server.
    pub(super) has_new_metadata: bool,
    pub(super) has_failed: bool,
    /// When the replica has last resumed its work, on the monotonic clock.
    pub(super) turn_began_ns: u64,
    /// When it has last sent [`Consensus::keep_alive`].
    kept_alive_ns: u64,
}

impl<C> ReplicaCore<C> {
    /// Creates the core of a replica that has not started.
    pub fn new(parts: ReplicaParts<C>) -> Self
    where
        C: Consensus,
    {
        Self {
            flushes: FlushScheduler::new(parts.compacted_to),
            pending_replies: PendingReplies::default(),
            chunks: ChunkAssembler::default(),
            flush_generation: 0,
            evictions: 0,
            outage_log: OutageLog::default(),
            refusals: 0,
            is_amid_entry: false,
            syncing: VecDeque::new(),
            stored_commit: StoredCommit::new(parts.consensus.hard_state().commit),
            last_ticket: 0,
            open_fetches: 0,
            last_read_token: parts.entropy.next_u64(),
            has_new_metadata: true,
            has_failed: false,
            turn_began_ns: 0,
            kept_alive_ns: 0,
            parts,
        }
    }

    /// Returns the time with which a batch would be stamped now. If the wall clock goes back a little, stamps keep the
    /// latest time (I11). If the clock was far ahead and has been corrected, they follow it, as timers would otherwise
    /// be late by the difference.
    pub(super) fn stamp_ms(&self) -> i64 {
        let (wall_ms, latest_ms) = (self.parts.clock.wall_ms(), self.parts.state.applied().last_stamp_ms);
        let follows_clock =
            latest_ms.saturating_sub(wall_ms) > limits::CLOCK_SET_BACK_MIN_MS || mutants::is_on(Mutant::StampGoesBack);
        if follows_clock { wall_ms } else { wall_ms.max(latest_ms) }
    }

    /// Returns [`Self::stamp_ms`] and the monotonic time of the same moment, in ms. Time that passes between the two
    /// readings, or that a test skips, would look like a step of the wall clock.
    fn read_clocks(&self) -> (i64, i64) {
        loop {
            let (before_ns, now_ms) = (self.parts.clock.monotonic_ns(), self.stamp_ms());
            if self.parts.clock.monotonic_ns() - before_ns < limits::CLOCK_READING_MAX_NS {
                return (now_ms, (before_ns / 1_000_000) as i64);
            }
        }
    }

    /// Records that the shard has a leader now, and returns the latest periods in which it could not take reports.
    pub(super) fn note_leader(&mut self) -> &[Outage] {
        let parts = &self.parts;
        let (now_ms, monotonic_ms) = self.read_clocks();
        let condition = ShardCondition {
            instant: tokio::time::Instant::now(),
            now_ms,
            monotonic_ms,
            term: parts.metrics.term.load(Ordering::Relaxed),
            is_refusing: parts.disk_space.get() >= DiskSpace::Full,
            refusals: self.refusals + parts.refused_reports.total(),
            stalled_ms: parts.metrics.stalled_ms.load(Ordering::Relaxed) as i64,
        };
        self.outage_log.observe(condition, parts.state.applied().last_stamp_ms)
    }

    /// Fails the shard: a bug, or a disk that cannot be trusted. Nothing is acknowledged after it.
    pub(super) fn fail(&mut self, message: &str) {
        self.fail_as(FailureKind::Other, message);
    }

    /// Does the same for a failure that needs special treatment.
    pub(super) fn fail_as(&mut self, kind: FailureKind, message: &str) {
        if !std::mem::replace(&mut self.has_failed, true) {
            (self.parts.failure)(ServerFailure::new(
                kind,
                format!("shard {}: {message}", shard_name(self.parts.shard)),
            ));
        }
    }

    /// Requests records from the fetch job. Returns the ticket under which [`ShardEvent::Fetched`] delivers their
    /// values.
    pub(super) fn fetch(&mut self, keys: Vec<Vec<u8>>, extent: FetchExtent) -> u64 {
        let ticket = self.next_ticket();
        self.parts.fetcher.fetch(ticket, keys, extent);
        ticket
    }

    /// Requests the first records of a range in the same way.
    pub(super) fn scan(&mut self, range: Range<Vec<u8>>, limit: usize) -> u64 {
        let ticket = self.next_ticket();
        self.parts.fetcher.scan(ticket, range, limit);
        ticket
    }

    fn next_ticket(&mut self) -> u64 {
        self.last_ticket += 1;
        self.open_fetches += 1;
        self.last_ticket
    }

    /// Unpins fetched records. Commands that were found ready because of them are checked again.
    pub(super) fn unpin(&mut self, keys: &[Vec<u8>]) {
        for key in keys {
            self.evictions += u64::from(self.parts.state.unpin(key));
        }
    }

    /// Publishes new metadata on this server, whichever server leads the metadata group.
    pub(super) fn publish_metadata(&mut self) {
        if self.parts.shard != MachineConfig::META_SHARD {
            return;
        }
        self.parts.metadata_sequence.store(self.parts.state.applied().outbox_sequence, Ordering::Relaxed);
        if std::mem::take(&mut self.has_new_metadata) {
            self.parts.effector.publish_metadata(self.parts.state.meta());
        }
    }

    /// Returns the sequence of the latest change of metadata that this server has applied.
    pub(super) fn metadata_sequence(&self) -> u64 {
        self.parts.metadata_sequence.load(Ordering::Relaxed)
    }

    /// Applies one command. A panic is a bug and fails the shard: the state must not be used after it.
    pub(super) fn apply(&mut self, stamp: &Stamp, command: &Command) -> Option<Effects> {
        let state = &mut self.parts.state;
        self.has_new_metadata |= affects_all_servers(command);
        if matches!(command.kind, Some(Kind::EraseChanges(_))) {
            self.parts.metrics.erasures.fetch_add(1, Ordering::Relaxed);
        }
        let panic = match catch_unwind(AssertUnwindSafe(|| apply(state, stamp, command))) {
            Ok(effects) => return Some(effects),
            Err(panic) => panic,
        };
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
        let kind = command.kind.as_ref().map_or("an empty command", |kind| properties(kind).name);
        let (entry, text) = (self.parts.state.applied().index + 1, text.as_deref().unwrap_or("no message"));
        self.fail_as(FailureKind::MachinePanic, &format!("the machine panicked at log entry {entry} ({kind}): {text}"));
        None
    }
}

impl<C: Consensus> ReplicaCore<C> {
    /// Lets the other tasks of the thread run if the replica has had its turn, and keeps its group from taking it for
    /// dead (03/E-1840). The replica handles nothing meanwhile, so a batch is still applied as one step.
    pub(super) async fn share_thread(&mut self) {
        let now_ns = self.parts.clock.monotonic_ns();
        let turn_ns = now_ns.saturating_sub(self.turn_began_ns);
        if turn_ns < limits::TURN_NS {
            return;
        }
        self.parts.metrics.busy_ns.fetch_add(turn_ns, Ordering::Relaxed);
        if now_ns.saturating_sub(self.kept_alive_ns) >= limits::KEEP_ALIVE_NS {
            self.kept_alive_ns = now_ns;
            self.send(self.parts.consensus.keep_alive());
        }
        tokio::task::yield_now().await;
        self.turn_began_ns = self.parts.clock.monotonic_ns();
    }

    /// Loads stored records into memory. Returns false if they cannot be decoded.
    pub(super) async fn insert(&mut self, values: &FetchReply) -> bool {
        for (key, value) in values {
            if let Err(corrupt) = self.parts.state.insert(key, value.as_deref()) {
                self.fail(&format!("the store is damaged: {}", corrupt.0));
                return false;
            }
            self.share_thread().await;
        }
        true
    }

    /// Loads stored records into memory, pins them, and adds their keys to `pins`.
    pub(super) async fn insert_pinned(&mut self, values: &FetchReply, pins: &mut Vec<Vec<u8>>) {
        if self.insert(values).await {
            for (key, _) in values {
                self.parts.state.pin(key);
                pins.push(key.clone());
            }
        }
    }

    /// Sends the messages that need no sync, and has the log sync what the other messages promise: votes, and that this
    /// replica has the entries (I1).
    pub(super) fn sync_and_send(&mut self, ready: &mut Ready) {
        self.send(std::mem::take(&mut ready.messages));
        let (number, shard) = (ready.number, self.parts.shard);
        let mut messages = std::mem::take(&mut ready.persisted_messages);
        if mutants::is_on(Mutant::VoteBeforeSync) {
            self.send(std::mem::take(&mut messages));
        }
        if !ready.must_sync() {
            // Messages such as the reply to a heartbeat wait only for the earlier records of this shard.
            match self.syncing.back_mut() {
                Some((_, waiting)) => waiting.append(&mut messages),
                None => self.parts.consensus.on_persist_ready(number),
            }
            return self.send(messages);
        }
        self.syncing.push_back((number, messages));
        let hard_state = ready.hard_state.take().or_else(|| self.unstored_commit());
        let records = self.stored_commit.records(shard, hard_state, std::mem::take(&mut ready.entries));
        let events = self.parts.events.0.clone();
        // The shard may have stopped when the log job calls this.
        let done = move || drop(events.send(ShardEvent::Persisted(number)));
        self.parts.log.append(records, Some(Box::new(done)));
    }

    /// Returns the hard state if the log lacks its commit index. A sole voter need not store that index, because no
    /// other leader can replace its entries.
    fn unstored_commit(&self) -> Option<HardState> {
        let state = self.parts.consensus.hard_state();
        (self.stored_commit.lags(state) && !self.parts.consensus.is_sole_voter()).then_some(state)
    }

    /// Counts a tick, and writes the commit index alone if no entries have come to be written with it. Nothing waits
    /// for its sync.
    pub(super) fn store_commit_if_due(&mut self) {
        if let Some(state) = self.unstored_commit()
            && self.stored_commit.on_tick(state)
        {
            self.parts.log.append(self.stored_commit.records(self.parts.shard, Some(state), Vec::new()), None);
        }
    }

    /// Tells the consensus that everything up to this `Ready` is synced, and sends the messages that waited for it.
    pub(super) fn on_persist_ready(&mut self, ready: u64) {
        self.parts.consensus.on_persist_ready(ready);
        while self.syncing.front().is_some_and(|(number, _)| *number <= ready) {
            let (_, messages) = self.syncing.pop_front().unwrap_or_default();
            self.send(messages);
        }
    }

    /// Returns the number of the oldest `Ready` whose records are being synced.
    pub(super) fn oldest_sync(&self) -> Option<u64> {
        self.syncing.front().map(|(number, _)| *number)
    }

    /// Sends messages to the other replicas.
    pub(super) fn send(&self, messages: Vec<RaftMessage>) {
        for RaftMessage { to, bytes } in messages {
            self.parts.network.send(self.parts.shard, to, bytes);
        }
    }
}

/// Returns whether a command writes metadata that every server caches.
fn affects_all_servers(command: &Command) -> bool {
    let cached = [
        MetaKind::Tenant,
        MetaKind::Principal,
        MetaKind::Ownership,
        MetaKind::Application,
        MetaKind::Quota,
        MetaKind::Server,
        MetaKind::SlotTable,
        MetaKind::Absence,
        MetaKind::SignIn,
    ];
    let Some(Kind::MetaWrite(write)) = &command.kind else { return false };
    write.writes.iter().any(|write| write.key.first().is_some_and(|kind| cached.iter().any(|it| *it as u8 == *kind)))
}

/// Returns index and term of the last entry that the state has applied.
pub(super) fn applied_entry(state: &State) -> EntryId {
    let record = state.applied();
    EntryId { index: record.index, term: record.term }
}
