//! Defines the route table: one row per RPC of the contract, with its class, its handler and the grant that it needs
//! (08 section 4).

use Handler::{Cold, ColdLongRunning, Hot, Poll, Session, Unimplemented};
use HotRpc::*;
use lh_machine::pb::{
    AclAction::{self, Read, Run, WriteMetadata},
    AclResource::{self, *},
};

use crate::frontend::hot::run_reads::RunReadRpc;

/// Path prefix of the contract's service.
pub const SERVICE_PATH: &str = "/littlehorse.LittleHorse/";

/// Path prefix of administrative RPCs, which are no part of the contract (`proto/admin/admin.proto`).
pub const ADMIN_PATH: &str = "/lhadmin.Admin/";

/// RPCs that are handled in Rust, each in a file of `frontend/hot/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are the contract's")]
pub enum HotRpc {
    /// Reads data of one run.
    RunRead(RunReadRpc),
    ApplyWorkflowMigrationPlan,
    AssignUserTaskRun,
    AwaitWfRun,
    AwaitWorkflowEvent,
    CancelUserTaskRun,
    CancelWfRun,
    ChangeInboxTask,
    ChangeSchedule,
    CompleteTaskInputs,
    CompleteUserTaskRun,
    CountTaskRun,
    DeleteCorrelatedEvent,
    DeleteScheduledWfRun,
    DeleteUserTaskRunComment,
    DeleteWfRun,
    EditUserTaskRunComment,
    FollowWfRun,
    GetBlobChunk,
    GetCallerProfile,
    GetCorrelatedEvent,
    GetPermitWait,
    GetSchedule,
    GetScheduledWfRun,
    GetServerVersion,
    GetTaskWorkerGroup,
    GetWfRunHistory,
    GetWfRunMoment,
    ListKeyEvents,
    ListKeyWaiters,
    ListLimitUse,
    PutBlob,
    PutCheckpoint,
    PutCorrelatedEvent,
    PutExternalEvent,
    PutUserTaskRunComment,
    ReadRows,
    RegisterTaskWorker,
    ReportProgress,
    ReportTask,
    RerunWfRun,
    RescueThreadRun,
    ResumeWfRun,
    RunAndAwaitWf,
    RunWf,
    SaveUserTaskRunProgress,
    ScheduleWf,
    SetVariable,
    SettleClaims,
    StageRows,
    StartWfRun,
    StopWfRun,
    WatchTaskAttempt,
    Whoami,
}

impl HotRpc {
    /// Returns whether a client's request brings values to a run, whose blobs must then exist (03/E-9404).
    #[rustfmt::skip]
    pub fn takes_values(self) -> bool {
        matches!(
            self,
            RunWf | RunAndAwaitWf | StartWfRun | ScheduleWf | ChangeSchedule | PutExternalEvent | PutCorrelatedEvent
                | CompleteUserTaskRun | SaveUserTaskRunProgress | ChangeInboxTask | SetVariable | RescueThreadRun | RerunWfRun
        )
    }

    /// Returns whether the response has values of runs, whose files a published client gets inline (03/E-9406).
    pub fn returns_values(self) -> bool {
        matches!(self, RunRead(_) | AwaitWfRun | GetCorrelatedEvent)
    }
}

/// The kind of handler of an RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handler {
    /// A unary handler in Rust, for RPCs that are called for each task or to read a run.
    Hot(HotRpc),
    /// The stream of polls.
    Poll,
    /// The stream of a worker session.
    Session,
    /// A Python handler, for RPCs that are called for each deployment or search.
    Cold,
    /// A Python handler that may take hours.
    ColdLongRunning,
    /// Not implemented.
    Unimplemented,
}

impl Handler {
    /// Returns "hot", "cold" or "unimplemented", as `make status` prints it.
    pub fn label(self) -> &'static str {
        match self {
            Hot(_) | Poll | Session => "hot",
            Cold | ColdLongRunning => "cold",
            Unimplemented => "unimplemented",
        }
    }
}

