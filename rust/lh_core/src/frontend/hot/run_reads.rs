//! Handles RPCs that read data of one WfRun, with a row for each. Errors of all: `INVALID_ARGUMENT` for missing ids
//! (08/E-4), bad limits and bookmarks (07/S-2, S-3); `NOT_FOUND`.

use bytes::Bytes;
use lh_machine::{Read, nesting, pb, run::scope::masking, value::mask};
use prost::Message;
use tonic::Status;

use crate::frontend::{
    Caller, Frontend, ShardHandle,
    caller::authorization::{TASK_RUN, has_grant_for_all_names, may_run_task},
    connection::frames::EncodedFrames,
    ids::{required_text, required_wf_run_id},
    placement, status,
};

/// RPCs that read data of one WfRun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are the contract's")]
pub enum RunReadRpc {
    GetCheckpoint,
    GetExternalEvent,
    GetInactiveThreadRun,
    GetNodeRun,
    GetTaskRun,
    GetUserTaskRun,
    GetVariable,
    GetWfRun,
    GetWorkflowEvent,
    ListExternalEvents,
    ListNodeRuns,
    ListTaskRuns,
    ListUserTaskRuns,
    ListVariables,
    ListWorkflowEvents,
}

/// Handles the RPC.
pub async fn handle(
    frontend: &Frontend,
    rpc: RunReadRpc,
    caller: &Caller,
    request: Bytes,
) -> Result<EncodedFrames, Status> {
    let (id, read) = parse_read(rpc, request)?;
    let shard = frontend.shard_of_tree(&caller.tenant, placement::root_id(&id));
    let response = match read {
        Read::Checkpoint(id) => Box::pin(read_checkpoint(frontend, shard, caller, id)).await?,
        other => frontend.read(shard, caller, other).await?,
    };
    Ok(EncodedFrames::from_serialized(&response))
}

/// Returns a serialized checkpoint. The shard includes the secrets that a retry needs, which only a caller with the
/// right to run the task may get (09/E-3102).
async fn read_checkpoint(
    frontend: &Frontend,
    shard: &ShardHandle,
    caller: &Caller,
    id: pb::CheckpointId,
) -> Result<Vec<u8>, Status> {
    let task_run_id = id.task_run.clone().unwrap_or_default();
    frontend.check_task_def_of(shard, caller, Some(&task_run_id)).await?;
    let whole = frontend.read(shard, caller, Read::Checkpoint(id)).await?;
    if has_grant_for_all_names(&caller.principal, &caller.tenant, TASK_RUN) {
        return Ok(whole);
    }
    let task_run = frontend.read(shard, caller, Read::TaskRun(task_run_id)).await?;
    let task_run = pb::TaskRun::decode(&*task_run).map_err(|_| status::unexpected_reply())?;
    if may_run_task(&caller.principal, &caller.tenant, &task_run.task_def_id.unwrap_or_default().name) {
        return Ok(whole);
    }
    let mut checkpoint = pb::Checkpoint::decode(&*whole).map_err(|_| status::unexpected_reply())?;
    if task_run.attempts.iter().any(|attempt| attempt.masked_value) {
        masking::mask_checkpoint(&mut checkpoint);
    }
    checkpoint.value.iter_mut().for_each(mask::mask_structs);
    Ok(checkpoint.encode_to_vec())
}

