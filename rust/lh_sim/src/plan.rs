//! Derives the parameters of a simulation from its seed: sizes, rates and faults. Each seed has another subset of the
//! faults.

use lh_core::shard::log::LogConfig;

use crate::{devices::jobs::JobDelays, network::NetworkFaults, random::Random};

/// Id of the simulated cluster.
pub const CLUSTER: [u8; 16] = *b"simulated server";

/// Longest delay of a disk after the faults have stopped, in ms.
const FAULT_FREE_DELAY_MAX_MS: u64 = 4;

/// Number of clocks with which a server can tell that one of them is wrong.
const CLOCKS_MIN: u64 = 3;

/// The cause of the outages of a simulation. Several causes at once excuse each other, and so hide bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutageCause {
    /// Disks are full.
    FullDisk,
    /// Frontends refuse reports.
    Refusal,
    /// The clock jumps.
    ClockStep,
    /// All of these, and crashes, pauses and slow disks.
    Any,
}

impl OutageCause {
    /// Returns the cause that a seed has.
    pub fn of_seed(seed: u64) -> Self {
        [Self::Any, Self::FullDisk, Self::Refusal, Self::ClockStep][(seed % 4) as usize]
    }
}

/// Parameters of a simulation.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Number of servers.
    pub servers: u64,
    /// Number of initial servers. The others join later.
    pub founders: u64,
    /// Mean time between two changes of the members, in ms.
    pub change_ms: Option<u64>,
    /// Whether only three servers store each run shard, and most of these changes move replicas.
    pub moves_replicas: bool,
    /// Whether runs move between the run shards, of which there are several then.
    pub moves_slots: bool,
    /// Whether most WfSpecs are scripted workflows, which workers execute in activations.
    pub has_scripts: bool,
    /// Whether a client passes files between runs and schedules.
    pub has_files: bool,
    /// Whether WfSpecs have only tasks and sleeps, and keep their runs.
    pub has_only_tasks: bool,
    /// Number of further workers that lose contact with each task.
    pub late_workers: u64,
    /// Number of further workers whose tasks end in time.
    pub punctual_workers: u64,
    /// Mean time between two periods in which frontends refuse reports, in ms.
    pub refusal_ms: Option<u64>,
    /// Shortest and longest time for which a disk is full or reports are refused, in ms.
    pub outage_ms: (u64, u64),
    /// Mean time between two pauses of a server, in ms.
    pub pause_ms: Option<u64>,
    /// Largest initial offset of a server's clock, in ms.
    pub skew_ms: u64,
    /// Largest drift of a server's clock, in parts per million.
    pub drift_ppm: u64,
    /// Offset to which one server's clock is set at some time, in ms. The members do not change then.
    pub large_skew_ms: Option<i64>,
    /// Bytes of the log that each shard keeps in memory for servers that lack them.
    pub log_cache_bytes: usize,
    /// Faults of the network between the servers.
    pub network_faults: NetworkFaults,
    /// Number of run shards.
    pub run_shards: u32,
    /// Number of WfSpecs, which are defined one after the other.
    pub specs: u64,
    /// Number of TaskDefs that they use.
    pub task_defs: u64,
    /// Number of WfRuns that clients start.
    pub runs: u64,
    /// Number of concurrent workers.
    pub workers: u64,
    /// Time between two starts, in ms.
    pub start_every_ms: u64,
    /// Longest time after which a worker repeats a report, in ms.
    pub repeat_report_ms: u64,
    /// Deadline of a call, in ms.
    pub deadline_ms: u64,
    /// Percentage of clients that retry when the outcome is unknown.
    pub retrying_percent: u64,
    /// Percentage of tasks that a worker does not handle correctly.
    pub misbehaving_percent: u64,
    /// Mean time between two external events, in ms.
    pub event_every_ms: u64,
    /// Mean time between two requests of operators, in ms; `None` = there are no operators.
    pub operate_ms: Option<u64>,
    /// Percentage of runs whose WorkflowEvents a client awaits.
    pub awaited_percent: u64,
    /// Delays of background jobs.
    pub delays: JobDelays,
    /// Memory limit for runs, in bytes.
    pub memory_bytes: usize,
    /// Time after which a change is flushed to the store, in ms.
    pub flush_after_ms: u64,
    /// Size from which on a command is written to the log in chunks, in bytes.
    pub chunk_bytes: usize,
    /// Sizes of the log.
    pub log: LogConfig,
    /// Mean lifetime of a process, in ms; `None` = no crashes by time.
    pub life_ms: Option<u64>,
    /// Percentage of processes that end during a disk or store operation.
    pub torn_percent: u64,
    /// Percentage of processes with an input/output error.
    pub error_percent: u64,
    /// Mean time between two full disks, in ms.
    pub full_ms: Option<u64>,
    /// Mean time between two changes of the wall clock, in ms.
    pub jump_ms: Option<u64>,
    /// Whether each of these changes advances the clock by more than a timeout.
    pub jumps_forward: bool,
    /// Percentage of crashes after which the effect of a flipped bit is checked.
    pub bit_flip_percent: u64,
    /// Duration of the phase with faults, in ms.
    pub faults_ms: u64,
}

