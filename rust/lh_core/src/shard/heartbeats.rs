//! Counts the heartbeats of running attempts in the memory of the leader, and times out those without any (04/TW-54c).
//!
//! A worker continues an attempt for one heartbeat timeout after it has sent a heartbeat that was confirmed. The
//! attempt never times out earlier:
//!
//! * A heartbeat is a read, so a quorum has confirmed the leadership after its arrival. A later leader begins to count
//!   after that.
//! * No heartbeat is confirmed once the leader has decided on the timeout.
//! * `ExpireAttempt` names the shard and the term of the leader that has decided, and no other leader proposes it.

use std::collections::BTreeMap;

use lh_machine::{
    Command, HeartbeatAttempt, Reply,
    internal::{ExpireAttempt, TaskAttemptId, TaskAttemptState, command::Kind},
    key,
    mutants::{self, Mutant},
    pb,
};
use prost::Message;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::limits;
use crate::ports::{ShardError, ShardMessage};

/// The attempts of one shard that need heartbeats, for the duration of one leadership.
pub struct Heartbeats {
    shard: u32,
    term: u64,
    /// Stamp of the last batch of former leaders. Attempts that were claimed by then get additional time, because their
    /// workers may have to reconnect.
    inherited_ms: i64,
    /// Whether the shard has no other server, so that the connections of those workers were closed (04/E-2821).
    has_restarted: bool,
    /// Time for which this leader has run, as of the last tick.
    awake_ms: u64,
    last_tick_ns: u64,
    /// By key of the run and task guid. Ordered, so that a simulation depends on its seed alone.
    attempts: BTreeMap<(Vec<u8>, String), CountedAttempt>,
}

struct CountedAttempt {
    tenant: String,
    attempt: HeartbeatAttempt,
    /// Value of `awake_ms` at which the attempt times out. Its *grace*, `attempt.grace_ms`, is added to this: further
    /// time that it gets while only silence suggests that its worker has died.
    due_ms: u64,
    /// Whether its worker has not returned since the server has restarted. It gets no grace then.
    is_absent: bool,
    /// The outcome of its `ExpireAttempt`, once that is proposed.
    expiry: Option<oneshot::Receiver<Result<Reply, ShardError>>>,
}

impl Heartbeats {
    /// Creates the empty table of a new leadership. `now_ns` is the monotonic time, here and below.
    pub fn new(shard: u32, term: u64, inherited_ms: i64, has_restarted: bool, now_ns: u64) -> Self {
        Self { shard, term, inherited_ms, has_restarted, awake_ms: 0, last_tick_ns: now_ns, attempts: BTreeMap::new() }
    }

    /// Returns the time for which this leader has run. A pause of its process does not count, because heartbeats wait
    /// unread during it.
    fn awake_at(&self, now_ns: u64) -> u64 {
        self.awake_ms + (now_ns.saturating_sub(self.last_tick_ns) / 1_000_000).min(limits::COUNTED_PAUSE_MAX_MS)
    }

    /// Leaves out the time since the last tick, in which heartbeats may have been refused or delayed.
    pub fn skip_to(&mut self, now_ns: u64) {
        self.last_tick_ns = now_ns;
    }

    /// Begins to count for an attempt that the machine has listed in its effects. A new attempt gets a full heartbeat
    /// timeout, and a known attempt keeps its deadline.
    pub fn on_reminder(&mut self, tenant: &str, attempt: HeartbeatAttempt, now_ns: u64) {
        let reconnect_ms = if attempt.claimed_ms <= self.inherited_ms { limits::RECONNECT_GRACE_MS } else { 0 };
        self.entry(tenant, attempt, self.awake_at(now_ns) + reconnect_ms);
    }

