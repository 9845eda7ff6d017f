//! Defines what the server needs from the outside world: store, disk, time, randomness, threads. A simulator replaces
//! all of it.

use std::{io, sync::Arc, time::Duration};

use lh_machine::Writes;

use crate::encryption::Keyring;

/// The store of one shard: an ordered map with atomic batches. Python owns it. Calls may block, so only fetch and flush
/// threads make them, never those of the frontend or the shard.
pub trait Store: Send + Sync {
    /// Values of these keys, in order.
    fn get_many(&self, keys: &[Vec<u8>]) -> io::Result<Vec<Option<Vec<u8>>>>;
    /// First entries with `start <= key < end`, ascending, at most `limit`. There may be fewer, because their size is
    /// limited, too: only an empty result means that there are no more.
    fn scan(&self, start: &[u8], end: &[u8], limit: usize) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>>;
    /// Writes the set as one atomic batch (`None` = delete). Not yet durable: see [`Store::persist`].
    fn write(&self, writes: &Writes) -> io::Result<()>;
    /// Makes everything written so far survive a crash; the log may be compacted up to there.
    fn persist(&self) -> io::Result<()>;
}

/// Returns whether a disk or a quota is full. Both errors end when space is freed.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Time as the server sees it. The simulator has its own.
pub trait Clock: Send + Sync {
    /// Microseconds since the epoch on the wall clock.
    fn wall_us(&self) -> i64;
    /// Milliseconds since the epoch on the wall clock.
    fn wall_ms(&self) -> i64 {
        self.wall_us().div_euclid(1_000)
    }
    /// Nanoseconds on a clock that never goes back.
    fn monotonic_ns(&self) -> u64;
    /// Nanoseconds for which the calling thread of the engine has had work. On a simulated clock, work takes no time.
    fn thread_busy_ns(&self) -> u64 {
        0
    }
}

/// A clock that tests move.
pub trait MovableClock: Clock {
    /// Advances the clock to this time, unless it is later already. The clock never goes back, not even over a restart.
    fn advance_to(&self, wall_ms: i64) -> io::Result<()>;
}

/// Random numbers for ids and seeds.
pub trait Entropy: Send + Sync {
    /// Eight random bytes.
    fn next_u64(&self) -> u64;
}

/// The disk as the log uses it: one directory of append-only files.
pub trait Disk: Send + Sync {
    /// Names of the files in the directory, sorted.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Whole content of a file.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;
    /// Opens a file for writing at any offset, creating it with `preallocate` zero bytes if it does not exist.
    fn open(&self, name: &str, preallocate: u64) -> io::Result<Box<dyn DiskFile>>;
    /// Renames a file within the directory (atomic).
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes created, renamed and removed names survive a crash.
    fn sync_directory(&self) -> io::Result<()>;
    /// Bytes that can still be written.
    fn free_bytes(&self) -> io::Result<u64>;
    /// Keys with which the log in this directory is encrypted.
    fn keyring(&self) -> Keyring {
        Keyring::default()
    }
}

/// An open file of a [`Disk`].
pub trait DiskFile: Send {
    /// Writes all bytes at this offset.
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes everything written survive a crash.
    fn sync(&mut self) -> io::Result<()>;
    /// Sets the length.
    fn set_length(&mut self, length: u64) -> io::Result<()>;
}

/// Work that runs outside a shard's loop: log writes, segment preparation, fetches, flushes. `run_once` may block on
/// the disk and the store only.
pub trait BackgroundJob: Send {
    /// Processes everything that is queued for the job.
    fn run_once(&mut self) -> NextRun;
}

/// Time of a background job's next run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextRun {
    /// After the next wake-up.
    OnWake,
    /// After the next wake-up, but after this time at the latest.
    OnWakeOrAfter(Duration),
    /// Never: the job has ended.
    Never,
}

/// Handle of a background job that was started.
pub trait JobHandle: Send + Sync {
    /// Wakes the job, because something is queued for it. Never blocks.
    fn wake(&self);
    /// Wakes the job for a caller that blocks right afterwards until the job has replied.
    fn wake_and_block(&self) {
        self.wake();
    }
    /// Waits until the job has ended; returns false if it panicked.
    fn join(&self) -> bool;
}

/// Spawns background jobs: each on a thread of its own, or driven step by step by the simulator.
pub trait JobSpawner: Send + Sync {
    /// Starts a job. Its first run needs no wake-up.
    fn spawn(&self, name: String, job: Box<dyn BackgroundJob>) -> io::Result<Arc<dyn JobHandle>>;
}

/// Precision of delays shorter than a millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimerPrecision {
    /// A timer of the operating system.
    SubMillisecond,
    /// The timers of the async runtime, in whole milliseconds; a simulator can move them.
    Millisecond,
}

/// Everything that the server needs from the outside world, and a simulator replaces.
#[derive(Clone)]
pub struct Environment {
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
    /// Directory of the log.
    pub log_disk: Arc<dyn Disk>,
    /// Spawner of the jobs that write the log, fetch and flush.
    pub jobs: Arc<dyn JobSpawner>,
    /// Precision of short delays.
    pub timer_precision: TimerPrecision,
}
