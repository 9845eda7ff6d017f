//! Requests polls from other servers: a worker may have fewer open polls than there are servers, or be connected to one
//! server only, and must get the tasks of all shards (decision 091).
//!
//! ```text
//!   tasks wait, no local poll ──RemoteBacklog──► peers: a poll waits, no task for it ──ForwardPoll──► claimed as usual
//! ```
//!
//! This module counts the tasks that lack a poll and sends the requests. `poll_search.rs` chooses the servers.

use std::collections::{BTreeMap, BTreeSet};

use lh_machine::state::queues::QueueLength;
use lh_machine::{Command, State, extensions::COMPUTING_TASK, internal::command::Kind, step_queues};
use tokio::time::Instant;

use super::{
    claims::{ClaimPlanner, QueueKey},
    poll_search::PollSearch,
};
use crate::ports::{ShardMessage, TaskBacklog};
use crate::shard::{replica_core::ReplicaCore, replication::consensus::Consensus};

/// Number of ticks for which a claim of a local worker shows that local workers serve its queue: at least one whole
/// tick.
const LOCAL_CLAIM_TICKS: u32 = 2;

/// Polls that this leader has requested from other servers.
#[derive(Debug, Default)]
pub struct RemotePolls {
    /// The servers that may have polls, as of the latest tick. A single server has none, and skips everything else.
    servers: Vec<u64>,
    /// Queues that have lacked polls recently.
    queues: BTreeMap<QueueKey, ShortQueue>,
    /// Number of claims of each queue in the batch in flight.
    claims: BTreeMap<QueueKey, usize>,
    /// Whether anything has happened since the last update that may make a request due.
    has_changed: bool,
    deadline: Option<Instant>,
}

/// A queue that has lacked polls.
#[derive(Debug, Default)]
struct ShortQueue {
    search: PollSearch,
    /// Number of forwarded polls that wait for the next batch.
    arrived_polls: usize,
    /// Remaining ticks for which it counts as served by local workers.
    local_ticks: u32,
}

impl RemotePolls {
    /// Updates the list of servers, and lets requests age.
    pub fn on_tick<C: Consensus>(&mut self, core: &ReplicaCore<C>) {
        self.servers = other_servers(core);
        if self.servers.is_empty() {
            return *self = Self::default();
        }
        for queue in self.queues.values_mut() {
            queue.search.on_tick();
            queue.local_ticks = queue.local_ticks.saturating_sub(1);
        }
        self.queues.retain(|_, queue| !queue.search.has_expired());
        self.has_changed = true;
    }

    /// Records the claims of a new batch.
    pub fn on_claims_planned(&mut self, commands: &[Command]) {
        if self.servers.is_empty() {
            return;
        }
        for command in commands {
            let Some(Kind::ClaimTask(claim)) = &command.kind else { continue };
            let name = claim.task_def_name.as_str();
            // The steps of a workflow also count as tasks of the queue that all workflows share.
            let shared = (name != COMPUTING_TASK && step_queues::is_step_queue(name)).then_some(COMPUTING_TASK);
            for name in shared.into_iter().chain([name]) {
                *self.claims.entry((command.tenant.clone(), name.to_owned())).or_default() += 1;
            }
        }
        for (key, queue) in &mut self.queues {
            let arrived_polls = std::mem::take(&mut queue.arrived_polls);
            if self.claims.get(key).is_some_and(|claims| *claims > arrived_polls) {
                queue.local_ticks = LOCAL_CLAIM_TICKS;
            }
        }
        self.has_changed = true;
    }

    /// Records that the batch in flight was applied.
    pub fn on_batch_applied(&mut self) {
        self.claims.clear();
        self.has_changed = true;
    }

    /// Records that a server has forwarded a poll. `None` = the poll is of this server, or has been counted before.
    pub fn on_poll_arrived(&mut self, key: &QueueKey, server: Option<u64>) {
        let Some(queue) = self.queues.get_mut(key) else { return };
        queue.arrived_polls += 1;
        if let Some(server) = server {
            queue.search.on_poll_arrived(server);
        }
        self.has_changed = true;
    }

    /// Returns when [`Self::update`] must be called at the latest.
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Sends and withdraws requests. Call it after each attempt to close a batch.
    pub fn update<C>(&mut self, core: &ReplicaCore<C>, planner: &ClaimPlanner) {
        if self.servers.is_empty() {
            return;
        }
        let now = Instant::now();
        if !std::mem::take(&mut self.has_changed) && self.deadline.is_none_or(|deadline| now < deadline) {
            return;
        }
        let state = &core.parts.state;
        self.count_unserved(state, planner);
        let mut messages: BTreeMap<u64, Vec<TaskBacklog>> = BTreeMap::new();
        for ((tenant, task_def), queue) in &mut self.queues {
            for (server, tasks) in queue.search.take_requests(now, &self.servers) {
                // If local workers serve the queue, its age is outdated at once, and would draw polls from servers that
                // need them. `i64::MAX` asks only for polls that no other task needs.
                let shows_age = tasks > 0 && queue.local_ticks == 0;
                let since_ms = state.queued_since_ms(tenant, task_def).filter(|_| shows_age).unwrap_or(i64::MAX);
                let backlog = TaskBacklog { tenant: tenant.clone(), task_def: task_def.clone(), tasks, since_ms };
                messages.entry(server).or_default().push(backlog);
            }
        }
        self.deadline = self.queues.values().filter_map(|queue| queue.search.deadline()).min();
        for (server, backlogs) in messages {
            core.parts.network.forward_request(core.parts.shard, server, ShardMessage::RemoteBacklog(backlogs));
        }
    }

    fn count_unserved(&mut self, state: &State, planner: &ClaimPlanner) {
        for ((tenant, task_def), queue) in self.queues.iter_mut().filter(|(_, queue)| !queue.search.is_idle()) {
            queue.search.unserved_tasks = queue.search.unserved_tasks.min(state.queue_length(tenant, task_def));
        }
        for QueueLength { tenant, name: task_def, length } in state.queues() {
            let key = (tenant.to_owned(), task_def.to_owned());
            if planner.may_have_polls(&key) {
                continue;
            }
            let unserved = length.saturating_sub(self.claims.get(&key).copied().unwrap_or(0));
            if unserved > 0 || self.queues.contains_key(&key) {
                self.queues.entry(key).or_default().search.unserved_tasks = unserved;
            }
        }
    }
}

/// Returns the servers that may have polls: the other members of the group, and servers without a replica.
fn other_servers(core: &ReplicaCore<impl Consensus>) -> Vec<u64> {
    let group = core.parts.consensus.status();
    let members = group.voters.into_iter().chain(group.learners);
    let servers = members.chain(core.parts.network.responsive_servers()).filter(|server| *server != group.leader);
    servers.collect::<BTreeSet<u64>>().into_iter().collect()
}
