//! Tests servers that connect over loopback, while other clients connect to the same ports.

use std::time::Duration;

use lh_machine::{
    Command, MachineConfig, Read, Reply,
    internal::{command::Kind, hello::StreamKind},
    pb,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::{
        mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
        oneshot,
    },
    time::timeout,
};

use super::{frames::Frame, *};
use crate::{
    environment::SystemClock,
    ports::{DiskSpace, ServerMetrics, ShardMetrics, SharedDiskSpace},
};

const CLUSTER: [u8; 16] = *b"cluster of tests";
const SHARD: u32 = 3;
/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// An item that a shard has received.
enum InboxItem {
    Message(Vec<u8>),
    Request(ShardMessage),
    Returned(ShardMessage),
}

struct Shard(UnboundedSender<InboxItem>);

impl PeerInbox for Shard {
    fn deliver_raft_message(&self, message: Vec<u8>) {
        let _ = self.0.send(InboxItem::Message(message));
    }

    fn deliver_request(&self, message: ShardMessage) {
        let _ = self.0.send(InboxItem::Request(message));
    }

    fn on_disconnected(&self, _peer: u64) {}

    fn return_request(&self, message: ShardMessage) {
        let _ = self.0.send(InboxItem::Returned(message));
    }
}

struct Server {
    peers: Arc<Peers>,
    shard: UnboundedReceiver<InboxItem>,
    address: String,
    space: SharedDiskSpace,
    metrics: Arc<ServerMetrics>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.peers.close();
    }
}

impl Server {
    async fn start(server: u64) -> Self {
        let clock = Arc::new(SystemClock::new());
        let metrics = Arc::new(ServerMetrics::new(clock.clone()));
        let space = metrics.disk_space.clone();
        let statuses = Arc::new(ServerStatuses::new(clock, metrics.clone()));
        let peers = Arc::new(Peers::new(ServerIdentity { cluster: CLUSTER, server }, PeerSecurity::Loopback, statuses));
        let (items, shard) = unbounded_channel();
        peers.add_inbox(SHARD, Arc::new(Shard(items)));
        let address = peers.listen("127.0.0.1:0", None).await.unwrap();
        Self { peers, shard, address, space, metrics }
    }

    fn add_peer(&self, server: u64, address: &str) {
        self.peers.update_directory([(server, PeerRecord { address: address.to_owned(), is_removed: false })]);
    }

    /// Gives this server a replica of a shard with this leader.
    fn store_shard(&self, shard: u32, leader: u64) {
        self.metrics.register_shard(ShardMetrics { shard, leader: leader.into(), ..ShardMetrics::default() });
    }

    /// Lets enough rounds pass for unused connections to close; returns the servers to which one is open.
    fn open_connections_after_pause(&self) -> Vec<u64> {
        (0..limits::UNUSED_ROUNDS_MAX).for_each(|_| self.peers.update_connections());
        let state = self.peers.lock();
        let open = state.connections.iter().filter(|(_, connection)| connection.state() == ConnectionState::Alive);
        open.map(|(server, _)| *server).collect()
    }

    async fn next(&mut self) -> InboxItem {
        timeout(TIMEOUT, self.shard.recv()).await.expect("something comes").unwrap()
    }

    /// Returns the next request, and skips messages before it.
    async fn next_request(&mut self) -> ShardMessage {
        loop {
            if let InboxItem::Request(message) = self.next().await {
                return message;
            }
        }
    }

    async fn next_returned(&mut self) -> ShardMessage {
        loop {
            if let InboxItem::Returned(message) = self.next().await {
                return message;
            }
        }
    }

    /// Sends a message until one arrives, because messages get lost while there is no stream.
    async fn send_until_received(&self, other: &mut Self, to: u64) -> Vec<u8> {
        loop {
            self.peers.send(SHARD, to, b"hello".to_vec());
            if let Ok(Some(InboxItem::Message(message))) = timeout(limits::RECONNECT_DELAY, other.shard.recv()).await {
                return message;
            }
        }
    }
}

