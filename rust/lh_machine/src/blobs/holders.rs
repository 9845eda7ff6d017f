//! Decides which records hold which blobs, and tells the blobs when that changes (03/E-9403).
//!
//! A run holds each blob that it has ever been given, until it is deleted or continues as new. Its record lists them,
//! because most of its values are not in memory. The [`HolderTracker`] sees which records a command takes and changes,
//! and [`settle`] then applies these rules:
//!
//! | Record | Holds |
//! |---|---|
//! | a new run, or a new generation | what its record names |
//! | a changed run | also what the command names, unless it is only an ancestor of the command's run |
//! | any other record, such as a schedule or a kept signature | what it names now |
//! | a deleted record | nothing |
//!
//! Where a value passes between existing runs of a tree, the code calls [`hold_value`]. A message between shards holds
//! its blobs itself, until its receiver has taken them over.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use super::{
    BlobId,
    name::{ids_in, ids_in_message, ids_in_value},
};
use crate::{
    Command, Effects, MachineVersion, State,
    command::behavior,
    effects::PendingMessage,
    internal::{HoldBlob, ReceiveMessage, command::Kind, receive_message::Message},
    pb::{self, report_task_run},
    placement,
    run::{Run, encoding::record},
    version::BLOBS,
};

/// Number of the lower bits of a holder, which are a digest.
const HOLDER_DIGEST_BITS: u32 = 52;

/// The records that the current command has used, from the moment at which it has first met a blob.
#[derive(Debug, Default)]
pub(crate) struct HolderTracker {
    is_active: bool,
    /// What each record held when the command first took it, if that was anything.
    held_before: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The records that the command has changed, each with whether it is new.
    changed: BTreeMap<Vec<u8>, bool>,
}

impl HolderTracker {
    /// Notes a record that the command takes out of the cache.
    pub(crate) fn on_taken(&mut self, record: &Run) {
        if !record.history.held_blobs.is_empty() {
            self.is_active = true;
            self.held_before.entry(record.key.clone()).or_insert_with(|| record.history.held_blobs.clone());
        }
    }

    /// Notes a record that the command has changed or created.
    pub(crate) fn on_changed(&mut self, record: &Run, is_new: bool) {
        self.is_active |= !record.history.held_blobs.is_empty();
        if self.is_active {
            *self.changed.entry(record.key.clone()).or_default() |= is_new;
        }
    }
}

/// Begins to track a command. Returns the blobs that it names, which [`settle`] needs.
pub(crate) fn begin(state: &mut State, command: &Command, version: MachineVersion) -> BTreeSet<BlobId> {
    let named = if version.is_at_least(BLOBS) { ids_in_command(command) } else { BTreeSet::new() };
    let tracker = state.holder_tracker();
    if tracker.is_active || !named.is_empty() {
        *tracker = HolderTracker { is_active: !named.is_empty(), ..HolderTracker::default() };
    }
    named
}

/// Returns the blobs that a command may bring to a record.
fn ids_in_command(command: &Command) -> BTreeSet<BlobId> {
    let of_start = |request: &Option<pb::RunWfRequest>| {
        request.iter().flat_map(|it| it.variables.values()).flat_map(ids_in_value).collect()
    };
    match &command.kind {
        Some(Kind::ReportTask(report)) => match &report.result {
            Some(report_task_run::Result::Output(output)) => ids_in_value(output),
            _ => ids_in_message(report),
        },
        Some(Kind::RunWf(start)) => of_start(&start.request),
        Some(Kind::ReceiveMessage(ReceiveMessage { message: Some(message), .. })) if !has_values(message) => {
            BTreeSet::new()
        }
        // These have no values, or only those of their run, or bytes that are no values. The messages of a group are
        // executed one by one.
        Some(
            Kind::ClaimTask(_)
            | Kind::FireTimer(_)
            | Kind::OutboxAcknowledged(_)
            | Kind::RegisterTaskWorker(_)
            | Kind::StageRows(_)
            | Kind::PutBlob(_)
            | Kind::MessageGroup(_)
            | Kind::ImportTrees(_)
            | Kind::MetaWrite(_)
            | Kind::ApplyDefinitions(_),
        ) => BTreeSet::new(),
        _ => ids_in_message(command),
    }
}

fn has_values(message: &Message) -> bool {
    use Message::{HoldBlob, PermitDecision, RequestPermit, ReturnPermit, UsePermit};
    !matches!(message, HoldBlob(_) | RequestPermit(_) | PermitDecision(_) | UsePermit(_) | ReturnPermit(_))
}

