//! Gives a server the replicas that are planned for it, and deletes those that have left their groups, as
//! `python/littlehorse/_server/cluster/placement/replica_keeper.py` does.

use std::{
    io,
    sync::{Arc, PoisonError},
    time::Duration,
};

use lh_core::{
    ports::{CommitReplica, GroupRequest, GroupStatus, Store, StoredReplica},
    shard,
};
use lh_machine::{
    MachineConfig,
    mutants::{self, Mutant},
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

use crate::{
    checker::Violation,
    devices::store::SimulatedStore,
    fault_counts::FaultKind,
    random::Random,
    server::ServerProcess,
    simulated_cluster::{SimulatedCluster, is_member},
    simulated_server::SimulatedServer,
};

/// Longest interval between two checks, and longest duration of a copy, in ms.
const INTERVAL_MAX_MS: u64 = 600;

/// Checks in a row after which a replica that lacks entries is replaced.
const OUTDATED_CHECKS: u32 = 5;

/// Timeout of a request to another server.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Time after which a request to the own process, which has ended or stands still, is given up.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// Compares the replica of one shard on one server with the plan.
pub struct ReplicaKeeper {
    cluster: Arc<SimulatedCluster>,
    server: Arc<SimulatedServer>,
    shard: u32,
    random: Random,
    /// Checks in a row in which the replica lacked entries.
    outdated_checks: u32,
}

impl ReplicaKeeper {
    /// Creates a keeper that has not started.
    pub fn new(cluster: Arc<SimulatedCluster>, server: Arc<SimulatedServer>, shard: u32, random: Random) -> Self {
        Self { cluster, server, shard, random, outdated_checks: 0 }
    }

    /// Follows the plan, in a loop. Returns only if a rule is violated.
    pub async fn run(mut self) -> Violation {
        loop {
            self.pause().await;
            if let Some(process) = self.server.process()
                && let Err(violation) = self.follow_plan(&process).await
            {
                return violation;
            }
        }
    }

    async fn pause(&mut self) {
        sleep(Duration::from_millis(self.random.within(1..INTERVAL_MAX_MS))).await;
    }

    async fn follow_plan(&mut self, process: &ServerProcess) -> Result<(), Violation> {
        let (shard, this) = (self.shard, self.server.context.server);
        let is_planned = self.cluster.placement.planned(shard).contains(&this);
        let is_outdated = process.group(shard).await.is_some_and(|it| it.needs_data_copy && it.leader != this);
        self.outdated_checks = if is_outdated { self.outdated_checks + 1 } else { 0 };
        let is_stored = !self.server.lacks(shard);
        if self.outdated_checks >= OUTDATED_CHECKS || is_planned && !is_stored {
            let Ok(Some(store)) = timeout(PEER_TIMEOUT, self.copy_store(process)).await else { return Ok(()) };
            self.pause().await;
            self.outdated_checks = 0;
            if is_stored && !process.faults.has_ended() {
                self.close_replica(process).await;
                self.pause().await;
            }
            self.open_replica(process, &store).await;
        } else if is_stored && !is_planned {
            let has_left = match timeout(PEER_TIMEOUT, self.confirmed_group(process)).await {
                Ok(Some(group)) => self.cluster.placement.observe(shard, &group).map(|()| !is_member(&group, this))?,
                _ => mutants::is_on(Mutant::DeletedOnSilence),
            };
            if has_left && !process.faults.has_ended() {
                self.cluster.placement.check_deletion(shard, this)?;
                self.close_replica(process).await;
            }
        }
        Ok(())
    }

    /// Returns the process of another server, if this one reaches it.
    fn reach(&self, number: u64) -> Option<Arc<ServerProcess>> {
        let this = self.server.context.server;
        self.cluster
            .server(number)?
            .process()
            .filter(|_| number != this && self.cluster.network.is_linked(this, number))
    }

    /// Returns the group as its leader and a majority confirm it; `None` = not possible now.
    async fn confirmed_group(&self, process: &ServerProcess) -> Option<GroupStatus> {
        let number = process.statuses.leaders.get(self.shard)?;
        let leader = self.reach(number)?;
        leader.flushed_store(self.shard).await?;
        leader.group(self.shard).await.filter(|group| group.leader == number && !group.is_changing)
    }

    /// Copies the store of the leader, or of another planned server if no leader is reached; `None` = not possible now.
    async fn copy_store(&mut self, process: &ServerProcess) -> Option<SimulatedStore> {
        let (shard, this) = (self.shard, self.server.context.server);
        let planned: Vec<u64> = self.cluster.placement.planned(shard).into_iter().collect();
        let other = *self.random.pick(&planned);
        let leader = process.statuses.leaders.get(shard).and_then(|leader| self.reach(leader));
        let source = leader.or_else(|| self.reach(other))?;
        let group = source.group(shard).await.filter(|group| is_member(group, this))?;
        // A flush needs a majority, which the group may lack until this voter has its copy.
        let store = if group.voters.contains(&this) { source.store(shard) } else { source.flushed_store(shard).await };
        Some(store?.copy())
    }

    async fn close_replica(&self, process: &ServerProcess) {
        self.server.give_up(self.shard);
        process.set_store(self.shard, None);
        let (reply, receiver) = oneshot::channel();
        process.send_group_request(self.shard, GroupRequest::CloseReplica { reply });
        // A process that has ended does not reply, and the next one has no replica.
        let _ = timeout(REQUEST_TIMEOUT, receiver).await;
    }

    /// Opens a replica with this copy of a store, if the process runs until that is done.
    async fn open_replica(&mut self, process: &ServerProcess, copy: &SimulatedStore) {
        let (shard, simulation) = (self.shard, &self.cluster.simulation);
        let store = copy.crash(&mut self.random, process.faults.clone());
        let shared: Arc<dyn Store> = Arc::new(store.clone());
        let Ok(state) = shard::load(MachineConfig { shard, run_shards: simulation.plan.run_shards }, &shared) else {
            return;
        };
        let (server, faults, committed) = (self.server.clone(), process.faults.clone(), store.clone());
        let commit = CommitReplica(Box::new(move || {
            let mut devices = server.devices.lock().unwrap_or_else(PoisonError::into_inner);
            if faults.has_ended() || !devices.remote_shards.remove(&shard) {
                return Err(io::Error::other("the process has ended, or the server got other data"));
            }
            devices.stores[shard as usize] = committed;
            Ok(())
        }));
        let (reply, receiver) = oneshot::channel();
        let replica = Box::new(StoredReplica { state, store: shared });
        process.send_group_request(shard, GroupRequest::OpenReplica { replica, commit, reply });
        if let Ok(Ok(Ok(()))) = timeout(REQUEST_TIMEOUT, receiver).await {
            process.set_store(shard, Some(store));
            simulation.fault_counters.count(FaultKind::ReplicaCopied);
        }
    }
}
