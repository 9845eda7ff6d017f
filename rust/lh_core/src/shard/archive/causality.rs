//! Finds the shards whose replay must continue, because the states of other shards depend on their later entries.
//!
//! For example, if shard 1 has applied message 7 of shard 0, then shard 0 must have sent it. And if shard 0 has deleted
//! that message after its acknowledgement, then shard 1 must have applied it. Trees that move between shards cause
//! similar dependencies.

use std::collections::BTreeMap;

use lh_machine::{MachineConfig, internal::AppliedRecord};

use super::shard_replay::ShardReplay;

/// The shards that are replayed, each with the number of its log.
pub type Replays = BTreeMap<u32, (usize, ShardReplay)>;

/// Returns a shard that needs later entries, so that it fits the others; `None` if all fit together.
pub fn lagging_shard(shards: &Replays) -> Option<u32> {
    let applied = |shard: u32| shards.get(&shard).map(|(_, replay)| replay.applied());
    for (&target, (_, replay)) in shards {
        let received = replay.applied();
        let definitions = (MachineConfig::META_SHARD, received.definitions_sequence);
        for (source, sequence) in
            received.received.iter().map(|(source, sequence)| (*source, *sequence)).chain([definitions])
        {
            if applied(source).is_some_and(|source| source.outbox_sequence < sequence) {
                return Some(source);
            }
        }
        for (&receiver, &sequence) in replay.acknowledged() {
            if applied(receiver).is_some_and(|receiver| last_received(receiver, target) < sequence) {
                return Some(receiver);
            }
        }
        if let Some(shard) = lagging_in_move(received, &applied) {
            return Some(shard);
        }
    }
    None
}

/// Returns the number of the last message from `source` that a shard has applied.
fn last_received(receiver: &AppliedRecord, source: u32) -> u64 {
    if source == MachineConfig::META_SHARD {
        return receiver.definitions_sequence;
    }
    receiver.received.get(&source).copied().unwrap_or_default()
}

/// Compares source and target of a slot move (decision 036): trees are frozen before the target imports them, and
/// imported before the source deletes them.
fn lagging_in_move<'a>(shard: &AppliedRecord, applied: &dyn Fn(u32) -> Option<&'a AppliedRecord>) -> Option<u32> {
    let slot_move = shard.slot_table.as_ref()?.r#move.as_ref()?;
    let progress =
        |shard: u32| applied(shard)?.tree_move.as_ref().filter(|progress| progress.number == slot_move.number);
    let (source, target) = (progress(slot_move.source), progress(slot_move.target));
    // Trees move in the order of their keys, so each of these keys says how far a phase has come.
    let released = source.map_or(&[][..], |source| &source.moved_until);
    let frozen = source.map_or(&[][..], |source| source.frozen_until.as_slice().max(released));
    let imported = target.map_or(&[][..], |target| &target.moved_until);
    if released > imported {
        return Some(slot_move.target);
    }
    (imported > frozen).then_some(slot_move.source)
}
