//! Handles `RunWf`, `RunAndAwaitWf` and `StartWfRun`, which start a run.
//!
//! The frontend generates missing ids, so that the command can be replayed (03 section 2).

use std::time::Duration;

use bytes::Bytes;
use lh_machine::{
    Read, Reply,
    admin::{RunAndAwaitWfRequest, StartWfRunRequest, StartWfRunResponse},
    internal::{RequestPermit, RunWf, StartWfRun, WaitingWork, command, limit_read::Kind},
    pb::{self, AclAction, AclResource},
};
use prost::Message;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use crate::{
    frontend::{
        Caller, Frontend,
        caller::authorization,
        caller::people,
        connection::frames::EncodedFrames,
        hot::{decode, limit_use::limit_read, run_watches},
        ids::{generate_wf_run_id, id_in_slot_of, is_wf_run_id, require_id_length, required_wf_run_id},
        limits, placement, routes, status,
    },
    ports::ShardHandle,
};

/// First and longest pause between two reads of a run that a limit may refuse. A decision takes two log entries, unless
/// the limit is still counting.
const DECISION_PAUSE_MIN: Duration = Duration::from_millis(1);
const DECISION_PAUSE_MAX: Duration = Duration::from_millis(100);

/// Number of the characters of a key with which the ids of its later runs begin.
const KEY_PREFIX_MAX: usize = 200;

/// Maximum length of the id of a request or of its event, in bytes. A key stores those of its latest requests.
const REQUEST_ID_BYTES_MAX: usize = 255;

/// Handles `RunWf`; returns the new WfRun. Errors: rows 1 and 2 of 03 section 2.2 here, the others in the machine.
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let mut request: pb::RunWfRequest = decode("RunWf", request)?;
    super::mark_sender(frontend, caller, request.variables.values_mut());
    let id_is_generated = validate_and_assign_id(frontend, &mut request)?;
    start(frontend, caller, request, id_is_generated).await
}

/// Handles `RunAndAwaitWf` (03/E-1970). Errors: those of `RunWf`.
pub async fn run_and_await(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let RunAndAwaitWfRequest { run, wait_ms } = decode("RunAndAwaitWf", request)?;
    let mut run = run.unwrap_or_default();
    let id_is_generated = validate_and_assign_id(frontend, &mut run)?;
    let id = pb::WfRunId { id: run.id().to_owned(), parent_wf_run_id: run.parent_wf_run_id.clone().map(Box::new) };
    let started = start(frontend, caller, run, id_is_generated).await?;
    let reading = (AclResource::AclWorkflow, AclAction::Read);
    if !authorization::has_grant_for_all_names(&caller.principal, &caller.tenant, reading) {
        return Ok(started);
    }
    // An error of the wait would hide that the run has started, so it is dropped. The caller gets the error again when
    // it continues to wait.
    Ok(run_watches::await_end(frontend, caller, &id, wait_ms).await.unwrap_or(started))
}

/// Starts a run whose request is valid and has an id.
async fn start(
    frontend: &Frontend,
    caller: &Caller,
    request: pb::RunWfRequest,
    id_is_generated: bool,
) -> Result<EncodedFrames, Status> {
    let root = match &request.parent_wf_run_id {
        Some(parent) => placement::root_id(parent),
        None => request.id.as_deref().unwrap_or_default(),
    };
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    let (trace, unsampled_trace) = (caller.trace.clone(), caller.unsampled_trace.clone());
    let command = command::Kind::RunWf(RunWf {
        request: Some(request),
        id_is_generated,
        trace,
        unsampled_trace,
        starter: people::starter(frontend, caller).map(Box::new),
        ..Default::default()
    });
    match frontend.propose(&shard, caller, command).await? {
        Reply::WfRun(wf_run) => Ok(EncodedFrames::encode(wf_run.as_ref())),
        // Boxed, because few runs can be refused.
        Reply::RequestedWfRun { wf_run, limit } => {
            Box::pin(await_decision(frontend, caller, &shard, &wf_run, &limit)).await
        }
        _ => Err(status::unexpected_reply()),
    }
}

