//! Moves random hash slots between run shards while clients work, as the server's slot mover does (decision 036).
//!
//! The mover remembers nothing. Each step reads the slot table and does what comes next, so an interrupted step is
//! simply repeated. A move has these stages:
//!
//! 1. The move is written to the slot table.
//! 2. The trees move in parts, in the order of their keys. Each part is frozen in the source shard, imported by the
//!    target shard, and released by the source shard. The source's `moved_until` says how far that has got.
//! 3. The table gets the new owners, and the move is marked with `is_switching`.
//! 4. Once the shards have delivered their outbox messages, the move is removed from the table.

use std::{sync::Arc, time::Duration};

use lh_core::ports::{MetaSnapshot, ShardError, ShardMessage};
use lh_machine::{
    Command, MachineConfig, Reply,
    internal::{
        AppliedRecord, FreezeTrees, ImportTrees, MetaWrite, ReleaseTrees, SlotMove, SlotTable, StoredRecord,
        command::Kind,
        meta_write::{Expect, Write},
    },
    key, placement,
};
use prost::Message;
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use crate::{
    devices::store::StoreEntries, fault_counts::FaultKind, random::Random, server::ServerProcess,
    simulation::Simulation, specs::TENANT,
};

/// Timeout of each request. Afterwards the step begins again.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest pause before the next step or attempt, in ms.
const PAUSE_MAX_MS: u64 = 400;

/// A key after all trees.
const TREES_END: [u8; 1] = [key::TABLE_TREE + 1];

/// Moves slots until the faults have stopped and no move is left.
pub async fn move_slots(simulation: Arc<Simulation>, mut random: Random) {
    loop {
        sleep(Duration::from_millis(random.within(1..PAUSE_MAX_MS))).await;
        let server = simulation.wait_for_server().await;
        let mover = SlotMover { simulation: &simulation, server: &server };
        if mover.step(&mut random).await == Some(Step::Finished) {
            return;
        }
    }
}

/// What a step has done. A step that was interrupted returns `None` instead, and begins again.
#[derive(PartialEq)]
enum Step {
    Advanced,
    Finished,
}

struct SlotMover<'a> {
    simulation: &'a Simulation,
    server: &'a Arc<ServerProcess>,
}

