//! Plans the claims of a batch (04/TW-20 to TW-23). The whole policy is in this module and in `claims/`.
//!
//! Each command that could add a task to a queue takes one waiting poll of it; a non-empty queue takes as many polls as
//! it has entries. A wrong guess returns the poll to its position, and costs the shard one more batch.
//!
//! `plan` looks only at the `candidates` and at the queues that the batch's commands may feed. A queue leaves the
//! candidates with each plan, and must come back whenever it might match a poll:
//!
//! * Normally `on_batch_applied` adds it again, if it still has entries.
//! * If it got too few polls, it is in `short_of_polls`, and comes back with `on_poll_waiting`.
//! * If the run of an entry is not in memory, it is in `fetching` and gets no claims until `on_fetched`.
//!
//! A *hint* is a task that a command of the batch is expected to add. A *holder* is the worker that has a run in
//! memory.

mod holders;
mod steps;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use lh_machine::{
    Command, MachineVersion, State, incompatible_tasks,
    internal::{ClaimTask, command::Kind},
    missing_records, queued_activations,
    state::queues::QueueLength,
    step_queues,
    version::{NAMED_CLAIMS, STEP_QUEUES},
};

use crate::ports::{ClaimSource, PollDemand};
use crate::shard::limits;

/// Tenant and TaskDef of a task queue.
pub type QueueKey = (String, String);

/// In a queue that is ordered by priorities or keys, a claim takes the oldest task after this many claims: nothing
/// waits forever, and urgent tasks lose at most this share.
const CLAIMS_PER_OLDEST_TASK: usize = 8;

/// If a command adds at most this many tasks, they go to the worker that has their run in memory. If it adds more, they
/// are spread over all workers.
const KEPT_TASKS_MAX: usize = 3;

/// Recent claims of an *ordered* queue, whose tasks a limit sorts by priority or key instead of by arrival.
#[derive(Debug, Default)]
struct OrderedClaims {
    /// Number of claims since the oldest task was taken.
    since_oldest: usize,
    /// Time of the latest claim.
    served_ms: i64,
}

/// State of polls and queues between two batches.
#[derive(Debug)]
pub struct ClaimPlanner {
    shard: u32,
    /// Queues that may have an entry for a waiting poll.
    candidates: BTreeSet<QueueKey>,
    /// Queues that got fewer polls than they could use. The dispatcher announces their next poll, so they need not be
    /// checked until then.
    short_of_polls: BTreeSet<QueueKey>,
    /// Queues whose next entry is being fetched.
    fetching: BTreeSet<QueueKey>,
    /// The ordered queues.
    ordered: BTreeMap<QueueKey, OrderedClaims>,
    /// Whether each workflow has its own queue of built-in steps.
    separates_steps: bool,
    /// Whether the machine version lets a claim name the queue entry that it takes.
    names_entries: bool,
}

/// Claims of one batch.
#[derive(Debug, Default)]
pub struct ClaimPlan {
    /// Claim commands, to be appended to the batch.
    pub commands: Vec<Command>,
    /// Keys of missing records that claims of these queues need.
    pub fetch: Vec<(QueueKey, Vec<Vec<u8>>)>,
    /// Size of the worker data (client id, version) in all polls.
    pub worker_bytes: usize,
    /// Polls that were taken but not claimed.
    pub unused_polls: Vec<u64>,
    /// Number of claimed polls.
    pub claimed_polls: usize,
    /// Number of tasks in the queues of the claimed polls, including the claimed ones.
    pub waiting: usize,
}

impl ClaimPlanner {
    /// Creates a planner without candidates.
    pub fn new(shard: u32) -> Self {
        Self {
            shard,
            candidates: BTreeSet::new(),
            short_of_polls: BTreeSet::new(),
            fetching: BTreeSet::new(),
            ordered: BTreeMap::new(),
            separates_steps: false,
            names_entries: false,
        }
    }

    /// Sets the machine version of the next batch.
    pub fn set_machine_version(&mut self, version: MachineVersion, state: &State) {
        self.names_entries = version.is_at_least(NAMED_CLAIMS);
        if std::mem::replace(&mut self.separates_steps, version.is_at_least(STEP_QUEUES)) != self.separates_steps {
            self.on_batch_applied(state);
        }
    }

