//! Exchanges the status of the servers periodically, independently of their shards.
//!
//! A status has the time of a server, the state of its disk, and the leaders of the shards that it stores. Not all
//! servers are connected to each other, so the leader of the metadata group adds a *summary* of what it knows about all
//! servers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::Ordering::Relaxed},
};

use lh_machine::internal::{self, peer_call::Kind, peer_reply::Outcome};
use prost::Message;

use super::{cluster_clock::ClusterClock, limits, shard_leaders::ShardLeaders};
use crate::ports::{Clock, DiskSpace, ServerMetrics, ShardMetrics};

/// Status of this server and of the others.
pub struct ServerStatuses {
    /// Time of the cluster.
    pub clock: Arc<ClusterClock>,
    metrics: Arc<ServerMetrics>,
    /// Leaders of all shards, as far as they are known.
    pub leaders: ShardLeaders,
    remote: Mutex<BTreeMap<u64, RemoteStatus>>,
    summary: Mutex<Option<ReceivedSummary>>,
}

/// The latest summary from the leader of the metadata group.
struct ReceivedSummary {
    /// Time of its arrival, on the local monotonic clock.
    received_ns: u64,
    responding: BTreeSet<u64>,
    disk_spaces: BTreeMap<u64, DiskSpace>,
}

/// Status of another server.
#[derive(Clone, Copy, Default)]
struct RemoteStatus {
    /// Time of its latest response, on the local monotonic clock.
    last_response_ns: u64,
    /// `None` if its release does not report it.
    disk_space: Option<DiskSpace>,
    pending_write_ns: u64,
    refused_reports: u64,
}

impl ServerStatuses {
    /// Creates the status of a server that knows no other one yet, with its clock and its metrics.
    pub fn new(clock: Arc<dyn Clock>, metrics: Arc<ServerMetrics>) -> Self {
        let clock = Arc::new(ClusterClock::new(clock));
        Self { clock, metrics, leaders: ShardLeaders::default(), remote: Mutex::default(), summary: Mutex::default() }
    }

    /// Returns the leaders of the shards that this server stores.
    fn local_leaders(&self) -> Vec<internal::ShardLeader> {
        let leader = |shard: &Arc<ShardMetrics>| internal::ShardLeader {
            shard: shard.shard,
            term: shard.term.load(Relaxed),
            server: shard.leader.load(Relaxed),
        };
        self.metrics.shards().iter().map(leader).filter(|leader| leader.server != 0).collect()
    }

    /// Returns the leader of a shard that this server stores.
    pub fn local_leader(&self, shard: u32) -> Option<internal::ShardLeader> {
        self.local_leaders().into_iter().find(|leader| leader.shard == shard)
    }

    /// Encodes a status request.
    pub fn encode_request() -> Vec<u8> {
        internal::PeerCall { kind: Some(Kind::Status(true)) }.encode_to_vec()
    }

    /// Encodes the response to a status request; returns `None` if this is another request. On the leader of the
    /// metadata group, `responding` returns the servers that respond to it, and the response has a summary.
    pub fn encode_response(&self, request: &[u8], responding: impl FnOnce() -> Option<Vec<u64>>) -> Option<Vec<u8>> {
        let kind = internal::PeerCall::decode(request).ok()?.kind?;
        matches!(kind, Kind::Status(_)).then(|| {
            let (wall_us, space) = (self.clock.local_us(), self.metrics.disk_space.get() as u32);
            let summary = responding().map(|responding| internal::ClusterSummary {
                responding,
                spaces: self.remote_disk_space().into_iter().map(|(server, space)| (server, space as u32)).collect(),
                leaders: self.leaders.all(),
            });
            let (leaders, pending_write_ns) = (self.local_leaders(), self.metrics.log_writes.current_write_ns());
            let refused_reports = self.metrics.refused_reports.own();
            let report = internal::StatusReport { wall_us, space, leaders, summary, pending_write_ns, refused_reports };
            internal::PeerReply { outcome: Some(Outcome::Status(report)) }.encode_to_vec()
        })
    }

