//! Identifies the caller and the tenant of a request from its connection and its headers. Messages cannot change
//! either.

use std::{
    net::IpAddr,
    pin::Pin,
    sync::{Arc, PoisonError, RwLock},
    time::Duration,
};

use http::{HeaderMap, HeaderName, HeaderValue, header::AUTHORIZATION};
use imbl::{OrdMap, OrdSet};
use lh_machine::{admin::Application, pb};
use tokio::sync::watch;
use tonic::Status;

use crate::{
    frontend::{
        caller::{
            acting_user::AuthenticatedUser,
            applications::DefinitionOwners,
            audit::{AuditCaller, CallAudit},
            authorization::{self, NameFilter},
            groups::{self, GROUP_PREFIX},
            quotas::{ChangeKind, Quotas},
            stream_token::StreamToken,
            token_cache::TokenCache,
        },
        cold_handler::{AuthenticatedIdentity, TokenClaims},
        connection::{listener::ListenerContext, tls::common_names},
        limits,
        routes::Route,
        status,
    },
    ports::{Clock, MetaSnapshot},
};

/// Metadata key of the tenant, as gRPC sends it (08/T-1).
pub(super) const TENANT_HEADER: &str = "tenantid";

// The headers that are looked up for every call. A name that is given as text would be parsed each time.
static TENANT: HeaderName = HeaderName::from_static(TENANT_HEADER);
static BY_KEY: HeaderName = HeaderName::from_static("lh-by-key");
static OPEN_RUN: HeaderName = HeaderName::from_static("lh-open-run");
static EVENT_ID: HeaderName = HeaderName::from_static("lh-event-id");

/// Id of the Principal of callers at listeners without authentication (08/P-3).
pub const ANONYMOUS: &str = "anonymous";

/// Authentication method of a listener (08 section 5).
#[derive(Clone, Debug)]
pub enum Authentication {
    /// None: every caller is [`ANONYMOUS`] (08/N-1).
    None,
    /// By the name in the client's certificate (08/N-2).
    Certificate,
    /// By the token in each call (08/N-3).
    Token(Arc<TokenCache>),
}

/// Origin of a connection.
#[derive(Debug)]
pub struct ConnectionInfo {
    /// The listener that accepted it.
    pub listener: Arc<ListenerContext>,
    /// Its remote address.
    pub address: IpAddr,
    certificate: CertificateIdentity,
}

/// Content of a client's certificate.
#[derive(Debug)]
enum CertificateIdentity {
    Name(Arc<str>),
    NoName,
    SeveralNames,
    Unreadable,
}

/// Result of authentication. Authorization comes later.
pub enum AuthOutcome {
    /// The authenticated identity; `None` at a listener without authentication, where callers are `anonymous`.
    Identified(Option<AuthenticatedIdentity>),
    /// The call is rejected with this status.
    Rejected(Status),
    /// The identity provider has to be asked; resolves to the identity.
    Pending(Pin<Box<dyn Future<Output = Result<AuthenticatedIdentity, Status>> + Send>>),
}

impl ConnectionInfo {
    /// Describes a connection from this address, whose client has presented this certificate (DER).
    pub fn new(listener: Arc<ListenerContext>, address: IpAddr, certificate: Option<&[u8]>) -> Self {
        let certificate = match certificate.map(common_names) {
            Some(Ok(names)) => match names.as_slice() {
                [_, _, ..] => CertificateIdentity::SeveralNames,
                [name] if !name.is_empty() => CertificateIdentity::Name(name.as_str().into()),
                _ => CertificateIdentity::NoName,
            },
            // A missing certificate gets this far only where the listener requires none.
            Some(Err(_)) | None => CertificateIdentity::Unreadable,
        };
        Self { listener, address, certificate }
    }

