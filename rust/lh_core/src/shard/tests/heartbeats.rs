//! Tests when a leader times out attempts whose heartbeats have stopped (04/TW-54c).
#![allow(clippy::unwrap_used)]

use super::*;

const TIMEOUT_MS: u64 = 3_000;
const CLAIMED_MS: i64 = 1_000;

/// A table with a clock that only the test moves.
struct HeartbeatBench {
    heartbeats: Heartbeats,
    now_ns: u64,
    grace_ms: u32,
    proposals: Vec<ShardMessage>,
}

impl HeartbeatBench {
    /// Creates a leader that has been reminded of one attempt.
    fn new(inherited_ms: i64) -> Self {
        Self::with_grace(Heartbeats::new(0, 7, inherited_ms, false, 0), 0)
    }

    fn with_grace(heartbeats: Heartbeats, grace_ms: u32) -> Self {
        let mut bench = Self { heartbeats, grace_ms, now_ns: 0, proposals: Vec::new() };
        bench.remind(CLAIMED_MS);
        bench
    }

    fn remind(&mut self, claimed_ms: i64) {
        let (task_run_id, timeout_ms) = (pb::TaskRunId::default(), TIMEOUT_MS as u32);
        let attempt =
            HeartbeatAttempt { task_run_id, attempt_number: 0, claimed_ms, timeout_ms, grace_ms: self.grace_ms };
        self.heartbeats.on_reminder("acme", attempt, self.now_ns);
    }

    /// Returns whether the heartbeat is confirmed.
    fn beat(&mut self) -> bool {
        let state = TaskAttemptState {
            is_running: true,
            heartbeat_timeout_ms: TIMEOUT_MS as u32,
            claimed_ms: CLAIMED_MS,
            grace_ms: self.grace_ms,
            ..TaskAttemptState::default()
        };
        let state = self.heartbeats.on_heartbeat("acme", &TaskAttemptId::default(), state.encode_to_vec(), self.now_ns);
        TaskAttemptState::decode(&*state).unwrap().is_running
    }

    /// Lets time pass in ticks; returns the number of proposals so far.
    fn pass(&mut self, time_ms: u64) -> usize {
        for _ in 0..time_ms / limits::TICK_MS {
            self.now_ns += limits::TICK_MS * 1_000_000;
            self.proposals.extend(self.heartbeats.on_tick(self.now_ns));
        }
        self.proposals.len()
    }
}

#[test]
fn an_attempt_times_out_one_period_after_its_last_heartbeat() {
    let mut bench = HeartbeatBench::new(0);
    for _ in 0..3 {
        assert_eq!(bench.pass(TIMEOUT_MS), 0);
        assert!(bench.beat());
    }
    assert_eq!(bench.pass(TIMEOUT_MS), 0);
    bench.remind(CLAIMED_MS);
    assert_eq!(bench.pass(limits::TICK_MS), 1, "a reminder is no heartbeat");
    assert!(!bench.beat(), "the command may be applied at any moment");
    assert_eq!(bench.pass(TIMEOUT_MS), 1);
}

#[test]
fn a_pause_of_the_server_does_not_count() {
    let mut bench = HeartbeatBench::new(0);
    bench.now_ns += 3_600_000_000_000;
    assert_eq!(bench.pass(TIMEOUT_MS - limits::COUNTED_PAUSE_MAX_MS), 0);
    assert!(bench.beat());
}

#[test]
fn workers_of_a_former_leader_get_time_to_reconnect() {
    let mut bench = HeartbeatBench::new(CLAIMED_MS);
    assert_eq!(bench.pass(TIMEOUT_MS + limits::RECONNECT_GRACE_MS), 0);
    assert_eq!(bench.pass(limits::TICK_MS), 1);
}

#[test]
fn another_claim_of_the_attempt_has_a_period_of_its_own() {
    let mut bench = HeartbeatBench::new(0);
    bench.pass(TIMEOUT_MS);
    bench.remind(CLAIMED_MS + 1);
    assert_eq!(bench.pass(TIMEOUT_MS), 0);
}

#[test]
fn a_reported_attempt_costs_no_command() {
    let mut bench = HeartbeatBench::new(0);
    let report = pb::ReportTaskRun { task_run_id: Some(pb::TaskRunId::default()), ..pb::ReportTaskRun::default() };
    bench.heartbeats.on_reported("acme", &report);
    assert_eq!(bench.pass(2 * TIMEOUT_MS), 0);
}

#[test]
fn only_the_deciding_leadership_proposes_and_repeats_a_timeout() {
    let mut bench = HeartbeatBench::new(0);
    bench.pass(2 * TIMEOUT_MS);
    let Some(ShardMessage::Propose { command, reply: Some(reply) }) = bench.proposals.pop() else { panic!() };
    assert!(!bench.heartbeats.is_foreign_expiry(&command));
    assert!(Heartbeats::new(0, 8, 0, false, 0).is_foreign_expiry(&command));
    assert!(Heartbeats::new(1, 7, 0, false, 0).is_foreign_expiry(&command));
    drop(reply.send(Err(ShardError::Exhausted("overloaded".to_owned()))));
    assert_eq!(bench.pass(TIMEOUT_MS), 1);
}

/// 04/E-2820, E-2821
#[test]
fn the_grace_of_a_silent_worker_ends_with_its_connection() {
    let mut bench = HeartbeatBench::with_grace(Heartbeats::new(0, 7, 0, true, 0), 60_000);
    assert_eq!(bench.pass(30_000), 0);
    bench.grace_ms = 0;
    bench.remind(CLAIMED_MS);
    assert_eq!(bench.pass(TIMEOUT_MS), 0);
    assert_eq!(bench.pass(limits::TICK_MS), 1);
}

/// 04/E-2821
#[test]
fn a_worker_must_return_after_a_restart_but_not_after_an_election() {
    for (has_restarted, returns, proposals) in [(true, false, 1), (true, true, 0), (false, false, 0)] {
        let mut bench = HeartbeatBench::with_grace(Heartbeats::new(0, 7, CLAIMED_MS, has_restarted, 0), 60_000);
        assert!(!returns || bench.beat());
        assert_eq!(bench.pass(30_000), proposals);
    }
}
