//! Notes the periods in which a shard could not take reports, as far as this replica can tell (04/E-2800, E-6700).
//!
//! The leader adds these *outages* to its timer commands, so that the machine can postpone timeouts by them. The log is
//! given a [`ShardCondition`] at each tick, and compares it with the previous one:
//!
//! | Cause | Evidence |
//! |---|---|
//! | a restart | the first condition |
//! | a pause of the process, or no leader | a long time since the previous condition |
//! | an election | a new term |
//! | a full disk | `is_refusing` |
//! | overload | more `refusals` |
//! | a disk that hangs | `stalled_ms` |
//! | a clock that jumps forwards | the time has advanced more than the monotonic clock |
//!
//! Where the beginning is uncertain, the log notes too much, so that a timeout may be late but is not early.

use lh_machine::{
    internal::Outage,
    mutants::{self, Mutant},
};
use tokio::time::Instant;

use crate::shard::limits::CLOCK_SET_BACK_MIN_MS;

/// Shortest pause or stall that is noted, in ms. Anything shorter is a busy machine.
const DELAY_MIN_MS: i64 = 1_000;

/// Smallest forward step of the clock that is noted, in ms. It is below the margin with which workers end a function.
const CLOCK_STEP_MIN_MS: i64 = 250;

/// Time for which a new term or a refusal may have gone unnoticed, in ms: an election begins after two seconds of
/// silence at the latest, and other servers report their refusals once a second.
const NOTICE_DELAY_MS: i64 = 2_000;

/// Longest gap between two outages that are joined, in ms. The clocks of two conditions are rounded differently.
const JOIN_GAP_MS: i64 = 50;

/// Number of the outages that are kept. Older outages can go, because the reports that they delayed have arrived.
const OUTAGES_MAX: usize = 16;

/// What a replica sees of a shard that has a leader.
#[derive(Clone, Copy, Debug)]
pub struct ShardCondition {
    /// Unlike the server's clocks, this one does not move when a test skips time.
    pub instant: Instant,
    /// The time with which a batch would be stamped, in ms since the epoch.
    pub now_ms: i64,
    /// The server's monotonic clock, in ms.
    pub monotonic_ms: i64,
    /// The term of the leader.
    pub term: u64,
    /// Whether a report would be refused now.
    pub is_refusing: bool,
    /// Number of the calls so far that were refused and may have been reports.
    pub refusals: u64,
    /// Time for which entries have waited without any being applied, in ms.
    pub stalled_ms: i64,
}

impl ShardCondition {
    /// Returns for how many ms before this condition reports may have been impossible; `None` if they were possible.
    fn outage_ms(&self, previous: &Self) -> Option<i64> {
        let elapsed_ms = (self.instant - previous.instant).as_millis() as i64;
        let step_ms = (self.now_ms - previous.now_ms) - (self.monotonic_ms - previous.monotonic_ms);
        let has_refused = self.refusals != previous.refusals && !mutants::is_on(Mutant::RefusalCharged);
        let was_refusing = self.is_refusing || previous.is_refusing;
        if was_refusing && mutants::is_on(Mutant::FullDiskCharged) {
            return None; // a full disk also stalls the log, which would hide the planted bug
        }
        let causes = [
            (elapsed_ms >= DELAY_MIN_MS, elapsed_ms),
            (self.term != previous.term || has_refused, elapsed_ms + NOTICE_DELAY_MS),
            (was_refusing, elapsed_ms),
            (self.stalled_ms >= DELAY_MIN_MS, self.stalled_ms),
            (step_ms >= CLOCK_STEP_MIN_MS && !mutants::is_on(Mutant::ClockStepCharged), elapsed_ms + step_ms),
        ];
        causes.into_iter().filter_map(|(applies, length_ms)| applies.then_some(length_ms)).max()
    }
}

/// The latest outages of one shard.
#[derive(Default)]
pub struct OutageLog {
    /// Oldest first, without overlaps.
    outages: Vec<Outage>,
    previous: Option<ShardCondition>,
}

impl OutageLog {
    /// Records the present condition, and returns the outages so far, oldest first. The last one may still go on.
    /// `last_batch_ms` is the latest stamp, which is all that a replica knows of the time before its start.
    pub fn observe(&mut self, condition: ShardCondition, last_batch_ms: i64) -> &[Outage] {
        let now_ms = condition.now_ms;
        if self.outages.last().is_some_and(|outage| outage.to_ms - now_ms > CLOCK_SET_BACK_MIN_MS) {
            self.forget_after(now_ms);
        }
        let from_ms = match self.previous.replace(condition) {
            None => Some(last_batch_ms),
            Some(previous) => condition.outage_ms(&previous).map(|length_ms| now_ms - length_ms),
        };
        if let Some(from_ms) = from_ms {
            // Stamps stand still after a small step back, and an outage in that time must not be empty.
            self.add(Outage { from_ms: from_ms.min(now_ms - 1), to_ms: now_ms });
        }
        &self.outages
    }

