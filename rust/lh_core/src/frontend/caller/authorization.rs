//! Checks what a Principal may do: the grant in the route table against its ACLs (08 section 4).
//!
//! A *grant* is a resource with an action, such as RUN over ACL_TASK. A check has one of three results: the call is
//! refused, it is allowed for all definitions, or it is allowed only for certain names, such as the prefix `billing-`.
//! The request has not been read at that point, so the last result is a [`NameFilter`], which is applied to each
//! message later. If a message names only a TaskRun, its handler looks up the TaskDef and applies the filter.

use bytes::Bytes;
use lh_machine::pb::{
    AclAction::{self, AllActions},
    AclResource::{self, AclAllResources, AclPrincipal, AclQuota, AclTenant},
    Principal, ServerAcl,
    server_acl::ResourceFilter,
};
use lh_machine::{extensions::COMPUTING_TASK, step_queues};
use tonic::Status;

use crate::frontend::{
    caller::{
        applications,
        request_names::{self, RequestedName},
    },
    routes::{Handler, HotRpc, Route},
    status,
};

/// Grant that a worker needs for its task.
pub const TASK_RUN: (AclResource, AclAction) = (AclResource::AclTask, AclAction::Run);

/// Beginning of the name in an ACL that grants an inbox. No definition has a name with a slash (08/A-11).
const INBOX_NAME: &str = "inbox/";

/// The name in an ACL that grants the right `override-signatures` (06/E-5711).
const OVERRIDE_NAME: &str = "signatures/override";

/// Beginning of the name or prefix in an ACL that grants the role `requester` for some workflows (08/E-6211).
const REQUESTER_NAME: &str = "requester/";

/// RPCs that a requester may call. `StartWfRun` is missing, because it can replace or read the run of another person.
const REQUESTER_RPCS: &[&str] = &["GetLatestWfSpec", "GetWfSpec", "RunWf", "SearchWfSpec"];

/// Limits the names that the messages of a call may refer to (08/A-5).
#[derive(Clone, Debug)]
pub struct NameFilter {
    rpc: &'static str,
    needed: (AclResource, AclAction),
    tenant: String,
    names: AllowedNames,
    source: NameSource,
}

/// Origin of the name that a request refers to.
#[derive(Clone, Copy, Debug)]
enum NameSource {
    /// The request contains it.
    Request(request_names::NameExtractor),
    /// The request contains the id of a TaskRun, whose TaskDef has the name. The handler has to look it up.
    TaskRun,
}

impl NameFilter {
    /// Refuses a request that contains any other name.
    pub fn check(&self, request: &Bytes) -> Result<(), Status> {
        let NameSource::Request(extract_name) = self.source else { return Ok(()) };
        let requested = extract_name(request.clone()).map_err(|error| status::malformed_request(self.rpc, &error))?;
        self.check_name(&requested)
    }

    /// Returns whether the handler has to call [`Self::check_task_def`].
    pub fn needs_task_def(&self) -> bool {
        matches!(self.source, NameSource::TaskRun)
    }

    /// Refuses a request about a TaskRun of any other TaskDef.
    pub fn check_task_def(&self, name: String) -> Result<(), Status> {
        self.check_name(&RequestedName::Exact(name))
    }

    /// Refuses a poll that could get the tasks of any other TaskDef, or the steps of any other workflow.
    pub fn check_poll(&self, poll: &lh_machine::pb::PollTaskRequest) -> Result<(), Status> {
        self.check_name(&RequestedName::of_poll(poll))
    }

    fn check_name(&self, requested: &RequestedName) -> Result<(), Status> {
        self.names.check(requested).map_err(|what| status::name_not_allowed(self.needed, &self.tenant, &what))
    }
}

