//! Collects numbers about log and shards for metrics and the operator's log. An update costs an atomic operation per
//! batch; the values can be read at any time.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use lh_machine::{Command, RunEnd, properties};

use super::{Clock, RunMemoryLimit, SharedDiskSpace};

/// Upper bounds of the buckets for the durations of log writes, in ns; the last bucket has none.
pub const LOG_WRITE_BUCKETS_NS: [u64; 10] = [
    100_000,
    250_000,
    1_000_000,
    2_500_000,
    10_000_000,
    25_000_000,
    100_000_000,
    250_000_000,
    1_000_000_000,
    5_000_000_000,
];

/// Metrics of one server's log and shards.
pub struct ServerMetrics {
    /// Durations of log writes.
    pub log_writes: LogWriteMetrics,
    /// Free space on the disk.
    pub disk_space: SharedDiskSpace,
    /// Calls that were refused before they reached a shard.
    pub refused_reports: super::RefusedReports,
    /// Factor of the memory that runs may use.
    pub memory: RunMemoryLimit,
    /// When any shard has closed its latest batch, in ns of the monotonic clock.
    pub latest_batch_ns: Arc<AtomicU64>,
    /// The runs that have ended while this server led their shards.
    pub ended_runs: Arc<EndedRunCounts>,
    shards: Mutex<Vec<Arc<ShardMetrics>>>,
    /// Erasures of the replicas that were closed. It changes only while `shards` is locked.
    former_erasures: AtomicU64,
}

impl ServerMetrics {
    /// Creates empty metrics that measure time with this clock.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            log_writes: LogWriteMetrics::new(clock),
            disk_space: SharedDiskSpace::default(),
            refused_reports: super::RefusedReports::default(),
            memory: RunMemoryLimit::default(),
            latest_batch_ns: Arc::default(),
            ended_runs: Arc::default(),
            shards: Mutex::default(),
            former_erasures: AtomicU64::new(0),
        }
    }

    /// Adds the metrics of a shard whose replica is being opened.
    pub fn register_shard(&self, shard: ShardMetrics) -> Arc<ShardMetrics> {
        let shard = Arc::new(ShardMetrics { ended_runs: self.ended_runs.clone(), ..shard });
        let mut shards = self.shards.lock().unwrap_or_else(PoisonError::into_inner);
        let position = shards.partition_point(|other| other.shard < shard.shard);
        shards.insert(position, shard.clone());
        shard
    }

    /// Removes the metrics of a shard whose replica was closed.
    pub fn unregister_shard(&self, number: u32) {
        let mut shards = self.shards.lock().unwrap_or_else(PoisonError::into_inner);
        for closed in shards.extract_if(.., |shard| shard.shard == number) {
            self.former_erasures.fetch_add(closed.erasures.load(Relaxed), Relaxed);
        }
    }

    /// Returns the number of erasures that present and former replicas have applied. It never decreases.
    pub fn erasures(&self) -> u64 {
        let shards = self.shards.lock().unwrap_or_else(PoisonError::into_inner);
        let present: u64 = shards.iter().map(|shard| shard.erasures.load(Relaxed)).sum();
        present + self.former_erasures.load(Relaxed)
    }

    /// Returns the metrics of every shard that has a replica on this server, by number.
    pub fn shards(&self) -> Vec<Arc<ShardMetrics>> {
        self.shards.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Metrics of one shard.
#[derive(Debug, Default)]
pub struct ShardMetrics {
    /// Number of the shard.
    pub shard: u32,
    /// Index that the store had when the shard was opened.
    pub opened_index: u64,
    /// Last index of the log at that time: the shard recovers until it has applied it.
    pub recovery_target: u64,
    /// Index of the last log entry that was applied.
    pub applied_index: AtomicU64,
    /// Number of definitions and other metadata entries in memory: the metadata group only.
    pub metadata: AtomicU64,
    /// The server that leads the shard, as far as this one knows; 0 if there is none.
    pub leader: AtomicU64,
    /// 1 while this server leads it.
    pub is_leader: AtomicU64,
    /// The latest term, which grows with every election.
    pub term: AtomicU64,
    /// Number of entries that this server has but has not applied yet.
    pub unapplied_entries: AtomicU64,
    /// Time for which it has had such entries without applying any. Time in which the process is paused does not count.
    pub stalled_ms: AtomicU64,
    /// Commands of clients, timers and other shards that were executed since the shard was opened.
    pub commands: CommandCounts,
    /// Number of applied commands that erased personal data, also on followers and during recovery.
    pub erasures: AtomicU64,
    /// Time for which the replica has occupied its thread.
    pub busy_ns: AtomicU64,
    /// Recent commands by hash slot, while this server has led the shard.
    pub slot_load: SlotLoad,
    /// The counts of the whole server, which must not fall when a replica is closed.
    pub ended_runs: Arc<EndedRunCounts>,
}

/// Number of ended runs by tenant, workflow and status.
#[derive(Debug, Default)]
pub struct EndedRunCounts(Mutex<BTreeMap<RunEnd, u64>>);

impl EndedRunCounts {
    /// Number of counters after which further runs are counted without tenant and workflow. Programs may create and
    /// delete workflows for ever.
    const NAMED_MAX: usize = 30_000;

    /// Counts runs.
    pub fn add(&self, ends: Vec<RunEnd>) {
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for mut end in ends {
            if counts.len() >= Self::NAMED_MAX && !counts.contains_key(&end) {
                end.tenant.clear();
                end.workflow.clear();
            }
            *counts.entry(end).or_default() += 1;
        }
    }

    /// Returns the current counts.
    pub fn snapshot(&self) -> BTreeMap<RunEnd, u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Estimates from samples how the recent commands of a shard are distributed over the hash slots.
#[derive(Debug, Default)]
pub struct SlotLoad(Mutex<SlotSamples>);

#[derive(Debug, Default)]
struct SlotSamples {
    commands: BTreeMap<usize, u64>,
    count: u32,
}

impl SlotLoad {
    /// Number of log entries per sampled command. A prime avoids the rhythm of most clients.
    pub const ENTRIES_PER_SAMPLE: u64 = 13;
    /// After so many samples, some minutes of full load, the earlier ones count half.
    const HALF_LIFE_SAMPLES: u32 = 16_384;

    /// Adds a sample that stands for this number of commands.
    pub fn add(&self, slot: usize, commands: u64) {
        let mut samples = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *samples.commands.entry(slot).or_default() += commands;
        samples.count += 1;
        if samples.count == Self::HALF_LIFE_SAMPLES {
            samples.count = 0;
            samples.commands.values_mut().for_each(|commands| *commands /= 2);
        }
    }

    /// Returns the weight of each slot that was sampled. Only the proportions have a meaning.
    pub fn snapshot(&self) -> BTreeMap<usize, u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).commands.clone()
    }
}

