//! Handles `GetTaskWorkerGroup`: reads the workers of a TaskDef from the shard that stores their group (04 section
//! 4.1).

use bytes::Bytes;
use lh_machine::{Read, pb, step_queues};
use tonic::{Code, Status};

use crate::frontend::{Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_task_def};

/// Handles the RPC. Errors: `INVALID_ARGUMENT` for an empty name, `NOT_FOUND` if no worker ever registered.
/// The group of a workflow's built-in steps is empty instead, which tells clients that the server has such groups.
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: pb::TaskDefId = decode("GetTaskWorkerGroup", request)?;
    let name = required_task_def(Some(&request), "name")?;
    let home = frontend.shard_of_task_def(&caller.tenant, name).clone();
    let mut outcome = frontend.read(&home, caller, Read::TaskWorkerGroup(request.clone())).await;
    // If the hash slot of the TaskDef has moved, the group stays where it was until a worker registers again.
    for shard in frontend.shards_with_runs().filter(|shard| shard.shard != home.shard) {
        if !outcome.as_ref().is_err_and(|status| status.code() == Code::NotFound) {
            break;
        }
        outcome = frontend.read(shard, caller, Read::TaskWorkerGroup(request.clone())).await;
    }
    if step_queues::task_def_of(name) != name && outcome.as_ref().is_err_and(|status| status.code() == Code::NotFound) {
        let id = Some(pb::TaskWorkerGroupId { task_def_id: Some(request) });
        return Ok(EncodedFrames::encode(&pb::TaskWorkerGroup { id, ..Default::default() }));
    }
    Ok(EncodedFrames::from_serialized(&outcome?))
}
