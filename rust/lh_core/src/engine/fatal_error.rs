//! Stores the fatal error of an engine, and notifies the process that owns the engine.

use std::{
    sync::{Condvar, Mutex, MutexGuard},
    time::Duration,
};

use tokio::sync::watch;

use crate::ports::ServerFailure;

/// The first fatal error of an engine; later ones are consequences.
#[derive(Debug, Default)]
pub struct FatalError {
    reason: Mutex<Option<ServerFailure>>,
    on_change: Condvar,
    /// Whether there is a reason, for tasks, which must not block.
    failure_signal: watch::Sender<bool>,
}

impl FatalError {
    fn lock(&self) -> MutexGuard<'_, Option<ServerFailure>> {
        self.reason.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Records the reason of a fatal error. Only the first one counts.
    pub fn report(&self, reason: ServerFailure) {
        self.lock().get_or_insert(reason);
        self.on_change.notify_all();
        self.failure_signal.send_replace(true);
    }

    /// Completes once there is a fatal error, also if it occurred earlier.
    pub async fn wait_raised(&self) {
        // The channel cannot be closed, because `self` owns the sender.
        let _ = self.failure_signal.subscribe().wait_for(|is_failed| *is_failed).await;
    }

    /// Waits up to `timeout` for a fatal error and returns its reason; `None` if there is none.
    pub fn wait(&self, timeout: Duration) -> Option<ServerFailure> {
        let guard = self.lock();
        match self.on_change.wait_timeout_while(guard, timeout, |reason| reason.is_none()) {
            Ok((reason, _)) => reason.clone(),
            Err(poisoned) => poisoned.into_inner().0.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn the_first_failure_wakes_the_waiter() {
        let fatal_error = Arc::new(FatalError::default());
        assert_eq!(fatal_error.wait(Duration::ZERO), None);
        let waiter = std::thread::spawn({
            let fatal_error = fatal_error.clone();
            move || fatal_error.wait(Duration::from_secs(60))
        });
        fatal_error.report(ServerFailure::other("fsync failed"));
        fatal_error.report(ServerFailure::other("everything else"));
        assert_eq!(waiter.join().ok().flatten(), Some(ServerFailure::other("fsync failed")));
    }

    /// Late and repeated calls complete as well: a server that fails while it starts is stopped after the failure was
    /// noticed.
    #[tokio::test]
    async fn a_failure_is_permanent() {
        let fatal_error = FatalError::default();
        tokio::select! {
            biased;
            () = fatal_error.wait_raised() => panic!("nothing has failed"),
            () = tokio::task::yield_now() => {}
        }
        fatal_error.report(ServerFailure::other("the log cannot be written"));
        fatal_error.wait_raised().await;
        fatal_error.wait_raised().await;
    }
}
