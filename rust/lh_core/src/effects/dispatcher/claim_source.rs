//! Gives waiting polls to the shards that ask for them.
//!
//! A shard asks for a poll for each task in its queue, and for each *expected* task, which the batch that it is closing
//! may add. An expected task prefers a poll of its *holder*, the worker that has the state of its run in memory.
//!
//! A shard that gets too few polls is woken later by the message `PollWaiting`, and then asks again. Each queue has two
//! lists of such shards:
//!
//! * `subscribers` got fewer polls than they asked for. The next poll that enters the queue wakes them all and empties
//!   the list (`notification.rs`).
//! * `waiting_shards` lack polls for queued tasks, or had to yield to another shard. Each is listed with the time since
//!   which its tasks have waited (`since_ms`), and stays listed until a request of its own finds enough polls.
//!
//! For example, shards A and B both wait, and the tasks of A are older:
//!
//! ```text
//!   two polls arrive    A and B are woken as subscribers
//!   B asks first        B gets nothing and subscribes again; A is woken, because polls are waiting
//!   A asks for one      A gets a poll and leaves `waiting_shards`; B is woken, because a poll is left
//!   B asks again        B gets the other poll
//! ```
//!
//! If A never asks, the periodic `release_unclaimed` empties `waiting_shards` and wakes the subscribers.

use std::{collections::BTreeMap, sync::atomic::Ordering};

use lh_machine::{incompatible_tasks, internal::ClaimTask, pb};
use tokio::time::Instant;

use super::{Dispatcher, DispatcherState, PollReservation, WaitingPoll, notification::poll_waiting};
use crate::ports::{ClaimSource, ForwardedPoll, PollDemand, TaskBacklog};

/// Number of the oldest polls among which the poll of a particular worker is looked for.
const SEARCHED_POLLS_MAX: usize = 2_048;

/// Removes the oldest poll of a worker.
fn take_poll_of(polls: &mut BTreeMap<u64, WaitingPoll>, worker: &str) -> Option<(u64, WaitingPoll)> {
    let (number, _) = polls.iter().take(SEARCHED_POLLS_MAX).find(|(_, poll)| poll.client_id == worker)?;
    let number = *number;
    polls.remove_entry(&number)
}

impl ClaimSource for Dispatcher {
    fn take_polls(&self, demand: PollDemand<'_>) -> Vec<ClaimTask> {
        let PollDemand { shard, tenant, task_def, queued_tasks, expected_tasks, holders, since_ms } = demand;
        let limit = queued_tasks + expected_tasks;
        // After an upgrade of the cluster, the polls for built-in steps may still wait in their former queue.
        self.regroup_step_polls(task_def);
        let mut guard = self.lock();
        let state = &mut *guard;
        if state.close_reason.is_some() {
            return Vec::new();
        }
        // A name of the form `TASK@KEY` is a side queue, which has tasks that some workers have declined.
        if incompatible_tasks::parts_of(task_def).is_some() {
            return self.take_side_polls(state, demand);
        }
        let Some((tenant, task_def)) = state.interned_names(tenant, task_def) else { return Vec::new() };
        let DispatcherState { queues, streams, reserved, .. } = state;
        let Some(queue) = queues.get_mut(&tenant).and_then(|queues| queues.get_mut(&task_def)) else {
            return Vec::new();
        };
        // The shard yields to a shard with older tasks. A request for no polls goes on, to leave `waiting_shards`.
        if let Some(older_shard) = queue.waiting_shards.ahead_of(shard, since_ms).filter(|_| limit > 0) {
            queue.waiting_shards.add(shard, since_ms);
            queue.subscribers.add(shard);
            if queue.has_polls() {
                self.shards.send(older_shard, poll_waiting(&tenant, &task_def));
            }
            return Vec::new();
        }
        let limit = limit.min(queue.polls.len() + queue.forwarded_polls.len());
        // A recent local claim keeps the next polls from being forwarded to other servers at once (`kept_polls.rs`).
        if limit > 0 && !queue.polls.is_empty() {
            queue.local_use.latest_claim = Some((Instant::now(), since_ms));
        }
        let mut reservation = PollReservation { streams, reserved, tenant: &tenant, task_def: &task_def };
        // The first polls are for the queued tasks, which have no preferred worker here.
        let mut holders = std::iter::repeat_n(None, queued_tasks).chain(holders.iter().copied());
        let next_poll = || {
            let preferred = holders.next().flatten().and_then(|worker| take_poll_of(&mut queue.polls, worker));
            preferred.or_else(|| queue.polls.pop_first()).or_else(|| queue.forwarded_polls.pop_first())
        };
        let (claims, skipped) = reservation.reserve(limit, next_poll);
        // Skipped polls have left the queue too: their stream is slow, or the server that forwarded them has given up.
        let mut removed = claims.len() + skipped;
        if claims.len() < queued_tasks + expected_tasks {
            queue.subscribers.add(shard);
        }
        // Only a shortage for queued tasks gives the shard precedence, because expected tasks may never come.
        if claims.len() < queued_tasks {
            queue.waiting_shards.add(shard, since_ms);
        } else {
            queue.waiting_shards.remove(shard);
        }
        if queue.has_polls() {
            match queue.waiting_shards.oldest_except(shard) {
                Some(next_shard) => {
                    self.shards.send(next_shard, poll_waiting(&tenant, &task_def));
                }
                // No local shard needs the polls of other servers. Dropping them sends them back.
                None => removed += std::mem::take(&mut queue.forwarded_polls).len(),
            }
        }
        self.waiting.fetch_sub(removed, Ordering::Relaxed);
        claims
    }

    fn has_waiting_polls(&self) -> bool {
        // While other servers have backlogs, the local shards must report their demand, so that polls they need are not
        // forwarded.
        self.waiting_polls() > 0 || self.has_remote_backlog.load(Ordering::Relaxed)
    }

    fn on_remote_backlog(&self, shard: u32, backlogs: Vec<TaskBacklog>) {
        self.record_remote_backlog(shard, backlogs);
    }

    fn take_accompanying_poll(
        &self,
        shard: u32,
        tenant: &str,
        task_def: &str,
    ) -> Option<(pb::PollTaskRequest, ForwardedPoll)> {
        let (poll, mut forwarded_poll) = self.to_forwarded(shard, self.reserve_for_consumer(shard, tenant, task_def)?);
        forwarded_poll.precedes_report = true;
        Some((poll, forwarded_poll))
    }

    fn accept_forwarded_poll(&self, demand: PollDemand<'_>, poll: pb::PollTaskRequest, forwarded_poll: ForwardedPoll) {
        // This is no recursion: Rust prefers the inherent method of the same name, which is in `forwarding.rs`.
        self.accept_forwarded_poll(demand, poll, forwarded_poll);
    }
}
