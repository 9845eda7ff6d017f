//! Requests polls from other servers: a worker may be connected to one server only, and must get the tasks of all
//! shards (decision 025).
//!
//! ```text
//!   tasks wait, no local poll ──RemoteBacklog──► peers: a poll waits, no task for it ──ForwardPoll──► claimed as usual
//! ```
//!
//! Where workers poll at every server, no task waits from one tick to the next unless all workers are busy, so hardly
//! any polls are requested.

use std::collections::{BTreeMap, BTreeSet};

use lh_machine::State;

use super::{limits, replica_core::ReplicaCore};
use crate::ports::{ShardMessage, TaskBacklog};
use crate::shard::{batching::claims::QueueKey, replication::consensus::Consensus};

/// Polls that this leader has requested from other servers.
#[derive(Debug, Default)]
pub struct RemotePolls {
    requests: BTreeMap<QueueKey, PollRequest>,
    /// Queues that are served by workers of other servers only, with the remaining ticks of this assumption. Their
    /// backlog is reported at once.
    remote_queues: BTreeMap<QueueKey, u32>,
    /// Number of closed batches.
    batches: u64,
}

/// Requested polls of one queue.
#[derive(Debug, Default)]
struct PollRequest {
    /// Time at which its oldest task was scheduled, as of the latest tick.
    since_ms: Option<i64>,
    /// Requested polls that have not arrived.
    outstanding_polls: usize,
    /// Ticks since the latest request.
    ticks: u32,
    /// Batch count when the latest polls arrived, and their number: the next batch claims tasks for them.
    arrived_polls: (u64, usize),
}

impl RemotePolls {
    /// Requests polls for tasks that have waited since the previous tick, and repeats requests that peers may have
    /// dropped.
    pub fn on_tick<C: Consensus>(&mut self, core: &ReplicaCore<C>) {
        let state = &core.parts.state;
        let is_idle = self.remote_queues.is_empty() && state.queues().is_empty();
        let peers = if is_idle { Vec::new() } else { other_servers(core) };
        if peers.is_empty() {
            return *self = Self::default();
        }
        self.requests.retain(|(tenant, task_def), _| state.queue_length(tenant, task_def) > 0);
        self.remote_queues.retain(|_, ticks| {
            *ticks -= 1;
            *ticks > 0
        });
        let mut backlogs = Vec::new();
        for (tenant, task_def, tasks) in state.queues() {
            let queue = (tenant.to_owned(), task_def.to_owned());
            let since_ms = state.queued_since_ms(tenant, task_def);
            let repeat_ticks = if self.remote_queues.contains_key(&queue) { 1 } else { limits::BACKLOG_REPORT_TICKS };
            let request = self.requests.entry(queue).or_default();
            request.ticks += 1;
            let has_waited = std::mem::replace(&mut request.since_ms, since_ms) == since_ms;
            if has_waited && (request.outstanding_polls == 0 || request.ticks > repeat_ticks) {
                backlogs.push(request.request(tenant, task_def, tasks));
            }
        }
        send_backlog(core, &peers, backlogs);
    }

    /// Requests polls at once for new tasks that no local worker will take.
    pub fn on_batch_applied<C: Consensus>(&mut self, core: &ReplicaCore<C>) {
        if self.remote_queues.is_empty() {
            return;
        }
        let mut backlogs = Vec::new();
        for queue @ (tenant, task_def) in self.remote_queues.keys() {
            let tasks = core.parts.state.queue_length(tenant, task_def);
            if tasks == 0 {
                self.requests.remove(queue);
                continue;
            }
            let request = self.requests.entry(queue.clone()).or_default();
            let unclaimed = request.unclaimed_polls(self.batches);
            if request.outstanding_polls == 0 && tasks > unclaimed {
                request.since_ms = core.parts.state.queued_since_ms(tenant, task_def);
                backlogs.push(request.request(tenant, task_def, tasks - unclaimed));
            }
        }
        if !backlogs.is_empty() {
            send_backlog(core, &other_servers(core), backlogs);
        }
    }

    /// Records that a batch was closed, with claims for all polls that had arrived.
    pub fn on_batch_closed(&mut self) {
        self.batches += 1;
    }

    /// Records that a forwarded poll has arrived. Returns the length of the queue and the time of its oldest task, or
    /// `None` if no task waits for the poll.
    pub fn on_poll_arrived(&mut self, state: &State, queue: &QueueKey) -> Option<(usize, i64)> {
        let Some(since_ms) = state.queued_since_ms(&queue.0, &queue.1) else {
            self.requests.remove(queue);
            return None;
        };
        if let Some(request) = self.requests.get_mut(queue) {
            request.outstanding_polls = request.outstanding_polls.saturating_sub(1);
            request.arrived_polls = (self.batches, request.unclaimed_polls(self.batches) + 1);
        }
        Some((state.queue_length(&queue.0, &queue.1), since_ms))
    }

    /// Records that no local worker polls this queue.
    pub fn mark_remote(&mut self, queue: QueueKey) {
        self.remote_queues.insert(queue, limits::REMOTE_WORKERS_TTL_TICKS);
    }
}

impl PollRequest {
    /// Returns the number of polls that arrived since the last batch and are not claimed yet.
    fn unclaimed_polls(&self, batches: u64) -> usize {
        if self.arrived_polls.0 == batches { self.arrived_polls.1 } else { 0 }
    }

    fn request(&mut self, tenant: &str, task_def: &str, tasks: usize) -> TaskBacklog {
        (self.outstanding_polls, self.ticks) = (tasks, 0);
        let since_ms = self.since_ms.unwrap_or_default();
        TaskBacklog { tenant: tenant.to_owned(), task_def: task_def.to_owned(), tasks, since_ms }
    }
}

/// Returns the servers that may have polls: the other members of the group, and servers without a replica.
fn other_servers(core: &ReplicaCore<impl Consensus>) -> Vec<u64> {
    let group = core.parts.consensus.status();
    let members = group.voters.into_iter().chain(group.learners);
    let servers = members.chain(core.parts.network.responsive_servers()).filter(|server| *server != group.leader);
    servers.collect::<BTreeSet<u64>>().into_iter().collect()
}

fn send_backlog<C>(core: &ReplicaCore<C>, peers: &[u64], backlogs: Vec<TaskBacklog>) {
    if !backlogs.is_empty() {
        for peer in peers {
            core.parts.network.forward_request(core.parts.shard, *peer, ShardMessage::RemoteBacklog(backlogs.clone()));
        }
    }
}
