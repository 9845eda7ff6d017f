//! Represents a shard that other servers store: forwards its requests to the leader.

use std::{pin::pin, sync::Arc};

use tokio::{
    sync::{
        mpsc::{UnboundedReceiver, UnboundedSender},
        oneshot,
    },
    time::sleep_until,
};

use super::{event::ShardEvent, former_leaders::FormerLeaders, limits};
use crate::{
    ports::{
        ClaimSource, Clock, CommitReplica, GroupRequest, GroupStatus, PeerNetwork, ShardActivity, ShardError,
        ShardMessage, SharedLeader, StoredReplica,
    },
    shard::replication::{leaderless_requests::LeaderlessRequests, ticks::next_tick},
};

/// The channels of a shard, which stay the same whether or not the server stores it.
pub struct ShardChannels {
    /// Messages of this server.
    pub inbox: UnboundedReceiver<ShardMessage>,
    /// Messages of other servers, and their sender.
    pub events: (UnboundedSender<ShardEvent>, UnboundedReceiver<ShardEvent>),
}

/// A shard without a replica on this server.
pub struct RemoteShard {
    pub shard: u32,
    pub channels: ShardChannels,
    pub network: Arc<dyn PeerNetwork>,
    pub polls: Arc<dyn ClaimSource>,
    pub clock: Arc<dyn Clock>,
    /// Publishes the leader to the other components of the server.
    pub leader: SharedLeader,
}

/// A request to open a replica on this server.
pub struct OpenRequest {
    pub replica: Box<StoredReplica>,
    pub commit: CommitReplica,
    pub reply: oneshot::Sender<Result<(), ShardError>>,
    /// Requests that wait for a leader.
    pub unfinished: Vec<ShardMessage>,
}

/// State of [`RemoteShard::run`].
struct RequestForwarder {
    shard: u32,
    network: Arc<dyn PeerNetwork>,
    leader: SharedLeader,
    leaderless_requests: LeaderlessRequests,
    former_leaders: FormerLeaders,
    ticks_since_request: u64,
}

impl RemoteShard {
    /// Forwards `unfinished` and all further requests until the server stops, or until it gets a replica.
    pub async fn run(mut self, unfinished: Vec<ShardMessage>) -> Option<(ShardChannels, OpenRequest)> {
        let mut forwarder = RequestForwarder {
            shard: self.shard,
            network: self.network.clone(),
            leader: self.leader.clone(),
            leaderless_requests: LeaderlessRequests::default(),
            former_leaders: FormerLeaders::default(),
            ticks_since_request: 0,
        };
        forwarder.update_leader();
        unfinished.into_iter().for_each(|message| forwarder.handle(message));
        let mut tick = pin!(sleep_until(next_tick(self.clock.as_ref(), limits::TICK_MS)));
        loop {
            let (was_idle, mut has_ticked) = (forwarder.is_idle(), false);
            tokio::select! {
                biased;
                Some(event) = self.channels.events.1.recv() => match event {
                    ShardEvent::ForwardedRequest(ShardMessage::RemoteBacklog(backlog)) => {
                        self.polls.on_remote_backlog(self.shard, backlog);
                    }
                    ShardEvent::ForwardedRequest(message) => message.reject(ShardError::NotLeader),
                    ShardEvent::RequestReturned(message) => forwarder.on_returned(message),
                    // A message for a former replica, or the result of one of its jobs.
                    _ => {}
                },
                message = self.channels.inbox.recv() => match message? {
                    ShardMessage::Stop { reply } => {
                        forwarder.reject_all();
                        // The receiver may have been dropped.
                        let _ = reply.send(());
                        return None;
                    }
                    ShardMessage::Group(GroupRequest::OpenReplica { replica, commit, reply }) => {
                        let unfinished = forwarder.leaderless_requests.drain();
                        return Some((self.channels, OpenRequest { replica, commit, reply, unfinished }));
                    }
                    message => forwarder.handle(message),
                },
                () = &mut tick => {
                    forwarder.on_tick();
                    has_ticked = true;
                }
            }
            if has_ticked || was_idle != forwarder.is_idle() {
                let interval_ms = if forwarder.is_idle() { limits::IDLE_TICK_MS } else { limits::TICK_MS };
                tick.as_mut().reset(next_tick(self.clock.as_ref(), interval_ms));
            }
        }
    }
}

