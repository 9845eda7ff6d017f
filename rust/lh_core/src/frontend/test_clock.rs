//! Serves `littlehorse.testing.Clock`, with which tests move the clock of a server that was started for them.
//!
//! The clock moves from one due timer to the next, and waits each time until the server is idle. So everything happens
//! in the same order and at the same times as without the test clock, only sooner.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use http::HeaderMap;
use prost_types::Timestamp;
use tokio::{
    sync::{Mutex, oneshot},
    time::{Instant, sleep},
};
use tonic::Status;

use crate::{
    frontend::{Frontend, connection::frames::EncodedFrames, hot::decode, send, status, unwrap_reply},
    ports::{Activity, MovableClock, QueueActivity, ShardActivity, ShardMessage},
};

/// Path prefix of the service, which is served in addition to the contract.
pub const SERVICE_PATH: &str = "/littlehorse.testing.Clock/";

/// Metadata key of the time that a worker may take for a task before the clock moves on without it, in ms.
const WORKER_TIMEOUT_HEADER: &str = "patience-ms";

/// Default of [`WORKER_TIMEOUT_HEADER`]: longer than tasks of tests take on a busy machine.
const WORKER_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// How long the server may be busy without progress. Beyond that, the disk is full or the server has a bug.
const STUCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Interval between two checks of a busy server.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// The last time that a Timestamp can represent, 9999-12-31T23:59:59.999Z.
const TIMESTAMP_MS_MAX: i64 = 253_402_300_799_999;

/// A clock that tests can move, with the activity that it waits for.
pub struct TestClock {
    clock: Arc<dyn MovableClock>,
    activity: Arc<dyn Activity>,
    /// Locked by the only call that moves the clock.
    queues: Mutex<QueueProgress>,
}

/// The time since when each task queue with workers is unchanged, by its shard and its state.
type QueueProgress = HashMap<(usize, QueueActivity), Instant>;

/// The methods of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Moves the clock forward by a Duration.
    Skip,
    /// Moves the clock forward to a Timestamp.
    SkipTo,
    /// Returns the time without moving the clock.
    Now,
}

impl Method {
    /// Returns the method at this path.
    pub fn from_path(path: &str) -> Option<Self> {
        match path.strip_prefix(SERVICE_PATH)? {
            "Skip" => Some(Self::Skip),
            "SkipTo" => Some(Self::SkipTo),
            "Now" => Some(Self::Now),
            _ => None,
        }
    }
}

impl TestClock {
    /// Creates a test clock that moves `clock` and waits for `activity`.
    pub fn new(clock: Arc<dyn MovableClock>, activity: Arc<dyn Activity>) -> Self {
        Self { clock, activity, queues: Mutex::default() }
    }

    /// Moves the clock to the requested time, after everything that is due by then has happened. If the caller
    /// disconnects, the clock stays where it is.
    async fn skip(
        &self,
        frontend: &Frontend,
        until: impl FnOnce(i64) -> i64,
        worker_timeout: Duration,
    ) -> Result<(), Status> {
        let mut queues = self.queues.lock().await;
        let now_ms = self.clock.wall_ms();
        let until_ms = until(now_ms);
        if until_ms < now_ms {
            return Err(status::invalid("The clock cannot go back"));
        }
        if until_ms > TIMESTAMP_MS_MAX {
            return Err(status::invalid("The clock cannot go beyond the year 9999"));
        }
        self.wait_until_idle(frontend, &mut queues, worker_timeout).await?;
        while let Some(due_ms) = self.activity.next_due_ms().filter(|due_ms| *due_ms <= until_ms) {
            self.advance_to(due_ms)?;
            self.wait_until_idle(frontend, &mut queues, worker_timeout).await?;
        }
        self.advance_to(until_ms)
    }

    /// Records a registration or a heartbeat of a worker.
    pub fn on_worker_registered(&self, frontend: &Frontend, tenant: &str, task_def: &str) {
        if !self.activity.has_worker(tenant, task_def) {
            frontend.outstanding_tasks.on_worker_registered(task_def);
        }
    }

    fn advance_to(&self, wall_ms: i64) -> Result<(), Status> {
        let failed = |error| Status::unavailable(format!("The clock cannot be moved: {error}"));
        self.clock.advance_to(wall_ms).map_err(failed)?;
        self.activity.on_clock_moved();
        Ok(())
    }