/// Returns the run that a request refers to, and the read for its shard.
pub fn parse_read(rpc: RunReadRpc, request: Bytes) -> Result<(pb::WfRunId, Read), Status> {
    let request = ReadRequest { rpc, request };
    match rpc {
        RunReadRpc::GetCheckpoint => request.with_run_id_and_texts(
            "task_run.wf_run_id",
            |request: &pb::CheckpointId| request.task_run.as_ref()?.wf_run_id.as_ref(),
            &[("task_run.task_guid", |request: &pb::CheckpointId| {
                request.task_run.as_ref().map_or("", |id| &id.task_guid)
            })],
            Read::Checkpoint,
        ),
        RunReadRpc::GetExternalEvent => {
            request.with_run_id(|request: &pb::ExternalEventId| request.wf_run_id.as_ref(), Read::ExternalEvent)
        }
        RunReadRpc::GetInactiveThreadRun => {
            request.with_run_id(|request: &pb::InactiveThreadRunId| request.wf_run_id.as_ref(), Read::InactiveThreadRun)
        }
        RunReadRpc::GetNodeRun => {
            request.with_run_id(|request: &pb::NodeRunId| request.wf_run_id.as_ref(), Read::NodeRun)
        }
        RunReadRpc::GetTaskRun => request.with_run_id_and_texts(
            "wf_run_id",
            |request: &pb::TaskRunId| request.wf_run_id.as_ref(),
            &[("task_guid", |request: &pb::TaskRunId| &request.task_guid)],
            Read::TaskRun,
        ),
        RunReadRpc::GetUserTaskRun => request.with_run_id_and_texts(
            "wf_run_id",
            |request: &pb::UserTaskRunId| request.wf_run_id.as_ref(),
            &[("user_task_guid", |request: &pb::UserTaskRunId| &request.user_task_guid)],
            Read::UserTaskRun,
        ),
        RunReadRpc::GetVariable => request.with_run_id_and_texts(
            "wf_run_id",
            |request: &pb::VariableId| request.wf_run_id.as_ref(),
            &[("name", |request: &pb::VariableId| &request.name)],
            Read::Variable,
        ),
        RunReadRpc::GetWfRun => {
            request.with_run_id_and_texts("id", |request: &pb::WfRunId| Some(request), &[], Read::WfRun)
        }
        RunReadRpc::GetWorkflowEvent => {
            request.with_run_id(|request: &pb::WorkflowEventId| request.wf_run_id.as_ref(), Read::WorkflowEvent)
        }
        RunReadRpc::ListExternalEvents => request
            .with_run_id(|request: &pb::ListExternalEventsRequest| request.wf_run_id.as_ref(), Read::ExternalEvents),
        RunReadRpc::ListNodeRuns => {
            request.with_run_id(|request: &pb::ListNodeRunsRequest| request.wf_run_id.as_ref(), Read::NodeRuns)
        }
        RunReadRpc::ListTaskRuns => {
            request.with_run_id(|request: &pb::ListTaskRunsRequest| request.wf_run_id.as_ref(), Read::TaskRuns)
        }
        RunReadRpc::ListUserTaskRuns => {
            request.with_run_id(|request: &pb::ListUserTaskRunRequest| request.wf_run_id.as_ref(), Read::UserTaskRuns)
        }
        RunReadRpc::ListVariables => {
            request.with_run_id(|request: &pb::ListVariablesRequest| request.wf_run_id.as_ref(), Read::Variables)
        }
        RunReadRpc::ListWorkflowEvents => request
            .with_run_id(|request: &pb::ListWorkflowEventsRequest| request.wf_run_id.as_ref(), Read::WorkflowEvents),
    }
}

/// Name of a field, and a function that returns its text, which must not be empty.
type RequiredText<M> = (&'static str, fn(&M) -> &str);

struct ReadRequest {
    rpc: RunReadRpc,
    request: Bytes,
}

impl ReadRequest {
    /// Parses a request that names a run. The machine checks its other fields.
    fn with_run_id<M: Message + Default>(
        self,
        id: fn(&M) -> Option<&pb::WfRunId>,
        read: fn(M) -> Read,
    ) -> Result<(pb::WfRunId, Read), Status> {
        self.with_run_id_and_texts("wf_run_id", id, &[], read)
    }

    /// Parses a request with the run's id in this field, and with required texts.
    fn with_run_id_and_texts<M: Message + Default>(
        self,
        field: &str,
        id: fn(&M) -> Option<&pb::WfRunId>,
        texts: &[RequiredText<M>],
        read: fn(M) -> Read,
    ) -> Result<(pb::WfRunId, Read), Status> {
        let undecodable = |error| status::malformed_request(&format!("{:?}", self.rpc), &error);
        let message: M = nesting::decode(self.request).map_err(undecodable)?;
        let id = required_wf_run_id(id(&message), field)?.clone();
        for (field, text) in texts {
            required_text(text(&message), field)?;
        }
        Ok((id, read(message)))
    }
}
