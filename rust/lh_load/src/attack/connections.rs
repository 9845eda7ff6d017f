//! Attacks that occupy resources: connections, streams, workers.

use std::{sync::Arc, time::Duration};

use lh_proto::littlehorse::{PollTaskRequest, RegisterTaskWorkerRequest, RegisterTaskWorkerResponse, TaskDefId};
use tokio::{sync::mpsc, task::JoinSet};

use super::{Attack, OutcomeCounts};
use crate::load::{connection::Connection, definitions};

/// Delay before a refused attempt is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Number of connections that are opened concurrently.
const CONCURRENT_CONNECTS: usize = 64;
/// Streams that are opened on each connection: more than a server should accept.
const STREAMS_PER_CONNECTION: usize = 1_200;
/// Time after which all workers lose their connection.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(1);

/// Opens idle connections, and reopens those that are refused or closed by the server.
pub async fn connections(attack: &Attack, outcome_counts: &Arc<OutcomeCounts>) -> Result<(), String> {
    let connect_permits = Arc::new(tokio::sync::Semaphore::new(CONCURRENT_CONNECTS));
    let mut tasks = JoinSet::new();
    for _ in 0..attack.count {
        let (server, outcome_counts, connect_permits) =
            (attack.server.clone(), outcome_counts.clone(), connect_permits.clone());
        tasks.spawn(async move {
            loop {
                let permit = connect_permits.acquire().await;
                let opened = Connection::open(&server).await;
                drop(permit);
                match opened {
                    Ok(connection) => {
                        outcome_counts.record("opened");
                        connection.ended().await;
                        outcome_counts.record("cut");
                    }
                    Err(_) => outcome_counts.record("refused"),
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        });
    }
    while tasks.join_next().await.is_some() {}
    Ok(())
}

/// Opens polls on more streams than each connection accepts.
pub async fn streams(attack: &Attack, outcome_counts: &Arc<OutcomeCounts>) -> Result<(), String> {
    let task_def = definitions::unique_name("flood");
    let mut tasks = JoinSet::new();
    for _ in 0..attack.count {
        let connection = Connection::open(&attack.server).await?;
        for _ in 0..STREAMS_PER_CONNECTION {
            tasks.spawn(poll_forever(connection.clone(), poll(&task_def), outcome_counts.clone()));
        }
    }
    while tasks.join_next().await.is_some() {}
    Ok(())
}

/// Starts workers that register, poll, and all lose their connection at the same time.
pub async fn reconnects(attack: &Attack, outcome_counts: &Arc<OutcomeCounts>) -> Result<(), String> {
    let task_def = definitions::unique_name("crowd");
    loop {
        let mut workers = JoinSet::new();
        for number in 0..attack.count {
            let (server, task_def, outcome_counts) = (attack.server.clone(), task_def.clone(), outcome_counts.clone());
            workers.spawn(async move {
                let Ok(connection) = Connection::open(&server).await else { return outcome_counts.record("refused") };
                let heartbeat = RegisterTaskWorkerRequest {
                    workflow: String::new(),
                    task_worker_id: format!("crowd-{number}"),
                    task_def_id: Some(TaskDefId { name: task_def.clone() }),
                };
                let path = "/littlehorse.LittleHorse/RegisterTaskWorker";
                match connection.unary::<_, RegisterTaskWorkerResponse>(path, heartbeat).await {
                    Ok(_) => outcome_counts.record("registered"),
                    Err(status) => outcome_counts.record(format!("registering: {:?}", status.code())),
                }
                poll_forever(connection, poll(&task_def), outcome_counts).await;
            });
        }
        tokio::time::sleep(CONNECTION_LIFETIME).await;
        workers.shutdown().await;
    }
}

fn poll(task_def: &str) -> PollTaskRequest {
    PollTaskRequest {
        task_def_id: Some(TaskDefId { name: task_def.to_owned() }),
        client_id: "attack".to_owned(),
        ..Default::default()
    }
}

async fn poll_forever(connection: Connection, poll: PollTaskRequest, outcome_counts: Arc<OutcomeCounts>) {
    loop {
        let (sender, receiver) = mpsc::unbounded_channel();
        drop(sender.send(poll.clone()));
        match connection.poll_task(receiver).await {
            Ok(mut tasks) => {
                outcome_counts.record("polls");
                while let Ok(Some(_)) = tasks.message().await {}
                outcome_counts.record("streams that ended");
            }
            Err(status) => outcome_counts.record(format!("polling: {:?}", status.code())),
        }
        drop(sender);
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
