//! Lets other components control how long the segments of a log stay.
//!
//! A segment is neither recycled nor deleted while a backup has *pinned* it, or while the archive lacks it. Segments
//! are made to *expire* when deleted values must leave the disk. They are then deleted as soon as all shards have
//! compacted them, because a recycled file would keep its old content.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::sync::oneshot;

use crate::ports::JobHandle;

/// Range of the log that is synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyncedExtent {
    /// Number of the oldest segment that a shard may need.
    pub first: u64,
    /// Number of the segment that is being written.
    pub last: u64,
    /// End of the last record in it, in bytes.
    pub end: u64,
}

/// Gets a message when all expired segments are deleted.
pub type ExpiryCaller = oneshot::Sender<()>;

#[derive(Default)]
pub(super) struct PinState {
    /// Number of pins. While there are any, all segments stay.
    pub pins: usize,
    /// First segment that the archive lacks; `None` = the log is not archived.
    pub retained_from: Option<u64>,
    /// Synced range; `None` = nothing was written yet.
    pub extent: Option<SyncedExtent>,
    /// Callers that request that all present segments expire.
    pub expiry_callers: Vec<ExpiryCaller>,
}

/// Publishes the synced range of a log, pins its segments while they are read, and lets them expire.
#[derive(Clone, Default)]
pub struct SegmentPins {
    state: Arc<Mutex<PinState>>,
    /// The log's write job, once it runs.
    write_job: Arc<OnceLock<Arc<dyn JobHandle>>>,
}

impl SegmentPins {
    /// Pins all current and future segments until the returned value is dropped.
    pub fn pin(&self) -> SegmentPin {
        self.lock().pins += 1;
        SegmentPin(self.clone())
    }

    /// Retains this segment and all later ones until the next call, and returns the range that may be read. `None`
    /// retains nothing.
    pub fn retain(&self, from: Option<u64>) -> Option<SyncedExtent> {
        let (before, extent) = {
            let mut state = self.lock();
            (std::mem::replace(&mut state.retained_from, from), state.extent)
        };
        if before != from {
            self.wake_write_job();
        }
        extent
    }

    /// Lets all present segments expire. The receiver gets a message when the last one is deleted.
    pub fn expire(&self) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.lock().expiry_callers.push(sender);
        self.wake_write_job();
        receiver
    }

    fn wake_write_job(&self) {
        if let Some(job) = self.write_job.get() {
            job.wake();
        }
    }

    /// Sets the job that handles expiry requests.
    pub(super) fn set_write_job(&self, job: Arc<dyn JobHandle>) {
        // A log has only one job.
        let _ = self.write_job.set(job);
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, PinState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Pins the segments of a log until it is dropped.
pub struct SegmentPin(SegmentPins);

impl SegmentPin {
    /// Returns the range that is acknowledged by now and may be read.
    pub fn extent(&self) -> Option<SyncedExtent> {
        self.0.lock().extent
    }
}

impl Drop for SegmentPin {
    fn drop(&mut self) {
        self.0.lock().pins -= 1;
    }
}