/// Checks whether a principal may call an RPC in a tenant (08 section 1, steps 5 and 6). Returns the names that its
/// requests may refer to; `None` = all.
pub fn authorize(route: &Route, principal: &Principal, tenant: &str) -> Result<Option<NameFilter>, Status> {
    let Some(grant) = route.grant else { return Ok(None) };
    if route.handler == Handler::ColdLongRunning && !is_admin(principal) {
        // These RPCs affect all tenants, so all rights in one tenant are not enough.
        return Err(status::missing_permissions(grant, None));
    }
    if route.is_inbox() {
        // The handlers compare each task with the profile of the caller.
        let is_allowed =
            has_grant_for_all_names(principal, tenant, grant) || inbox_grants(principal, tenant).next().is_some();
        return if is_allowed { Ok(None) } else { Err(status::no_inbox(grant, tenant)) };
    }
    if applications::is_needed_by_application(route.name, principal, tenant) {
        return Ok(None);
    }
    let mut needed = grant;
    let mut names = allowed_names(principal, tenant, needed);
    if route.handler == Handler::Hot(HotRpc::RegisterTaskWorker) && !matches!(names, Ok(AllowedNames::All)) {
        // The contract's grant is for workflows, but a worker needs no more than the right to run its task (08/A-10).
        needed = TASK_RUN;
        names = allowed_names(principal, tenant, needed);
    }
    if route.handler == Handler::Hot(HotRpc::GetTaskWorkerGroup) && may_run_task(principal, tenant, COMPUTING_TASK) {
        // A worker must see which child workflows have workers of their own (04/TW-82).
        let step_groups = ResourceFilter::Prefix(step_queues::of_workflow(""));
        names = Ok(names.unwrap_or(AllowedNames::Matching(Vec::new())).with(step_groups));
    }
    if !matches!(names, Ok(AllowedNames::All)) && REQUESTER_RPCS.contains(&route.name) {
        for requested in requested_workflows(principal, tenant) {
            names = Ok(names.unwrap_or(AllowedNames::Matching(Vec::new())).with(requested));
        }
    }
    let names = names?;
    if names == AllowedNames::All {
        return Ok(None);
    }
    let filter = |source| Ok(Some(NameFilter { rpc: route.name, needed, tenant: tenant.to_owned(), names, source }));
    match request_names::name_extractor(route) {
        Some(extract_name) => filter(NameSource::Request(extract_name)),
        None if route.names_task_run() => filter(NameSource::TaskRun),
        None => Err(status::name_not_allowed(needed, tenant, &format!("{} names no definition", route.name))),
    }
}

/// Checks whether a principal may upload files, which needs a right with which it could then pass one on (03/E-9402).
pub fn authorize_upload(principal: &Principal, tenant: &str) -> Result<(), Status> {
    use AclResource::{AclExternalEvent, AclTask, AclUserTask, AclWorkflow};
    let runs =
        |acl| [AclWorkflow, AclTask, AclUserTask, AclExternalEvent].iter().any(|it| grants(acl, (*it, AclAction::Run)));
    if acls_in(principal, tenant).iter().any(runs) {
        return Ok(());
    }
    Err(status::missing_permissions((AclWorkflow, AclAction::Run), Some(tenant)))
}

/// Checks whether a principal may download the files whose names it has, which needs any right in the tenant (03/E-9405).
pub fn authorize_download(principal: &Principal, tenant: &str) -> Result<(), Status> {
    if acls_in(principal, tenant).is_empty() {
        return Err(status::missing_permissions((AclResource::AclWorkflow, AclAction::Read), Some(tenant)));
    }
    Ok(())
}

/// Returns whether a principal may be a worker of a TaskDef.
pub fn may_run_task(principal: &Principal, tenant: &str, task_def: &str) -> bool {
    let name = RequestedName::Exact(task_def.to_owned());
    allowed_names(principal, tenant, TASK_RUN).is_ok_and(|names| names.check(&name).is_ok())
}

/// Checks whether a caller may change user tasks in the name of other users, which needs the right to assign the tasks
/// to them.
pub fn authorize_acting_for_others(principal: &Principal, tenant: &str, caller: &str) -> Result<(), Status> {
    let needed = (AclResource::AclUserTask, AclAction::WriteMetadata);
    match allowed_names(principal, tenant, needed) {
        Ok(AllowedNames::All) => Ok(()),
        _ => Err(status::other_user_not_allowed(needed, tenant, caller)),
    }
}

/// Returns whether a principal has a grant in a tenant, whatever the name of the definition is.
pub fn has_grant_for_all_names(principal: &Principal, tenant: &str, needed: (AclResource, AclAction)) -> bool {
    matches!(allowed_names(principal, tenant, needed), Ok(AllowedNames::All))
}

/// Yields the group that each right `inbox` of a principal names. An empty name stands for the groups of the token.
pub fn inbox_grants<'a>(principal: &'a Principal, tenant: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let granting =
        acls_in(principal, tenant).iter().filter(|acl| grants(acl, (AclResource::AclUserTask, AclAction::Run)));
    granting.filter_map(|acl| match &acl.resource_filter {
        Some(ResourceFilter::Name(name)) => name.strip_prefix(INBOX_NAME),
        _ => None,
    })
}

/// Yields the workflows that a principal may start as a requester.
pub(super) fn requested_workflows<'a>(
    principal: &'a Principal,
    tenant: &str,
) -> impl Iterator<Item = ResourceFilter> + use<'a> {
    let granting =
        acls_in(principal, tenant).iter().filter(|acl| grants(acl, (AclResource::AclWorkflow, AclAction::Run)));
    granting.filter_map(|acl| match acl.resource_filter.as_ref()? {
        ResourceFilter::Name(name) => Some(ResourceFilter::Name(name.strip_prefix(REQUESTER_NAME)?.to_owned())),
        ResourceFilter::Prefix(prefix) => Some(ResourceFilter::Prefix(prefix.strip_prefix(REQUESTER_NAME)?.to_owned())),
    })
}