type ReplyReceiver = oneshot::Receiver<Result<Reply, ShardError>>;

fn proposal() -> (ShardMessage, ReplyReceiver) {
    let (sender, receiver) = oneshot::channel();
    let kind = Some(Kind::StopWfRun(pb::StopWfRunRequest::default()));
    (
        ShardMessage::Propose {
            command: Box::new(Command { tenant: String::new(), kind }),
            reply: Some(sender.into()),
        },
        receiver,
    )
}

fn read() -> (ShardMessage, oneshot::Receiver<Result<Vec<u8>, ShardError>>) {
    let read = Read::WfRun(pb::WfRunId { id: "a".to_owned(), parent_wf_run_id: None });
    let (sender, receiver) = oneshot::channel();
    (ShardMessage::Read { tenant: String::new(), read, reply: sender }, receiver)
}

/// The first server gets the address of the second one from metadata; the second one gets it from the handshake.
#[tokio::test]
async fn servers_exchange_messages_and_requests() {
    let (mut one, mut two) = (Server::start(1).await, Server::start(2).await);
    one.add_peer(2, &two.address);
    assert_eq!(timeout(TIMEOUT, one.send_until_received(&mut two, 2)).await.unwrap(), b"hello");
    assert_eq!(timeout(TIMEOUT, two.send_until_received(&mut one, 1)).await.unwrap(), b"hello");

    let (message, receiver) = proposal();
    one.peers.forward_request(SHARD, 2, message);
    let ShardMessage::Propose { reply: Some(sender), .. } = two.next_request().await else { panic!("another one") };
    assert!(one.peers.is_alive(2));
    sender.send(Ok(Reply::Done)).unwrap();
    assert_eq!(timeout(TIMEOUT, receiver).await.unwrap().unwrap(), Ok(Reply::Done));

    let (message, _receiver) = proposal();
    one.peers.forward_request(SHARD, 2, message);
    two.next_request().await.reject(ShardError::NotLeader);
    assert!(matches!(one.next_returned().await, ShardMessage::Propose { .. }), "it does not lead");
    let (message, _receiver) = proposal();
    one.peers.forward_request(SHARD, 9, message);
    assert!(matches!(one.next_returned().await, ShardMessage::Propose { .. }), "server 9 is unknown");
}

/// Requests to a server that dies are completed, and the server is found at its new address when it returns.
#[tokio::test]
async fn a_server_dies_and_returns_at_another_address() {
    let (mut one, mut two) = (Server::start(1).await, Server::start(2).await);
    one.add_peer(2, &two.address);
    let (message, receiver) = proposal();
    one.peers.forward_request(SHARD, 2, message);
    let _held = two.next_request().await;
    let (message, _receiver) = read();
    one.peers.forward_request(SHARD, 2, message);
    let _held = two.next_request().await;
    drop(two);
    let Err(ShardError::Unavailable(text)) = timeout(TIMEOUT, receiver).await.unwrap().unwrap() else {
        panic!("the outcome is known")
    };
    assert_eq!(text, codec::OUTCOME_UNKNOWN);
    assert!(matches!(one.next_returned().await, ShardMessage::Read { .. }), "another server can execute it");
    let (message, _receiver) = proposal();
    one.peers.forward_request(SHARD, 2, message);
    assert!(matches!(one.next_returned().await, ShardMessage::Propose { .. }), "it was not received");

    let mut restarted = Server::start(2).await;
    restarted.add_peer(1, &one.address);
    assert_eq!(timeout(TIMEOUT, one.send_until_received(&mut restarted, 2)).await.unwrap(), b"hello");
}

