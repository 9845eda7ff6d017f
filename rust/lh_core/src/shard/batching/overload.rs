//! Detects that new runs exceed the capacity of the server: its thread is busy, batches are slow, workers wait for the
//! server, and tasks wait nevertheless.
//!
//! A long queue alone is no sign of overload, because its workers may be absent or slow. Slow batches alone are none
//! either, because the disk may be slow. All signs together mean that runs start faster than they are processed: then
//! every further start takes time and space from tasks, and refusing it costs no throughput, since the queued tasks
//! suffice for the workers.
//!
//! Refusals must be cheap, too: while no run may start, a gate in the frontend rejects them without a request to the
//! shard.

use crate::shard::{batching::batch_pacer::Rate, limits};

/// Moving averages from which overload is detected.
#[derive(Debug, Default)]
pub struct OverloadDetector {
    /// Smoothed time from the close of a batch until it was applied, in ns.
    batch_ns: f64,
    /// Share of the latest window in which the thread has worked.
    busy_share: f64,
    /// Start of the current window, and the time for which the thread had worked until then.
    window_start_ns: (u64, u64),
    /// Smoothed number of claimed polls per batch.
    claims: f64,
    /// Smoothed rate of claimed polls.
    claim_rate: Rate,
    /// Number of tasks in the queues from which the latest batch claimed.
    waiting_tasks: f64,
    /// Number of runs that may still start despite the overload. It grows with each claim, so that new work is not
    /// starved.
    start_allowance: f64,
    /// Time at which the latest batch was closed.
    closed_ns: u64,
    /// Time until which the averages are valid: without new batches they become outdated.
    valid_until_ns: u64,
}

impl OverloadDetector {
    /// Records a closed batch with this many claims, from queues with this many waiting tasks.
    pub fn on_batch_closed(&mut self, now_ns: u64, claims: usize, waiting: usize) {
        self.claim_rate.record(now_ns, claims);
        self.claims += (claims as f64 - self.claims) * limits::BATCH_WEIGHT;
        self.waiting_tasks = waiting as f64;
        let starts = self.start_allowance + claims as f64 / limits::CLAIMS_PER_START;
        self.start_allowance = starts.min(self.claims.max(1.0));
        self.closed_ns = now_ns;
        self.valid_until_ns = now_ns + limits::OVERLOAD_IN_FLIGHT_TTL_NS;
    }

    /// Records that a batch was applied, `took_ns` after its close.
    pub fn on_batch_applied(&mut self, took_ns: u64) {
        self.batch_ns += (took_ns as f64 - self.batch_ns) * limits::BATCH_WEIGHT;
        self.valid_until_ns = self.closed_ns + took_ns + limits::OVERLOAD_TTL_NS;
    }

    /// Records for how long the thread of the shard has worked so far.
    pub fn measure_thread(&mut self, now_ns: u64, busy_ns: u64) {
        let (start_ns, busy_before_ns) = self.window_start_ns;
        let window_ns = now_ns.saturating_sub(start_ns);
        if window_ns >= limits::BUSY_THREAD_WINDOW_NS {
            self.busy_share = busy_ns.saturating_sub(busy_before_ns) as f64 / window_ns as f64;
            self.window_start_ns = (now_ns, busy_ns);
        }
    }

    /// Returns whether a run may start now, and uses up an allowance if the shard is overloaded.
    pub fn admits_run(&mut self, now_ns: u64) -> bool {
        if !self.is_overloaded(now_ns) {
            return true;
        }
        let is_admitted = self.start_allowance >= 1.0;
        if is_admitted {
            self.start_allowance -= 1.0;
        }
        is_admitted
    }

    /// Returns the time until which no run will be admitted if no batch follows; 0 = a run may start now.
    pub fn closed_until_ns(&self, now_ns: u64) -> u64 {
        if self.is_overloaded(now_ns) && self.start_allowance < 1.0 { self.valid_until_ns } else { 0 }
    }

