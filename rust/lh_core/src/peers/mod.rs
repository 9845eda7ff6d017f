//! Connects the servers of a cluster: carries messages of their Raft groups, and requests of followers to leaders.
//!
//! ```text
//!   shards ──PeerNetwork──► connection.rs: two streams to another server ──► its listener.rs ──PeerInbox──► its shards
//!                             raft_messages.rs    messages of Raft groups, of all shards
//!                             requests.rs         requests and their responses: a large one delays no heartbeat
//!   server_status.rs  cluster_clock.rs            status of the servers: time, free space on their disks
//!   on_demand.rs                                  which connections stay open
//!   shard_leaders.rs                              leaders of shards that this server does not store
//!   handshake.rs  frames.rs  stream_io.rs         start of a stream, its content, and whether it is alive
//!   codec.rs  messages as bytes                   directory.rs  members of the cluster and their addresses
//!   security.rs  certificates, or loopback        limits.rs     every limit, with its reason
//! ```
//!
//! No call waits for a server that is slow or gone. Raft messages may get lost, because Raft repeats those that matter.
//! A request that no server has received returns to its shard. If a response is lost, the caller is informed that the
//! outcome is unknown.

pub mod cluster_clock;
pub mod codec;
mod connection;
pub mod directory;
mod frames;
pub mod handshake;
pub mod limits;
mod listener;
mod on_demand;
mod raft_messages;
mod requests;
pub mod security;
pub mod server_status;
mod shard_leaders;
mod stream_io;

use std::{
    collections::BTreeMap,
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, lookup_host},
    sync::oneshot,
    task::AbortHandle,
};

use self::{
    connection::{ConnectionState, PeerConnection},
    directory::{PeerDirectory, PeerRecord},
    handshake::{AcceptedPeer, ServerIdentity, StreamRefusal},
    security::PeerSecurity,
    server_status::ServerStatuses,
};
use crate::ports::{PeerInbox, PeerNetwork, ServerCallHandler, ShardError, ShardMessage};

/// A connection to another server.
pub trait PeerStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> PeerStream for S {}

/// Connections to and from the other servers. A single server has none.
pub struct Peers {
    identity: ServerIdentity,
    security: PeerSecurity,
    /// Status of this server and of the others.
    pub statuses: Arc<ServerStatuses>,
    /// Inboxes of the shards of this server, by shard number.
    inboxes: RwLock<BTreeMap<u32, Arc<dyn PeerInbox>>>,
    call_handler: OnceLock<Arc<dyn ServerCallHandler>>,
    /// Whether the cluster has removed this server.
    is_removed: AtomicBool,
    /// Whether another process is connected to the cluster under the number of this server.
    is_duplicate: AtomicBool,
    state: Mutex<PeersState>,
}

#[derive(Default)]
struct PeersState {
    directory: PeerDirectory,
    /// HOST:PORT where other servers reach this one.
    address: String,
    listener: Option<AbortHandle>,
    connections: BTreeMap<u64, PeerConnection>,
    /// Streams that other servers have opened, by server and kind of stream, with the address that each has named.
    /// Dropping an entry ends its stream.
    accepted_streams: BTreeMap<(u64, i32), (String, oneshot::Sender<Infallible>)>,
}

