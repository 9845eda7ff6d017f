//! Decides when a batch is closed: at once on an idle shard, at most every half millisecond on a busy one. Also limits
//! its commands by what recent ones have cost.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::shard::limits;

/// Time over which the rate of commands is smoothed, in ns.
const SMOOTHING_NS: f64 = 5_000_000.0;

/// Smoothed rate of an event.
#[derive(Debug, Default)]
pub struct Rate {
    last_ns: u64,
    /// Events per ms.
    pub per_ms: f64,
}

impl Rate {
    /// Records `count` events since the previous call.
    pub fn record(&mut self, now_ns: u64, count: usize) {
        let elapsed_ns = now_ns.saturating_sub(self.last_ns).max(1) as f64;
        let per_ms = count as f64 * 1e6 / elapsed_ns;
        let weight = 1.0 - (-elapsed_ns / SMOOTHING_NS).exp();
        self.per_ms += (per_ms - self.per_ms) * weight;
        self.last_ns = now_ns;
    }
}

/// Rate of commands and time of the latest batch.
#[derive(Debug, Default)]
pub struct BatchPacer {
    commands: Rate,
    /// Whether another shard has closed a batch shortly before the latest one of this shard.
    has_busy_neighbour: bool,
    /// Smoothed number of commands in a batch, and the time in ns that applying them took.
    applied_commands: f64,
    apply_ns: f64,
}

impl BatchPacer {
    /// Returns how long to wait until a batch may close, in ns; 0 = it may close now. A batch that `awaits_reports`
    /// has fewer commands than [`super::expected_reports`] wants.
    pub fn wait_ns(&self, now_ns: u64, awaits_reports: bool) -> u64 {
        if !awaits_reports && self.commands.per_ms < limits::BUSY_COMMANDS_PER_MS {
            return 0;
        }
        let window_ns = if awaits_reports { limits::REPORTS_WINDOW_NS } else { limits::BATCH_WINDOW_NS };
        (self.commands.last_ns + window_ns).saturating_sub(now_ns)
    }

    /// Returns whether to spin until the sync ends: the whole server has few commands, and the batch in flight has just
    /// been closed. On an idle processor, sleeping and waking up takes longer than the rest of a command's processing.
    pub fn should_spin(&self, now_ns: u64) -> bool {
        !self.has_busy_neighbour
            && self.commands.per_ms < limits::SPIN_COMMANDS_PER_MS
            && now_ns.saturating_sub(self.commands.last_ns) < limits::SPIN_NS
    }

    /// Returns how many commands a batch may have (03/E-1841).
    pub fn commands_max(&self) -> usize {
        // No duration has been measured, so there is nothing to divide by.
        if self.apply_ns < 1.0 {
            return limits::BATCH_COMMANDS;
        }
        ((limits::BATCH_APPLY_NS * self.applied_commands / self.apply_ns) as usize).clamp(1, limits::BATCH_COMMANDS)
    }

    /// Returns whether this many waiting commands are too much work to admit a run (03/E-1847). The cost of a command
    /// counts only while batches are long, so that one slow command does not refuse the burst that follows it.
    pub fn is_backlogged(&self, commands: usize) -> bool {
        self.apply_ns >= limits::BATCH_APPLY_NS / 2.0
            && commands >= limits::QUEUED_COSTLY_BATCHES_MAX * self.commands_max()
    }

    /// Records how long it took to apply a batch with this many commands.
    pub fn on_batch_applied(&mut self, commands: usize, took_ns: u64) {
        self.applied_commands += (commands as f64 - self.applied_commands) * limits::BATCH_WEIGHT;
        self.apply_ns += (took_ns as f64 - self.apply_ns) * limits::BATCH_WEIGHT;
    }

