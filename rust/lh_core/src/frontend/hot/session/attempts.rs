//! Tracks the attempts for which the heartbeats of a session count, so that a heartbeat need not list them.
//!
//! A heartbeat of the session counts for every attempt that the session *holds*. To save work, only a few heartbeats
//! per timeout are passed to the shard of each attempt.

use std::time::Duration;

use foldhash::HashMap;
use lh_machine::pb;
use prost::Message;
use tokio::time::Instant;
use tonic::Status;

use crate::frontend::limits;

/// An attempt: its serialized TaskRunId and its number.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AttemptKey(Vec<u8>, pub i32);

impl AttemptKey {
    /// Creates the key of an attempt.
    pub fn new(task_run_id: Option<&pb::TaskRunId>, attempt_number: i32) -> Self {
        Self(task_run_id.map(Message::encode_to_vec).unwrap_or_default(), attempt_number)
    }

    /// Returns the id of its TaskRun.
    pub fn task_run_id(&self) -> Option<pb::TaskRunId> {
        pb::TaskRunId::decode(&*self.0).ok()
    }
}

/// The unreported attempts with a heartbeat timeout that a session has delivered or watched.
#[derive(Default)]
pub struct HeldAttempts(HashMap<AttemptKey, HeldAttempt>);

struct HeldAttempt {
    /// The poll stream that has delivered it; 0 = it comes from another session.
    stream: u64,
    /// Time from which the next heartbeat is passed to its shard; `None` while one is on its way.
    next_heartbeat: Option<Instant>,
}

impl HeldAttempts {
    /// Returns whether heartbeats count for no attempt.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds an attempt, unless it is known.
    pub fn hold(&mut self, attempt: AttemptKey, stream: u64, timeout_ms: u32) {
        self.0.entry(attempt).or_insert(HeldAttempt { stream, next_heartbeat: Some(next_heartbeat(timeout_ms)) });
    }

    /// Removes an attempt.
    pub fn release(&mut self, attempt: &AttemptKey) {
        self.0.remove(attempt);
    }

    /// Removes the attempts that a poll stream has delivered.
    pub fn release_stream(&mut self, stream: u64) {
        self.0.retain(|_, held| held.stream != stream);
    }

    /// Returns the attempts whose shards must get the present heartbeat. [`Self::schedule`] must follow for each.
    pub fn take_due(&mut self) -> impl Iterator<Item = AttemptKey> {
        let now = Instant::now();
        self.0
            .iter_mut()
            .filter_map(move |(key, held)| held.next_heartbeat.take_if(|at| *at <= now).map(|_| key.clone()))
    }

    /// Sets the time of the next heartbeat that counts. With a timeout of 0, the very next heartbeat is passed on.
    pub fn schedule(&mut self, attempt: &AttemptKey, timeout_ms: u32) {
        if let Some(held) = self.0.get_mut(attempt) {
            held.next_heartbeat = Some(next_heartbeat(timeout_ms));
        }
    }

    /// Refuses a worker that takes tasks without reporting them.
    pub fn check_count(&self) -> Result<(), Status> {
        if self.0.len() > limits::MAX_SESSION_ATTEMPTS {
            let most = limits::MAX_SESSION_ATTEMPTS;
            return Err(Status::resource_exhausted(format!("A session has {most} unreported attempts at most")));
        }
        Ok(())
    }
}

fn next_heartbeat(timeout_ms: u32) -> Instant {
    Instant::now() + Duration::from_millis(u64::from(timeout_ms / limits::HEARTBEATS_PER_TIMEOUT))
}
