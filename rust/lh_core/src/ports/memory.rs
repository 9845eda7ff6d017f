//! Reduces the memory that runs may use while the process is near its memory limit.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// The factor at which runs may use all memory that is reserved for them. Factors are fractions of this number.
const SCALE: usize = 1024;

/// Smallest factor: runs may always use this much of their share.
const SHARE_MIN: usize = SCALE / 8;

/// Thresholds for the memory of the process, in percent of its limit. Above the high watermark, runs get less memory;
/// below the low watermark, they get more again.
const HIGH_WATERMARK_PERCENT: usize = 90;
const LOW_WATERMARK_PERCENT: usize = 82;

/// Factor by which all shards reduce the memory of their runs. The job that measures the process updates it. The size
/// of runs is only an estimate, and other memory grows with them, so they get less while the process is near its limit.
#[derive(Clone, Debug)]
pub struct RunMemoryLimit {
    factor: Arc<AtomicUsize>,
    /// Number of the replicas of run shards on this server. They come and go if servers store only some shards.
    run_replicas: Arc<AtomicUsize>,
}

impl Default for RunMemoryLimit {
    fn default() -> Self {
        Self { factor: Arc::new(AtomicUsize::new(SCALE)), run_replicas: Arc::default() }
    }
}

impl RunMemoryLimit {
    /// Creates the share of a replica. `total_bytes` are divided evenly among all existing shares with `has_runs`.
    pub fn share(&self, total_bytes: usize, has_runs: bool) -> RunMemoryShare {
        self.run_replicas.fetch_add(usize::from(has_runs), Ordering::Relaxed);
        RunMemoryShare { limit: self.clone(), total_bytes, has_runs }
    }

    /// Adjusts the factor to the memory that the process uses and to its limit. Called a few times a second.
    pub fn update(&self, used: usize, limit: usize) {
        let factor = self.factor.load(Ordering::Relaxed);
        let new_factor = if used > limit / 100 * HIGH_WATERMARK_PERCENT {
            (factor - factor / 8).max(SHARE_MIN)
        } else if used < limit / 100 * LOW_WATERMARK_PERCENT {
            (factor + SCALE / 64).min(SCALE)
        } else {
            factor
        };
        self.factor.store(new_factor, Ordering::Relaxed);
    }
}

/// Memory that is reserved for the runs of one shard.
#[derive(Debug)]
pub struct RunMemoryShare {
    limit: RunMemoryLimit,
    total_bytes: usize,
    has_runs: bool,
}

impl RunMemoryShare {
    /// Returns how many bytes runs may use now: at least `minimum`, unless the whole share is smaller.
    pub fn bytes(&self, minimum: usize) -> usize {
        let whole = self.total_bytes / self.limit.run_replicas.load(Ordering::Relaxed).max(1);
        let now = match self.limit.factor.load(Ordering::Relaxed) {
            SCALE => whole,
            factor => whole / SCALE * factor,
        };
        now.max(whole.min(minimum))
    }
}

impl Drop for RunMemoryShare {
    fn drop(&mut self) {
        self.limit.run_replicas.fetch_sub(usize::from(self.has_runs), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shards that only other servers store take no memory from those of this one.
    #[test]
    fn the_present_replicas_share_the_memory() {
        let limit = RunMemoryLimit::default();
        let (first, _metadata) = (limit.share(1024, true), limit.share(1024, false));
        let second = limit.share(1024, true);
        assert_eq!([first.bytes(0), second.bytes(0)], [512, 512]);
        drop(second);
        assert_eq!(first.bytes(0), 1024);
    }

    /// Runs get less while the process is near its limit, and their whole share again later.
    #[test]
    fn runs_get_less_memory_near_the_limit() {
        let limit = RunMemoryLimit::default();
        let share = limit.share(1024, true);
        limit.update(88, 100);
        assert_eq!(share.bytes(0), 1024);
        limit.update(95, 100);
        assert_eq!(share.bytes(0), 896);
        (0..100).for_each(|_| limit.update(200, 100));
        assert_eq!([share.bytes(0), share.bytes(500), share.bytes(5_000)], [128, 500, 1024]);
        (0..100).for_each(|_| limit.update(50, 100));
        assert_eq!(share.bytes(0), 1024);
    }
}
