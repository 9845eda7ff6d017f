//! Caches records that were fetched for callers which had disconnected by then, so that their next attempt finds them
//! in memory. Where a fetch takes longer than callers wait, no call would ever succeed otherwise.

use std::collections::VecDeque;

use crate::shard::{limits, store_jobs::fetch::FetchReply};

/// Pins of the records, by command, the oldest first.
#[derive(Debug, Default)]
pub struct RetryCache {
    entries: VecDeque<CachedPins>,
    bytes: usize,
}

#[derive(Debug)]
struct CachedPins {
    pins: Vec<Vec<u8>>,
    bytes: usize,
}

impl RetryCache {
    /// Adds the pins of one command. `values` are the records of its latest fetch, whose size counts against the limit.
    /// Returns the oldest pins if the cache is too large; the caller must unpin them.
    pub fn insert(&mut self, pins: Vec<Vec<u8>>, values: &FetchReply) -> Vec<Vec<u8>> {
        let bytes = values.iter().filter_map(|(_, value)| Some(value.as_ref()?.len())).sum();
        self.bytes += bytes;
        self.entries.push_back(CachedPins { pins, bytes });
        let mut evicted = Vec::new();
        while self.entries.len() > limits::RETRY_CACHE_COMMANDS
            || self.entries.len() > 1 && self.bytes > limits::RETRY_CACHE_BYTES
        {
            let Some(oldest) = self.entries.pop_front() else { break };
            self.bytes -= oldest.bytes;
            evicted.extend(oldest.pins);
        }
        evicted
    }

    /// Removes and returns all pins.
    pub fn drain(&mut self) -> Vec<Vec<u8>> {
        self.bytes = 0;
        self.entries.drain(..).flat_map(|cached| cached.pins).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn insert(cache: &mut RetryCache, name: &str, bytes: usize) -> Vec<Vec<u8>> {
        cache.insert(vec![name.into()], &vec![(name.into(), Some(vec![0; bytes])), (b"absent".to_vec(), None)])
    }

    #[test]
    fn the_latest_stay() {
        let mut cache = RetryCache::default();
        for _ in 0..limits::RETRY_CACHE_COMMANDS {
            assert!(insert(&mut cache, "early", 1).is_empty());
        }
        assert_eq!(insert(&mut cache, "late", 1), [b"early"]);
        let evicted = insert(&mut cache, "large", limits::RETRY_CACHE_BYTES + 1);
        assert_eq!(evicted.len(), limits::RETRY_CACHE_COMMANDS, "all others were evicted for it");
        assert_eq!(insert(&mut cache, "small", 1), [b"large"]);
        assert!(insert(&mut cache, "small", 1).is_empty());
        assert_eq!(cache.bytes, 2);
    }
}
