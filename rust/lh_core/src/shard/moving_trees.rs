//! Redirects requests for a tree that has moved to another shard, or is moving there (decision 036).
//!
//! A tree is *frozen* while it is copied. Its requests are repeated after a short delay, until the tree is at its new
//! shard.

use std::time::Duration;

use lh_machine::{Command, Rejection, RejectionCode, Reply, state::tree_location::TreeLocation};

use super::replica_core::{ReplicaCore, ReplicaParts};
use crate::ports::{ReplySender, ShardMessage};

/// Delay after which a request for a frozen tree is repeated. A tree is frozen for some log entries.
const FROZEN_DELAY: Duration = Duration::from_millis(3);

/// Returns the request if its tree is here. Otherwise sends it to the tree's shard, or repeats it later.
pub fn keep_or_send_on<C>(core: &ReplicaCore<C>, mut message: ShardMessage) -> Option<ShardMessage> {
    let state = &core.parts.state;
    if !state.has_slot_table() {
        return Some(message);
    }
    let location = match &message {
        // Commands are checked only during a move, which saves time. At other times the machine rejects a command whose
        // tree is gone, and `propose_again` redirects it.
        ShardMessage::Propose { command, .. } if state.slots().slot_move().is_some() => state.locate_execution(command),
        ShardMessage::Read { tenant, read, .. } => state.locate_read(tenant, read),
        ShardMessage::Watch { request, .. } => {
            let root_id = request.wf_run_id.as_ref().map_or("", lh_machine::key::root_id);
            state.locate(&request.tenant, root_id)
        }
        _ => TreeLocation::Here,
    };
    match location {
        TreeLocation::Here => return Some(message),
        TreeLocation::Frozen => core.parts.effector.resend(core.parts.shard, message, FROZEN_DELAY),
        TreeLocation::At(shard) => {
            message.mark_sent_on();
            core.parts.effector.resend(shard, message, Duration::ZERO)
        }
    }
    None
}

/// Returns whether the machine has rejected a command because its tree is not here any more.
pub fn has_moved(outcome: Option<&Result<Reply, Rejection>>) -> bool {
    matches!(outcome, Some(Err(Rejection { code: RejectionCode::Unavailable, .. })))
}

/// Proposes such a command to the shard that has the tree now.
pub fn propose_again<C>(parts: &ReplicaParts<C>, command: &Command, reply: Option<ReplySender>) {
    let mut message = ShardMessage::Propose { command: Box::new(command.clone()), reply };
    match parts.state.locate_execution(command) {
        TreeLocation::At(shard) => {
            message.mark_sent_on();
            parts.effector.resend(shard, message, Duration::ZERO)
        }
        TreeLocation::Here | TreeLocation::Frozen => parts.effector.resend(parts.shard, message, FROZEN_DELAY),
    }
}
