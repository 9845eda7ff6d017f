"""Identifies bearer tokens by OAuth token introspection (RFC 7662, 08/N-4 and N-5)."""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote_plus

import requests

from littlehorse._connection.openid.discovery import connection_problem
from littlehorse._connection.openid.tokens import TIME_MAX, has_audience, is_time
from littlehorse._connection.proxies import request_proxies
from littlehorse._server.ports import TokenOwner
from littlehorse._server.settings.identity_settings import USER_CLAIM, list_items
from littlehorse._server.tokens.claims import (
    claim_at,
    kinds_of,
    owner_of,
    program_of,
    provider_unavailable,
    rejected_token,
    require_bearer_token,
    service_account_of,
    user_of,
)

# Timeouts to connect, and between two parts of the response. The frontend gives up after five seconds in total.
TIMEOUT_SECONDS = (3.0, 4.0)
# Scope of the tokens of a login. The tokens of people can also lack it.
OPENID_SCOPE = "openid"
# Where RFC 7662 names a person.
USERNAME = "username"
# Refresh tokens usually last for this time or longer, and access tokens for this time at most.
LASTING_HOURS = 24
# The users that Keycloak and Authentik create for programs. Their names need not contain the present client id.
_GENERATED_USER = re.compile(r"service-account-.+|ak-.+-client_credentials")


@dataclass(frozen=True, slots=True)
class Introspection:
    """Implements `littlehorse._server.ports.IdentityProvider` over the introspection endpoint at `url`."""

    url: str
    client_id: str
    client_secret: str = field(repr=False)
    audience: str | None = None
    """Audiences, with commas, one of which tokens must be for; None = any."""
    groups_claims: Sequence[str] = ()
    user_claim: str = USERNAME
    _has_seen_type: threading.Event = field(default_factory=threading.Event, init=False, repr=False, compare=False)
    """Set once the provider has named the type of an access token."""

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
        principal = principal_of(content, time.time(), self.audience, self.user_claim, self._has_seen_type.is_set())
        if kinds_of(content):
            self._has_seen_type.set()
        return owner_of(content, *principal, self.groups_claims)


def principal_of(
    content: dict[str, Any],
    now: float,
    audience: str | None = None,
    user_claim: str = USERNAME,
    expects_type: bool = False,
) -> tuple[str, int]:
    """Evaluates a response by the table 08/N-5: principal and expiry. Raises RpcError UNAUTHENTICATED.

    `expects_type` says that the provider is known to name the type of its access tokens.
    """
    client_id, expiry = _client_and_expiry(content, now, audience)
    scope = content.get("scope")
    scopes = scope.split() if isinstance(scope, str) else []
    if _is_of_program(content, client_id, user_claim):
        # The contract names every token with `openid` by its user name, and principals have these names.
        has_username = OPENID_SCOPE in scopes and content.get(USERNAME)
        return user_of(content, USERNAME) if has_username else client_id, expiry
    names = (user_claim, USERNAME, USER_CLAIM, "sid")
    has_user = OPENID_SCOPE in scopes or any(claim_at(content, name) for name in names)
    if has_user or content.get("sub"):
        if not isinstance(scope, str):
            raise rejected_token("Token cannot be used: its scope was not provided")
        if not kinds_of(content) and (sign := _sign_of_refresh_token(content, scopes, now, expects_type)):
            raise rejected_token(f"Token may be a refresh token: its provider names no type, {sign}")
    if user_claim == USER_CLAIM and USER_CLAIM not in content:
        user_claim = USERNAME  # the same fact under the name that RFC 7662 gives it
    # A subject alone does not show a person: some providers give their programs subjects of their own.
    return user_of(content, user_claim) if has_user else client_id, expiry


def _client_and_expiry(content: dict[str, Any], now: float, audience: str | None) -> tuple[str, int]:
    """Checks what every token needs, whoever owns it. Raises RpcError UNAUTHENTICATED."""
    if content.get("active") is not True:
        raise rejected_token("Token is not active")
    # The hint in the request does not limit the provider's search (RFC 7662, 2.1).
    require_bearer_token(content)
    kinds = kinds_of(content)
    if "id" in kinds or "id_token" in kinds:
        raise rejected_token("Token is an ID token, which the server accepts only with --oauth-issuer")
    if audience is not None and not has_audience(content, list(list_items(audience))):
        raise rejected_token(f"Token is for another application: its audience does not include {audience}")
    client_id, expires_at = content.get("client_id"), content.get("exp")
    if (
        not client_id
        or not isinstance(client_id, str)
        or not isinstance(expires_at, int | float)
        or not expires_at > now
    ):
        raise rejected_token(
            "Token is not active: it has expired, or its provider does not name its expiry and its client"
        )
    return client_id, int(min(expires_at, TIME_MAX))


def _is_of_program(content: dict[str, Any], client_id: str, user_claim: str) -> bool:
    """Returns whether a response shows a program. Unlike JWTs, responses may give a program a `username`."""
    name = content.get(USERNAME) or content.get(USER_CLAIM)
    return (
        program_of(content, user_claim) is not None
        or content.get(USERNAME) in (client_id, service_account_of(client_id))
        # A person could register with such a name, but then has a session.
        or (isinstance(name, str) and _GENERATED_USER.fullmatch(name) is not None and not content.get("sid"))
        or content.get("grant_type") == "client_credentials"
        or content.get("aut") == "APPLICATION"  # WSO2, whose `username` is the owner of the application
    )


def _sign_of_refresh_token(content: dict[str, Any], scopes: list[str], now: float, expects_type: bool) -> str | None:
    """Returns why a token without a type may be a refresh token, which RFC 7662 does not mark; or None."""
    if expects_type:
        return "although it does for access tokens"
    if content.get("aud"):
        return None
    # The lifetime is rounded, because providers may read their clock once for each of the two times.
    hours = round((min(content["exp"], TIME_MAX) - (content["iat"] if is_time(content.get("iat")) else now)) / 3600)
    if hours >= LASTING_HOURS and OPENID_SCOPE not in scopes and content.get("sub"):
        return "and no audience, and it has a subject and lasts for a day or more"
    if hours > LASTING_HOURS and "offline_access" in scopes:
        return "and no audience, and it has the scope offline_access and lasts for more than a day"
    return None
