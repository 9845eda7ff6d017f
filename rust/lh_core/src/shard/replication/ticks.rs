//! Schedules the ticks of all shards of a server at the same moments: an idle thread wakes once for all its shards, and
//! their heartbeats to another server share one write.

use std::time::Duration;

use tokio::time::Instant;

use crate::ports::Clock;

/// Returns the next multiple of the interval on the monotonic clock that is at least half an interval away.
pub fn next_tick(clock: &dyn Clock, interval_ms: u64) -> Instant {
    Instant::now() + Duration::from_nanos(delay_ns(clock.monotonic_ns(), interval_ms * 1_000_000))
}

fn delay_ns(now_ns: u64, interval_ns: u64) -> u64 {
    (now_ns + interval_ns / 2).next_multiple_of(interval_ns) - now_ns
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A tick that is a little early or late is followed by the same next one.
    #[test]
    fn ticks_meet_at_multiples_of_the_interval() {
        assert_eq!([199, 200, 201, 250, 251].map(|now| now + delay_ns(now, 100)), [300, 300, 300, 300, 400]);
    }
}