/// A server that has stopped without closing its streams is detected by its silence, though its system still accepts
/// data.
#[tokio::test]
async fn a_paused_server_counts_as_dead() {
    let mut one = Server::start(1).await;
    let paused = TcpListener::bind("127.0.0.1:0").await.unwrap();
    one.add_peer(2, &paused.local_addr().unwrap().to_string());
    let (mut streams, mut has_request_stream) = (Vec::new(), false);
    while !has_request_stream {
        let (mut stream, _) = timeout(TIMEOUT, paused.accept()).await.unwrap().unwrap();
        let identity = ServerIdentity { cluster: CLUSTER, server: 2 };
        has_request_stream |=
            handshake::accept(&mut stream, identity, |_| None).await.unwrap().stream_kind == StreamKind::Requests;
        streams.push(stream);
    }
    let (message, receiver) = proposal();
    one.peers.forward_request(SHARD, 2, message);
    assert!(matches!(timeout(TIMEOUT, receiver).await.unwrap().unwrap(), Err(ShardError::Unavailable(_))));
    let (message, _receiver) = read();
    one.peers.forward_request(SHARD, 2, message);
    assert!(matches!(one.next_returned().await, ShardMessage::Read { .. }), "it completes no handshake any more");
}

/// Clients that use the wrong port, send invalid data or send nothing do not disturb the servers.
#[tokio::test]
async fn invalid_clients_do_not_disturb_servers() {
    let (one, mut two) = (Server::start(1).await, Server::start(2).await);
    let mut silent = Vec::new();
    for _ in 0..limits::PENDING_HANDSHAKES_MAX {
        silent.push(TcpStream::connect(&two.address).await.unwrap());
    }
    let mut client = TcpStream::connect(&two.address).await.unwrap();
    client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    // The end, or a reset.
    let _ = timeout(TIMEOUT, client.read_to_end(&mut Vec::new())).await.expect("it is disconnected");

    one.add_peer(2, &two.address);
    assert_eq!(timeout(TIMEOUT, one.send_until_received(&mut two, 2)).await.unwrap(), b"hello");
    let mut damaged = TcpStream::connect(&two.address).await.unwrap();
    let identity = ServerIdentity { cluster: CLUSTER, server: 3 };
    handshake::initiate(&mut damaged, identity, String::new(), 2, StreamKind::Raft).await.unwrap();
    let mut frame = Vec::new();
    Frame { shard: SHARD, number: 0, body: b"a vote".to_vec() }.append_to(&mut frame);
    *frame.last_mut().unwrap() ^= 1;
    damaged.write_all(&frame).await.unwrap();
    let _ = timeout(TIMEOUT, damaged.read_to_end(&mut Vec::new())).await.expect("the stream is closed");
    assert_eq!(timeout(TIMEOUT, one.send_until_received(&mut two, 2)).await.unwrap(), b"hello");
}

/// Servers exchange their status without requests of a shard. The status of a removed server is deleted.
#[tokio::test]
async fn servers_exchange_their_status() {
    let (one, two) = (Server::start(1).await, Server::start(2).await);
    two.space.set(DiskSpace::Low);
    one.add_peer(2, &two.address);
    let has_status = async {
        while one.peers.statuses.remote_disk_space().is_empty() {
            tokio::task::yield_now().await;
        }
    };
    timeout(TIMEOUT, has_status).await.unwrap();
    assert_eq!(one.peers.statuses.remote_disk_space(), [(2, DiskSpace::Low)]);
    assert!(one.peers.statuses.clock.offset_us().unwrap().unsigned_abs() < limits::CLOCK_SKEW_WARNING_US);
    // Server 3 responds like an older release, which does not know the status request.
    one.peers.statuses.record_response(3, 0, &codec::unsupported_request());
    assert_eq!(
        one.peers.statuses.remote_disk_space(),
        [(2, DiskSpace::Low)],
        "an older release says nothing of its disk"
    );
    assert_eq!([2, 3, 4].map(|server| one.peers.is_responsive(server)), [true, true, false]);
    one.peers.update_directory([(2, PeerRecord { address: two.address.clone(), is_removed: true })]);
    assert!(one.peers.statuses.remote_disk_space().is_empty());
}

