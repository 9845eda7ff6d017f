//! Determines which shard has a tree while slots move between shards (decision 036).
//!
//! Trees move in the order of their keys. The source knows up to which key they have left, and which of the following
//! trees are frozen because the target is getting them.

use prost::Message;

use super::State;
use crate::{
    Command, Read,
    blobs::name::BlobName,
    command::{behavior, correlated_event, receive_message, receive_message::MessageTarget},
    internal::{self, LimitRead, ReceiveMessage, SlotMove, TreeMove, command::Kind, limit_read},
    invariants::invariant_broken,
    key,
    mutants::{self, Mutant},
    placement::{PARKED, SlotTable, blob_root, correlation_root, permit_root, schedule_root, shard_of},
};

/// The location of a tree, as one shard knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TreeLocation {
    /// This shard has the tree, or would create it.
    Here,
    /// The tree is about to move, and cannot change until then.
    Frozen,
    /// The shard with this number has the tree.
    At(u32),
}

impl State {
    /// Returns the run shard of each slot, as this shard knows it.
    pub fn slots(&self) -> &SlotTable {
        &self.slots
    }

    /// Returns whether a tree could have moved. If not, every tree of a request is here.
    pub fn has_slot_table(&self) -> bool {
        self.applied.slot_table.is_some()
    }

    /// Returns a function that tells by tenant and root id whether this shard should store a tree.
    pub fn stored_trees(&self) -> impl Fn(&str, &str) -> bool + use<> {
        let mut state = Self::new(self.config.clone());
        (state.slots, state.applied) = (self.slots.clone(), self.applied.clone());
        move |tenant, root_id| match state.locate(tenant, root_id) {
            TreeLocation::Here if !state.has_slot_table() => state.slots.owner(tenant, root_id) == state.config.shard,
            TreeLocation::Here | TreeLocation::Frozen => true,
            TreeLocation::At(_) => false,
        }
    }

    /// Returns the location of the tree with this root id.
    pub fn locate(&self, tenant: &str, root_id: &str) -> TreeLocation {
        if !self.has_slot_table() {
            return TreeLocation::Here;
        }
        let (this, owner) = (self.config.shard, self.slots.owner(tenant, root_id));
        match self.slots.move_of(tenant, root_id) {
            Some(it) if it.target == this && !self.has_moved(it, tenant, root_id) => TreeLocation::At(it.source),
            Some(it) if it.target == this => TreeLocation::Here,
            Some(it) if it.source == this && !it.is_switching => self.locate_moving(it, tenant, root_id),
            _ if owner == this => TreeLocation::Here,
            _ => TreeLocation::At(owner),
        }
    }

    /// Returns how far this shard is in a move.
    fn progress_of(&self, slot_move: &SlotMove) -> Option<&TreeMove> {
        self.applied.tree_move.as_ref().filter(|progress| progress.number == slot_move.number)
    }

    /// Returns whether a moving tree has left this shard, or has arrived here.
    fn has_moved(&self, slot_move: &SlotMove, tenant: &str, root_id: &str) -> bool {
        let progress = self.progress_of(slot_move);
        progress.is_some_and(|progress| key::tree_prefix(tenant, root_id) < progress.moved_until)
    }

    fn locate_moving(&self, slot_move: &SlotMove, tenant: &str, root_id: &str) -> TreeLocation {
        let frozen_until = self.progress_of(slot_move).map(|progress| progress.frozen_until.as_slice());
        if self.has_moved(slot_move, tenant, root_id) {
            TreeLocation::At(slot_move.target)
        } else if frozen_until.is_some_and(|until| key::tree_prefix(tenant, root_id).as_slice() < until) {
            TreeLocation::Frozen
        } else {
            TreeLocation::Here
        }
    }

    /// Returns the location of the tree that a command concerns.
    pub fn locate_command(&self, command: &Command) -> TreeLocation {
        let root_id = command.kind.as_ref().filter(|_| self.has_slot_table());
        let root_id = root_id.and_then(|kind| self.root_of(&command.tenant, kind));
        root_id.map_or(TreeLocation::Here, |root_id| self.locate(&command.tenant, &root_id))
    }

    /// Returns the hash slot of the tree that a command concerns; `None` if it concerns none, or many.
    pub fn slot_of_command(&self, command: &Command) -> Option<usize> {
        let root_id = self.root_of(&command.tenant, command.kind.as_ref()?)?;
        Some(shard_of(&command.tenant, &root_id, key::SLOTS as usize))
    }

