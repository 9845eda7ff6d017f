//! Tests timers with a clock that the test moves.
#![allow(clippy::unwrap_used)]

use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use lh_machine::{MachineConfig, pb};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;
use crate::{
    effects::shard_registry::ShardHandles,
    ports::{ReplySender, ShardHandle, ShardMessage},
};

/// A clock that follows tokio's time, which the runtime advances when all tasks sleep.
struct FakeClock {
    start: tokio::time::Instant,
    offset_ms: AtomicI64,
}

impl Clock for FakeClock {
    fn wall_us(&self) -> i64 {
        self.offset_ms.load(SeqCst) * 1_000 + self.start.elapsed().as_micros() as i64
    }
    fn monotonic_ns(&self) -> u64 {
        self.start.elapsed().as_nanos() as u64
    }
}

struct Bench {
    clock: Arc<FakeClock>,
    timers: Arc<Timers>,
    inbox: UnboundedReceiver<ShardMessage>,
}

impl Bench {
    fn new() -> Self {
        let clock = Arc::new(FakeClock { start: tokio::time::Instant::now(), offset_ms: AtomicI64::new(1_000_000) });
        let shards = Arc::new(ShardRegistry::default());
        let (sender, inbox) = unbounded_channel();
        let meta = ShardHandle::new(MachineConfig::META_SHARD, unbounded_channel().0);
        shards.set_handles(ShardHandles { run: vec![ShardHandle::new(0, sender)].into(), meta });
        let timers = Arc::new(Timers::new(clock.clone(), shards));
        tokio::spawn(timers.clone().run());
        Self { clock, timers, inbox }
    }

    fn set(&self, due_in_ms: i64, id: &str) {
        self.timers.update(0, vec![update(self.clock.wall_ms() + due_in_ms, id, true)]);
    }

    /// Waits for the next timer. Returns its run, how late it is in ms, and the sender of the reply.
    async fn next_fired(&mut self) -> (String, i64, ReplySender) {
        let Some(ShardMessage::Propose { command, reply: Some(reply) }) = self.inbox.recv().await else {
            panic!("not a proposal")
        };
        let Some(command::Kind::FireTimer(due)) = command.kind else { panic!("not a timer") };
        assert_eq!(command.tenant, "default");
        (due.wf_run_id.unwrap().id, self.clock.wall_ms() - due.due_ms, reply)
    }
}

fn update(due_ms: i64, id: &str, is_armed: bool) -> TimerUpdate {
    let wf_run_id = pb::WfRunId { id: id.into(), parent_wf_run_id: None };
    TimerUpdate { due_ms, tenant: "default".into(), wf_run_id, is_armed }
}

/// Timers of sleeps (03) and timeouts (04) fire never early, at most 20 ms late, and the earliest first, in whatever
/// order they were set.
#[tokio::test(start_paused = true)]
async fn in_order_and_never_early() {
    let mut bench = Bench::new();
    for (due_in_ms, id) in [(700, "third"), (5, "first"), (30_000, "fourth"), (70, "second"), (-50, "overdue")] {
        bench.set(due_in_ms, id);
    }
    for expected in ["overdue", "first", "second", "third", "fourth"] {
        let (id, late_ms, _reply) = bench.next_fired().await;
        assert_eq!(id, expected);
        let allowed = if id == "overdue" { 50..=70 } else { 0..=20 };
        assert!(allowed.contains(&late_ms), "{id} is {late_ms} ms late");
    }
}

/// A deadline that is set while the timers sleep until a later one is not missed.
#[tokio::test(start_paused = true)]
async fn an_earlier_deadline_wakes_the_sleeper() {
    let mut bench = Bench::new();
    bench.set(60_000, "later");
    sleep(Duration::from_millis(300)).await;
    bench.set(100, "earlier");
    let (id, late_ms, _reply) = bench.next_fired().await;
    assert_eq!(id, "earlier");
    assert!((0..=20).contains(&late_ms), "{late_ms} ms late");
}

