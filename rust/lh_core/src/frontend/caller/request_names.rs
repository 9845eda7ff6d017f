//! Extracts the name of the definition that a request refers to, which ACLs for certain names are compared with
//! (08/A-5).

use bytes::Bytes;
use lh_machine::{
    nesting,
    pb::{
        self, search_struct_def_request::StructDefCriteria, search_user_task_def_request::UserTaskDefCriteria,
        search_wf_spec_request::WfSpecCriteria,
    },
};
use prost::DecodeError;

use crate::frontend::caller::applications::schedule_name;

/// Names that a request refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestedName {
    /// One definition.
    Exact(String),
    /// All definitions whose names have this prefix.
    Prefix(String),
}

/// Extracts the name from a serialized request.
pub type NameExtractor = fn(Bytes) -> Result<RequestedName, DecodeError>;

/// Returns the extractor for requests of an RPC. `None` means that its requests name no definition of the kind that the
/// grant is for (08 section 4); they may name a run, for example. Then ACLs for certain names do not allow the RPC.
pub fn name_extractor(rpc: &str) -> Option<NameExtractor> {
    let extractor = EXACT_NAME_RPCS.iter().find(|(name, ..)| *name == rpc).map(|(.., extractor)| *extractor);
    extractor.or_else(|| search_extractor(rpc)).or_else(|| schedule_extractor(rpc))
}

/// The name inside optional messages. If one is absent, the name is empty, which the handler refuses.
macro_rules! name_in {
    ($message:expr, $last:ident) => { $message.$last };
    ($message:expr, $first:ident $($rest:ident)+) => { name_in!($message.$first.unwrap_or_default(), $($rest)+) };
}

/// Rows of RPC, type of its request, and path of the field with the name.
macro_rules! one {
    ($($rpc:ident $request:ident $($field:ident).+;)+) => {
        &[$((stringify!($rpc), stringify!($request), |request| {
            nesting::decode::<pb::$request>(request).map(|message| RequestedName::Exact(name_in!(message, $($field)+)))
        })),+]
    };
}

/// RPCs that refer to one definition.
const EXACT_NAME_RPCS: &[(&str, &str, NameExtractor)] = one! {
    CountTaskRun CountTaskRunRequest task_def_name;
    DeleteCorrelatedEvent DeleteCorrelatedEventRequest id.external_event_def_id.name;
    DeleteExternalEventDef DeleteExternalEventDefRequest id.name;
    DeletePrincipal DeletePrincipalRequest id.id;
    DeleteQuota DeleteQuotaRequest id.tenant.id;
    DeleteStructDef DeleteStructDefRequest id.name;
    DeleteTaskDef DeleteTaskDefRequest id.name;
    DeleteUserTaskDef DeleteUserTaskDefRequest id.name;
    DeleteWfSpec DeleteWfSpecRequest id.name;
    DeleteWorkflowEventDef DeleteWorkflowEventDefRequest id.name;
    GetCorrelatedEvent CorrelatedEventId external_event_def_id.name;
    GetExternalEvent ExternalEventId external_event_def_id.name;
    GetExternalEventDef ExternalEventDefId name;
    GetLatestUserTaskDef GetLatestUserTaskDefRequest name;
    GetLatestWfSpec GetLatestWfSpecRequest name;
    GetPrincipal PrincipalId id;
    GetQuota QuotaId tenant.id;
    GetStructDef StructDefId name;
    GetTaskDef TaskDefId name;
    GetTaskWorkerGroup TaskDefId name;
    GetTenant TenantId id;
    GetUserTaskDef UserTaskDefId name;
    GetWfSpec WfSpecId name;
    GetWorkflowEvent WorkflowEventId workflow_event_def_id.name;
    GetWorkflowEventDef WorkflowEventDefId name;
    ListWfMetrics ListWfMetricsRequest wf_spec.name;
    PollTask PollTaskRequest task_def_id.name;
    PutCorrelatedEvent PutCorrelatedEventRequest external_event_def_id.name;
    PutExternalEvent PutExternalEventRequest external_event_def_id.name;
    PutExternalEventDef PutExternalEventDefRequest name;
    PutPrincipal PutPrincipalRequest id;
    PutQuota PutQuotaRequest tenant.id;
    PutStructDef PutStructDefRequest name;
    PutTaskDef PutTaskDefRequest name;
    PutTenant PutTenantRequest id;
    PutUserTaskDef PutUserTaskDefRequest name;
    PutWfSpec PutWfSpecRequest name;
    PutWorkflowMigrationPlan PutWorkflowMigrationPlanRequest old_wf_spec.name;
    PutWorkflowEventDef PutWorkflowEventDefRequest name;
    RegisterTaskWorker RegisterTaskWorkerRequest task_def_id.name;
    RunWf RunWfRequest wf_spec_name;
    ScheduleWf ScheduleWfRequest wf_spec_name;
    SearchCorrelatedEvent SearchCorrelatedEventRequest external_event_def_id.name;
    SearchExternalEvent SearchExternalEventRequest external_event_def_id.name;
    SearchScheduledWfRun SearchScheduledWfRunRequest wf_spec_name;
    SearchTaskRun SearchTaskRunRequest task_def_name;
    SearchVariable SearchVariableRequest wf_spec_name;
    SearchWfMetricWindow SearchWfMetricWindowRequest wf_spec_name;
    SearchWfRun SearchWfRunRequest wf_spec_name;
    SearchWorkflowEvent SearchWorkflowEventRequest workflow_event_def_id.name;
    ValidateStructDefEvolution ValidateStructDefEvolutionRequest struct_def_id.name;
};

