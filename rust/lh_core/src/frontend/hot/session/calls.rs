//! Executes the calls of a session concurrently, with the handlers, quotas, limits and metrics of the unary RPCs.

use std::{
    collections::HashMap,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    future::{AbortHandle, abortable},
    stream::{FuturesUnordered, StreamExt},
};
use lh_machine::{
    admin::{
        HeartbeatReceipt, SessionCall, SessionCallResult, SessionStatus, WatchTaskAttemptRequest,
        WatchTaskAttemptResponse, WorkerSessionResponse, session_call::Request, watch_task_attempt_response::State,
    },
    pb,
};
use prost::Message;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::{
    SessionOrigin,
    attempts::{AttemptKey, HeldAttempts},
};
use crate::{
    frontend::{
        caller::quotas::ChangeKind,
        hot::{decode, report_task, run_watches},
        limits, routes, status,
    },
    ports::ShardError,
};

/// The calls and heartbeats of a session that are in progress.
pub struct SessionCalls {
    origin: Arc<SessionOrigin>,
    pending: FuturesUnordered<Pin<Box<dyn Future<Output = CallEnd> + Send>>>,
    /// The calls that can be cancelled, by number.
    watches: HashMap<u64, AbortHandle>,
    /// Number of heartbeats in `pending`.
    heartbeats: usize,
}

/// The end of something that was in progress.
enum CallEnd {
    /// A call with its number.
    Call(u64, Result<CallSuccess, SessionStatus>),
    /// A heartbeat with its time; the state is `None` if the shard has not confirmed it.
    Heartbeat(AttemptKey, f64, Option<WatchTaskAttemptResponse>),
}

enum CallSuccess {
    Reported(AttemptKey),
    /// The attempt is set if the call was a heartbeat.
    Watched(Option<AttemptKey>, WatchTaskAttemptResponse),
    /// The response is empty, or not needed.
    Done,
}

impl SessionCalls {
    /// Creates the empty set of a session.
    pub(super) fn new(origin: Arc<SessionOrigin>) -> Self {
        Self { origin, pending: FuturesUnordered::new(), watches: HashMap::new(), heartbeats: 0 }
    }

    /// Returns whether nothing is in progress.
    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Starts a call. Errors, which end the session: it has too many calls.
    pub fn start(&mut self, SessionCall { number, request }: SessionCall) -> Result<(), Status> {
        if self.pending.len() - self.heartbeats >= limits::MAX_SESSION_CALLS {
            let most = limits::MAX_SESSION_CALLS;
            return Err(Status::resource_exhausted(format!("A session has {most} calls in progress at most")));
        }
        let origin = self.origin.clone();
        self.pending.push(match request {
            Some(Request::Report(request)) => Box::pin(async move {
                let request = Bytes::from(request);
                let mut call = routes::index_of("ReportTask").map(|route| origin.frontend.metrics.start_call(route));
                let outcome = limited(&origin, &request, report(&origin, request.clone())).await;
                call.iter_mut().for_each(|call| call.finish(outcome.as_ref().map_or_else(Status::code, |_| Code::Ok)));
                CallEnd::Call(number, outcome.map_err(|error| origin.to_session_status("ReportTask", &request, error)))
            }),
            Some(Request::Progress(request)) => Box::pin(async move {
                let request = Bytes::from(request);
                let work = run_watches::report_progress(&origin.frontend, &origin.caller, request.clone());
                let outcome = limited(&origin, &request, work).await.map(|_| CallSuccess::Done);
                CallEnd::Call(number, outcome.map_err(|it| origin.to_session_status("ReportProgress", &request, it)))
            }),
            Some(Request::Watch(request)) => {
                let (work, handle) = abortable(async move {
                    let request = Bytes::from(request);
                    let outcome = limited(&origin, &request, watch(&origin, request.clone())).await;
                    outcome.map_err(|error| origin.to_session_status("WatchTaskAttempt", &request, error))
                });
                self.watches.insert(number, handle);
                Box::pin(async move { CallEnd::Call(number, work.await.unwrap_or(Ok(CallSuccess::Done))) })
            }
            None => {
                let error = Status::unimplemented("This release does not know the request of the call");
                let error = origin.to_session_status("WorkerSession", &Bytes::new(), error);
                Box::pin(std::future::ready(CallEnd::Call(number, Err(error))))
            }
        });
        Ok(())
    }

    /// Ends a watch, which is then acknowledged.
    pub fn cancel(&mut self, number: u64) {
        if let Some(handle) = self.watches.remove(&number) {
            handle.abort();
        }
    }

