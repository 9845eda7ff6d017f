"""Reads JSON Web Tokens, and checks the claims that all kinds of them have (RFC 7519)."""

from __future__ import annotations

import base64
import json
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeGuard

from littlehorse._connection.openid.discovery import is_same_issuer, quoted

Claims = Mapping[str, Any]

CLOCK_LEEWAY_SECONDS = 60
"""How far the provider's clock may differ from ours."""
TIME_MAX = 1 << 40
"""Later times, in s since the epoch, are mistakes such as milliseconds."""


class InvalidToken(Exception):
    """A token must be refused. The text continues "The token"."""


@dataclass(frozen=True, slots=True)
class SignedToken:
    """A JWS in compact form. Its header and claims prove nothing until `verify` has returned."""

    text: str = field(repr=False)
    header: Claims
    claims: Claims

    @classmethod
    def parse(cls, text: Any) -> SignedToken | None:
        """Returns None for any other kind of token."""
        parts = text.split(".") if isinstance(text, str) else []
        if len(parts) != 3:
            return None
        try:
            header, claims = (json.loads(base64.urlsafe_b64decode(f"{part}==")) for part in parts[:2])
        except ValueError, RecursionError:
            return None
        return cls(text, header, claims) if isinstance(header, dict) and isinstance(claims, dict) else None

    @property
    def issuer(self) -> Any:
        """The claim `iss`. Google documents two spellings of its name."""
        found = self.claims.get("iss")
        return f"https://{found}" if found == "accounts.google.com" else found

    def verify(
        self, issuer: str, audiences: Sequence[str], verify_signature: Callable[[SignedToken], None], leeway: int = 0
    ) -> int:
        """Returns the expiry, which may be `leeway` seconds ago. Raises InvalidToken."""
        if not is_same_issuer(self.issuer, issuer):
            raise InvalidToken(f"comes from another provider: its issuer is {quoted(self.claims.get('iss'))}")
        verify_signature(self)
        if not has_audience(self.claims, audiences):
            raise InvalidToken(f"is for another application: its audience is {quoted(self.claims.get('aud'))}")
        expires_at, not_before = self.claims.get("exp"), self.claims.get("nbf", 0)
        if not is_time(expires_at) or not is_time(not_before):
            raise InvalidToken("cannot be used: it has no valid expiry or start time")
        if expires_at + leeway <= time.time():
            raise InvalidToken("is not active: it has expired")
        if not_before > time.time() + CLOCK_LEEWAY_SECONDS:
            raise InvalidToken("is not active yet: compare the clocks of this machine and the provider")
        return int(expires_at)


def has_audience(claims: Claims, audiences: Sequence[str]) -> bool:
    """Returns whether a token is for any of these audiences. Providers send one name or a list (RFC 7519, 4.1.3)."""
    found = claims.get("aud")
    if found is None and claims.get("token_use") == "access" and claims.get("sub") == claims.get("client_id"):
        # Cognito gives the tokens of programs no audience, and documents the client id as what must be checked.
        found = claims.get("client_id")
    return any(audience in audiences for audience in (found if isinstance(found, list) else [found]))


def is_time(value: Any) -> TypeGuard[float]:
    """Returns whether a claim is a plausible time."""
    return isinstance(value, int | float) and 0 <= value < TIME_MAX


def email_of(claims: Claims) -> str:
    """Returns the e-mail address in a token; empty if there is none, or if the provider has not verified it."""
    email = claims.get("email")
    is_refuted = claims.get("email_verified") in (False, "false")
    return email if isinstance(email, str) and email.isascii() and not is_refuted else ""
