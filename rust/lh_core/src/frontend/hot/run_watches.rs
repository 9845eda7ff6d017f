//! Handles the RPCs about runs in progress, which use neither log nor store: `ReportProgress`, `FollowWfRun`,
//! `AwaitWfRun` and `WatchTaskAttempt` of `proto/admin/admin.proto`.

use std::{
    collections::HashMap,
    iter::successors,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use lh_machine::{
    Read,
    admin::{
        AwaitWfRunRequest, FollowWfRunRequest, FollowWfRunResponse, ReportProgressRequest, ReportProgressResponse,
        TaskProgress, WatchTaskAttemptRequest, WatchTaskAttemptResponse, watch_task_attempt_response::State,
    },
    internal::{ProgressBatch, RunWatch, TaskAttemptId, TaskAttemptState, run_watch::Kind},
    pb,
    run::is_terminal,
    value::mask,
};
use prost::Message;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};
use tonic::{Code, Status};

use crate::{
    frontend::{
        Caller, Frontend,
        connection::frames::EncodedFrames,
        hot::decode,
        ids::{required_text, required_wf_run_id},
        limits, placement, send, status, unwrap_reply,
    },
    ports::{ShardError, ShardHandle, ShardMessage},
};

/// What is known of the attempts that report progress, by tenant and attempt. It never changes, so that only the first
/// message of an attempt needs a read.
#[derive(Default)]
pub struct ReportingAttempts(Mutex<HashMap<(String, Vec<u8>), TaskAttemptState>>);

impl ReportingAttempts {
    fn lock(&self) -> MutexGuard<'_, HashMap<(String, Vec<u8>), TaskAttemptState>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn insert(&self, key: (String, Vec<u8>), attempt: TaskAttemptState) {
        let mut known = self.lock();
        if known.len() >= limits::MAX_REPORTING_ATTEMPTS {
            known.clear();
        }
        known.insert(key, attempt);
    }
}

/// Handles `ReportProgress`. A message that is refused does not affect those of other tasks. Errors: `INVALID_ARGUMENT`
/// for a missing id or a fraction outside 0 to 1; `NOT_FOUND` for an unknown attempt; `PERMISSION_DENIED`.
pub async fn report_progress(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: ReportProgressRequest = decode("ReportProgress", request)?;
    let mut batches: Vec<(pb::WfRunId, Vec<Vec<u8>>)> = Vec::new();
    let mut refusal = None;
    for message in request.progress {
        let ancestors = if message.is_for_ancestors { limits::PROGRESS_ANCESTORS_MAX } else { 0 };
        match accept_progress(frontend, caller, message).await {
            Ok((own_run, message)) => {
                for run in successors(Some(&own_run), |id| id.parent_wf_run_id.as_deref()).take(1 + ancestors) {
                    match batches.iter_mut().find(|(id, _)| id == run) {
                        Some((_, messages)) => messages.push(message.clone()),
                        None => batches.push((run.clone(), vec![message.clone()])),
                    }
                }
            }
            Err(status) => refusal = Some(status),
        }
    }
    let deadline = Instant::now() + limits::PROGRESS_DEADLINE;
    let send_batch = |(wf_run_id, messages): (pb::WfRunId, _)| {
        watch(frontend, caller, &wf_run_id, Kind::Progress(ProgressBatch { messages }), deadline)
    };
    let replies: Vec<_> = batches.into_iter().map(send_batch).collect();
    for reply in replies {
        if reply.await?.is_none() {
            return Err(Status::unavailable("the shard of the run has no leader; repeat the call"));
        }
    }
    match refusal {
        Some(status) => Err(status),
        None => Ok(EncodedFrames::encode(&ReportProgressResponse {})),
    }
}

