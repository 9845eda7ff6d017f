//! Fires the timers of all shards of a server. A timer fires when the clock has reached its deadline, never earlier
//! (03, 04 section 7). Leaders hand over only their next timers (`shard/timer_window.rs`).

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use lh_machine::{
    Command, TimerUpdate,
    internal::{FireTimer, command},
    key, pb,
};
use tokio::{
    sync::{Notify, oneshot},
    time::{sleep, timeout},
};

use crate::{
    effects::{leadership_epochs::LeadershipEpochs, limits, shard_registry::ShardRegistry},
    environment::warn,
    ports::{Clock, ShardError},
};

/// Number of timers that are proposed before the clock is read again: many runs are woken in batches, and other work
/// gets in between.
const TIMERS_PER_BATCH: usize = 1_000;

/// The longest sleep, because the wall clock may be set meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// Delay before a timer that its shard could not take is proposed again.
const RETRY_MS: i64 = 500;

/// The timers of this server.
pub struct Timers {
    clock: Arc<dyn Clock>,
    /// Time when the first timer was set, in ms since the epoch: no server was running when earlier deadlines passed.
    started_ms: OnceLock<i64>,
    shards: Arc<ShardRegistry>,
    queue: Mutex<TimerQueue>,
    /// Number of timers that were taken out of the queue and are not completed.
    firing: AtomicUsize,
    /// Notified when a deadline earlier than all others was set, or the clock was moved.
    on_earlier_deadline: Notify,
}

/// Timers with the shards that set them, by the key that the store has for them. The key begins with the deadline, and
/// identifies exactly the timer to remove.
///
/// While a run moves, two shards have a timer with the same key. Each has its own entry, because the former shard sets
/// its timer again after an election, and removes it when it releases the run.
#[derive(Default)]
struct TimerQueue {
    entries: BTreeSet<(Vec<u8>, u32)>,
    epochs: LeadershipEpochs,
}

/// A timer that was taken out of the queue.
struct DueTimer {
    shard: u32,
    epoch: u64,
    timer: TimerUpdate,
}

