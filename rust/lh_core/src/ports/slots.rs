//! Shares the latest slot table with the components that send requests to shards.

use std::sync::{Arc, PoisonError, RwLock};

use lh_machine::{internal, key, placement::SlotTable};
use prost::Message;

use super::MetaSnapshot;

/// The run shard of each hash slot as of the latest metadata. An outdated table only makes a request slower, because
/// the former shard passes it on.
#[derive(Clone, Debug)]
pub struct SharedSlotTable(Arc<RwLock<SlotTable>>);

impl SharedSlotTable {
    /// Creates the table of a cluster whose slots have never moved.
    pub fn modulo(run_shards: u32) -> Self {
        Self(Arc::new(RwLock::new(SlotTable::modulo(run_shards))))
    }

    /// Updates the table from the metadata. Without a stored table, nothing changes.
    pub fn update(&self, metadata: &MetaSnapshot) {
        let stored = metadata.get(&key::slot_table()).and_then(|entry| internal::SlotTable::decode(&*entry.value).ok());
        if let Some(record) = stored {
            *self.0.write().unwrap_or_else(PoisonError::into_inner) = SlotTable::of_record(&record);
        }
    }

    /// Returns the number of run shards that may own slots.
    pub fn shards(&self) -> u32 {
        self.0.read().unwrap_or_else(PoisonError::into_inner).shards()
    }

    /// Returns the run shard that owns the tree with this root id.
    pub fn owner(&self, tenant: &str, root_id: &str) -> usize {
        self.0.read().unwrap_or_else(PoisonError::into_inner).owner(tenant, root_id) as usize
    }

    /// Returns the run shard that stores the worker group of this TaskDef.
    pub fn owner_of_task_def(&self, tenant: &str, name: &str) -> usize {
        self.0.read().unwrap_or_else(PoisonError::into_inner).owner_of_task_def(tenant, name) as usize
    }
}
