//! Simulates the heartbeats of one attempt, as a worker session sends them.

use std::{sync::Arc, time::Duration};

use lh_machine::{
    Read,
    internal::{TaskAttemptId, TaskAttemptState},
    pb,
};
use prost::Message;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::{history::HistoryEvent, simulation::Simulation, view::task_name};

/// Heartbeat timeout of the attempts of sessions. It is below the overall timeouts of all tasks.
pub const TIMEOUT: Duration = Duration::from_millis(800);

const INTERVAL: Duration = Duration::from_millis(250);

/// Time by which a worker gives up earlier than the server, which counts whole milliseconds.
const MARGIN: Duration = Duration::from_millis(10);

/// Sends heartbeats to any server for this time. Records the last moment at which each confirmed one is valid.
pub async fn send(simulation: Arc<Simulation>, task: pb::ScheduledTask, duration: Duration) {
    let (name, end) = (task_name(task.task_run_id.as_ref()), Instant::now() + duration);
    let run = name.split('/').next().unwrap_or_default();
    let id = TaskAttemptId {
        task_run_id: task.task_run_id,
        attempt_number: task.attempt_number,
        is_heartbeat: true,
        outages: Vec::new(),
    };
    let holding = HistoryEvent::Holding { task: name.clone(), attempt: task.attempt_number.max(0) as usize };
    while Instant::now() < end {
        let server = simulation.wait_for_server().await;
        let valid_until = Instant::now() + TIMEOUT - MARGIN;
        if let Ok(Ok(Ok(state))) = timeout(INTERVAL, server.read(run, Read::TaskAttempt(id.clone()))).await
            && TaskAttemptState::decode(&*state).is_ok_and(|state| state.is_running && state.heartbeat_timeout_ms > 0)
        {
            let (simulation, holding) = (simulation.clone(), holding.clone());
            tokio::spawn(async move {
                sleep_until(valid_until).await;
                simulation.record(holding);
            });
        }
        sleep(INTERVAL).await;
    }
}
