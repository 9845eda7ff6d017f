//! Extracts the name of the definition that a request refers to, which ACLs for certain names are compared with
//! (08/A-5).
//!
//! The name follows from the type of the request and the resource of the RPC's grant. All RPCs that take a
//! `SearchWfRunRequest` thus accept the same rights. The resource matters because a name counts only for its own kind:
//! the right to read the workflow `paid` says nothing about the event `paid`.

use std::{collections::BTreeMap, sync::LazyLock};

use bytes::Bytes;
use lh_machine::{
    admin,
    extensions::COMPUTING_TASK,
    nesting,
    pb::{
        self,
        AclResource::{self, *},
        search_struct_def_request::StructDefCriteria,
        search_user_task_def_request::UserTaskDefCriteria,
        search_wf_spec_request::WfSpecCriteria,
    },
};
use prost::{DecodeError, Message as _};

use crate::frontend::{caller::applications::schedule_name, routes::Route};

/// Names that a request refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequestedName {
    /// One definition.
    Exact(String),
    /// All definitions whose names have this prefix.
    Prefix(String),
}

impl RequestedName {
    /// Returns the TaskDefs that a worker must have the right to run, to get the tasks of a poll.
    pub fn of_poll(poll: &pb::PollTaskRequest) -> Self {
        let guarding = lh_machine::step_queues::guarding_task_def(poll);
        if guarding == COMPUTING_TASK { Self::Prefix(String::new()) } else { Self::Exact(guarding.into_owned()) }
    }
}

/// Extracts the name from a serialized request.
pub type NameExtractor = fn(Bytes) -> Result<RequestedName, DecodeError>;

/// The full name of the request type of each RPC, such as `.littlehorse.RunWfRequest`.
static REQUEST_TYPES: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let files = prost_types::FileDescriptorSet::decode(lh_proto::DESCRIPTORS).unwrap_or_default();
    let methods = files.file.iter().flat_map(|file| &file.service).flat_map(|service| &service.method);
    methods.map(|method| (method.name().to_owned(), method.input_type().to_owned())).collect()
});

/// Returns the extractor for requests of an RPC. `None` means that its requests name no definition of the kind that the
/// grant is for (08 section 4); they may name a run, for example. Then ACLs for certain names do not allow the RPC.
pub fn name_extractor(route: &Route) -> Option<NameExtractor> {
    let (resource, _) = route.grant?;
    let (_, request) = REQUEST_TYPES.get(route.name)?.rsplit_once('.')?;
    let field = NAME_FIELDS.iter().find(|field| field.request == request && field.resource == resource);
    field.map(|field| field.extractor).or_else(|| computed_name(request, resource))
}

/// The name inside optional messages. If one is absent, the name is empty, which the handler refuses.
macro_rules! name_in {
    ($message:expr, $last:ident) => { $message.$last };
    ($message:expr, $first:ident $($rest:ident)+) => { name_in!($message.$first.unwrap_or_default(), $($rest)+) };
}

/// The field in which requests of a type name one definition of a resource.
struct NameField {
    resource: AclResource,
    request: &'static str,
    extractor: NameExtractor,
}

/// Rows of resource, module and type of the request, and path of the field with the name.
macro_rules! name_fields {
    ($($resource:ident $module:ident $request:ident $($field:ident).+;)+) => {
        &[$(NameField {
            resource: $resource,
            request: stringify!($request),
            extractor: |request| {
                let message = nesting::decode::<$module::$request>(request)?;
                Ok(RequestedName::Exact(name_in!(message, $($field)+)))
            },
        }),+]
    };
}