/// Checks a message; returns the run that it belongs to and the serialized message for the clients that follow the run.
async fn accept_progress(
    frontend: &Frontend,
    caller: &Caller,
    mut message: TaskProgress,
) -> Result<(pb::WfRunId, Vec<u8>), Status> {
    let id = TaskAttemptId {
        task_run_id: message.task_run_id.clone(),
        attempt_number: message.attempt_number,
        ..Default::default()
    };
    let key = (caller.tenant.clone(), id.encode_to_vec());
    let known = frontend.reporting_attempts.lock().get(&key).cloned();
    let attempt = match known {
        Some(attempt) => attempt,
        None => {
            let attempt = read_attempt(frontend, caller, id).await?;
            frontend.reporting_attempts.insert(key, attempt.clone());
            attempt
        }
    };
    if let Some(filter) = &caller.task_run_filter {
        filter.check_task_def(attempt.task_def_name.clone())?;
    }
    if message.fraction.is_some_and(|fraction| !(0.0..=1.0).contains(&fraction)) {
        return Err(status::invalid("The fraction of progress must be between 0 and 1".to_owned()));
    }
    match &mut message.value {
        Some(value) if attempt.is_masked => *value = mask::mask_value(),
        Some(value) => mask::mask_structs(value),
        None => {}
    }
    message.task_def_name = attempt.task_def_name;
    let bytes = message.encode_to_vec();
    if bytes.len() > limits::MAX_PROGRESS_BYTES {
        return Err(status::invalid(format!("A progress message has {} bytes at most", limits::MAX_PROGRESS_BYTES)));
    }
    Ok((message.task_run_id.and_then(|id| id.wf_run_id).unwrap_or_default(), bytes))
}

/// Reads the state of an attempt.
async fn read_attempt(frontend: &Frontend, caller: &Caller, id: TaskAttemptId) -> Result<TaskAttemptState, Status> {
    let task_run_id = id.task_run_id.as_ref();
    let wf_run_id = required_wf_run_id(task_run_id.and_then(|id| id.wf_run_id.as_ref()), "task_run_id.wf_run_id")?;
    required_text(task_run_id.map_or("", |id| &id.task_guid), "task_run_id.task_guid")?;
    let shard = frontend.shard_of_tree(&caller.tenant, placement::root_id(wf_run_id)).clone();
    let found = frontend.read(&shard, caller, Read::TaskAttempt(id)).await?;
    TaskAttemptState::decode(&*found).map_err(|_| status::unexpected_reply())
}

/// Handles `FollowWfRun`. Errors: `INVALID_ARGUMENT` without WfRun id; `UNAVAILABLE` when the server stops.
pub async fn follow_wf_run(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let FollowWfRunRequest { wf_run_id, position, wait_ms } = decode("FollowWfRun", request)?;
    let wf_run_id = required_wf_run_id(wf_run_id.as_ref(), "wf_run_id")?;
    let news = watch(frontend, caller, wf_run_id, Kind::Follow(position.clone()), wait_deadline(wait_ms)).await?;
    Ok(match news {
        Some(news) if !news.is_empty() => EncodedFrames::from_serialized(&news),
        _ => EncodedFrames::encode(&FollowWfRunResponse { position, ..FollowWfRunResponse::default() }),
    })
}

/// Handles `AwaitWfRun`. Errors: those of `GetWfRun`; `UNAVAILABLE` when the server stops.
pub async fn await_wf_run(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let AwaitWfRunRequest { wf_run_id, wait_ms } = decode("AwaitWfRun", request)?;
    let id = required_wf_run_id(wf_run_id.as_ref(), "wf_run_id")?;
    await_end(frontend, caller, id, wait_ms).await
}

/// Returns a run when it has ended or the time to wait is over.
pub(super) async fn await_end(
    frontend: &Frontend,
    caller: &Caller,
    id: &pb::WfRunId,
    wait_ms: i64,
) -> Result<EncodedFrames, Status> {
    let read = || async {
        let shard = frontend.shard_of_tree(&caller.tenant, placement::root_id(id)).clone();
        frontend.read(&shard, caller, Read::WfRun(id.clone())).await
    };
    // The wait begins before the read, so that no end is missed.
    let end = watch(frontend, caller, id, Kind::End(true), wait_deadline(wait_ms));
    let mut run = read().await?;
    if !is_terminal(pb::WfRun::decode(&*run).map_err(|_| status::unexpected_reply())?.status()) {
        end.await?;
        run = read().await?;
    }
    Ok(EncodedFrames::from_serialized(&run))
}

/// Handles `WatchTaskAttempt`. Errors: `INVALID_ARGUMENT` for missing ids; `UNAVAILABLE` when the server stops.
pub async fn watch_task_attempt(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let response = await_attempt_state(frontend, caller, decode("WatchTaskAttempt", request)?).await?;
    Ok(EncodedFrames::encode(&response))
}