    /// Waits until the server is idle: two consecutive checks find all shards unchanged, and no work in progress.
    /// Workers get time to take and finish tasks.
    async fn wait_until_idle(
        &self,
        frontend: &Frontend,
        queues: &mut QueueProgress,
        worker_timeout: Duration,
    ) -> Result<(), Status> {
        let (mut previous, mut changed_at, mut was_idle) = (Vec::new(), Instant::now(), false);
        loop {
            if frontend.is_stopping() {
                return Err(status::shutting_down());
            }
            let shards = shard_activities(frontend).await?;
            let is_busy = self.activity.is_busy() || shards.iter().any(|shard| shard.is_busy);
            let awaits_workers = frontend.outstanding_tasks.any_started_within(worker_timeout)
                || self.is_being_worked_on(frontend, &shards, queues, worker_timeout);
            let applied: Vec<u64> = shards.iter().map(|shard| shard.applied_index).collect();
            // One idle check is not enough, because shards and connections may have threads of their own. Work that
            // slips past the first check has changed a shard by the second check, or is still in progress then.
            let is_idle = !is_busy && !awaits_workers;
            let is_stable = is_idle && was_idle;
            was_idle = is_idle;
            if previous != applied {
                (previous, changed_at) = (applied, Instant::now());
            } else if is_stable {
                return Ok(());
            } else if is_busy && changed_at.elapsed() > STUCK_TIMEOUT.max(worker_timeout) {
                return Err(Status::unavailable("The server does not become idle: is its disk full?"));
            }
            if !is_idle {
                sleep(IDLE_CHECK_INTERVAL).await;
            }
        }
    }

    /// Returns whether there are tasks with workers that have made progress within the timeout.
    fn is_being_worked_on(
        &self,
        frontend: &Frontend,
        shards: &[ShardActivity],
        queues: &mut QueueProgress,
        worker_timeout: Duration,
    ) -> bool {
        let mut previous = std::mem::take(queues);
        for (shard, activity) in shards.iter().enumerate() {
            for queue in &activity.queues {
                let QueueActivity { tenant, task_def, .. } = queue;
                if self.activity.has_worker(tenant, task_def) || frontend.outstanding_tasks.awaits_first_poll(task_def)
                {
                    let state = (shard, queue.clone());
                    let unchanged_since = previous.remove(&state).unwrap_or_else(Instant::now);
                    queues.insert(state, unchanged_since);
                }
            }
        }
        queues.values().any(|since| since.elapsed() < worker_timeout)
    }
}

/// Returns the activity of all run shards.
async fn shard_activities(frontend: &Frontend) -> Result<Vec<ShardActivity>, Status> {
    let mut replies = Vec::new();
    for shard in frontend.parts.run_shards.iter() {
        let (reply_sender, reply) = oneshot::channel();
        send(shard, ShardMessage::Activity { reply: reply_sender })?;
        replies.push(reply);
    }
    let mut activities = Vec::new();
    for reply in replies {
        activities.push(unwrap_reply(reply.await)?);
    }
    Ok(activities)
}

/// Handles a call; the response is the time after it.
pub async fn handle(
    frontend: &Frontend,
    method: Method,
    worker_timeout: Duration,
    request: Bytes,
) -> Result<EncodedFrames, Status> {
    let test_clock = frontend.test_clock.as_ref().ok_or_else(|| {
        Status::failed_precondition(
            "The clock of this server cannot be moved: start a server with --movable-clock for tests",
        )
    })?;
    match method {
        Method::Skip => {
            let by: prost_types::Duration = decode("Skip", request)?;
            let by_ms = milliseconds(by.seconds, by.nanos);
            test_clock.skip(frontend, |now_ms| now_ms.saturating_add(by_ms), worker_timeout).await?;
        }
        Method::SkipTo => {
            let to: Timestamp = decode("SkipTo", request)?;
            test_clock.skip(frontend, |_| milliseconds(to.seconds, to.nanos), worker_timeout).await?;
        }
        Method::Now => {}
    }
    let now_us = test_clock.clock.wall_us();
    let nanos = now_us.rem_euclid(1_000_000) as i32 * 1_000;
    Ok(EncodedFrames::encode(&Timestamp { seconds: now_us.div_euclid(1_000_000), nanos }))
}

/// Converts to milliseconds, rounded up.
fn milliseconds(seconds: i64, nanos: i32) -> i64 {
    seconds.saturating_mul(1_000).saturating_add((i64::from(nanos) + 999_999).div_euclid(1_000_000))
}

/// Returns how long workers may take according to the headers of a request.
pub fn worker_timeout(headers: &HeaderMap) -> Result<Duration, Status> {
    let Some(value) = headers.get(WORKER_TIMEOUT_HEADER) else { return Ok(WORKER_TIMEOUT_DEFAULT) };
    let milliseconds = value.to_str().ok().and_then(|text| text.parse().ok());
    let invalid = || status::invalid(format!("{WORKER_TIMEOUT_HEADER} must be a number of milliseconds"));
    milliseconds.map(Duration::from_millis).ok_or_else(invalid)
}
