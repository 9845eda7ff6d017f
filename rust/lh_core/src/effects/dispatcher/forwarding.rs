//! Forwards polls to servers that have tasks but no polls for them (04/TW-20). This module implements both sides:
//!
//! ```text
//!   sender:   waiting ──forward_polls──► reserved ──task──► the stream
//!                ▲                          │ returned without a task
//!                └──────────────────────────┘
//!   receiver: forwarded ──take_polls──► reserved ──deliver_tasks──► returned with a task
//!                └── not needed, or not soon: returned without a task
//! ```
//!
//! The sender stores the backlogs that leaders on other servers report. It does not forward a poll for which a local
//! task waits or is likely to come (`kept_polls.rs`), unless the remote tasks are much older.
//!
//! On the receiver, a `ForwardedPoll` is the way back to the sender. Dropping it returns the poll without a task, so
//! most returns in this module are only removals from a queue.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, PoisonError},
};

use lh_machine::{TaskDispatch, incompatible_tasks, internal::ClaimTask, pb};
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    time::Instant,
};

use super::{
    Dispatcher, DispatcherState, KeptPolls, Ordering, PollReservation, ReservedPoll, WaitingPoll,
    side_queues::pop_fitting,
};
use crate::{
    effects::limits,
    ports::{ForwardedPoll, ForwardedPollResult, PollDemand, ShardMessage, TaskBacklog},
};

/// Origin of a poll of another server.
pub struct ForwardOrigin {
    /// The shard that the poll was forwarded to.
    shard: u32,
    pub poll: ForwardedPoll,
}

/// Channel for the results of forwarded polls.
pub struct ForwardResults {
    sender: UnboundedSender<ForwardedPollResult>,
    receiver: Mutex<Option<UnboundedReceiver<ForwardedPollResult>>>,
}

impl Default for ForwardResults {
    fn default() -> Self {
        let (sender, receiver) = unbounded_channel();
        Self { sender, receiver: Mutex::new(Some(receiver)) }
    }
}

