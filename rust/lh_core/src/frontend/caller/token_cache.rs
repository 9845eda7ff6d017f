//! Caches the owners of tokens, which the identity provider is asked for (08/N-4 to N-6).
//!
//! To *introspect* a token is to ask the provider whether it is valid, and whose it is. Frequent callers never wait for
//! the provider: their tokens are introspected again before the cached owner expires. While the provider does not
//! answer, cached owners stay valid for a few minutes.

use std::{
    collections::HashMap,
    fmt,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ring::digest::{SHA256, digest};
use tokio::{sync::watch, time::timeout};
use tonic::{Code, Status};

use crate::{
    frontend::{
        caller::identity::AuthOutcome,
        cold_handler::{AuthenticatedIdentity, IdentityProvider, TokenOwner},
        limits, status,
    },
    ports::{Clock, ShardError},
};

/// Identifies a token; the token itself is not stored.
type TokenHash = [u8; 32];

type IntrospectionResult = Result<TokenOwner, Status>;

/// Cached owners of tokens.
pub struct TokenCache {
    provider: Arc<dyn IdentityProvider>,
    clock: Arc<dyn Clock>,
    entries: Mutex<HashMap<TokenHash, TokenEntry>>,
}

#[derive(Default)]
struct TokenEntry {
    cached_owner: Option<CachedOwner>,
    /// Address of the last call with the token.
    address: Option<IpAddr>,
    /// Receives the result of a running introspection.
    pending: Option<watch::Receiver<Option<IntrospectionResult>>>,
}

#[derive(Clone)]
struct CachedOwner {
    owner: TokenOwner,
    confirmed_at: Duration,
    /// Time from which on the token is introspected again.
    refresh_at: Duration,
    /// Time until which the owner may be used.
    valid_until: Duration,
}

impl fmt::Debug for TokenCache {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("TokenCache")
    }
}

