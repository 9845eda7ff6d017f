//! Handles `ApplyWorkflowMigrationPlan`: migrates a running WfRun to another version of its WfSpec (02 section 16.3).

use bytes::Bytes;
use lh_machine::{Reply, internal::command, pb};
use tonic::Status;

use crate::frontend::{
    Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_wf_run_id, placement, status,
};

/// Handles the RPC. Errors: `INVALID_ARGUMENT`, `NOT_FOUND`, `FAILED_PRECONDITION` (02/M-16).
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let mut request: pb::ApplyWorkflowMigrationPlanRequest = decode("ApplyWorkflowMigrationPlan", request)?;
    // The machine trusts these fields, so whatever the client has sent in them is replaced.
    request.overrider = caller.overrider(request.overrides_signatures);
    request.principal = crate::frontend::hot::operations::correction::client_name(caller);
    let root = placement::root_id(required_wf_run_id(request.wf_run_id.as_ref(), "wfRun_id")?);
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    match frontend.propose(&shard, caller, command::Kind::ApplyMigrationPlan(request)).await? {
        Reply::WfRun(wf_run) => Ok(EncodedFrames::encode(wf_run.as_ref())),
        _ => Err(status::unexpected_reply()),
    }
}