    /// Authenticates a request with these headers (08 section 1, step 2).
    pub fn authenticate(&self, headers: &HeaderMap) -> AuthOutcome {
        match (&self.listener.authentication, &self.certificate) {
            (Authentication::None, _) => AuthOutcome::Identified(None),
            (Authentication::Certificate, CertificateIdentity::NoName) => {
                AuthOutcome::Rejected(status::certificate_without_name())
            }
            (Authentication::Certificate, CertificateIdentity::Name(name)) if name.starts_with(GROUP_PREFIX) => {
                AuthOutcome::Rejected(status::certificate_of_group())
            }
            (Authentication::Certificate, CertificateIdentity::Name(name)) => {
                AuthOutcome::Identified(Some(AuthenticatedIdentity { name: name.clone(), claims: None }))
            }
            (Authentication::Certificate, CertificateIdentity::SeveralNames) => {
                AuthOutcome::Rejected(status::certificate_with_several_names())
            }
            (Authentication::Certificate, CertificateIdentity::Unreadable) => {
                AuthOutcome::Rejected(status::invalid_certificate())
            }
            (Authentication::Token(tokens), _) => match token(headers) {
                Some(token) => tokens.authenticate(token, self.address),
                None => AuthOutcome::Rejected(status::no_token()),
            },
        }
    }

    /// Returns the token of an authenticated call that opens a stream, which must stay valid; `None` if the listener
    /// needs none.
    pub fn stream_token(&self, headers: &HeaderMap, caller: &Caller) -> Option<StreamToken> {
        let Authentication::Token(tokens) = &self.listener.authentication else { return None };
        Some(StreamToken::new(tokens.clone(), token(headers)?, caller.authenticated_identity()?, self.address))
    }

    /// Returns the user behind a call with this identity; `None` if the listener does not authenticate callers.
    pub fn authenticated_user(
        &self,
        identity: Option<&Arc<str>>,
        audit: Option<Arc<CallAudit>>,
    ) -> Option<AuthenticatedUser> {
        let is_authenticated = !matches!(self.listener.authentication, Authentication::None);
        let name = || identity.cloned().unwrap_or_else(|| ANONYMOUS.into());
        is_authenticated.then(|| AuthenticatedUser { name: name(), audit })
    }
}

/// Returns the token of a call, with or without `Bearer` before it (08/N-3).
fn token(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(AUTHORIZATION)?.to_str().ok()?.trim();
    let token = match value.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim(),
        _ => value,
    };
    (!token.is_empty() && !token.eq_ignore_ascii_case("bearer")).then_some(token)
}

/// Returns whether a user agent begins like that of the gRPC library for Java, Go, .NET or Node.js.
fn is_foreign_agent(agent: &[u8]) -> bool {
    let languages: [&[u8]; 5] = [b"java", b"go", b"dotnet", b"csharp", b"node"];
    agent.strip_prefix(b"grpc-").is_some_and(|rest| languages.iter().any(|language| rest.starts_with(language)))
}

/// Returns whether a call comes from our own client, without the header with which it asks for files inline.
fn takes_blob_names(headers: &HeaderMap) -> bool {
    let is_own = |agent: &http::HeaderValue| agent.as_bytes().starts_with(crate::ports::USER_AGENT.as_bytes());
    headers.get(http::header::USER_AGENT).is_some_and(is_own) && !headers.contains_key(&INLINE_FILES)
}

static INLINE_FILES: http::HeaderName = http::HeaderName::from_static("lh-inline-files");

