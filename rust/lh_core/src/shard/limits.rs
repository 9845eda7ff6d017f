//! Defines every limit of a shard and of the log, with its reason.

use std::{ops::RangeInclusive, time::Duration};

/// Size of a log segment file in bytes: small enough that recycling keeps little space, large enough that a busy server
/// starts about one a second.
pub const SEGMENT_BYTES: u64 = 16 << 20;

/// Free space in bytes below which the log retains nothing that the stores have: compaction comes before refusing work.
pub const TIGHT_BYTES: u64 = 2 * RESERVE_BYTES;

/// Free space in bytes below which work that grows the data (new runs, new definitions) is refused, so that existing
/// runs can still finish. The space that the stores need for a compaction is added to this and the limit
/// above.
pub const RESERVE_BYTES: u64 = 64 << 20;

/// Free space in bytes below which only deletions are proposed: the size of two segments, so that a segment that is
/// being prepared cannot fail half-way.
pub const FULL_BYTES: u64 = 2 * SEGMENT_BYTES;

/// Bytes of rights that a full disk admits: a thousand usual principals. Every shard logs and stores them.
pub const FULL_DISK_GRANT_BYTES: usize = 256 << 10;

/// Interval between checks of the free space, in ms: 200 ms of full speed write a few MiB, far less than the reserve.
pub const SPACE_CHECK_MS: u64 = 200;

/// Log bytes that a shard may have beyond what its store persisted. Above it the store is persisted and the log is
/// compacted. Bounds both the disk space of the log and the duration of the replay at start-up.
pub const LOG_BYTES_BEFORE_PERSIST: u64 = 64 << 20;

/// Number of unused segments that are kept for recycling; more are removed.
pub const RETIRED_SEGMENTS: usize = 3;

/// Size in bytes at which a batch is closed even if more commands wait: keeps log entries far below a segment.
pub const BATCH_BYTES: usize = 1 << 20;

/// Commands per batch: bounds the time for which reads wait until it is applied.
pub const BATCH_COMMANDS: usize = 4096;

/// Time in ns that applying a batch should take at most, if commands are so costly that fewer fit. Heartbeats of
/// workers are reads, so this is well below their shortest timeout.
pub const BATCH_APPLY_NS: f64 = 250e6;

/// Time in ns after which a busy replica lets the other tasks of its thread run: other shards, the frontend, and the
/// streams between servers. Most batches take less.
pub const TURN_NS: u64 = 5_000_000;

/// Interval in ns at which a busy replica shows its group that it works: that of the heartbeats.
pub const KEEP_ALIVE_NS: u64 = 200_000_000;

/// Claims from one queue that a batch may add to those for its own commands: finding the k-th entry costs k steps.
pub const CLAIMS_PER_QUEUE: usize = 1024;

/// Rate (commands per ms) above which batches are spaced by [`BATCH_WINDOW_NS`]. Below it the window would only add
/// latency.
pub const BUSY_COMMANDS_PER_MS: f64 = 8.0;

/// Rate (commands per ms) below which a shard spins while it waits for its sync: at most a tenth of a processor.
pub const SPIN_COMMANDS_PER_MS: f64 = 0.2;

/// Time in ns after the batch of another shard in which a shard does not spin: that rate holds for the whole server.
pub const SPIN_INTERVAL_NS: u64 = (1e6 / SPIN_COMMANDS_PER_MS) as u64;

/// Longest spin in ns: syncs of an idle disk take half of that.
pub const SPIN_NS: u64 = 1_000_000;

/// Shortest interval between two batches of a busy shard, in ns: 1 ms adds half a millisecond to the median latency and
/// costs throughput, no interval costs 60 % more fsyncs.
pub const BATCH_WINDOW_NS: u64 = 500_000;

/// Longest interval between two batches of a replicated shard that waits for reports, in ns. Three replicas then sync
/// 600 times per second together, and a call waits half of this time on average.
pub const REPORTS_WINDOW_NS: u64 = 5_000_000;