impl Timers {
    /// Creates an empty timer queue.
    pub fn new(clock: Arc<dyn Clock>, shards: Arc<ShardRegistry>) -> Self {
        Self {
            clock,
            started_ms: OnceLock::new(),
            shards,
            queue: Mutex::default(),
            firing: AtomicUsize::new(0),
            on_earlier_deadline: Notify::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, TimerQueue> {
        self.queue.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    /// Sets or removes timers of a shard, in this order. It is harmless if a timer fires that its run no longer needs.
    pub fn update(&self, shard: u32, updates: Vec<TimerUpdate>) {
        self.started_ms();
        self.update_locked(self.lock(), shard, updates);
    }

    fn update_locked(&self, mut queue: MutexGuard<'_, TimerQueue>, shard: u32, updates: Vec<TimerUpdate>) {
        let first_before = queue.next_due();
        for update in updates {
            let key = key::timer(update.due_ms, &update.tenant, &update.wf_run_id);
            if update.is_armed {
                queue.entries.insert((key, shard));
            } else {
                queue.entries.remove(&(key, shard));
            }
        }
        let is_earlier = match (queue.next_due(), first_before) {
            (Some(now), Some(before)) => now < before,
            (now, None) => now.is_some(),
            (None, Some(_)) => false,
        };
        drop(queue);
        if is_earlier {
            self.on_earlier_deadline.notify_one();
        }
    }

    fn started_ms(&self) -> i64 {
        *self.started_ms.get_or_init(|| self.clock.wall_ms())
    }

    /// Removes the timers of a shard, because another peer leads it and has them.
    pub fn on_leadership_lost(&self, shard: u32) {
        let mut queue = self.lock();
        queue.epochs.advance(shard);
        queue.entries.retain(|(_, owner)| *owner != shard);
    }

    /// Returns the time that determines when timers fire, in ms since the epoch.
    pub fn wall_ms(&self) -> i64 {
        self.clock.wall_ms()
    }

    /// Returns when the next timer is due, in ms since the epoch.
    pub fn next_due_ms(&self) -> Option<i64> {
        self.lock().next_due()
    }

    /// Fires the timers that are due after the clock was moved.
    pub fn on_clock_moved(&self) {
        self.on_earlier_deadline.notify_one();
    }

    /// Returns whether a timer is due or in progress.
    pub fn is_busy(&self) -> bool {
        let queue = self.lock();
        self.firing.load(Ordering::Relaxed) > 0 || queue.next_due().is_some_and(|due| due <= self.clock.wall_ms())
    }

    /// Returns how far the wall clock is ahead of the monotonic one, in ms. This changes when the clock is set.
    fn clock_offset_ms(&self) -> i64 {
        self.clock.wall_ms().saturating_sub((self.clock.monotonic_ns() / 1_000_000) as i64)
    }

    /// Logs a warning if the clock has jumped since its offset was `before_ms`; returns the current offset.
    fn log_clock_jump(&self, before_ms: i64) -> i64 {
        let offset_ms = self.clock_offset_ms();
        let seconds = (offset_ms.abs_diff(before_ms) + 500) / 1_000;
        if offset_ms - before_ms > limits::CLOCK_JUMP_MS {
            warn(format_args!(
                "the clock has jumped forward by {seconds} s: everything that is due by now happens now"
            ));
        } else if before_ms - offset_ms > limits::CLOCK_JUMP_MS {
            warn(format_args!(
                "the clock was set back by {seconds} s: waits that have begun since then start again now"
            ));
        }
        offset_ms
    }

    /// Fires timers until its task is aborted.
    pub async fn run(self: Arc<Self>) {
        self.shards.wait_ready().await;
        let mut offset_ms = self.clock_offset_ms();
        loop {
            offset_ms = self.log_clock_jump(offset_ms);
            let due = {
                let mut queue = self.lock();
                let due = queue.take_due(self.clock.wall_ms(), TIMERS_PER_BATCH);
                // Under the lock, `is_busy` finds each timer in the queue or in this number.
                self.firing.fetch_add(due.len(), Ordering::Relaxed);
                due
            };
            if due.is_empty() {
                self.sleep_until_due().await;
            } else {
                self.clone().fire(due);
                tokio::task::yield_now().await;
            }
        }
    }

    /// Sleeps until the earliest deadline or until an earlier one is set.
    async fn sleep_until_due(&self) {
        let wait = match self.lock().next_due() {
            // A deadline less than a millisecond away is one clock tick away.
            Some(due_ms) => Duration::from_millis(due_ms.saturating_sub(self.clock.wall_ms()).max(1) as u64),
            None => SLEEP_MAX,
        };
        // In both cases, the caller checks the queue again.
        let _ = timeout(wait.min(SLEEP_MAX), self.on_earlier_deadline.notified()).await;
    }

    /// Proposes `FireTimer` for each timer. A timer that its shard cannot take now is proposed again later.
    fn fire(self: Arc<Self>, due: Vec<DueTimer>) {
        let started_ms = self.started_ms();
        let mut proposed = Vec::with_capacity(due.len());
        for entry in due {
            let TimerUpdate { due_ms, tenant, wf_run_id, .. } = entry.timer.clone();
            proposed.push((
                self.shards.propose(entry.shard, timer_due(due_ms, tenant, wf_run_id, due_ms < started_ms)),
                entry,
            ));
        }
        tokio::spawn(async move {
            for (reply, entry) in proposed {
                if must_retry(reply).await {
                    self.clone().retry_later(entry);
                } else {
                    self.firing.fetch_sub(1, Ordering::Relaxed);
                }
            }
        });
    }

    /// Puts a timer back into the queue after a delay. Its deadline stays the same.
    fn retry_later(self: Arc<Self>, entry: DueTimer) {
        tokio::spawn(async move {
            sleep(Duration::from_millis(RETRY_MS as u64)).await;
            let queue = self.lock();
            if queue.epochs.get(entry.shard) == entry.epoch {
                self.update_locked(queue, entry.shard, vec![entry.timer]);
            }
            self.firing.fetch_sub(1, Ordering::Relaxed);
        });
    }
}

fn timer_due(due_ms: i64, tenant: String, wf_run_id: pb::WfRunId, was_missed: bool) -> Command {
    let timer_due = FireTimer { wf_run_id: Some(wf_run_id), due_ms, was_missed, ..Default::default() };
    Command { tenant, kind: Some(command::Kind::FireTimer(timer_due)) }
}

/// Returns whether the shard has not executed the command but may later. A closed channel means that the shard has
/// stopped: at its next start it sets its timers itself.
async fn must_retry(reply: oneshot::Receiver<Result<lh_machine::Reply, ShardError>>) -> bool {
    matches!(reply.await, Ok(Err(error)) if error.is_retryable())
}

impl TimerQueue {
    fn next_due(&self) -> Option<i64> {
        self.entries.first().and_then(|(key, _)| key::timer_due_ms(key))
    }

    /// Takes at most `limit` timers with `due <= now`, earliest first.
    fn take_due(&mut self, now_ms: i64, limit: usize) -> Vec<DueTimer> {
        let mut due = Vec::new();
        while due.len() < limit && self.next_due().is_some_and(|due_ms| due_ms <= now_ms) {
            let Some((key, shard)) = self.entries.pop_first() else { break };
            let Some(key::TimerKey { due_ms, tenant, wf_run_id }) = key::parse_timer(&key) else {
                debug_assert!(false, "a timer key that cannot be parsed");
                continue;
            };
            let epoch = self.epochs.get(shard);
            due.push(DueTimer { shard, epoch, timer: TimerUpdate { due_ms, tenant, wf_run_id, is_armed: true } });
        }
        due
    }
}

#[cfg(test)]
#[path = "tests/timers.rs"]
mod tests;
