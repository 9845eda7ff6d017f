//! Writes flush sets to a shard's store: one atomic batch per set, persisted when the log is to be compacted.

use std::{
    io,
    sync::{Arc, mpsc},
    time::Duration,
};

use lh_machine::{
    FlushSet,
    mutants::{self, Mutant},
};
use tokio::sync::mpsc::UnboundedSender;

use crate::ports::{
    BackgroundJob, DiskSpace, JobSpawner, NextRun, ServerFailure, SharedDiskSpace, Store, is_disk_full,
};
use crate::shard::{
    event::ShardEvent,
    limits,
    store_jobs::job_sender::{self, JobSender},
};

struct FlushRequest {
    set: Arc<FlushSet>,
    persist: bool,
    /// The set is in the store, and only needs to be persisted.
    is_written: bool,
}

/// Sends flush requests to the shard's flush job. Dropping the `Flusher` ends the job.
pub struct Flusher {
    jobs: JobSender<FlushRequest>,
}

impl Flusher {
    /// Starts the flush job of one shard. It replies with [`ShardEvent::Flushed`].
    pub fn start(
        jobs: &dyn JobSpawner,
        shard: u32,
        store: Arc<dyn Store>,
        disk_space: SharedDiskSpace,
        events: UnboundedSender<ShardEvent>,
    ) -> io::Result<Self> {
        let name = format!("flush-{shard}");
        let create_job = |inbox| FlushJob { store, disk_space, events, inbox, blocked_request: None };
        Ok(Self { jobs: JobSender::start(jobs, name, create_job)? })
    }

    /// Writes the set. With `persist`, this set and all earlier ones survive a crash without the log.
    pub fn flush(&self, set: Arc<FlushSet>, persist: bool) {
        // The job ends only with the shard, so a failed send needs no handling.
        self.jobs.send(FlushRequest { set, persist, is_written: false });
    }
}

struct FlushJob {
    store: Arc<dyn Store>,
    disk_space: SharedDiskSpace,
    events: UnboundedSender<ShardEvent>,
    inbox: mpsc::Receiver<FlushRequest>,
    /// Request that waits for free disk space.
    blocked_request: Option<FlushRequest>,
}

impl BackgroundJob for FlushJob {
    fn run_once(&mut self) -> NextRun {
        let mut ended = false;
        while let Some(mut request) =
            self.blocked_request.take().or_else(|| job_sender::try_receive(&self.inbox, &mut ended))
        {
            let event = match self.write(&mut request) {
                // A full disk is not fatal: the set stays readable in memory, the log retains its entries, and new work
                // is refused.
                Err(error) if is_disk_full(&error) && !self.events.is_closed() => {
                    self.disk_space.set(DiskSpace::Failed);
                    self.blocked_request = Some(request);
                    // Sent after every failed attempt, because new waiters may have been added since the last one.
                    if self.events.send(ShardEvent::DiskFull).is_err() {
                        return NextRun::Never;
                    }
                    return NextRun::OnWakeOrAfter(Duration::from_millis(limits::FLUSH_RETRY_MS));
                }
                Err(error) => ShardEvent::Failed(ServerFailure::of_io_error("store: writing failed", &error)),
                Ok(()) => ShardEvent::Flushed,
            };
            if self.events.send(event).is_err() {
                return NextRun::Never;
            }
        }
        if ended { NextRun::Never } else { NextRun::OnWake }
    }
}

impl FlushJob {
    fn write(&self, request: &mut FlushRequest) -> io::Result<()> {
        if !request.is_written {
            self.store.write(&request.set.writes)?;
            request.is_written = true;
        }
        if request.persist && !mutants::is_on(Mutant::LogCutTooEarly) { self.store.persist() } else { Ok(()) }
    }
}
