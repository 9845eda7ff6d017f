//! Handles requests about the members of a shard's group, and adapts the state when the membership changes.

use std::sync::atomic::Ordering::Relaxed;

use lh_machine::key;

use crate::ports::{FailureKind, GroupRequest, ShardError};
use crate::shard::{
    limits,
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

/// Stores a new membership. A sole voter does not keep its timers in memory, since the effects have them. From now on
/// another replica may lead for a while, and this one again later, so it reloads them from the store: some 0.2 s for a
/// hundred thousand timers, when a server gets its first peer.
pub fn on_membership_changed<C>(core: &mut ReplicaCore<C>, members: Vec<u8>) {
    core.parts.state.set_conf_state(members);
    if core.parts.state.keeps_timers() {
        return;
    }
    let mut stored = Vec::new();
    let (mut start, end) = (vec![key::TABLE_TIMER], [key::TABLE_TIMER + 1]);
    loop {
        match core.parts.fetcher.scan(&start, &end, limits::SCAN_ENTRIES) {
            Ok(page) => stored.extend(page.into_iter().map(|(key, _)| key)),
            Err(error) => return core.fail_as(FailureKind::of(&error), &format!("store: reading failed: {error}")),
        }
        match stored.last() {
            // The smallest key after the last one.
            Some(last) if *last >= start => start = [&last[..], &[0]].concat(),
            _ => break,
        }
    }
    core.parts.state.load_timers(stored);
}
