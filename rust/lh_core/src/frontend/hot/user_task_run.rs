//! Handles the RPCs that change a UserTaskRun. Each becomes a command for the shard of its run (06 section 5).

use bytes::Bytes;
use lh_machine::{
    Reply,
    admin::{CallerProfile, ChangeInboxTaskRequest},
    command::empty_command,
    internal::{InboxCommand, UserTaskCommand, command, user_task_command::Request},
    pb,
};
use prost::encoding::{DecodeContext, decode_key, skip_field};
use tonic::Status;

use crate::frontend::{
    Caller, Frontend,
    caller::people,
    connection::frames::EncodedFrames,
    hot::decode,
    ids::{required_text, required_wf_run_id},
    placement, status,
};

/// Numbers of the fields in which clients of LittleHorse 1.4 send a Struct as the result.
const COMPLETE_STRUCT_FIELD: u32 = 4;
const SAVE_STRUCT_FIELD: u32 = 5;

/// Assigns the task to a user, a group or both (06/U-23..27).
pub async fn assign(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: pb::AssignUserTaskRunRequest = decode("AssignUserTaskRun", request)?;
    propose(frontend, caller, request.user_task_run_id.clone(), Request::Assign(request)).await
}

/// Completes the task with its results (06/U-28..34).
pub async fn complete(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    refuse_struct_result(&request, "CompleteUserTaskRunRequest", COMPLETE_STRUCT_FIELD)?;
    let mut request: pb::CompleteUserTaskRunRequest = decode("CompleteUserTaskRun", request)?;
    request.user_id = caller.acting_user(request.user_id)?;
    propose(frontend, caller, request.user_task_run_id.clone(), Request::Complete(request)).await
}

/// Cancels the task without results (06/U-39..42).
pub async fn cancel(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let request: pb::CancelUserTaskRunRequest = decode("CancelUserTaskRun", request)?;
    propose(frontend, caller, request.user_task_run_id.clone(), Request::Cancel(request)).await
}

/// Saves results of a task that continues; returns the UserTaskRun (06/U-35..38).
pub async fn save(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    refuse_struct_result(&request, "SaveUserTaskRunProgressRequest", SAVE_STRUCT_FIELD)?;
    let mut request: pb::SaveUserTaskRunProgressRequest = decode("SaveUserTaskRunProgress", request)?;
    request.user_id = caller.acting_user(request.user_id)?;
    propose(frontend, caller, request.user_task_run_id.clone(), Request::Save(request)).await
}

/// Adds a comment; returns the UserTaskRun (06/U-43).
pub async fn put_comment(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let mut request: pb::PutUserTaskRunCommentRequest = decode("PutUserTaskRunComment", request)?;
    request.user_id = caller.acting_user(request.user_id)?;
    propose(frontend, caller, request.user_task_run_id.clone(), Request::PutComment(request)).await
}

/// Replaces the text of a comment; returns the UserTaskRun (06/U-43).
pub async fn edit_comment(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let mut request: pb::EditUserTaskRunCommentRequest = decode("EditUserTaskRunComment", request)?;
    request.user_id = caller.acting_user(request.user_id)?;
    propose(frontend, caller, request.user_task_run_id.clone(), Request::EditComment(request)).await
}

/// Marks a comment as deleted; returns the UserTaskRun (06/U-43).
pub async fn delete_comment(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let mut request: pb::DeleteUserTaskRunCommentRequest = decode("DeleteUserTaskRunComment", request)?;
    request.user_id = caller.acting_user(request.user_id)?;
    propose(frontend, caller, request.user_task_run_id.clone(), Request::DeleteComment(request)).await
}

/// Handles `ChangeInboxTask`. The command carries the caller's groups, because only the shard can compare them with the
/// task at the moment of the change (06/U-90).
pub async fn change_in_inbox(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let ChangeInboxTaskRequest { id, action, user_id, results, comment, colleague } =
        decode("ChangeInboxTask", request)?;
    let user_id = caller.acting_user(user_id)?;
    let CallerProfile { user_id: own_id, has_inbox, groups, may_change_all_tasks, .. } = caller.profile();
    if !(may_change_all_tasks || has_inbox && user_id == own_id) {
        return Err(status::missing_permissions(
            (pb::AclResource::AclUserTask, pb::AclAction::Run),
            Some(&caller.tenant),
        ));
    }
    let wf_run_id = id.as_ref().and_then(|id| id.wf_run_id.as_ref());
    let root = placement::root_id(required_wf_run_id(wf_run_id, "id.wf_run_id")?);
    required_text(id.as_ref().map_or("", |id| &id.user_task_guid), "id.user_task_guid")?;
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    let actor = caller.actor_for(&user_id);
    let account = caller.token_account().map(Box::new);
    // A signature has room for two people, so a caller that acts for a deputy does not get that deputy's rights.
    let absent_people =
        if actor.is_empty() { people::absent_people(frontend, &caller.tenant, &user_id) } else { Vec::new() };
    let command = InboxCommand {
        id,
        action,
        user_id,
        results,
        comment,
        colleague,
        may_change_all_tasks,
        groups,
        actor,
        account,
        absent_people,
    };
    match frontend.propose(&shard, caller, command::Kind::Inbox(command)).await {
        Ok(_) => Ok(EncodedFrames::EMPTY),
        // Older servers and machine versions do not know the command. Clients keep the answers and send them again.
        Err(error) if error.message() == empty_command().message => {
            Err(Status::unavailable("The inbox can change tasks once all servers of the cluster are upgraded."))
        }
        Err(error) => Err(error),
    }
}

/// Returns `UNIMPLEMENTED` if the request has the field `number`, which the decoder would skip: the answers in it would
/// be lost. A malformed request passes, because the decoder rejects it.
fn refuse_struct_result(mut request: &[u8], message: &str, number: u32) -> Result<(), Status> {
    while !request.is_empty() {
        let Ok((found, wire_type)) = decode_key(&mut request) else { break };
        if found == number {
            return Err(Status::unimplemented(format!(
                "This server does not support user tasks whose result is a Struct, a feature of LittleHorse 1.4 (field \
                 {number} of {message})."
            )));
        }
        if skip_field(wire_type, found, &mut request, DecodeContext::default()).is_err() {
            break;
        }
    }
    Ok(())
}

/// Proposes the command. Errors: `INVALID_ARGUMENT` for missing ids (08/E-4), and rejections by the machine.
async fn propose(
    frontend: &Frontend,
    caller: &Caller,
    id: Option<pb::UserTaskRunId>,
    request: Request,
) -> Result<EncodedFrames, Status> {
    let wf_run_id = id.as_ref().and_then(|id| id.wf_run_id.as_ref());
    let root = placement::root_id(required_wf_run_id(wf_run_id, "user_task_run_id.wf_run_id")?);
    required_text(id.as_ref().map_or("", |id| &id.user_task_guid), "user_task_run_id.user_task_guid")?;
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    let actor = match &request {
        Request::Complete(request) => caller.actor_for(&request.user_id),
        Request::Save(request) => caller.actor_for(&request.user_id),
        _ => String::new(),
    };
    let account = caller.token_account().map(Box::new);
    let command = command::Kind::UserTask(UserTaskCommand { request: Some(request), actor, account });
    match frontend.propose(&shard, caller, command).await? {
        Reply::Done => Ok(EncodedFrames::EMPTY),
        Reply::UserTaskRun(task) => Ok(EncodedFrames::encode(task.as_ref())),
        _ => Err(status::unexpected_reply()),
    }
}
