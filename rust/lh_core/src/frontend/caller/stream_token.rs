//! Checks the token of a poll stream before each task is sent: a stream can be open for months, a token is valid for
//! minutes.

use std::{
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use tonic::Status;

use crate::frontend::{
    caller::{identity::AuthOutcome, token_cache::TokenCache},
    cold_handler::AuthenticatedIdentity,
    limits, status,
};

/// The token that a stream was opened with.
///
/// A token that is revoked ends the stream. A token that expires is replaced by any newer token that the same principal
/// uses at the same address, with the same groups: published workers get a new token for their next call, but reconnect
/// only after a minute.
pub struct StreamToken {
    shared: Arc<StreamTokenParts>,
    /// Time on the monotonic clock until which no check is needed.
    checked_until: Duration,
    check: Option<TokenCheck>,
}

/// Resolves to the time until which no other check is needed.
type TokenCheck = Pin<Box<dyn Future<Output = Result<Duration, Status>> + Send>>;

struct StreamTokenParts {
    tokens: Arc<TokenCache>,
    token: String,
    identity: AuthenticatedIdentity,
    address: IpAddr,
    /// Expiry of the token in seconds since the epoch.
    expires_at_s: i64,
}

impl StreamToken {
    /// Remembers a token that was just authenticated.
    pub fn new(tokens: Arc<TokenCache>, token: &str, identity: AuthenticatedIdentity, address: IpAddr) -> Self {
        let expires_at_s = tokens.expiry_of(token).unwrap_or(i64::MAX);
        let shared = Arc::new(StreamTokenParts { tokens, token: token.to_owned(), identity, address, expires_at_s });
        Self { shared, checked_until: Duration::ZERO, check: None }
    }

    /// Checks whether the stream may still get tasks. Errors: the token was revoked, or it has expired without a
    /// successor.
    pub fn poll_valid(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if self.shared.tokens.now() < self.checked_until {
            return Poll::Ready(Ok(()));
        }
        let shared = &self.shared;
        let check = self.check.get_or_insert_with(|| Box::pin(shared.clone().check()));
        let outcome = ready!(check.as_mut().poll(context));
        self.check = None;
        self.checked_until = outcome?;
        Poll::Ready(Ok(()))
    }
}

impl StreamTokenParts {
    async fn check(self: Arc<Self>) -> Result<Duration, Status> {
        let tokens = &self.tokens;
        let expires_at_s = if tokens.remaining_time(self.expires_at_s).is_zero() {
            tokens.newest_expiry(&self.identity, self.address).ok_or_else(status::token_expired)?
        } else {
            let identity = match tokens.authenticate(&self.token, self.address) {
                AuthOutcome::Identified(identity) => identity,
                AuthOutcome::Rejected(refusal) => return Err(refusal),
                AuthOutcome::Pending(owner) => Some(owner.await?),
            };
            if !identity.is_some_and(|identity| identity.has_rights_of(&self.identity)) {
                return Err(status::permissions_changed());
            }
            self.expires_at_s
        };
        Ok(tokens.now() + tokens.remaining_time(expires_at_s).min(limits::STREAM_TOKEN_CHECK_INTERVAL))
    }
}
