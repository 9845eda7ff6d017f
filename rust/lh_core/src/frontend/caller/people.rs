//! Reads what the metadata says about people: whose deputy a user is, and whether a caller is a person.

use http::{HeaderMap, HeaderValue};
use lh_machine::{
    admin::{Absence, Account, CallerProfile, SignIn},
    key::{self, MetaKind},
    version::DEPUTIES,
};
use prost::Message;

use crate::{
    frontend::{
        Caller, Frontend,
        caller::{
            authorization,
            identity::{Identities, IdentitySnapshot, TENANT_HEADER},
        },
        cold_handler::{AuthenticatedIdentity, TokenClaims},
    },
    ports::MetaSnapshot,
};

/// Returns the absent people whose deputy a user is at present. A deputy's deputy is not among them (06/E-9122).
pub fn absent_people(frontend: &Frontend, tenant: &str, deputy: &str) -> Vec<Account> {
    let (snapshot, now_ms) = (frontend.parts.identities.snapshot(), frontend.parts.clock.wall_ms());
    let prefix = key::meta_prefix(MetaKind::Absence, tenant);
    let entries = snapshot.metadata.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
    // An entry that cannot be read gives no right.
    let absences = entries.filter_map(|(_, entry)| Absence::decode(&*entry.value).ok());
    let present = absences.filter(|it| it.deputy == deputy && (it.from_ms..it.until_ms).contains(&now_ms));
    present.filter_map(|absence| absence.person).collect()
}

/// Returns the caller as the starter of a run. The runs of programs are left out of the index of cases, because they
/// can be very many (06/E-9140).
pub fn starter(frontend: &Frontend, caller: &Caller) -> Option<Account> {
    let account = caller.account()?;
    let has_signed_in = || {
        frontend.parts.identities.snapshot().metadata.contains_key(&key::meta(MetaKind::SignIn, "", &account.name, &[]))
    };
    let is_person = caller.claims.as_ref().is_some_and(|claims| !claims.email.is_empty())
        || authorization::requested_workflows(&caller.principal, &caller.tenant).next().is_some()
        || has_signed_in();
    let is_person = is_person && frontend.parts.machine_version.get().is_at_least(DEPUTIES);
    Some(Account { is_person, ..account })
}

/// Returns the profiles that people would have if they called now with the groups of these sign-ins. A name that could
/// not call gets a profile without rights.
pub fn profiles(metadata: &MetaSnapshot, tenant: &str, sign_ins: Vec<SignIn>) -> Vec<CallerProfile> {
    let identities = Identities::default();
    identities.replace(IdentitySnapshot::default().updated(metadata));
    let profile = |SignIn { account, groups, .. }| {
        let mut headers = HeaderMap::new();
        headers.insert(TENANT_HEADER, HeaderValue::from_str(tenant).ok()?);
        let claims = Some(TokenClaims { groups, ..TokenClaims::default() }.into());
        let Account { name, .. } = account?;
        Some(identities.caller(Some(AuthenticatedIdentity { name: name.into(), claims }), &headers).ok()?.profile())
    };
    sign_ins.into_iter().map(|sign_in| profile(sign_in).unwrap_or_default()).collect()
}