/// Returns whether a principal may force changes of signed values. That needs the right `override-signatures`, or all
/// rights.
pub fn may_override_signatures(principal: &Principal, tenant: &str) -> bool {
    let is_own_right = |acl: &ServerAcl| {
        grants(acl, (AclResource::AclWorkflow, AclAction::Run))
            && matches!(&acl.resource_filter, Some(ResourceFilter::Name(name)) if name == OVERRIDE_NAME)
    };
    is_admin(principal) || acls_in(principal, tenant).iter().any(|acl| is_own_right(acl) || grants_everything(acl))
}

/// Returns the ACLs that apply in a tenant (08/A-1).
pub(super) fn acls_in<'a>(principal: &'a Principal, tenant: &str) -> &'a [ServerAcl] {
    principal.per_tenant_acls.get(tenant).or(principal.global_acls.as_ref()).map_or(&[], |acls| &acls.acls)
}

/// Returns whether an ACL has both the resource and the action (08/A-2).
pub(super) fn grants(acl: &ServerAcl, (resource, action): (AclResource, AclAction)) -> bool {
    acl.resources.iter().any(|one| *one == resource as i32 || *one == AclAllResources as i32)
        && acl.allowed_actions.iter().any(|one| *one == action as i32 || *one == AllActions as i32)
}

/// Names that a grant covers.
#[derive(Clone, Debug, PartialEq)]
enum AllowedNames {
    /// All names.
    All,
    /// Definitions with these names or prefixes (08/A-5).
    Matching(Vec<ResourceFilter>),
}

impl AllowedNames {
    /// Returns these names and those of a further filter.
    fn with(mut self, filter: ResourceFilter) -> Self {
        if let Self::Matching(filters) = &mut self {
            filters.push(filter);
        }
        self
    }

    /// Checks the name in a request. Errors: the reason for a refusal.
    fn check(&self, requested: &RequestedName) -> Result<(), String> {
        let Self::Matching(filters) = self else { return Ok(()) };
        let fits = |filter: &ResourceFilter| match (filter, requested) {
            (ResourceFilter::Name(name), RequestedName::Exact(one)) => name == one,
            (ResourceFilter::Prefix(prefix), RequestedName::Exact(text) | RequestedName::Prefix(text)) => {
                // A search for `application/NAME` finds workflows of any name, which the prefix `app` must not cover.
                let is_application = |name: &str| name.starts_with(applications::APPLICATION_NAME);
                text.starts_with(prefix) && (is_application(prefix) || !is_application(text))
            }
            (ResourceFilter::Name(_), RequestedName::Prefix(_)) => false,
        };
        if filters.iter().any(fits) {
            return Ok(());
        }
        Err(match requested {
            RequestedName::Exact(name) => format!("{name:?} is not one of them"),
            RequestedName::Prefix(prefix) => format!("the names that begin with {prefix:?} include others"),
        })
    }
}

/// Returns whether a principal has all rights in all tenants (08/P-4).
pub fn is_admin(principal: &Principal) -> bool {
    principal.global_acls.iter().flat_map(|acls| &acls.acls).any(grants_everything)
}

fn grants_everything(acl: &ServerAcl) -> bool {
    covers_all_names(acl)
        && acl.resources.contains(&(AclAllResources as i32))
        && acl.allowed_actions.contains(&(AllActions as i32))
}

/// Returns the names for which a principal has a grant in a tenant (08/A-1 to A-6). Errors: there are none.
fn allowed_names(
    principal: &Principal,
    tenant: &str,
    needed: (AclResource, AclAction),
) -> Result<AllowedNames, Status> {
    let (resource, _) = needed;
    if principal.per_tenant_acls.contains_key(tenant) && matches!(resource, AclPrincipal | AclTenant | AclQuota) {
        return Err(status::only_from_another_tenant(resource, tenant));
    }
    if is_admin(principal) {
        return Ok(AllowedNames::All);
    }
    let mut names = Vec::new();
    for acl in acls_in(principal, tenant).iter().filter(|acl| grants(acl, needed)) {
        match &acl.resource_filter {
            Some(ResourceFilter::Name(name)) if name.starts_with(INBOX_NAME) => {}
            Some(filter) if !covers_all_names(acl) => names.push(filter.clone()),
            _ => return Ok(AllowedNames::All),
        }
    }
    if names.is_empty() {
        let is_global = matches!(resource, AclPrincipal | AclTenant | AclQuota);
        Err(status::missing_permissions(needed, (!is_global).then_some(tenant)))
    } else {
        Ok(AllowedNames::Matching(names))
    }
}

