//! Simulates the network between servers: messages are late, duplicated, reordered or lost, and links are cut in one
//! direction or in both.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use lh_core::{
    peers::{codec, limits, server_status::ServerStatuses},
    ports::{PeerInbox, PeerNetwork, ShardMessage},
};
use tokio::time::{sleep, timeout};

use crate::{
    devices::{clock::SimulatedClock, process_faults::ProcessFaults},
    fault_counts::{FaultCounters, FaultKind},
    history::HistoryEvent,
    random::{Random, SharedRandom},
    simulation::Simulation,
};

/// Factor by which a slow message takes longer than the usual delay.
const SLOW_FACTOR: u64 = 100;

/// Timeout of a request to another server. Real servers notice the broken connection instead.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Time without a message after which other servers consider a connection broken.
const DISCONNECT_AFTER: Duration = Duration::from_secs(4);

/// Faults of a network.
#[derive(Clone, Copy, Debug)]
pub struct NetworkFaults {
    /// Usual delay of a message, in ms.
    pub delay_ms: u64,
    /// Percentage of messages that take [`SLOW_FACTOR`] times as long.
    pub slow_percent: u64,
    /// Percentage of messages that are lost.
    pub lost_percent: u64,
    /// Percentage of messages that arrive twice.
    pub duplicated_percent: u64,
    /// Mean time between two cuts, in ms.
    pub cut_every_ms: u64,
}

/// The network of a cluster.
pub struct Network {
    /// Numbers of the initial servers.
    pub founders: Vec<u64>,
    network_faults: NetworkFaults,
    random: SharedRandom,
    is_fault_free: AtomicBool,
    links: Mutex<LinkState>,
    fault_counters: Arc<FaultCounters>,
    clock: Arc<SimulatedClock>,
}

#[derive(Default)]
struct LinkState {
    /// The latest process of each server.
    attached_processes: BTreeMap<u64, Arc<AttachedProcess>>,
    /// Links without delivery, as sender and receiver.
    cut: BTreeSet<(u64, u64)>,
    /// Servers that are isolated or removed.
    removed_servers: BTreeSet<u64>,
}

/// The parts of a process that other servers reach.
pub struct AttachedProcess {
    /// Inboxes of its shards, by shard number.
    pub peer_inboxes: BTreeMap<u32, Arc<dyn PeerInbox>>,
    /// Its lifetime and faults.
    pub faults: Arc<ProcessFaults>,
    /// The status that it reports to others.
    pub statuses: Arc<ServerStatuses>,
}

impl Network {
    /// Creates a network without processes.
    pub fn new(simulation: &Simulation, random: Random) -> Self {
        Self {
            founders: (1..=simulation.plan.founders).collect(),
            network_faults: simulation.plan.network_faults,
            random: SharedRandom::new(random),
            is_fault_free: AtomicBool::new(false),
            links: Mutex::default(),
            fault_counters: simulation.fault_counters.clone(),
            clock: simulation.clock.clone(),
        }
    }

    fn links(&self) -> MutexGuard<'_, LinkState> {
        self.links.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Attaches the current process of a server.
    pub fn attach(&self, server: u64, process: AttachedProcess) {
        self.links().attached_processes.insert(server, Arc::new(process));
    }

    /// Returns the process of a server, if it has not ended.
    fn process(&self, server: u64) -> Option<Arc<AttachedProcess>> {
        self.links().attached_processes.get(&server).filter(|process| !process.faults.has_ended()).cloned()
    }

    /// Returns the inbox of a shard; `None` if the server has no process, or one that was paused for too long.
    fn peer_inbox(&self, server: u64, shard: u32) -> Option<Arc<dyn PeerInbox>> {
        let process = self.process(server).filter(|process| process.faults.pause.duration() < DISCONNECT_AFTER)?;
        process.peer_inboxes.get(&shard).cloned()
    }

    /// Reports the end of a server's process to the others: at once if their connections are reset, or after a timeout.
    pub fn detach(self: &Arc<Self>, server: u64, is_noticed: bool) {
        let (network, after) = (self.clone(), if is_noticed { Duration::from_millis(1) } else { DISCONNECT_AFTER });
        tokio::spawn(async move {
            sleep(after).await;
            network.notify_disconnected(server);
        });
    }

    /// Reports to all other servers that their connections to this one have ended.
    fn notify_disconnected(&self, server: u64) {
        let peers: Vec<u64> =
            self.links().attached_processes.keys().copied().filter(|other| *other != server).collect();
        for process in peers.into_iter().filter_map(|other| self.process(other)) {
            process.peer_inboxes.values().for_each(|inbox| inbox.on_disconnected(server));
        }
    }

