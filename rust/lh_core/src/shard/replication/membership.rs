//! Handles requests about the members of a shard's group, and updates the group's metrics.

use std::sync::atomic::Ordering::Relaxed;

use crate::ports::{GroupRequest, ShardError};
use crate::shard::{
    replica_core::ReplicaCore,
    replication::consensus::{Consensus, ConsensusError},
};

/// Handles a request about the group. The receiver of the reply may have been dropped.
pub fn handle_request<C: Consensus>(core: &mut ReplicaCore<C>, request: GroupRequest) {
    let consensus = &mut core.parts.consensus;
    match request {
        GroupRequest::Status { reply } => drop(reply.send(Ok(consensus.status()))),
        GroupRequest::Metadata { reply } => drop(reply.send(Ok(core.parts.state.meta().clone()))),
        GroupRequest::ChangeMembers { changes, reply } => {
            let to_shard_error = |error: ConsensusError| ShardError::Unavailable(error.to_string());
            drop(reply.send(consensus.change_members(&changes).map(drop).map_err(to_shard_error)));
        }
        GroupRequest::Transfer { to, reply } => {
            let is_leader = consensus.is_leader();
            if is_leader {
                consensus.transfer_leader(to);
            }
            drop(reply.send(is_leader.then_some(()).ok_or(ShardError::NotLeader)));
        }
        request @ (GroupRequest::OpenReplica { .. } | GroupRequest::CloseReplica { .. }) => {
            request.reject(ShardError::Unavailable("this server has a replica of the shard already".to_owned()));
        }
    }
}

/// Updates the metrics of the group.
pub fn update_metrics<C: Consensus>(core: &ReplicaCore<C>) {
    let status = core.parts.consensus.status();
    let metrics = &core.parts.metrics;
    metrics.leader.store(status.leader, Relaxed);
    metrics.is_leader.store(u64::from(core.parts.consensus.is_leader()), Relaxed);
    metrics.term.store(status.term, Relaxed);
    metrics.unapplied_entries.store(status.last_index.saturating_sub(status.applied_index), Relaxed);
}
