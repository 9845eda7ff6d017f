//! Runs background jobs without threads: waking a job schedules its next run as an event of the simulation.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use lh_core::ports::{BackgroundJob, FailureHandler, JobHandle, JobSpawner, NextRun, ServerFailure};

use super::process_faults::ProcessFaults;
use crate::random::{Random, SharedRandom};

/// Interval at which a slow run checks whether faults have stopped.
const SLOW_RUN_STEP_MS: u64 = 100;

/// Delays between waking a job and its next run.
#[derive(Clone, Copy, Debug)]
pub struct JobDelays {
    /// Average delay of the log's jobs, in ms: the duration of a sync.
    pub log_ms: u64,
    /// Average delay of the store's reads and writes, in ms.
    pub store_ms: u64,
    /// Percentage of runs that take a hundred times as long.
    pub slow_percent: u64,
    /// Longest delay after faults have stopped, in ms.
    pub fault_free_max_ms: u64,
}

/// Spawns the background jobs of one process.
pub struct SimulatedSpawner {
    faults: Arc<ProcessFaults>,
    delays: JobDelays,
    random: Arc<SharedRandom>,
    failure: FailureHandler,
    /// Called when a caller blocks on a job that could not do its work. Without free disk space the caller would never
    /// return.
    free_disk_space: Arc<dyn Fn() + Send + Sync>,
}

impl SimulatedSpawner {
    /// Creates a spawner for the process with these faults. `failure` is called with a description of each job that
    /// panics.
    pub fn new(
        faults: Arc<ProcessFaults>,
        delays: JobDelays,
        random: Random,
        failure: FailureHandler,
        free_disk_space: Arc<dyn Fn() + Send + Sync>,
    ) -> Self {
        Self { faults, delays, random: Arc::new(SharedRandom::new(random)), failure, free_disk_space }
    }
}

impl JobSpawner for SimulatedSpawner {
    fn spawn(&self, name: String, job: Box<dyn BackgroundJob>) -> io::Result<Arc<dyn JobHandle>> {
        let usual_ms = if name.starts_with("log") { self.delays.log_ms } else { self.delays.store_ms };
        let simulated_job = Arc::new(SimulatedJob {
            name,
            job: Mutex::new(Some(job)),
            is_scheduled: AtomicBool::new(false),
            runs: AtomicU64::new(0),
            faults: self.faults.clone(),
            usual_ms,
            delays: self.delays,
            random: self.random.clone(),
            failure: self.failure.clone(),
            free_disk_space: self.free_disk_space.clone(),
        });
        simulated_job.clone().on_woken();
        Ok(Arc::new(SimulatedJobHandle(simulated_job)))
    }
}

/// A background job of a simulated process.
struct SimulatedJob {
    name: String,
    /// `None` once it has ended.
    job: Mutex<Option<Box<dyn BackgroundJob>>>,
    /// Whether the next run is scheduled.
    is_scheduled: AtomicBool,
    runs: AtomicU64,
    faults: Arc<ProcessFaults>,
    usual_ms: u64,
    delays: JobDelays,
    random: Arc<SharedRandom>,
    failure: FailureHandler,
    free_disk_space: Arc<dyn Fn() + Send + Sync>,
}

impl SimulatedJob {
    fn on_woken(self: Arc<Self>) {
        if self.faults.has_ended() || self.is_scheduled.swap(true, Ordering::SeqCst) {
            return;
        }
        let delay_ms = self.random.draw(|random| {
            let usual = random.within(0..self.usual_ms.max(1) * 2);
            if random.chance(self.delays.slow_percent) { usual * 100 } else { usual }
        });
        let delay_ms = if self.faults.is_fault_free() { delay_ms.min(self.delays.fault_free_max_ms) } else { delay_ms };
        tokio::spawn(async move {
            self.wait(delay_ms).await;
            self.faults.pause.wait_resumed().await;
            self.is_scheduled.store(false, Ordering::SeqCst);
            self.run_once();
        });
    }

    /// Waits for this time, or until faults have stopped: a run that was slow because of one must not delay responses
    /// afterwards, whose time is checked (I20).
    async fn wait(&self, delay_ms: u64) {
        let mut left_ms = delay_ms;
        loop {
            let step_ms = left_ms.min(SLOW_RUN_STEP_MS);
            tokio::time::sleep(Duration::from_millis(step_ms)).await;
            left_ms -= step_ms;
            if left_ms == 0 || self.faults.is_fault_free() {
                return;
            }
        }
    }

    /// Runs the job once, synchronously.
    fn run_once(self: &Arc<Self>) {
        let mut slot = self.job.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(job) = slot.as_mut() else { return };
        if self.faults.has_ended() {
            *slot = None;
            return;
        }
        let count = self.runs.fetch_add(1, Ordering::SeqCst) + 1;
        match catch_unwind(AssertUnwindSafe(|| job.run_once())) {
            Ok(NextRun::OnWake) => {}
            Ok(NextRun::OnWakeOrAfter(time)) => self.run_after(count, time),
            Ok(NextRun::Never) => *slot = None,
            Err(panic) => {
                *slot = None;
                let text = panic.downcast_ref::<String>().cloned().unwrap_or_default();
                (self.failure)(ServerFailure::other(format!("{} has panicked: {text}", self.name)));
            }
        }
    }

    /// Runs the job after this time, unless it has run in the meantime.
    fn run_after(self: &Arc<Self>, count: u64, time: Duration) {
        let simulated_job = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(time).await;
            simulated_job.faults.pause.wait_resumed().await;
            if simulated_job.runs.load(Ordering::SeqCst) == count {
                simulated_job.run_once();
            }
        });
    }

    fn has_ended(&self) -> bool {
        self.job.lock().unwrap_or_else(PoisonError::into_inner).is_none()
    }
}

struct SimulatedJobHandle(Arc<SimulatedJob>);

impl JobHandle for SimulatedJobHandle {
    fn wake(&self) {
        self.0.clone().on_woken();
    }

    fn wake_and_block(&self) {
        (self.0.free_disk_space)();
        self.0.run_once();
    }

    fn join(&self) -> bool {
        // The job's queue is closed, so it ends after a few runs.
        while !self.0.has_ended() && !self.0.faults.has_ended() {
            self.0.run_once();
        }
        true
    }
}
