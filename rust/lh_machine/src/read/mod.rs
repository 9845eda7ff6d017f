//! Reads run data in its public form, with masks applied. No other code serializes run data for clients.
//!
//! A read never waits for the store. If it needs a record that is not in memory, it returns [`ReadOutcome::Fetch`]. The
//! caller fetches the record and calls again, and the read starts from the beginning.

mod activation_rows;
pub mod events;
mod get;
pub(crate) mod held_items;
mod history;
mod list;
mod moment;
mod node_run;
pub mod permits;
mod pieced_variables;
mod recorded_steps;
mod removed_step;
pub(crate) mod response_size;
pub mod row;
mod task_attempt;
pub(crate) mod view;

use std::collections::BTreeMap;

pub(crate) use get::public_variable;
use prost::Message;
pub(crate) use removed_step::removed_step;
pub(crate) use view::{mask_error, public_wf_run};

use crate::{Rejection, State, admin, internal, key, pb, run::timestamp, state::worker_groups::WORKER_EXPIRES_MS};

/// A read of run data in one tenant.
#[derive(Clone, Debug, PartialEq)]
pub enum Read {
    /// GetWfRun.
    WfRun(pb::WfRunId),
    /// GetInactiveThreadRun.
    InactiveThreadRun(pb::InactiveThreadRunId),
    /// GetNodeRun.
    NodeRun(pb::NodeRunId),
    /// GetTaskRun.
    TaskRun(pb::TaskRunId),
    /// GetVariable.
    Variable(pb::VariableId),
    /// ListNodeRuns.
    NodeRuns(pb::ListNodeRunsRequest),
    /// ListTaskRuns.
    TaskRuns(pb::ListTaskRunsRequest),
    /// ListVariables.
    Variables(pb::ListVariablesRequest),
    /// GetExternalEvent.
    ExternalEvent(pb::ExternalEventId),
    /// GetCorrelatedEvent.
    CorrelatedEvent(pb::CorrelatedEventId),
    /// ListKeyEvents.
    KeyEvents(pb::CorrelatedEventId),
    /// ListKeyWaiters.
    KeyWaiters(pb::CorrelatedEventId),
    /// GetScheduledWfRun.
    ScheduledWfRun(pb::ScheduledWfRunId),
    /// The latest refused start of a schedule, as `internal.StartRefused`; empty = there was none.
    RefusedStart(pb::ScheduledWfRunId),
    /// An `admin.Schedule`.
    Schedule(pb::ScheduledWfRunId),
    /// GetWorkflowEvent.
    WorkflowEvent(pb::WorkflowEventId),
    /// ListExternalEvents.
    ExternalEvents(pb::ListExternalEventsRequest),
    /// ListWorkflowEvents.
    WorkflowEvents(pb::ListWorkflowEventsRequest),
    /// The event that completes an AwaitWorkflowEvent; `NOT_FOUND` = the call must wait.
    AwaitedEvent(pb::AwaitWorkflowEventRequest),
    /// CountTaskRun.
    CountTaskRun(pb::CountTaskRunRequest),
    /// GetCheckpoint.
    Checkpoint(pb::CheckpointId),
    /// GetUserTaskRun.
    UserTaskRun(pb::UserTaskRunId),
    /// ListUserTaskRuns.
    UserTaskRuns(pb::ListUserTaskRunRequest),
    /// GetTaskWorkerGroup.
    TaskWorkerGroup(pb::TaskDefId),
    /// An `internal.TaskAttemptState`.
    TaskAttempt(internal::TaskAttemptId),
    /// The claims of the worker with this number, as `admin.SettleClaimsResponse`.
    Claims(u64),
    /// ReadRows.
    Rows(admin::ReadRowsRequest),
    /// GetBlobChunk.
    BlobChunk(admin::GetBlobChunkRequest),
    /// What waits for limits, and how their permits are used.
    Limits(internal::LimitRead),
    /// An `admin.WfRunHistory`.
    History(pb::WfRunId),
    /// An `admin.WfRunHistory` without the plan of a rescue.
    HistoryWithoutPlan(pb::WfRunId),
    /// An `admin.WfRunMoment`.
    Moment(pb::NodeRunId),
}

