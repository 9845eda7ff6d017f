//! Notes the periods in which a shard had no working leader, as far as this replica can tell (04/E-2800).
//!
//! The leader adds these *outages* to its timer commands, so that the machine can postpone timeouts by them. A replica
//! cannot tell its own absence from that of the leader, and after a restart it knows only the time of the last batch.
//! In both cases it notes too much, so that a timeout may be late but is not early.

use std::time::Duration;

use lh_machine::internal::Outage;
use tokio::time::Instant;

/// Shortest period that is noted. Anything shorter is an election or a busy machine.
const OUTAGE_MIN: Duration = Duration::from_secs(3);

/// Number of the outages that are kept. Older outages can go, because the next timer of a run applies the outages to
/// its stored deadlines.
const OUTAGES_MAX: usize = 16;

/// The latest outages of one shard.
#[derive(Default)]
pub struct OutageLog {
    outages: Vec<Outage>,
    /// When a leader was last seen. Unlike the server's clock, this one does not move when a test skips time.
    last_led: Option<Instant>,
}

impl OutageLog {
    /// Records that the shard has a leader now, and returns the outages so far, oldest first.
    pub fn on_led(&mut self, now: Instant, wall_ms: i64, last_batch_ms: i64) -> &[Outage] {
        let from_ms = match self.last_led.replace(now).map(|last| now - last) {
            None => last_batch_ms,
            Some(gap) if gap >= OUTAGE_MIN => wall_ms - gap.as_millis() as i64,
            Some(_) => wall_ms,
        };
        // If the clock has been set back, outages that lie in the future are dropped.
        self.outages.retain(|outage| outage.to_ms <= wall_ms);
        if from_ms < wall_ms {
            if self.outages.len() == OUTAGES_MAX {
                self.outages.remove(0);
            }
            self.outages.push(Outage { from_ms, to_ms: wall_ms });
        }
        &self.outages
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_and_a_pause_are_outages_but_a_moved_clock_is_none() {
        let (mut log, start) = (OutageLog::default(), Instant::now());
        let restart = Outage { from_ms: 1_000, to_ms: 90_000 };
        assert_eq!(log.on_led(start, 90_000, 1_000), [restart]);
        assert_eq!(log.on_led(start + Duration::from_secs(1), 500_000, 1_000), [restart]);
        let pause = Outage { from_ms: 500_000, to_ms: 520_000 };
        assert_eq!(log.on_led(start + Duration::from_secs(21), 520_000, 1_000), [restart, pause]);
        assert_eq!(log.on_led(start + Duration::from_secs(22), 100_000, 1_000), [restart]);
    }
}