    /// Returns whether the latest condition belongs to an outage.
    pub fn is_in_outage(&self) -> bool {
        self.outages.last().zip(self.previous).is_some_and(|(outage, condition)| outage.to_ms == condition.now_ms)
    }

    /// Adds an outage, and joins it with those that it touches.
    fn add(&mut self, mut outage: Outage) {
        while let Some(last) = self.outages.pop_if(|last| last.to_ms + JOIN_GAP_MS >= outage.from_ms) {
            outage = Outage { from_ms: outage.from_ms.min(last.from_ms), to_ms: outage.to_ms.max(last.to_ms) };
        }
        if self.outages.len() == OUTAGES_MAX {
            self.outages.remove(0);
        }
        self.outages.push(outage);
    }

    /// Removes what lies in the future after the clock has been corrected.
    fn forget_after(&mut self, now_ms: i64) {
        self.outages.retain(|outage| outage.from_ms < now_ms);
        self.outages.iter_mut().for_each(|outage| outage.to_ms = outage.to_ms.min(now_ms));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const START_MS: i64 = 90_000;
    const RESTART: Outage = Outage { from_ms: 1_000, to_ms: START_MS };

    /// A log with the condition that it has seen last.
    struct Observer(OutageLog, ShardCondition);

    impl Observer {
        /// Creates the log of a server that has restarted ten seconds ago.
        fn new() -> Self {
            let condition = ShardCondition {
                instant: Instant::now(),
                now_ms: START_MS,
                monotonic_ms: 0,
                term: 1,
                is_refusing: false,
                refusals: 0,
                stalled_ms: 0,
            };
            let mut observer = Self(OutageLog::default(), condition);
            assert_eq!(observer.0.observe(condition, RESTART.from_ms), [RESTART]);
            observer.ticks(100);
            observer
        }

        /// Observes the condition after some time, and returns the outages since the restart.
        fn after(&mut self, elapsed_ms: i64) -> Vec<(i64, i64)> {
            self.1.instant += Duration::from_millis(elapsed_ms as u64);
            self.1.now_ms += elapsed_ms;
            self.1.monotonic_ms += elapsed_ms;
            self.0.observe(self.1, 0)[1..].iter().map(|outage| (outage.from_ms, outage.to_ms)).collect()
        }

        fn ticks(&mut self, count: usize) -> Vec<(i64, i64)> {
            (0..count).map(|_| self.after(100)).last().unwrap_or_default()
        }
    }

    /// 04/E-2800, E-6700.
    #[test]
    fn each_cause_is_an_outage() {
        assert_eq!(Observer::new().after(20_000), [(100_000, 120_000)]);
        let outages_after = |change: fn(&mut ShardCondition)| {
            let mut observer = Observer::new();
            change(&mut observer.1);
            observer.after(100)
        };
        assert_eq!(outages_after(|_| ()), []);
        assert_eq!(outages_after(|it| it.term += 1), [(98_000, 100_100)]);
        assert_eq!(outages_after(|it| it.refusals += 1), [(98_000, 100_100)]);
        assert_eq!(outages_after(|it| it.is_refusing = true), [(100_000, 100_100)]);
        assert_eq!(outages_after(|it| it.stalled_ms = 4_000), [(96_100, 100_100)]);
        assert_eq!(outages_after(|it| it.now_ms += 60_000), [(100_000, 160_100)]);
    }

    #[test]
    fn time_that_a_test_skips_is_no_outage() {
        let mut observer = Observer::new();
        observer.1.now_ms += 60_000;
        observer.1.monotonic_ms += 60_000;
        assert_eq!(observer.after(100), []);
    }

    #[test]
    fn a_long_outage_is_noted_once() {
        let mut observer = Observer::new();
        observer.1.is_refusing = true;
        assert_eq!(observer.ticks(600), [(100_000, 160_000)]);
        assert!(observer.0.is_in_outage());
        observer.1.is_refusing = false;
        assert_eq!(observer.ticks(600), [(100_000, 160_100)]);
        assert!(!observer.0.is_in_outage());
    }

    #[test]
    fn only_a_corrected_clock_shortens_an_outage() {
        let mut observer = Observer::new();
        observer.after(60_000);
        observer.1.now_ms -= 4_000;
        assert_eq!(observer.after(100), [(100_000, 160_000)]);
        observer.1.now_ms -= 40_000;
        assert_eq!(observer.after(100), [(100_000, 116_200)]);
    }
}
