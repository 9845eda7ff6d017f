//! Runs `lh_load start`: starts many runs of an existing WfSpec, as fast as the server accepts them, without polls.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use lh_proto::littlehorse::{RunWfRequest, WfRun};
use serde_json::json;
use tokio::task::JoinSet;

use super::{
    connection::Connection,
    definitions::text,
    ledger::payload,
    report::{DriveResult, percentiles},
};

/// Delay before a refused start is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Attempts after which a start is given up. Then the drive is not sound.
const ATTEMPTS_MAX: u32 = 50;
/// Size of the STR that each run gets, in bytes.
const PAYLOAD_BYTES: usize = 16;

/// Settings of `lh_load start`.
#[derive(Clone, Debug)]
pub struct StartPlan {
    /// `HOST:PORT` of each server.
    pub servers: Vec<String>,
    /// Name of the WfSpec.
    pub wf_spec: String,
    /// Number of runs.
    pub count: u64,
    /// Number of concurrent calls.
    pub in_flight: usize,
    /// HTTP/2 connections.
    pub connections: usize,
    /// Name of a STR variable to which each run gives another value.
    pub variable: Option<String>,
}

/// Counts that all callers share.
#[derive(Default)]
struct StartCounts {
    next: AtomicU64,
    started: AtomicU64,
    micros: Mutex<Vec<u32>>,
    errors: Mutex<BTreeMap<String, u64>>,
}

/// Starts all runs. Returns an error message if it cannot start.
pub async fn run(starts: StartPlan) -> Result<DriveResult, String> {
    let connections = Connection::open_spread(&starts.servers, starts.connections, None).await?;
    let starts = Arc::new(starts);
    let counts = Arc::new(StartCounts::default());
    let start = Instant::now();
    let mut callers = JoinSet::new();
    for caller in 0..starts.in_flight {
        let connection = connections[caller % connections.len()].clone();
        callers.spawn(call(Arc::clone(&starts), Arc::clone(&counts), connection));
    }
    while callers.join_next().await.is_some() {}
    let seconds = start.elapsed().as_secs_f64();
    let started = counts.started.load(Ordering::Relaxed);
    let micros = counts.micros.lock().unwrap_or_else(PoisonError::into_inner);
    let errors = counts.errors.lock().unwrap_or_else(PoisonError::into_inner);
    let json = json!({
        "case": "start", "wf_spec": starts.wf_spec, "count": starts.count, "in_flight": starts.in_flight,
        "connections": starts.connections, "started": started, "seconds": seconds,
        "starts_per_s": started as f64 / seconds, "start_ms": percentiles(&micros), "errors": *errors,
    });
    Ok(DriveResult { json, sound: started == starts.count })
}

/// Starts runs one after the other until all have been taken.
async fn call(starts: Arc<StartPlan>, counts: Arc<StartCounts>, connection: Connection) {
    loop {
        let number = counts.next.fetch_add(1, Ordering::Relaxed);
        if number >= starts.count {
            return;
        }
        let value = |name: &String| (name.clone(), text(payload(number, PAYLOAD_BYTES)));
        let request = RunWfRequest {
            wf_spec_name: starts.wf_spec.clone(),
            variables: starts.variable.iter().map(value).collect(),
            ..RunWfRequest::default()
        };
        for _ in 0..ATTEMPTS_MAX {
            let sent = Instant::now();
            match connection.unary::<_, WfRun>("/littlehorse.LittleHorse/RunWf", request.clone()).await {
                Ok(_) => {
                    let micros = sent.elapsed().as_micros().try_into().unwrap_or(u32::MAX);
                    counts.micros.lock().unwrap_or_else(PoisonError::into_inner).push(micros);
                    counts.started.fetch_add(1, Ordering::Relaxed);
                    break;
                }
                Err(status) => {
                    let name = format!("RunWf {:?}", status.code());
                    *counts.errors.lock().unwrap_or_else(PoisonError::into_inner).entry(name).or_default() += 1;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}
