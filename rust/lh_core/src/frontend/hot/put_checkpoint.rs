//! Handles `PutCheckpoint`, which stores an intermediate result of a running attempt (04 section 12).
//!
//! Other calls of a running attempt are here too. `StageRows` and `ReadRows` write and read the rows of an activation
//! (03/E-1120, E-1121). `CompleteTaskInputs` stores the defaults that a worker has generated for the task's inputs.

use bytes::Bytes;
use lh_machine::{Read, Reply, admin, internal::command, pb};
use tonic::Status;

use crate::{
    frontend::{
        Caller, Frontend,
        connection::frames::EncodedFrames,
        hot::decode,
        ids::{required_text, required_wf_run_id},
        placement, status,
    },
    ports::ShardHandle,
};

/// Handles the RPC once the checkpoint is durable. Errors: `INVALID_ARGUMENT` for a missing or unknown TaskRun
/// (04/TW-64), `RESOURCE_EXHAUSTED` for a value that is too large (04/TW-69).
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: pb::PutCheckpointRequest = decode("PutCheckpoint", request)?;
    let shard = shard_of_task(frontend, caller, request.task_run_id.as_ref()).await?;
    match frontend.propose(&shard, caller, command::Kind::PutCheckpoint(request)).await? {
        Reply::Checkpoint(response) => Ok(EncodedFrames::encode(response.as_ref())),
        _ => Err(status::unexpected_reply()),
    }
}

/// Handles `CompleteTaskInputs` once the inputs are durable (03/E-1762).
pub async fn complete_inputs(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: admin::CompleteTaskInputsRequest = decode("CompleteTaskInputs", request)?;
    let shard = shard_of_task(frontend, caller, request.task_run_id.as_ref()).await?;
    frontend.propose(&shard, caller, command::Kind::CompleteTaskInputs(request)).await?;
    Ok(EncodedFrames::EMPTY)
}

/// Handles `StageRows` once the part is durable. Errors: `FAILED_PRECONDITION` unless the attempt is running.
pub async fn stage_rows(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: admin::StageRowsRequest = decode("StageRows", request)?;
    let shard = shard_of_task(frontend, caller, request.task_run_id.as_ref()).await?;
    frontend.propose(&shard, caller, command::Kind::StageRows(request)).await?;
    Ok(EncodedFrames::EMPTY)
}

/// Handles `ReadRows`. Errors: `FAILED_PRECONDITION` unless the attempt is running.
pub async fn read_rows(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: admin::ReadRowsRequest = decode("ReadRows", request)?;
    let shard = shard_of_task(frontend, caller, request.task_run_id.as_ref()).await?;
    Ok(EncodedFrames::from_serialized(&frontend.read(&shard, caller, Read::Rows(request)).await?))
}

/// Returns the shard of a TaskRun whose TaskDef the caller may run.
async fn shard_of_task(
    frontend: &Frontend,
    caller: &Caller,
    task_run_id: Option<&pb::TaskRunId>,
) -> Result<ShardHandle, Status> {
    let wf_run_id = task_run_id.and_then(|id| id.wf_run_id.as_ref());
    let root = placement::root_id(required_wf_run_id(wf_run_id, "task_run_id.wf_run_id")?);
    required_text(task_run_id.map_or("", |id| &id.task_guid), "task_run_id.task_guid")?;
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    frontend.check_task_def_of(&shard, caller, task_run_id).await?;
    Ok(shard)
}
