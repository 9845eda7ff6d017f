"""Keeps the public keys of an OpenID provider, which its discovery document names (08/N-11)."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from littlehorse._connection.openid.discovery import FetchError, discover
from littlehorse._connection.openid.keys import KeyMismatch, KeySet
from littlehorse._connection.openid.tokens import SignedToken
from littlehorse._process.loggers import logger_of
from littlehorse._server.tokens.claims import provider_unavailable

logger = logger_of(__name__)

REFRESH_SECONDS = 300.0
"""Age at which keys are fetched again, and hence the time for which a withdrawn key still works."""
KEEP_SECONDS = 86_400.0
"""How long keys are used while the provider does not answer. Tokens that it has issued before seldom live longer."""
PAUSE_SECONDS = 2.0
"""Minimum time between two fetches, so that tokens with invented keys do not flood the provider."""
WAIT_SECONDS = 4.0
"""How long a token waits for a key that is missing. The frontend gives up after five seconds; the fetch goes on."""
WAIT_WITH_KEY_SECONDS = 1.0
"""How long a token with a known key waits to learn whether its key was withdrawn."""


@dataclass(frozen=True, slots=True)
class _FetchedKeys:
    keys: KeySet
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

    def verify(self, token: SignedToken) -> None:
        """Checks the signature, with newer keys if necessary.

        Raises InvalidToken, or RpcError UNAVAILABLE if it is unknown whether the provider has the token's key.
        """
        if self._mismatch(token, REFRESH_SECONDS) is None:
            return
        fetch = self._start_fetch()
        if self._mismatch(token, KEEP_SECONDS):
            fetch.join(WAIT_SECONDS)
        elif self._failure is None:
            fetch.join(WAIT_WITH_KEY_SECONDS)
        is_pending = fetch.is_alive()
        mismatch, failure = self._mismatch(token, KEEP_SECONDS), self._failure
        if mismatch and (failure or is_pending):
            raise provider_unavailable(failure or "does not send its keys in time")
        if mismatch:
            raise mismatch

    def _mismatch(self, token: SignedToken, age_max: float) -> KeyMismatch | None:
        """Returns None if a key of at most this age has signed the token. Raises InvalidToken if no key could."""
        fetched = self._fetched
        try:
            (fetched.keys if fetched and self._clock() - fetched.fetched_at <= age_max else KeySet()).verify(token)
        except KeyMismatch as mismatch:
            return mismatch
        return None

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


def _fetch_keys(issuer: str) -> KeySet:
    return KeySet.fetch(discover(issuer, "--oauth-issuer"))