/// Returns the extractor for searches, which may refer to several definitions.
fn search_extractor(rpc: &str) -> Option<NameExtractor> {
    Some(match rpc {
        "SearchExternalEventDef" => |request| {
            let request: pb::SearchExternalEventDefRequest = nesting::decode(request)?;
            Ok(RequestedName::Prefix(request.prefix.unwrap_or_default()))
        },
        "SearchWorkflowEventDef" => |request| {
            let request: pb::SearchWorkflowEventDefRequest = nesting::decode(request)?;
            Ok(RequestedName::Prefix(request.prefix.unwrap_or_default()))
        },
        // An administrative RPC with the request and the grant of SearchTaskRun.
        "ListOldestTasks" => |request| {
            let request: pb::SearchTaskRunRequest = nesting::decode(request)?;
            Ok(RequestedName::Exact(request.task_def_name))
        },
        "RunAndAwaitWf" => |request| {
            let request: lh_machine::admin::RunAndAwaitWfRequest = nesting::decode(request)?;
            Ok(RequestedName::Exact(request.run.unwrap_or_default().wf_spec_name))
        },
        "StartWfRun" => |request| {
            let request: lh_machine::admin::StartWfRunRequest = nesting::decode(request)?;
            Ok(RequestedName::Exact(request.run.unwrap_or_default().wf_spec_name))
        },
        "GetWfSpecSource" | "PutWfSpecSource" | "SignWfSpecCode" => |request| {
            // These requests begin with the id.
            let request: lh_machine::admin::GetWfSpecSourceRequest = nesting::decode(request)?;
            Ok(RequestedName::Exact(request.wf_spec_id.unwrap_or_default().name))
        },
        "GetTaskDefSchema" | "ListWfSpecCode" | "PutTaskDefWithSchema" | "PutWfSpecWithCode" => |request| {
            // The name is the first field of all these requests, so one message type decodes them all.
            Ok(RequestedName::Exact(nesting::decode::<lh_machine::admin::ListWfSpecCodeRequest>(request)?.name))
        },
        // Workers have the right to run the TaskDef of the workflow's activations (03/E-1124).
        "GetWfSpecCode" | "PutWorkerTrust" => |request| {
            let workflow = nesting::decode::<lh_machine::admin::ListWfSpecCodeRequest>(request)?.name;
            Ok(RequestedName::Exact(format!("{workflow}-{}", lh_machine::extensions::COMPUTING_TASK)))
        },
        // It tells workers which queues of this TaskDef to poll (04/TW-82).
        "ListChildWorkflows" => |_| Ok(RequestedName::Exact(lh_machine::extensions::COMPUTING_TASK.to_owned())),
        "SearchUserTaskRun" => |request| {
            let request: pb::SearchUserTaskRunRequest = nesting::decode(request)?;
            Ok(RequestedName::Exact(request.user_task_def_name.unwrap_or_default()))
        },
        "SearchStructDef" => |request| {
            let request: pb::SearchStructDefRequest = nesting::decode(request)?;
            Ok(match request.struct_def_criteria {
                Some(StructDefCriteria::Name(name)) => RequestedName::Exact(name),
                Some(StructDefCriteria::Prefix(prefix)) => RequestedName::Prefix(prefix),
                None => RequestedName::Prefix(String::new()),
            })
        },
        "SearchUserTaskDef" => |request| {
            let request: pb::SearchUserTaskDefRequest = nesting::decode(request)?;
            Ok(match request.user_task_def_criteria {
                Some(UserTaskDefCriteria::Name(name)) => RequestedName::Exact(name),
                Some(UserTaskDefCriteria::Prefix(prefix)) => RequestedName::Prefix(prefix),
                None => RequestedName::Prefix(String::new()),
            })
        },
        "SearchWfSpec" => |request| {
            let request: pb::SearchWfSpecRequest = nesting::decode(request)?;
            Ok(match request.wf_spec_criteria {
                Some(WfSpecCriteria::Name(name)) => RequestedName::Exact(name),
                Some(WfSpecCriteria::Prefix(prefix)) => RequestedName::Prefix(prefix),
                Some(WfSpecCriteria::TaskDefName(_)) | None => RequestedName::Prefix(String::new()),
            })
        },
        _ => return None,
    })
}