impl Read {
    /// Returns the root WfRun id that determines the shard. `None` means every shard for counts, and the shard of the
    /// correlation key, the schedule, the blob or the TaskDef for the other reads.
    pub fn root_id(&self) -> Option<&str> {
        let id = match self {
            Self::WfRun(id) | Self::History(id) | Self::HistoryWithoutPlan(id) => Some(id),
            Self::InactiveThreadRun(id) => id.wf_run_id.as_ref(),
            Self::NodeRun(id) | Self::Moment(id) => id.wf_run_id.as_ref(),
            Self::TaskRun(id) => id.wf_run_id.as_ref(),
            Self::Variable(id) => id.wf_run_id.as_ref(),
            Self::NodeRuns(request) => request.wf_run_id.as_ref(),
            Self::TaskRuns(request) => request.wf_run_id.as_ref(),
            Self::Variables(request) => request.wf_run_id.as_ref(),
            Self::ExternalEvent(id) => id.wf_run_id.as_ref(),
            Self::WorkflowEvent(id) => id.wf_run_id.as_ref(),
            Self::ExternalEvents(request) => request.wf_run_id.as_ref(),
            Self::WorkflowEvents(request) => request.wf_run_id.as_ref(),
            Self::AwaitedEvent(request) => request.wf_run_id.as_ref(),
            Self::Checkpoint(id) => id.task_run.as_ref().and_then(|id| id.wf_run_id.as_ref()),
            Self::UserTaskRun(id) => id.wf_run_id.as_ref(),
            Self::UserTaskRuns(request) => request.wf_run_id.as_ref(),
            Self::TaskAttempt(id) => id.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref()),
            Self::Rows(request) => request.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref()),
            Self::CorrelatedEvent(_)
            | Self::KeyEvents(_)
            | Self::KeyWaiters(_)
            | Self::ScheduledWfRun(_)
            | Self::RefusedStart(_)
            | Self::Schedule(_)
            | Self::CountTaskRun(_)
            | Self::Claims(_)
            | Self::BlobChunk(_)
            | Self::TaskWorkerGroup(_) => None,
            Self::Limits(read) => match &read.kind {
                Some(internal::limit_read::Kind::AwaitedPermit(work)) => work.wf_run_id.as_ref(),
                _ => None,
            },
        };
        id.map(key::root_id)
    }
}

/// Result of a read.
#[derive(Clone, Debug, PartialEq)]
pub enum ReadOutcome {
    /// The serialized response message, or the rejection.
    Done(Result<Vec<u8>, Rejection>),
    /// Keys whose values the caller must fetch. It then calls again with them added to `fetched`.
    Fetch(Vec<Vec<u8>>),
}

/// Values fetched so far for one read: key -> stored value, `None` = the store has none.
pub type FetchedRecords = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Reason why a read is incomplete: it was rejected, or records must be fetched.
pub(crate) enum ReadInterrupt {
    Rejected(Rejection),
    Fetch(Vec<Vec<u8>>),
}

