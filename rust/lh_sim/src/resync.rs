//! Copies data to servers that lack compacted log entries. Each gets a copy of a peer's data, and keeps its number and
//! its votes (decision 028).

use std::{collections::BTreeMap, future::pending, time::Duration};

use lh_core::ports::GroupStatus;
use tokio::time::{Instant, sleep};

use crate::{
    checker::Violation,
    fault_counts::FaultKind,
    history::HistoryEvent,
    membership::{CAUGHT_UP_ENTRIES, lag, led_groups},
    random::Random,
    server::ServerProcess,
    simulated_cluster::SimulatedCluster,
};

/// Interval between two checks of the groups.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Time in which all servers must have the log once the faults have stopped.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(90);

/// Copies that are tried before a server continues with its old data: a copy may lack the server's latest confirmed
/// entries.
const ATTEMPTS_MAX: usize = 10;

/// Copies data to lagging servers for the whole simulation, because a server may lack entries after the last fault,
/// too.
///
/// Returns only if a rule is violated.
pub async fn resync_lagging(cluster: &SimulatedCluster, mut random: Random) -> Violation {
    if cluster.simulation.plan.servers == 1 {
        return pending().await;
    }
    let mut leaders = BTreeMap::new();
    loop {
        let mut lagging = BTreeMap::new();
        for (server, process) in &cluster.running() {
            for (shard, group) in process.groups().await {
                if group.needs_data_copy && cluster.common_shards().contains(&shard) {
                    lagging.insert(*server, group.leader);
                }
                if group.leader == *server {
                    count_leader(cluster, process, (shard, *server), &mut leaders);
                }
            }
        }
        for (server, leader) in lagging {
            if let Err(violation) = resync(cluster, server, leader, &mut random).await {
                return violation;
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Waits until the faults have stopped and each server has the log.
///
/// # Errors
/// A server does not catch up in time.
pub async fn wait_all_caught_up(cluster: &SimulatedCluster) -> Result<(), Violation> {
    let mut fault_free_since = None;
    loop {
        if cluster.simulation.is_fault_free() {
            let led = led_groups(&cluster.running()).await;
            let all_have = led.iter().all(|led| all_caught_up(&led.group));
            if led.len() == cluster.shards().len() && all_have {
                return Ok(());
            }
            if fault_free_since.get_or_insert_with(Instant::now).elapsed() > CATCH_UP_TIMEOUT {
                let text = format!("a server never gets the log, although nothing is broken: {led:?}");
                return Err(Violation { rule: "I20", text });
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Counts changes of leaders, and leaders that use the time of their peers.
fn count_leader(
    cluster: &SimulatedCluster,
    process: &ServerProcess,
    (shard, leader): (u32, u64),
    leaders: &mut BTreeMap<u32, u64>,
) {
    if leaders.insert(shard, leader).is_some_and(|before| before != leader) {
        cluster.simulation.fault_counters.count(FaultKind::LeaderChanged);
    }
    if cluster.server(leader).is_some_and(|simulated_server| simulated_server.uses_cluster_time(process)) {
        cluster.simulation.fault_counters.count(FaultKind::ClusterTimeUsed);
    }
}

/// Returns whether all other members have nearly all of the log, and can get the remaining entries.
pub fn all_caught_up(group: &GroupStatus) -> bool {
    group.progress.iter().all(|other| lag(group, other) <= CAUGHT_UP_ENTRIES && !other.needs_data_copy)
}

/// Ends the server's process and starts the next one with a copy, preferably of the leader's data. The server continues
/// with its old data if no copy is available: two servers may each lack entries that the other one has.
async fn resync(cluster: &SimulatedCluster, server: u64, leader: u64, random: &mut Random) -> Result<(), Violation> {
    let Some(simulated_server) = cluster.server(server) else { return Ok(()) };
    let mut copy = cluster.copy_for(server, Some(leader), random).await;
    if copy.is_none() {
        return Ok(());
    }
    cluster
        .simulation
        .record(HistoryEvent::Disturbed { how: format!("server {server} gets a copy of another one's data") });
    let start_guard = simulated_server.start_lock.lock().await;
    let was_final = simulated_server.end_settled();
    simulated_server.process().iter().for_each(|process| process.kill());
    for _ in 0..ATTEMPTS_MAX {
        if let Some(copy) = copy.take()
            && simulated_server.renew(copy)?
        {
            cluster.simulation.fault_counters.count(FaultKind::Resynced);
            break;
        }
        sleep(CHECK_INTERVAL).await;
        copy = cluster.copy_for(server, Some(leader), random).await;
    }
    drop(start_guard);
    if was_final { simulated_server.supervise(random.fork()).await } else { Ok(()) }
}