/// The wall clock decides: when it is set forward, timers that are due then fire at once.
#[tokio::test(start_paused = true)]
async fn a_clock_that_is_set_forward() {
    let mut bench = Bench::new();
    bench.set(3_600_000, "in an hour");
    sleep(Duration::from_millis(10)).await;
    bench.clock.offset_ms.fetch_add(3_600_000, SeqCst);
    let before = bench.clock.wall_ms();
    assert_eq!(bench.next_fired().await.0, "in an hour");
    assert!(bench.clock.wall_ms() - before <= SLEEP_MAX.as_millis() as i64 + 20);
}

/// A timer that its shard could not take fires again; one that was taken does not.
#[tokio::test(start_paused = true)]
async fn timers_are_retried_after_errors() {
    let mut bench = Bench::new();
    bench.set(10, "run");
    bench.set(20, "other");
    let (id, _, reply) = bench.next_fired().await;
    assert_eq!(id, "run");
    reply.send(Err(ShardError::Unavailable("not the leader".into()))).unwrap();
    let (id, _, reply) = bench.next_fired().await;
    assert_eq!(id, "other");
    reply.send(Ok(lh_machine::Reply::Done)).unwrap();
    let (id, late_ms, reply) = bench.next_fired().await;
    assert_eq!(id, "run");
    assert!(late_ms >= RETRY_MS);
    reply.send(Ok(lh_machine::Reply::Done)).unwrap();
    bench.set(10_000, "sentinel");
    assert_eq!(bench.next_fired().await.0, "sentinel");
}

/// Many timers that are due at once all fire, in the order of their deadlines.
#[tokio::test(start_paused = true)]
async fn many_at_once() {
    let mut bench = Bench::new();
    let count = 3 * TIMERS_PER_BATCH as i64 + 7;
    for number in (0..count).rev() {
        bench.set(number - count, &format!("run-{number:05}"));
    }
    for number in 0..count {
        let (id, _, reply) = bench.next_fired().await;
        assert_eq!(id, format!("run-{number:05}"));
        reply.send(Ok(lh_machine::Reply::Done)).unwrap();
    }
}

/// A timer that was removed does not fire, unless it is set again.
#[tokio::test(start_paused = true)]
async fn removed_timers_do_not_fire() {
    let mut bench = Bench::new();
    let due_ms = bench.clock.wall_ms() + 50;
    bench.timers.update(
        0,
        vec![update(due_ms, "finished", true), update(due_ms, "again", true), update(due_ms + 9, "later", true)],
    );
    bench.timers.update(
        0,
        vec![update(due_ms, "finished", false), update(due_ms, "again", false), update(due_ms, "again", true)],
    );
    bench.timers.update(0, vec![update(due_ms, "never armed", false)]);
    for expected in ["again", "later"] {
        assert_eq!(bench.next_fired().await.0, expected);
    }
}

/// Decision 036: shard 0 has imported two runs. Their former shards set the same timers again after elections on this
/// server. Shard 1 then releases its run, and shard 2 loses its leadership.
#[tokio::test(start_paused = true)]
async fn a_moved_run_keeps_its_timer_whatever_its_former_shard_does() {
    let mut bench = Bench::new();
    let due_ms = bench.clock.wall_ms() + 50;
    bench.timers.update(0, vec![update(due_ms, "released", true), update(due_ms + 1, "still frozen", true)]);
    bench.timers.update(1, vec![update(due_ms, "released", true)]);
    bench.timers.update(2, vec![update(due_ms + 1, "still frozen", true)]);
    bench.timers.update(1, vec![update(due_ms, "released", false)]);
    bench.timers.on_leadership_lost(2);
    bench.set(10_000, "sentinel");
    for expected in ["released", "still frozen", "sentinel"] {
        assert_eq!(bench.next_fired().await.0, expected);
    }
}
