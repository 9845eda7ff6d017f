//! Sums up the waiting tasks, the running tasks and the workers of each TaskDef, for the metrics of a server.

use std::collections::BTreeMap;

use super::{State, queues::QueueLength};
use crate::step_queues;

/// The share of one shard in the work of a TaskDef.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskLoad {
    /// Number of attempts that wait for a worker.
    pub waiting: usize,
    /// Time for which the oldest of them has waited.
    pub waited_ms: i64,
    /// Number of attempts that workers had at the last flush.
    pub running: usize,
    /// Number of registered workers. One shard has those of a TaskDef.
    pub workers: usize,
}

impl State {
    /// Returns the load of each TaskDef that has any, by tenant and name.
    pub fn task_loads(&self, now_ms: i64) -> BTreeMap<(String, String), TaskLoad> {
        let mut loads: BTreeMap<(String, String), TaskLoad> = BTreeMap::new();
        for QueueLength { tenant, name: queue, .. } in self.queues.lengths() {
            let Some(scheduled_ms) = self.queues.oldest_scheduled_ms(tenant, queue) else { continue };
            let load = loads.entry((tenant.to_owned(), step_queues::task_def_of(queue).to_owned())).or_default();
            load.waiting += self.queues.waiting(tenant, queue);
            load.waited_ms = load.waited_ms.max(now_ms.saturating_sub(scheduled_ms));
        }
        for (names, running) in self.claims.counts() {
            loads.entry(names.clone()).or_default().running = *running;
        }
        for group in self.worker_groups.sizes(now_ms) {
            loads.entry((group.tenant, step_queues::task_def_of(&group.queue).to_owned())).or_default().workers +=
                group.workers;
        }
        loads
    }
}
