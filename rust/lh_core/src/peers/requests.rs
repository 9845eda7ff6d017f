//! Sends requests of local followers to the leaders on one server, and receives the responses.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tokio::{
    io::{BufReader, split},
    sync::{
        mpsc::{UnboundedReceiver, WeakUnboundedSender},
        oneshot, watch,
    },
    time::sleep,
};

use super::{
    Peers, codec,
    connection::{ConnectionState, PeerConnector},
    frames::Frame,
    limits,
    server_status::ServerStatuses,
    stream_io,
};
use crate::ports::{ShardError, ShardMessage};

/// A request to another server.
pub enum PeerRequest {
    /// A request to the leader of this shard.
    ToLeader(u32, ShardMessage),
    /// An encoded call of the server itself, with the sender of its response.
    ToServer(Vec<u8>, oneshot::Sender<Result<Vec<u8>, ShardError>>),
    /// A request for the status of the server.
    ServerStatus,
}

impl PeerRequest {
    /// Returns the message of the shard.
    pub fn into_message(self) -> Option<ShardMessage> {
        match self {
            Self::ToLeader(_, message) => Some(message),
            Self::ToServer(..) | Self::ServerStatus => None,
        }
    }
}

/// Requests to one server that have no response yet.
#[derive(Default)]
pub struct PendingRequests(Mutex<PendingState>);

#[derive(Default)]
struct PendingState {
    last_number: u64,
    /// Requests by number, with the shard that has sent them.
    by_number: BTreeMap<u64, (u32, ShardMessage)>,
    /// Calls of the server itself, by number.
    calls: BTreeMap<u64, oneshot::Sender<Result<Vec<u8>, ShardError>>>,
    /// Number of the latest status request, and the monotonic time when it was sent.
    status_request: (u64, u64),
}

impl PendingRequests {
    fn lock(&self) -> MutexGuard<'_, PendingState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Assigns a number to a request; returns `None` if its caller does not wait any more.
    fn register(&self, request: PeerRequest, statuses: &ServerStatuses) -> Option<Frame> {
        let (shard, message) = match request {
            PeerRequest::ToLeader(shard, message) => (shard, message),
            PeerRequest::ToServer(body, reply) => {
                let mut state = self.lock();
                state.last_number += 1;
                let number = state.last_number;
                state.calls.insert(number, reply);
                return Some(Frame { shard: 0, number, body });
            }
            PeerRequest::ServerStatus => {
                let mut state = self.lock();
                state.last_number += 1;
                state.status_request = (state.last_number, statuses.now_ns());
                return Some(Frame { shard: 0, number: state.last_number, body: ServerStatuses::encode_request() });
            }
        };
        if message.is_abandoned() {
            return None;
        }
        let Some(body) = codec::encode_request(&message) else {
            message.reject(ShardError::Unavailable("only commands and reads are forwarded".to_owned()));
            return None;
        };
        let mut state = self.lock();
        state.last_number += 1;
        let number = state.last_number;
        state.by_number.insert(number, (shard, message));
        Some(Frame { shard, number, body })
    }

    /// Returns whether no request or call waits for its response.
    pub fn is_empty(&self) -> bool {
        let state = self.lock();
        state.by_number.is_empty() && state.calls.is_empty()
    }

    /// Removes the requests of one shard and returns them. Later responses to them are ignored.
    pub fn abandon(&self, shard: u32) -> Vec<ShardMessage> {
        let requests = &mut self.lock().by_number;
        requests.extract_if(.., |_, (sender, _)| *sender == shard).map(|(_, (_, message))| message).collect()
    }
}

/// Keeps a request stream to one server open while it is in use, until the queue is closed. When the stream breaks,
/// pending commands fail and pending reads return to their shard.
pub async fn send_requests(
    mut connector: PeerConnector,
    status_sender: WeakUnboundedSender<PeerRequest>,
    mut requests: UnboundedReceiver<PeerRequest>,
    pending_requests: Arc<PendingRequests>,
    state: watch::Sender<ConnectionState>,
) {
    let (peers, server) = (connector.peers.clone(), connector.server);
    loop {
        if !connector.is_wanted() {
            state.send_replace(ConnectionState::Closed);
        }
        if !connector.wait_wanted().await {
            return;
        }
        if let Ok(stream) = connector.connect_until_accepted().await {
            state.send_replace(ConnectionState::Alive);
            let (reading, writing) = split(stream);
            let exchange = async {
                tokio::select! {
                    _broken = stream_io::write_frames(writing, &mut requests, |request| {
                        pending_requests.register(request, &peers.statuses)
                    }) => {}
                    _broken = stream_io::read_frames(BufReader::new(reading), |response| {
                        complete_request(&peers, server, &pending_requests, &response)
                    }) => {}
                    () = request_status_periodically(&status_sender) => {}
                }
            };
            tokio::select! {
                biased;
                // No request is pending, and a new one stays in the queue for the next stream.
                () = connector.wait_unused() => continue,
                () = exchange => {}
            }
            state.send_replace(ConnectionState::Broken);
            // Dropping the senders informs their callers.
            pending_requests.lock().calls.clear();
            let lost = std::mem::take(&mut pending_requests.lock().by_number);
            for (shard, message) in lost.into_values() {
                codec::fail_request(message).into_iter().for_each(|message| peers.return_request(shard, message));
            }
        }
        state.send_replace(ConnectionState::Broken);
        while let Ok(request) = requests.try_recv() {
            if let PeerRequest::ToLeader(shard, message) = request {
                peers.return_request(shard, message);
            }
        }
        if requests.is_closed() {
            return;
        }
        sleep(limits::RECONNECT_DELAY).await;
    }
}

/// Requests the status of the server periodically, as long as the connection exists.
async fn request_status_periodically(requests: &WeakUnboundedSender<PeerRequest>) {
    while requests.upgrade().is_some_and(|requests| requests.send(PeerRequest::ServerStatus).is_ok()) {
        sleep(limits::STATUS_INTERVAL).await;
    }
    // Never returns, because the stream must stay open until its last request has a response.
    pending().await
}

fn complete_request(peers: &Peers, server: u64, pending_requests: &PendingRequests, response: &Frame) {
    let (number, requested_ns) = pending_requests.lock().status_request;
    if number == response.number {
        return peers.statuses.record_response(server, requested_ns, &response.body);
    }
    if let Some(reply) = pending_requests.lock().calls.remove(&response.number) {
        // The caller may have stopped waiting.
        return drop(reply.send(codec::decode_server_reply(&response.body)));
    }
    // A response without a request is ignored.
    let Some((shard, message)) = pending_requests.lock().by_number.remove(&response.number) else { return };
    if let Some(message) = codec::deliver_response(message, &response.body) {
        codec::leader_hint(&response.body).into_iter().for_each(|leader| peers.statuses.leaders.record(leader));
        peers.return_request(shard, message);
    }
}