/// Handles `StartWfRun`. Errors: those of `RunWf`, of `PutExternalEvent`, and of 03/E-1660.
pub async fn start_wf_run(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let mut request: StartWfRunRequest = decode("StartWfRun", request)?;
    let run = request.run.get_or_insert_default();
    validate_and_assign_id(frontend, run)?;
    let key = run.id().to_owned();
    if let Some(event) = &mut request.event {
        authorize_event(caller, event)?;
        if event.guid().is_empty() {
            event.guid = Some(generate_wf_run_id(frontend.parts.clock.as_ref(), frontend.parts.entropy.as_ref()));
        }
    }
    if request.event.as_ref().map_or(request.request_id.as_str(), |event| event.guid()).len() > REQUEST_ID_BYTES_MAX {
        return Err(status::invalid(format!("request_id and guid can have {REQUEST_ID_BYTES_MAX} bytes")));
    }
    let (prefix, mut number) = (&key[..key.len().min(KEY_PREFIX_MAX)], frontend.parts.entropy.next_u64());
    let later_id = id_in_slot_of(&caller.tenant, &key, || {
        number = number.wrapping_add(1);
        format!("{prefix}-{number:016x}")
    })?;
    let shard = frontend.shard_of_tree(&caller.tenant, &key).clone();
    let (trace, unsampled_trace) = (caller.trace.as_deref().cloned(), caller.unsampled_trace.as_deref().cloned());
    let starter = people::starter(frontend, caller);
    let command = StartWfRun { request: Some(request), later_id, trace, unsampled_trace, starter };
    match frontend.propose(&shard, caller, command::Kind::StartWfRun(Box::new(command))).await? {
        Reply::Start(response) => Ok(EncodedFrames::encode(response.as_ref())),
        Reply::RequestedWfRun { wf_run, limit } => {
            Box::pin(await_decision(frontend, caller, &shard, &wf_run, &limit)).await?;
            let (wf_run_id, wf_run) = (wf_run.id.clone(), Some(*wf_run));
            Ok(EncodedFrames::encode(&StartWfRunResponse { wf_run_id, wf_run, is_new: true, ..Default::default() }))
        }
        _ => Err(status::unexpected_reply()),
    }
}

/// Checks that the caller could also post the event with `PutExternalEvent`.
fn authorize_event(caller: &Caller, event: &pb::PutExternalEventRequest) -> Result<(), Status> {
    let route = routes::find("PutExternalEvent").ok_or_else(|| status::unimplemented("PutExternalEvent"))?;
    let filter = authorization::authorize(route, &caller.principal, &caller.tenant)?;
    filter.map_or(Ok(()), |filter| filter.check(&event.encode_to_vec().into()))
}

/// Waits until a limit has admitted or refused a run. Errors: `FAILED_PRECONDITION` for a refused run, which does not
/// exist any more; `DEADLINE_EXCEEDED` if there is no decision yet.
async fn await_decision(
    frontend: &Frontend,
    caller: &Caller,
    shard: &ShardHandle,
    requested: &pb::WfRun,
    limit: &str,
) -> Result<EncodedFrames, Status> {
    let refused = || Status::failed_precondition(format!("The limit {limit} allows no further run at present."));
    let or_refused = |status: Status| if status.code() == Code::NotFound { refused() } else { status };
    let deadline = Instant::now() + Duration::from_secs(limits::RPC_DEADLINE_S);
    let work = WaitingWork { wf_run_id: requested.id.clone(), task_guid: String::new(), includes_undecided: true };
    let mut pause = DECISION_PAUSE_MIN;
    while Instant::now() < deadline {
        let read = limit_read(Kind::AwaitedPermit(work.clone()));
        let awaited = frontend.read(shard, caller, read).await.map_err(or_refused)?;
        if awaited.is_empty() || RequestPermit::decode(&*awaited).map_err(|_| status::unexpected_reply())?.is_returned {
            let read = Read::WfRun(requested.id.clone().unwrap_or_default());
            let found = frontend.read(shard, caller, read).await.map_err(or_refused)?;
            // After a refusal, another caller may have started a run with the same id.
            let wf_run = pb::WfRun::decode(&*found).map_err(|_| status::unexpected_reply())?;
            let is_same = wf_run.start_time == requested.start_time;
            return if is_same { Ok(EncodedFrames::from_serialized(&found)) } else { Err(refused()) };
        }
        sleep(pause).await;
        pause = (pause * 3 / 2).min(DECISION_PAUSE_MAX);
    }
    Err(Status::deadline_exceeded(format!("The limit {limit} has not decided yet; the run may start later.")))
}

/// Performs the checks that need no look-up, in order, and generates an id if there is none. Returns whether the id was
/// generated.
fn validate_and_assign_id(frontend: &Frontend, request: &mut pb::RunWfRequest) -> Result<bool, Status> {
    if request.wf_spec_name.is_empty() {
        return Err(status::invalid("wf_spec_name is required"));
    }
    if let Some(id) = &request.id {
        require_id_length(id, "id")?;
        if !is_wf_run_id(id) {
            return Err(status::invalid(format!("The WfRun id '{id}' must be a valid hostname")));
        }
    }
    if let Some(parent) = &request.parent_wf_run_id {
        required_wf_run_id(Some(parent), "parent_wf_run_id.id")?;
    }
    let id_is_generated = request.id.is_none();
    if id_is_generated {
        request.id = Some(generate_wf_run_id(frontend.parts.clock.as_ref(), frontend.parts.entropy.as_ref()));
    }
    Ok(id_is_generated)
}