/// Returns whether an ACL covers all names: an empty filter counts as none (08/A-5).
fn covers_all_names(acl: &ServerAcl) -> bool {
    match &acl.resource_filter {
        None => true,
        Some(ResourceFilter::Name(text) | ResourceFilter::Prefix(text)) => text.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use lh_machine::pb::{
        AclAction::{Read, Run, WriteMetadata},
        AclResource::{AclTask, AclWorkflow},
        ServerAcLs,
    };

    use super::*;
    use crate::frontend::routes;

    fn acl(resource: AclResource, action: AclAction) -> ServerAcl {
        ServerAcl { resources: vec![resource as i32], allowed_actions: vec![action as i32], resource_filter: None }
    }

    fn principal(global: Vec<ServerAcl>, acme: Option<Vec<ServerAcl>>) -> Principal {
        Principal {
            global_acls: Some(ServerAcLs { acls: global }),
            per_tenant_acls: acme.map(|acls| ("acme".to_owned(), ServerAcLs { acls })).into_iter().collect(),
            ..Default::default()
        }
    }

    /// 08/A-2, A-4: one ACL must have both resource and action, and no action implies another.
    #[test]
    fn one_acl_must_have_resource_and_action() {
        let entries = vec![acl(AclWorkflow, Read), acl(AclTask, WriteMetadata), acl(AclAllResources, Run)];
        let is_allowed =
            |resource, action| allowed_names(&principal(entries.clone(), None), "default", (resource, action)).is_ok();
        assert!(
            is_allowed(AclWorkflow, Read)
                && is_allowed(AclTask, WriteMetadata)
                && is_allowed(AclTask, Run)
                && is_allowed(AclTenant, Run)
        );
        assert!(!is_allowed(AclWorkflow, WriteMetadata) && !is_allowed(AclTask, Read));
    }

    /// 08/A-1, A-6, P-4: the ACLs for a tenant replace the global ones, and give even admins no access to resources
    /// without a tenant.
    #[test]
    fn acls_of_the_tenant_replace_global_ones() {
        let one = principal(vec![acl(AclWorkflow, Read)], Some(vec![acl(AclAllResources, AllActions)]));
        assert!(!is_admin(&one));
        assert!(
            allowed_names(&one, "acme", (AclTask, Run)).is_ok()
                && allowed_names(&one, "default", (AclTask, Run)).is_err()
        );
        assert!(allowed_names(&one, "acme", (AclTenant, Read)).is_err());
        let backup = routes::find_admin("/lhadmin.Admin/Backup").unwrap();
        assert!(authorize(backup, &one, "acme").is_err(), "a backup has the data of all tenants");
        let admin = principal(vec![acl(AclAllResources, AllActions)], Some(vec![]));
        assert!(is_admin(&admin) && allowed_names(&admin, "acme", (AclTask, Run)).is_ok());
        let error = allowed_names(&admin, "acme", (AclPrincipal, Read)).unwrap_err();
        assert_eq!(error.code(), tonic::Code::PermissionDenied);
        assert!(allowed_names(&admin, "default", (AclPrincipal, Read)).is_ok());
    }

    /// 08/A-5: a filter never grants more than it names; an empty filter counts as none.
    #[test]
    fn filters_limit_names() {
        let filtered = |filter| ServerAcl { resource_filter: Some(filter), ..acl(AclWorkflow, Run) };
        let found = |filters: Vec<ResourceFilter>| {
            let principal = principal(filters.into_iter().map(filtered).collect(), None);
            allowed_names(&principal, "default", (AclWorkflow, Run)).unwrap()
        };
        assert_eq!(found(vec![ResourceFilter::Name(String::new())]), AllowedNames::All);
        let names = found(vec![ResourceFilter::Name("order".into()), ResourceFilter::Prefix("pay-".into())]);
        let is_allowed = |requested: RequestedName| names.check(&requested).is_ok();
        assert!(is_allowed(RequestedName::Exact("order".into())) && is_allowed(RequestedName::Exact("pay-in".into())));
        assert!(is_allowed(RequestedName::Prefix("pay-i".into())));
        assert!(
            !is_allowed(RequestedName::Exact("order-2".into())) && !is_allowed(RequestedName::Prefix("order".into()))
        );
        assert!(!is_allowed(RequestedName::Prefix("pay".into())));
        let everything =
            ServerAcl { resource_filter: Some(ResourceFilter::Prefix("a".into())), ..acl(AclAllResources, AllActions) };
        assert!(!is_admin(&principal(vec![everything], None)));
    }
}