/// The authenticated origin of a call, as the pipeline has determined it (08 section 1).
#[derive(Clone)]
pub struct Caller {
    /// Tenant of the call (08/T-1).
    pub tenant: String,
    /// Name in the certificate or owner of the token; `None` for `anonymous`.
    pub identity: Option<Arc<str>>,
    /// Further contents of the token.
    pub claims: Option<Arc<TokenClaims>>,
    /// The resolved Principal (08/P-3).
    pub principal: Arc<pb::Principal>,
    /// If `principal` unites several stored principals, such as those of the caller's groups, these are their ids.
    /// Otherwise empty (08/P-12).
    pub group_principals: Box<[String]>,
    /// Place in a trace of the run that the call starts, if that run is traced.
    pub trace: Option<Box<lh_machine::internal::TraceContext>>,
    /// The sender's id of the event with a correlation key that the call puts (05/E-86, E-6401).
    pub event_id: Option<Box<[u8]>>,
    /// Whether the sender of an event has addressed the run by a key that the user chose, and not by its id
    /// (03/E-1810).
    pub is_by_key: bool,
    /// Whether the sender of an event wants an error if its run cannot take it (05/E-7520).
    pub requires_open_run: bool,
    /// Whether the user agent is the gRPC library of another language than Python (03/E-6301).
    pub is_foreign: bool,
    /// Whether the caller is our own client, and has not asked for the content of files inline (03/E-9406).
    pub takes_blob_names: bool,
    /// Trace context of a call that starts a run which is not traced.
    pub unsampled_trace: Option<Box<lh_machine::internal::TraceContext>>,
    /// Addresses of all servers; only for RPCs that return them.
    pub worker_hosts: Box<[pb::LhHostInfo]>,
    /// The user behind the call; only for RPCs whose requests name the acting user, on listeners with authentication.
    pub authenticated_user: Option<AuthenticatedUser>,
    /// Limits the TaskDefs whose TaskRuns requests may refer to by id; `None` = all are allowed.
    pub task_run_filter: Option<Box<NameFilter>>,
    /// Digests that identify the code keys of a worker, the secrets with which it proves to belong to an application;
    /// only for the RPCs with which it registers and polls.
    pub key_digests: Box<[Vec<u8>]>,
}

impl Caller {
    /// Returns the id of the resolved Principal.
    pub fn principal_id(&self) -> &str {
        id_of(&self.principal)
    }

    /// Returns the ids of the stored principals whose rights the caller has.
    pub fn stored_principals(&self) -> impl Iterator<Item = &str> {
        let own = self.group_principals.is_empty().then(|| self.principal_id());
        own.into_iter().chain(self.group_principals.iter().map(String::as_str))
    }

    /// Returns the identity from which the principal was resolved.
    pub fn authenticated_identity(&self) -> Option<AuthenticatedIdentity> {
        Some(AuthenticatedIdentity { name: self.identity.clone()?, claims: self.claims.clone() })
    }

    /// Describes the caller in the audit log.
    pub fn audit_caller(&self, address: IpAddr) -> AuditCaller {
        let principal = audit_principal(&self.principal, &self.group_principals);
        AuditCaller { address, identity: self.identity.clone(), principal, tenant: self.tenant.clone() }
    }
}

/// Names the principals whose rights a caller has, for the audit log.
fn audit_principal(principal: &pb::Principal, group_principals: &[String]) -> String {
    if group_principals.is_empty() { id_of(principal).to_owned() } else { group_principals.join(", ") }
}

fn id_of(principal: &pb::Principal) -> &str {
    principal.id.as_ref().map_or("", |id| &id.id)
}

/// Tenants and principals, which each call needs: an immutable snapshot that is replaced when metadata changes.
#[derive(Debug, Default)]
pub struct Identities {
    snapshot: RwLock<Arc<IdentitySnapshot>>,
    change_sender: watch::Sender<()>,
}

/// Identities in the metadata at one moment.
#[derive(Clone, Debug, Default)]
pub struct IdentitySnapshot {
    /// The metadata from which the snapshot was made. The next one is made from its changes.
    pub metadata: MetaSnapshot,
    /// Names of the stored tenants.
    pub tenants: OrdSet<String>,
    /// The principal of callers that are not authenticated (08/P-3); `None` before the first objects are stored.
    pub anonymous: Option<Arc<pb::Principal>>,
    /// All principals by id.
    pub principals: OrdMap<String, Arc<pb::Principal>>,
    /// Quotas of tenants and principals.
    pub quotas: Quotas,
    /// The definitions of applications, which ACLs may refer to.
    pub owners: DefinitionOwners,
    /// The applications that have a code key, or are closed to workers without a key or grant; by tenant and name.
    pub applications: OrdMap<(String, String), Application>,
}