/// Number of expected reports from which a batch waits for them. With fewer tasks, a worker could become idle.
pub const EXPECTED_REPORTS_MIN: usize = 16;

/// Number of batches among which the expected reports are divided. While one batch commits and the next one fills, the
/// workers still have half of their tasks.
pub const BATCHES_PER_ROUND_OF_TASKS: usize = 4;

/// The report of a task is expected for one to two such periods, in ns. A busy worker holds a quick task for less.
pub const REPORT_PERIOD_NS: u64 = 50_000_000;

/// Time in ns after an election in which commands wait for definitions that the shard has missed. They normally arrive
/// within a second; the limit keeps a shard working while the metadata group has no majority.
pub const MISSED_DEFINITIONS_WAIT_NS: u64 = 10_000_000_000;

/// Queued commands of a shard above which new runs are refused: about a third of a second of full speed.
pub const QUEUED_COMMANDS_SOFT_MAX: usize = 8192;

/// Queued batches of costly commands above which new runs are refused: about a second of work.
pub const QUEUED_COSTLY_BATCHES_MAX: usize = 4;

/// Queued commands of a shard above which every command with a caller is refused.
pub const QUEUED_COMMANDS_HARD_MAX: usize = 65_536;

/// Share (1 / this) of a shard's memory for runs that queued commands may take, encoded, before new runs are refused.
pub const QUEUED_MEMORY_SOFT_DIVISOR: usize = 4;

/// Share (1 / this) of that memory that queued commands may take before every command with a caller is refused.
pub const QUEUED_MEMORY_HARD_DIVISOR: usize = 2;

/// Bytes that may always be queued, however little memory there is: some of the largest commands.
pub const QUEUED_BYTES_MIN: usize = 4 << 20;

/// Share (1 / this) by which runs may exceed their memory limit before a flush is due, after which some can be evicted.
pub const OVERSIZE_FLUSH_DIVISOR: usize = 4;

/// Share (1 / this) by which runs may exceed their memory limit before new runs are refused and all commands wait for
/// the current flush: the store does not keep up.
pub const OVERSIZE_REFUSE_DIVISOR: usize = 1;

/// Bytes that runs may always take before either limit applies: some of the largest runs.
pub const RUNS_BYTES_MIN: usize = 8 << 20;

/// Duration of a batch in ns from which a shard counts as slow: its log or its thread is so loaded that the latency of
/// every call suffers.
pub const SLOW_BATCH_NS: f64 = 1_500_000.0;

/// Share of its time from which the thread of a shard counts as busy. Even an overloaded thread waits for each sync.
pub const BUSY_THREAD_SHARE: f64 = 0.7;

/// Time in ns over which that share is measured: many batches, and more than the encoding of a usual flush.
pub const BUSY_THREAD_WINDOW_NS: u64 = 100_000_000;

/// Claims per batch from which workers count as waiting for the server, and not the server for workers.
pub const BUSY_WORKER_CLAIMS: f64 = 8.0;

/// Claims per ms below which a server is not overloaded, however long its disk takes for a batch: bursts are admitted.
pub const BUSY_SERVER_CLAIMS_PER_MS: f64 = 4.0;

/// Tasks that may wait, as a share of the claims of a batch, before a slow shard with busy workers refuses new runs.
/// The reports of those workers bring the next tasks, so refusing costs no throughput. Waiting costs much: each run
/// lives longer, so more flushes write it (0.76 of the best rate was left with 0.5, 0.84 with 0.2, 0.89 with 0.05).
/// Where the share is less than a few tasks, [`WAITING_TASKS_MIN`] applies.
pub const WAITING_TASKS_PER_CLAIM_MAX: f64 = 0.1;

/// Time for which an overload that a batch revealed is assumed to last after the batch was applied, if none follows.
pub const OVERLOAD_TTL_NS: u64 = 250_000_000;