impl SlotMover<'_> {
    async fn step(&self, random: &mut Random) -> Option<Step> {
        let (version, table) = self.table().await?;
        let Some(slot_move) = table.r#move.clone() else {
            if self.simulation.is_fault_free() {
                return Some(Step::Finished);
            }
            let next = self.next_move(version, &table, random);
            return self.write(version, SlotTable { r#move: Some(next), ..table }).await;
        };
        if !slot_move.is_switching {
            if !self.move_part(&slot_move, random).await? {
                return Some(Step::Advanced);
            }
            let mut owners = table.owners.clone();
            slot_move.slots.iter().for_each(|slot| owners[*slot as usize] = slot_move.target);
            let switching = SlotMove { is_switching: true, ..slot_move };
            return self.write(version, SlotTable { owners, r#move: Some(switching), ..table }).await;
        }
        for shard in (0..table.shards).chain([slot_move.source]) {
            self.await_delivery(shard).await?;
        }
        self.simulation.fault_counters.count(FaultKind::SlotsMoved);
        self.write(version, SlotTable { r#move: None, ..table }).await
    }

    /// Returns the slot table with its version.
    async fn table(&self) -> Option<(u64, SlotTable)> {
        let (reply, receiver) = oneshot::channel();
        self.server.runner.shards.send(MachineConfig::META_SHARD, ShardMessage::Metadata { reply });
        let metadata: MetaSnapshot = timeout(REQUEST_TIMEOUT, receiver).await.ok()?.ok()?.ok()?;
        // The write of the table may not have arrived everywhere.
        self.await_delivery(MachineConfig::META_SHARD).await?;
        let shards = self.simulation.plan.run_shards;
        let Some(entry) = metadata.get(&key::slot_table()) else {
            let owners = (0..key::SLOTS).map(|slot| slot % shards).collect();
            return Some((0, SlotTable { shards, owners, ..Default::default() }));
        };
        Some((entry.version, SlotTable::decode(&*entry.value).expect("the simulator has written the table")))
    }

    /// Returns a move of some random slots between two random shards.
    fn next_move(&self, version: u64, table: &SlotTable, random: &mut Random) -> SlotMove {
        let source = random.within(0..u64::from(table.shards)) as u32;
        let target = (source + random.within(1..u64::from(table.shards)) as u32) % table.shards;
        let percent = *random.pick(&[10, 50, 100]);
        let owned = (0..key::SLOTS).filter(|slot| table.owners[*slot as usize] == source);
        let slots = owned.filter(|_| random.chance(percent)).collect();
        SlotMove { number: version + 1, source, target, slots, is_switching: false }
    }

    async fn write(&self, version: u64, table: SlotTable) -> Option<Step> {
        let key = key::slot_table();
        let write = MetaWrite {
            expects: vec![Expect { key: key.clone(), version }],
            writes: vec![Write { key, value: Some(table.encode_to_vec()) }],
            expected_sequence: None,
        };
        self.propose(MachineConfig::META_SHARD, Kind::MetaWrite(write)).await?;
        Some(Step::Advanced)
    }

    /// Moves some trees; returns whether all have moved.
    async fn move_part(&self, slot_move: &SlotMove, random: &mut Random) -> Option<bool> {
        let (source, target, number) = (slot_move.source, slot_move.target, slot_move.number);
        let entries = self.entries(source).await?;
        let progress = applied(&entries).tree_move.filter(|it| it.number == number).unwrap_or_default();
        if progress.moved_until == TREES_END {
            return Some(true);
        }
        let mut until = progress.frozen_until.clone();
        // A part that an interrupted step has frozen is finished first. Otherwise, the end of a new part is chosen.
        if until <= progress.moved_until {
            let start = progress.moved_until.clone().max(vec![key::TABLE_TREE]);
            let later: Vec<_> = entries.keys().filter_map(|key| tree(key)).filter(|tree| *tree > start).collect();
            until =
                if later.is_empty() || random.chance(20) { TREES_END.to_vec() } else { random.pick(&later).clone() };
        }
        self.propose(source, Kind::FreezeTrees(FreezeTrees { r#move: number, until: until.clone() })).await?;
        let entries = self.entries(source).await?;
        let last_stamp_ms = applied(&entries).last_stamp_ms;
        let part = progress.moved_until..until.clone();
        let records: Vec<StoredRecord> = entries
            .iter()
            .filter(|(key, _)| tree(key).is_some_and(|tree| part.contains(&tree)) && is_moving(key, slot_move))
            .map(|(key, value)| StoredRecord { key: key.clone(), value: value.clone() })
            .collect();
        self.await_delivery(source).await?;
        let keys = records.iter().map(|record| record.key.clone()).collect();
        let import = ImportTrees { r#move: number, until: until.clone(), records, last_stamp_ms, ..Default::default() };
        self.propose(target, Kind::ImportTrees(import)).await?;
        self.propose(source, Kind::ReleaseTrees(ReleaseTrees { r#move: number, until, keys })).await?;
        Some(false)
    }

    /// Returns the store of a shard after a flush.
    async fn entries(&self, shard: u32) -> Option<StoreEntries> {
        let replica = self.simulation.replica_for(self.server, shard)?;
        Some(timeout(REQUEST_TIMEOUT, replica.flushed_store(shard)).await.ok()??.entries())
    }

    async fn await_delivery(&self, shard: u32) -> Option<()> {
        let (reply, receiver) = oneshot::channel();
        let is_meta = shard == MachineConfig::META_SHARD;
        let replica = if is_meta { self.server.clone() } else { self.simulation.replica_for(self.server, shard)? };
        replica.runner.shards.send(shard, ShardMessage::AwaitDelivery { reply });
        done(receiver).await
    }

    async fn propose(&self, shard: u32, kind: Kind) -> Option<()> {
        done(self.server.runner.shards.propose(shard, Command { tenant: TENANT.to_owned(), kind: Some(kind) })).await
    }
}

async fn done(reply: oneshot::Receiver<Result<Reply, ShardError>>) -> Option<()> {
    timeout(REQUEST_TIMEOUT, reply).await.ok()?.ok()?.ok().map(|_| ())
}

/// Returns the last state that a store has applied.
pub fn applied(entries: &StoreEntries) -> AppliedRecord {
    let record = entries.get(&key::applied());
    record.map_or_else(AppliedRecord::default, |record| AppliedRecord::decode(&record[1..]).unwrap_or_default())
}

/// Returns tenant and root id of the tree, or of the permit pool, that a record belongs to.
fn root_of(key: &[u8]) -> Option<(String, String)> {
    if key.first() == Some(&key::TABLE_PERMIT) {
        return key::parse_numbered(key).map(|permit| (permit.tenant, placement::permit_root(&permit.name)));
    }
    key::tree_of(key)
}

fn tree(key: &[u8]) -> Option<Vec<u8>> {
    root_of(key).map(|(tenant, root)| key::tree_prefix(&tenant, &root))
}

fn is_moving(key: &[u8], slot_move: &SlotMove) -> bool {
    root_of(key).is_some_and(|(tenant, root)| {
        let slot = placement::shard_of(&tenant, &root, key::SLOTS as usize) as u32;
        slot_move.slots.binary_search(&slot).is_ok()
    })
}

/// Returns whether each tree is in exactly one of these stores of run shards.
pub fn is_consistent(stores: &[StoreEntries]) -> bool {
    let applied: Vec<AppliedRecord> = stores.iter().map(applied).collect();
    let table = |record: &AppliedRecord| record.slot_table.clone();
    let Some(first) = applied.first() else { return true };
    if applied.iter().any(|other| table(other) != table(first)) {
        return false;
    }
    let Some(slot_move) = table(first).and_then(|table| table.r#move) else { return true };
    let moved_until = |shard: u32| {
        let progress = applied[shard as usize].tree_move.as_ref().filter(|it| it.number == slot_move.number);
        progress.map(|it| it.moved_until.clone()).unwrap_or_default()
    };
    moved_until(slot_move.source) == moved_until(slot_move.target)
}
