//! Adds servers to a cluster and removes others while it works. It chooses the next step of a group as real leaders do
//! (`python/littlehorse/_server/cluster/membership/group_plan.py`): each leader handles its own group.
//!
//! [`MembershipDriver`] lists the servers that the cluster should have in `servers`. `join` and `remove` edit that
//! list, and call `wait_until`, which sends each leader the `next_step` of its group until all groups match the list. A
//! new server becomes a learner, gets a copy of the data, and becomes a voter once it has caught up.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use lh_core::ports::{GroupRequest, GroupStatus, MemberChange, PeerProgress};
use lh_machine::mutants::{self, Mutant};
use tokio::{
    sync::{mpsc::UnboundedSender, oneshot},
    time::{Instant, sleep},
};

use crate::{
    checker::Violation,
    fault_counts::FaultKind,
    history::HistoryEvent,
    random::Random,
    server::ServerProcess,
    simulated_cluster::{SimulatedCluster, is_member},
    simulated_server::SimulatedServer,
};

/// Number of voters from which on a group can lose one.
const VOTERS_MIN: usize = 3;

/// Lag up to which a replica counts as caught up.
pub const CAUGHT_UP_ENTRIES: u64 = 20;

/// Interval between two checks of the groups.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(150);

/// Time in which a change must be done once the faults have stopped.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Time for which a server lacks the latest entries, in ms.
const BEHIND_MS: u64 = 3_000;
/// Time for which the only server that still has them is then absent, in ms: some elections.
const AWAY_MS: u64 = 8_000;

/// State of a server that belongs to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberState {
    /// It gets the log and has no process yet.
    Joining,
    Member,
}

/// A leader's next step for its group.
pub enum GroupStep {
    Change(Vec<MemberChange>),
    Transfer(u64),
}

impl GroupStep {
    /// Sends the step to the leader of a shard. The next check of the group shows the result.
    pub fn send(self, running: &[(u64, Arc<ServerProcess>)], shard: u32, leader: u64) {
        let Some((_, process)) = running.iter().find(|(server, _)| *server == leader) else { return };
        let (reply, _) = oneshot::channel();
        let request = match self {
            Self::Change(changes) => GroupRequest::ChangeMembers { changes, reply },
            Self::Transfer(to) => GroupRequest::Transfer { to, reply },
        };
        process.send_group_request(shard, request);
    }
}

/// The group of a shard that has a leader.
#[derive(Debug)]
pub struct LedGroup {
    /// Number of the shard.
    pub shard: u32,
    /// Number of the server that leads it.
    pub leader: u64,
    /// The status as the leader reports it.
    pub group: GroupStatus,
}

/// Changes the members of the cluster.
pub struct MembershipDriver {
    pub(crate) cluster: Arc<SimulatedCluster>,
    /// Receives the servers whose processes must be started.
    started_servers: UnboundedSender<Arc<SimulatedServer>>,
    servers: BTreeMap<u64, MemberState>,
    /// Highest server number so far. Numbers are not reused.
    last: u64,
    pub(crate) random: Random,
}

impl MembershipDriver {
    /// Creates a driver for a cluster that has its founders.
    pub fn new(
        cluster: Arc<SimulatedCluster>,
        started_servers: UnboundedSender<Arc<SimulatedServer>>,
        random: Random,
    ) -> Self {
        let servers: BTreeMap<u64, MemberState> =
            cluster.network.founders.iter().map(|server| (*server, MemberState::Member)).collect();
        Self { cluster, started_servers, last: servers.len() as u64, servers, random }
    }

    /// Adds servers until the cluster has its size, then replaces random ones until the faults stop.
    ///
    /// # Errors
    /// A change does not finish.
    pub async fn change(mut self) -> Result<(), Violation> {
        let (simulation, plan) = (self.cluster.simulation.clone(), self.cluster.simulation.plan);
        if plan.servers == 1 {
            return Ok(());
        }
        while self.servers.len() < plan.servers as usize {
            self.join().await?;
        }
        while let Some(mean_ms) = plan.change_ms.filter(|_| !simulation.is_fault_free()) {
            tokio::select! {
                () = sleep(Duration::from_millis(self.random.within(1..mean_ms * 2))) => {
                    if plan.moves_replicas { self.change_placement().await? } else { self.replace().await? }
                }
                () = simulation.on_faults_stopped.notified() => {}
            }
        }
        self.wait_placed().await?;
        let members = self.servers.len();
        self.wait_until("all members have their place", |group| members < VOTERS_MIN || group.voters.len() == members)
            .await
    }

    /// Adds a server before or after another one is removed or lost with its disks.
    async fn replace(&mut self) -> Result<(), Violation> {
        let members: Vec<u64> = self.servers.keys().copied().collect();
        let old = *self.random.pick(&members);
        match self.random.within(0..4) {
            // A group of two cannot lose a voter.
            choice if choice == 0 || members.len() < VOTERS_MIN => {
                self.join().await?;
                return self.remove(old).await;
            }
            1..=3 if self.can_lose_one().await => {
                let lost = self.lose_server(old).await;
                if mutants::is_on(Mutant::WipedServerReturns) {
                    return Ok(());
                }
                self.remove(lost).await?;
            }
            _ => self.remove(old).await?,
        }
        self.join().await
    }

