//! Decides which shard of a server gets the polls of a queue: the one with the oldest task (04/TW-20).

/// Tasks of two shards whose ages differ by less than this count as equally old, so that the shards need not wait for
/// each other with every task.
const SAME_AGE_MS: i64 = 10;

/// Shards that have tasks in a queue but no poll for them, each with the time of its oldest task at its latest request.
#[derive(Debug, Default)]
pub struct WaitingShards(Vec<(u32, i64)>);

impl WaitingShards {
    /// Adds a shard that got fewer polls than it has tasks, the oldest of which was scheduled at `since_ms`.
    pub fn add(&mut self, shard: u32, since_ms: i64) {
        self.remove(shard);
        self.0.push((shard, since_ms));
    }

    /// Removes a shard that needs no poll any more.
    pub fn remove(&mut self, shard: u32) {
        self.0.retain(|(waiting, _)| *waiting != shard);
    }

    /// Returns the shard that has waited longest, other than the shard `except`.
    pub fn oldest_except(&self, except: u32) -> Option<u32> {
        self.oldest(except).map(|(shard, _)| shard)
    }

    /// Returns the shard that takes precedence over `shard`. The oldest task of `shard` was scheduled at `since_ms`.
    pub fn ahead_of(&self, shard: u32, since_ms: i64) -> Option<u32> {
        self.oldest(shard)
            .filter(|(_, oldest_ms)| oldest_ms.saturating_add(SAME_AGE_MS) < since_ms)
            .map(|(shard, _)| shard)
    }

    /// Returns the time when the oldest task of all waiting shards was scheduled.
    pub fn oldest_ms(&self) -> Option<i64> {
        self.0.iter().map(|(_, since_ms)| *since_ms).min()
    }

    /// Returns whether a shard waits.
    pub fn has_any(&self) -> bool {
        !self.0.is_empty()
    }

    /// Removes all shards, so that no shard has precedence any more.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    fn oldest(&self, except: u32) -> Option<(u32, i64)> {
        self.0.iter().filter(|(shard, _)| *shard != except).min_by_key(|(_, since_ms)| *since_ms).copied()
    }
}