impl TokenCache {
    /// Creates an empty cache.
    pub fn new(provider: Arc<dyn IdentityProvider>, clock: Arc<dyn Clock>) -> Self {
        Self { provider, clock, entries: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<TokenHash, TokenEntry>> {
        // No code that can panic runs under the lock.
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the time on the monotonic clock.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.clock.monotonic_ns())
    }

    /// Authenticates a token in a call from this address. There is at most one introspection per token at a time.
    pub fn authenticate(self: &Arc<Self>, token: &str, address: IpAddr) -> AuthOutcome {
        let hash = hash_of(token);
        let now = self.now();
        let mut entries = self.lock();
        let known = entries.get_mut(&hash).map(|entry| {
            entry.address = Some(address);
            entry.cached_owner.clone()
        });
        let cached = known.flatten().filter(|cached| now < cached.valid_until);
        if let Some(cached) = &cached
            && now < cached.refresh_at
        {
            return self.to_outcome(&cached.owner);
        }
        let introspection = match entries.get(&hash).and_then(|entry| entry.pending.clone()) {
            Some(receiver) => Ok(receiver),
            None => self.introspect(&mut entries, hash, token, address),
        };
        drop(entries);
        // An owner that is due for a refresh is still valid, so the call does not wait for the introspection.
        match (cached, introspection) {
            (Some(cached), _) => self.to_outcome(&cached.owner),
            (None, Err(refusal)) => AuthOutcome::Rejected(refusal),
            (None, Ok(mut receiver)) => {
                let cache = self.clone();
                AuthOutcome::Pending(Box::pin(async move {
                    let outcome = receiver.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
                    let owner = outcome.unwrap_or_else(|| Err(status::identity_provider_unavailable()))?;
                    cache.check_expiry(&owner).map(|()| owner.identity)
                }))
            }
        }
    }

    /// Returns when a cached token expires, in seconds since the epoch.
    pub fn expiry_of(&self, token: &str) -> Option<i64> {
        self.lock().get(&hash_of(token))?.cached_owner.as_ref().map(|cached| cached.owner.expires_at_s)
    }

    /// Returns how long a token is still valid that expires at this time, in seconds since the epoch.
    pub fn remaining_time(&self, expires_at_s: i64) -> Duration {
        Duration::from_millis((expires_at_s.saturating_mul(1_000) - self.clock.wall_ms()).max(0) as u64)
    }

    /// Returns when the last token expires that this identity has used at this address within
    /// [`limits::TOKEN_SUCCESSION_TIME`], in seconds since the epoch; `None` if there is no valid one.
    pub fn newest_expiry(&self, identity: &AuthenticatedIdentity, address: IpAddr) -> Option<i64> {
        let now = self.now();
        let entries = self.lock();
        let of_principal = entries.values().filter(|entry| entry.address == Some(address)).filter_map(|entry| {
            let cached = entry.cached_owner.as_ref()?;
            let is_recent = now < cached.confirmed_at + limits::TOKEN_SUCCESSION_TIME;
            (is_recent && cached.owner.identity.has_rights_of(identity)).then_some(cached.owner.expires_at_s)
        });
        of_principal.max().filter(|expires_at_s| !self.remaining_time(*expires_at_s).is_zero())
    }

    fn to_outcome(&self, owner: &TokenOwner) -> AuthOutcome {
        match self.check_expiry(owner) {
            Ok(()) => AuthOutcome::Identified(Some(owner.identity.clone())),
            Err(refusal) => AuthOutcome::Rejected(refusal),
        }
    }

    /// Checks the expiry of a token, as every call must (08/N-6).
    fn check_expiry(&self, owner: &TokenOwner) -> Result<(), Status> {
        if owner.expires_at_s > self.clock.wall_ms() / 1_000 { Ok(()) } else { Err(status::token_expired()) }
    }

    /// Starts an introspection. Errors: there are too many tokens.
    fn introspect(
        self: &Arc<Self>,
        entries: &mut HashMap<TokenHash, TokenEntry>,
        hash: TokenHash,
        token: &str,
        address: IpAddr,
    ) -> Result<watch::Receiver<Option<IntrospectionResult>>, Status> {
        if entries.len() >= limits::MAX_TOKENS {
            let now = self.now();
            entries.retain(|_, entry| {
                entry.pending.is_some() || entry.cached_owner.as_ref().is_some_and(|cached| now < cached.valid_until)
            });
        }
        if entries.len() >= limits::MAX_TOKENS {
            let text = "the server is overloaded: it knows too many tokens".to_owned();
            return Err(status::from_shard_error(&ShardError::Exhausted(text)));
        }
        let (sender, receiver) = watch::channel(None);
        let entry = entries.entry(hash).or_default();
        (entry.pending, entry.address) = (Some(receiver.clone()), Some(address));
        let (cache, introspection) = (self.clone(), self.provider.introspect(token.to_owned()));
        tokio::spawn(async move {
            let result = timeout(limits::IDENTITY_PROVIDER_DEADLINE, introspection).await;
            let outcome = result.unwrap_or_else(|_| Err(status::identity_provider_unavailable()));
            cache.store_result(hash, &outcome);
            // All receivers may have been dropped.
            let _ = sender.send(Some(outcome));
        });
        Ok(receiver)
    }

    /// Caches the result of an introspection. If the provider has not answered, the previous owner stays valid for a
    /// while.
    fn store_result(&self, hash: TokenHash, outcome: &IntrospectionResult) {
        let now = self.now();
        let mut entries = self.lock();
        let TokenEntry { cached_owner: previous, address, .. } = entries.remove(&hash).unwrap_or_default();
        let cached = match outcome {
            Ok(owner) => Some(CachedOwner {
                owner: owner.clone(),
                confirmed_at: now,
                refresh_at: now + limits::TOKEN_REFRESH_AFTER,
                valid_until: now + limits::TOKEN_CACHE_TTL,
            }),
            Err(refusal) if refusal.code() == Code::Unauthenticated => None,
            Err(_) => previous.map(|cached| {
                let valid_until =
                    (now + limits::TOKEN_CACHE_TTL).min(cached.confirmed_at + limits::TOKEN_CACHE_TTL_PROVIDER_DOWN);
                CachedOwner { refresh_at: now + limits::IDENTITY_PROVIDER_DEADLINE, valid_until, ..cached }
            }),
        };
        if let Some(cached) = cached {
            entries.insert(hash, TokenEntry { cached_owner: Some(cached), address, pending: None });
        }
    }
}

fn hash_of(token: &str) -> TokenHash {
    digest(&SHA256, token.as_bytes()).as_ref().try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::pin::Pin;

    use tokio::{
        sync::{Mutex as AsyncMutex, mpsc},
        time::{Instant, advance},
    };

    use super::*;
    use crate::frontend::{caller::stream_token::StreamToken, cold_handler::TokenClaims};

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// The clock of the paused runtime, which is also the wall clock and starts at the epoch.
    struct PausedClock(Instant);

    impl Clock for PausedClock {
        fn wall_us(&self) -> i64 {
            self.0.elapsed().as_micros() as i64
        }

        fn monotonic_ns(&self) -> u64 {
            self.0.elapsed().as_nanos() as u64
        }
    }

    /// A provider with prepared responses; without one it does not answer.
    struct Provider {
        responses: Arc<AsyncMutex<mpsc::UnboundedReceiver<IntrospectionResult>>>,
        requests: mpsc::UnboundedSender<String>,
    }

    impl IdentityProvider for Provider {
        fn introspect(&self, token: String) -> Pin<Box<dyn Future<Output = IntrospectionResult> + Send>> {
            self.requests.send(token).unwrap();
            let responses = self.responses.clone();
            Box::pin(async move { responses.lock().await.recv().await.unwrap() })
        }
    }

    struct Fixture {
        tokens: Arc<TokenCache>,
        responses: mpsc::UnboundedSender<IntrospectionResult>,
        requests: mpsc::UnboundedReceiver<String>,
    }

    impl Fixture {
        fn new() -> Self {
            let ((responses, response_receiver), (request_sender, requests)) =
                (mpsc::unbounded_channel(), mpsc::unbounded_channel());
            let provider =
                Provider { responses: Arc::new(AsyncMutex::new(response_receiver)), requests: request_sender };
            let tokens = Arc::new(TokenCache::new(Arc::new(provider), Arc::new(PausedClock(Instant::now()))));
            Self { tokens, responses, requests }
        }

        fn respond(&self, principal: &str, expires_at_s: i64) {
            self.responses.send(Ok(TokenOwner { identity: principal.into(), expires_at_s })).unwrap();
        }

        async fn authenticate(&self) -> Result<String, Code> {
            self.authenticate_token("secret", ADDRESS).await
        }

        async fn authenticate_token(&self, token: &str, address: IpAddr) -> Result<String, Code> {
            let found = match self.tokens.authenticate(token, address) {
                AuthOutcome::Identified(id) => Ok(id.unwrap()),
                AuthOutcome::Rejected(refusal) => Err(refusal),
                AuthOutcome::Pending(owner) => owner.await,
            };
            found.map(|id| id.name.to_string()).map_err(|refusal| refusal.code())
        }

        fn request_count(&mut self) -> usize {
            std::iter::from_fn(|| self.requests.try_recv().ok()).count()
        }
    }

    /// 08/N-6: concurrent calls with the same new token share one introspection, and later ones need none.
    #[tokio::test(start_paused = true)]
    async fn tokens_are_introspected_once() {
        let mut fixture = Fixture::new();
        fixture.respond("ann", 1_000);
        let (one, other) = tokio::join!(fixture.authenticate(), fixture.authenticate());
        assert_eq!((one, other, fixture.authenticate().await), (Ok("ann".into()), Ok("ann".into()), Ok("ann".into())));
        assert_eq!(fixture.request_count(), 1);
    }

    /// 08/N-5, N-6: an expired token is refused at once, and the refusal of an inactive one is not cached.
    #[tokio::test(start_paused = true)]
    async fn expired_and_inactive_tokens_are_refused() {
        let mut fixture = Fixture::new();
        fixture.respond("ann", 10);
        assert_eq!(fixture.authenticate().await, Ok("ann".into()));
        advance(Duration::from_secs(10)).await;
        assert_eq!(fixture.authenticate().await, Err(Code::Unauthenticated));
        assert_eq!(fixture.request_count(), 1);
        advance(limits::TOKEN_CACHE_TTL).await;
        fixture.responses.send(Err(Status::unauthenticated("not active"))).unwrap();
        assert_eq!(fixture.authenticate().await, Err(Code::Unauthenticated));
        fixture.respond("ann", 1_000);
        assert_eq!(fixture.authenticate().await, Ok("ann".into()));
    }

    /// If the provider does not answer, calls with unknown tokens fail at the deadline, and regular callers are not
    /// delayed.
    #[tokio::test(start_paused = true)]
    async fn cached_tokens_stay_valid_while_the_provider_is_down() {
        let fixture = Fixture::new();
        assert_eq!(fixture.authenticate().await, Err(Code::Unavailable));
        fixture.respond("ann", 100_000);
        assert_eq!(fixture.authenticate().await, Ok("ann".into()));
        let start = Instant::now();
        while start.elapsed() + 2 * limits::TOKEN_REFRESH_AFTER < limits::TOKEN_CACHE_TTL_PROVIDER_DOWN {
            advance(limits::TOKEN_REFRESH_AFTER / 2).await;
            assert!(
                matches!(fixture.tokens.authenticate("secret", ADDRESS), AuthOutcome::Identified(_)),
                "after {:?}",
                start.elapsed()
            );
            // Lets the introspection reach its deadline.
            tokio::time::sleep(limits::IDENTITY_PROVIDER_DEADLINE * 2).await;
        }
        advance(limits::TOKEN_CACHE_TTL_PROVIDER_DOWN).await;
        assert_eq!(fixture.authenticate().await, Err(Code::Unavailable));
    }

    async fn check(token: &mut StreamToken) -> Result<(), Code> {
        std::future::poll_fn(|context| token.poll_valid(context)).await.map_err(|refusal| refusal.code())
    }

    /// 08/G-2: a revoked token ends the stream within [`limits::TOKEN_CACHE_TTL`], whatever other tokens there are.
    #[tokio::test(start_paused = true)]
    async fn a_stream_ends_when_its_token_is_revoked() {
        let fixture = Fixture::new();
        fixture.respond("ann", 1_000);
        fixture.authenticate().await.unwrap();
        let mut token = StreamToken::new(fixture.tokens.clone(), "secret", "ann".into(), ADDRESS);
        fixture.respond("ann", 2_000);
        fixture.authenticate_token("newer", ADDRESS).await.unwrap();
        assert_eq!(check(&mut token).await, Ok(()));
        fixture.responses.send(Err(Status::unauthenticated("not active"))).unwrap();
        fixture.responses.send(Err(Status::unauthenticated("not active"))).unwrap();
        let start = Instant::now();
        let refusal = loop {
            match check(&mut token).await {
                Ok(()) => tokio::time::sleep(Duration::from_secs(1)).await,
                Err(refusal) => break refusal,
            }
            assert!(start.elapsed() < limits::TOKEN_CACHE_TTL);
        };
        assert_eq!(refusal, Code::Unauthenticated);
    }

    /// 08/G-2, P-12: a stream does not keep the rights of a group that its owner has left.
    #[tokio::test(start_paused = true)]
    async fn a_stream_ends_with_the_groups_of_its_token() {
        let fixture = Fixture::new();
        let claims = Some(Arc::new(TokenClaims { groups: vec!["workers".into()], ..TokenClaims::default() }));
        let member = AuthenticatedIdentity { name: "ann".into(), claims };
        fixture.respond("ann", 5);
        fixture.authenticate().await.unwrap();
        let mut token = StreamToken::new(fixture.tokens.clone(), "secret", member.clone(), ADDRESS);
        assert!(check(&mut token).await.is_err(), "the provider no longer names the group");
        advance(Duration::from_secs(5)).await;
        fixture.respond("ann", 1_000);
        fixture.authenticate_token("newer", ADDRESS).await.unwrap();
        assert_eq!(check(&mut token).await, Err(Code::Unauthenticated), "the newer token lacks the group");
        fixture.responses.send(Ok(TokenOwner { identity: member, expires_at_s: 1_000 })).unwrap();
        fixture.authenticate_token("with the group", ADDRESS).await.unwrap();
        assert_eq!(check(&mut token).await, Ok(()));
    }

    /// 08/G-2: an expired token ends the stream, unless its principal has used a newer one at the same address.
    #[tokio::test(start_paused = true)]
    async fn a_stream_outlives_its_token_only_with_a_newer_one() {
        let fixture = Fixture::new();
        fixture.respond("ann", 5);
        fixture.authenticate().await.unwrap();
        let mut token = StreamToken::new(fixture.tokens.clone(), "secret", "ann".into(), ADDRESS);
        assert_eq!(check(&mut token).await, Ok(()));
        advance(Duration::from_secs(5)).await;
        assert_eq!(check(&mut token).await, Err(Code::Unauthenticated));
        for (principal, address) in [("bob", ADDRESS), ("ann", IpAddr::from([192, 0, 2, 1]))] {
            fixture.respond(principal, 1_000);
            fixture.authenticate_token(&format!("{principal} at {address}"), address).await.unwrap();
            assert_eq!(check(&mut token).await, Err(Code::Unauthenticated), "{principal} at {address}");
        }
        fixture.respond("ann", 1_000);
        fixture.authenticate_token("newer", ADDRESS).await.unwrap();
        assert_eq!(check(&mut token).await, Ok(()));
        advance(limits::TOKEN_SUCCESSION_TIME).await;
        assert_eq!(check(&mut token).await, Err(Code::Unauthenticated), "the newer one is not used any more");
    }
}
