"""Identifies bearer tokens by OAuth token introspection (RFC 7662, 08/N-4 and N-5)."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote_plus

import requests

from littlehorse.connection.openid.discovery import connection_problem
from littlehorse.connection.openid.tokens import TIME_MAX, has_audience
from littlehorse.connection.proxies import request_proxies
from littlehorse.server.ports import TokenOwner
from littlehorse.server.settings.identity_settings import list_items
from littlehorse.server.tokens.claims import (
    kinds_of,
    owner_of,
    provider_unavailable,
    rejected_token,
    require_bearer_token,
)

# Timeouts to connect, and between two parts of the response. The frontend gives up after five seconds in total.
TIMEOUT_SECONDS = (3.0, 4.0)
# Scope of tokens that belong to a person rather than to a program.
OPENID_SCOPE = "openid"


@dataclass(frozen=True, slots=True)
class Introspection:
    """Implements `littlehorse.server.ports.IdentityProvider` over the introspection endpoint at `url`."""

    url: str
    client_id: str
    client_secret: str = field(repr=False)
    audience: str | None = None
    """Audiences, with commas, one of which tokens must be for; None = any."""
    groups_claims: Sequence[str] = ()

    def __call__(self, token: str, /) -> TokenOwner:
        """Returns the owner of a token.

        Raises RpcError: UNAUTHENTICATED if the token is not valid, UNAVAILABLE if the provider sends no usable
        response.
        """
        try:
            response = requests.post(
                self.url,
                data={"token": token, "token_type_hint": "access_token"},
                # RFC 6749, 2.3.1: both are form-encoded before they are used as user name and password.
                auth=(quote_plus(self.client_id), quote_plus(self.client_secret)),
                timeout=TIMEOUT_SECONDS,
                allow_redirects=False,
                proxies=request_proxies(self.url),
            )
        except requests.RequestException as error:
            raise provider_unavailable(connection_problem(error)) from None  # its text may hold secrets
        if response.status_code != requests.codes.ok:
            raise provider_unavailable(f"answers with status {response.status_code}")
        try:
            content = response.json()
        except ValueError:
            content = None
        if not isinstance(content, dict):
            raise provider_unavailable("does not answer with a JSON object")
        return owner_of(content, *principal_of(content, time.time(), self.audience), self.groups_claims)


def principal_of(content: dict[str, Any], now: float, audience: str | None = None) -> tuple[str, int]:
    """Evaluates a response by the table 08/N-5: principal and expiry. Raises RpcError UNAUTHENTICATED."""
    if content.get("active") is not True:
        raise rejected_token("Token is not active")
    # The hint in the request does not limit the provider's search (RFC 7662, 2.1).
    require_bearer_token(content)
    kinds = kinds_of(content)
    if "id" in kinds or "id_token" in kinds:
        raise rejected_token("Token is an ID token, which the server accepts only with --oauth-issuer")
    if audience is not None and not has_audience(content, list(list_items(audience))):
        raise rejected_token(f"Token is for another application: its audience does not include {audience}")
    scope, client_id, expires_at = (content.get(name) for name in ("scope", "client_id", "exp"))
    if not isinstance(scope, str):
        raise rejected_token("Token cannot be used: its scope was not provided")
    if not client_id or not isinstance(expires_at, int | float) or not expires_at > now:
        raise rejected_token(
            "Token is not active: it has expired, or its provider does not name its expiry and its client"
        )
    is_of_person = OPENID_SCOPE in scope.split()
    # Some providers mark a refresh token only by omitting type and audience. Only people have refresh tokens.
    if not (is_of_person or kinds or content.get("aud")) and content.get("sub") not in (None, "", client_id):
        raise rejected_token("Token may be a refresh token: its provider names a user, but no type and no audience")
    principal = content.get("username") if is_of_person else client_id
    if not isinstance(principal, str) or not principal:
        raise rejected_token("Token cannot be used: its provider does not name the user")
    return principal, int(min(expires_at, TIME_MAX))
