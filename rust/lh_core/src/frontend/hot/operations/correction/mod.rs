//! Handles `SetVariable`, `CancelWfRun`, `RerunWfRun` and `GetWfRunHistory` of `proto/admin/admin.proto`, with which
//! clients correct runs. `moment.rs` shows a run as it was.

pub mod moment;

use bytes::Bytes;
use lh_machine::{
    Read, Reply,
    admin::{CancelWfRunRequest, HistoryOptions, RerunWfRunRequest, SetVariableRequest, WfRunHistory},
    internal::{CancelWfRun, RerunWfRun, SetVariable, command},
    pb,
};
use prost::Message;
use tonic::Status;

use crate::frontend::{
    Caller, Frontend,
    connection::frames::EncodedFrames,
    hot::decode,
    ids::{generate_wf_run_id, id_in_slot_of, required_text, required_wf_run_id},
    placement, status,
};

/// Handles `SetVariable`; returns the Variable. Errors: those of 03/E-750.
pub async fn set_variable(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let SetVariableRequest { wf_run_id, thread_run_number, name, value, is_forced } = decode("SetVariable", request)?;
    let id = required_wf_run_id(wf_run_id.as_ref(), "wf_run_id")?.clone();
    required_text(&name, "name")?;
    let shard = frontend.shard_of_tree(&caller.tenant, placement::root_id(&id)).clone();
    let principal = client_name(caller);
    let variable = pb::VariableId { wf_run_id: Some(id), thread_run_number, name: name.clone() };
    let overrider = caller.overrider(is_forced);
    let command = SetVariable { wf_run_id, thread_run_number, name, value, principal, is_forced, overrider };
    match frontend.propose(&shard, caller, command::Kind::SetVariable(command)).await? {
        Reply::Done => {
            Ok(EncodedFrames::from_serialized(&frontend.read(&shard, caller, Read::Variable(variable)).await?))
        }
        _ => Err(status::unexpected_reply()),
    }
}

/// Handles `CancelWfRun`; returns the WfRun. Errors: those of 03/E-710.
pub async fn cancel_wf_run(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let CancelWfRunRequest { wf_run_id, reason, force } = decode("CancelWfRun", request)?;
    let root = placement::root_id(required_wf_run_id(wf_run_id.as_ref(), "wf_run_id")?);
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    let principal = caller.identity.as_deref().unwrap_or_default().to_owned();
    let command = CancelWfRun { wf_run_id, reason, principal, force, cleanup: !force, deletes: false };
    match frontend.propose(&shard, caller, command::Kind::CancelWfRun(command)).await? {
        Reply::WfRun(wf_run) => Ok(EncodedFrames::encode(wf_run.as_ref())),
        _ => Err(status::unexpected_reply()),
    }
}

/// Handles `RerunWfRun`; returns the new WfRun. Errors: those of 03/E-755.
pub async fn rerun_wf_run(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let RerunWfRunRequest {
        wf_run_id,
        thread_run_number,
        position,
        variables,
        avoids_repeats,
        uses_latest,
        is_dry,
        is_forced,
    } = decode("RerunWfRun", request)?;
    let root = placement::root_id(required_wf_run_id(wf_run_id.as_ref(), "wf_run_id")?);
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    // The new run is made of the data of the old one, and may take over its key.
    let generate = || generate_wf_run_id(frontend.parts.clock.as_ref(), frontend.parts.entropy.as_ref());
    let id = if is_dry { root.to_owned() } else { id_in_slot_of(&caller.tenant, root, generate)? };
    let principal = client_name(caller);
    let (node_name, trace, unsampled_trace) = (String::new(), caller.trace.clone(), caller.unsampled_trace.clone());
    let command = RerunWfRun {
        wf_run_id,
        id,
        thread_run_number,
        position,
        variables,
        principal,
        node_name,
        trace,
        unsampled_trace,
        avoids_repeats,
        uses_latest,
        is_dry,
        is_forced,
        overrider: caller.overrider(is_forced),
    };
    match frontend.propose(&shard, caller, command::Kind::RerunWfRun(command)).await? {
        Reply::WfRun(wf_run) => Ok(EncodedFrames::encode(wf_run.as_ref())),
        _ => Err(status::unexpected_reply()),
    }
}

/// Returns the name of the caller in the history of a run.
pub(in crate::frontend::hot) fn client_name(caller: &Caller) -> String {
    caller.identity.as_deref().unwrap_or_else(|| caller.principal_id()).to_owned()
}

/// Handles `GetWfRunHistory`. Errors: `INVALID_ARGUMENT` without id; `NOT_FOUND`.
pub async fn get_wf_run_history(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let options: HistoryOptions = decode("GetWfRunHistory", request.clone())?;
    let id: pb::WfRunId = decode("GetWfRunHistory", request)?;
    let shard = frontend.shard_of_tree(&caller.tenant, placement::root_id(required_wf_run_id(Some(&id), "id")?));
    let read = if options.omits_rescue { Read::HistoryWithoutPlan(id) } else { Read::History(id) };
    let found = frontend.read(shard, caller, read).await?;
    let Some(tracer) = &frontend.tracer else { return Ok(EncodedFrames::from_serialized(&found)) };
    let mut history = WfRunHistory::decode(&*found).map_err(|_| status::unexpected_reply())?;
    history.trace_url = tracer.trace_url(&history.trace_id);
    Ok(EncodedFrames::encode(&history))
}
