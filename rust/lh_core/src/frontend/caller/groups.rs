//! Gives a caller the rights of the groups in its token, unless its own principal replaces them (08/P-12, E-6212).

use std::{collections::BTreeSet, sync::Arc};

use lh_machine::pb::{Principal, PrincipalId, ServerAcLs, server_acl::ResourceFilter};

use crate::frontend::caller::authorization::is_admin;

/// Beginning of the id of a Principal that stands for a group or role.
pub const GROUP_PREFIX: &str = "group:";

/// The name in an ACL that makes its principal add to the rights which a caller would have without it.
const ADDITIVE_NAME: &str = "inherit/";

/// Returns whether a principal adds to a caller's other rights, instead of replacing them.
pub fn is_additive(principal: &Principal) -> bool {
    let mut acls = principal.per_tenant_acls.values().flat_map(|list| &list.acls);
    acls.any(|acl| matches!(&acl.resource_filter, Some(ResourceFilter::Name(name)) if name == ADDITIVE_NAME))
}

/// Returns a Principal with this id that has, in each tenant, the rights of all these principals there.
pub fn unite(id: &str, principals: &[&Arc<Principal>]) -> Principal {
    let acls_in = |tenant: Option<&String>| {
        let lists = principals.iter().filter_map(|principal| {
            tenant.and_then(|tenant| principal.per_tenant_acls.get(tenant)).or(principal.global_acls.as_ref())
        });
        let mut acls = Vec::new();
        for acl in lists.flat_map(|list| &list.acls) {
            if !acls.contains(acl) {
                acls.push(acl.clone());
            }
        }
        ServerAcLs { acls }
    };
    // ACLs for a tenant would keep an admin from managing principals there (08/A-6), and add no right.
    let has_admin = principals.iter().any(|principal| is_admin(principal) && principal.per_tenant_acls.is_empty());
    let tenants: BTreeSet<&String> =
        principals.iter().filter(|_| !has_admin).flat_map(|principal| principal.per_tenant_acls.keys()).collect();
    Principal {
        id: Some(PrincipalId { id: id.to_owned() }),
        created_at: principals.first().and_then(|principal| principal.created_at),
        per_tenant_acls: tenants.into_iter().map(|tenant| (tenant.clone(), acls_in(Some(tenant)))).collect(),
        global_acls: Some(acls_in(None)),
    }
}
