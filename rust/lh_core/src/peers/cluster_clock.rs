//! Provides the time of the cluster: a server whose clock differs from most others uses theirs. Otherwise, time would
//! go back, or far ahead, whenever such a server becomes a leader.
//!
//! For example, if two other servers agree on 12:00 and the local clock shows 12:05, this clock returns 12:00. A
//! difference of up to a second is not corrected. Neither is a difference from a single other server, because either
//! clock could be wrong.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicI64, AtomicU64, Ordering::Relaxed},
    },
};

use lh_machine::mutants::{self, Mutant};

use super::limits;
use crate::ports::Clock;

/// The clock of this server, corrected by those of the others.
pub struct ClusterClock {
    local: Arc<dyn Clock>,
    samples: Mutex<BTreeMap<u64, ClockSample>>,
    /// The result of [`majority_range`], as offsets from the monotonic clock of this server, in µs. It is valid until
    /// `valid_until_ns` on that clock, which is 0 if there is no range.
    earliest_us: AtomicI64,
    latest_us: AtomicI64,
    valid_until_ns: AtomicU64,
}

/// Offset between the clock of another server and the local monotonic one, which cannot be set.
#[derive(Clone, Copy)]
struct ClockSample {
    offset_us: i64,
    sampled_ns: u64,
}

impl ClusterClock {
    /// Creates the clock of a server that knows no other one yet.
    pub fn new(local: Arc<dyn Clock>) -> Self {
        Self {
            local,
            samples: Mutex::default(),
            earliest_us: AtomicI64::new(0),
            latest_us: AtomicI64::new(0),
            valid_until_ns: AtomicU64::new(0),
        }
    }

    /// Returns the uncorrected time of this server, in µs since the epoch.
    pub fn local_us(&self) -> i64 {
        self.local.wall_us()
    }

    /// Records the time that another server has just sent in response to a request at `requested_ns` of the monotonic
    /// clock.
    pub fn record_sample(&self, server: u64, requested_ns: u64, wall_us: i64) {
        let now_ns = self.local.monotonic_ns();
        let round_trip_ns = now_ns.saturating_sub(requested_ns);
        // The other clock was read at some moment of the round trip. The middle is assumed, so a long trip is useless.
        if round_trip_ns <= limits::CLOCK_SAMPLE_ROUND_TRIP_MAX_NS {
            let offset_us = wall_us.saturating_sub(us(requested_ns + round_trip_ns / 2));
            self.update_samples(|samples| {
                samples.insert(server, ClockSample { offset_us, sampled_ns: now_ns });
            });
        }
    }

    /// Removes the sample of a server that is gone for good.
    pub fn forget(&self, server: u64) {
        self.update_samples(|samples| {
            samples.remove(&server);
        });
    }

    fn update_samples(&self, change: impl FnOnce(&mut BTreeMap<u64, ClockSample>)) {
        let mut samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut samples);
        let offsets = self.valid_offsets(&samples);
        let range = majority_range(&offsets);
        if let Some((earliest, latest)) = range {
            self.earliest_us.store(earliest, Relaxed);
            self.latest_us.store(latest, Relaxed);
        }
        let now_ns = self.local.monotonic_ns();
        self.valid_until_ns.store(range.map_or(0, |_| now_ns.saturating_add(limits::CLOCK_SAMPLE_TTL_NS)), Relaxed);
    }

    /// Returns whether the time of most other servers is known.
    pub fn has_majority(&self) -> bool {
        self.local.monotonic_ns() < self.valid_until_ns.load(Relaxed)
    }

    /// Returns the offsets of the valid samples, ascending.
    fn valid_offsets(&self, samples: &BTreeMap<u64, ClockSample>) -> Vec<i64> {
        let now_ns = self.local.monotonic_ns();
        let is_valid = |sample: &&ClockSample| now_ns.saturating_sub(sample.sampled_ns) < limits::CLOCK_SAMPLE_TTL_NS;
        let mut offsets: Vec<i64> = samples.values().filter(is_valid).map(|sample| sample.offset_us).collect();
        offsets.sort_unstable();
        offsets
    }

    /// Returns how far the clock of this server is ahead of most others, in µs, or of the only other one; `None` if
    /// there is none.
    pub fn offset_us(&self) -> Option<i64> {
        let samples = self.samples.lock().unwrap_or_else(PoisonError::into_inner);
        let offsets = self.valid_offsets(&samples);
        let (earliest, latest) = majority_range(&offsets).or_else(|| offsets.first().map(|only| (*only, *only)))?;
        let local_us = self.local.wall_us().saturating_sub(us(self.local.monotonic_ns()));
        Some(local_us.saturating_sub(local_us.clamp(earliest, latest)))
    }
}

impl Clock for ClusterClock {
    fn wall_us(&self) -> i64 {
        let local_us = self.local.wall_us();
        let valid_until_ns = self.valid_until_ns.load(Relaxed);
        // A single server needs no correction.
        if valid_until_ns == 0 || mutants::is_on(Mutant::ClockNotCompared) {
            return local_us;
        }
        let now_ns = self.local.monotonic_ns();
        // `clamp` would panic if another thread changes the two values in between.
        let (earliest, latest) = (self.earliest_us.load(Relaxed), self.latest_us.load(Relaxed));
        let corrected_us = local_us.max(earliest.saturating_add(us(now_ns))).min(latest.saturating_add(us(now_ns)));
        if now_ns < valid_until_ns && local_us.abs_diff(corrected_us) > limits::CLOCK_SKEW_WARNING_US {
            corrected_us
        } else {
            local_us
        }
    }

