//! Lists the run shards of a server, which gets more of them while it runs.

use std::sync::{Arc, OnceLock};

use lh_machine::key::SLOTS;

use super::ShardHandle;

/// Handles of the run shards by number. Clones share the list. It only grows, so readers need no lock.
#[derive(Clone, Debug)]
pub struct RunShards(Arc<[OnceLock<ShardHandle>]>);

impl RunShards {
    /// Returns the shard with this number.
    pub fn get(&self, number: usize) -> Option<&ShardHandle> {
        self.0.get(number)?.get()
    }

    /// Returns the shard with this number, or shard 0 if this server lacks it. Any shard will do, because a shard
    /// passes a request on to the shard that has its tree.
    ///
    /// # Panics
    /// The list is empty.
    pub fn get_or_first(&self, number: usize) -> &ShardHandle {
        self.get(number).or_else(|| self.get(0)).expect("a server has at least one run shard")
    }

    /// Returns the shards by number.
    pub fn iter(&self) -> impl Iterator<Item = &ShardHandle> {
        self.0.iter().map_while(OnceLock::get)
    }

    /// Returns the number of shards.
    pub fn count(&self) -> u32 {
        self.iter().count() as u32
    }

    /// Adds the shard with the next number.
    ///
    /// # Panics
    /// The shard has another number, or there would be more shards than hash slots.
    pub fn push(&self, handle: ShardHandle) {
        assert_eq!(handle.shard, self.count(), "run shards are added in order");
        assert!(self.0[handle.shard as usize].set(handle).is_ok(), "one task adds all run shards");
    }
}

impl From<Vec<ShardHandle>> for RunShards {
    fn from(handles: Vec<ShardHandle>) -> Self {
        let unused = std::iter::repeat_with(OnceLock::new);
        Self(handles.into_iter().map(OnceLock::from).chain(unused).take(SLOTS as usize).collect())
    }
}
