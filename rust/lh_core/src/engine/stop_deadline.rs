//! Shortens the waits for replies while the server stops. Without a majority, each wait takes up to a minute.

use std::time::Duration;

use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

/// How long a wait may take even after the deadline, since the stop itself needs some replies.
const WAIT_MIN: Duration = Duration::from_secs(3);

/// The time after which a stopping server no longer waits for slow replies.
#[derive(Debug, Default)]
pub struct StopDeadline(watch::Sender<Option<Instant>>);

impl StopDeadline {
    /// Sets the deadline to `delay` from now.
    pub fn set(&self, delay: Duration) {
        self.0.send_replace(Some(Instant::now() + delay));
    }

    /// Completes when a wait that begins now must end; never while there is no deadline.
    pub async fn wait(&self) {
        let earliest = Instant::now() + WAIT_MIN;
        // The channel cannot be closed, because `self` owns the sender.
        let deadline = self.0.subscribe().wait_for(Option::is_some).await.ok().and_then(|deadline| *deadline);
        sleep_until(deadline.map_or(earliest, |deadline| deadline.max(earliest))).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    /// Returns the seconds that a wait takes if a deadline of `drain` seconds is set after `stop` seconds.
    async fn seconds_of_wait(stop: u64, drain: u64) -> u64 {
        let (deadline, begin) = (StopDeadline::default(), Instant::now());
        let stopping = async {
            sleep(Duration::from_secs(stop)).await;
            deadline.set(Duration::from_secs(drain));
        };
        let waiting = async {
            deadline.wait().await;
            begin.elapsed().as_secs()
        };
        tokio::join!(stopping, waiting).1
    }

    /// A wait in progress ends at the deadline, and not before the server stops.
    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_at_the_deadline() {
        assert_eq!(seconds_of_wait(100, 5).await, 105);
    }

    /// The stop can still ask the shards, even with `--drain-seconds 0`.
    #[tokio::test(start_paused = true)]
    async fn a_late_wait_has_some_time() {
        assert_eq!(seconds_of_wait(0, 0).await, WAIT_MIN.as_secs());
    }
}