/// Returns the extractor for requests about one schedule, which the rights for its application cover (08/E-4220).
fn schedule_extractor(rpc: &str) -> Option<NameExtractor> {
    Some(match rpc {
        "ChangeSchedule" | "GetSchedule" | "GetScheduledWfRun" => |request| {
            // These requests begin with the id.
            Ok(RequestedName::Exact(schedule_name(&nesting::decode::<pb::ScheduledWfRunId>(request)?.id)))
        },
        "DeleteScheduledWfRun" => |request| {
            let request: pb::DeleteScheduledWfRunRequest = nesting::decode(request)?;
            Ok(RequestedName::Exact(schedule_name(&request.id.unwrap_or_default().id)))
        },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use prost::Message;

    use super::*;

    /// A wrong type would be decoded without an error, into a wrong name.
    #[test]
    fn rows_have_the_requests_of_the_contract() {
        let files = prost_types::FileDescriptorSet::decode(lh_proto::DESCRIPTORS).unwrap();
        let services = files.file.iter().flat_map(|file| &file.service);
        let methods: Vec<_> = services.flat_map(|service| &service.method).collect();
        for (rpc, request, _) in EXACT_NAME_RPCS {
            let method = methods.iter().find(|method| method.name() == *rpc).unwrap();
            assert_eq!(method.input_type(), format!(".littlehorse.{request}"), "{rpc}");
        }
    }

    #[test]
    fn names_of_requests() {
        let requested_name = |rpc, message: Vec<u8>| name_extractor(rpc).unwrap()(message.into()).unwrap();
        let poll =
            pb::PollTaskRequest { task_def_id: Some(pb::TaskDefId { name: "charge".into() }), ..Default::default() };
        assert_eq!(requested_name("PollTask", poll.encode_to_vec()), RequestedName::Exact("charge".into()));
        assert_eq!(requested_name("DeleteTaskDef", Vec::new()), RequestedName::Exact(String::new()));
        let criteria = Some(WfSpecCriteria::TaskDefName("charge".into()));
        let search = pb::SearchWfSpecRequest { wf_spec_criteria: criteria, ..Default::default() };
        assert_eq!(requested_name("SearchWfSpec", search.encode_to_vec()), RequestedName::Prefix(String::new()));
        assert!(name_extractor("StopWfRun").is_none() && name_extractor("ReportTask").is_none());
    }
}