impl IdentitySnapshot {
    /// Returns the stored Principal of an identity. If it has none, or only an additive one, returns a Principal that
    /// unites this with the rights of its groups, and the ids of the united principals. An unknown identity thus has no
    /// rights (08/P-3, P-12, E-6212). Errors: [`ANONYMOUS`] is not stored yet, or the identity has that name.
    pub(super) fn principal(
        &self,
        identity: Option<&AuthenticatedIdentity>,
    ) -> Result<(Arc<pb::Principal>, Box<[String]>), Status> {
        let Some(identity) = identity else {
            return Ok((self.anonymous.clone().ok_or_else(status::initializing)?, Box::default()));
        };
        if *identity.name == *ANONYMOUS {
            return Err(status::reserved_name());
        }
        let own = self.principals.get(&*identity.name);
        if let Some(own) = own.filter(|own| !groups::is_additive(own)) {
            return Ok((own.clone(), Box::default()));
        }
        let of_group = |group: &String| self.principals.get(&format!("{GROUP_PREFIX}{group}"));
        let found: Vec<_> = own.into_iter().chain(identity.groups().iter().filter_map(of_group)).collect();
        if found.is_empty() && self.anonymous.is_none() {
            return Err(status::initializing());
        }
        let ids = found.iter().map(|principal| id_of(principal).to_owned()).collect();
        Ok((Arc::new(groups::unite(&identity.name, &found)), ids))
    }

    /// Returns the principal whose quota applies to a caller. Of several groups, that is the first with a quota.
    fn quota_principal<'a>(&self, caller: &'a Caller) -> &'a str {
        let of_group = caller.group_principals.iter().find(|id| self.quotas.has_quota(&caller.tenant, id));
        of_group.map_or(caller.principal_id(), String::as_str)
    }
}

impl Identities {
    /// The tenant that always exists, even before it is stored (08/T-3).
    pub const DEFAULT_TENANT: &str = "default";

    /// Resolves the caller with this identity and these headers. The last tenant header counts; without one it is
    /// `default` (08/T-1 to T-3).
    pub fn caller(&self, identity: Option<AuthenticatedIdentity>, headers: &HeaderMap) -> Result<Caller, Status> {
        let tenant = match tenant_header(headers) {
            None => Self::DEFAULT_TENANT,
            Some(value) => value.to_str().map_err(|_| status::tenant_not_allowed())?.trim(),
        };
        let snapshot = self.snapshot();
        if tenant != Self::DEFAULT_TENANT && !snapshot.tenants.contains(tenant) {
            return Err(status::tenant_not_allowed());
        }
        let (principal, group_principals) = snapshot.principal(identity.as_ref())?;
        let principal = snapshot.owners.resolve(principal, tenant);
        let (identity, claims) = identity.map_or((None, None), |identity| (Some(identity.name), identity.claims));
        Ok(Caller {
            tenant: tenant.to_owned(),
            identity,
            claims,
            principal,
            group_principals,
            trace: None,
            requires_open_run: headers.contains_key(&OPEN_RUN),
            is_by_key: headers.contains_key(&BY_KEY),
            is_foreign: headers.get(http::header::USER_AGENT).is_some_and(|agent| is_foreign_agent(agent.as_bytes())),
            takes_blob_names: takes_blob_names(headers),
            event_id: headers.get(&EVENT_ID).map(|value| value.as_bytes().into()),
            unsampled_trace: None,
            worker_hosts: Box::default(),
            authenticated_user: None,
            task_run_filter: None,
            key_digests: Box::default(),
        })
    }

    /// Describes a caller in the audit log that is refused because of its headers.
    pub fn audit_caller(
        &self,
        identity: Option<AuthenticatedIdentity>,
        headers: &HeaderMap,
        address: IpAddr,
    ) -> AuditCaller {
        let tenant = tenant_header(headers)
            .map_or(Self::DEFAULT_TENANT.into(), |value| String::from_utf8_lossy(value.as_bytes()));
        let tenant = tenant.trim().chars().take(limits::MAX_AUDIT_NAME_CHARS).collect();
        let found = self.snapshot().principal(identity.as_ref());
        let principal = found.map(|(principal, groups)| audit_principal(&principal, &groups)).unwrap_or_default();
        AuditCaller { address, identity: identity.map(|identity| identity.name), principal, tenant }
    }

