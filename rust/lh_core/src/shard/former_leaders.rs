//! Tracks the former leaders of a shard, which may still owe replies to forwarded requests.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::limits;
use crate::ports::PeerNetwork;

/// Former leaders of a shard, as one server has seen them.
pub struct FormerLeaders {
    servers: BTreeSet<u64>,
    /// Time of the latest change, including the loss of a leader.
    leader_since: Instant,
}

impl Default for FormerLeaders {
    fn default() -> Self {
        Self { servers: BTreeSet::new(), leader_since: Instant::now() }
    }
}

impl FormerLeaders {
    /// Records that another server leads, or none.
    pub fn on_leader_changed(&mut self, former_leader: Option<u64>) {
        self.servers.extend(former_leader);
        self.leader_since = Instant::now();
    }

    /// Fails requests that were forwarded to former leaders which do not reply; `leader` is the present leader, or 0. A
    /// silent server whose connection is still open would otherwise keep callers waiting until the connection times
    /// out. A former leader that responds, and is only busy, gets more time.
    pub fn abandon_silent(&mut self, shard: u32, leader: u64, network: &dyn PeerNetwork) {
        let since = self.leader_since.elapsed();
        if leader != 0 && since >= limits::FORMER_LEADER_TIMEOUT {
            self.servers.remove(&leader);
            let is_unresponsive =
                |server: &u64| since >= limits::BUSY_FORMER_LEADER_TIMEOUT || !network.is_responsive(*server);
            for server in self.servers.extract_if(.., is_unresponsive) {
                network.abandon_requests(shard, server);
            }
        }
    }
}