    fn monotonic_ns(&self) -> u64 {
        self.local.monotonic_ns()
    }

    fn thread_busy_ns(&self) -> u64 {
        self.local.thread_busy_ns()
    }
}

fn us(ns: u64) -> i64 {
    (ns / 1_000) as i64
}

/// Returns the earliest and the latest time that a clock can show without most of all clocks being later or earlier.
/// `offsets` are those of the other servers, ascending. Returns `None` if they are too few to prove the local clock
/// wrong.
fn majority_range(offsets: &[i64]) -> Option<(i64, i64)> {
    let majority = offsets.len().div_ceil(2) + 1;
    let first = offsets.len().checked_sub(majority)?;
    Some((offsets[first], offsets[majority - 1]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_US: i64 = 1_000_000;

    /// A clock whose wall time is set by the test, while its monotonic time goes on.
    #[derive(Default)]
    struct ManualClock {
        wall_us: AtomicI64,
        monotonic_ns: AtomicU64,
    }

    impl ManualClock {
        fn advance(&self, seconds: i64) {
            self.wall_us.fetch_add(seconds * SECOND_US, Relaxed);
            self.monotonic_ns.fetch_add(seconds as u64 * 1_000_000_000, Relaxed);
        }
    }

    impl Clock for ManualClock {
        fn wall_us(&self) -> i64 {
            self.wall_us.load(Relaxed)
        }
        fn monotonic_ns(&self) -> u64 {
            self.monotonic_ns.load(Relaxed)
        }
    }

    /// Creates a clock and its correction by other servers. The right time is 1000 s later than the monotonic one.
    fn corrected_clock(local_s: i64, others_s: &[i64]) -> (Arc<ManualClock>, ClusterClock) {
        let local = Arc::<ManualClock>::default();
        local.wall_us.store(local_s * SECOND_US, Relaxed);
        let cluster = ClusterClock::new(local.clone());
        for (server, seconds) in others_s.iter().enumerate() {
            cluster.record_sample(server as u64, 0, seconds * SECOND_US);
        }
        (local, cluster)
    }

    #[test]
    fn a_wrong_clock_is_corrected_by_most_others() {
        for (local_s, others, expected) in [
            (1000, vec![], 1000),
            (40, vec![1000], 40),
            (40, vec![1000, 1000], 1000),
            (40, vec![1000, 1002], 1000),
            (4000, vec![1000, 1002], 1002),
            (1000, vec![40, 1000], 1000),
            (1000, vec![40, 4000], 1000),
            (40, vec![1000, 1001, 1002], 1000),
            (40, vec![40, 1000, 1000], 40),
            (40, vec![30, 1000, 1000, 1000], 1000),
            (40, vec![30, 40, 1000, 1000], 40),
        ] {
            let (_, cluster) = corrected_clock(local_s, &others);
            assert_eq!(cluster.wall_us(), expected * SECOND_US, "{local_s} {others:?}");
            assert_eq!(cluster.local_us(), local_s * SECOND_US);
        }
    }

    /// Small differences are not corrected.
    #[test]
    fn a_small_difference_is_not_corrected() {
        let (local, cluster) = corrected_clock(1000, &[1000, 1000]);
        local.wall_us.fetch_sub(limits::CLOCK_SKEW_WARNING_US as i64, Relaxed);
        assert_eq!(cluster.wall_us(), local.wall_us());
        local.wall_us.fetch_sub(1, Relaxed);
        assert_eq!(cluster.wall_us(), 1000 * SECOND_US);
        assert_eq!(cluster.offset_us(), Some(-SECOND_US - 1));
    }

    /// A change of the local clock has its effect at once, without new samples, and time goes on between two samples.
    #[test]
    fn a_clock_change_has_its_effect_at_once() {
        let (local, cluster) = corrected_clock(40, &[1000, 1000]);
        local.advance(5);
        assert_eq!(cluster.wall_us(), 1005 * SECOND_US);
        local.wall_us.store(1005 * SECOND_US, Relaxed);
        assert_eq!((cluster.wall_us(), cluster.offset_us()), (1005 * SECOND_US, Some(0)));
        cluster.forget(0);
        local.wall_us.store(40 * SECOND_US, Relaxed);
        assert_eq!((cluster.wall_us(), cluster.offset_us()), (40 * SECOND_US, Some(-965 * SECOND_US)));
    }

    /// A sample with a long round trip is ignored, and an old one expires.
    #[test]
    fn old_samples_expire() {
        let (local, cluster) = corrected_clock(40, &[1000, 1000]);
        assert!(cluster.has_majority());
        local.advance((limits::CLOCK_SAMPLE_TTL_NS / 1_000_000_000) as i64);
        assert_eq!((cluster.wall_us(), cluster.offset_us()), (local.wall_us(), None));
        assert!(!cluster.has_majority());
        cluster.record_sample(1, 0, 0);
        assert_eq!(cluster.offset_us(), None);
    }
}
