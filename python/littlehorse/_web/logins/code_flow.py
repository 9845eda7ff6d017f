"""Logs a browser in at the OpenID provider, with the authorization code flow and PKCE (RFC 7636)."""

from __future__ import annotations

import base64
import hmac
import json
import re
import secrets
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import astuple, dataclass, field, replace
from typing import Any
from urllib.parse import urlsplit

from authlib.common.urls import add_params_to_uri

from littlehorse._connection.openid.client import IdentityProvider, ProviderError
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.response_cache import ExpiringCache
from littlehorse._web.settings.process import ProviderSettings

# Leaves time to find a password and to set up a second factor.
LOGIN_SECONDS = 1800
# Endpoints rarely move, and visitors without a login must not cause calls to the provider.
DISCOVERY_SECONDS = 600.0
# A provider revokes the tokens of a code that is sent twice, so the latest finished logins are not repeated.
FINISHED_MAX = 1000
# Requested if the provider offers them: names, groups, and a refresh token.
_OPTIONAL_SCOPES = ("profile", "email", "groups", "offline_access")
# Google has no scope for a refresh token, and issues one only after it has asked for consent.
_PARAMETERS = {"https://accounts.google.com": {"access_type": "offline", "prompt": "consent"}}
# Okta refuses a logout without `id_token_hint`. It can have any host name, so the path of its endpoint identifies it.
# Other providers get no hint: the server accepts that token until it expires, and it stays in the browser's history.
NEEDS_ID_TOKEN_PATH = re.compile(r"/oauth2/(?:[^/]+/)?v1/logout")
# Cognito needs the return address as `logout_uri`. It can have any host name too; other providers ignore the parameter.
_NEEDS_LOGOUT_URI_PATH = "/logout"


def _secret() -> str:
    return secrets.token_urlsafe(32)


@dataclass(frozen=True, slots=True)
class PendingLogin:
    """A login whose browser has not returned yet. `page` is the fragment of the address that it returns to.

    It is stored in a cookie, so only the browser that began it can finish it, and it costs this process no memory.
    """

    page_url: str
    page: str
    state: str = field(default_factory=lambda: secrets.token_urlsafe(16))
    verifier: str = field(default_factory=_secret)
    nonce: str = field(default_factory=_secret)
    started: float = field(default_factory=time.time)

    @property
    def callback(self) -> str:
        """The redirect URL, which must be registered at the provider."""
        return f"{self.page_url}login"


class CodeFlow:
    """The logins at one provider."""

    def __init__(self, settings: ProviderSettings) -> None:
        self._settings = settings
        self._key = secrets.token_bytes(32)
        self._discovered: ExpiringCache[None, IdentityProvider] = ExpiringCache(1, DISCOVERY_SECONDS)
        self._finished: deque[str] = deque(maxlen=FINISHED_MAX)

    def authorization_url(self, login: PendingLogin) -> str:
        """Returns the address of the provider's login page. Raises RequestError."""
        with self._as_request_errors():
            provider = self._provider()
            offered = provider.about.get("scopes_supported") or ("profile", "email")
            optional = (scope for scope in _OPTIONAL_SCOPES if scope in offered)
            given = (self._settings.scopes or "").replace(",", " ").split()
            scope = " ".join(dict.fromkeys(["openid", *(given or optional)]))
            with provider.session(scope=scope, redirect_uri=login.callback, code_challenge_method="S256") as session:
                address, _ = session.create_authorization_url(
                    provider.endpoint("authorization"),
                    state=login.state,
                    code_verifier=login.verifier,
                    nonce=login.nonce,
                    **_PARAMETERS.get(provider.about["issuer"], {}),
                )
        return str(address)

    def to_cookie(self, login: PendingLogin) -> str:
        """Returns the login as signed text."""
        content = base64.urlsafe_b64encode(json.dumps(astuple(login)).encode()).decode()
        return f"{content}.{self._signature(content)}"

    def from_cookie(self, text: str, state: str) -> PendingLogin | None:
        """Returns the login with this state; None unless this process has begun it recently and not finished it."""
        content, _, signature = text.partition(".")
        if not hmac.compare_digest(self._signature(content).encode(), signature.encode()):
            return None
        login = PendingLogin(*json.loads(base64.urlsafe_b64decode(content)))
        is_open = time.time() < login.started + LOGIN_SECONDS and state not in self._finished
        return login if is_open and login.state == state else None

    def finish(self, login: PendingLogin, parameters: dict[str, str]) -> dict[str, Any]:
        """Returns the tokens for the parameters of the provider's redirect. Raises RequestError."""
        if "code" not in parameters:
            reason = parameters.get("error_description") or parameters.get("error") or "no reason given"
            raise RequestError(403, "denied", f"The provider refused the login: {reason[:200]}.")
        with self._as_request_errors():
            provider = self._provider()
            with provider.session(redirect_uri=login.callback) as session:
                tokens = provider.token(
                    session, grant_type="authorization_code", code=parameters["code"], code_verifier=login.verifier
                )
            self._finished.append(login.state)
            provider.verify(tokens.get("id_token"), login.nonce)
        return tokens

    def renew(self, refresh_token: str) -> dict[str, Any]:
        """Returns new tokens. Raises ProviderError."""
        return self._provider().token(grant_type="refresh_token", refresh_token=refresh_token)

    def logout_url(self, page_url: str, id_token: str) -> str | None:
        """Returns the address that ends the session at the provider, if it has one. Raises RequestError."""
        if not self._settings.ends_session:
            return None
        with self._as_request_errors():
            provider = self._provider()
            if "end_session_endpoint" not in provider.about:
                return None
            endpoint = provider.endpoint("end_session")
            parameters = {"client_id": provider.client_id, "post_logout_redirect_uri": page_url}
            path = urlsplit(endpoint).path
            if path == _NEEDS_LOGOUT_URI_PATH:
                parameters["logout_uri"] = page_url
            if id_token and NEEDS_ID_TOKEN_PATH.fullmatch(path):
                parameters["id_token_hint"] = id_token
            return str(add_params_to_uri(endpoint, parameters))

    def _provider(self) -> IdentityProvider:
        settings = self._settings
        arguments = settings.issuer, settings.client_id, settings.issuer_setting
        found = self._discovered.get(None, lambda: IdentityProvider.discover(*arguments))
        return replace(found, client_secret=settings.client_secret)

    def _signature(self, content: str) -> str:
        return hmac.digest(self._key, content.encode(), "sha256").hex()

    @contextmanager
    def _as_request_errors(self) -> Iterator[None]:
        try:
            yield
        except ProviderError as error:
            raise RequestError(502, "provider", str(error)) from error