/// Time for which an overload is assumed to last while the batch is in flight: longer than any sync of a disk that
/// works.
pub const OVERLOAD_IN_FLIGHT_TTL_NS: u64 = 10_000_000_000;

/// Number of tasks that may always wait.
pub const WAITING_TASKS_MIN: f64 = 4.0;

/// Claims per new run that an overloaded shard still admits: a long queue drains, and new work is not starved.
pub const CLAIMS_PER_START: f64 = 256.0;

/// Weight of the latest batch in the moving averages.
pub const BATCH_WEIGHT: f64 = 0.125;

/// Encoded size in bytes above which a command is large: the log takes longer for it than for hundreds of usual ones.
/// The budget of a batch for large commands is a number of such chunks.
pub const CHUNK_BYTES: usize = 64 << 10;

/// Estimated time in ns that the server needs to receive, log, apply and flush one chunk, apart from its sync.
pub const CHUNK_WORK_NS: u64 = 500_000;

/// Largest budget of a batch beside other commands, in chunks. Their work takes half as long as a sync in a cloud.
pub const CHUNKS_BESIDE_OTHERS_MAX: usize = 4;

/// Time in ns after a small command for which large ones leave room for more of its kind.
pub const BYSTANDER_TTL_NS: u64 = 250_000_000;

/// Number of small commands per large one that a WfSpec may send without slowing its large ones down: the start of a
/// run, and its steps with small results.
pub const OWN_COMMANDS_PER_LARGE_ONE: usize = 16;

/// Time in ns for which a WfSpec keeps that allowance after its latest large command.
pub const LARGE_SENDER_TTL_NS: u64 = 10_000_000_000;

/// Number of WfSpecs of a tenant that may have such an allowance at a time.
pub const LARGE_SENDERS_MAX: usize = 256;

/// Bytes of a large command in one log entry when no other commands are active. Every request of a client is smaller,
/// but a tree that arrives from another shard may be larger than a segment of the log.
pub const IDLE_CHUNK_BYTES: usize = 5 << 20;

/// Budget of a batch when no other commands are active, in chunks. Their work takes longer than a sync in a cloud.
pub const CHUNKS_PER_BATCH_MAX: usize = 16;

/// Pause for other commands after a batch with large commands, as a multiple of their work: the number of the largest
/// one's chunks, clamped to this range. Values of a megabyte raise the 99th percentile of other commands'
/// latency fourfold with a factor of three, and threefold with a factor of ten. Splitting itself hardly matters, but a
/// megabyte is also received, applied and flushed.
pub const REST_FACTOR_AFTER_CHUNK: RangeInclusive<u64> = 3..=10;

/// The factor of that pause after a run of a WfSpec that loops until it is stopped: such runs are useless, and each
/// takes a millisecond.
pub const REST_FACTOR_AFTER_LOOPING: u64 = 99;

/// The factor of that pause after a slice of a long computation: all computations together get at most a third of a
/// busy shard's time.
pub const REST_FACTOR_AFTER_SLICE: u64 = 2;

/// Time for which a WfSpec counts as looping after one of its runs was stopped for that, in ns.
pub const LOOPING_SPEC_TTL_NS: u64 = 10_000_000_000;

/// Number of WfSpecs that may count as looping at a time.
pub const LOOPING_SPECS_MAX: usize = 1_024;

/// Time without other commands after which heavy commands no longer wait, in ns.
pub const IDLE_AFTER_NS: u64 = 1_000_000_000;

/// Commands whose records are fetched at a time. More wait, so that the records of a hundred thousand runs whose timers
/// expire at once are not in memory at once.
pub const FETCHING_COMMANDS: usize = 2048;

/// Commands that are served at a time although runs take twice their memory limit: without them no run could finish.
pub const COMMANDS_IN_FLIGHT_WHILE_OVERSIZE: usize = 16;

/// Commands whose records stay in memory although the caller had disconnected, see [`super::store_jobs::retry_cache`].
pub const RETRY_CACHE_COMMANDS: usize = 256;