/// `RegisterTaskWorker` has a grant for workflows, but its names are those of the right to run tasks (08/A-10).
const NAME_FIELDS: &[NameField] = name_fields! {
    AclExternalEvent pb CorrelatedEventId external_event_def_id.name;
    AclTask pb CountTaskRunRequest task_def_name;
    AclWorkflow admin CountWfRunsRequest wf_spec;
    AclExternalEvent pb DeleteCorrelatedEventRequest id.external_event_def_id.name;
    AclExternalEvent pb DeleteExternalEventDefRequest id.name;
    AclPrincipal pb DeletePrincipalRequest id.id;
    AclQuota pb DeleteQuotaRequest id.tenant.id;
    AclStruct pb DeleteStructDefRequest id.name;
    AclTask pb DeleteTaskDefRequest id.name;
    AclUserTask pb DeleteUserTaskDefRequest id.name;
    AclWorkflow pb DeleteWfSpecRequest id.name;
    AclWorkflowEvent pb DeleteWorkflowEventDefRequest id.name;
    AclExternalEvent pb ExternalEventDefId name;
    AclExternalEvent pb ExternalEventId external_event_def_id.name;
    AclUserTask pb GetLatestUserTaskDefRequest name;
    AclWorkflow pb GetLatestWfSpecRequest name;
    AclWorkflow admin GetWfSpecSourceRequest wf_spec_id.name;
    AclWorkflow admin ListSchedulesRequest wf_spec;
    AclWorkflow pb ListWfMetricsRequest wf_spec.name;
    AclWorkflow admin ListWfSpecCodeRequest name;
    AclPrincipal pb PrincipalId id;
    AclExternalEvent pb PutCorrelatedEventRequest external_event_def_id.name;
    AclExternalEvent pb PutExternalEventDefRequest name;
    AclExternalEvent pb PutExternalEventRequest external_event_def_id.name;
    AclPrincipal pb PutPrincipalRequest id;
    AclQuota pb PutQuotaRequest tenant.id;
    AclStruct pb PutStructDefRequest name;
    AclTask pb PutTaskDefRequest name;
    AclTenant pb PutTenantRequest id;
    AclUserTask pb PutUserTaskDefRequest name;
    AclWorkflow pb PutWfSpecRequest name;
    AclWorkflow admin PutWfSpecSourceRequest wf_spec_id.name;
    AclWorkflowEvent pb PutWorkflowEventDefRequest name;
    AclWorkflow pb PutWorkflowMigrationPlanRequest old_wf_spec.name;
    AclQuota pb QuotaId tenant.id;
    AclWorkflow pb RegisterTaskWorkerRequest task_def_id.name;
    AclWorkflow admin RunAndAwaitWfRequest run.wf_spec_name;
    AclWorkflow pb RunWfRequest wf_spec_name;
    AclWorkflow pb ScheduleWfRequest wf_spec_name;
    AclExternalEvent pb SearchCorrelatedEventRequest external_event_def_id.name;
    AclExternalEvent pb SearchExternalEventRequest external_event_def_id.name;
    AclWorkflow pb SearchScheduledWfRunRequest wf_spec_name;
    AclTask pb SearchTaskRunRequest task_def_name;
    AclWorkflow pb SearchVariableRequest wf_spec_name;
    AclWorkflow pb SearchWfMetricWindowRequest wf_spec_name;
    AclWorkflow pb SearchWfRunRequest wf_spec_name;
    AclWorkflowEvent pb SearchWorkflowEventRequest workflow_event_def_id.name;
    AclWorkflow admin SignWfSpecCodeRequest wf_spec_id.name;
    AclWorkflow admin StartWfRunRequest run.wf_spec_name;
    AclStruct pb StructDefId name;
    AclTask pb TaskDefId name;
    AclTaskWorkerGroup pb TaskDefId name;
    AclTenant pb TenantId id;
    AclUserTask pb UserTaskDefId name;
    AclStruct pb ValidateStructDefEvolutionRequest struct_def_id.name;
    AclWorkflow pb WfSpecId name;
    AclWorkflowEvent pb WorkflowEventDefId name;
    AclWorkflowEvent pb WorkflowEventId workflow_event_def_id.name;
};