    /// Charges a change to the quotas of a caller, see [`Quotas::charge`].
    pub fn charge(
        &self,
        caller: &Caller,
        kind: ChangeKind,
        clock: &dyn Clock,
        servers: impl Fn() -> usize,
    ) -> Option<Duration> {
        let snapshot = self.snapshot.read().unwrap_or_else(PoisonError::into_inner);
        if snapshot.quotas.is_empty() {
            return None;
        }
        let now = Duration::from_nanos(clock.monotonic_ns());
        snapshot.quotas.charge(&caller.tenant, snapshot.quota_principal(caller), kind, now, servers)
    }

    /// Describes the quotas of a caller for an error message.
    pub fn describe_quotas(&self, caller: &Caller) -> String {
        let snapshot = self.snapshot.read().unwrap_or_else(PoisonError::into_inner);
        snapshot.quotas.describe(&caller.tenant, snapshot.quota_principal(caller))
    }

    /// Returns how long the polls of a caller have to wait, see [`Quotas::poll_delay`].
    pub fn poll_delay(&self, caller: &Caller, clock: &dyn Clock, servers: impl Fn() -> usize) -> Duration {
        let snapshot = self.snapshot.read().unwrap_or_else(PoisonError::into_inner);
        if snapshot.quotas.is_empty() {
            return Duration::ZERO;
        }
        let now = Duration::from_nanos(clock.monotonic_ns());
        snapshot.quotas.poll_delay(&caller.tenant, snapshot.quota_principal(caller), now, servers)
    }

    /// Returns a future that becomes ready when identities change after this call.
    pub fn on_change(&self) -> IdentityChange {
        let mut changes = self.change_sender.subscribe();
        Box::pin(async move {
            if changes.changed().await.is_err() {
                // The frontend has been dropped, so nothing changes any more.
                std::future::pending::<()>().await;
            }
        })
    }

    /// Checks whether a caller that was authorized before would still be authorized, with the same permissions.
    pub fn recheck_permission(&self, caller: &Caller, route: &Route) -> Result<(), Status> {
        let snapshot = self.snapshot();
        let (principal, _) = snapshot.principal(caller.authenticated_identity().as_ref())?;
        let principal = snapshot.owners.resolve(principal, &caller.tenant);
        if *principal == *caller.principal {
            return Ok(());
        }
        match authorization::authorize(route, &principal, &caller.tenant)? {
            None => Ok(()),
            // The open call may use other names than the new ACLs allow, so the client has to start it again.
            Some(_) => Err(status::permissions_changed()),
        }
    }

    /// Returns the current snapshot.
    pub fn snapshot(&self) -> Arc<IdentitySnapshot> {
        self.snapshot.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Replaces the snapshot by that of the given metadata.
    pub fn update(&self, metadata: &MetaSnapshot) {
        self.replace(self.snapshot().updated(metadata));
    }

    /// Replaces the snapshot.
    pub fn replace(&self, snapshot: IdentitySnapshot) {
        *self.snapshot.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(snapshot);
        self.change_sender.send_replace(());
    }
}

/// Becomes ready when identities change.
pub type IdentityChange = Pin<Box<dyn Future<Output = ()> + Send>>;

fn tenant_header(headers: &HeaderMap) -> Option<&HeaderValue> {
    headers.get_all(&TENANT).iter().next_back()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::frontend::routes;

    fn headers(name: &'static str, values: &[&'static str]) -> HeaderMap {
        values.iter().map(|value| (http::HeaderName::from_static(name), HeaderValue::from_static(value))).collect()
    }

