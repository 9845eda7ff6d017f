//! Prepares segments in a background job, by preallocation or recycling. The job also monitors the free disk space.
//!
//! Filling 16 MiB with zeros while commands wait would stall all shards. The next segment therefore always exists
//! before the current one is full. A recycled segment is a retired one that was renamed.
//!
//! [`SegmentPool`] does the work on the files. [`PreparedSegments`] is the log's end of the job that owns the pool:
//! once the header of segment 7 is synced, it requests segment 8, and `open_segment` later takes that file from a
//! channel, waiting for it if necessary.

use std::{
    collections::VecDeque,
    io,
    sync::{Arc, mpsc},
    time::Duration,
};

use super::{format, segment_pins::ExpiryCaller};
use crate::{
    ports::{
        BackgroundJob, Disk, DiskFile, DiskSpace, FailureHandler, JobSpawner, NextRun, ServerFailure, SharedDiskSpace,
        is_disk_full,
    },
    shard::{
        limits,
        store_jobs::job_sender::{self, JobSender},
    },
};

/// Updates `disk_space` from the free bytes of the disk.
///
/// # Errors
/// The disk operation failed.
pub fn check_disk_space(disk_space: &SharedDiskSpace, disk: &dyn Disk) -> io::Result<()> {
    let free = disk.free_bytes()?;
    // Existing runs may use the space for compactions: it is more important that they finish.
    let unreserved = free.saturating_sub(disk_space.compaction_bytes());
    disk_space.set(match unreserved {
        _ if free < limits::FULL_BYTES => DiskSpace::Full,
        free if free < limits::RESERVE_BYTES => DiskSpace::Low,
        free if free < limits::TIGHT_BYTES => DiskSpace::Tight,
        _ => DiskSpace::Ample,
    });
    Ok(())
}

/// Provides the log with new segments, and takes back retired ones.
pub trait SegmentSource: Send {
    /// Returns the file of segment `sequence`, ready to be written from its start.
    fn open_segment(&mut self, sequence: u64) -> io::Result<Box<dyn DiskFile>>;
    /// Reports that the header of this segment is synced. Only now may the next one be created: after a crash, two
    /// files without a header would look like damage.
    fn on_header_written(&mut self, sequence: u64);
    /// Takes back a segment that is no longer needed. Called for the oldest first, so that the remaining ones have no
    /// gaps.
    fn retire(&mut self, sequence: u64) -> io::Result<()>;
    /// Deletes all segments that were taken back, instead of recycling them, then notifies `callers`.
    fn remove_retired(&mut self, callers: Vec<ExpiryCaller>) -> io::Result<()>;
}

/// Creates segments on demand.
pub struct SegmentPool {
    disk: Arc<dyn Disk>,
    segment_bytes: u64,
    /// Numbers of the retired segments whose files still exist, the oldest first.
    recyclable: VecDeque<u64>,
    prepared: Option<u64>,
}

impl SegmentPool {
    /// Creates a pool; `prepared` is a segment that exists already under its number.
    pub fn new(disk: Arc<dyn Disk>, segment_bytes: u64, prepared: Option<u64>) -> Self {
        Self { disk, segment_bytes, recyclable: VecDeque::new(), prepared }
    }

    /// Creates segment `sequence`. Its name survives a crash when this returns.
    pub fn create(&mut self, sequence: u64) -> io::Result<Box<dyn DiskFile>> {
        let name = format::segment_name(sequence);
        if self.prepared.take() != Some(sequence)
            && let Some(old) = self.recyclable.front()
        {
            self.disk.rename(&format::segment_name(*old), &name)?;
            // Removed only after the rename: if that fails, the file must stay the oldest one, or a gap would follow
            // it.
            self.recyclable.pop_front();
            self.disk.sync_directory()?;
        }
        let file = self.disk.open(&name, self.segment_bytes)?;
        self.disk.sync_directory()?;
        Ok(file)
    }

    /// Keeps a retired segment for recycling.
    pub fn recycle(&mut self, sequence: u64) -> io::Result<()> {
        self.recyclable.push_back(sequence);
        self.shrink(limits::RETIRED_SEGMENTS)
    }

    /// Deletes recyclable segments until `remaining` are left.
    fn shrink(&mut self, remaining: usize) -> io::Result<()> {
        while self.recyclable.len() > remaining {
            if let Some(oldest) = self.recyclable.front() {
                self.disk.remove(&format::segment_name(*oldest))?;
                self.recyclable.pop_front();
                self.disk.sync_directory()?;
            }
        }
        Ok(())
    }
}

impl SegmentSource for SegmentPool {
    fn open_segment(&mut self, sequence: u64) -> io::Result<Box<dyn DiskFile>> {
        self.create(sequence)
    }

    fn on_header_written(&mut self, _sequence: u64) {}

    fn retire(&mut self, sequence: u64) -> io::Result<()> {
        self.recycle(sequence)
    }

    fn remove_retired(&mut self, callers: Vec<ExpiryCaller>) -> io::Result<()> {
        self.shrink(0)?;
        for caller in callers {
            // The caller may have stopped waiting.
            let _ = caller.send(());
        }
        Ok(())
    }
}

enum SegmentRequest {
    Prepare(u64),
    Retire(u64),
    RemoveRetired(Vec<ExpiryCaller>),
}

/// Segments that a background job prepares. Dropping this ends the job.
pub struct PreparedSegments {
    requests: JobSender<SegmentRequest>,
    prepared_segments: mpsc::Receiver<(u64, io::Result<Box<dyn DiskFile>>)>,
}