impl ForwardResults {
    /// Returns the receiver; only the first call gets it.
    pub fn receiver(&self) -> Option<UnboundedReceiver<ForwardedPollResult>> {
        self.receiver.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// Backlogs of leaders on other servers, by tenant and TaskDef.
#[derive(Default)]
pub struct RemoteBacklogs(BTreeMap<(String, String), Vec<RemoteBacklog>>);

struct RemoteBacklog {
    shard: u32,
    tasks: usize,
    since_ms: i64,
    reported_at: Instant,
}

impl RemoteBacklogs {
    fn record(&mut self, shard: u32, TaskBacklog { tenant, task_def, tasks, since_ms }: TaskBacklog) {
        if tasks == 0 {
            return self.remove(&(tenant, task_def), shard);
        }
        let backlogs = self.0.entry((tenant, task_def)).or_default();
        backlogs.retain(|other| other.shard != shard);
        backlogs.push(RemoteBacklog { shard, tasks, since_ms, reported_at: Instant::now() });
    }

    /// Returns the backlog whose tasks have waited longest, unless the local tasks take precedence. `local_ms` is the
    /// time at which the oldest local task was scheduled.
    fn next(&mut self, queue: &(String, String), local_ms: Option<i64>) -> Option<&mut RemoteBacklog> {
        let oldest = self.0.get_mut(queue)?.iter_mut().min_by_key(|backlog| backlog.since_ms)?;
        let is_first =
            local_ms.is_none_or(|local_ms| oldest.since_ms.saturating_add(limits::LOCAL_TASKS_ADVANTAGE_MS) < local_ms);
        is_first.then_some(oldest)
    }

    /// Returns the side queues of a TaskDef that have backlogs. A side queue has tasks that a worker has declined.
    fn side_queues(&self, tenant: &str, task_def: &str) -> Vec<(String, String)> {
        let is_side = |queue: &str| incompatible_tasks::parts_of(queue).is_some_and(|(name, _)| name == task_def);
        self.0.keys().filter(|(other, queue)| other == tenant && is_side(queue)).cloned().collect()
    }

    /// Removes the backlog of a shard that needs no more polls.
    fn remove(&mut self, queue: &(String, String), shard: u32) {
        if let Some(backlogs) = self.0.get_mut(queue) {
            backlogs.retain(|other| other.shard != shard);
            if backlogs.is_empty() {
                self.0.remove(queue);
            }
        }
    }

    /// Removes the backlog of a shard that has returned a poll, unless it has asked again since the poll was sent.
    fn remove_outdated(&mut self, queue: &(String, String), shard: u32, forwarded_at: Instant) {
        let mut backlogs = self.0.get(queue).into_iter().flatten();
        if backlogs.any(|backlog| backlog.shard == shard && backlog.reported_at <= forwarded_at) {
            self.remove(queue, shard);
        }
    }

    /// Removes backlogs that no leader has reported again; returns whether any are left.
    fn expire(&mut self) -> bool {
        self.0.retain(|_, backlogs| {
            backlogs.retain(|backlog| backlog.reported_at.elapsed() < limits::REMOTE_BACKLOG_TTL);
            !backlogs.is_empty()
        });
        !self.0.is_empty()
    }
}

impl DispatcherState {
    /// Records whether a remote shard had a task for the reserved poll with this number.
    fn record_consumer(&mut self, number: u64, shard: u32, has_task: bool) {
        let Some(ReservedPoll { tenant, task_def, .. }) = self.reserved.get(&number) else { return };
        let Some(queue) = self.queues.get_mut(tenant).and_then(|queues| queues.get_mut(task_def)) else { return };
        if has_task {
            queue.remote_consumers.insert(shard);
        } else {
            queue.remote_consumers.remove(&shard);
        }
    }

    /// Sends the selected forwarded polls back to their servers by dropping them, in the order of arrival. Returns
    /// their number.
    pub fn return_forwarded(&mut self, is_selected: impl Fn(u64, &ForwardOrigin) -> bool) -> usize {
        let is_selected = |number: u64, poll: &WaitingPoll| {
            poll.forwarded_from.as_ref().is_some_and(|origin| is_selected(number, origin))
        };
        let mut returned = BTreeMap::new();
        for queue in self.queues.values_mut().flat_map(|queues| queues.values_mut()) {
            if !queue.forwarded_polls.is_empty() {
                let numbers: Vec<u64> = queue
                    .forwarded_polls
                    .iter()
                    .filter(|(number, poll)| is_selected(**number, poll))
                    .map(|(number, _)| *number)
                    .collect();
                returned.extend(numbers.iter().filter_map(|number| queue.forwarded_polls.remove_entry(number)));
            }
        }
        returned.len()
    }
}

impl Dispatcher {
    /// Records the backlog of a shard that another server leads, and forwards waiting polls to it.
    pub(super) fn record_remote_backlog(&self, shard: u32, backlogs: Vec<TaskBacklog>) {
        let mut queues = Vec::with_capacity(backlogs.len());
        let mut state = self.lock();
        for backlog in backlogs {
            queues.push((backlog.tenant.clone(), backlog.task_def.clone()));
            state.remote_backlogs.record(shard, backlog);
        }
        self.has_remote_backlog.store(true, Ordering::Relaxed);
        drop(state);
        queues.iter().for_each(|(tenant, task_def)| self.forward_polls(tenant, task_def));
    }

    /// Forwards waiting polls of a queue to leaders on other servers that have backlogs.
    ///
    /// The backlogs of the TaskDef's side queues come first, and get only polls that do not decline their key. Each
    /// forwarded poll counts as one task less in its backlog, and stays reserved until its result arrives.
    pub(super) fn forward_polls(&self, tenant: &str, task_def: &str) {
        // A single server always returns here.
        if !self.has_remote_backlog.load(Ordering::Relaxed) {
            return;
        }
        let mut guard = self.lock();
        let task_def = incompatible_tasks::parts_of(task_def).map_or(task_def, |(task_def, _)| task_def);
        let Some((shared_tenant, shared_name)) = guard.interned_names(tenant, task_def) else { return };
        let DispatcherState { queues, streams, reserved, remote_backlogs, kept_polls, close_reason: None, .. } =
            &mut *guard
        else {
            return;
        };
        let queue = queues.get_mut(&shared_tenant).and_then(|queues| queues.get_mut(&shared_name));
        let Some(queue) = queue else { return };
        let mut reservation = PollReservation { streams, reserved, tenant: &shared_tenant, task_def: &shared_name };
        let mut forwarded = Vec::new();
        for names in remote_backlogs.side_queues(tenant, task_def).into_iter().chain([(tenant.into(), task_def.into())])
        {
            let key = incompatible_tasks::parts_of(&names.1).map(|(_, key)| key);
            while !queue.polls.is_empty()
                && let Some(backlog) = remote_backlogs.next(&names, queue.local_demand_ms())
            {
                let (claims, skipped) = reservation.reserve(1, || pop_fitting(&mut queue.polls, key));
                self.waiting.fetch_sub(claims.len() + skipped, Ordering::Relaxed);
                if claims.is_empty() {
                    break;
                }
                backlog.tasks -= claims.len();
                let (shard, tasks) = (backlog.shard, backlog.tasks);
                if tasks == 0 {
                    remote_backlogs.remove(&names, shard);
                }
                forwarded
                    .extend(claims.into_iter().map(|it| (shard, ClaimTask { task_def_name: names.1.clone(), ..it })));
            }
            // Polls that are left although another server needs them are kept, and forwarded at a deadline.
            if let Some((&last_number, _)) = queue.polls.last_key_value()
                && remote_backlogs.0.contains_key(&names)
                && queue.local_demand_ms().is_some()
                && !std::mem::replace(&mut queue.local_use.has_kept_polls, true)
            {
                let until = Instant::now() + limits::KEPT_POLL_TIME;
                let (tenant, task_def) = (shared_tenant.clone(), shared_name.clone());
                kept_polls.push_back(KeptPolls { until, tenant, task_def, last_number });
                self.on_polls_kept.notify_one();
            }
        }
        drop(guard);
        forwarded.into_iter().for_each(|(shard, claim)| self.send_poll(shard, tenant, claim));
    }

    /// Sends a reserved poll to the leader of a shard.
    fn send_poll(&self, shard: u32, tenant: &str, claim: ClaimTask) {
        let (poll, forwarded_poll) = self.to_forwarded(shard, claim);
        // The local replica of the shard knows its leader. If the replica has stopped, the poll is returned.
        self.shards.send(shard, ShardMessage::ForwardPoll { tenant: tenant.to_owned(), poll, forwarded_poll });
    }

    /// Reserves a poll for a task that a remote shard is about to get, if that shard uses this server's polls.
    pub(super) fn reserve_for_consumer(&self, shard: u32, tenant: &str, task_def: &str) -> Option<ClaimTask> {
        let mut guard = self.lock();
        let (tenant, task_def) = guard.interned_names(tenant, task_def)?;
        let DispatcherState { queues, streams, reserved, close_reason: None, .. } = &mut *guard else { return None };
        let queue = queues.get_mut(&tenant)?.get_mut(&task_def)?;
        if !queue.remote_consumers.contains(&shard) || queue.local_demand_ms().is_some() {
            return None;
        }
        let mut reservation = PollReservation { streams, reserved, tenant: &tenant, task_def: &task_def };
        let (mut claims, skipped) = reservation.reserve(1, || queue.polls.pop_first());
        self.waiting.fetch_sub(claims.len() + skipped, Ordering::Relaxed);
        claims.pop()
    }

    /// Converts a reserved poll to its request, and the way back for its result.
    pub(super) fn to_forwarded(&self, shard: u32, claim: ClaimTask) -> (pb::PollTaskRequest, ForwardedPoll) {
        let ClaimTask { task_def_name, poll_id, client_id, task_worker_version, takes_preview, fit, .. } = claim;
        let task_def_id = Some(pb::TaskDefId { name: task_def_name });
        let poll = pb::PollTaskRequest {
            task_def_id,
            client_id,
            task_worker_version,
            takes_preview,
            fit,
            ..Default::default()
        };
        let mut forwarded_poll = ForwardedPoll::new(shard, poll_id, self.forward_results.sender.clone());
        forwarded_poll.heartbeat_timeout_ms = claim.heartbeat_timeout_ms;
        forwarded_poll.origin = claim.origin;
        (poll, forwarded_poll)
    }

    /// Handles the result of a forwarded poll: its stream gets the task, or the poll waits again.
    pub(super) fn on_forward_result(&self, result: ForwardedPollResult) {
        let ForwardedPollResult { forwarded_to, number, task, is_uncertain } = result;
        self.lock().record_consumer(number, forwarded_to, task.is_some());
        if let Some((shard, task)) = task {
            return self.deliver_tasks(shard, vec![TaskDispatch { poll_id: number, task: *task }]);
        }
        let mut guard = self.lock();
        let DispatcherState { reserved, remote_backlogs, .. } = &mut *guard;
        if let Some(ReservedPoll { tenant, task_def, since, .. }) = reserved.get(&number) {
            // The shard had no task for the poll, so its backlogs are outdated. It reports them again if it needs
            // polls.
            for names in remote_backlogs.side_queues(tenant, task_def) {
                remote_backlogs.remove_outdated(&names, forwarded_to, *since);
            }
            remote_backlogs.remove_outdated(&(tenant.to_string(), task_def.to_string()), forwarded_to, *since);
        }
        drop(guard);
        if is_uncertain {
            self.give_up(vec![number]);
        } else {
            self.requeue(vec![number]);
        }
    }

    /// Puts back polls whose outcome is unknown: a task may have been claimed for such a poll, and will never arrive.
    ///
    /// A worker reconciles its claims when a stream ends with an error, so its stream is closed (04/E-2302). Workers of
    /// the published LittleHorse SDKs keep their streams, because they would take a minute to open new streams.
    pub fn give_up(&self, polls: Vec<u64>) {
        let mut streams = BTreeSet::new();
        let mut state = self.lock();
        for number in &polls {
            let Some(reserved) = state.reserved.get_mut(number) else { continue };
            if let Some(forwarded_from) = reserved.poll.forwarded_from.take() {
                state.reserved.remove(number);
                forwarded_from.poll.give_up();
            } else if reserved.poll.origin.is_some() {
                streams.insert(reserved.poll.stream);
            }
        }
        // The error comes first, because a half-closed stream ends with OK as soon as its last poll returns.
        for stream in &streams {
            self.close_with_error(&mut state, *stream, "A task may have been lost between two servers");
        }
        drop(state);
        self.requeue(polls);
        let mut state = self.lock();
        let withdrawn: usize = streams.into_iter().map(|stream| state.withdraw(stream)).sum();
        self.waiting.fetch_sub(withdrawn, Ordering::Relaxed);
    }

    /// Queues a poll of another server.
    pub(super) fn accept_forwarded_poll(
        &self,
        demand: PollDemand<'_>,
        poll: pb::PollTaskRequest,
        forwarded_poll: ForwardedPoll,
    ) {
        let PollDemand { shard, tenant, task_def, since_ms, .. } = demand;
        let mut state = self.lock();
        if state.close_reason.is_some() {
            return;
        }
        let names = state.interned_names(tenant, task_def);
        let (tenant, task_def) = names.unwrap_or_else(|| (tenant.into(), task_def.into()));
        state.last_number += 1;
        let number = state.last_number;
        let queue = state.queues.entry(tenant).or_default().entry(task_def).or_default();
        let pb::PollTaskRequest { client_id, task_worker_version, takes_preview, fit, .. } = poll;
        let heartbeat_timeout_ms = forwarded_poll.heartbeat_timeout_ms;
        let origin = forwarded_poll.origin;
        let forwarded_from = Some(Box::new(ForwardOrigin { shard, poll: forwarded_poll }));
        // The memory of the poll is limited by the server where its worker polls, and by the number of local tasks.
        queue.forwarded_polls.insert(
            number,
            WaitingPoll {
                stream: 0,
                client_id,
                task_worker_version,
                workflow: String::new(),
                fit,
                heartbeat_timeout_ms,
                origin,
                takes_preview,
                bytes: 0,
                forwarded_from,
            },
        );
        // The poll stays reserved for this shard until it has checked its queue, even if other shards have newer tasks.
        queue.waiting_shards.add(shard, since_ms);
        self.waiting.fetch_add(1, Ordering::Relaxed);
    }

    /// Offers a poll of another server to its shard again, because its claim found no task. The shard returns the poll
    /// if it has no other task.
    pub(super) fn reoffer_forwarded(&self, reserved: ReservedPoll, origin: ForwardOrigin) {
        let ReservedPoll { poll, tenant, task_def, .. } = reserved;
        let WaitingPoll { client_id, task_worker_version, takes_preview, fit, .. } = poll;
        let task_def_id = Some(pb::TaskDefId { name: task_def.to_string() });
        let poll = pb::PollTaskRequest {
            task_def_id,
            client_id,
            task_worker_version,
            takes_preview,
            fit,
            ..Default::default()
        };
        let message = ShardMessage::ForwardPoll { tenant: tenant.to_string(), poll, forwarded_poll: origin.poll };
        self.shards.send(origin.shard, message);
    }

    /// Sends back the polls that were forwarded to this server before the previous call, because other servers may need
    /// them, and drops remote backlogs that were not reported again.
    pub(super) fn expire_forwarded(&self) {
        let mut state = self.lock();
        let last_number = state.last_number;
        let last_checked = std::mem::replace(&mut state.last_checked_poll, last_number);
        let returned = state.return_forwarded(|number, _| number <= last_checked);
        self.waiting.fetch_sub(returned, Ordering::Relaxed);
        for queues in state.queues.values_mut() {
            // Queues that had only polls of other servers are removed.
            queues.retain(|_, queue| queue.has_local_worker || queue.has_polls() || queue.waiting_shards.has_any());
        }
        self.has_remote_backlog.store(state.remote_backlogs.expire(), Ordering::Relaxed);
    }

    /// Sends back the polls that were forwarded to a shard, because another peer leads it now. The shard also loses its
    /// precedence over the other local shards.
    pub fn on_leadership_lost(&self, shard: u32) {
        let mut state = self.lock();
        state
            .queues
            .values_mut()
            .flat_map(|queues| queues.values_mut())
            .for_each(|queue| queue.waiting_shards.remove(shard));
        let returned = state.return_forwarded(|_, origin| origin.shard == shard);
        self.waiting.fetch_sub(returned, Ordering::Relaxed);
    }
}

#[cfg(test)]
#[path = "../tests/forwarding.rs"]
mod tests;
