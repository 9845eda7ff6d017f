"""Verifies JSON Web Tokens of one OpenID provider: access tokens (RFC 9068) and ID tokens (08/N-10)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from littlehorse.connection.openid.discovery import is_same_issuer
from littlehorse.connection.openid.tokens import Claims, InvalidToken, SignedToken
from littlehorse.server.ports import TokenOwner
from littlehorse.server.tokens.claims import claim_at, owner_of, rejected_token, require_bearer_token
from littlehorse.server.tokens.signing_keys import SigningKeys

# Values of the header `typ`, in which `application/` is optional (RFC 7515, 4.1.9). Providers sign other things with
# the same keys, such as `logout+jwt`.
TYPES = ("jwt", "at+jwt")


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
        parsed = SignedToken.parse(token)
        return parsed is not None and is_same_issuer(parsed.issuer, self.issuer)

    def __call__(self, token: str, /) -> TokenOwner:
        """Returns the owner. Raises RpcError: UNAUTHENTICATED, or UNAVAILABLE if the key cannot be fetched."""
        parsed = SignedToken.parse(token)
        if parsed is None:
            raise rejected_token("Token is not a signed JWT: send the ID token, or an access token for this server")
        try:
            # Expiry has no leeway, because clients renew tokens before it.
            expires_at = parsed.verify(self.issuer, self.audiences, self.keys.verify)
        except InvalidToken as error:
            raise rejected_token(f"Token {error}") from error
        claims = parsed.claims
        if str(parsed.header.get("typ", "jwt")).lower().removeprefix("application/") not in TYPES or "events" in claims:
            raise rejected_token("Token is neither an access token nor an ID token")
        require_bearer_token(claims)
        return owner_of(claims, _program_of(claims) or self._user_of(claims), expires_at, self.groups_claims)

    def _user_of(self, claims: Claims) -> str:
        # There is no fallback to another claim: users could choose a value that equals another user's name.
        name = claim_at(claims, self.user_claim)
        if not isinstance(name, str) or not name.strip():
            raise rejected_token(f"Token does not name its user: it lacks {self.user_claim} (see --oauth-user-claim)")
        if self.user_claim == "email" and claims.get("email_verified") not in (True, "true"):
            raise rejected_token("Token cannot be used: the provider has not verified its email address")
        return name


def _program_of(claims: Claims) -> str | None:
    """Returns the client id if a program has got the token for itself, as introspection does (08/N-5)."""
    client = claims.get("client_id") or claims.get("azp") or claims.get("appid") or claims.get("cid")
    # Okta's subjects are login names, which may equal a client id. Only its tokens of people have `uid`.
    if not isinstance(client, str) or ("cid" in claims and "uid" in claims):
        return None
    subject = claims.get("sub")
    is_program = (
        subject == client  # RFC 9068, 2.2; Okta and Cognito
        or subject == f"{client}@clients"  # Auth0
        # Entra ID, where the subjects of people differ from their object ids, and only people have scopes.
        or (subject is not None and subject == claims.get("oid") and "scp" not in claims)
        # Keycloak, where only the tokens of programs have `client_id`: a user could register with such a name.
        or ("client_id" in claims and claims.get("preferred_username") == f"service-account-{client.lower()}")
    )
    return client if is_program else None
