//! Runs one shard of a server: its replica while the server stores the shard, otherwise a [`RemoteShard`].

use std::sync::Arc;

use tokio::sync::mpsc::unbounded_channel;

use super::{
    OpenError,
    event::{ShardEvent, ShardInbox},
    log::{LogEntry, RecoveredShard},
    opening::replica_opener::{CheckedReplica, FormerReplica, ReplicaOpener, end_of_log},
    remote_shard::{OpenRequest, RemoteShard, ShardChannels},
    replica::{ClosedReplica, Replica},
    replication::{
        consensus::{Consensus, EntryId},
        vote_transfer,
    },
};
use crate::{
    environment::warn,
    ports::{ServerFailure, ShardError, ShardHandle, ShardMessage, shard_name},
};

/// One shard of a server.
pub struct ShardHost<C> {
    pub handle: ShardHandle,
    pub peer_inbox: Arc<ShardInbox>,
    pub opener: Arc<ReplicaOpener<C>>,
    pub role: HostRole<C>,
}

/// Whether the server stores the shard.
pub enum HostRole<C> {
    Replica(Box<Replica<C>>),
    Remote(ShardChannels, FormerReplica),
}

impl<C: Consensus> ShardHost<C> {
    /// Creates a shard with its replica. For a shard that this server does not store, `checked` has the records that
    /// the log still contains.
    pub fn new(
        opener: &Arc<ReplicaOpener<C>>,
        shard: u32,
        checked: Result<CheckedReplica<C>, RecoveredShard>,
    ) -> Result<Self, OpenError> {
        let ((inbox_end, inbox), events) = (unbounded_channel(), unbounded_channel());
        let handle = ShardHandle::new(shard, inbox_end);
        let peer_inbox = Arc::new(ShardInbox::new(events.0.clone()));
        let channels = ShardChannels { inbox, events };
        let role = match checked {
            Ok(checked) => {
                let (new_runs, leader) = (handle.new_runs.clone(), handle.leader.clone());
                HostRole::Replica(Box::new(opener.create(checked, channels, new_runs, leader)?))
            }
            Err(left_over) => {
                if let Some(LogEntry { index, term, .. }) = left_over.entries.last() {
                    // The server was stopped between closing the replica and recording that.
                    opener.log.append(vec![end_of_log(shard, *index, *term)], None);
                }
                let last_entry = vote_transfer::last_entry(&left_over);
                HostRole::Remote(channels, FormerReplica { hard_state: left_over.hard_state, last_entry })
            }
        };
        Ok(Self { handle, peer_inbox, opener: opener.clone(), role })
    }

    /// Returns whether this server has the only voter of the shard.
    pub fn is_sole_voter(&self) -> bool {
        matches!(&self.role, HostRole::Replica(replica) if replica.is_sole_voter())
    }

    /// Runs until the server stops.
    pub async fn run(self) {
        let Self { handle, peer_inbox, opener, mut role } = self;
        let shard = handle.shard;
        let mut unfinished = Vec::new();
        loop {
            handle.set_remote(matches!(role, HostRole::Remote(..)));
            let (channels, former) = match role {
                HostRole::Remote(channels, former) => (channels, former),
                HostRole::Replica(replica) => {
                    // The future of a replica is large, and most shards never change their role.
                    let Some(closed) = Box::pin(replica.run()).await else { return };
                    let ClosedReplica { inbox, events: mut earlier, unfinished: requests, former, reply } = closed;
                    let EntryId { index, term } = former.last_entry;
                    opener.end_log(shard, index, term).await;
                    opener.config.metrics.unregister_shard(shard);
                    // Late events of the replica's jobs must not reach another replica.
                    let events = unbounded_channel();
                    peer_inbox.redirect(events.0.clone());
                    unfinished = requests;
                    while let Ok(event) = earlier.try_recv() {
                        if let ShardEvent::RequestReturned(message) = event {
                            unfinished.push(message);
                        }
                    }
                    handle.new_runs.close_until(0);
                    // The receiver may have been dropped.
                    let _ = reply.send(Ok(()));
                    (ShardChannels { inbox, events }, former)
                }
            };
            handle.set_remote(true);
            let remote = RemoteShard {
                shard,
                channels,
                network: opener.config.replication.network.clone(),
                polls: opener.polls.clone(),
                clock: opener.environment.clock.clone(),
                leader: handle.leader.clone(),
            };
            let Some((channels, request)) = remote.run(std::mem::take(&mut unfinished)).await else { return };
            role = open(&opener, &handle, channels, former, request, &mut unfinished).await;
        }
    }
}

/// Opens a replica. If that fails, the shard stays remote.
async fn open<C: Consensus>(
    opener: &ReplicaOpener<C>,
    handle: &ShardHandle,
    channels: ShardChannels,
    former: FormerReplica,
    OpenRequest { replica, commit, reply, unfinished: waiting }: OpenRequest,
    unfinished: &mut Vec<ShardMessage>,
) -> HostRole<C> {
    let begun = match opener.begin_log(*replica, former).await {
        // A short write: the other shards of this thread wait for it.
        Ok(checked) => (commit.0)().map(|()| checked).map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    let checked = match begun {
        Ok(checked) => checked,
        Err(reason) => {
            opener.config.metrics.unregister_shard(handle.shard);
            *unfinished = waiting;
            // The receiver may have been dropped.
            let _ = reply.send(Err(ShardError::Unavailable(reason)));
            return HostRole::Remote(channels, former);
        }
    };
    let events = channels.events.0.clone();
    // The replica handles the waiting requests once it knows the leader.
    for message in waiting {
        // The receiver is part of the channels.
        let _ = events.send(ShardEvent::RequestReturned(message));
    }
    match opener.create(checked, channels, handle.new_runs.clone(), handle.leader.clone()) {
        Ok(replica) => {
            let _ = reply.send(Ok(()));
            HostRole::Replica(Box::new(replica))
        }
        Err(error) => {
            // The channels are lost with the replica, so the shard cannot continue.
            let message = format!("shard {}: {error}", shard_name(handle.shard));
            warn(format_args!("{message}"));
            (opener.config.failure)(ServerFailure::new(error.failure_kind(), message));
            std::future::pending().await
        }
    }
}