    fn is_overloaded(&self, now_ns: u64) -> bool {
        let enough = (self.claims * limits::WAITING_TASKS_PER_CLAIM_MAX).max(limits::WAITING_TASKS_MIN);
        self.busy_share >= limits::BUSY_THREAD_SHARE
            && self.batch_ns >= limits::SLOW_BATCH_NS
            && self.claims >= limits::BUSY_WORKER_CLAIMS
            && self.claim_rate.per_ms >= limits::BUSY_SERVER_CLAIMS_PER_MS
            && self.waiting_tasks >= enough
            && now_ns < self.valid_until_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Claims of a batch that admit one more run.
    const CLAIMS: usize = limits::CLAIMS_PER_START as usize;

    /// Returns a detector after many such batches, and the time after them.
    fn after(batch_ns: f64, claims: usize, waiting: usize) -> (OverloadDetector, u64) {
        let mut detector = OverloadDetector::default();
        for batch in 1..=100 {
            detector.on_batch_closed(batch * batch_ns as u64, claims, waiting);
            detector.on_batch_applied(batch_ns as u64);
        }
        detector.measure_thread(limits::BUSY_THREAD_WINDOW_NS, limits::BUSY_THREAD_WINDOW_NS);
        (detector, 101 * batch_ns as u64)
    }

    fn is_overloaded((detector, now_ns): (OverloadDetector, u64)) -> bool {
        detector.is_overloaded(now_ns)
    }

    /// Slow batches, busy workers and a long queue: only all of them together are overload.
    #[test]
    fn one_sign_alone_is_no_overload() {
        let slow = 2.0 * limits::SLOW_BATCH_NS;
        assert!(is_overloaded(after(slow, 100, 1_000)));
        assert!(!is_overloaded(after(slow / 4.0, 100, 1_000)), "the server is quick");
        assert!(!is_overloaded(after(slow, 5, 1_000_000)), "the workers are slow");
        assert!(!is_overloaded(after(slow, 0, 1_000_000)), "there are no workers");
        assert!(!is_overloaded(after(slow, 500, 49)), "the workers take nearly all at once");
        assert!(!is_overloaded(after(slow, 30, 3)), "a few may always wait");
        assert!(is_overloaded(after(slow, 30, 4)));
        assert!(!is_overloaded(after(10.0 * slow, 100, 1_000)), "the disk is slow");
    }

    /// 08/E-4004: quick workers drain a long queue, and the thread mostly waits for a network disk.
    #[test]
    fn a_thread_that_waits_for_its_disk_is_not_overloaded() {
        let (mut detector, now_ns) = after(2.0 * limits::SLOW_BATCH_NS, 32, 30_000);
        assert!(detector.is_overloaded(now_ns));
        let window_ns = limits::BUSY_THREAD_WINDOW_NS;
        detector.measure_thread(2 * window_ns, window_ns + window_ns / 2);
        assert!(!detector.is_overloaded(now_ns));
    }

    /// An overloaded shard admits one run per `CLAIMS_PER_START` claims, so that a long queue does not starve new work.
    #[test]
    fn an_overloaded_shard_admits_a_few_runs() {
        let (mut detector, now_ns) = after(2.0 * limits::SLOW_BATCH_NS, CLAIMS, 1_000_000);
        while detector.admits_run(now_ns) {}
        let mut admitted = 0;
        for batch in 1..=100 {
            let now_ns = now_ns + batch * 3_000_000;
            detector.on_batch_closed(now_ns, CLAIMS, 1_000_000);
            admitted += (0..1_000).filter(|_| detector.admits_run(now_ns)).count();
        }
        assert_eq!(admitted, 100 * CLAIMS / limits::CLAIMS_PER_START as usize);
    }

    /// The gate is closed exactly while no run would be admitted.
    #[test]
    fn the_gate_matches_the_decision_of_the_shard() {
        let (mut detector, now_ns) = after(2.0 * limits::SLOW_BATCH_NS, CLAIMS, 1_000_000);
        assert_eq!(detector.closed_until_ns(now_ns), 0, "some may start");
        while detector.admits_run(now_ns) {
            assert!(detector.start_allowance < 1.0 || detector.closed_until_ns(now_ns) == 0);
        }
        assert_eq!(detector.closed_until_ns(now_ns), now_ns + limits::OVERLOAD_TTL_NS);
        detector.on_batch_closed(now_ns + 1, CLAIMS, 1_000_000);
        assert_eq!(detector.closed_until_ns(now_ns + 1), 0, "so many claims, another start");
    }

    /// If all workers disconnect during overload, no more batches follow. New runs must not be refused for ever.
    #[test]
    fn a_shard_without_batches_is_not_overloaded() {
        let (mut detector, now_ns) = after(2.0 * limits::SLOW_BATCH_NS, CLAIMS, 1_000_000);
        while detector.admits_run(now_ns) {}
        assert!(!detector.admits_run(now_ns + limits::OVERLOAD_TTL_NS - 1));
        assert!(detector.admits_run(now_ns + limits::OVERLOAD_TTL_NS));
        assert_eq!(detector.closed_until_ns(now_ns + limits::OVERLOAD_TTL_NS), 0);
        detector.on_batch_closed(now_ns, 0, 1_000_000);
        while detector.admits_run(now_ns) {}
        assert!(!detector.admits_run(now_ns + limits::OVERLOAD_TTL_NS), "a slow batch is no end of it");
        assert!(detector.admits_run(now_ns + limits::OVERLOAD_IN_FLIGHT_TTL_NS));
    }
}
