//! Defines the events that a shard receives from its background jobs and from other servers.

use std::sync::{Mutex, PoisonError};

use tokio::sync::mpsc::UnboundedSender;

use super::store_jobs::fetch::FetchReply;
use crate::ports::{PeerInbox, ServerFailure, ShardMessage};

/// An event that is produced outside the shard's loop.
#[derive(Debug)]
pub enum ShardEvent {
    /// Everything up to the consensus' `Ready` with this number is synced.
    Persisted(u64),
    /// A Raft message of another replica.
    RaftMessage(Vec<u8>),
    /// The connection to this peer has been lost.
    PeerDisconnected(u64),
    /// A request that another server forwards to the leader.
    ForwardedRequest(ShardMessage),
    /// A request that this server had forwarded, and that was not executed.
    RequestReturned(ShardMessage),
    /// Fetched values, by ticket.
    Fetched(Vec<(u64, FetchReply)>),
    /// The flush set is in the store.
    Flushed,
    /// The disk is full, so the flush set was not written. The flush job retries until there is space.
    DiskFull,
    /// The store failed; the shard cannot continue.
    Failed(ServerFailure),
}

/// Delivers messages of other servers to a shard, whether or not it has a replica on this server.
pub struct ShardInbox(Mutex<UnboundedSender<ShardEvent>>);

impl ShardInbox {
    /// Creates an inbox that delivers to this channel.
    pub fn new(events: UnboundedSender<ShardEvent>) -> Self {
        Self(Mutex::new(events))
    }

    /// Delivers to another channel from now on.
    pub fn redirect(&self, events: UnboundedSender<ShardEvent>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = events;
    }

    fn send(&self, event: ShardEvent) {
        // A stopped shard has no receiver. Dropping the event drops its reply sender, which the caller notices.
        let _ = self.0.lock().unwrap_or_else(PoisonError::into_inner).send(event);
    }
}

impl PeerInbox for ShardInbox {
    fn deliver_raft_message(&self, message: Vec<u8>) {
        self.send(ShardEvent::RaftMessage(message));
    }

    fn deliver_request(&self, message: ShardMessage) {
        self.send(ShardEvent::ForwardedRequest(message));
    }

    fn on_disconnected(&self, peer: u64) {
        self.send(ShardEvent::PeerDisconnected(peer));
    }

    fn return_request(&self, message: ShardMessage) {
        self.send(ShardEvent::RequestReturned(message));
    }
}