/// Purpose of an RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteClass {
    /// Changes nothing.
    Read,
    /// A change that workers, applications and users make all the time.
    DataWrite,
    /// An administrative change of definitions, identities or runs, or the answer to a form. The audit log records it.
    AdminWrite,
}

/// The row of an RPC.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// Name in the contract.
    pub name: &'static str,
    /// Purpose of the RPC.
    pub class: RouteClass,
    /// Handler of the RPC.
    pub handler: Handler,
    /// Grant that a caller needs; `None` = every caller may use the RPC.
    pub grant: Option<(AclResource, AclAction)>,
}

impl Route {
    /// Returns whether the RPC changes anything. Its response must be sent then; a read can be repeated.
    pub fn is_write(&self) -> bool {
        self.class != RouteClass::Read
    }

    /// Returns whether the RPC reports about a task that a worker has received. Such calls are accepted during shutdown
    /// and above a quota: otherwise finished work would be executed again.
    pub fn is_task_report(&self) -> bool {
        matches!(
            self.handler,
            Hot(HotRpc::ReportTask | HotRpc::PutCheckpoint | HotRpc::StageRows | CompleteTaskInputs | SettleClaims)
        )
    }

    /// Returns whether servers or operators need the RPC to make a cluster available.
    pub fn forms_cluster(&self) -> bool {
        matches!(self.name, "ClusterStatus" | "CopyForMember" | "Join" | "PieceOfCopy" | "RemoveServer")
    }

    /// Returns whether requests contain the id of a TaskRun instead of the name of its TaskDef.
    pub fn names_task_run(&self) -> bool {
        self.is_task_report()
            || matches!(
                self.handler,
                Hot(RunRead(RunReadRpc::GetCheckpoint) | ReadRows | ReportProgress | WatchTaskAttempt) | Session
            )
    }

    /// Returns whether requests name the user that changes a user task.
    pub fn names_acting_user(&self) -> bool {
        matches!(
            self.handler,
            Hot(HotRpc::CompleteUserTaskRun
                | HotRpc::ChangeInboxTask
                | HotRpc::SaveUserTaskRunProgress
                | HotRpc::PutUserTaskRunComment
                | HotRpc::EditUserTaskRunComment
                | HotRpc::DeleteUserTaskRunComment)
        )
    }

    /// Returns whether the right `inbox` can replace the grant (08/A-11).
    pub fn is_inbox(&self) -> bool {
        matches!(self.name, "ChangeInboxTask" | "GetInboxTask" | "SearchInbox")
    }

    /// Returns whether quotas count the RPC (08/Q-4).
    pub fn is_quota_limited(&self) -> bool {
        self.is_write() && !matches!(self.handler, Poll | Session | ColdLongRunning)
    }

    /// Returns whether the RPC starts a run from its beginning.
    pub fn starts_run(&self) -> bool {
        matches!(self.handler, Hot(RunAndAwaitWf | RunWf | StartWfRun))
    }
}

const fn row(
    name: &'static str,
    class: RouteClass,
    handler: Handler,
    grant: Option<(AclResource, AclAction)>,
) -> Route {
    Route { name, class, handler, grant }
}

const fn grant(resource: AclResource, action: AclAction) -> Option<(AclResource, AclAction)> {
    Some((resource, action))
}

const ADMIN_WRITE: RouteClass = RouteClass::AdminWrite;
const READ: RouteClass = RouteClass::Read;
const DATA_WRITE: RouteClass = RouteClass::DataWrite;
const NO_GRANT: Option<(AclResource, AclAction)> = None;

