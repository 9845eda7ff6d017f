//! Handles RPCs in Rust, with a file for each RPC or noun: decodes the request, sends a command or a read to a shard,
//! and encodes the response.

pub mod await_workflow_event;
pub mod blobs;
pub mod count_task_run;
pub mod delete_correlated_event;
pub mod delete_wf_run;
pub mod get_correlated_event;
pub mod get_server_version;
pub mod get_task_worker_group;
pub mod limit_use;
pub mod operations;
pub mod poll_task;
pub mod put_checkpoint;
pub mod put_correlated_event;
pub mod put_external_event;
pub mod register_task_worker;
pub mod report_task;
pub mod run_reads;
pub mod run_watches;
pub mod run_wf;
pub mod scheduled_wf_run;
pub mod session;
pub mod user_task_run;
pub mod whoami;

use bytes::Bytes;
use lh_machine::{nesting, pb, schema::sender, version::VALUE_SENDERS};
use prost::Message;
use tonic::Status;

use crate::frontend::{Caller, Frontend, connection::frames::EncodedFrames, routes::HotRpc, status};

/// Passes the serialized request to the handler of `rpc`.
pub async fn handle(
    frontend: &Frontend,
    rpc: HotRpc,
    caller: &Caller,
    request: Bytes,
) -> Result<EncodedFrames, Status> {
    match rpc {
        HotRpc::ApplyWorkflowMigrationPlan => {
            operations::apply_workflow_migration_plan::handle(frontend, caller, request).await
        }
        HotRpc::AwaitWorkflowEvent => await_workflow_event::handle(frontend, caller, request).await,
        HotRpc::CountTaskRun => count_task_run::handle(frontend, caller, request).await,
        HotRpc::GetCallerProfile => Ok(whoami::profile(caller)),
        HotRpc::GetServerVersion => Ok(get_server_version::handle(frontend)),
        HotRpc::GetTaskWorkerGroup => get_task_worker_group::handle(frontend, caller, request).await,
        HotRpc::RunRead(read) => run_reads::handle(frontend, read, caller, request).await,
        HotRpc::RegisterTaskWorker => register_task_worker::handle(frontend, caller, request).await,
        HotRpc::ReportTask => report_task::handle(frontend, caller, request).await,
        HotRpc::RunWf => run_wf::handle(frontend, caller, request).await,
        HotRpc::StartWfRun => run_wf::start_wf_run(frontend, caller, request).await,
        HotRpc::StopWfRun => operations::stop_wf_run::handle(frontend, caller, request).await,
        HotRpc::ResumeWfRun => operations::resume_wf_run::handle(frontend, caller, request).await,
        HotRpc::RescueThreadRun => operations::rescue_thread_run::handle(frontend, caller, request).await,
        HotRpc::DeleteWfRun => delete_wf_run::handle(frontend, caller, request).await,
        HotRpc::PutExternalEvent => put_external_event::handle(frontend, caller, request).await,
        HotRpc::PutCheckpoint => put_checkpoint::handle(frontend, caller, request).await,
        HotRpc::AssignUserTaskRun => user_task_run::assign(frontend, caller, request).await,
        HotRpc::CancelUserTaskRun => user_task_run::cancel(frontend, caller, request).await,
        HotRpc::CompleteUserTaskRun => user_task_run::complete(frontend, caller, request).await,
        HotRpc::SaveUserTaskRunProgress => user_task_run::save(frontend, caller, request).await,
        HotRpc::PutUserTaskRunComment => user_task_run::put_comment(frontend, caller, request).await,
        HotRpc::EditUserTaskRunComment => user_task_run::edit_comment(frontend, caller, request).await,
        HotRpc::DeleteUserTaskRunComment => user_task_run::delete_comment(frontend, caller, request).await,
        HotRpc::PutCorrelatedEvent => put_correlated_event::handle(frontend, caller, request).await,
        HotRpc::GetCorrelatedEvent => get_correlated_event::handle(frontend, caller, request).await,
        HotRpc::DeleteCorrelatedEvent => delete_correlated_event::handle(frontend, caller, request).await,
        HotRpc::ScheduleWf => scheduled_wf_run::put(frontend, caller, request).await,
        HotRpc::GetScheduledWfRun => Ok(scheduled_wf_run::get(frontend, caller, request).await?.0),
        HotRpc::DeleteScheduledWfRun => scheduled_wf_run::delete(frontend, caller, request).await,
        // Boxed, because the future of every hot RPC has the size of the largest one.
        HotRpc::AwaitWfRun => Box::pin(run_watches::await_wf_run(frontend, caller, request)).await,
        HotRpc::RunAndAwaitWf => Box::pin(run_wf::run_and_await(frontend, caller, request)).await,
        HotRpc::FollowWfRun => Box::pin(run_watches::follow_wf_run(frontend, caller, request)).await,
        HotRpc::GetWfRunHistory => {
            Box::pin(operations::correction::get_wf_run_history(frontend, caller, request)).await
        }
        HotRpc::GetWfRunMoment => Box::pin(operations::correction::moment::handle(frontend, caller, request)).await,
        HotRpc::ChangeInboxTask => Box::pin(user_task_run::change_in_inbox(frontend, caller, request)).await,
        HotRpc::ChangeSchedule => Box::pin(scheduled_wf_run::change(frontend, caller, request)).await,
        HotRpc::GetSchedule => Box::pin(scheduled_wf_run::get_details(frontend, caller, request)).await,
        HotRpc::CancelWfRun => Box::pin(operations::correction::cancel_wf_run(frontend, caller, request)).await,
        HotRpc::RerunWfRun => Box::pin(operations::correction::rerun_wf_run(frontend, caller, request)).await,
        HotRpc::SetVariable => Box::pin(operations::correction::set_variable(frontend, caller, request)).await,
        HotRpc::GetPermitWait => Box::pin(limit_use::get_permit_wait(frontend, caller, request)).await,
        HotRpc::ListLimitUse => Box::pin(limit_use::list_limit_use(frontend, caller, request)).await,
        HotRpc::CompleteTaskInputs => Box::pin(put_checkpoint::complete_inputs(frontend, caller, request)).await,
        HotRpc::ListKeyEvents => Box::pin(get_correlated_event::list_events(frontend, caller, request)).await,
        HotRpc::ListKeyWaiters => Box::pin(get_correlated_event::list_waiters(frontend, caller, request)).await,
        HotRpc::PutBlob => Box::pin(blobs::put(frontend, caller, request)).await,
        HotRpc::GetBlobChunk => Box::pin(blobs::get_chunk(frontend, caller, request)).await,
        HotRpc::ReadRows => Box::pin(put_checkpoint::read_rows(frontend, caller, request)).await,
        HotRpc::StageRows => Box::pin(put_checkpoint::stage_rows(frontend, caller, request)).await,
        HotRpc::ReportProgress => Box::pin(run_watches::report_progress(frontend, caller, request)).await,
        HotRpc::WatchTaskAttempt => Box::pin(run_watches::watch_task_attempt(frontend, caller, request)).await,
        HotRpc::SettleClaims => Box::pin(session::reconcile_claims(frontend, caller, request)).await,
        HotRpc::Whoami => Ok(whoami::handle(caller)),
    }
}

/// Names the sender of values from a client in another language, which cannot do that itself (03/E-6301).
fn mark_sender<'a>(frontend: &Frontend, caller: &Caller, values: impl IntoIterator<Item = &'a mut pb::VariableValue>) {
    if caller.is_foreign && frontend.parts.machine_version.get().is_at_least(VALUE_SENDERS) {
        values.into_iter().for_each(sender::mark_foreign);
    }
}

/// Decodes a request. A message that is malformed or nested too deeply is `INVALID_ARGUMENT` (08/E-4).
pub fn decode<M: Message + Default>(rpc: &str, request: Bytes) -> Result<M, Status> {
    nesting::decode(request).map_err(|error| status::malformed_request(rpc, &error))
}