    /// Loses a server with its disks: `one`, or the only one that has the latest entries beside a leader that is then
    /// isolated for a while. No replica without these entries may become leader (I1). Returns the number of the lost
    /// server.
    async fn lose_server(&mut self, one: u64) -> u64 {
        let led = led_groups(&self.cluster.running()).await;
        let groups: Vec<_> = led.iter().filter(|led| led.group.voters.len() == VOTERS_MIN).collect();
        if groups.is_empty() || self.random.chance(20) {
            self.lose_disks(one);
            return one;
        }
        let LedGroup { leader, group, .. } = self.random.pick(&groups);
        let followers: Vec<u64> = group.voters.iter().copied().filter(|voter| voter != leader).collect();
        let at = self.random.within(0..2) as usize;
        let (lost, behind) = (followers[at], followers[1 - at]);
        let network = &self.cluster.network;
        network.set_isolated(behind, true);
        sleep(Duration::from_millis(self.random.within(500..BEHIND_MS))).await;
        self.lose_disks(lost);
        network.set_isolated(*leader, true);
        network.set_isolated(behind, false);
        self.record(format!("server {leader} is alone, server {behind} was"));
        self.cluster.simulation.fault_counters.count(FaultKind::MajorityLost);
        sleep(Duration::from_millis(self.random.within(AWAY_MS / 2..AWAY_MS))).await;
        self.cluster.network.set_isolated(*leader, false);
        lost
    }

    pub(crate) fn lose_disks(&self, server: u64) {
        self.record(format!("server {server} is lost with its disks"));
        self.cluster.simulation.fault_counters.count(FaultKind::DisksLost);
        let Some(simulated_server) = self.cluster.server(server) else { return };
        if mutants::is_on(Mutant::WipedServerReturns) {
            simulated_server.wipe();
        } else {
            simulated_server.retire();
        }
    }

    /// Returns whether a majority of each group remains without any one of its voters, and all replicas know the
    /// voters. A replica that learns of a new voter late may count the majority of a smaller group.
    pub(crate) async fn can_lose_one(&self) -> bool {
        let running = self.cluster.running();
        let led = led_groups(&running).await;
        // A replica that lacks compacted entries cannot get them without the replica that has them.
        let has_enough = |group: &GroupStatus| {
            let all_have = group.progress.iter().all(|other| !other.needs_data_copy);
            !group.is_changing && group.voters.len() >= VOTERS_MIN && all_have
        };
        let mut is_known = running.len() == self.servers.len();
        for (_, process) in &running {
            for (shard, group) in process.groups().await {
                is_known &= led.iter().any(|led| led.shard == shard && led.group.voters == group.voters);
            }
        }
        let is_led = led.len() == self.cluster.shards().len();
        is_led && is_known && led.iter().all(|led| has_enough(&led.group))
    }

    pub(crate) fn record(&self, how: String) {
        self.cluster.simulation.record(HistoryEvent::Disturbed { how });
    }

    /// Adds a new server to every group, gives it a copy of the data, and starts its process.
    pub(crate) async fn join(&mut self) -> Result<(), Violation> {
        self.last += 1;
        let new = self.last;
        self.record(format!("server {new} joins"));
        self.servers.insert(new, MemberState::Joining);
        let devices = loop {
            self.wait_until("a new server gets its place", |group| is_member(group, new)).await?;
            if let Some(devices) = self.cluster.copy_for(new, None, &mut self.random).await {
                break devices;
            }
            sleep(CHECK_INTERVAL).await;
        };
        let simulated_server = self.cluster.add(new, devices, &mut self.random);
        // The receiver exists for as long as servers can be added.
        let _ = self.started_servers.send(simulated_server);
        self.cluster.simulation.fault_counters.count(FaultKind::Joined);
        self.servers.insert(new, MemberState::Member);
        self.wait_until("a new server has the log", |group| {
            let has_log = |other: &&PeerProgress| other.id == new && lag(group, other) <= CAUGHT_UP_ENTRIES;
            group.leader == new || group.progress.iter().any(|other| has_log(&other))
        })
        .await
    }

    pub(crate) async fn remove(&mut self, old: u64) -> Result<(), Violation> {
        self.record(format!("server {old} is removed"));
        self.servers.remove(&old);
        self.wait_until("a server is removed", |group| !is_member(group, old)).await?;
        self.cluster.server(old).iter().for_each(|simulated_server| simulated_server.retire());
        self.cluster.network.set_isolated(old, true);
        self.cluster.network.forget(old);
        self.cluster.simulation.fault_counters.count(FaultKind::Removed);
        Ok(())
    }

