"""Verifies JSON Web Tokens of one OpenID provider: access tokens (RFC 9068) and ID tokens (08/N-10)."""

from __future__ import annotations

import base64
import json
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, TypeGuard

from joserfc import jws
from joserfc.errors import JoseError
from joserfc.jwk import Key

from littlehorse.server.ports import TokenOwner
from littlehorse.server.tokens.claims import Claims, claim_at, has_audience, owner_of, rejected_token
from littlehorse.server.tokens.signing_keys import SigningKeys

# Asymmetric algorithms only: with HMAC, a public key would serve as the secret.
ALGORITHMS = ("RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "Ed25519")
# Values of the header `typ`. Providers sign other things with the same keys, such as `logout+jwt`.
TYPES = ("jwt", "at+jwt", "application/at+jwt")
CLOCK_LEEWAY_SECONDS = 60
"""How far the provider's clock may be ahead. Expiry has no leeway, because clients renew tokens before it."""
TIME_MAX = 1 << 40
"""Later times, in s since the epoch, are mistakes such as milliseconds."""
QUOTED_CHARS_MAX = 200
# Google documents both spellings.
ISSUER_ALIASES = {"accounts.google.com": "https://accounts.google.com"}


@dataclass(frozen=True, slots=True)
class SignedTokens:
    """Implements `littlehorse.server.ports.IdentityProvider` with the published keys of `issuer`."""

    issuer: str
    keys: SigningKeys
    audiences: Sequence[str]
    user_claim: str
    groups_claims: Sequence[str]

    def is_of_issuer(self, token: str) -> bool:
        """Returns whether a token claims to be a JWT of the issuer. That proves nothing."""
        parts = _parse(token)
        return parts is not None and self._names_issuer(parts[1])

    def __call__(self, token: str, /) -> TokenOwner:
        """Returns the owner. Raises RpcError: UNAUTHENTICATED, or UNAVAILABLE if the key cannot be fetched."""
        parts = _parse(token)
        if parts is None:
            raise rejected_token("Token is not a signed JWT: send the ID token, or an access token for this server")
        header, claims = parts
        if not self._names_issuer(claims):
            raise rejected_token(f"Token comes from another provider: its issuer is {_quoted(claims.get('iss'))}")
        self._verify_signature(token, header)
        if str(header.get("typ", "jwt")).lower() not in TYPES or "events" in claims:
            raise rejected_token("Token is neither an access token nor an ID token")
        if not has_audience(claims, self.audiences):
            raise rejected_token(f"Token is for another application: its audience is {_quoted(claims.get('aud'))}")
        expires_at = _check_times(claims, time.time())
        return owner_of(claims, _program_of(claims) or self._user_of(claims), expires_at, self.groups_claims)

    def _names_issuer(self, claims: Claims) -> bool:
        found = claims.get("iss")
        return isinstance(found, str) and ISSUER_ALIASES.get(found, found).rstrip("/") == self.issuer.rstrip("/")

    def _verify_signature(self, token: str, header: Claims) -> None:
        """Uses the provider's keys only, never a key or an address in the token."""
        if header.get("alg") not in ALGORITHMS:
            raise rejected_token(
                f"Token is not signed with a public key: its algorithm is {_quoted(header.get('alg'))}"
            )
        keys = self.keys.find(header.get("kid"))
        if not keys:
            raise rejected_token("Token is signed with a key that the provider does not publish")
        if "crit" in header or not any(_is_signed_by(token, key, header["alg"]) for key in keys):
            raise rejected_token("Token has no valid signature")

    def _user_of(self, claims: Claims) -> str:
        # There is no fallback to another claim: users could choose a value that equals another user's name.
        name = claim_at(claims, self.user_claim)
        if not isinstance(name, str) or not name.strip():
            raise rejected_token(f"Token does not name its user: it lacks {self.user_claim} (see --oauth-user-claim)")
        if self.user_claim == "email" and claims.get("email_verified") not in (True, "true"):
            raise rejected_token("Token cannot be used: the provider has not verified its email address")
        return name


def _parse(token: str) -> tuple[Claims, Claims] | None:
    """Returns header and claims, not verified; None if the token is no JWS in compact form."""
    parts = token.split(".")
    if len(parts) != 3:
        return None
    try:
        header, claims = (json.loads(base64.urlsafe_b64decode(f"{part}==")) for part in parts[:2])
    except (ValueError, RecursionError):
        return None
    return (header, claims) if isinstance(header, dict) and isinstance(claims, dict) else None


def _is_signed_by(token: str, key: Key, algorithm: str) -> bool:
    if key.get("alg", algorithm) != algorithm:
        return False
    # Providers add headers of their own.
    registry = jws.JWSRegistry(algorithms=[algorithm], strict_check_header=False)
    registry.max_header_length = len(token)
    try:
        jws.deserialize_compact(token, key, registry=registry)
    except (JoseError, ValueError, TypeError):
        return False
    return True


def _check_times(claims: Claims, now: float) -> int:
    """Returns the expiry of a token that is valid now."""
    expires_at, not_before = claims.get("exp"), claims.get("nbf", 0)
    if not _is_time(expires_at) or not _is_time(not_before):
        raise rejected_token("Token cannot be used: it has no valid expiry or start time")
    if expires_at <= now:
        raise rejected_token("Token is not active: it has expired")
    if not_before > now + CLOCK_LEEWAY_SECONDS:
        raise rejected_token("Token is not active yet: compare the clocks of the server and the provider")
    return int(expires_at)


def _is_time(value: Any) -> TypeGuard[float]:
    return isinstance(value, int | float) and 0 <= value < TIME_MAX


def _program_of(claims: Claims) -> str | None:
    """Returns the client id if a program has got the token for itself, as introspection does (08/N-5)."""
    client = claims.get("client_id") or claims.get("azp") or claims.get("appid")
    if not isinstance(client, str):
        return None
    subject = claims.get("sub")
    is_program = (
        subject == client  # RFC 9068, 2.2
        or subject == f"{client}@clients"  # Auth0
        # Entra ID, where the subjects of people differ from their object ids.
        or (subject is not None and subject == claims.get("oid"))
        # Keycloak, where only the tokens of programs have `client_id`: a user could register with such a name.
        or ("client_id" in claims and claims.get("preferred_username") == f"service-account-{client.lower()}")
    )
    return client if is_program else None


def _quoted(value: Any) -> str:
    return json.dumps(value)[:QUOTED_CHARS_MAX]
