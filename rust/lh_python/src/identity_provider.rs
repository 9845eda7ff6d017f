//! Finds the owners of tokens in Python, on threads of their own, so that a slow identity provider blocks nothing else.

use std::{pin::Pin, sync::Arc};

use pyo3::prelude::*;
use tokio::sync::Semaphore;
use tonic::Status;

use lh_core::{
    environment,
    frontend::{
        cold_handler::{AuthenticatedIdentity, IdentityProvider, TokenClaims, TokenOwner},
        status,
    },
};

use crate::errors;

/// Maximum number of concurrent requests: each uses a thread, and the provider has other clients, too.
const CONCURRENT_REQUESTS_MAX: usize = 16;

/// A function of Python that returns the owner of a token (`littlehorse._server.ports.IdentityProvider`).
pub struct PythonIdentityProvider {
    introspect: Arc<Py<PyAny>>,
    permits: Arc<Semaphore>,
}

impl PythonIdentityProvider {
    /// Creates a provider that calls this function.
    pub fn new(introspect: Py<PyAny>) -> Self {
        Self { introspect: Arc::new(introspect), permits: Arc::new(Semaphore::new(CONCURRENT_REQUESTS_MAX)) }
    }
}

impl IdentityProvider for PythonIdentityProvider {
    fn introspect(&self, token: String) -> Pin<Box<dyn Future<Output = Result<TokenOwner, Status>> + Send>> {
        let (introspect, permits) = (self.introspect.clone(), self.permits.clone());
        Box::pin(async move {
            let permit = permits.acquire_owned().await.map_err(|_| status::identity_provider_unavailable())?;
            let task = tokio::task::spawn_blocking(move || {
                let result = Python::attach(|py| owner(py, &introspect, &token));
                drop(permit);
                result
            });
            task.await.unwrap_or_else(|_| Err(status::identity_provider_unavailable()))
        })
    }
}

/// The fields of `littlehorse._server.ports.TokenOwner`.
#[derive(FromPyObject)]
struct OwnerFields {
    name: String,
    expires_at: i64,
    groups: Vec<String>,
    display_name: String,
    has_omitted_groups: bool,
    issuer: String,
    subject: String,
    email: String,
}

fn owner(py: Python<'_>, introspect: &Py<PyAny>, token: &str) -> Result<TokenOwner, Status> {
    let result = introspect.call1(py, (token,)).and_then(|result| result.extract::<OwnerFields>(py));
    match result {
        Ok(OwnerFields {
            name,
            expires_at: expires_at_s,
            groups,
            display_name,
            has_omitted_groups,
            issuer,
            subject,
            email,
        }) => {
            let claims =
                Some(Arc::new(TokenClaims { display_name, groups, has_omitted_groups, issuer, subject, email }));
            Ok(TokenOwner { identity: AuthenticatedIdentity { name: name.into(), claims }, expires_at_s })
        }
        Err(error) => Err(errors::status_of(py, &error).unwrap_or_else(|| {
            // The text of an unexpected error may contain the token, so only its type is logged.
            environment::warn(format_args!("cannot check a token: {}", error.get_type(py)));
            status::identity_provider_unavailable()
        })),
    }
}
