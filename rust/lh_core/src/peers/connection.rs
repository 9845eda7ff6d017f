//! Maintains the connection to one other server.
//!
//! A connection has a stream for Raft messages and a stream for requests. Both are opened again whenever they break,
//! as long as the connection is in use.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use lh_machine::internal::hello::StreamKind;
use tokio::{
    net::TcpStream,
    sync::{
        mpsc::{UnboundedSender, unbounded_channel},
        oneshot, watch,
    },
    task::AbortHandle,
    time::timeout,
};

use super::{
    PeerStream, Peers,
    frames::Frame,
    handshake::{self, StreamRefusal},
    limits, raft_messages,
    requests::{self, PeerRequest, PendingRequests},
};
use crate::{
    logging::warn,
    ports::{ShardError, ShardMessage},
};

/// State of the request stream to a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConnectionState {
    /// It is not in use, or the first attempt to open it is in progress.
    #[default]
    Closed,
    Alive,
    /// It has broken, or cannot be opened.
    Broken,
}

/// Connection to a server. Dropping it closes the streams.
pub struct PeerConnection {
    messages: UnboundedSender<Frame>,
    /// Bytes of the Raft messages that wait.
    queued_bytes: Arc<AtomicUsize>,
    requests: UnboundedSender<PeerRequest>,
    pending_requests: Arc<PendingRequests>,
    state: watch::Receiver<ConnectionState>,
    /// Whether the streams should be open.
    is_wanted: watch::Sender<bool>,
    /// Calls of [`PeerConnection::close_if_unused`] since its latest use.
    unused_rounds: u32,
    raft_sender: AbortHandle,
}

impl PeerConnection {
    /// Starts to connect, and retries until it succeeds. Must be called within the runtime.
    pub fn open(peers: Arc<Peers>, server: u64) -> Self {
        let (messages, outgoing) = unbounded_channel();
        let (requests, request_receiver) = unbounded_channel();
        let queued_bytes = Arc::<AtomicUsize>::default();
        let ((state_sender, state), is_wanted) = (watch::channel(ConnectionState::Closed), watch::Sender::new(true));
        let pending_requests = Arc::<PendingRequests>::default();
        let connector = |stream_kind| PeerConnector {
            peers: peers.clone(),
            server,
            stream_kind,
            is_wanted: is_wanted.subscribe(),
            last_refusal: String::new(),
            duplicate_refusals: 0,
        };
        let raft_task =
            tokio::spawn(raft_messages::send_messages(connector(StreamKind::Raft), outgoing, queued_bytes.clone()));
        let request_loop = requests::send_requests(
            connector(StreamKind::Requests),
            requests.downgrade(),
            request_receiver,
            pending_requests.clone(),
            state_sender,
        );
        tokio::spawn(request_loop);
        Self {
            messages,
            queued_bytes,
            requests,
            pending_requests,
            state,
            is_wanted,
            unused_rounds: 0,
            raft_sender: raft_task.abort_handle(),
        }
    }

    /// Records a use, and opens the streams if they are closed.
    pub fn keep_open(&mut self) {
        if std::mem::take(&mut self.unused_rounds) >= limits::UNUSED_ROUNDS_MAX {
            self.is_wanted.send_replace(true);
        }
    }

    /// Counts a round without a use. Returns true if that has closed the streams.
    pub fn close_if_unused(&mut self) -> bool {
        if !self.pending_requests.is_empty() {
            self.keep_open();
        }
        self.unused_rounds = self.unused_rounds.saturating_add(1);
        self.unused_rounds == limits::UNUSED_ROUNDS_MAX && self.is_wanted.send_replace(false)
    }

    /// Sends a Raft message. It is dropped if more than [`limits::SEND_QUEUE_BYTES_MAX`] would wait for a slow server.
    pub fn send(&mut self, shard: u32, message: Vec<u8>) {
        self.keep_open();
        let bytes = message.len();
        if self.queued_bytes.load(Relaxed) + bytes > limits::SEND_QUEUE_BYTES_MAX {
            return;
        }
        self.queued_bytes.fetch_add(bytes, Relaxed);
        // The receiver ends with this value, or with the runtime.
        let _ = self.messages.send(Frame { shard, number: 0, body: message });
    }

