//! Counts the calls that servers have refused before they reached a shard, and that may have been reports of tasks.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The counts, shared by the frontend, the peers and the shards. Shards postpone timeouts while they grow (04/E-6700).
#[derive(Clone, Debug, Default)]
pub struct RefusedReports {
    own: Arc<AtomicU64>,
    remote: Arc<AtomicU64>,
}

impl RefusedReports {
    /// Counts a refusal of this server.
    pub fn count(&self) {
        self.own.fetch_add(1, Relaxed);
    }

    /// Counts the news that another server has refused calls, which may have been meant for a shard of this one.
    pub fn count_remote(&self) {
        self.remote.fetch_add(1, Relaxed);
    }

    /// Returns the count of this server, which the others are told.
    pub fn own(&self) -> u64 {
        self.own.load(Relaxed)
    }

    /// Returns the sum of both counts.
    pub fn total(&self) -> u64 {
        self.own() + self.remote.load(Relaxed)
    }
}
