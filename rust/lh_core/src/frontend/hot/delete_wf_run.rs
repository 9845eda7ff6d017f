//! Handles `DeleteWfRun`: deletes a run in any status (03/E-941), or cancels it first (03/E-7512).

use bytes::Bytes;
use lh_machine::{
    Reply,
    admin::DeletionOptions,
    internal::{CancelWfRun, command},
    pb::{self, LhStatus},
};
use tonic::{Code, Status};

use crate::frontend::{
    Caller, Frontend, connection::frames::EncodedFrames, hot::decode, ids::required_wf_run_id, placement,
};

/// Handles the RPC. Errors: `INVALID_ARGUMENT` for missing ids. A run that does not exist is no error.
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let DeletionOptions { cancels, force } = decode("DeleteWfRun", request.clone())?;
    let request: pb::DeleteWfRunRequest = decode("DeleteWfRun", request)?;
    let root = placement::root_id(required_wf_run_id(request.id.as_ref(), "id")?);
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    if cancels {
        let cancellation = CancelWfRun {
            wf_run_id: request.id.clone(),
            reason: "it was deleted".to_owned(),
            principal: caller.identity.as_deref().unwrap_or_default().to_owned(),
            force,
            cleanup: !force,
            deletes: true,
        };
        match Box::pin(frontend.propose(&shard, caller, command::Kind::CancelWfRun(cancellation))).await {
            // A cluster that is being upgraded to machine version 23 only cancels.
            Ok(Reply::WfRun(run)) if run.status() == LhStatus::Exception => {}
            Ok(_) => return Ok(EncodedFrames::EMPTY),
            // The run has ended for good, or only early events have its id.
            Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::NotFound) => {}
            Err(status) => return Err(status),
        }
    }
    frontend.propose(&shard, caller, command::Kind::DeleteWfRun(request)).await?;
    Ok(EncodedFrames::EMPTY)
}