    /// Sets whether a server is disconnected from all others.
    pub fn set_isolated(&self, server: u64, is_isolated: bool) {
        let mut links = self.links();
        if is_isolated {
            links.removed_servers.insert(server);
        } else {
            links.removed_servers.remove(&server);
        }
    }

    /// Returns whether two servers reach each other at the moment.
    pub fn is_linked(&self, one: u64, other: u64) -> bool {
        let links = self.links();
        [(one, other), (other, one)]
            .iter()
            .all(|link| !links.cut.contains(link) && !links.removed_servers.contains(&link.0))
    }

    /// Removes a server for good.
    pub fn forget(&self, server: u64) {
        // Without this server, the others may agree on an earlier time. The call records the latest time so far.
        self.clock.latest_wall_ms();
        let mut links = self.links();
        links.attached_processes.remove(&server);
        links.attached_processes.values().for_each(|process| process.statuses.forget(server));
    }

    /// Requests the status of all other servers for a process, in a loop.
    pub async fn request_statuses(self: Arc<Self>, server: u64, statuses: Arc<ServerStatuses>) {
        loop {
            let peers: Vec<u64> =
                self.links().attached_processes.keys().copied().filter(|other| *other != server).collect();
            peers.into_iter().for_each(|other| self.request_status(server, other, &statuses));
            sleep(limits::STATUS_INTERVAL).await;
        }
    }

    fn request_status(self: &Arc<Self>, from: u64, to: u64, statuses: &Arc<ServerStatuses>) {
        let delays = (self.delivery_delays(from, to).first().copied(), self.delivery_delays(to, from).first().copied());
        let (Some(there), Some(back)) = delays else { return };
        let (network, statuses, asked_ns) = (self.clone(), statuses.clone(), statuses.now_ns());
        tokio::spawn(async move {
            sleep(there).await;
            let Some(other) = network.process(to) else { return };
            other.faults.pause.wait_resumed().await;
            let response = other.statuses.encode_response(&ServerStatuses::encode_request(), || None);
            sleep(back).await;
            let Some(requester) = network.process(from) else { return };
            requester.faults.pause.wait_resumed().await;
            // The status of a server that has been removed in the meantime is not recorded.
            if let Some(response) = response.filter(|_| network.process(to).is_some()) {
                network.clock.latest_wall_ms();
                statuses.record_response(to, asked_ns, &response);
            }
        });
    }

    /// Stops all faults of the network.
    pub fn stop_faults(&self) {
        self.is_fault_free.store(true, Ordering::SeqCst);
        self.links().cut.clear();
    }

    /// Returns the delay of each copy of a message that is sent now.
    fn delivery_delays(&self, from: u64, to: u64) -> Vec<Duration> {
        let is_fault_free = self.is_fault_free.load(Ordering::SeqCst);
        let links = self.links();
        if links.cut.contains(&(from, to))
            || links.removed_servers.contains(&from)
            || links.removed_servers.contains(&to)
        {
            return Vec::new();
        }
        drop(links);
        let NetworkFaults { delay_ms, slow_percent, lost_percent, duplicated_percent: doubled_percent, .. } =
            self.network_faults;
        self.random.draw(|random| {
            let is_lost = random.chance(lost_percent) && !is_fault_free;
            let copies = if is_lost { 0 } else { 1 + usize::from(random.chance(doubled_percent)) };
            match copies {
                0 => self.fault_counters.count(FaultKind::MessageLost),
                1 => {}
                _ => self.fault_counters.count(FaultKind::MessageDuplicated),
            }
            let delay = |random: &mut Random| {
                let usual_ms = random.within(0..delay_ms * 2 + 1);
                let is_late = random.chance(slow_percent) && !is_fault_free && usual_ms > 0;
                if is_late {
                    self.fault_counters.count(FaultKind::MessageLate);
                }
                Duration::from_millis(if is_late { usual_ms * SLOW_FACTOR } else { usual_ms })
            };
            (0..copies).map(|_| delay(random)).collect()
        })
    }

    /// Waits for the delay of a message; for ever if it is lost.
    async fn delay(&self, from: u64, to: u64) {
        match self.delivery_delays(from, to).first() {
            Some(delay) => sleep(*delay).await,
            None => pending().await,
        }
    }