impl From<Rejection> for ReadInterrupt {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

/// Executes a read on memory and `fetched`. `now_ms` is only used for members of worker groups and
/// for the remaining time of an attempt.
pub fn read(state: &State, tenant: &str, read: &Read, fetched: &FetchedRecords, now_ms: i64) -> ReadOutcome {
    let answer = match read {
        Read::WfRun(id) => get::wf_run(state, tenant, id, fetched),
        Read::InactiveThreadRun(id) => get::inactive_thread_run(state, tenant, id, fetched),
        Read::NodeRun(id) => get::node_run(state, tenant, id, fetched),
        Read::TaskRun(id) => get::task_run(state, tenant, id, fetched),
        Read::Variable(id) => get::variable(state, tenant, id, fetched),
        Read::NodeRuns(request) => list::node_runs(state, tenant, request, fetched),
        Read::TaskRuns(request) => list::task_runs(state, tenant, request, fetched),
        Read::Variables(request) => list::variables(state, tenant, request, fetched),
        Read::ExternalEvent(id) => events::external_event(state, tenant, id, fetched),
        Read::CorrelatedEvent(id) => events::correlated_event(state, tenant, id, fetched),
        Read::KeyEvents(id) => events::key_events(state, tenant, id, fetched),
        Read::KeyWaiters(id) => events::key_waiters(state, tenant, id, fetched),
        Read::ScheduledWfRun(id) => get::scheduled_wf_run(state, tenant, id, fetched),
        Read::Schedule(id) => get::schedule_details(state, tenant, id, fetched),
        Read::RefusedStart(id) => get::refused_start(state, tenant, id, fetched),
        Read::WorkflowEvent(id) => events::workflow_event(state, tenant, id, fetched),
        Read::ExternalEvents(request) => events::external_events(state, tenant, request, fetched),
        Read::WorkflowEvents(request) => events::workflow_events(state, tenant, request, fetched),
        Read::AwaitedEvent(request) => events::find_awaited(state, tenant, request, fetched),
        Read::Checkpoint(id) => get::checkpoint(state, tenant, id, fetched),
        Read::UserTaskRun(id) => get::user_task_run(state, tenant, id, fetched),
        Read::UserTaskRuns(request) => list::user_task_runs(state, tenant, request, fetched),
        Read::CountTaskRun(request) => count_task_run(state, tenant, request),
        Read::TaskWorkerGroup(id) => task_worker_group(state, tenant, id, now_ms),
        Read::TaskAttempt(id) => task_attempt::task_attempt(state, tenant, id, fetched, now_ms),
        Read::Claims(worker) => Ok(crate::claims::table::of_worker(state, tenant, *worker)),
        Read::Rows(request) => activation_rows::rows(state, tenant, request, fetched),
        Read::BlobChunk(request) => crate::blobs::read::chunk(state, tenant, request, fetched),
        Read::Limits(read) => permits::read(state, tenant, read, fetched),
        Read::History(id) => history::history(state, tenant, id, true, fetched),
        Read::HistoryWithoutPlan(id) => history::history(state, tenant, id, false, fetched),
        Read::Moment(id) => moment::moment(state, tenant, id, fetched),
    };
    match answer {
        Ok(bytes) => ReadOutcome::Done(Ok(bytes)),
        Err(ReadInterrupt::Rejected(rejection)) => ReadOutcome::Done(Err(rejection)),
        Err(ReadInterrupt::Fetch(keys)) => ReadOutcome::Fetch(keys),
    }
}

/// Returns the length of a task queue (07/C-3).
fn count_task_run(state: &State, tenant: &str, request: &pb::CountTaskRunRequest) -> Result<Vec<u8>, ReadInterrupt> {
    if request.task_def_name.is_empty() {
        return Err(Rejection::invalid("taskDefName is required.").into());
    }
    if request.status() != pb::TaskStatus::TaskScheduled {
        return Err(Rejection::invalid("Only TASK_SCHEDULED can be counted.").into());
    }
    let name = &request.task_def_name;
    let queues = state.queues.served_by(tenant, name).chain(state.queues.side_queues(tenant, name));
    let count = queues.map(|queue| state.queues.waiting(tenant, queue)).sum::<usize>() as i64;
    Ok(pb::Count { value: count }.encode_to_vec())
}

/// Returns a worker group without members whose heartbeat has expired (04 section 4.1).
fn task_worker_group(state: &State, tenant: &str, id: &pb::TaskDefId, now_ms: i64) -> Result<Vec<u8>, ReadInterrupt> {
    let group = state
        .worker_groups
        .get(&key::worker_group(tenant, &id.name))
        .ok_or_else(|| Rejection::not_found(format!("No task worker has registered for TaskDef {}.", id.name)))?;
    let task_workers = group
        .workers
        .iter()
        .filter(|(_, worker)| now_ms - worker.latest_heartbeat_ms < WORKER_EXPIRES_MS)
        .map(|(name, worker)| {
            let metadata = pb::TaskWorkerMetadata {
                task_worker_id: name.clone(),
                latest_heartbeat: Some(timestamp(worker.latest_heartbeat_ms)),
                hosts: worker.hosts.iter().map(|host| host_info(host)).collect(),
            };
            (name.clone(), metadata)
        })
        .collect();
    let group = pb::TaskWorkerGroup {
        id: Some(pb::TaskWorkerGroupId { task_def_id: Some(id.clone()) }),
        created_at: Some(timestamp(group.created_ms)),
        task_workers,
    };
    Ok(group.encode_to_vec())
}

fn host_info(text: &str) -> pb::LhHostInfo {
    let (host, port) = text.rsplit_once(':').unwrap_or((text, "0"));
    pb::LhHostInfo { host: host.to_owned(), port: port.parse().unwrap_or_default() }
}
