//! Stores messages to other shards until the target has applied them (decision 013).
//!
//! A message to a tree that is moving between shards is *parked*: it is stored under the pseudo shard [`PARKED`], and
//! sent once the tree can be reached again.

use prost::Message as _;

use crate::{
    Command, Effects, OutboxMessage, State,
    blobs::holders,
    internal::{self, command::Kind, receive_message::Message},
    key,
    mutants::{self, Mutant},
    placement::PARKED,
    run::encoding::record,
    state::tree_location::TreeLocation,
};

/// Stores a message in the outbox until [`on_acknowledged`], and has it sent after the commit unless it is parked.
pub(crate) fn enqueue(state: &mut State, target_shard: u32, sequence: u64, command: Command, effects: &mut Effects) {
    state.add_pending_bytes(command.encoded_len());
    let entry = internal::OutboxEntry { sequence, target_shard, command: command.encode_to_vec() };
    state.pending_writes.insert(key::outbox(target_shard, sequence), Some(record::with_format(&entry)));
    state.outbox.insert((target_shard, sequence), command.clone());
    if target_shard != PARKED {
        effects.outbox.push(OutboxMessage { target_shard, sequence, command });
    }
}

/// Sends the parked messages, in order, to the shards that have their trees now.
pub(crate) fn send_parked(state: &mut State, effects: &mut Effects) {
    let parked: Vec<_> = state.outbox.range((PARKED, 0)..=(PARKED, u64::MAX)).map(|(key, _)| key.1).collect();
    for sequence in parked {
        let Some(command) = state.outbox.remove(&(PARKED, sequence)) else { continue };
        state.pending_writes.insert(key::outbox(PARKED, sequence), None);
        if mutants::is_on(Mutant::ParkedMessageLost) {
            continue;
        }
        let target_shard = match state.locate_command(&command) {
            TreeLocation::Here => state.config.shard,
            TreeLocation::At(shard) => shard,
            TreeLocation::Frozen => PARKED,
        };
        let Some(Kind::ReceiveMessage(internal::ReceiveMessage { message: Some(message), .. })) = &command.kind else {
            continue;
        };
        send(state, target_shard, &command.tenant, message.clone(), effects);
        holders::on_message_used(state, &command, effects);
    }
}

/// Sends a message of this run shard, which holds the blobs that it names until it is applied. Returns its sequence.
pub(crate) fn send(state: &mut State, target_shard: u32, tenant: &str, message: Message, effects: &mut Effects) -> u64 {
    state.applied.outbox_sequence += 1;
    let sequence = state.applied.outbox_sequence;
    let message = internal::ReceiveMessage { source_shard: state.config.shard, sequence, message: Some(message) };
    let command = Command { tenant: tenant.to_owned(), kind: Some(Kind::ReceiveMessage(message)) };
    let holds = holders::changes_of_message(state, &command, false);
    enqueue(state, target_shard, sequence, command, effects);
    for hold in holds {
        send(state, hold.target_shard, &hold.tenant, hold.message, effects);
    }
    sequence
}

/// Sends the `pending_messages` of a command, in order.
pub(crate) fn send_pending(state: &mut State, effects: &mut Effects) {
    for pending in std::mem::take(&mut effects.pending_messages) {
        send(state, pending.target_shard, &pending.tenant, pending.message, effects);
    }
}

/// Deletes the messages up to the sequence, because the target has applied them.
pub(crate) fn on_acknowledged(state: &mut State, command: &internal::OutboxAcknowledged) {
    let (target, last) = (command.target_shard, command.sequence);
    let done: Vec<_> = state.outbox.range((target, 0)..=(target, last)).map(|(message_key, _)| *message_key).collect();
    for (target, sequence) in done {
        state.outbox.remove(&(target, sequence));
        state.pending_writes.insert(key::outbox(target, sequence), None);
    }
}
