//! Knows which servers lead the shards, from the reports of all servers that store them.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use lh_machine::internal::ShardLeader;

/// Leaders by shard.
#[derive(Default)]
pub struct ShardLeaders(Mutex<BTreeMap<u32, ShardLeader>>);

impl ShardLeaders {
    /// Records a leader, unless a leader of a later term is known.
    pub fn record(&self, leader: ShardLeader) {
        let mut leaders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = leaders.entry(leader.shard).or_default();
        if leader.server != 0 && leader.term >= known.term {
            *known = leader;
        }
    }

    /// Returns the latest known leaders of all shards.
    pub fn all(&self) -> Vec<ShardLeader> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).values().copied().collect()
    }

    /// Returns the latest known leader of a shard.
    pub fn get(&self, shard: u32) -> Option<u64> {
        let leaders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        leaders.get(&shard).map(|leader| leader.server).filter(|server| *server != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_term_decides() {
        let leaders = ShardLeaders::default();
        assert_eq!(leaders.get(3), None);
        for (term, server, expected) in [(2, 5, 5), (1, 4, 5), (3, 0, 5), (3, 6, 6)] {
            leaders.record(ShardLeader { shard: 3, term, server });
            assert_eq!(leaders.get(3), Some(expected));
        }
        assert_eq!(leaders.get(4), None);
    }
}