impl Plan {
    /// Returns the plan of a seed.
    pub fn new(random: &mut Random) -> Self {
        // Larger than any batch of this number of clients.
        let segment_bytes = *random.pick(&[64_u64, 96, 192]) << 10;
        let faults_ms = random.within(15_000..45_000);
        let runs = random.within(10..40);
        let sometimes = |random: &mut Random, percent: u64, range: std::ops::Range<u64>| {
            random.chance(percent).then(|| random.within(range))
        };
        Self {
            servers: 1,
            founders: 1,
            change_ms: None,
            moves_replicas: false,
            moves_slots: false,
            has_scripts: false,
            has_only_tasks: false,
            has_files: false,
            late_workers: 0,
            punctual_workers: 0,
            refusal_ms: None,
            outage_ms: (100, 3_000),
            pause_ms: None,
            skew_ms: 0,
            drift_ppm: 0,
            large_skew_ms: None,
            log_cache_bytes: 0,
            network_faults: NetworkFaults {
                delay_ms: 0,
                slow_percent: 0,
                lost_percent: 0,
                duplicated_percent: 0,
                cut_every_ms: 1,
            },
            run_shards: random.within(1..4) as u32,
            specs: random.within(2..6),
            task_defs: random.within(1..4),
            runs,
            workers: random.within(1..6),
            start_every_ms: faults_ms * 2 / 3 / runs,
            repeat_report_ms: 500,
            deadline_ms: *random.pick(&[20, 200, 2_000]),
            retrying_percent: *random.pick(&[50, 90, 100]),
            misbehaving_percent: *random.pick(&[5, 20, 40]),
            event_every_ms: random.within(150..1_500),
            operate_ms: sometimes(random, 70, 200..3_000),
            awaited_percent: *random.pick(&[0, 30, 60]),
            delays: JobDelays {
                log_ms: *random.pick(&[1, 4, 12]),
                store_ms: *random.pick(&[1, 8, 60]),
                slow_percent: *random.pick(&[0, 1, 3]),
                fault_free_max_ms: FAULT_FREE_DELAY_MAX_MS,
            },
            memory_bytes: *random.pick(&[1 << 30, 40 << 10, 4 << 10]),
            flush_after_ms: [500, 100, 20][faults_ms as usize % 3],
            chunk_bytes: [64 << 10, 300, 120][runs as usize % 3],
            log: LogConfig { cluster: CLUSTER, segment_bytes, persist_bytes: segment_bytes * random.within(1..3) },
            life_ms: sometimes(random, 85, 2_000..15_000),
            torn_percent: *random.pick(&[0, 40, 80]),
            error_percent: *random.pick(&[0, 0, 30, 60]),
            full_ms: sometimes(random, 25, 4_000..20_000),
            jump_ms: sometimes(random, 40, 2_000..10_000),
            jumps_forward: false,
            bit_flip_percent: *random.pick(&[0, 30]),
            faults_ms,
        }
    }

    /// Returns the largest difference between the clocks of two servers, in ms; `None` = clocks are set wrong.
    pub fn clock_error_ms(&self) -> Option<i64> {
        // A clock is off by its offset, and by its drift in up to a thousand seconds.
        let error_ms = 2 * (self.skew_ms + self.drift_ppm) as i64;
        (self.jump_ms.is_none() && self.large_skew_ms.is_none()).then_some(error_ms)
    }

    /// Returns the length of an outage, in ms.
    pub fn next_outage_ms(&self, random: &mut Random) -> u64 {
        let (shortest_ms, longest_ms) = self.outage_ms;
        random.within(shortest_ms..longest_ms)
    }

    /// Returns this plan with a disk that fails every process, and with short-lived processes.
    pub fn with_failing_disk(self) -> Self {
        Self { error_percent: 100, torn_percent: 0, life_ms: Some(2_000), ..self }
    }

