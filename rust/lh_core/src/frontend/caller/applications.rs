//! Resolves the ACLs that name an application instead of a definition (08/E-4220, E-4221).
//!
//! An ACL with the name `application/shop` stands for every definition that the application `shop` owns. For each call,
//! it is expanded into ordinary ACLs for those names, which the usual checks of names then use.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use lh_machine::{
    admin::Ownership,
    extensions::COMPUTING_TASK,
    pb::{
        AclAction,
        AclResource::{self, AclAllResources, AclTask, AclTaskWorkerGroup, AclWorkflow},
        Principal, ServerAcl,
        server_acl::ResourceFilter,
    },
};

use super::authorization::{TASK_RUN, acls_in, grants};

/// Beginning of the name in an ACL that stands for all definitions of an application. No definition has a slash.
pub(super) const APPLICATION_NAME: &str = "application/";

/// RPCs that the deployer of any application may call for all names. They show the interfaces of other applications and
/// the numbers of their runs, but neither values nor Python code, or they register the events and forms that
/// applications share.
const DEPLOYER_RPCS: &[&str] = &[
    "CountWfRuns",
    "GetExternalEventDef",
    "GetLatestUserTaskDef",
    "GetLatestWfSpec",
    "GetStructDef",
    "GetTaskDef",
    "GetTaskDefSchema",
    "GetUserTaskDef",
    "GetWfSpec",
    "GetWorkflowEventDef",
    "ListLimits",
    "ListOwners",
    "ListSchedules",
    "ListWorkflowCalls",
    "PutExternalEventDef",
    "PutUserTaskDef",
    "PutWorkflowEventDef",
    "ReadDefinitions",
    "SearchWfSpec",
];

/// Returns the name by which ACLs know a schedule. It begins with a slash, so that no prefix for workflows matches it.
pub fn schedule_name(id: &str) -> String {
    format!("/schedule/{id}")
}

pub(super) fn application_of(acl: &ServerAcl) -> Option<&str> {
    match &acl.resource_filter {
        Some(ResourceFilter::Name(name)) => name.strip_prefix(APPLICATION_NAME),
        _ => None,
    }
}

/// Returns whether a principal may call an RPC for all names, because it deploys or serves some application.
pub fn is_needed_by_application(rpc: &str, principal: &Principal, tenant: &str) -> bool {
    acls_in(principal, tenant).iter().filter(|acl| application_of(acl).is_some()).any(|acl| {
        grants(acl, (AclWorkflow, AclAction::WriteMetadata)) && DEPLOYER_RPCS.contains(&rpc)
            || grants(acl, TASK_RUN) && rpc == "ListChildWorkflows"
    })
}

/// The owned definitions of all tenants.
#[derive(Clone, Debug, Default)]
pub struct DefinitionOwners {
    /// Kinds and names, by tenant and application.
    by_application: OrdMap<(String, String), OrdSet<(String, String)>>,
}

impl DefinitionOwners {
    /// Records the owner of a definition.
    pub fn insert(&mut self, tenant: String, owned: Ownership) {
        self.by_application.entry((tenant, owned.application)).or_default().insert((owned.kind, owned.name));
    }

    /// Forgets the owner of a definition.
    pub fn remove(&mut self, tenant: String, owned: Ownership) {
        if let Some(definitions) = self.by_application.get_mut(&(tenant, owned.application)) {
            definitions.remove(&(owned.kind, owned.name));
        }
    }

    /// Returns the application that owns a schedule.
    pub fn of_schedule(&self, tenant: &str, id: &str) -> Option<&str> {
        let schedule = ("schedule".to_owned(), id.to_owned());
        let mut applications = self.by_application.iter();
        let (key, _) = applications.find(|(key, owned)| key.0 == tenant && owned.contains(&schedule))?;
        Some(&key.1)
    }

    /// Returns whether an application owns a TaskDef, or the workflow whose activations are tasks of that TaskDef.
    pub(super) fn owns_task(&self, tenant: &str, application: &str, task_def: &str) -> bool {
        let Some(owned) = self.by_application.get(&(tenant.to_owned(), application.to_owned())) else { return false };
        let has = |kind: &str, name: &str| owned.contains(&(kind.to_owned(), name.to_owned()));
        let workflow = task_def.strip_suffix(COMPUTING_TASK).and_then(|rest| rest.strip_suffix('-'));
        has("task", task_def) || workflow.is_some_and(|name| has("workflow", name))
    }

    /// Returns the workflows of an application, including the one-task workflows by which clients run its tasks as
    /// jobs.
    pub(super) fn workflows(&self, tenant: &str, application: &str) -> Vec<String> {
        let owned = self.by_application.get(&(tenant.to_owned(), application.to_owned())).into_iter().flatten();
        let names = owned.filter(|(kind, _)| kind != "schedule").flat_map(|(kind, name)| covered_names(kind, name));
        names.filter(|(resource, _)| *resource == AclWorkflow).map(|(_, name)| name).collect()
    }

    /// Returns the principal with further ACLs for the definitions that its applications own in a tenant.
    pub fn resolve(&self, mut principal: Arc<Principal>, tenant: &str) -> Arc<Principal> {
        let added: Vec<_> = acls_in(&principal, tenant).iter().flat_map(|acl| self.named_acls(acl, tenant)).collect();
        if !added.is_empty() {
            let Principal { per_tenant_acls, global_acls, .. } = Arc::make_mut(&mut principal);
            if let Some(list) = per_tenant_acls.get_mut(tenant).or(global_acls.as_mut()) {
                list.acls.extend(added);
            }
        }
        principal
    }

    /// Returns the ACLs for single names that an ACL for an application stands for.
    fn named_acls(&self, acl: &ServerAcl, tenant: &str) -> Vec<ServerAcl> {
        let owned = application_of(acl).and_then(|name| self.by_application.get(&(tenant.to_owned(), name.to_owned())));
        let has = |resource: AclResource| acl.resources.contains(&(resource as i32));
        let names = owned.into_iter().flatten().flat_map(|(kind, name)| covered_names(kind, name));
        names
            .filter(|(resource, _)| has(*resource) || has(AclAllResources))
            .map(|(resource, name)| ServerAcl {
                resources: vec![resource as i32],
                allowed_actions: acl.allowed_actions.clone(),
                resource_filter: Some(ResourceFilter::Name(name)),
            })
            .collect()
    }
}

/// Returns the names that go with a definition. A task has the workflow `task-NAME`, which runs it alone as a job. A
/// workflow has the TaskDef `NAME-python-step`, which executes its activations.
fn covered_names(kind: &str, name: &str) -> Vec<(AclResource, String)> {
    let (task, workflow) = match kind {
        "task" => (name.to_owned(), format!("task-{name}")),
        "workflow" => (format!("{name}-{COMPUTING_TASK}"), name.to_owned()),
        "schedule" => return vec![(AclWorkflow, schedule_name(name))],
        _ => return Vec::new(),
    };
    vec![(AclTaskWorkerGroup, task.clone()), (AclTask, task), (AclWorkflow, workflow)]
}
