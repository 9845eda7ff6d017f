//! Writes queued records to the log in batches, with one write and one sync for each batch.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, Mutex, PoisonError, mpsc},
};

use super::{Log, LogRecord, SegmentPins};
use crate::{
    ports::{BackgroundJob, DiskSpace, FailureHandler, JobHandle, JobSpawner, NextRun, ServerFailure, ServerMetrics},
    shard::store_jobs::job_sender::{self, JobSender},
};

/// Callback after the records were synced.
pub type OnPersisted = Box<dyn FnOnce() + Send>;

struct AppendRequest {
    records: Vec<LogRecord>,
    done: Option<OnPersisted>,
}

/// Sends records to the log's write job. Dropping the last handle closes the log.
#[derive(Clone)]
pub struct LogHandle {
    inbox: JobSender<AppendRequest>,
    lagging: Arc<Mutex<LaggingShards>>,
    /// Keeps segments while other components read them, and lets them expire.
    pub segment_pins: SegmentPins,
}

/// Shards that prevent the compaction of old segments.
struct LaggingShards {
    /// Shards with uncompacted entries beyond the usual length of the log.
    beyond_usual_length: BTreeSet<u32>,
    /// Shards with uncompacted entries beyond the segment that is being written.
    beyond_open_segment: BTreeSet<u32>,
    /// Shards with uncompacted entries in expired segments.
    expired: BTreeSet<u32>,
}

impl LaggingShards {
    fn from_log(log: &Log) -> Self {
        Self {
            beyond_usual_length: log.lagging_shards(log.usual_segments()),
            beyond_open_segment: log.lagging_shards(1),
            expired: log.expired_shards(),
        }
    }
}

impl LogHandle {
    /// Writes records in the order of the calls. `done` is called after their sync, and never if it failed.
    pub fn append(&self, records: Vec<LogRecord>, done: Option<OnPersisted>) {
        // The inbox is closed only if the log has failed, which the failure hook has reported.
        self.inbox.send(AppendRequest { records, done });
    }

    /// Returns whether the store of this shard should be persisted, so that the log can be compacted. Less log is
    /// allowed when the disk has little space.
    pub fn should_persist(&self, shard: u32, disk_space: DiskSpace) -> bool {
        let lagging = self.lagging.lock().unwrap_or_else(PoisonError::into_inner);
        if disk_space == DiskSpace::Ample {
            lagging.beyond_usual_length.contains(&shard)
        } else {
            lagging.beyond_open_segment.contains(&shard)
        }
    }

    /// Returns whether this shard must compact all its present entries, because they have expired, see [`Log::expire`].
    pub fn has_expired_entries(&self, shard: u32) -> bool {
        self.lagging.lock().unwrap_or_else(PoisonError::into_inner).expired.contains(&shard)
    }

    /// Closes this handle. The returned one can wait for the end of the write job, which ends with the last handle.
    pub fn close(self) -> Arc<dyn JobHandle> {
        self.inbox.handle().clone()
    }
}

/// Starts the write job. `failure` is called with a sentence if a write fails; nothing is acknowledged after it.
pub fn spawn(
    jobs: &dyn JobSpawner,
    log: Log,
    metrics: Arc<ServerMetrics>,
    failure: FailureHandler,
) -> io::Result<LogHandle> {
    let lagging = Arc::new(Mutex::new(LaggingShards::from_log(&log)));
    let (shared_lagging, segment_pins) = (lagging.clone(), log.segment_pins());
    let inbox = JobSender::start(jobs, "log", |requests| LogWriteJob {
        log,
        requests,
        lagging: shared_lagging,
        metrics,
        failure,
    })?;
    segment_pins.set_write_job(inbox.handle().clone());
    Ok(LogHandle { inbox, lagging, segment_pins })
}

struct LogWriteJob {
    log: Log,
    requests: mpsc::Receiver<AppendRequest>,
    lagging: Arc<Mutex<LaggingShards>>,
    metrics: Arc<ServerMetrics>,
    failure: FailureHandler,
}

impl BackgroundJob for LogWriteJob {
    fn run_once(&mut self) -> NextRun {
        let mut records = Vec::new();
        let mut callbacks = Vec::new();
        let mut ended = false;
        while let Some(request) = job_sender::try_receive(&self.requests, &mut ended) {
            records.extend(request.records);
            callbacks.extend(request.done);
        }
        let expiry_callers = std::mem::take(&mut self.log.segment_pins().lock().expiry_callers);
        let has_work = !(records.is_empty() && callbacks.is_empty() && expiry_callers.is_empty());
        // An expired segment stays until the archive has it. It must be deleted then, even if there is nothing to
        // write.
        if !has_work && !self.log.has_expired_segments() {
            return if ended { NextRun::Never } else { NextRun::OnWake };
        }
        self.metrics.log_writes.start();
        let mut result = self.log.append(&records);
        if !expiry_callers.is_empty() {
            result = result.and_then(|()| self.log.expire(expiry_callers));
        }
        if let Err(error) = result {
            let message = format!("{error}. The server acknowledges nothing any more");
            (self.failure)(ServerFailure::new(error.failure_kind(), message));
            return NextRun::Never;
        }
        self.metrics.log_writes.finish();
        let lagging = LaggingShards::from_log(&self.log);
        *self.lagging.lock().unwrap_or_else(PoisonError::into_inner) = lagging;
        for done in callbacks {
            done();
        }
        if ended { NextRun::Never } else { NextRun::OnWake }
    }
}
