//! Sets one of three clocks wrong by a minute or more. Its server must use the time of the other two (decision 018).

use std::{sync::Arc, time::Duration};

use tokio::time::sleep;

use crate::{membership::led_groups, random::Random, simulated_cluster::SimulatedCluster};

/// Sets the clock of a server that leads a shard wrong, once, while faults are injected.
pub async fn set(cluster: Arc<SimulatedCluster>, mut random: Random) {
    let Some(offset_ms) = cluster.simulation.plan.large_skew_ms else { return };
    while !cluster.simulation.is_fault_free() {
        sleep(Duration::from_millis(random.within(500..4_000))).await;
        let running = cluster.running();
        let led = led_groups(&running).await;
        if led.is_empty() || cluster.simulation.is_fault_free() {
            continue;
        }
        let leader = &random.pick(&led).leader;
        let process = running.iter().find(|(server, _)| server == leader).map(|(_, process)| process);
        // A process that has just started and reaches only one peer cannot decide which of two clocks is wrong.
        let is_current = |process: &&Arc<_>| {
            let current = cluster.server(*leader).and_then(|simulated_server| simulated_server.process());
            current.is_some_and(|current| Arc::ptr_eq(&current, process))
        };
        if process.filter(is_current).is_some_and(|process| process.statuses.clock.has_majority()) {
            cluster.server(*leader).iter().for_each(|simulated_server| simulated_server.set_large_skew(offset_ms));
            return;
        }
    }
}