    fn principal(id: &str) -> Arc<pb::Principal> {
        Arc::new(pb::Principal { id: Some(pb::PrincipalId { id: id.into() }), ..Default::default() })
    }

    fn identities() -> Identities {
        let identities = Identities::default();
        identities.replace(IdentitySnapshot {
            tenants: OrdSet::unit("acme".to_owned()),
            anonymous: Some(principal(ANONYMOUS)),
            principals: OrdMap::unit("ann".to_owned(), principal("ann")),
            ..IdentitySnapshot::default()
        });
        identities
    }

    /// 08/G-2: an open stream ends with the permission of its caller, also if that was unknown and is now a stored
    /// principal.
    #[tokio::test]
    async fn permissions_are_rechecked() {
        let identities = identities();
        let poll = routes::find("PollTask").unwrap();
        let caller = |id: &str| identities.caller(Some(id.into()), &HeaderMap::new()).unwrap();
        let (ann, bob) = (caller("ann"), caller("bob"));
        let is_allowed = |caller: &Caller| identities.recheck_permission(caller, poll).is_ok();
        assert!(is_allowed(&ann) && is_allowed(&bob), "their Principals are unchanged");
        let (change, anonymous) = (identities.on_change(), Some(principal(ANONYMOUS)));
        identities.replace(IdentitySnapshot {
            anonymous,
            principals: OrdMap::unit("bob".into(), principal("bob")),
            ..IdentitySnapshot::default()
        });
        change.await;
        assert!(!is_allowed(&ann), "the principal was deleted");
        assert!(!is_allowed(&bob), "the stream was opened by an unknown caller");
    }

    /// 08/T-1, T-2: no header, one, several, surrounding blanks.
    #[test]
    fn tenant_of_a_call() {
        for (values, expected) in [
            (&[][..], "default"),
            (&["default"], "default"),
            (&["acme"], "acme"),
            (&["acme", "acme"], "acme"),
            (&["other", "acme"], "acme"),
            (&[" acme "], "acme"),
        ] {
            let caller = identities().caller(None, &headers(TENANT_HEADER, values)).unwrap();
            assert_eq!(caller.tenant, expected, "{values:?}");
        }
    }

    /// 08/T-3: unknown and empty names.
    #[test]
    fn unknown_tenants_are_denied() {
        for values in [&["other"][..], &[""], &[" "], &["default", "other"], &["Default"]] {
            let error = identities().caller(None, &headers(TENANT_HEADER, values)).map(drop).unwrap_err();
            assert_eq!(error.code(), tonic::Code::PermissionDenied, "{values:?}");
            assert_eq!(error.message(), "Tenant not allowed");
        }
    }

    /// 08/P-3: only a call without an identity is `anonymous`, and none is served before that principal is stored.
    #[test]
    fn unknown_identities_are_not_anonymous() {
        let resolved = |id: Option<&str>| {
            identities().caller(id.map(Into::into), &HeaderMap::new()).unwrap().principal_id().to_owned()
        };
        assert_eq!([resolved(None), resolved(Some("bob")), resolved(Some("ann"))], [ANONYMOUS, "bob", "ann"]);
        assert!(identities().caller(Some(ANONYMOUS.into()), &HeaderMap::new()).is_err());
        let error = Identities::default().caller(None, &HeaderMap::new()).map(drop).unwrap_err();
        assert_eq!((error.code(), error.message()), (tonic::Code::Unavailable, "Server Initializing"));
    }

    /// 08/N-3: tokens with and without `Bearer` in any case, and missing ones.
    #[test]
    fn token_of_a_call() {
        for (value, expected) in [
            ("abc", Some("abc")),
            ("Bearer abc", Some("abc")),
            ("bearer  abc ", Some("abc")),
            ("BEARER abc", Some("abc")),
            ("", None),
            (" ", None),
            ("Bearer", None),
            ("Bearer ", None),
        ] {
            assert_eq!(token(&headers("authorization", &[value])), expected, "{value:?}");
        }
        assert_eq!(token(&HeaderMap::new()), None);
    }
}