/// Bytes of the records that stay for such commands; the latest records stay whatever their size.
pub const RETRY_CACHE_BYTES: usize = 4 << 20;

/// Keys per read of the store: bounds how long one fetch delays the others.
pub const FETCH_KEYS: usize = 1024;

/// Bytes of records after which a follower's fetch ends. It requests the others when it has applied what it could.
pub const PREFETCH_BYTES: usize = 4 << 20;

/// Keys per read of such a fetch: the size of a record is known only when it was read.
pub const PREFETCH_SLICE_KEYS: usize = 16;

/// Objects (runs, their NodeRuns, ThreadRuns, ...) of a flush set that are encoded, or evicted, before the loop checks
/// for events: some 0.2 ms.
pub const FLUSH_SLICE: usize = 64;

/// Multiple of [`FLUSH_SLICE`] that is encoded at a time while a caller waits for the flush.
pub const SLICES_WITH_WAITERS: usize = 8;

/// Finished runs are packed once they have this many times [`FLUSH_SLICE`] objects: each eviction costs a second check
/// of the queued commands.
pub const SLICES_TO_PACK: usize = 4;

/// Longest time that a change is only in memory and in the log. Writing live records more often would encode them again
/// and again (with 512 runs in flight on a loaded machine a third of the shard's time); searches request a flush.
pub const FLUSH_AFTER: Duration = Duration::from_millis(500);

/// Bytes of the chunks of blobs from which a flush is due at once. They never change, so waiting only costs memory.
pub const FLUSH_BLOB_BYTES: usize = 4 << 20;

/// Multiple of `FLUSH_AFTER` for which a busy follower waits. Reads that request no flush lag as much there, and a new
/// leader has as many more changes to flush.
pub const FOLLOWER_FLUSH_FACTOR: u32 = 4;

/// Number of unflushed entries from which a follower counts as busy. With fewer, its flushes cost little.
pub const BUSY_FOLLOWER_ENTRIES: u32 = 32;

/// Delay in ms before a flush that found the disk full is retried.
pub const FLUSH_RETRY_MS: u64 = 250;

/// Entries per scan when a shard opens.
pub const SCAN_ENTRIES: usize = 10_000;

/// Timers that a leader reads at a time: about a millisecond of the store's time. It keeps at most four times as many,
/// which take about a MiB.
pub const TIMER_PAGE: usize = 1024;

/// Tick of Raft in ms: heartbeats every two ticks, elections after ten to twenty.
pub const TICK_MS: u64 = 100;

/// Ticks after which a sync counts as slow: a hundred times the usual duration.
pub const SLOW_SYNC_TICKS: u32 = 5;

/// Ticks after which a sync delays a replica's messages noticeably, and between its signs of life from then on: three
/// fit into the shortest election timeout.
pub const DELAYING_SYNC_TICKS: u32 = 3;

/// Ticks for which a group waits for one sync: five seconds for an earlier sync of another shard, five for its own, and
/// a margin.
pub const SYNC_PATIENCE_TICKS: u32 = 120;

/// Ticks that slow syncs may cost a shard before its leader hands over: several times the cost of the handover.
pub const HANDOVER_TICKS: u32 = 30;

/// How many times as long as the others a leader must take to store an entry for its disk to count as slower. With
/// equal disks it may take twice as long: the entry waits for the sync of another shard first.
pub const SLOWER_DISK_FACTOR: u32 = 4;

/// Ticks without a loss by slow syncs after which the earlier ones no longer count.
pub const DISK_RECOVERY_TICKS: u32 = 50;

/// Tick in ms of a shard that only other servers store, while it has no requests. A server may have a thousand.
pub const IDLE_TICK_MS: u64 = 1_000;

/// Ticks without a request after which such a shard is idle: by then, a queued request has expired.
pub const TICKS_BEFORE_IDLE: u64 = LEADERLESS_REPORT_TIMEOUT.as_secs() * 1_000 / TICK_MS;

