//! Defines what the frontend needs from Python: handlers of cold RPCs, and the introspection of tokens.

use std::{pin::Pin, sync::Arc};

use tokio::sync::{oneshot, watch};
use tonic::Status;

use crate::{frontend::call_memory::MemoryReservation, ports::ShardError};

/// A request for a Python handler.
#[derive(Debug)]
pub struct ColdRequest {
    /// Name of the RPC, e.g. `PutTaskDef`.
    pub rpc: &'static str,
    /// The serialized request.
    pub request: bytes::Bytes,
    /// Tenant of the caller.
    pub tenant: String,
    /// Principal of the caller.
    pub principal: String,
    /// The serialized `admin.CallerProfile`.
    pub profile: Vec<u8>,
    /// Receives the serialized response.
    pub reply: oneshot::Sender<Result<Vec<u8>, Status>>,
    /// Memory of the call. It stays reserved while the request waits, even if the caller has disconnected.
    pub reservation: MemoryReservation,
}

/// Handles the RPCs that Python implements: those that are called for each deployment, search or administrative action.
pub trait ColdHandler: Send + Sync {
    /// Queues a call; never blocks. Errors: `Exhausted` if too many calls wait, `Unavailable` if the handlers have
    /// stopped.
    fn enqueue(&self, call: ColdRequest) -> Result<(), ShardError>;

    /// Returns a channel that changes as soon as the interpreter can run a thread; `None` if there is no interpreter.
    fn ping(&self) -> Option<watch::Receiver<()>> {
        None
    }
}

/// Owner of a token (08/N-5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenOwner {
    /// Name and groups of the owner.
    pub identity: AuthenticatedIdentity,
    /// Expiry of the token, in seconds since the epoch.
    pub expires_at_s: i64,
}

/// What a certificate or a token proves about a caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthenticatedIdentity {
    /// Name of the person or program, and the id of its Principal if it has one.
    pub name: Arc<str>,
    /// Further contents of a token; `None` for a certificate.
    pub claims: Option<Arc<TokenClaims>>,
}

impl AuthenticatedIdentity {
    /// Returns the groups and roles of the token.
    pub fn groups(&self) -> &[String] {
        self.claims.as_ref().map_or(&[], |claims| &claims.groups)
    }

    /// Returns whether two identities have the same name and groups, and hence the same rights.
    pub fn has_rights_of(&self, other: &Self) -> bool {
        self.name == other.name && self.groups() == other.groups()
    }
}

impl From<&str> for AuthenticatedIdentity {
    fn from(name: &str) -> Self {
        Self { name: name.into(), claims: None }
    }
}

/// What a token says about its owner, apart from the name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenClaims {
    /// Full name; may be empty.
    pub display_name: String,
    /// Groups and roles, ascending.
    pub groups: Vec<String>,
    /// Whether the provider has left out groups, because there are too many.
    pub has_omitted_groups: bool,
    /// The claim `iss`; may be empty.
    pub issuer: String,
    /// The claim `sub`; may be empty.
    pub subject: String,
    /// The e-mail address; may be empty.
    pub email: String,
}

/// Finds the owners of tokens.
pub trait IdentityProvider: Send + Sync {
    /// Requests the owner of a token. Errors: `UNAUTHENTICATED` if the token has no owner or is no longer active,
    /// others if the provider does not answer.
    fn introspect(&self, token: String) -> Pin<Box<dyn Future<Output = Result<TokenOwner, Status>> + Send>>;
}