    /// Records the response to a status request of `requested_ns` on the monotonic clock. A server of an older release
    /// reports no status.
    pub fn record_response(&self, server: u64, requested_ns: u64, response: &[u8]) {
        let response = internal::PeerReply::decode(response).ok().and_then(|response| response.outcome);
        let mut status = RemoteStatus { last_response_ns: self.now_ns(), ..RemoteStatus::default() };
        if let Some(Outcome::Status(report)) = response {
            let internal::StatusReport { wall_us, space, leaders, summary, pending_write_ns, refused_reports } = report;
            leaders.into_iter().for_each(|leader| self.leaders.record(leader));
            self.clock.record_sample(server, requested_ns, wall_us);
            status.disk_space = Some(to_disk_space(space));
            status.pending_write_ns = pending_write_ns;
            status.refused_reports = refused_reports;
            summary.into_iter().for_each(|summary| self.record_summary(summary));
        }
        let previous = self.lock().insert(server, status);
        if previous.is_some_and(|previous| previous.refused_reports < status.refused_reports) {
            self.metrics.refused_reports.count_remote();
        }
    }

    fn record_summary(&self, summary: internal::ClusterSummary) {
        summary.leaders.into_iter().for_each(|leader| self.leaders.record(leader));
        *self.summary() = Some(ReceivedSummary {
            received_ns: self.now_ns(),
            responding: summary.responding.into_iter().collect(),
            disk_spaces: summary.spaces.into_iter().map(|(server, space)| (server, to_disk_space(space))).collect(),
        });
    }

    fn summary(&self) -> MutexGuard<'_, Option<ReceivedSummary>> {
        self.summary.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a summary has arrived within [`limits::SUMMARY_TTL_NS`].
    pub fn has_recent_summary(&self) -> bool {
        let received_ns = self.summary().as_ref().map(|summary| summary.received_ns);
        received_ns.is_some_and(|received_ns| self.now_ns().saturating_sub(received_ns) < limits::SUMMARY_TTL_NS)
    }

    /// Returns whether a server responds to the leader of the metadata group, according to the latest summary.
    pub fn responds_in_summary(&self, server: u64) -> bool {
        self.summary().as_ref().is_some_and(|summary| summary.responding.contains(&server))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, RemoteStatus>> {
        self.remote.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a server has responded recently.
    pub fn is_responsive(&self, server: u64) -> bool {
        let last_response_ns = self.lock().get(&server).map(|status| status.last_response_ns);
        last_response_ns.is_some_and(|last_ns| self.now_ns().saturating_sub(last_ns) < limits::RESPONSIVE_NS)
    }

    /// Returns the time for a request that is sent now.
    pub fn now_ns(&self) -> u64 {
        self.clock.monotonic_ns()
    }

    /// Removes a server that is gone for good.
    pub fn forget(&self, server: u64) {
        self.clock.forget(server);
        self.lock().remove(&server);
    }

    /// Returns the free space that the other servers have last reported to this one.
    pub fn remote_disk_space(&self) -> Vec<(u64, DiskSpace)> {
        self.lock().iter().filter_map(|(server, status)| Some((*server, status.disk_space?))).collect()
    }

    /// Returns for how long a write of another server's log had been waiting; `None` without a recent response.
    pub fn pending_write_ns_of(&self, server: u64) -> Option<u64> {
        let pending_ns = self.lock().get(&server)?.pending_write_ns;
        self.is_responsive(server).then_some(pending_ns)
    }

    /// Returns the latest known free space on the disk of another server, from its own status or from the summary.
    pub fn disk_space_of(&self, server: u64) -> Option<DiskSpace> {
        let reported = self.lock().get(&server).and_then(|status| status.disk_space);
        let summarized = self.summary().as_ref().and_then(|summary| summary.disk_spaces.get(&server).copied());
        if self.is_responsive(server) || !self.has_recent_summary() {
            reported.or(summarized)
        } else {
            summarized.or(reported)
        }
    }
}

fn to_disk_space(number: u32) -> DiskSpace {
    DiskSpace::from_u8(u8::try_from(number).unwrap_or(u8::MAX))
}
