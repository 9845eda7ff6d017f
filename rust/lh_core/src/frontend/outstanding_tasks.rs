//! Counts tasks that workers have received and not reported yet. A shutdown waits a moment for their reports, because
//! not every client repeats a report later. A test clock also waits for them before it moves.

use std::{
    collections::HashMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use lh_machine::pb;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

/// Tasks that wait for their reports. The count is approximate: it includes tasks of dead workers, and lacks those that
/// an earlier process delivered.
#[derive(Debug, Default)]
pub struct OutstandingTasks {
    count: AtomicUsize,
    on_change: Notify,
    /// Details of the tasks, which only a server with a test clock needs.
    tracking: Option<Mutex<TaskTracking>>,
}

#[derive(Debug, Default)]
struct TaskTracking {
    /// Delivery time of each attempt.
    started_at: HashMap<AttemptId, Instant>,
    /// TaskDefs for which a worker has registered and not polled yet, with the time of the registration.
    registered_at: HashMap<String, Instant>,
}

/// An attempt of a task: its guid and number.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct AttemptId(String, i32);

impl OutstandingTasks {
    /// Creates a counter that also tracks the age of each task.
    pub fn with_tracking() -> Self {
        Self { tracking: Some(Mutex::default()), ..Self::default() }
    }

    fn tracking(&self) -> Option<MutexGuard<'_, TaskTracking>> {
        // No code that can panic runs under the lock.
        self.tracking.as_ref().map(|tracking| tracking.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the id of an attempt if attempts are tracked.
    pub fn attempt_id(&self, task_run_id: Option<&pb::TaskRunId>, number: i32) -> Option<AttemptId> {
        self.tracking.as_ref()?;
        Some(AttemptId(task_run_id?.task_guid.clone(), number))
    }

    /// Records that a worker has received a task.
    pub fn on_delivered(&self, attempt: Option<AttemptId>) {
        self.count.fetch_add(1, Ordering::Relaxed);
        if let (Some(mut tracking), Some(attempt)) = (self.tracking(), attempt) {
            tracking.started_at.insert(attempt, Instant::now());
        }
    }

    /// Records that a report was answered, even if it was refused as obsolete.
    pub fn on_report_answered(&self, attempt: Option<AttemptId>) {
        if let (Some(mut tracking), Some(attempt)) = (self.tracking(), attempt) {
            tracking.started_at.remove(&attempt);
        }
    }

    /// Records that a report was accepted.
    pub fn on_report_accepted(&self) {
        // The count is already zero if an earlier process delivered the task, or if it was reported twice.
        let _ = self.count.try_update(Ordering::Relaxed, Ordering::Relaxed, |tasks| tasks.checked_sub(1));
        self.on_change.notify_one();
    }

    /// Returns whether a worker has received a task within the last `duration`, and not reported it.
    pub fn any_started_within(&self, duration: Duration) -> bool {
        self.tracking().is_some_and(|tracking| tracking.started_at.values().any(|since| since.elapsed() < duration))
    }

    /// Records that a worker has registered for this TaskDef, and will poll.
    pub fn on_worker_registered(&self, task_def: &str) {
        if let Some(mut tracking) = self.tracking() {
            tracking.registered_at.insert(task_def.to_owned(), Instant::now());
        }
    }

    /// Records that a worker has polled.
    pub fn on_polled(&self, poll: &pb::PollTaskRequest) {
        if let Some(mut tracking) = self.tracking() {
            let task_def = poll.task_def_id.as_ref().map_or("", |id| &id.name);
            tracking.registered_at.remove(&*lh_machine::step_queues::of_worker(task_def, &poll.workflow));
        }
    }

    /// Returns whether a worker has registered for this TaskDef and not polled yet.
    pub fn awaits_first_poll(&self, task_def: &str) -> bool {
        self.tracking().is_some_and(|tracking| tracking.registered_at.contains_key(task_def))
    }

    /// Waits until every task is reported, or no report has arrived for `idle_timeout`.
    pub async fn wait_for_reports(&self, idle_timeout: Duration) {
        while self.count.load(Ordering::Relaxed) > 0 {
            if timeout(idle_timeout, self.on_change.notified()).await.is_err() {
                return;
            }
        }
    }
}