impl RequestForwarder {
    fn is_idle(&self) -> bool {
        self.ticks_since_request >= limits::TICKS_BEFORE_IDLE
    }

    fn handle(&mut self, message: ShardMessage) {
        if self.is_idle() {
            self.update_leader();
        }
        // The receivers may have been dropped.
        match message {
            ShardMessage::Propose { .. }
            | ShardMessage::Read { .. }
            | ShardMessage::Watch { .. }
            | ShardMessage::ForwardPoll { .. } => {
                self.forward(message);
            }
            // Only the leader requests polls of other servers.
            ShardMessage::PollWaiting { .. } | ShardMessage::RemoteBacklog(_) => {}
            // A search reads the store of another server, which is flushed there.
            ShardMessage::Flush { reply } => drop(reply.send(Ok(()))),
            ShardMessage::TaskLoads { reply } => drop(reply.send(Ok(Vec::new()))),
            ShardMessage::Activity { reply } => drop(reply.send(Ok(ShardActivity::default()))),
            ShardMessage::Group(GroupRequest::Status { reply }) => {
                let leader = self.leader.get().unwrap_or_default();
                drop(reply.send(Ok(GroupStatus { leader, ..GroupStatus::default() })));
            }
            ShardMessage::Group(GroupRequest::CloseReplica { reply }) => drop(reply.send(Ok(()))),
            other => other.reject(ShardError::Unavailable("this server does not store the shard".to_owned())),
        }
    }

    /// Forwards a request to the leader, or queues it if none is known. A request of a disconnected caller is dropped:
    /// the caller may have repeated it at another server, and it would take effect a second time.
    fn forward(&mut self, message: ShardMessage) {
        self.ticks_since_request = 0;
        match self.leader.get() {
            _ if message.is_abandoned() => {}
            Some(leader) => self.network.forward_request(self.shard, leader, message),
            None if message.is_ephemeral() => {}
            None => self.leaderless_requests.push(message),
        }
    }

    /// Forwards a request again if another server leads by now.
    fn on_returned(&mut self, message: ShardMessage) {
        self.ticks_since_request = 0;
        if self.update_leader() {
            self.forward(message);
        } else if !message.is_ephemeral() {
            self.leaderless_requests.push(message);
        }
    }

    fn on_tick(&mut self) {
        self.ticks_since_request += 1;
        self.leaderless_requests.fail_expired();
        self.update_leader();
        let leader = self.leader.get().unwrap_or_default();
        self.former_leaders.abandon_silent(self.shard, leader, self.network.as_ref());
        let is_unreachable = self.network.is_unreachable(leader);
        self.leader.set_out_of_reach(is_unreachable);
        // Without a connection to the leader, forwarded requests would come back and be queued again, and never expire.
        if leader != 0 && !is_unreachable {
            self.leaderless_requests.drain().into_iter().for_each(|message| self.forward(message));
        }
    }

    /// Returns whether another server leads than before.
    fn update_leader(&mut self) -> bool {
        let former_leader = self.leader.get();
        let leader = self.network.leader_of(self.shard);
        let has_changed = self.leader.set(leader.unwrap_or_default());
        if has_changed {
            self.former_leaders.on_leader_changed(former_leader);
        }
        has_changed && leader.is_some()
    }

    fn reject_all(&mut self) {
        for message in self.leaderless_requests.drain() {
            message.reject(ShardError::Unavailable("the server is stopping".to_owned()));
        }
    }
}