    /// Executes the steps that the groups of all servers need until each of them satisfies `is_reached`.
    pub(crate) async fn wait_until(
        &self,
        what: &str,
        is_reached: impl Fn(&GroupStatus) -> bool,
    ) -> Result<(), Violation> {
        let mut fault_free_since = None;
        loop {
            let running = self.cluster.running();
            let (shards, mut led) = (self.cluster.common_shards(), led_groups(&running).await);
            led.retain(|led| shards.contains(&led.shard));
            let mut is_finished = !running.is_empty() && led.len() == shards.len();
            let leaders: BTreeSet<u64> = led.iter().map(|led| led.leader).collect();
            for LedGroup { shard, leader, group } in &led {
                is_finished &= is_reached(group) && !group.is_changing;
                if let Some(step) = next_step(group, (*leader, &leaders), &self.servers) {
                    is_finished = false;
                    step.send(&running, *shard, *leader);
                }
            }
            if is_finished {
                return Ok(());
            }
            if self.cluster.simulation.is_fault_free()
                && fault_free_since.get_or_insert_with(Instant::now).elapsed() > CHANGE_TIMEOUT
            {
                let text = format!("not done without faults: {what}; {:?}, {led:?}", self.servers);
                return Err(Violation { rule: "I20", text });
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Returns the status of all groups that have a leader. If two replicas consider themselves leader, the later term
/// counts.
pub async fn led_groups(running: &[(u64, Arc<ServerProcess>)]) -> Vec<LedGroup> {
    let mut led: BTreeMap<u32, LedGroup> = BTreeMap::new();
    for (server, process) in running {
        for (shard, group) in process.groups().await {
            let is_later = led.get(&shard).is_none_or(|other| other.group.term < group.term);
            if group.leader == *server && is_later {
                led.insert(shard, LedGroup { shard, leader: *server, group });
            }
        }
    }
    led.into_values().collect()
}

/// Returns the number of entries that a peer lacks, as far as the leader knows.
pub fn lag(group: &GroupStatus, other: &PeerProgress) -> u64 {
    group.last_index.saturating_sub(other.matched)
}

/// Returns the next step of a group that the server `leader_id` leads; `leaders` are those of all groups. `None` = none
/// at the moment. `servers` are those that the cluster should have.
///
/// A leader that must leave first hands its group to a voter that is up to date. Otherwise, the step is one change:
///
/// * Servers that must leave are removed, unless they still lead a group.
/// * New servers are added as learners.
/// * Learners that are up to date become voters, if the group then has `VOTERS_MIN` voters or its leader must leave.
fn next_step(
    group: &GroupStatus,
    (leader_id, leaders): (u64, &BTreeSet<u64>),
    servers: &BTreeMap<u64, MemberState>,
) -> Option<GroupStep> {
    if group.is_changing {
        return None;
    }
    let is_up_to_date = |server: &u64| {
        let other = group.progress.iter().find(|other| other.id == *server);
        servers.get(server) == Some(&MemberState::Member)
            && other.is_some_and(|other| other.recent_active && lag(group, other) <= CAUGHT_UP_ENTRIES)
    };
    if !servers.contains_key(&leader_id)
        && let Some(successor) = group.voters.iter().copied().find(is_up_to_date)
    {
        return Some(GroupStep::Transfer(successor));
    }
    let members: BTreeSet<u64> = group.voters.iter().chain(&group.learners).copied().collect();
    let voters: BTreeSet<u64> = group.voters.iter().copied().collect();
    let staying: BTreeSet<u64> = voters.iter().copied().filter(|server| servers.contains_key(server)).collect();
    let able: BTreeSet<u64> = group.learners.iter().copied().filter(is_up_to_date).collect();
    let can_vote = staying.union(&able).count() >= VOTERS_MIN || !servers.contains_key(&leader_id);
    let promoted = if can_vote { able } else { BTreeSet::new() };
    let mut removed: BTreeSet<u64> =
        members.iter().copied().filter(|server| !servers.contains_key(server) && !leaders.contains(server)).collect();
    let next: BTreeSet<u64> = staying.union(&promoted).copied().chain([leader_id]).collect();
    let can_confirm = |server: &&u64| {
        let mut others = group.progress.iter();
        **server == leader_id
            || others.any(|other| other.id == **server && other.recent_active && !other.needs_data_copy)
    };
    // Voters are removed only if a majority of the next voters responds, because the group would otherwise be stuck.
    if 2 * next.iter().filter(can_confirm).count() <= next.len() {
        removed.retain(|server| !voters.contains(server));
    }
    let new = servers.keys().filter(|server| !members.contains(server)).map(|server| MemberChange::AddLearner(*server));
    let changes: Vec<MemberChange> = removed
        .into_iter()
        .map(MemberChange::Remove)
        .chain(new)
        .chain(promoted.into_iter().map(MemberChange::AddVoter))
        .collect();
    (!changes.is_empty()).then_some(GroupStep::Change(changes))
}