    /// Records that a poll waits for this queue, and so for its side queues, which have the tasks that workers
    /// declined.
    pub fn on_poll_waiting(&mut self, queue: QueueKey) {
        let following = self.short_of_polls.range::<QueueKey, _>((Bound::Excluded(&queue), Bound::Unbounded));
        let related = following.take_while(|(tenant, name)| *tenant == queue.0 && name.starts_with(&queue.1));
        let is_side = |name: &str| incompatible_tasks::parts_of(name).is_some_and(|(task_def, _)| task_def == queue.1);
        self.candidates.extend(related.filter(|(_, name)| is_side(name)).cloned());
        self.candidates.insert(queue);
    }

    /// Records that the next entry of this queue is in memory.
    pub fn on_fetched(&mut self, queue: QueueKey) {
        self.fetching.remove(&queue);
        self.candidates.insert(queue);
    }

    /// Adds all queues with entries to the candidates after a batch was applied. They request polls even if none waits,
    /// because the shard is notified of later polls only then.
    pub fn on_batch_applied(&mut self, state: &State) {
        for QueueLength { tenant, name: task_def, .. } in state.queues() {
            let queue = (tenant.to_owned(), task_def.to_owned());
            if !self.short_of_polls.contains(&queue) || self.has_steps_to_move(state, tenant, task_def) {
                self.candidates.insert(queue);
            }
        }
    }

    /// Returns whether polls may wait at this server that the queue has not claimed yet.
    pub fn may_have_polls(&self, queue: &QueueKey) -> bool {
        self.candidates.contains(queue) || self.fetching.contains(queue)
    }

    /// Returns whether a batch is needed for claims alone.
    pub fn has_candidates(&self, state: &State) -> bool {
        self.candidates.iter().any(|queue| {
            let can_use_poll = self.short_of_polls.contains(queue) || state.queue_length(&queue.0, &queue.1) > 0;
            can_use_poll && !self.fetching.contains(queue)
        })
    }

    /// Plans the claims for a batch with these commands that is closed at `now_ms`.
    pub fn plan(&mut self, now_ms: i64, state: &State, source: &dyn ClaimSource, commands: &[Command]) -> ClaimPlan {
        let mut plan = ClaimPlan::default();
        let candidates = std::mem::take(&mut self.candidates);
        // The flag in the key sorts side queues first: their tasks have waited longer, and fewer polls fit them. The
        // value has an item for each expected task, with the worker that has its run.
        let mut demand: BTreeMap<(bool, &str, &str), Vec<Option<&str>>> = candidates
            .iter()
            .map(|(tenant, name)| ((incompatible_tasks::parts_of(name).is_none(), &**tenant, &**name), Vec::new()))
            .collect();
        // Candidates request polls even if other shards have taken them all, to report the age of their tasks.
        if source.has_waiting_polls() {
            for command in commands {
                let fed = state.feedable_queues(command);
                let holder = if (1..=KEPT_TASKS_MAX).contains(&fed.len()) { state.holder_after(command) } else { None };
                for (tenant, task_def) in fed {
                    demand.entry((true, tenant, task_def)).or_default().push(holder);
                }
            }
        }
        let mut step_hints: BTreeMap<&str, BTreeMap<&str, usize>> = BTreeMap::new();
        for ((_, tenant, task_def), holders) in demand {
            let hints = holders.len();
            let queue = (tenant.to_owned(), task_def.to_owned());
            if plan.worker_bytes > limits::BATCH_BYTES {
                self.candidates.insert(queue);
            } else if step_queues::is_step_queue(task_def) {
                step_hints.entry(tenant).or_default().insert(task_def, hints);
            } else if !self.fetching.contains(&queue) {
                let queued = state.queue_length(tenant, task_def).min(limits::CLAIMS_PER_QUEUE);
                if queued + hints > 0 || self.short_of_polls.contains(&queue) {
                    let since_ms = self.since_ms(state, &queue).unwrap_or(now_ms);
                    let polls = self.take_polls(source, &queue, (queued, hints), &holders, since_ms);
                    let polls = self.order_claims(now_ms, state, &queue, polls);
                    self.claim(state, queue, polls, &mut plan);
                }
            }
        }
        for (tenant, hints) in step_hints {
            self.plan_steps(now_ms, (state, source), tenant, hints, &mut plan);
        }
        plan
    }