/// Returns the extractor for requests whose name is no plain field.
fn computed_name(request: &str, resource: AclResource) -> Option<NameExtractor> {
    Some(match (request, resource) {
        ("SearchExternalEventDefRequest", AclExternalEvent) => |request| {
            let request: pb::SearchExternalEventDefRequest = nesting::decode(request)?;
            Ok(RequestedName::Prefix(request.prefix.unwrap_or_default()))
        },
        ("SearchWorkflowEventDefRequest", AclWorkflowEvent) => |request| {
            let request: pb::SearchWorkflowEventDefRequest = nesting::decode(request)?;
            Ok(RequestedName::Prefix(request.prefix.unwrap_or_default()))
        },
        ("SearchUserTaskRunRequest", AclUserTask) => |request| {
            let request: pb::SearchUserTaskRunRequest = nesting::decode(request)?;
            Ok(RequestedName::Exact(request.user_task_def_name.unwrap_or_default()))
        },
        ("SearchStructDefRequest", AclStruct) => |request| {
            let request: pb::SearchStructDefRequest = nesting::decode(request)?;
            Ok(match request.struct_def_criteria {
                Some(StructDefCriteria::Name(name)) => RequestedName::Exact(name),
                Some(StructDefCriteria::Prefix(prefix)) => RequestedName::Prefix(prefix),
                None => RequestedName::Prefix(String::new()),
            })
        },
        ("SearchUserTaskDefRequest", AclUserTask) => |request| {
            let request: pb::SearchUserTaskDefRequest = nesting::decode(request)?;
            Ok(match request.user_task_def_criteria {
                Some(UserTaskDefCriteria::Name(name)) => RequestedName::Exact(name),
                Some(UserTaskDefCriteria::Prefix(prefix)) => RequestedName::Prefix(prefix),
                None => RequestedName::Prefix(String::new()),
            })
        },
        ("SearchWfSpecRequest", AclWorkflow) => |request| {
            let request: pb::SearchWfSpecRequest = nesting::decode(request)?;
            Ok(match request.wf_spec_criteria {
                Some(WfSpecCriteria::Name(name)) => RequestedName::Exact(name),
                Some(WfSpecCriteria::Prefix(prefix)) => RequestedName::Prefix(prefix),
                Some(WfSpecCriteria::TaskDefName(_)) | None => RequestedName::Prefix(String::new()),
            })
        },
        // These requests are large, and begin with the name, so a small message decodes only that.
        ("PutTaskDefWithSchemaRequest", AclTask) | ("PutWfSpecWithCodeRequest", AclWorkflow) => {
            |request| Ok(RequestedName::Exact(nesting::decode::<admin::ListWfSpecCodeRequest>(request)?.name))
        }
        // Workers have the right to run the TaskDef of the workflow's activations (03/E-1124). Both requests begin with
        // the name of the workflow.
        ("WfSpecId" | "PutWorkerTrustRequest", AclTask) => |request| {
            let workflow = nesting::decode::<admin::ListWfSpecCodeRequest>(request)?.name;
            Ok(RequestedName::Exact(format!("{workflow}-{COMPUTING_TASK}")))
        },
        ("PollTaskRequest", AclTask) => |request| Ok(RequestedName::of_poll(&nesting::decode(request)?)),
        // It tells workers which queues of this TaskDef to poll (04/TW-82).
        ("ListChildWorkflowsRequest", AclTask) => |_| Ok(RequestedName::Exact(COMPUTING_TASK.to_owned())),
        // The rights for an application cover its schedules (08/E-4220). Both requests begin with the id.
        ("ChangeScheduleRequest" | "ScheduledWfRunId", AclWorkflow) => {
            |request| Ok(RequestedName::Exact(schedule_name(&nesting::decode::<pb::ScheduledWfRunId>(request)?.id)))
        }
        ("DeleteScheduledWfRunRequest", AclWorkflow) => |request| {
            let request: pb::DeleteScheduledWfRunRequest = nesting::decode(request)?;
            Ok(RequestedName::Exact(schedule_name(&request.id.unwrap_or_default().id)))
        },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::frontend::routes::{self, ADMIN_PATH, ADMIN_ROUTES, ROUTES};

    fn extractor_of(rpc: &str) -> Option<NameExtractor> {
        name_extractor(routes::find(rpc).or_else(|| routes::find_admin(&format!("{ADMIN_PATH}{rpc}"))).unwrap())
    }

    /// A team that may read a workflow must not be refused a new RPC that names that workflow.
    #[test]
    fn every_request_that_names_a_workflow_accepts_rights_for_that_name() {
        let files = prost_types::FileDescriptorSet::decode(lh_proto::DESCRIPTORS).unwrap();
        let names_workflow = |route: &&Route| {
            let request = REQUEST_TYPES[route.name].rsplit_once('.').unwrap().1;
            let messages = files.file.iter().flat_map(|file| &file.message_type).filter(|it| it.name() == request);
            let mut fields = messages.flat_map(|message| &message.field);
            fields.any(|field| ["wf_spec", "wf_spec_id", "wf_spec_name"].contains(&field.name()))
        };
        let of_workflows = ROUTES.iter().chain(&ADMIN_ROUTES).filter(|it| matches!(it.grant, Some((AclWorkflow, _))));
        let refused = of_workflows.filter(names_workflow).filter(|route| name_extractor(route).is_none());
        // In the first two, the workflow is only one of several ways to name the object. The others would let a caller
        // who may only start a workflow silence its alerts, or change its runs.
        let expected = ["GetMetricWindow", "SearchWorkflowMigrationPlan", "AcknowledgeCause", "CreateRepair"];
        assert_eq!(refused.map(|route| route.name).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_name_counts_only_for_its_own_kind() {
        assert!(extractor_of("GetCorrelatedEvent").is_some() && extractor_of("ListKeyWaiters").is_none());
        assert!(extractor_of("CountWfRuns").is_some() && extractor_of("ListWfRuns").is_some());
    }

    #[test]
    fn names_of_requests() {
        let requested_name = |rpc, message: Vec<u8>| extractor_of(rpc).unwrap()(message.into()).unwrap();
        let poll =
            pb::PollTaskRequest { task_def_id: Some(pb::TaskDefId { name: "charge".into() }), ..Default::default() };
        assert_eq!(requested_name("PollTask", poll.encode_to_vec()), RequestedName::Exact("charge".into()));
        assert_eq!(requested_name("DeleteTaskDef", Vec::new()), RequestedName::Exact(String::new()));
        let criteria = Some(WfSpecCriteria::TaskDefName("charge".into()));
        let search = pb::SearchWfSpecRequest { wf_spec_criteria: criteria, ..Default::default() };
        assert_eq!(requested_name("SearchWfSpec", search.encode_to_vec()), RequestedName::Prefix(String::new()));
        assert!(extractor_of("StopWfRun").is_none() && extractor_of("ReportTask").is_none());
    }
}
