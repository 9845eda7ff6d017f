//! Sends requests to background jobs: a queue, and a handle that wakes the job.

use std::{
    io,
    sync::{Arc, mpsc},
};

use crate::ports::{BackgroundJob, JobHandle, JobSpawner};

/// Sends to a background job. When the last sender is dropped, the job finds its queue closed and ends.
pub struct JobSender<T> {
    queue: mpsc::Sender<T>,
    handle: WakeOnDrop,
}

impl<T> Clone for JobSender<T> {
    fn clone(&self) -> Self {
        Self { queue: self.queue.clone(), handle: self.handle.clone() }
    }
}

/// Wakes the job a last time when it is dropped. Must be dropped after the queue, so that the job finds it closed.
#[derive(Clone)]
struct WakeOnDrop(Arc<dyn JobHandle>);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.wake();
    }
}

impl<T> JobSender<T> {
    /// Starts the job that `create` builds with the receiver of the queue.
    pub fn start<C: BackgroundJob + 'static>(
        jobs: &dyn JobSpawner,
        name: impl Into<String>,
        create: impl FnOnce(mpsc::Receiver<T>) -> C,
    ) -> io::Result<Self> {
        let (queue, inbox) = mpsc::channel();
        let handle = jobs.spawn(name.into(), Box::new(create(inbox)))?;
        Ok(Self { queue, handle: WakeOnDrop(handle) })
    }

    /// Sends an item and wakes the job. Returns false if the job has ended.
    pub fn send(&self, item: T) -> bool {
        let sent = self.queue.send(item).is_ok();
        self.handle.0.wake();
        sent
    }

    /// Returns the handle that wakes the job.
    pub fn handle(&self) -> &Arc<dyn JobHandle> {
        &self.handle.0
    }
}

/// Receives the next item of a job without waiting. `None` means that the queue is empty; `ended` is set if it is also
/// closed.
pub fn try_receive<T>(inbox: &mpsc::Receiver<T>, ended: &mut bool) -> Option<T> {
    match inbox.try_recv() {
        Ok(item) => Some(item),
        Err(mpsc::TryRecvError::Empty) => None,
        Err(mpsc::TryRecvError::Disconnected) => {
            *ended = true;
            None
        }
    }
}