    /// Returns the time by which the tasks of a queue are compared with those of other shards; `None` if it is empty.
    fn since_ms(&self, state: &State, queue: &QueueKey) -> Option<i64> {
        let served_ms = self.ordered.get(queue).map_or(0, |claims| claims.served_ms);
        state.fair_since_ms(&queue.0, &queue.1, served_ms).or_else(|| state.queued_since_ms(&queue.0, &queue.1))
    }

    /// Takes polls for the queued and the expected tasks of a queue, and records whether there were too few.
    fn take_polls(
        &mut self,
        source: &dyn ClaimSource,
        queue: &QueueKey,
        (queued_tasks, expected_tasks): (usize, usize),
        holders: &[Option<&str>],
        since_ms: i64,
    ) -> Vec<ClaimTask> {
        let (shard, (tenant, task_def)) = (self.shard, queue);
        let polls =
            source.take_polls(PollDemand { shard, tenant, task_def, queued_tasks, expected_tasks, holders, since_ms });
        if polls.len() < queued_tasks + expected_tasks {
            self.short_of_polls.insert(queue.clone());
        } else {
            self.short_of_polls.remove(queue);
        }
        polls
    }

    /// Lets claims deviate from the order of their queue: an activation goes to the worker that has its run, and the
    /// first claim of an ordered queue takes the oldest task, if [`CLAIMS_PER_OLDEST_TASK`] claims have passed since a
    /// claim last did so.
    fn order_claims(
        &mut self,
        now_ms: i64,
        state: &State,
        queue: &QueueKey,
        mut polls: Vec<ClaimTask>,
    ) -> Vec<ClaimTask> {
        if !state.has_order(&queue.0, &queue.1) {
            self.ordered.remove(queue);
            if self.names_entries {
                holders::prefer_held_runs(&mut polls, queued_activations(state, &queue.0, &queue.1));
            }
        } else if let Some(first) = polls.first_mut() {
            let claims = self.ordered.entry(queue.clone()).or_default();
            claims.served_ms = now_ms;
            first.takes_oldest = claims.since_oldest >= CLAIMS_PER_OLDEST_TASK;
        }
        polls
    }

    /// Turns the polls for a queue into claim commands, up to the first entry whose records must be fetched.
    fn claim(&mut self, state: &State, queue: QueueKey, polls: Vec<ClaimTask>, plan: &mut ClaimPlan) {
        let (tenant, task_def) = &queue;
        let queued = state.entry_count(tenant, task_def);
        if queued > limits::CLAIMS_PER_QUEUE && !self.short_of_polls.contains(&queue) {
            self.candidates.insert(queue.clone());
        }
        if !polls.is_empty() {
            plan.waiting += queued;
            plan.claimed_polls += polls.len();
        }
        let takes_oldest = polls.first().is_some_and(|poll| poll.takes_oldest);
        plan.commands.reserve(polls.len());
        let (mut missing, mut claimed) = (Vec::new(), 0);
        for (preceding, poll) in polls.into_iter().enumerate() {
            let poll_id = poll.poll_id;
            plan.worker_bytes +=
                poll.fit.len() + poll.client_id.len() + poll.task_worker_version.as_ref().map_or(0, String::len);
            let command = Command { tenant: tenant.clone(), kind: Some(Kind::ClaimTask(poll)) };
            let keys = if preceding < queued { missing_records(state, &command, preceding) } else { Vec::new() };
            missing.extend(keys);
            // Without the record of one entry, claims for later entries would get that entry instead.
            if missing.is_empty() {
                plan.commands.push(command);
                claimed += 1;
            } else {
                plan.unused_polls.push(poll_id);
            }
        }
        if let Some(claims) = self.ordered.get_mut(&queue) {
            // The oldest task keeps its turn while its run is fetched.
            let since_oldest = if takes_oldest && claimed > 0 { 0 } else { claims.since_oldest };
            claims.since_oldest = since_oldest + claimed;
        }
        if !missing.is_empty() {
            self.fetching.insert(queue.clone());
            plan.fetch.push((queue, missing));
        }
    }
}