/// Updates the records that an accepted command has changed, and sends their blobs the messages about that.
///
/// Every hold is sent before any release, so that a blob which passes between records always has a holder.
pub(crate) fn settle(state: &mut State, command: &Command, named: &BTreeSet<BlobId>, effects: &mut Effects) {
    if !state.holder_tracker().is_active {
        return;
    }
    let HolderTracker { mut held_before, changed, .. } = std::mem::take(state.holder_tracker());
    let Some(kind) = &command.kind else { return };
    // A tree that moves to another shard keeps its keys, and so its holds.
    if matches!(kind, Kind::ImportTrees(_) | Kind::ReleaseTrees(_)) {
        return;
    }
    let records = if named.is_empty() { Vec::new() } else { behavior(kind).records(state, &command.tenant, 0) };
    let addressed = records.into_iter().next().unwrap_or_default();
    let (mut holds, mut releases) = (Vec::new(), Vec::new());
    for (key, is_new) in changed {
        let Some(record) = state.record_mut(&key) else { continue };
        if record.is_auxiliary() {
            record.history.held_blobs.clear();
        }
        if is_new || record.is_auxiliary() {
            let own = ids_in(&record::encode(record, false));
            add(&mut record.history.held_blobs, &own);
        } else if !crate::key::is_above(&key, &addressed) {
            add(&mut record.history.held_blobs, named);
        }
        let before = held_before.remove(&key).unwrap_or_default();
        if before != record.history.held_blobs {
            holds.extend(difference(&record.history.held_blobs, &before).map(|id| change(&key, id, false)));
            releases.extend(difference(&before, &record.history.held_blobs).map(|id| change(&key, id, true)));
        }
    }
    for (key, before) in held_before.iter().filter(|(key, _)| state.record(key).is_none()) {
        releases.extend(difference(before, &[]).map(|id| change(key, id, true)));
    }
    for (tenant, hold) in holds.into_iter().chain(releases) {
        effects.pending_messages.push(message_for(state, &tenant, hold));
    }
}

/// Returns the number by which a blob knows the record with this key. Its upper bits are the slot of the record, so that
/// the recovery of a lost shard finds the holders that were in that shard.
pub fn holder_of(record_key: &[u8]) -> u64 {
    let (tenant, root) = crate::key::tree_of(record_key).unwrap_or_default();
    let slot = placement::shard_of(&tenant, &root, crate::key::SLOTS as usize) as u64;
    (slot << HOLDER_DIGEST_BITS) | (xxh3_64(record_key) >> (u64::BITS - HOLDER_DIGEST_BITS))
}

/// Returns the tenant of the record with this key, and its message to a blob.
fn change(record_key: &[u8], id: &BlobId, is_released: bool) -> (String, HoldBlob) {
    let tenant = crate::key::tree_of(record_key).unwrap_or_default().0;
    (tenant, HoldBlob { id: id.to_vec(), holder: holder_of(record_key), is_released, is_of_message: false })
}

fn message_for(state: &State, tenant: &str, hold: HoldBlob) -> PendingMessage {
    let target_shard = state.slots.route(tenant, &placement::blob_root(&hold.id));
    PendingMessage { target_shard, tenant: tenant.to_owned(), message: Message::HoldBlob(hold) }
}

/// Releases the blobs of a message that was applied or sent on. That must follow [`settle`] for the same message.
pub(crate) fn on_message_used(state: &State, used: &Command, effects: &mut Effects) {
    effects.pending_messages.extend(changes_of_message(state, used, true));
}

/// Returns the messages with which a message holds or releases the blobs that it names.
pub(crate) fn changes_of_message(state: &State, command: &Command, is_released: bool) -> Vec<PendingMessage> {
    let Some(Kind::ReceiveMessage(message)) = &command.kind else { return Vec::new() };
    if MachineVersion::from_number(state.applied.machine_version).is_before(BLOBS) {
        return Vec::new();
    }
    let digest = xxh3_64(&[u64::from(message.source_shard).to_be_bytes(), message.sequence.to_be_bytes()].concat());
    let holder = digest | (u64::MAX << HOLDER_DIGEST_BITS); // no slot has this number
    let hold = |id: BlobId| HoldBlob { id: id.to_vec(), holder, is_released, is_of_message: true };
    ids_in_command(command).into_iter().map(|id| message_for(state, &command.tenant, hold(id))).collect()
}

/// Makes a run hold the blobs in a value that it gets from another run of its tree.
pub(crate) fn hold_value(run: &mut Run, value: &pb::VariableValue, version: MachineVersion) {
    if version.is_at_least(BLOBS) {
        add(&mut run.history.held_blobs, &ids_in_value(value));
    }
}

/// Makes a run hold the blobs in the failure of its child.
pub(crate) fn hold_failure(run: &mut Run, failure: &impl prost::Message, version: MachineVersion) {
    if version.is_at_least(BLOBS) {
        add(&mut run.history.held_blobs, &ids_in_message(failure));
    }
}

/// Makes the later generations of a run hold the blobs in a WorkflowEvent, which outlasts its own generation.
pub(crate) fn hold_lasting(run: &mut Run, content: &pb::VariableValue) {
    if run.has_lasting_workflow_events() {
        add(&mut run.history.lasting_blobs, &ids_in_value(content));
    }
}

/// Adds ids to a sorted list of ids.
fn add(list: &mut Vec<u8>, ids: &BTreeSet<BlobId>) {
    for id in ids {
        if let Err(index) = list.as_chunks().0.binary_search(id) {
            let at = index * size_of::<BlobId>();
            list.splice(at..at, *id);
        }
    }
}

/// Yields the ids that only the first of two sorted lists has.
fn difference<'a>(first: &'a [u8], second: &'a [u8]) -> impl Iterator<Item = &'a BlobId> {
    let mut others = second.as_chunks().0.iter().peekable();
    first.as_chunks().0.iter().filter(move |id| {
        while others.next_if(|other| other < id).is_some() {}
        others.peek() != Some(id)
    })
}