    /// Returns this plan with runs that move between shards all the time.
    pub fn with_slot_moves(self) -> Self {
        // One entry may have all runs of a shard.
        let log = LogConfig { segment_bytes: 4 * self.log.segment_bytes, ..self.log };
        Self { moves_slots: true, run_shards: self.run_shards.max(2), log, ..self }
    }

    /// Returns this plan with scripted workflows. They have twice as many tasks, and their rows fill the log.
    pub fn with_scripts(self) -> Self {
        let log = LogConfig { segment_bytes: 4 * self.log.segment_bytes, ..self.log };
        Self { has_scripts: true, workers: self.workers + 2, log, ..self }
    }

    /// Returns this plan with punctual workers, and with outages that exceed the timeouts of their tasks.
    pub fn with_outages(self, cause: OutageCause) -> Self {
        let has = |wanted| cause == wanted || cause == OutageCause::Any;
        // A report that the network loses is no fault of a server, and neither is a majority of wrong clocks.
        let cut_every_ms = self.faults_ms * 1_000;
        let network_faults = NetworkFaults { slow_percent: 0, lost_percent: 0, cut_every_ms, ..self.network_faults };
        let plan = Self {
            workers: 1,
            punctual_workers: 4 * self.task_defs,
            runs: 20,
            start_every_ms: self.faults_ms / 40,
            memory_bytes: 1 << 30,
            outage_ms: (3_000, 10_000),
            full_ms: has(OutageCause::FullDisk).then_some(6_000),
            refusal_ms: has(OutageCause::Refusal).then_some(6_000),
            jump_ms: (has(OutageCause::ClockStep) && self.servers == 1).then_some(3_000),
            jumps_forward: cause == OutageCause::ClockStep,
            repeat_report_ms: 1_500,
            deadline_ms: 200,
            skew_ms: 0,
            network_faults,
            ..self
        };
        if cause == OutageCause::Any {
            return Self { pause_ms: Some(15_000), ..plan };
        }
        let delays = JobDelays { slow_percent: 0, ..self.delays };
        Self {
            specs: 1,
            has_only_tasks: true,
            life_ms: None,
            torn_percent: 0,
            error_percent: 0,
            pause_ms: None,
            delays,
            ..plan
        }
    }

    /// Returns this plan with replicas that move all the time.
    pub fn with_moves(self, random: &mut Random) -> Self {
        let (change_ms, run_shards) = (Some(random.within(500..3_000)), self.run_shards.max(2));
        Self { founders: self.servers, change_ms, run_shards, moves_replicas: true, large_skew_ms: None, ..self }
    }

    /// Returns this plan with several servers and a faulty network between them.
    pub fn with_servers(self, servers: u64, random: &mut Random) -> Self {
        let network_faults = NetworkFaults {
            delay_ms: *random.pick(&[0, 2, 15]),
            slow_percent: *random.pick(&[0, 1, 5]),
            lost_percent: *random.pick(&[0, 0, 5, 20]),
            duplicated_percent: *random.pick(&[0, 10]),
            cut_every_ms: *random.pick(&[2_000, 5_000, 15_000]),
        };
        // The cluster as a whole has as many crashes as a single server would have.
        let life_ms = self.life_ms.map(|mean| mean * servers);
        // A call takes four messages and two syncs, and waits while there is no leader.
        let deadline_ms = (self.deadline_ms * 4).max(500);
        let founders = if random.chance(25) { 1 } else { servers };
        let change_ms = random.chance(50).then(|| random.within(3_000..15_000));
        // Only with three clocks can a server tell which one is wrong, and a server that has just joined does not know
        // them yet.
        let has_three_clocks = founders >= CLOCKS_MIN && change_ms.is_none();
        let large_skew_ms = (has_three_clocks && random.chance(70)).then(|| {
            let offset_ms = random.within(60_000..7_200_000) as i64;
            if random.chance(50) { offset_ms } else { -offset_ms }
        });
        Self {
            servers,
            founders,
            change_ms,
            pause_ms: random.chance(60).then(|| random.within(3_000..15_000)),
            skew_ms: *random.pick(&[0, 300, 3_500]),
            drift_ppm: *random.pick(&[0, 100, 1_000]),
            large_skew_ms,
            log_cache_bytes: *random.pick(&[usize::MAX, 16 << 10, 6 << 10]),
            network_faults,
            life_ms,
            deadline_ms,
            ..self
        }
    }
}
