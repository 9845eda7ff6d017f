//! Determines the user that changes a user task. A request names a user, who may differ from the caller (06/U-45a).

use std::sync::Arc;

use lh_machine::admin::Account;
use tonic::Status;

use crate::frontend::{
    Caller,
    caller::{audit::CallAudit, authorization, identity::ANONYMOUS},
};

/// An authenticated caller of an RPC whose requests name the acting user.
#[derive(Clone)]
pub struct AuthenticatedUser {
    /// Name in the certificate, owner of the token, or `anonymous`.
    pub name: Arc<str>,
    /// Records the call if it acts for another user.
    pub audit: Option<Arc<CallAudit>>,
}

impl Caller {
    /// Returns the acting user: the caller, unless the request names another user. Without authentication, it is
    /// always the user that the request names. Errors: the caller may not act for other users.
    pub fn acting_user(&self, requested: String) -> Result<String, Status> {
        let Some(user) = &self.authenticated_user else { return Ok(requested) };
        if requested.is_empty() || requested == *user.name {
            return Ok(user.name.to_string());
        }
        authorization::authorize_acting_for_others(&self.principal, &self.tenant, &user.name)?;
        if let Some(audit) = &user.audit {
            audit.record_always();
        }
        Ok(requested)
    }

    /// Returns the caller as it is authenticated; `None` for `anonymous` (06/E-5720).
    pub fn account(&self) -> Option<Account> {
        let name = self.identity.as_deref()?.to_owned();
        let (issuer, subject) = self.claims.as_ref().map(|it| (it.issuer.clone(), it.subject.clone())).unzip();
        let (issuer, subject) = (issuer.unwrap_or_default(), subject.unwrap_or_default());
        Some(Account { name, issuer, subject, is_person: false })
    }

    /// Returns the caller's account only if its token has a subject (06/E-5700).
    pub fn token_account(&self) -> Option<Account> {
        self.account().filter(|account| !account.subject.is_empty())
    }

    /// Returns the caller's name if it forces a change and may override signatures, and otherwise an empty text.
    pub fn overrider(&self, is_forced: bool) -> String {
        if is_forced && authorization::may_override_signatures(&self.principal, &self.tenant) {
            self.identity.as_deref().unwrap_or(ANONYMOUS).to_owned()
        } else {
            String::new()
        }
    }

    /// Returns the caller's name if it acts on behalf of this user, and otherwise an empty text (06/E-4700).
    pub fn actor_for(&self, user_id: &str) -> String {
        match &self.authenticated_user {
            Some(caller) if *caller.name == *user_id => String::new(),
            Some(caller) => caller.name.to_string(),
            // Without authentication, a name counts only as long as `anonymous` may act for everybody.
            None if self.profile().may_act_for_others => String::new(),
            None => ANONYMOUS.to_owned(),
        }
    }
}