    /// Passes a heartbeat to the shard of an attempt.
    pub fn start_heartbeat(&mut self, attempt: AttemptKey, sent_seconds: f64) {
        let origin = self.origin.clone();
        self.heartbeats += 1;
        self.pending.push(Box::pin(async move {
            let (task_run_id, attempt_number) = (attempt.task_run_id(), attempt.1);
            let request = WatchTaskAttemptRequest { task_run_id, attempt_number, wait_ms: 0, is_heartbeat: true };
            let work = run_watches::await_attempt_state(&origin.frontend, &origin.caller, request);
            // After an error, the worker misses the receipt, and the next heartbeat is passed on.
            let state = timeout(limits::HEARTBEAT_DEADLINE, work).await.ok().and_then(Result::ok);
            CallEnd::Heartbeat(attempt, sent_seconds, state)
        }));
    }

    /// Adds what has ended to the response.
    pub fn poll_results(
        &mut self,
        context: &mut Context<'_>,
        attempts: &mut HeldAttempts,
        response: &mut WorkerSessionResponse,
    ) {
        while let Poll::Ready(Some(end)) = self.pending.poll_next_unpin(context) {
            match end {
                CallEnd::Call(number, outcome) => {
                    self.watches.remove(&number);
                    add_result(number, outcome, attempts, response);
                }
                CallEnd::Heartbeat(attempt, sent_seconds, state) => {
                    self.heartbeats -= 1;
                    response.receipts.extend(receipt(&attempt, sent_seconds, state, attempts));
                }
            }
        }
    }
}

fn add_result(
    number: u64,
    outcome: Result<CallSuccess, SessionStatus>,
    attempts: &mut HeldAttempts,
    response: &mut WorkerSessionResponse,
) {
    match outcome {
        Ok(CallSuccess::Done) => response.acknowledged_calls.push(number),
        Ok(CallSuccess::Reported(attempt)) => {
            attempts.release(&attempt);
            response.acknowledged_calls.push(number);
        }
        Ok(CallSuccess::Watched(attempt, state)) => {
            if let Some(attempt) = attempt.filter(|_| state.heartbeat_timeout_ms > 0) {
                // No stream of this session is known to have delivered the attempt, and its next heartbeat is due at
                // once.
                attempts.hold(attempt, 0, 0);
            }
            response.results.push(SessionCallResult { number, response: state.encode_to_vec(), error: None });
        }
        Err(error) => response.results.push(SessionCallResult { number, response: Vec::new(), error: Some(error) }),
    }
}

/// Records the outcome of a heartbeat, and returns its receipt if the attempt is running.
fn receipt(
    attempt: &AttemptKey,
    heartbeat_seconds: f64,
    state: Option<WatchTaskAttemptResponse>,
    attempts: &mut HeldAttempts,
) -> Option<HeartbeatReceipt> {
    match state.map(|state| state.heartbeat_timeout_ms) {
        // The attempt has ended, or needs no heartbeats.
        Some(0) => attempts.release(attempt),
        timeout_ms => attempts.schedule(attempt, timeout_ms.unwrap_or(0)),
    }
    let heartbeat_timeout_ms = state.filter(|state| state.state() != State::Ended)?.heartbeat_timeout_ms;
    let (task_run_id, attempt_number) = (attempt.task_run_id(), attempt.1);
    Some(HeartbeatReceipt { task_run_id, attempt_number, heartbeat_seconds, heartbeat_timeout_ms })
}

/// Executes a call within the memory and the deadline of a unary one.
async fn limited<T>(
    origin: &SessionOrigin,
    request: &Bytes,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let overloaded = |error: ShardError| status::from_shard_error(&error);
    let mut reservation = origin.frontend.call_memory.reserve_call().map_err(overloaded)?;
    reservation.grow_to(request.len()).map_err(overloaded)?;
    let limit = Duration::from_secs(limits::RPC_DEADLINE_S);
    timeout(limit, work).await.unwrap_or_else(|_| Err(status::deadline_exceeded(limit)))
}

async fn report(SessionOrigin { frontend, caller, .. }: &SessionOrigin, request: Bytes) -> Result<CallSuccess, Status> {
    frontend.quota_reporter.charge(caller, ChangeKind::TaskReport)?;
    let report: pb::ReportTaskRun = decode("ReportTask", request.clone())?;
    let attempt = AttemptKey::new(report.task_run_id.as_ref(), report.attempt_number);
    report_task::propose(frontend, caller, report, request).await?;
    Ok(CallSuccess::Reported(attempt))
}

async fn watch(SessionOrigin { frontend, caller, .. }: &SessionOrigin, request: Bytes) -> Result<CallSuccess, Status> {
    let request: WatchTaskAttemptRequest = decode("WatchTaskAttempt", request)?;
    let attempt = request.is_heartbeat.then(|| AttemptKey::new(request.task_run_id.as_ref(), request.attempt_number));
    Ok(CallSuccess::Watched(attempt, run_watches::await_attempt_state(frontend, caller, request).await?))
}
