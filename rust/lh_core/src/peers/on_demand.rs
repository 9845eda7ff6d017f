//! Decides which connections stay open, so that their number does not grow with the cluster (decision 052).
//!
//! A connection opens when something is sent, and closes when it has been unused for a while. The connections to the
//! leader of the metadata group and to some *neighbours*, the servers with the next numbers, never close. That leader
//! is connected to all servers, and its status includes a *summary* of their statuses. Without a recent summary, a
//! server connects to all others.

use std::sync::Arc;

use lh_machine::MachineConfig;
use tokio::time::sleep;

use super::{Peers, limits};

/// Updates the connections periodically, until its task is aborted.
pub async fn maintain_connections(peers: Arc<Peers>) {
    loop {
        sleep(limits::STATUS_INTERVAL).await;
        peers.update_connections();
    }
}

impl Peers {
    /// Returns the server that leads the metadata group, if this one knows it.
    pub(super) fn metadata_leader(&self) -> Option<u64> {
        self.statuses.local_leader(MachineConfig::META_SHARD).map(|leader| leader.server)
    }

    /// Opens the connections that must not close, and closes those that were unused for
    /// [`limits::UNUSED_ROUNDS_MAX`] calls of this method.
    pub(super) fn update_connections(&self) {
        let (this, leader) = (self.identity.server, self.metadata_leader());
        let needs_all = leader == Some(this) || !self.statuses.has_recent_summary();
        let connections = &mut self.lock().connections;
        let in_ring = connections.range(this..).chain(connections.range(..this));
        let neighbours: Vec<u64> = in_ring.map(|(server, _)| *server).take(limits::NEIGHBOURS).collect();
        for (server, connection) in connections {
            if needs_all || leader == Some(*server) || neighbours.contains(server) {
                connection.keep_open();
            } else if connection.close_if_unused() {
                // The clock of that server may be set unnoticed from now on, so its sample must not count.
                self.statuses.clock.forget(*server);
            }
        }
    }
}