    /// Records that a batch with this many commands was closed. All shards of a server share `latest_batch_ns`.
    pub fn on_batch_closed(&mut self, now_ns: u64, commands: usize, latest_batch_ns: &AtomicU64) {
        let previous_ns = latest_batch_ns.swap(now_ns, Relaxed);
        self.has_busy_neighbour =
            previous_ns != self.commands.last_ns && now_ns.saturating_sub(previous_ns) < limits::SPIN_INTERVAL_NS;
        self.commands.record(now_ns, commands);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_shard_closes_at_once_and_a_busy_one_waits() {
        let (mut pacer, latest) = (BatchPacer::default(), AtomicU64::new(0));
        let mut now_ns = 1_000_000_000;
        assert_eq!(pacer.wait_ns(now_ns, false), 0);
        for _ in 0..100 {
            now_ns += 250_000;
            pacer.on_batch_closed(now_ns, 4, &latest);
        }
        assert_eq!(pacer.wait_ns(now_ns + 100_000, false), limits::BATCH_WINDOW_NS - 100_000);
        assert_eq!(pacer.wait_ns(now_ns + limits::BATCH_WINDOW_NS, false), 0);
        now_ns += 1_000_000_000;
        pacer.on_batch_closed(now_ns, 1, &latest);
        assert_eq!(pacer.wait_ns(now_ns, false), 0);
    }

    /// 03/E-1841
    #[test]
    fn costly_commands_make_batches_short_until_cheap_ones_follow() {
        let mut pacer = BatchPacer::default();
        assert_eq!(pacer.commands_max(), limits::BATCH_COMMANDS);
        pacer.on_batch_applied(100, 2_400_000_000);
        assert_eq!(pacer.commands_max(), 10);
        pacer.on_batch_applied(1, 10_000);
        assert_eq!(pacer.commands_max(), 10, "one cheap command proves nothing");
        for _ in 0..30 {
            let commands = pacer.commands_max();
            pacer.on_batch_applied(commands, 10_000 * commands as u64);
        }
        assert_eq!(pacer.commands_max(), limits::BATCH_COMMANDS);
    }

    /// 03/E-1847
    #[test]
    fn a_second_of_costly_commands_is_a_backlog() {
        let mut pacer = BatchPacer::default();
        pacer.on_batch_applied(1, 100_000_000);
        assert!(!pacer.is_backlogged(1_000), "one slow command proves nothing");
        pacer = BatchPacer::default();
        for _ in 0..10 {
            pacer.on_batch_applied(10, 240_000_000);
        }
        assert!(!pacer.is_backlogged(39));
        assert!(pacer.is_backlogged(40));
    }

    #[test]
    fn only_an_idle_shard_spins_and_not_for_long() {
        let (mut pacer, latest) = (BatchPacer::default(), AtomicU64::new(0));
        let mut now_ns = 1_000_000_000;
        pacer.on_batch_closed(now_ns, 1, &latest);
        assert!(pacer.should_spin(now_ns + limits::SPIN_NS - 1));
        assert!(!pacer.should_spin(now_ns + limits::SPIN_NS));
        for _ in 0..100 {
            now_ns += 1_000_000;
            pacer.on_batch_closed(now_ns, 1, &latest);
        }
        assert!(!pacer.should_spin(now_ns));
    }

    /// Each of many shards has few commands, although their server is busy.
    #[test]
    fn a_shard_does_not_spin_while_others_work() {
        let (mut first, mut second, latest) = (BatchPacer::default(), BatchPacer::default(), AtomicU64::new(0));
        let mut now_ns = 1_000_000_000;
        first.on_batch_closed(now_ns, 1, &latest);
        second.on_batch_closed(now_ns + 1, 1, &latest);
        assert!(!second.should_spin(now_ns + 1));
        now_ns += 1_000_000_000;
        first.on_batch_closed(now_ns, 1, &latest);
        assert!(first.should_spin(now_ns));
    }

    #[test]
    fn a_single_command_after_a_pause_does_not_make_a_shard_busy() {
        let (mut pacer, latest) = (BatchPacer::default(), AtomicU64::new(0));
        for step in 1..50 {
            pacer.on_batch_closed(step * 10_000_000, 1, &latest);
            assert_eq!(pacer.wait_ns(step * 10_000_000, false), 0);
        }
    }
}