/// All RPCs, sorted by name. Some grants do not match the name of their RPC, such as a workflow grant for
/// `SearchTaskDef`. That is intended, because existing roles rely on them (08/A-8). `CountNodeRun` and `CountTaskRun`
/// need only the right to read what they count (08/A-9).
pub const ROUTES: [Route; 108] = [
    row("ApplyWorkflowMigrationPlan", ADMIN_WRITE, Hot(ApplyWorkflowMigrationPlan), grant(AclWorkflow, Run)),
    row("AssignUserTaskRun", ADMIN_WRITE, Hot(AssignUserTaskRun), grant(AclUserTask, WriteMetadata)),
    row("AwaitWorkflowEvent", READ, Hot(AwaitWorkflowEvent), grant(AclWorkflow, Read)),
    row("CancelUserTaskRun", ADMIN_WRITE, Hot(CancelUserTaskRun), grant(AclUserTask, Run)),
    row("CompleteUserTaskRun", ADMIN_WRITE, Hot(CompleteUserTaskRun), grant(AclUserTask, Run)),
    row("CountNodeRun", READ, Cold, grant(AclWorkflow, Read)),
    row("CountTaskRun", READ, Hot(CountTaskRun), grant(AclTask, Read)),
    row("CreateBulkJob", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("DeleteBulkJob", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("DeleteCorrelatedEvent", ADMIN_WRITE, Hot(DeleteCorrelatedEvent), grant(AclExternalEvent, Run)),
    row("DeleteExternalEventDef", ADMIN_WRITE, Cold, grant(AclExternalEvent, WriteMetadata)),
    row("DeletePrincipal", ADMIN_WRITE, Cold, grant(AclPrincipal, WriteMetadata)),
    row("DeleteQuota", ADMIN_WRITE, Cold, grant(AclQuota, WriteMetadata)),
    row("DeleteScheduledWfRun", ADMIN_WRITE, Hot(DeleteScheduledWfRun), grant(AclWorkflow, Run)),
    row("DeleteStructDef", ADMIN_WRITE, Cold, grant(AclStruct, WriteMetadata)),
    row("DeleteTaskDef", ADMIN_WRITE, Cold, grant(AclTask, WriteMetadata)),
    row("DeleteUserTaskDef", ADMIN_WRITE, Cold, grant(AclUserTask, WriteMetadata)),
    row("DeleteUserTaskRunComment", DATA_WRITE, Hot(DeleteUserTaskRunComment), grant(AclUserTask, Run)),
    row("DeleteWfRun", ADMIN_WRITE, Hot(DeleteWfRun), grant(AclWorkflow, WriteMetadata)),
    row("DeleteWfSpec", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("DeleteWorkflowEventDef", ADMIN_WRITE, Cold, grant(AclWorkflowEvent, WriteMetadata)),
    row("DeleteWorkflowMigrationPlan", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("EditUserTaskRunComment", DATA_WRITE, Hot(EditUserTaskRunComment), grant(AclUserTask, Run)),
    row("GetBulkJob", READ, Cold, grant(AclWorkflow, Read)),
    row("GetCheckpoint", READ, Hot(RunRead(RunReadRpc::GetCheckpoint)), grant(AclTask, Read)),
    row("GetCorrelatedEvent", READ, Hot(GetCorrelatedEvent), grant(AclExternalEvent, Read)),
    row("GetExternalEvent", READ, Hot(RunRead(RunReadRpc::GetExternalEvent)), grant(AclExternalEvent, Read)),
    row("GetExternalEventDef", READ, Cold, grant(AclExternalEvent, Read)),
    row("GetInactiveThreadRun", READ, Hot(RunRead(RunReadRpc::GetInactiveThreadRun)), grant(AclWorkflow, Read)),
    row("GetLatestUserTaskDef", READ, Cold, grant(AclUserTask, Read)),
    row("GetLatestWfSpec", READ, Cold, grant(AclWorkflow, Read)),
    row("GetMetricWindow", READ, Cold, grant(AclWorkflow, Read)),
    row("GetNodeRun", READ, Hot(RunRead(RunReadRpc::GetNodeRun)), grant(AclWorkflow, Read)),
    row("GetPrincipal", READ, Cold, grant(AclPrincipal, Read)),
    row("GetQuota", READ, Cold, grant(AclQuota, Read)),
    row("GetScheduledWfRun", READ, Hot(GetScheduledWfRun), grant(AclWorkflow, Read)),
    row("GetServerVersion", READ, Hot(GetServerVersion), NO_GRANT),
    row("GetStructDef", READ, Cold, grant(AclStruct, Read)),
    row("GetTaskDef", READ, Cold, grant(AclTask, Read)),
    // 07/M-14: no server implements it.
    row("GetTaskDefMetricsWindow", READ, Unimplemented, grant(AclAllResources, AclAction::AllActions)),
    row("GetTaskRun", READ, Hot(RunRead(RunReadRpc::GetTaskRun)), grant(AclWorkflow, Read)),
    row("GetTaskWorkerGroup", READ, Hot(GetTaskWorkerGroup), grant(AclTaskWorkerGroup, Read)),
    row("GetTenant", READ, Cold, grant(AclTenant, Read)),
    row("GetUserTaskDef", READ, Cold, grant(AclUserTask, Read)),
    row("GetUserTaskRun", READ, Hot(RunRead(RunReadRpc::GetUserTaskRun)), grant(AclUserTask, Read)),
    row("GetVariable", READ, Hot(RunRead(RunReadRpc::GetVariable)), grant(AclWorkflow, Read)),
    row("GetWfRun", READ, Hot(RunRead(RunReadRpc::GetWfRun)), grant(AclWorkflow, Read)),
    row("GetWfSpec", READ, Cold, grant(AclWorkflow, Read)),
    // 07/M-14: no server implements it.
    row("GetWfSpecMetricsWindow", READ, Unimplemented, grant(AclAllResources, AclAction::AllActions)),
    row("GetWorkflowEvent", READ, Hot(RunRead(RunReadRpc::GetWorkflowEvent)), grant(AclWorkflowEvent, Read)),
    row("GetWorkflowEventDef", READ, Cold, grant(AclWorkflowEvent, Read)),
    row("GetWorkflowMigrationPlan", READ, Cold, grant(AclWorkflow, Read)),
    row("ListExternalEvents", READ, Hot(RunRead(RunReadRpc::ListExternalEvents)), grant(AclExternalEvent, Read)),
    row("ListNodeRuns", READ, Hot(RunRead(RunReadRpc::ListNodeRuns)), grant(AclWorkflow, Read)),
    row("ListQuotaUsageMetrics", READ, Cold, grant(AclWorkflow, Read)),
    row("ListTaskMetrics", READ, Cold, grant(AclWorkflow, Read)),
    row("ListTaskRuns", READ, Hot(RunRead(RunReadRpc::ListTaskRuns)), grant(AclTask, Read)),
    row("ListUserTaskRuns", READ, Hot(RunRead(RunReadRpc::ListUserTaskRuns)), grant(AclUserTask, Read)),
    row("ListVariables", READ, Hot(RunRead(RunReadRpc::ListVariables)), grant(AclWorkflow, Read)),
    row("ListWfMetrics", READ, Cold, grant(AclWorkflow, Read)),
    row("ListWorkflowEvents", READ, Hot(RunRead(RunReadRpc::ListWorkflowEvents)), grant(AclWorkflowEvent, Read)),
    // 02/M-1: no server implements it.
    row("MigrateWfSpec", ADMIN_WRITE, Unimplemented, grant(AclAllResources, AclAction::AllActions)),
    row("PollTask", DATA_WRITE, Poll, grant(AclTask, Run)),
    row("PutCheckpoint", DATA_WRITE, Hot(PutCheckpoint), grant(AclTask, Run)),
    row("PutCorrelatedEvent", DATA_WRITE, Hot(PutCorrelatedEvent), grant(AclExternalEvent, Run)),
    row("PutExternalEvent", DATA_WRITE, Hot(PutExternalEvent), grant(AclExternalEvent, Run)),
    row("PutExternalEventDef", ADMIN_WRITE, Cold, grant(AclExternalEvent, WriteMetadata)),
    row("PutPrincipal", ADMIN_WRITE, Cold, grant(AclPrincipal, WriteMetadata)),
    row("PutQuota", ADMIN_WRITE, Cold, grant(AclQuota, WriteMetadata)),
    row("PutStructDef", ADMIN_WRITE, Cold, grant(AclStruct, WriteMetadata)),
    row("PutTaskDef", ADMIN_WRITE, Cold, grant(AclTask, WriteMetadata)),
    row("PutTenant", ADMIN_WRITE, Cold, grant(AclTenant, WriteMetadata)),
    row("PutUserTaskDef", ADMIN_WRITE, Cold, grant(AclUserTask, WriteMetadata)),
    row("PutUserTaskRunComment", DATA_WRITE, Hot(PutUserTaskRunComment), grant(AclUserTask, Run)),
    row("PutWfSpec", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("PutWorkflowEventDef", ADMIN_WRITE, Cold, grant(AclWorkflowEvent, WriteMetadata)),
    row("PutWorkflowMigrationPlan", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("RegisterTaskWorker", DATA_WRITE, Hot(RegisterTaskWorker), grant(AclWorkflow, Read)),
    row("ReportTask", DATA_WRITE, Hot(ReportTask), grant(AclTask, Run)),
    row("RescueThreadRun", ADMIN_WRITE, Hot(RescueThreadRun), grant(AclWorkflow, Run)),
    row("ResumeWfRun", ADMIN_WRITE, Hot(ResumeWfRun), grant(AclWorkflow, Run)),
    row("RunWf", DATA_WRITE, Hot(RunWf), grant(AclWorkflow, Run)),
    row("SaveUserTaskRunProgress", DATA_WRITE, Hot(SaveUserTaskRunProgress), grant(AclUserTask, Run)),
    row("ScheduleWf", ADMIN_WRITE, Hot(ScheduleWf), grant(AclWorkflow, Run)),
    row("SearchBulkJob", READ, Cold, grant(AclWorkflow, Read)),
    row("SearchCorrelatedEvent", READ, Cold, grant(AclExternalEvent, Read)),
    row("SearchExternalEvent", READ, Cold, grant(AclExternalEvent, Read)),
    row("SearchExternalEventDef", READ, Cold, grant(AclExternalEvent, Read)),
    row("SearchNodeRun", READ, Cold, grant(AclWorkflow, Read)),
    row("SearchPrincipal", READ, Cold, grant(AclPrincipal, Read)),
    row("SearchQuota", READ, Cold, grant(AclQuota, Read)),
    row("SearchScheduledWfRun", READ, Cold, grant(AclWorkflow, Read)),
    row("SearchStructDef", READ, Cold, grant(AclStruct, Read)),
    row("SearchTaskDef", READ, Cold, grant(AclWorkflow, Read)),
    row("SearchTaskRun", READ, Cold, grant(AclTask, Read)),
    row("SearchTenant", READ, Cold, grant(AclTenant, Read)),
    row("SearchUserTaskDef", READ, Cold, grant(AclUserTask, Read)),
    row("SearchUserTaskRun", READ, Cold, grant(AclUserTask, Read)),
    row("SearchVariable", READ, Cold, grant(AclWorkflow, Read)),
    row("SearchWfMetricWindow", READ, Cold, grant(AclWorkflow, Read)),
    row("SearchWfRun", READ, Cold, grant(AclWorkflow, Read)),
    row("SearchWfSpec", READ, Cold, grant(AclWorkflow, Read)),
    row("SearchWorkflowEvent", READ, Cold, grant(AclWorkflowEvent, Read)),
    row("SearchWorkflowEventDef", READ, Cold, grant(AclWorkflowEvent, Read)),
    row("SearchWorkflowMigrationPlan", READ, Cold, grant(AclWorkflow, Read)),
    row("StopWfRun", ADMIN_WRITE, Hot(StopWfRun), grant(AclWorkflow, Run)),
    row("ValidateStructDefEvolution", READ, Cold, grant(AclStruct, Read)),
    row("Whoami", READ, Hot(Whoami), NO_GRANT),
];

/// The RPCs at [`ADMIN_PATH`]. Long-running RPCs access files of the server, or decide which servers get them, so they
/// need all rights.
pub const ADMIN_ROUTES: [Route; 105] = [
    row("AcknowledgeCause", ADMIN_WRITE, Cold, grant(AclWorkflow, Run)),
    row("AwaitWfRun", READ, Hot(AwaitWfRun), grant(AclWorkflow, Read)),
    row("Backup", ADMIN_WRITE, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("CancelWfRun", ADMIN_WRITE, Hot(CancelWfRun), grant(AclWorkflow, Run)),
    row("ChangeInboxTask", ADMIN_WRITE, Hot(ChangeInboxTask), grant(AclUserTask, Run)),
    row("ChangeRepair", ADMIN_WRITE, Cold, grant(AclWorkflow, Run)),
    row("ChangeSchedule", ADMIN_WRITE, Hot(ChangeSchedule), grant(AclWorkflow, Run)),
    // These two handlers require the right to deploy the application, or to change each definition.
    row("ClaimDefinitions", ADMIN_WRITE, Cold, NO_GRANT),
    row("ClaimReleases", ADMIN_WRITE, Cold, NO_GRANT),
    row("CloseApplication", ADMIN_WRITE, Cold, grant(AclAllResources, AclAction::AllActions)),
    row("ClusterStatus", READ, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("CompleteTaskInputs", DATA_WRITE, Hot(CompleteTaskInputs), grant(AclTask, Run)),
    row("CopyForMember", ADMIN_WRITE, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("CountWfRuns", READ, Cold, grant(AclWorkflow, Read)),
    row("CreateRepair", ADMIN_WRITE, Cold, grant(AclWorkflow, Run)),
    // The handler requires the right to change the TaskDef or WfSpec.
    row("DeleteLimit", ADMIN_WRITE, Cold, NO_GRANT),
    row("DeleteNotificationChannel", ADMIN_WRITE, Cold, grant(AclAllResources, AclAction::AllActions)),
    row("DeletePerson", ADMIN_WRITE, Cold, grant(AclAllResources, AclAction::AllActions)),
    row("DeleteSavedView", ADMIN_WRITE, Cold, grant(AclWorkflow, Run)),
    row("DeleteSignatures", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("DeleteWebhook", ADMIN_WRITE, Cold, grant(AclAllResources, AclAction::AllActions)),
    row("DrainServer", ADMIN_WRITE, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("EraseWfRuns", ADMIN_WRITE, Cold, grant(AclAllResources, AclAction::AllActions)),
    row("ExportSignatures", READ, Cold, grant(AclUserTask, Read)),
    row("FindWfRunsByValue", READ, Cold, grant(AclAllResources, AclAction::AllActions)),
    row("FollowWfRun", READ, Hot(FollowWfRun), grant(AclWorkflow, Read)),
    row("GetArchive", READ, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    // The handlers of `GetBlobChunk` and `PutBlob` accept any of several rights.
    row("GetBlobChunk", READ, Hot(GetBlobChunk), NO_GRANT),
    row("GetCallerProfile", READ, Hot(GetCallerProfile), NO_GRANT),
    row("GetInboxTask", READ, Cold, grant(AclUserTask, Read)),
    row("GetLimit", READ, Cold, grant(AclTask, Read)),
    row("GetPermitWait", READ, Hot(GetPermitWait), grant(AclWorkflow, Read)),
    // The handlers of `GetPerson`, `PutPerson`, `ListCases` and `RecordSignIn` confine a caller to its own records.
    row("GetPerson", READ, Cold, NO_GRANT),
    row("GetRepair", READ, Cold, grant(AclWorkflow, Read)),
    row("GetSchedule", READ, Hot(GetSchedule), grant(AclWorkflow, Read)),
    row("GetTaskDefSchema", READ, Cold, grant(AclTask, Read)),
    row("GetWfRunHistory", READ, Hot(GetWfRunHistory), grant(AclWorkflow, Read)),
    row("GetWfRunMoment", READ, Hot(GetWfRunMoment), grant(AclWorkflow, Read)),
    row("GetWfSpecCode", READ, Cold, grant(AclTask, Run)),
    row("GetWfSpecSource", READ, Cold, grant(AclWorkflow, Read)),
    row("Join", ADMIN_WRITE, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("LiftLegalHold", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("ListBackups", READ, Cold, grant(AclAllResources, AclAction::AllActions)),
    row("ListCases", READ, Cold, NO_GRANT),
    row("ListChildWorkflows", READ, Cold, grant(AclTask, Run)),
    row("ListFailedHandlers", READ, Cold, grant(AclWorkflow, Read)),
    row("ListFailingTasks", READ, Cold, grant(AclWorkflow, Read)),
    row("ListKeyEvents", READ, Hot(ListKeyEvents), grant(AclExternalEvent, Read)),
    row("ListKeyWaiters", READ, Hot(ListKeyWaiters), grant(AclWorkflow, Read)),
    row("ListLegalHolds", READ, Cold, grant(AclWorkflow, Read)),
    row("ListLimitUse", READ, Hot(ListLimitUse), grant(AclTask, Read)),
    row("ListLimits", READ, Cold, grant(AclTask, Read)),
    row("ListNotificationChannels", READ, Cold, grant(AclAllResources, Read)),
    row("ListOldestTasks", READ, Cold, grant(AclTask, Read)),
    row("ListOldestWfRuns", READ, Cold, grant(AclWorkflow, Read)),
    row("ListOwners", READ, Cold, grant(AclWorkflow, Read)),
    row("ListPeople", READ, Cold, grant(AclAllResources, AclAction::AllActions)),
    row("ListRepairs", READ, Cold, grant(AclWorkflow, Read)),
    row("ListSavedViews", READ, Cold, grant(AclWorkflow, Read)),
    row("ListSchedules", READ, Cold, grant(AclWorkflow, Read)),
    row("ListWebhooks", READ, Cold, grant(AclAllResources, Read)),
    row("ListWfRuns", READ, Cold, grant(AclWorkflow, Read)),
    row("ListWfSpecCode", READ, Cold, grant(AclWorkflow, WriteMetadata)),
    row("ListWorkflowCalls", READ, Cold, grant(AclWorkflow, Read)),
    row("PauseTask", ADMIN_WRITE, Cold, NO_GRANT),
    row("PieceOfCopy", READ, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("PlaceLegalHold", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("PurgeTask", ADMIN_WRITE, Cold, grant(AclWorkflow, Run)),
    row("PutBlob", DATA_WRITE, Hot(PutBlob), NO_GRANT),
    row("PutLimit", ADMIN_WRITE, Cold, NO_GRANT),
    row("PutNotificationChannel", ADMIN_WRITE, Cold, grant(AclAllResources, AclAction::AllActions)),
    row("PutPerson", ADMIN_WRITE, Cold, NO_GRANT),
    row("PutSavedView", ADMIN_WRITE, Cold, grant(AclWorkflow, Run)),
    row("PutTaskDefWithSchema", ADMIN_WRITE, Cold, grant(AclTask, WriteMetadata)),
    row("PutWebhook", ADMIN_WRITE, Cold, grant(AclAllResources, AclAction::AllActions)),
    row("PutWfSpecSource", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("PutWfSpecWithCode", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("PutWorkerTrust", DATA_WRITE, Cold, grant(AclTask, Run)),
    row("ReadChanges", READ, Cold, grant(AclAllResources, Read)),
    // The handler also requires the right for the RPC that the request names.
    row("ReadDefinitions", READ, Cold, grant(AclWorkflow, Read)),
    // The handler also requires the rights to read tasks, user tasks and events.
    row("ReadHeldHistory", READ, Cold, grant(AclWorkflow, Read)),
    row("ReadRows", READ, Hot(ReadRows), grant(AclTask, Run)),
    row("RecordSignIn", DATA_WRITE, Cold, NO_GRANT),
    row("RemoveServer", ADMIN_WRITE, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    // Progress is not stored, so it is no write.
    row("ReportProgress", READ, Hot(ReportProgress), grant(AclTask, Run)),
    row("RerunWfRun", ADMIN_WRITE, Hot(RerunWfRun), grant(AclWorkflow, Run)),
    row("ResumeTask", ADMIN_WRITE, Cold, NO_GRANT),
    // The handler requires the right to control all runs, or to change the TaskDef.
    row("RetryTaskNow", ADMIN_WRITE, Cold, NO_GRANT),
    row("RetryWfRunNow", ADMIN_WRITE, Cold, grant(AclWorkflow, Run)),
    row("RunAndAwaitWf", DATA_WRITE, Hot(RunAndAwaitWf), grant(AclWorkflow, Run)),
    row("SearchInbox", READ, Cold, grant(AclUserTask, Read)),
    row("SetArchive", ADMIN_WRITE, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("SetCopies", ADMIN_WRITE, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("SetVariable", ADMIN_WRITE, Hot(SetVariable), grant(AclWorkflow, Run)),
    row("SettleClaims", DATA_WRITE, Hot(SettleClaims), grant(AclTask, Run)),
    row("SignWfSpecCode", ADMIN_WRITE, Cold, grant(AclWorkflow, WriteMetadata)),
    row("SplitShard", ADMIN_WRITE, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("StageRows", DATA_WRITE, Hot(StageRows), grant(AclTask, Run)),
    row("StartWfRun", DATA_WRITE, Hot(StartWfRun), grant(AclWorkflow, Run)),
    row("SumTaskMetrics", READ, Cold, grant(AclWorkflow, Read)),
    row("TestNotificationChannel", ADMIN_WRITE, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("TransferDefinition", ADMIN_WRITE, Cold, NO_GRANT),
    row("TransferShard", ADMIN_WRITE, ColdLongRunning, grant(AclAllResources, AclAction::AllActions)),
    row("WatchTaskAttempt", READ, Hot(WatchTaskAttempt), grant(AclTask, Run)),
    // Quotas count the reports in it.
    row("WorkerSession", DATA_WRITE, Session, grant(AclTask, Run)),
];

/// Returns the row of an administrative RPC by its path.
pub fn find_admin(path: &str) -> Option<&'static Route> {
    let name = path.strip_prefix(ADMIN_PATH)?;
    ADMIN_ROUTES.iter().find(|route| route.name == name)
}

/// Returns the row of an RPC of the contract by its name.
pub fn find(name: &str) -> Option<&'static Route> {
    Some(&ROUTES[index_of(name)?])
}

/// Returns the index of an RPC in [`ROUTES`].
pub fn index_of(name: &str) -> Option<usize> {
    ROUTES.binary_search_by(|route| route.name.cmp(name)).ok()
}

/// Returns all RPCs with "hot", "cold" or "unimplemented", for `make status`.
pub fn labels() -> Vec<(&'static str, &'static str)> {
    ROUTES.iter().map(|route| (route.name, route.handler.label())).collect()
}

#[cfg(test)]
#[path = "tests/routes.rs"]
mod tests;