    /// Delivers a request and returns its response. Fails if there is no process, which the sender notices.
    async fn exchange(&self, from: u64, to: u64, shard: u32, request: &[u8]) -> Result<Vec<u8>, Unreachable> {
        self.delay(from, to).await;
        let inbox = self.peer_inbox(to, shard).ok_or(Unreachable)?;
        let (message, reply) = codec::decode_request(request, from).expect("servers understand each other");
        inbox.deliver_request(message);
        let leader = || self.process(to)?.statuses.local_leader(shard);
        let response = reply.wait(leader).await;
        if self.peer_inbox(to, shard).is_none() {
            // A process that has ended does not respond.
            pending().await
        }
        self.delay(to, from).await;
        Ok(response)
    }

    /// Cuts random links until the faults stop.
    pub async fn cut_links(self: Arc<Self>, simulation: Arc<Simulation>, mut random: Random) {
        loop {
            sleep(Duration::from_millis(random.within(1..self.network_faults.cut_every_ms * 2))).await;
            if simulation.is_fault_free() {
                return;
            }
            let servers: Vec<u64> = self.links().attached_processes.keys().copied().collect();
            if servers.len() < 2 {
                continue;
            }
            let one = *random.pick(&servers);
            if random.chance(20) {
                // The server's connections break, and it reconnects.
                self.notify_disconnected(one);
                self.fault_counters.count(FaultKind::ConnectionsBroken);
                continue;
            }
            let peers = servers.iter().filter(|other| **other != one);
            let (from, to): (Vec<_>, Vec<_>) = peers.map(|other| ((one, *other), (*other, one))).unzip();
            // The server cannot send, cannot receive, loses one peer in both directions, or loses all peers.
            let cut: Vec<(u64, u64)> = match random.within(0..4) {
                0 => from,
                1 => to,
                2 => from.into_iter().take(1).chain(to.into_iter().take(1)).collect(),
                _ => from.into_iter().chain(to).collect(),
            };
            simulation.record(HistoryEvent::Disturbed { how: format!("cut {cut:?}") });
            self.fault_counters.count(FaultKind::LinksCut);
            self.links().cut = cut.into_iter().collect();
            sleep(Duration::from_millis(random.within(100..6_000))).await;
            self.links().cut.clear();
        }
    }
}

/// There was no process to take a request.
struct Unreachable;

/// The network as one process uses it.
pub struct ProcessNetwork {
    /// The network.
    pub network: Arc<Network>,
    /// Number of the server.
    pub server: u64,
    /// Lifetime and faults of the process.
    pub faults: Arc<ProcessFaults>,
}

impl PeerNetwork for ProcessNetwork {
    fn leader_of(&self, shard: u32) -> Option<u64> {
        self.network.links().attached_processes.get(&self.server)?.statuses.leaders.get(shard)
    }

    fn responsive_servers(&self) -> Vec<u64> {
        let servers: Vec<u64> = self.network.links().attached_processes.keys().copied().collect();
        servers
            .into_iter()
            .filter(|other| *other != self.server && self.network.is_linked(self.server, *other))
            .collect()
    }

    fn send(&self, shard: u32, to: u64, message: Vec<u8>) {
        if self.faults.has_ended() {
            return;
        }
        for delay in self.network.delivery_delays(self.server, to) {
            let (network, message) = (self.network.clone(), message.clone());
            tokio::spawn(async move {
                sleep(delay).await;
                if let Some(inbox) = network.peer_inbox(to, shard) {
                    inbox.deliver_raft_message(message);
                }
            });
        }
    }

    fn forward_request(&self, shard: u32, to: u64, message: ShardMessage) {
        let request = codec::encode_request(&message).expect("only what is up to a leader is handed on");
        let (network, server, faults) = (self.network.clone(), self.server, self.faults.clone());
        tokio::spawn(async move {
            let result = timeout(REQUEST_TIMEOUT, network.exchange(server, to, shard, &request)).await;
            faults.pause.wait_resumed().await;
            // What waits here ends with its process.
            let Some(process) = network.process(server).filter(|_| !faults.has_ended()) else { return };
            let Some(inbox) = process.peer_inboxes.get(&shard) else { return };
            // A request that gets neither a response nor an error here goes back to the shard that has forwarded it.
            let returned = match result {
                Ok(Ok(response)) => {
                    let leader = codec::leader_hint(&response);
                    leader.into_iter().for_each(|leader| process.statuses.leaders.record(leader));
                    codec::deliver_response(message, &response)
                }
                Ok(Err(Unreachable)) => Some(message),
                Err(_) => codec::fail_request(message),
            };
            returned.into_iter().for_each(|message| inbox.return_request(message));
        });
    }
}