/// Returns the state of an attempt, when it is no longer needed or the time to wait is over.
pub(super) async fn await_attempt_state(
    frontend: &Frontend,
    caller: &Caller,
    request: WatchTaskAttemptRequest,
) -> Result<WatchTaskAttemptResponse, Status> {
    let WatchTaskAttemptRequest { task_run_id, attempt_number, wait_ms, is_heartbeat } = request;
    let wf_run_id = task_run_id.as_ref().and_then(|id| id.wf_run_id.clone());
    let id = TaskAttemptId { task_run_id, attempt_number, ..Default::default() };
    let (received, deadline) = (Instant::now(), wait_deadline(wait_ms));
    if is_heartbeat && caller.task_run_filter.is_some() {
        // The right is checked before the heartbeat has its effect.
        read_attempt_state(frontend, caller, id.clone(), received).await?;
    }
    let mut found =
        read_attempt_state(frontend, caller, TaskAttemptId { is_heartbeat, ..id.clone() }, received).await?;
    while found.state() == State::Needed && Instant::now() < deadline {
        let wf_run_id = required_wf_run_id(wf_run_id.as_ref(), "task_run_id.wf_run_id")?;
        // The wait begins before the read, so that no stop is missed.
        let stop = watch(frontend, caller, wf_run_id, Kind::Stop(true), deadline);
        found = read_attempt_state(frontend, caller, id.clone(), received).await?;
        if found.state() != State::Needed {
            break;
        }
        stop.await?;
        found = read_attempt_state(frontend, caller, id.clone(), received).await?;
    }
    Ok(found)
}

/// Reads the state of an attempt for a request that was received at this time.
async fn read_attempt_state(
    frontend: &Frontend,
    caller: &Caller,
    id: TaskAttemptId,
    received: Instant,
) -> Result<WatchTaskAttemptResponse, Status> {
    // Taken before the read, so that the worker never gets too much time.
    let waited_ms = received.elapsed().as_millis() as i64;
    let attempt = match read_attempt(frontend, caller, id).await {
        Err(status) if status.code() == Code::NotFound => TaskAttemptState::default(),
        other => other?,
    };
    if attempt.is_running
        && let Some(filter) = &caller.task_run_filter
    {
        filter.check_task_def(attempt.task_def_name)?;
    }
    let state = match attempt {
        TaskAttemptState { is_running: false, .. } => State::Ended,
        TaskAttemptState { is_overdue: true, .. } => State::Overdue,
        TaskAttemptState { is_stopped: true, .. } => State::Stopped,
        TaskAttemptState { is_halted: true, .. } => State::Halted,
        _ => State::Needed,
    };
    Ok(WatchTaskAttemptResponse {
        state: state as i32,
        remaining_ms: attempt.remaining_ms + waited_ms,
        heartbeat_timeout_ms: attempt.heartbeat_timeout_ms,
    })
}

fn wait_deadline(wait_ms: i64) -> Instant {
    Instant::now() + Duration::from_millis(wait_ms.max(0).unsigned_abs()).min(limits::MAX_WATCH_TIME)
}

/// Sends a request to the leader of a run's shard, and returns the response. If the deadline passes first, the result
/// is `None`, or an empty response if it has passed on the leader's server. The request is sent before the future is
/// returned.
fn watch(
    frontend: &Frontend,
    caller: &Caller,
    wf_run_id: &pb::WfRunId,
    kind: Kind,
    deadline: Instant,
) -> impl Future<Output = Result<Option<Vec<u8>>, Status>> + use<> {
    let shard = frontend.shard_of_tree(&caller.tenant, placement::root_id(wf_run_id)).clone();
    let wait_ms = deadline.saturating_duration_since(Instant::now()).as_millis() as u64;
    let request =
        RunWatch { tenant: caller.tenant.clone(), wf_run_id: Some(wf_run_id.clone()), kind: Some(kind), wait_ms };
    let mut reply = request_watch(&shard, &request);
    let mut shutdown = frontend.ends_watches.subscribe();
    async move {
        loop {
            let received = tokio::select! {
                received = timeout_at(deadline, reply?) => received,
                _ = shutdown.wait_for(|is_stopping| *is_stopping) => return Err(status::shutting_down()),
            };
            match received {
                Err(_) => return Ok(None),
                // Another server leads the shard now. The shard forwards the request to it.
                Ok(Ok(Err(ShardError::NotLeader))) => reply = request_watch(&shard, &request),
                Ok(received) => return unwrap_reply(received).map(Some),
            }
        }
    }
}

type WatchReceiver = oneshot::Receiver<Result<Vec<u8>, ShardError>>;

fn request_watch(shard: &ShardHandle, request: &RunWatch) -> Result<WatchReceiver, Status> {
    let (reply, receiver) = oneshot::channel();
    send(shard, ShardMessage::Watch { request: Box::new(request.clone()), reply })?;
    Ok(receiver)
}