/// Longest time between two ticks that counts towards heartbeat timeouts, in ms. After a longer one, the process was
/// paused, and heartbeats may still wait in its sockets.
pub const COUNTED_PAUSE_MAX_MS: u64 = 500;

/// Additional time that a new leader grants for the first heartbeat of an attempt, in ms: workers reconnect within 5 s,
/// and repeat a report within 2 s.
pub const RECONNECT_GRACE_MS: u64 = 8_000;

/// Ticks after which a backlog is reported to other servers again. Its age must not be outdated by as much as the
/// advantage that those servers give to their own tasks.
pub const BACKLOG_REPORT_TICKS: u32 = 5;

/// Time for which a leader waits for the servers that have sent polls before, until it asks all servers: two round
/// trips between the zones of a cloud.
pub const SUPPLIER_PATIENCE: Duration = Duration::from_millis(4);

/// Ticks for which a leader remembers the servers that have sent polls for a queue: ten minutes.
pub const SUPPLIERS_TTL_TICKS: u32 = 6_000;

/// Maximum size in bytes of the entries in one message to a peer, which has at least one entry: some batches.
pub const PEER_MESSAGE_BYTES: u64 = 1 << 20;

/// Messages with entries that may be in flight to a peer: with [`PEER_MESSAGE_BYTES`] it bounds the memory for a peer
/// that has stopped reading.
pub const PEER_MESSAGES_IN_FLIGHT: usize = 32;

/// Applied entries in bytes that a shard caches for peers that lack them: seconds of full speed.
pub const LOG_CACHE_BYTES: usize = 8 << 20;

/// Requests that a shard queues while it has no leader. The frontend bounds the memory of calls; this bounds the number
/// of requests that the next leader receives at once.
pub const LEADERLESS_REQUESTS_MAX: usize = 16_384;

/// Time for which they are queued: some elections, as two candidates may block each other. But a leader that is cut off
/// needs up to two seconds to step down, and its callers must reach another server within ten (03/E-1855).
pub const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(7);

/// Time for which reports of tasks are queued without a leader. It is longer, because published workers give a report
/// up after three refusals. The wait does not hold up our workers, which also try other servers.
pub const LEADERLESS_REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for which reads are queued at a replica that knows a leader, but makes no progress. If the replica has led and
/// its disk hangs, the reads have already waited for the [`HANDOVER_TICKS`].
pub const STALLED_READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for which a former leader keeps its last batch, whose claims still reach their workers if it was committed.
pub const UNCERTAIN_BATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for which the callers of a former leader wait for the outcome of its last batch: two elections. It learns none
/// if it is cut off or its disk hangs (03/E-1854).
pub const UNKNOWN_OUTCOME_TIMEOUT: Duration = Duration::from_secs(4);

/// Time for which replies of a former leader are awaited once another one leads. A former leader that has transferred
/// its leadership, or is only slow, has reported the outcome of its last commands by then.
pub const FORMER_LEADER_TIMEOUT: Duration = Duration::from_millis(500);

/// Time for which those replies are awaited if the former leader still responds: it may be busy with other work, or
/// only the new leader cannot reach it.
pub const BUSY_FORMER_LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// Bytes of committed entries that are applied at a time: bounds memory while a long log is replayed.
pub const APPLY_BYTES: u64 = 4 << 20;

/// If the wall clock is set back by more ms than this, it was wrong before, and stamps follow it back. After a smaller
/// step, stamps keep their latest time until the clock has caught up.
pub const CLOCK_SET_BACK_MIN_MS: i64 = 10_000;

/// Longest pause of heavy commands in ns. The pause is a multiple of the latest batch's duration, but the disk may have
/// stalled, and a partly logged command delays flushes.
pub const REST_MAX_NS: u64 = 20_000_000;

/// Longest time between two readings of different clocks that count as one moment, in ns.
pub const CLOCK_READING_MAX_NS: u64 = 20_000_000;
