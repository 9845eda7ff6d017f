//! Moves all trees of a case to a new shard, as a SlotMove does, and continues there. Afterwards the old store has
//! nothing left of them, and the new one is consistent.

use std::collections::BTreeMap;

use lh_machine::{
    Command,
    internal::{self, StoredRecord, command::Kind, meta_write},
    key,
};
use prost::Message;

use super::{Case, replica::Replica};

/// Number of steps in which the trees move, at most.
const PARTS_MAX: usize = 4;

impl Case {
    /// Moves the trees of all machines.
    pub fn move_trees(&mut self) {
        self.moves += 1;
        let until = self.boundaries();
        let mut old = [&mut self.caching, &mut self.evicting, &mut self.crashing];
        let leader = &mut old[self.random.below(old.len())];
        leader.flush();
        let store = leader.store.clone();
        for replica in old {
            let mut slot_move = SlotMove { number: self.moves, definitions: self.definitions, now_ms: self.now_ms };
            *replica = slot_move.perform(replica, &store, &until);
        }
        // The next definitions follow the two versions of the slot table.
        self.definitions += 2;
        let writes = self.evicting.store.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect();
        self.model.update(&writes, super::AllowedChanges { rescue: false, unclaim: false });
    }

    /// Returns keys between trees, ascending. All trees are before the last one.
    fn boundaries(&mut self) -> Vec<Vec<u8>> {
        self.caching.flush();
        let trees = self.caching.store.keys().filter_map(|key| key::tree_of(key));
        let mut trees: Vec<_> = trees.map(|(tenant, root)| key::tree_prefix(&tenant, &root)).collect();
        trees.dedup();
        let parts = self.random.below(PARTS_MAX);
        let mut until: Vec<_> = (0..parts.min(trees.len()))
            .map(|_| trees[self.random.below(trees.len())].clone())
            .chain([vec![key::TABLE_TREE + 1]])
            .collect();
        until.sort_unstable();
        until.dedup();
        until
    }
}

/// Moves all trees of a replica with the commands that were made from the store of another one, and checks both shards.
pub fn move_with_records_of(leader: &Store, replica: &mut Replica, definitions: u64, now_ms: i64) -> Replica {
    SlotMove { number: 1, definitions, now_ms }.perform(replica, leader, &[vec![key::TABLE_TREE + 1]])
}

type Store = BTreeMap<Vec<u8>, Vec<u8>>;

struct SlotMove {
    number: u64,
    definitions: u64,
    now_ms: i64,
}

impl SlotMove {
    /// Moves the trees of a machine to a new one, up to one key after the other. The records are those of
    /// `leader`, which may have divided the same runs differently.
    fn perform(&mut self, old: &mut Replica, leader: &Store, until: &[Vec<u8>]) -> Replica {
        let mut new = Replica::of_shard(1 - old.shard);
        let of_definition = |(key, value): (&Vec<u8>, &Vec<u8>)| {
            (key[0] == key::TABLE_DEFINITION).then(|| StoredRecord { key: key.clone(), value: value.clone() })
        };
        let records = leader.iter().filter_map(of_definition).collect();
        let installed = internal::InstallDefinitions { sequence: self.definitions, records, deleted_keys: Vec::new() };
        self.apply(&mut new, Kind::InstallDefinitions(installed));
        let slot_move = internal::SlotMove {
            number: self.number,
            source: old.shard,
            target: new.shard,
            slots: (0..key::SLOTS).collect(),
            is_switching: false,
        };
        self.set_slot_table(&mut [old, &mut new], slot_move.source, Some(slot_move.clone()));
        let mut from = vec![key::TABLE_TREE];
        for until in until {
            self.move_until(old, &mut new, leader, &from, until);
            from.clone_from(until);
        }
        check_emptied(old);
        self.set_slot_table(&mut [&mut new], slot_move.target, None);
        check_store(&mut new);
        new
    }

    fn move_until(&mut self, old: &mut Replica, new: &mut Replica, leader: &Store, from: &[u8], until: &[u8]) {
        let (number, until_key) = (self.number, until.to_vec());
        self.apply(old, Kind::FreezeTrees(internal::FreezeTrees { r#move: number, until: until_key.clone() }));
        let frozen = leader.range(from.to_vec()..until_key.clone());
        let records: Vec<StoredRecord> =
            frozen.map(|(key, value)| StoredRecord { key: key.clone(), value: value.clone() }).collect();
        let keys = records.iter().map(|record| record.key.clone()).collect();
        let import = Kind::ImportTrees(internal::ImportTrees {
            is_partial: false,
            r#move: number,
            until: until_key.clone(),
            records,
            ..Default::default()
        });
        let release = Kind::ReleaseTrees(internal::ReleaseTrees { r#move: number, until: until_key, keys });
        // A repetition after an error has no effect.
        for _ in 0..2 {
            self.apply(new, import.clone());
        }
        for _ in 0..2 {
            self.apply(old, release.clone());
        }
    }

    fn set_slot_table(&mut self, replicas: &mut [&mut Replica], owner: u32, slot_move: Option<internal::SlotMove>) {
        self.definitions += 1;
        let owners = vec![owner; key::SLOTS as usize];
        let table = internal::SlotTable { shards: 2, owners, r#move: slot_move, ..Default::default() };
        let writes = vec![meta_write::Write { key: key::slot_table(), value: Some(table.encode_to_vec()) }];
        for replica in replicas {
            let definitions = internal::ApplyDefinitions { sequence: self.definitions, writes: writes.clone() };
            self.apply(replica, Kind::ApplyDefinitions(definitions));
        }
    }

    fn apply(&self, replica: &mut Replica, kind: Kind) {
        let effects = replica.apply(self.now_ms, &Command { tenant: String::new(), kind: Some(kind) });
        effects.reply.unwrap().unwrap();
    }
}

/// Checks that the store has no trees, and nothing that was derived from them except void queue entries. Its
/// counts have only deleted runs (07/E-8210).
fn check_emptied(old: &mut Replica) {
    old.flush();
    let derived = [key::TABLE_TREE, key::TABLE_INDEX, key::TABLE_TIMER];
    let left: Vec<_> = old.store.keys().filter(|key| derived.contains(&key[0])).map(|key| key.escape_ascii()).collect();
    assert!(left.is_empty(), "the source has kept {}", left[0]);
    for (_, value) in old.store.iter().filter(|(key, _)| key[0] == key::TABLE_COUNT) {
        let counts = internal::RunCounts::decode(&value[1..]).unwrap();
        assert!(!counts.deleted.is_empty());
        assert_eq!(internal::RunCounts { deleted: Default::default(), ..counts }, Default::default());
    }
    let queued = old.store.iter().filter(|(key, _)| key[0] == key::TABLE_QUEUE);
    let is_void = |value: &[u8]| internal::QueueEntry::decode(&value[1..]).unwrap().is_void;
    assert!(queued.into_iter().all(|(_, value)| is_void(value)), "a task is queued at the source");
}

/// Checks that index entries, queue entries, timers and counts of a store match its runs.
fn check_store(replica: &mut Replica) {
    replica.flush();
    let problems = replica.store_problems();
    assert!(problems.is_empty(), "{problems:#?}");
}
