//! Runs a drive: register, connect, load, measure, drain, verify, report.

pub mod connection;
pub mod definitions;
pub mod ledger;
pub mod plan;
pub mod report;
pub mod session;
pub mod start;
pub mod tls;
pub mod verify;
pub mod workers;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use lh_proto::admin::Limit;
use lh_proto::littlehorse::{PollTaskRequest, TaskDef, TaskDefId, WfSpec};
use tokio::task::JoinSet;

use connection::Connection;
use plan::{Plan, StartPolicy};
use report::{DriveResult, Window};
use workers::Load;

use crate::process::cpu_time;

/// Runs the plan. Returns an error message if the load cannot start.
pub async fn run(plan: Plan) -> Result<DriveResult, String> {
    let connections = Connection::open_spread(&plan.servers, plan.connections, plan.tls.as_ref()).await?;
    let name = plan.name.clone().unwrap_or_else(|| definitions::unique_name(plan.case));
    if plan.name.is_none() {
        register(&connections[0], &name, &plan).await?;
    }
    let load = Arc::new(Load::new(plan, connections, name.clone()));
    let mut background = JoinSet::new();
    open_streams(&load, &name, &mut background);
    match load.plan.pace {
        StartPolicy::InFlight(runs) => (0..runs).for_each(|_| load.start_run()),
        StartPolicy::PerSecond(rate) => drop(background.spawn(start_at_rate(Arc::clone(&load), rate))),
    }
    load.ledger.until_reported(load.plan.warmup_tasks, load.plan.warmup).await;
    let window = measure(&load).await;
    load.ledger.drain(load.plan.drain).await;
    background.shutdown().await;
    let sample = load.ledger.entries().sample.take();
    let verified = verify::verify(&load.connections[0], sample, load.plan.last_position()).await;
    Ok(report::outcome(&load.plan, &load.ledger.entries(), &window, &verified))
}

async fn register(connection: &Connection, name: &str, plan: &Plan) -> Result<(), String> {
    let task_def = definitions::task_def(name);
    let _: TaskDef = connection.request("/littlehorse.LittleHorse/PutTaskDef", task_def).await?;
    if let Some(running) = plan.running {
        let _: Limit = connection.request("/lhadmin.Admin/PutLimit", definitions::limit(name, running)).await?;
    }
    let wf_spec = if plan.is_loop {
        definitions::loop_spec(name, name, plan.length, plan.task_timeout_s)
    } else if plan.nops > 0 {
        definitions::busy_spec(name, name, plan.length, plan.nops, plan.task_timeout_s)
    } else {
        definitions::wf_spec(name, name, plan.length, plan.task_timeout_s)
    };
    let _: WfSpec = connection.request("/littlehorse.LittleHorse/PutWfSpec", wf_spec).await?;
    Ok(())
}

/// Distributes the polls over all streams. The first streams take the remainder.
fn open_streams(load: &Arc<Load>, task_def: &str, background: &mut JoinSet<()>) {
    let streams = load.plan.connections * load.plan.streams;
    for stream in 0..streams {
        let polls = load.plan.polls / streams + usize::from(stream < load.plan.polls % streams);
        if polls > 0 {
            let connection = load.connections[stream % load.connections.len()].clone();
            let poll = PollTaskRequest {
                task_def_id: Some(TaskDefId { name: task_def.to_owned() }),
                client_id: format!("lh-load-{stream}"),
                ..Default::default()
            };
            background.spawn(Arc::clone(load).work(connection, poll, polls));
        }
    }
}

async fn start_at_rate(load: Arc<Load>, per_second: f64) {
    let start = tokio::time::Instant::now();
    for number in 0..u32::MAX {
        tokio::time::sleep_until(start + Duration::from_secs_f64(f64::from(number) / per_second)).await;
        load.start_run();
    }
}

async fn measure(load: &Load) -> Window {
    let server = load.plan.server_process.map(|process| process.to_string());
    let cpu_times = || (server.as_deref().and_then(cpu_time), cpu_time("self"));
    load.ledger.set_recording(true);
    let (start, before) = (Instant::now(), cpu_times());
    let target = load.plan.window_tasks.map(|tasks| load.ledger.entries().tasks_reported + tasks);
    load.ledger.until_reported(target, load.plan.window).await;
    load.ledger.set_recording(false);
    let (elapsed, after) = (start.elapsed(), cpu_times());
    let used = |before: Option<Duration>, after: Option<Duration>| Some(after?.saturating_sub(before?));
    Window { elapsed, server_cpu: used(before.0, after.0), driver_cpu: used(before.1, after.1) }
}
