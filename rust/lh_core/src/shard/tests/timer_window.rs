//! Tests a leader that has many more timers than its window, which holds eight here (08/E-4000).

use std::{sync::atomic::Ordering::SeqCst, time::Duration};

use lh_machine::{
    TimerUpdate,
    internal::{FireTimer, command::Kind},
    pb,
};

use super::server::{Server, Setup, TIMEOUT};
use crate::ports::Store;

const RUNS: i64 = 40;
const WINDOW_MAX: usize = 8;
const SLEEP_MS: i64 = 60_000;

fn run_id(number: i64) -> String {
    format!("run-{number:02}")
}

/// Starts a sleeping run in each millisecond from `start_ms` on. The store has only the first half for certain.
async fn server_with_sleepers(start_ms: i64) -> Server {
    let server = Setup::new(1).start();
    server.define("sleeper", 0).await.unwrap();
    for number in 0..RUNS {
        server.setup.clock.wall_ms.store(start_ms + number, SeqCst);
        server.run("sleeper", &run_id(number)).await.unwrap();
        if number == RUNS / 2 {
            server.flush(0).await;
            server.setup.stores[0].persist().unwrap();
        }
    }
    server
}

/// Waits until the effects have a timer that is due by `until_ms`, and fires the earliest. Returns its run.
async fn fire_next(server: &Server, until_ms: i64) -> String {
    let next_timer = async {
        loop {
            let armed = server.effects.armed_timers();
            assert!(armed.len() <= WINDOW_MAX, "{armed:?}");
            match armed.into_iter().find(|timer| timer.due_ms <= until_ms) {
                Some(timer) => return timer,
                None => tokio::time::sleep(Duration::from_millis(1)).await,
            }
        }
    };
    let TimerUpdate { due_ms, wf_run_id, .. } = tokio::time::timeout(TIMEOUT, next_timer).await.unwrap();
    server.setup.clock.wall_ms.store(due_ms, SeqCst);
    let timer = FireTimer { wf_run_id: Some(wf_run_id.clone()), due_ms, ..Default::default() };
    server.propose(0, Kind::FireTimer(timer)).await.unwrap();
    assert_eq!(server.wf_run(&wf_run_id.id).await.status(), pb::LhStatus::Completed);
    wf_run_id.id
}

#[tokio::test]
async fn few_timers_are_in_memory_and_all_fire_in_order() {
    for crashes in [false, true] {
        let mut server = server_with_sleepers(2_000_000).await;
        if crashes {
            server = server.crash().start();
        }
        for number in 0..RUNS {
            assert_eq!(fire_next(&server, i64::MAX).await, run_id(number));
        }
    }
}

/// Decision 018: the sleeps began a year in the future, and start again when the clock is corrected.
#[tokio::test]
async fn a_corrected_clock_reaches_the_timers_beyond_the_window() {
    let server = server_with_sleepers(32_000_000_000).await;
    server.setup.clock.wall_ms.store(2_000_000, SeqCst);
    for _ in 0..RUNS {
        fire_next(&server, 2_000_000 + RUNS * SLEEP_MS).await;
    }
}
