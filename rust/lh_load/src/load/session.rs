//! Executes tasks in a worker session: each response is answered by one request with all its reports and credits.

use std::{collections::HashMap, sync::Arc, time::Instant};

use lh_proto::{
    admin::{PollStreamRequest, SessionCall, SessionStatus, WorkerSessionRequest, session_call::Request},
    littlehorse::PollTaskRequest,
};
use prost::Message;
use tokio::sync::mpsc;
use tonic::Status;

use super::{
    connection::Connection,
    ledger::run_id,
    workers::{Load, success},
};

/// The default of Python workers, so that claims cost the same. No task lasts long enough to need a heartbeat.
const HEARTBEAT_TIMEOUT_MS: u32 = 15_000;

/// Executes the tasks of one session until anything in it fails, and returns that status. Reports are not repeated: their
/// runs count as unfinished.
pub async fn serve(load: &Arc<Load>, connection: &Connection, poll: &PollTaskRequest, polls: usize) -> Status {
    let credits = |count: usize| PollStreamRequest { number: 1, credits: count as u32, ..PollStreamRequest::default() };
    let opening =
        PollStreamRequest { poll: Some(poll.clone()), heartbeat_timeout_ms: HEARTBEAT_TIMEOUT_MS, ..credits(polls) };
    let (sender, receiver) = mpsc::unbounded_channel();
    // Sending fails only if the session has ended, which the next read reports.
    drop(sender.send(WorkerSessionRequest { streams: vec![opening], ..WorkerSessionRequest::default() }));
    let mut responses = match connection.worker_session(receiver).await {
        Ok(responses) => responses,
        Err(status) => return status,
    };
    let (mut unacknowledged, mut last_number) = (HashMap::<u64, (String, _, _)>::new(), 0);
    loop {
        let response = match responses.message().await {
            Ok(Some(response)) => response,
            Ok(None) => return Status::unavailable("the server ended the session"),
            Err(status) => return status,
        };
        for (run, task_number, sent) in response.acknowledged_calls.iter().filter_map(|it| unacknowledged.remove(it)) {
            load.on_report_accepted(&run, task_number, sent);
        }
        let mut failure = response.results.into_iter().find_map(|result| result.error);
        let mut calls = Vec::new();
        for stream in response.streams {
            failure = failure.or(stream.end);
            for task in stream.responses.into_iter().filter_map(|response| response.result) {
                load.ledger.on_task_received(&task);
                last_number += 1;
                let report = (run_id(&task).to_owned(), load.ledger.task_number(&task), Instant::now());
                unacknowledged.insert(last_number, report);
                let request = Some(Request::Report(success(task).encode_to_vec()));
                calls.push(SessionCall { number: last_number, request });
            }
        }
        if let Some(SessionStatus { code, message, .. }) = failure {
            return Status::new(code.into(), message);
        }
        if !calls.is_empty() {
            let streams = vec![credits(calls.len())];
            drop(sender.send(WorkerSessionRequest { streams, calls, ..WorkerSessionRequest::default() }));
        }
    }
}