    /// Sends a request; returns it if it cannot be sent any more.
    pub fn send_request(&mut self, shard: u32, message: ShardMessage) -> Option<ShardMessage> {
        self.keep_open();
        self.requests.send(PeerRequest::ToLeader(shard, message)).err().and_then(|unsent| unsent.0.into_message())
    }

    /// Sends an encoded call of the server itself. If it cannot be sent any more, `reply` is dropped.
    pub fn send_call(&mut self, call: Vec<u8>, reply: oneshot::Sender<Result<Vec<u8>, ShardError>>) {
        self.keep_open();
        let _ = self.requests.send(PeerRequest::ToServer(call, reply));
    }

    /// Returns the requests of this shard to which the server has not responded.
    pub fn abandon_requests(&self, shard: u32) -> Vec<ShardMessage> {
        self.pending_requests.abandon(shard)
    }

    /// Returns the state of the request stream.
    pub fn state(&self) -> ConnectionState {
        *self.state.borrow()
    }
}

impl Drop for PeerConnection {
    fn drop(&mut self) {
        // The request stream is not aborted: it closes after every pending request has been answered or failed.
        self.raft_sender.abort();
    }
}

/// Opens one of the streams to a server, as often as needed.
pub struct PeerConnector {
    pub peers: Arc<Peers>,
    /// Number of the server to connect to.
    pub server: u64,
    stream_kind: StreamKind,
    is_wanted: watch::Receiver<bool>,
    /// Reason of the last refusal. Each reason is logged once, not on every reconnect.
    last_refusal: String,
    /// Refusals because another process uses this server's number, since the stream was last accepted.
    duplicate_refusals: u32,
}

impl PeerConnector {
    /// Returns whether the stream should be open.
    pub fn is_wanted(&self) -> bool {
        *self.is_wanted.borrow()
    }

    /// Waits until the stream should be open; returns false if the connection was dropped while it was closed.
    pub async fn wait_wanted(&mut self) -> bool {
        self.is_wanted.wait_for(|is_wanted| *is_wanted).await.is_ok()
    }

    /// Waits until the stream should be closed because it is unused.
    pub async fn wait_unused(&mut self) {
        if self.is_wanted.wait_for(|is_wanted| !is_wanted).await.is_err() {
            // The stream of a dropped connection ends with its queue.
            std::future::pending().await
        }
    }

    /// Connects and completes the handshake. Most errors are temporary: the caller retries.
    pub async fn connect_until_accepted(&mut self) -> io::Result<Box<dyn PeerStream>> {
        let result = timeout(limits::CONNECT_TIMEOUT, self.dial()).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let refusal = match &result {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => error.to_string(),
            _ => String::new(),
        };
        let cause = result.as_ref().err().and_then(io::Error::get_ref);
        match cause.and_then(|cause| cause.downcast_ref::<StreamRefusal>()) {
            Some(refusal) if refusal.is_removed => self.peers.on_removed(),
            Some(refusal) if refusal.is_duplicate => self.duplicate_refusals += 1,
            None if result.is_ok() => self.duplicate_refusals = 0,
            _ => {}
        }
        if self.duplicate_refusals >= limits::DUPLICATE_REFUSALS_MAX {
            self.peers.on_duplicate();
        }
        if !refusal.is_empty() && refusal != self.last_refusal {
            warn(format_args!("server {} refused this server: {refusal}", self.server));
        }
        if result.is_ok() || !refusal.is_empty() {
            self.last_refusal = refusal;
        }
        result
    }

    async fn dial(&self) -> io::Result<Box<dyn PeerStream>> {
        let (address, local_address) = {
            let state = self.peers.lock();
            (state.directory.address(self.server), state.address.clone())
        };
        let address = address.ok_or(io::ErrorKind::AddrNotAvailable)?;
        let stream = TcpStream::connect(&address).await?;
        self.peers.security.check(stream.peer_addr()?)?;
        stream.set_nodelay(true)?;
        let mut stream = self.peers.security.connect(&address, stream).await?;
        handshake::initiate(&mut stream, self.peers.identity, local_address, self.server, self.stream_kind).await?;
        Ok(stream)
    }
}
