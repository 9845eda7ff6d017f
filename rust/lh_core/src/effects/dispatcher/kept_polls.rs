//! Keeps new polls at this server for a moment while its own shards use their queue (04/E-4011).
//!
//! A worker polls again when it reports a task, and the report mostly brings the next task. If the poll were forwarded
//! in between, that task would have to ask for another poll, and a busy cluster would forward all its polls back and
//! forth.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Dispatcher, PollQueue};
use crate::effects::limits;

/// Polls of one queue that another server needs. They are forwarded if no local task has taken them by `until`.
pub struct KeptPolls {
    pub until: Instant,
    pub tenant: Arc<str>,
    pub task_def: Arc<str>,
    /// Number of the newest poll.
    pub last_number: u64,
}

/// How the shards of this server use a queue.
#[derive(Default)]
pub struct LocalUse {
    /// When a shard has last taken a local poll, and since when its tasks had waited, in ms since the epoch.
    pub latest_claim: Option<(Instant, i64)>,
    /// Whether there are [`KeptPolls`] of the queue.
    pub has_kept_polls: bool,
    /// Polls up to this number have been kept until their deadline, so they are not kept again.
    released_number: u64,
}

impl PollQueue {
    /// Returns since when local tasks have waited, which is compared with the backlogs of other servers. If no local
    /// shard waits but the oldest poll should be kept, the time of the latest local claim's tasks is used. `None` means
    /// that there is no local demand.
    pub(super) fn local_demand_ms(&self) -> Option<i64> {
        self.waiting_shards.oldest_ms().or_else(|| {
            let (claimed_at, since_ms) = self.local_use.latest_claim?;
            let (oldest_poll, _) = self.polls.first_key_value()?;
            let is_kept =
                *oldest_poll > self.local_use.released_number && claimed_at.elapsed() < limits::KEPT_POLL_TIME;
            is_kept.then_some(since_ms)
        })
    }
}

impl Dispatcher {
    /// Forwards the kept polls whose time is over. Returns the next deadline of kept polls.
    pub(super) fn release_kept_polls(&self) -> Option<Instant> {
        loop {
            let mut state = self.lock();
            let until = state.kept_polls.front()?.until;
            if until > Instant::now() {
                return Some(until);
            }
            let KeptPolls { tenant, task_def, last_number, .. } = state.kept_polls.pop_front()?;
            if let Some(queue) = state.queues.get_mut(&tenant).and_then(|queues| queues.get_mut(&task_def)) {
                queue.local_use.has_kept_polls = false;
                queue.local_use.released_number = last_number;
            }
            drop(state);
            self.forward_polls(&tenant, &task_def);
        }
    }
}
