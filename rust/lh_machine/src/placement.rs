//! Maps trees, correlation keys and worker groups to slots, and slots to shards (decision 036).

use xxhash_rust::xxh3::Xxh3;

use crate::internal::{self, SlotMove};
use crate::key::SLOTS;
pub use crate::key::root_id;
use crate::mutants::{self, Mutant};

/// Number that replaces the target of a message which waits until its tree can be reached.
pub const PARKED: u32 = u32::MAX - 1;

/// Returns the slot of an object of a tenant: `xxh3_64(tenant, 0x00, parts) mod 1024`.
fn slot(tenant: &str, parts: [&str; 2]) -> u32 {
    let mut hash = Xxh3::new();
    hash.update(tenant.as_bytes());
    hash.update(&[0]);
    for part in parts {
        hash.update(part.as_bytes());
    }
    (hash.digest() % u64::from(SLOTS)) as u32
}

/// Returns the run shard (0-based) that owns the tree with this root id. `run_shards` must be at least 1.
pub fn shard_of(tenant: &str, root_id: &str, run_shards: usize) -> usize {
    slot(tenant, ["", root_id]) as usize % run_shards
}

/// Returns whether the trees with these root ids are in the same shard, however slots move.
pub fn have_same_slot(tenant: &str, one: &str, other: &str) -> bool {
    slot(tenant, ["", one]) == slot(tenant, ["", other])
}

/// Returns the run shard that stores the worker group of this TaskDef.
pub fn shard_of_task_def(tenant: &str, name: &str, run_shards: usize) -> usize {
    slot(tenant, ["taskdef/", name]) as usize % run_shards
}

/// The run shard of each slot.
#[derive(Clone, Debug, PartialEq)]
pub struct SlotTable {
    shards: u32,
    /// By slot; empty: slot modulo `shards`.
    owners: Vec<u32>,
    /// The slots that are moving to another shard.
    slot_move: Option<SlotMove>,
}

impl SlotTable {
    /// Creates the table of a cluster whose slots have never moved.
    pub fn modulo(shards: u32) -> Self {
        Self { shards, owners: Vec::new(), slot_move: None }
    }

    /// Reads a stored table.
    pub fn of_record(record: &internal::SlotTable) -> Self {
        Self { shards: record.shards, owners: record.owners.clone(), slot_move: record.r#move.clone() }
    }

    /// Returns the number of run shards.
    pub fn shards(&self) -> u32 {
        self.shards
    }

    /// Returns the slots that are moving to another shard.
    pub fn slot_move(&self) -> Option<&SlotMove> {
        self.slot_move.as_ref()
    }

    /// Returns the move of the tree with this root id, if there is one.
    pub fn move_of(&self, tenant: &str, root_id: &str) -> Option<&SlotMove> {
        let slot = slot(tenant, ["", root_id]);
        self.slot_move.as_ref().filter(|it| it.slots.binary_search(&slot).is_ok())
    }

    /// Returns the run shard that owns the tree with this root id.
    pub fn owner(&self, tenant: &str, root_id: &str) -> u32 {
        self.owner_of_slot(slot(tenant, ["", root_id]))
    }

    /// Returns the run shard that stores the worker group of this TaskDef.
    pub fn owner_of_task_def(&self, tenant: &str, name: &str) -> u32 {
        self.owner_of_slot(slot(tenant, ["taskdef/", name]))
    }

    fn owner_of_slot(&self, slot: u32) -> u32 {
        self.owners.get(slot as usize).copied().unwrap_or_else(|| slot % self.shards)
    }

    /// Returns the shard to which messages for a tree are sent, or [`PARKED`].
    pub fn route(&self, tenant: &str, root_id: &str) -> u32 {
        match self.move_of(tenant, root_id) {
            Some(it) if mutants::is_on(Mutant::OldAddressKept) => it.target,
            Some(it) if it.is_switching => PARKED,
            _ => self.owner(tenant, root_id),
        }
    }
}

/// Returns the text that stands for the root id in the keys of a correlation key. No WfRun has an id with a slash.
pub fn correlation_root(definition: &str, correlation_key: &str) -> String {
    format!("{definition}/{correlation_key}")
}

/// Returns the text that stands for the root id in the keys of a ScheduledWfRun. It differs from the root id of every
/// correlation key, because no ExternalEventDef has an empty name.
pub fn schedule_root(id: &str) -> String {
    format!("/{id}")
}

/// Returns whether a root id is that of a ScheduledWfRun.
pub fn is_schedule(root: &str) -> bool {
    root.starts_with('/') && !root.starts_with("//")
}

/// Returns the text that stands for the root id in the keys of a permit pool. It differs from the root id of every
/// ScheduledWfRun, because their ids contain no slash.
pub fn permit_root(pool: &str) -> String {
    format!("//{pool}")
}

/// Returns the permit pool with this root id.
pub fn permit_pool(root: &str) -> Option<&str> {
    root.strip_prefix("//").filter(|pool| !pool.starts_with('/'))
}

/// Returns the text that stands for the root id in the keys of a blob. No permit pool's name begins with a slash.
pub fn blob_root(id: &[u8]) -> String {
    id.iter().fold("///".to_owned(), |root, byte| root + &format!("{byte:02x}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Slots are part of the stored layout: the hash must always be the one-shot hash of the documented bytes.
    #[test]
    fn slot_is_the_hash_of_the_documented_bytes() {
        let expected = (xxhash_rust::xxh3::xxh3_64(b"default\0order-1") % 1024) as usize;
        assert_eq!(shard_of("default", "order-1", 1024), expected);
        let expected = (xxhash_rust::xxh3::xxh3_64(b"default\0taskdef/charge") % 1024) as usize;
        assert_eq!(shard_of_task_def("default", "charge", 1024), expected);
    }

    #[test]
    fn a_table_without_owners_divides_the_slots_evenly() {
        let table = SlotTable::modulo(3);
        let roots: Vec<String> = (0..100).map(|number| format!("run-{number}")).collect();
        assert!(roots.iter().all(|root| table.owner("default", root) as usize == shard_of("default", root, 3)));
    }

    #[test]
    fn messages_to_a_tree_wait_while_its_slot_changes_the_owner() {
        let slot = slot("default", ["", "order-1"]);
        let mut slot_move = SlotMove { number: 1, source: 0, target: 1, slots: vec![slot], is_switching: false };
        let table = |owner: u32, slot_move: &SlotMove| {
            let owners = (0..SLOTS).map(|it| if it == slot { owner } else { 0 }).collect();
            SlotTable::of_record(&internal::SlotTable {
                shards: 2,
                owners,
                r#move: Some(slot_move.clone()),
                ..Default::default()
            })
        };
        assert_eq!(table(0, &slot_move).route("default", "order-1"), 0);
        slot_move.is_switching = true;
        assert_eq!(table(1, &slot_move).route("default", "order-1"), PARKED);
        assert_eq!(table(1, &slot_move).owner("default", "order-1"), 1);
    }

    #[test]
    fn every_shard_gets_trees() {
        let mut hits = [0_u32; 4];
        for number in 0..400 {
            hits[shard_of("default", &format!("run-{number}"), 4)] += 1;
        }
        assert!(hits.iter().all(|count| *count > 50), "uneven: {hits:?}");
    }
}
