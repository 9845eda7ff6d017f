"""Verifies JSON Web Tokens of one OpenID provider: access tokens (RFC 9068) and ID tokens (08/N-10)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from littlehorse._connection.openid.discovery import is_same_issuer
from littlehorse._connection.openid.tokens import InvalidToken, SignedToken
from littlehorse._server.ports import TokenOwner
from littlehorse._server.tokens.claims import owner_of, program_of, rejected_token, require_bearer_token, user_of
from littlehorse._server.tokens.signing_keys import SigningKeys

# Values of the header `typ`, in which `application/` is optional (RFC 7515, 4.1.9). Providers sign other things with
# the same keys, such as `logout+jwt`.
TYPES = ("jwt", "at+jwt")


@dataclass(frozen=True, slots=True)
class SignedTokens:
    """Implements `littlehorse._server.ports.IdentityProvider` with the published keys of `issuer`."""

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
        # The claim `events` marks a logout or security event token, even if its header has the ordinary type.
        if str(parsed.header.get("typ", "jwt")).lower().removeprefix("application/") not in TYPES or "events" in claims:
            raise rejected_token("Token is neither an access token nor an ID token")
        require_bearer_token(claims)
        name = program_of(claims, self.user_claim) or user_of(claims, self.user_claim)
        # Google spells its name in two ways, which must not make two accounts.
        return owner_of({**claims, "iss": self.issuer}, name, expires_at, self.groups_claims)