impl Peers {
    /// Creates the connections of a server that knows no other one yet.
    pub fn new(identity: ServerIdentity, security: PeerSecurity, statuses: Arc<ServerStatuses>) -> Self {
        Self {
            identity,
            security,
            statuses,
            inboxes: RwLock::default(),
            call_handler: OnceLock::new(),
            is_removed: AtomicBool::new(false),
            is_duplicate: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, PeersState> {
        // No code that can panic runs under the lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a request to its shard because the leader has not executed it.
    fn return_request(&self, shard: u32, message: ShardMessage) {
        match self.inbox(shard) {
            Some(inbox) => inbox.return_request(message),
            None => message.reject(ShardError::Unavailable("the server is starting; nothing was done".to_owned())),
        }
    }

    /// Makes a shard reachable for other servers.
    pub fn add_inbox(&self, shard: u32, inbox: Arc<dyn PeerInbox>) {
        self.inboxes.write().unwrap_or_else(PoisonError::into_inner).insert(shard, inbox);
    }

    /// Handles calls of other servers with this handler. Only the first call has an effect.
    pub fn set_call_handler(&self, handler: Arc<dyn ServerCallHandler>) {
        let first = self.call_handler.set(handler).is_ok();
        debug_assert!(first, "a server has one handler");
    }

    /// Calls another server. The receiver gets its response; it is closed if the server is unknown.
    pub fn call(&self, server: u64, rpc: &str, request: &[u8]) -> oneshot::Receiver<Result<Vec<u8>, ShardError>> {
        let (reply, receiver) = oneshot::channel();
        if let Some(connection) = self.lock().connections.get_mut(&server) {
            connection.send_call(codec::encode_server_call(rpc, request), reply);
        }
        receiver
    }

    fn inbox(&self, shard: u32) -> Option<Arc<dyn PeerInbox>> {
        self.inboxes.read().unwrap_or_else(PoisonError::into_inner).get(&shard).cloned()
    }

    /// Starts to listen for other servers on HOST:PORT. Returns the address that they get: `advertised`, or that of the
    /// listener. Must be called within the runtime.
    ///
    /// # Errors
    /// The address cannot be used, or other machines can reach it and nothing protects the streams.
    pub async fn listen(self: &Arc<Self>, address: &str, advertised: Option<String>) -> io::Result<String> {
        let with_address = |error: io::Error| {
            io::Error::new(error.kind(), format!("cannot listen for other servers on {address}: {error}"))
        };
        let addresses: Vec<SocketAddr> = lookup_host(address).await.map_err(with_address)?.collect();
        addresses.iter().try_for_each(|address| self.security.check(*address))?;
        let listener = TcpListener::bind(&*addresses).await.map_err(with_address)?;
        let address = advertised.unwrap_or(listener.local_addr()?.to_string());
        let (accept, maintain) =
            (listener::listen(self.clone(), listener), on_demand::maintain_connections(self.clone()));
        let listen_task = tokio::spawn(async { tokio::join!(accept, maintain) }).abort_handle();
        let mut state = self.lock();
        state.address.clone_from(&address);
        if let Some(previous) = state.listener.replace(listen_task) {
            previous.abort();
        }
        // Other servers get the new address in the handshake, so all connections are opened again.
        let servers: Vec<u64> = std::mem::take(&mut state.connections).into_keys().collect();
        servers.into_iter().for_each(|server| self.connect(&mut state, server));
        Ok(address)
    }

    /// Returns HOST:PORT where other servers reach this one; `None` if it does not listen.
    pub fn address(&self) -> Option<String> {
        Some(self.lock().address.clone()).filter(|address| !address.is_empty())
    }

    /// Updates addresses and connections from the metadata about other servers. Must be called within the runtime.
    pub fn update_directory(self: &Arc<Self>, servers: impl IntoIterator<Item = (u64, PeerRecord)>) {
        let mut state = self.lock();
        for (server, record) in servers {
            if server == self.identity.server {
                continue;
            }
            let is_removed = record.is_removed;
            state.directory.update(server, record);
            if is_removed {
                state.connections.remove(&server);
                self.statuses.forget(server);
                state.accepted_streams.retain(|(peer, _), _| *peer != server);
            } else {
                self.connect(&mut state, server);
            }
        }
    }

    /// Returns why a server of this cluster must not connect: it was removed, or its number is in use at another
    /// address. A server that has moved is accepted once its former streams have ended.
    fn refusal_of(&self, peer: &AcceptedPeer) -> Option<StreamRefusal> {
        let state = self.lock();
        if state.directory.is_removed(peer.server) {
            return Some(StreamRefusal::for_removed(peer.server));
        }
        let streams = state.accepted_streams.range((peer.server, i32::MIN)..=(peer.server, i32::MAX));
        let mut open = streams.filter(|(_, (_, end))| !end.is_closed()).map(|(_, (address, _))| address);
        let other = open.find(|address| !address.is_empty() && **address != peer.address)?;
        Some(StreamRefusal::for_duplicate(peer.server, other))
    }

    /// Records that another server has opened a stream, and its address. An older stream of the same kind is broken,
    /// even if this was not noticed yet. The returned channel closes when the new stream must end.
    fn on_peer_accepted(self: &Arc<Self>, peer: AcceptedPeer) -> oneshot::Receiver<Infallible> {
        let (sender, replaced) = oneshot::channel();
        let mut state = self.lock();
        state.accepted_streams.insert((peer.server, peer.stream_kind as i32), (peer.address.clone(), sender));
        state.directory.set_address(peer.server, peer.address);
        self.connect(&mut state, peer.server);
        replaced
    }

    /// Notifies the shards that the latest Raft stream of another server has ended.
    fn on_disconnected(&self, server: u64) {
        let inboxes = self.inboxes.read().unwrap_or_else(PoisonError::into_inner);
        inboxes.values().for_each(|inbox| inbox.on_disconnected(server));
    }

    fn connect(self: &Arc<Self>, state: &mut PeersState, server: u64) {
        state.connections.entry(server).or_insert_with(|| PeerConnection::open(self.clone(), server));
    }

    /// Sets the address at which another server was found, because the known one may be out of date. Must be called
    /// within the runtime.
    pub fn set_address(self: &Arc<Self>, server: u64, address: String) {
        let mut state = self.lock();
        if server != self.identity.server && !state.directory.is_removed(server) {
            state.directory.set_address(server, address);
            self.connect(&mut state, server);
        }
    }

    /// Records that another server has refused this one because the cluster has removed it.
    fn on_removed(&self) {
        self.is_removed.store(true, Relaxed);
    }

    /// Returns whether the cluster has removed this server. It never becomes a member again.
    pub fn is_removed(&self) -> bool {
        self.is_removed.load(Relaxed)
    }

    /// Records that another server keeps refusing this one as a duplicate.
    fn on_duplicate(&self) {
        self.is_duplicate.store(true, Relaxed);
    }

    /// Returns whether another process is connected to the cluster under the number of this server.
    pub fn is_duplicate(&self) -> bool {
        self.is_duplicate.load(Relaxed)
    }

    /// Returns the other servers by number, and whether each of them responds now.
    pub fn responses(&self) -> Vec<(u64, bool)> {
        self.lock()
            .connections
            .iter()
            .map(|(server, connection)| (*server, self.responds(*server, connection)))
            .collect()
    }

    /// Returns whether this server responds now.
    pub fn is_alive(&self, server: u64) -> bool {
        self.lock().connections.get(&server).is_some_and(|connection| self.responds(server, connection))
    }

    fn responds(&self, server: u64, connection: &PeerConnection) -> bool {
        match connection.state() {
            ConnectionState::Alive => true,
            ConnectionState::Broken => false,
            ConnectionState::Closed => self.statuses.responds_in_summary(server),
        }
    }

    /// Closes the listener and all streams for good.
    pub fn close(&self) {
        let mut state = self.lock();
        state.listener.take().into_iter().for_each(|task| task.abort());
        state.connections.clear();
        state.accepted_streams.clear();
    }
}

impl PeerNetwork for Peers {
    fn send(&self, shard: u32, to: u64, message: Vec<u8>) {
        // A server that is not in the directory gets no messages.
        if let Some(connection) = self.lock().connections.get_mut(&to) {
            connection.send(shard, message);
        }
    }

    fn forward_request(&self, shard: u32, to: u64, message: ShardMessage) {
        let unsent = match self.lock().connections.get_mut(&to) {
            Some(connection) => connection.send_request(shard, message),
            None => Some(message),
        };
        unsent.into_iter().for_each(|message| self.return_request(shard, message));
    }

    fn is_responsive(&self, peer: u64) -> bool {
        self.statuses.is_responsive(peer)
    }

    fn is_unreachable(&self, peer: u64) -> bool {
        self.lock().connections.get(&peer).is_some_and(|connection| connection.state() == ConnectionState::Broken)
    }

    fn leader_of(&self, shard: u32) -> Option<u64> {
        self.statuses.leaders.get(shard)
    }

    fn responsive_servers(&self) -> Vec<u64> {
        self.responses().into_iter().filter(|(_, responds)| *responds).map(|(server, _)| server).collect()
    }

    fn abandon_requests(&self, shard: u32, peer: u64) {
        let abandoned =
            self.lock().connections.get(&peer).map(|connection| connection.abandon_requests(shard)).unwrap_or_default();
        abandoned.into_iter().filter_map(codec::fail_request).for_each(|message| self.return_request(shard, message));
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