/// A caller that waits for a response of a removed server is informed that the outcome is unknown.
#[tokio::test]
async fn no_request_waits_for_a_removed_server() {
    let (mut one, mut two) = (Server::start(1).await, Server::start(2).await);
    one.add_peer(2, &two.address);
    let (message, receiver) = proposal();
    one.peers.forward_request(SHARD, 2, message);
    let _held = two.next_request().await;
    let (message, _receiver) = read();
    one.peers.forward_request(SHARD, 2, message);
    let _held = two.next_request().await;
    one.peers.update_directory([(2, PeerRecord { address: two.address.clone(), is_removed: true })]);
    let Err(ShardError::Unavailable(text)) = timeout(TIMEOUT, receiver).await.unwrap().unwrap() else {
        panic!("the outcome is known")
    };
    assert_eq!(text, codec::OUTCOME_UNKNOWN);
    assert!(matches!(one.next_returned().await, ShardMessage::Read { .. }), "another server can execute it");
}

/// A removed server gets the reason of its refusal, and no other data of the cluster.
#[tokio::test]
async fn a_removed_server_stays_out() {
    let (one, mut two) = (Server::start(1).await, Server::start(2).await);
    one.add_peer(2, &two.address);
    timeout(TIMEOUT, one.send_until_received(&mut two, 2)).await.unwrap();
    two.peers.update_directory([(1, PeerRecord { address: one.address.clone(), is_removed: true })]);
    let mut stream = TcpStream::connect(&two.address).await.unwrap();
    let identity = ServerIdentity { cluster: CLUSTER, server: 1 };
    let error = handshake::initiate(&mut stream, identity, String::new(), 2, StreamKind::Raft).await.unwrap_err();
    assert!(error.to_string().starts_with("server 1 was removed from the cluster"), "{error}");
}

async fn wait_until(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, wait).await.expect("the condition becomes true");
}

/// An idle server stays connected to its neighbours and the leader of the metadata group, from which it learns about
/// the others. A request opens a connection, and the loss of that leader opens all.
///
/// The *neighbours* of a server are the six servers with the next numbers ([`limits::NEIGHBOURS`]).
#[tokio::test]
async fn connections_open_on_demand() {
    let mut servers = Vec::new();
    for number in 1..=11 {
        let server = Server::start(number).await;
        server.store_shard(MachineConfig::META_SHARD, 1);
        servers.push(server);
    }
    for server in &servers {
        (1..).zip(&servers).for_each(|(number, other)| server.add_peer(number, &other.address));
    }
    let [eleven, mut ten, _nine] = [(); 3].map(|()| servers.pop().unwrap());
    let (leader, two) = (servers.remove(0), servers.remove(0));
    // Server 1 is the leader, and servers 3 to 8 are the neighbours of server 2.
    let always_open = [1, 3, 4, 5, 6, 7, 8];
    wait_until(|| two.peers.statuses.remote_disk_space().len() == 10).await;
    wait_until(|| two.open_connections_after_pause() == always_open).await;
    wait_until(|| leader.open_connections_after_pause().len() == 10).await;
    wait_until(|| two.peers.responsive_servers().len() == 10).await;

    ten.store_shard(SHARD, 10);
    ten.space.set(DiskSpace::Low);
    drop(eleven);
    wait_until(|| two.peers.leader_of(SHARD) == Some(10) && !two.peers.is_alive(11)).await;
    wait_until(|| two.peers.statuses.disk_space_of(10) == Some(DiskSpace::Low)).await;
    assert_eq!(two.open_connections_after_pause(), always_open);

    let (message, receiver) = proposal();
    two.peers.forward_request(SHARD, 10, message);
    let ShardMessage::Propose { reply: Some(sender), .. } = ten.next_request().await else { panic!("another one") };
    assert!(two.open_connections_after_pause().contains(&10), "a request waits for its response");
    sender.send(Ok(Reply::Done)).unwrap();
    assert_eq!(timeout(TIMEOUT, receiver).await.unwrap().unwrap(), Ok(Reply::Done));
    wait_until(|| two.open_connections_after_pause() == always_open).await;

    drop(leader);
    wait_until(|| two.open_connections_after_pause() == [3, 4, 5, 6, 7, 8, 9, 10]).await;
}
