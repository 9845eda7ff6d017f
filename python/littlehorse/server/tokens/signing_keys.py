"""Keeps the public keys of an OpenID provider, which its discovery document names (08/N-11)."""

from __future__ import annotations

import json
import logging
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import requests
from joserfc.errors import JoseError
from joserfc.jwk import JWKRegistry, Key

from littlehorse.connection.proxies import request_proxies
from littlehorse.server.settings.identity_settings import is_trusted_url
from littlehorse.server.tokens.claims import provider_unavailable

logger = logging.getLogger(__name__)

REFRESH_SECONDS = 300.0
"""Age at which keys are fetched again, and hence the time for which a withdrawn key still works."""
KEEP_SECONDS = 86_400.0
"""How long keys are used while the provider does not answer. Tokens that it has issued before seldom live longer."""
PAUSE_SECONDS = 2.0
"""Minimum time between two fetches, so that tokens with invented key ids do not flood the provider."""
WAIT_SECONDS = 4.0
"""How long a token waits for a key that is missing. The frontend gives up after five seconds."""
WAIT_WITH_KEY_SECONDS = 1.0
"""How long it waits to learn whether its key was withdrawn."""
REQUEST_SECONDS = 10.0
"""Timeout of each read. A slow fetch goes on after the wait, for later tokens."""
DOCUMENT_BYTES_MAX = 1 << 20
"""Key sets have a few kilobytes."""
# Secret keys (`oct`) are excluded: every reader of the key set could sign with them.
KEY_TYPES = ("RSA", "EC", "OKP")


class FetchError(Exception):
    """The keys cannot be fetched. The text continues "The identity provider"."""


@dataclass(frozen=True, slots=True)
class _FetchedKeys:
    keys: list[Key]
    fetched_at: float


class SigningKeys:
    """The keys of one issuer. They are fetched when tokens need them, so a server starts without its provider."""

    def __init__(self, issuer: str, clock: Callable[[], float] = time.monotonic) -> None:
        self._issuer = issuer
        self._clock = clock
        self._fetched: _FetchedKeys | None = None
        # Reason why the latest fetch has failed.
        self._failure: str | None = None
        self._fetch: threading.Thread | None = None
        self._paused_until = -float("inf")
        self._lock = threading.Lock()

    def find(self, key_id: str | None) -> list[Key]:
        """Returns the keys with this id, or all for None; none if the provider has no such key.

        Raises RpcError UNAVAILABLE if that is unknown.
        """
        if current := self._matching(key_id, REFRESH_SECONDS):
            return current
        fetch = self._start_fetch()
        if not self._matching(key_id, KEEP_SECONDS):
            fetch.join(WAIT_SECONDS)
        elif self._failure is None:
            fetch.join(WAIT_WITH_KEY_SECONDS)
        is_pending = fetch.is_alive()
        found, failure = self._matching(key_id, KEEP_SECONDS), self._failure
        if not found and (failure or is_pending):
            raise provider_unavailable(failure or "does not send its keys in time")
        return found

    def _matching(self, key_id: str | None, age_max: float) -> list[Key]:
        fetched = self._fetched
        if fetched is None or self._clock() - fetched.fetched_at > age_max:
            return []
        return [key for key in fetched.keys if key_id in (None, key.kid)]

    def _start_fetch(self) -> threading.Thread:
        """Starts a fetch, unless one is running or has just ended; returns the thread of the latest one."""
        with self._lock:
            if self._fetch is None or (not self._fetch.is_alive() and self._clock() >= self._paused_until):
                self._fetch = threading.Thread(target=self._refresh, name="signing-keys", daemon=True)
                self._fetch.start()
            return self._fetch

    def _refresh(self) -> None:
        try:
            self._fetched = _FetchedKeys(_fetch_keys(self._issuer), self._clock())
            failure = None
        except FetchError as error:
            failure = str(error)
        if failure != self._failure:
            logger.warning("the identity provider %s %s", self._issuer, failure or "sends its keys again")
        self._failure = failure
        self._paused_until = self._clock() + PAUSE_SECONDS


def _fetch_keys(issuer: str) -> list[Key]:
    """Returns the provider's keys for signatures. Raises FetchError."""
    about = _get(f"{issuer.rstrip('/')}/.well-known/openid-configuration", "its discovery document")
    if str(about.get("issuer")).rstrip("/") != issuer.rstrip("/"):
        raise FetchError(f"identifies itself as {str(about.get('issuer'))[:200]!r}, which differs from --oauth-issuer")
    address = about.get("jwks_uri")
    if not isinstance(address, str) or not is_trusted_url(address):
        raise FetchError("names no address with https for its keys (jwks_uri)")
    listed = _get(address, "its keys").get("keys")
    keys = [key for key in map(_signing_key, listed if isinstance(listed, list) else []) if key is not None]
    if not keys:
        raise FetchError("publishes no key for signatures")
    return keys


def _signing_key(described: Any) -> Key | None:
    """Returns None for a key of another kind or purpose, which must not spoil the others (RFC 7517, 5)."""
    if not isinstance(described, dict) or described.get("kty") not in KEY_TYPES or described.get("use", "sig") != "sig":
        return None
    try:
        return JWKRegistry.import_key(described)
    except (JoseError, ValueError, KeyError, TypeError):
        return None


def _get(url: str, what: str) -> dict[str, Any]:
    """Returns the JSON object at an address. A redirect is not followed, because it could lead to plain HTTP."""
    options: dict[str, Any] = {"timeout": REQUEST_SECONDS, "proxies": request_proxies(url)}
    body = b""
    try:
        with requests.get(url, allow_redirects=False, stream=True, **options) as response:
            if response.status_code != requests.codes.ok:
                raise FetchError(f"answers the request for {what} with status {response.status_code}")
            for chunk in response.iter_content(64 << 10):
                body += chunk
                if len(body) > DOCUMENT_BYTES_MAX:
                    raise FetchError(f"sends more than {DOCUMENT_BYTES_MAX} bytes as {what}")
    except requests.exceptions.SSLError as error:
        raise FetchError("has a certificate that the server does not trust (see REQUESTS_CA_BUNDLE)") from error
    except (OSError, ValueError) as error:  # the errors of `requests` are among them
        raise FetchError(f"cannot be reached ({type(error).__name__})") from error
    try:
        content = json.loads(body)
    except (ValueError, RecursionError):
        content = None
    if not isinstance(content, dict):
        raise FetchError(f"sends no JSON object as {what}")
    return content