/// Number of commands by their name in logs.
#[derive(Debug, Default)]
pub struct CommandCounts(Mutex<BTreeMap<&'static str, u64>>);

impl CommandCounts {
    /// Counts the commands of a batch.
    pub fn add(&self, commands: &[Command]) {
        let name = |command: &Command| command.kind.as_ref().map_or("", |kind| properties(kind).name);
        let mut counts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // Adjacent commands of a batch are often of the same kind.
        for same_kind in commands.chunk_by(|one, other| name(one) == name(other)) {
            *counts.entry(name(&same_kind[0])).or_default() += same_kind.len() as u64;
        }
    }

    /// Returns the current counts.
    pub fn snapshot(&self) -> BTreeMap<&'static str, u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Durations of log writes, each with its sync.
pub struct LogWriteMetrics {
    clock: Arc<dyn Clock>,
    by_duration: [AtomicU64; LOG_WRITE_BUCKETS_NS.len() + 1],
    total_ns: AtomicU64,
    /// Start of the current write on the monotonic clock; 0 if there is none.
    started_ns: AtomicU64,
}

impl LogWriteMetrics {
    fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, by_duration: Default::default(), total_ns: AtomicU64::new(0), started_ns: AtomicU64::new(0) }
    }

    /// Records that a write has started.
    pub fn start(&self) {
        // At least 1, because 0 means that there is no write.
        self.started_ns.store(self.clock.monotonic_ns().max(1), Relaxed);
    }

    /// Records that the write is durable.
    pub fn finish(&self) {
        let took_ns = self.clock.monotonic_ns().saturating_sub(self.started_ns.swap(0, Relaxed));
        self.by_duration[LOG_WRITE_BUCKETS_NS.partition_point(|bound| *bound < took_ns)].fetch_add(1, Relaxed);
        self.total_ns.fetch_add(took_ns, Relaxed);
    }

    /// Returns how many writes took no longer than each bound, then how many there were.
    pub fn cumulative_counts(&self) -> [u64; LOG_WRITE_BUCKETS_NS.len() + 1] {
        let mut sum = 0;
        std::array::from_fn(|bucket| {
            sum += self.by_duration[bucket].load(Relaxed);
            sum
        })
    }

    /// Returns the total duration of all writes.
    pub fn total_ns(&self) -> u64 {
        self.total_ns.load(Relaxed)
    }

    /// Returns how long the current write has taken so far.
    pub fn current_write_ns(&self) -> u64 {
        match self.started_ns.load(Relaxed) {
            0 => 0,
            started_ns => self.clock.monotonic_ns().saturating_sub(started_ns),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct ManualClock(AtomicU64);

    impl Clock for ManualClock {
        fn wall_us(&self) -> i64 {
            0
        }
        fn monotonic_ns(&self) -> u64 {
            self.0.load(Relaxed)
        }
    }

    #[test]
    fn recent_samples_of_slots_count_more() {
        let load = SlotLoad::default();
        for slot in [3, 7] {
            (0..SlotLoad::HALF_LIFE_SAMPLES).for_each(|_| load.add(slot, 4));
        }
        let samples = u64::from(SlotLoad::HALF_LIFE_SAMPLES);
        assert_eq!(load.snapshot(), BTreeMap::from([(3, samples), (7, 2 * samples)]));
    }

    #[test]
    fn a_write_counts_in_its_bucket_and_in_longer_ones() {
        let clock = Arc::<ManualClock>::default();
        let writes = LogWriteMetrics::new(clock.clone());
        clock.0.store(7, Relaxed);
        for took_ns in [100_000, 100_001, 3_000_000_000, 60_000_000_000] {
            writes.start();
            clock.0.fetch_add(took_ns, Relaxed);
            assert_eq!(writes.current_write_ns(), took_ns);
            writes.finish();
        }
        assert_eq!(writes.cumulative_counts(), [1, 2, 2, 2, 2, 2, 2, 2, 2, 3, 4]);
        assert_eq!(writes.total_ns(), 63_000_200_001);
        assert_eq!(writes.current_write_ns(), 0);
    }
}