impl PreparedSegments {
    /// Starts the job. It prepares segment `next` at once, and keeps `disk_space` up to date.
    pub fn start(
        jobs: &dyn JobSpawner,
        pool: SegmentPool,
        next: u64,
        disk_space: SharedDiskSpace,
        failure: FailureHandler,
    ) -> io::Result<Self> {
        let (outbox, prepared_segments) = mpsc::channel();
        let requests = JobSender::start(jobs, "log-prepare", |inbox| SegmentPrepareJob {
            pool,
            disk_space,
            failure,
            has_failed: false,
            requested_segment: Some(next),
            inbox,
            outbox,
        })?;
        Ok(Self { requests, prepared_segments })
    }

    fn send(&self, request: SegmentRequest) -> io::Result<()> {
        let has_job = self.requests.send(request);
        has_job.then_some(()).ok_or_else(|| io::Error::other("the job that prepares segments has ended"))
    }
}

impl SegmentSource for PreparedSegments {
    fn open_segment(&mut self, sequence: u64) -> io::Result<Box<dyn DiskFile>> {
        loop {
            self.requests.handle().wake_and_block();
            let (prepared, file) = self
                .prepared_segments
                .recv()
                .map_err(|_| io::Error::other("the job that prepares segments has ended"))?;
            // If a segment cannot be created, the log fails: a later segment would leave a gap.
            let file = file?;
            if prepared == sequence {
                return Ok(file);
            }
            self.on_header_written(prepared);
        }
    }

    fn on_header_written(&mut self, sequence: u64) {
        // A send fails only if the job has ended because the server stops.
        self.requests.send(SegmentRequest::Prepare(sequence + 1));
    }

    fn retire(&mut self, sequence: u64) -> io::Result<()> {
        self.send(SegmentRequest::Retire(sequence))
    }

    fn remove_retired(&mut self, callers: Vec<ExpiryCaller>) -> io::Result<()> {
        self.send(SegmentRequest::RemoveRetired(callers))
    }
}

struct SegmentPrepareJob {
    pool: SegmentPool,
    disk_space: SharedDiskSpace,
    failure: FailureHandler,
    has_failed: bool,
    /// The segment to prepare next. It stays set while the disk is too full, and so does `DiskSpace::Failed`.
    requested_segment: Option<u64>,
    inbox: mpsc::Receiver<SegmentRequest>,
    outbox: mpsc::Sender<(u64, io::Result<Box<dyn DiskFile>>)>,
}

impl BackgroundJob for SegmentPrepareJob {
    fn run_once(&mut self) -> NextRun {
        let mut ended = false;
        while let Some(request) = job_sender::try_receive(&self.inbox, &mut ended) {
            let result = match request {
                SegmentRequest::Prepare(sequence) => {
                    self.requested_segment = Some(sequence);
                    Ok(())
                }
                SegmentRequest::Retire(sequence) => self.pool.recycle(sequence),
                SegmentRequest::RemoveRetired(callers) => self.pool.remove_retired(callers),
            };
            if let Err(error) = result {
                self.fail(&error);
            }
        }
        if ended {
            return NextRun::Never;
        }
        if let Some(sequence) = self.requested_segment {
            self.prepare(sequence);
        }
        if let Err(error) = self.check_disk_space() {
            self.fail(&error);
        }
        NextRun::OnWakeOrAfter(Duration::from_millis(limits::SPACE_CHECK_MS))
    }
}

impl SegmentPrepareJob {
    /// Checks the free space, and deletes recyclable segments if there is little.
    fn check_disk_space(&mut self) -> io::Result<()> {
        if self.requested_segment.is_none() {
            check_disk_space(&self.disk_space, self.pool.disk.as_ref())?;
        }
        if self.disk_space.get() == DiskSpace::Ample { Ok(()) } else { self.pool.shrink(0) }
    }

    fn prepare(&mut self, sequence: u64) {
        match self.pool.create(sequence) {
            // The next run retries, as space may be freed.
            Err(error) if is_disk_full(&error) => self.disk_space.set(DiskSpace::Failed),
            result => {
                self.requested_segment = None;
                let _ = self.outbox.send((sequence, result));
            }
        }
    }

    fn fail(&mut self, error: &io::Error) {
        if !std::mem::replace(&mut self.has_failed, true) {
            (self.failure)(ServerFailure::of_io_error("log directory", error));
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::{environment::ThreadSpawner, shard::testing::MemoryDisk};

    /// A crash never leaves two segments without a header, which the next start would have to refuse.
    #[test]
    fn the_next_segment_waits_for_the_header_of_this_one() {
        let disk = MemoryDisk::default();
        let pool = SegmentPool::new(Arc::new(disk.clone()), 4096, None);
        let mut segments =
            PreparedSegments::start(&ThreadSpawner, pool, 1, SharedDiskSpace::default(), Arc::new(|_| {})).unwrap();
        let mut file = segments.open_segment(1).unwrap();
        segments.requests.handle().wake_and_block();
        assert_eq!(disk.list().unwrap(), ["log-0000000000000001.seg"]);
        file.write_at(0, b"header").unwrap();
        file.sync().unwrap();
        segments.on_header_written(1);
        segments.open_segment(2).unwrap();
        assert_eq!(disk.list().unwrap(), ["log-0000000000000001.seg", "log-0000000000000002.seg"]);
    }
}
