//! Determines which user tasks a caller may see and change (08/A-11).

use std::collections::BTreeSet;

use lh_machine::{
    admin::CallerProfile,
    pb::{
        AclAction::{Read, Run, WriteMetadata},
        AclResource::{AclUserTask, AclWorkflow},
    },
};

use crate::frontend::{
    Caller,
    caller::{
        authorization::{has_grant_for_all_names, inbox_grants, may_override_signatures},
        on_call,
    },
};

impl Caller {
    /// Describes the caller and its rights over user tasks in its tenant.
    pub fn profile(&self) -> CallerProfile {
        let has = |resource, action| has_grant_for_all_names(&self.principal, &self.tenant, (resource, action));
        let claims = self.claims.as_deref().cloned().unwrap_or_default();
        // Without an identity, no task is the caller's own.
        let grants: Vec<&str> =
            inbox_grants(&self.principal, &self.tenant).filter(|_| self.identity.is_some()).collect();
        let of_token = claims.groups.iter().map(String::as_str).filter(|_| grants.contains(&""));
        let groups: BTreeSet<&str> = grants.iter().copied().filter(|group| !group.is_empty()).chain(of_token).collect();
        CallerProfile {
            user_id: self.identity.as_deref().unwrap_or_default().to_owned(),
            principals: self.stored_principals().map(str::to_owned).collect(),
            has_inbox: !grants.is_empty(),
            groups: groups.into_iter().map(str::to_owned).collect(),
            may_read_all_tasks: has(AclUserTask, Read),
            may_change_all_tasks: has(AclUserTask, Run),
            may_act_for_others: has(AclUserTask, WriteMetadata),
            may_read_runs: has(AclWorkflow, Read),
            on_call_applications: on_call::applications(self).map(str::to_owned).collect(),
            is_confined: false,
            may_override_signatures: may_override_signatures(&self.principal, &self.tenant),
            account: self.token_account(),
            display_name: claims.display_name,
            email: claims.email,
            token_groups: claims.groups,
            has_omitted_groups: claims.has_omitted_groups,
        }
    }
}