    /// Returns the location of the tree that a read concerns.
    pub fn locate_read(&self, tenant: &str, read: &Read) -> TreeLocation {
        if !self.has_slot_table() {
            return TreeLocation::Here;
        }
        let of_key = |id: &crate::pb::CorrelatedEventId| correlation_root(correlated_event::definition_of(id), &id.key);
        let root_id = match read {
            Read::CorrelatedEvent(id) | Read::KeyEvents(id) | Read::KeyWaiters(id) => Some(of_key(id)),
            Read::ScheduledWfRun(id) | Read::RefusedStart(id) | Read::Schedule(id) => Some(schedule_root(&id.id)),
            Read::Limits(LimitRead { kind: Some(limit_read::Kind::PermitWait(request)) }) => {
                Some(permit_root(&request.pool))
            }
            Read::BlobChunk(request) => BlobName::parse(&request.name).map(|name| blob_root(&name.id())),
            read => read.root_id().map(str::to_owned),
        };
        root_id.map_or(TreeLocation::Here, |root_id| self.locate(tenant, &root_id))
    }

    /// Returns the shard that must execute a command. A message from another shard is always executed here, because its
    /// addressee must record its sequence number. This shard then sends messages on if their trees have left.
    pub fn locate_execution(&self, command: &Command) -> TreeLocation {
        let is_message = matches!(command.kind, Some(Kind::ReceiveMessage(_)));
        if is_message { TreeLocation::Here } else { self.locate_command(command) }
    }

    /// Returns whether this shard may execute the command.
    pub(crate) fn has_tree_of(&self, command: &Command) -> bool {
        self.locate_execution(command) == TreeLocation::Here || mutants::is_on(Mutant::OwnerCheckedOnArrival)
    }

    /// Returns whether this shard has the tree of a record.
    pub(crate) fn has_tree(&self, key: &[u8]) -> bool {
        let tree = || key::tree_of(key);
        !self.has_slot_table() || tree().is_none_or(|(tenant, root)| self.locate(&tenant, &root) == TreeLocation::Here)
    }

    /// Returns the target to which a message must be sent on; `None` if its tree is here.
    pub(crate) fn onward_target(&self, tenant: &str, message: &ReceiveMessage) -> Option<u32> {
        if !self.has_slot_table() {
            return None;
        }
        match self.locate(tenant, &root_of_message(self, tenant, message)?) {
            TreeLocation::Here => None,
            TreeLocation::Frozen => Some(PARKED),
            TreeLocation::At(shard) => Some(shard),
        }
    }

    /// Returns the root id of the tree that a command concerns.
    fn root_of(&self, tenant: &str, kind: &Kind) -> Option<String> {
        match kind {
            Kind::RunWf(run_wf) => root_of_start(run_wf),
            Kind::ReceiveMessage(message) => root_of_message(self, tenant, message),
            Kind::FireTimer(timer) => timer.wf_run_id.as_ref().map(|id| key::root_id(id).to_owned()),
            // A claim concerns whichever task is first, and the others concern many trees.
            Kind::ClaimTask(_) | Kind::MessageGroup(_) | Kind::ImportTrees(_) | Kind::ReleaseTrees(_) => None,
            kind => root_of_records(&behavior(kind).records(self, tenant, 0)),
        }
    }

    /// Replaces the slot table.
    pub(crate) fn set_slot_table(&mut self, value: &[u8]) {
        let Ok(record) = internal::SlotTable::decode(value) else {
            return invariant_broken("the slot table can be decoded");
        };
        self.slots = SlotTable::of_record(&record);
        self.applied.slot_table = Some(record);
    }

    /// Returns the progress of the move with this number; `None` if the shard does not take part in it.
    pub(crate) fn tree_move(&mut self, number: u64) -> Option<&mut TreeMove> {
        let shard = self.config.shard;
        let is_current = |it: &SlotMove| it.number == number && (it.source == shard || it.target == shard);
        self.slots.slot_move().filter(|it| is_current(it))?;
        let progress = self.applied.tree_move.get_or_insert_default();
        if progress.number != number {
            *progress = TreeMove { number, ..TreeMove::default() };
        }
        Some(progress)
    }
}

fn root_of_message(state: &State, tenant: &str, message: &ReceiveMessage) -> Option<String> {
    match receive_message::target(message)? {
        MessageTarget::Start(run_wf) => root_of_start(run_wf),
        MessageTarget::PermitPool(pool) => Some(permit_root(pool)),
        _ => root_of_records(&behavior(&Kind::ReceiveMessage(message.clone())).records(state, tenant, 0)),
    }
}

fn root_of_start(run_wf: &internal::RunWf) -> Option<String> {
    let request = run_wf.request.as_ref()?;
    request.parent_wf_run_id.as_ref().map(|parent| key::root_id(parent).to_owned()).or_else(|| request.id.clone())
}

fn root_of_records(keys: &[Vec<u8>]) -> Option<String> {
    key::tree_of(keys.first()?).map(|(_, root_id)| root_id)
}