    /// Counts a heartbeat. `state` is the serialized state of its attempt. It is returned unchanged, unless the timeout
    /// has been proposed already: then the returned state says that the attempt has ended.
    pub fn on_heartbeat(&mut self, tenant: &str, id: &TaskAttemptId, state: Vec<u8>, now_ns: u64) -> Vec<u8> {
        let found = TaskAttemptState::decode(&*state).ok().filter(|found| found.heartbeat_timeout_ms > 0);
        let Some(found) = found else { return state };
        let attempt = HeartbeatAttempt {
            task_run_id: id.task_run_id.clone().unwrap_or_default(),
            attempt_number: id.attempt_number,
            claimed_ms: found.claimed_ms,
            timeout_ms: found.heartbeat_timeout_ms,
            grace_ms: found.grace_ms,
        };
        let awake_ms = self.awake_at(now_ns);
        let counted = self.entry(tenant, attempt, awake_ms);
        if counted.expiry.is_some() {
            return TaskAttemptState { is_running: false, heartbeat_timeout_ms: 0, ..found }.encode_to_vec();
        }
        counted.is_absent = false;
        if !mutants::is_on(Mutant::HeartbeatIgnored) {
            counted.due_ms = awake_ms + u64::from(found.heartbeat_timeout_ms);
        }
        state
    }

    /// Returns the entry of an attempt. If there is none, or only the entry of an earlier claim, a new entry is
    /// created, whose timeout counts from `from_ms`.
    fn entry(&mut self, tenant: &str, attempt: HeartbeatAttempt, from_ms: u64) -> &mut CountedAttempt {
        let due_ms = from_ms + u64::from(attempt.timeout_ms);
        let is_absent = self.has_restarted && attempt.claimed_ms <= self.inherited_ms;
        let new =
            || CountedAttempt { tenant: tenant.to_owned(), attempt: attempt.clone(), due_ms, is_absent, expiry: None };
        let counted = self.attempts.entry(key_of(tenant, &attempt.task_run_id)).or_insert_with(new);
        // The grace shrinks when the worker's connection is closed. The worker gets a full timeout from then to return.
        if std::mem::replace(&mut counted.attempt.grace_ms, attempt.grace_ms) > attempt.grace_ms {
            counted.due_ms = counted.due_ms.max(due_ms);
        }
        if counted.attempt != attempt {
            *counted = new();
        }
        counted
    }

    /// Forgets an attempt that a report has ended, which saves the command for its timeout.
    pub fn on_reported(&mut self, tenant: &str, report: &pb::ReportTaskRun) {
        let Some(id) = report.task_run_id.as_ref().filter(|_| !self.attempts.is_empty()) else { return };
        let key = key_of(tenant, id);
        if self.attempts.get(&key).is_some_and(|counted| counted.attempt.attempt_number == report.attempt_number) {
            self.attempts.remove(&key);
        }
    }

    /// Returns the proposals that time out attempts.
    pub fn on_tick(&mut self, now_ns: u64) -> Vec<ShardMessage> {
        (self.awake_ms, self.last_tick_ns) = (self.awake_at(now_ns), now_ns);
        let (awake_ms, shard, term) = (self.awake_ms, self.shard, self.term);
        let mut proposals = Vec::new();
        self.attempts.retain(|_, counted| {
            let grace_ms = if counted.is_absent { 0 } else { u64::from(counted.attempt.grace_ms) };
            match counted.expiry.as_mut().map(oneshot::Receiver::try_recv) {
                Some(Err(TryRecvError::Empty)) => return true,
                // The shard has refused the command for the moment, so it is proposed again.
                Some(Ok(Err(error))) if error.is_retryable() => {}
                Some(_) => return false,
                None if awake_ms <= counted.due_ms + grace_ms => return true,
                None => {}
            }
            let HeartbeatAttempt { task_run_id, attempt_number, claimed_ms, .. } = counted.attempt.clone();
            let expire = ExpireAttempt { task_run_id: Some(task_run_id), attempt_number, claimed_ms, shard, term };
            let command = Command { tenant: counted.tenant.clone(), kind: Some(Kind::ExpireAttempt(expire)) };
            let (reply, outcome) = oneshot::channel();
            counted.expiry = Some(outcome);
            proposals.push(ShardMessage::Propose { command: Box::new(command), reply: Some(reply.into()) });
            true
        });
        proposals
    }

    /// Returns whether a command times out an attempt by the decision of another leadership.
    pub fn is_foreign_expiry(&self, command: &Command) -> bool {
        matches!(&command.kind, Some(Kind::ExpireAttempt(it)) if (it.shard, it.term) != (self.shard, self.term))
    }
}

fn key_of(tenant: &str, id: &pb::TaskRunId) -> (Vec<u8>, String) {
    (key::run(tenant, id.wf_run_id.as_ref().unwrap_or(&pb::WfRunId::default())), id.task_guid.clone())
}

#[cfg(test)]
#[path = "tests/heartbeats.rs"]
mod tests;
