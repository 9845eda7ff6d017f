//! Handles `ResumeWfRun`: resumes a thread that StopWfRun has halted (03/E-702).

use bytes::Bytes;
use lh_machine::{internal::command, pb};
use tonic::Status;

use crate::frontend::{
    Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_wf_run_id, placement,
};

/// Handles the RPC. Errors: `INVALID_ARGUMENT` for missing ids or an unknown thread, `NOT_FOUND`.
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: pb::ResumeWfRunRequest = decode("ResumeWfRun", request)?;
    let root = placement::root_id(required_wf_run_id(request.wf_run_id.as_ref(), "wf_run_id")?);
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    frontend.propose(&shard, caller, command::Kind::ResumeWfRun(request)).await?;
    Ok(EncodedFrames::EMPTY)
}
