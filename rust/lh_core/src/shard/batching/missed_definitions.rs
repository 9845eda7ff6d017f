//! Holds back the commands of a new leader until its shard has the definitions that this server knows (02/G-4).
//!
//! A deployment does not wait for a shard without a majority. When the shard returns, clients that have been retrying
//! reach it before the outbox of the metadata group does.

use std::collections::VecDeque;

use lh_machine::{Command, MachineConfig, internal::command::Kind};

use super::admission::PendingCommand;
use crate::shard::{limits, replica_core::ReplicaCore};

/// Commands that wait for definitions.
pub struct MissedDefinitions {
    /// Time from which no command waits, in monotonic ns.
    until_ns: u64,
    /// In the order of their arrival, each with the number of the latest change of metadata that this server knew then.
    /// A command waits until its shard has that change.
    held: VecDeque<(u64, PendingCommand)>,
}

impl MissedDefinitions {
    /// Creates the empty queue of a replica that starts to lead now.
    pub fn new(now_ns: u64) -> Self {
        Self { until_ns: now_ns + limits::MISSED_DEFINITIONS_WAIT_NS, held: VecDeque::new() }
    }

    /// Keeps a command if it must wait, and otherwise returns it.
    pub fn hold<C>(&mut self, core: &ReplicaCore<C>, pending: PendingCommand) -> Option<PendingCommand> {
        let sequence = core.metadata_sequence();
        if (self.held.is_empty() && !self.waits_for(core, sequence)) || brings_definitions(&pending.command) {
            return Some(pending);
        }
        self.held.push_back((sequence, pending));
        None
    }

    /// Removes the first command if it need not wait any longer.
    pub fn release<C>(&mut self, core: &ReplicaCore<C>) -> Option<PendingCommand> {
        let (sequence, _) = self.held.front()?;
        if self.waits_for(core, *sequence) {
            return None;
        }
        self.held.pop_front().map(|(_, pending)| pending)
    }

    /// Returns the commands that wait.
    pub fn iter(&self) -> impl Iterator<Item = &PendingCommand> {
        self.held.iter().map(|(_, pending)| pending)
    }

    /// Removes all commands.
    pub fn drain(&mut self) -> Vec<PendingCommand> {
        self.held.drain(..).map(|(_, pending)| pending).collect()
    }

    /// Returns whether no command waits.
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    fn waits_for<C>(&self, core: &ReplicaCore<C>, sequence: u64) -> bool {
        core.parts.state.applied().definitions_sequence < sequence
            && core.parts.shard != MachineConfig::META_SHARD
            && core.parts.clock.monotonic_ns() < self.until_ns
    }
}

fn brings_definitions(command: &Command) -> bool {
    match &command.kind {
        Some(Kind::ApplyDefinitions(_) | Kind::InstallDefinitions(_)) => true,
        // All messages of a group have the same source, so the first message decides.
        Some(Kind::MessageGroup(group)) => group.messages.first().is_some_and(brings_definitions),
        _ => false,
    }
}
