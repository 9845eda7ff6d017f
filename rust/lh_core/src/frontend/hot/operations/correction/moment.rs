//! Handles `GetWfRunMoment` of `proto/admin/admin.proto`, which shows a run as it was at a step.

use bytes::Bytes;
use lh_machine::{Read, pb};
use tonic::Status;

use crate::frontend::{
    Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_wf_run_id, placement,
};

/// Handles the RPC. Errors: `INVALID_ARGUMENT` without id; `NOT_FOUND`; those of 03/E-757.
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let id: pb::NodeRunId = decode("GetWfRunMoment", request)?;
    let root = placement::root_id(required_wf_run_id(id.wf_run_id.as_ref(), "wf_run_id")?);
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    Ok(EncodedFrames::from_serialized(&frontend.read(&shard, caller, Read::Moment(id)).await?))
}
