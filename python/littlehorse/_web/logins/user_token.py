"""Renews the token of a session before it expires."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from typing import Any

from littlehorse._connection.openid.client import ProviderError, Refused
from littlehorse._connection.openid.tokens import SignedToken, is_time
from littlehorse._process.loggers import logger_of
from littlehorse._web.dashboard.response import RequestError

logger = logger_of(__name__)

ACCESS_TOKEN, ID_TOKEN = "access_token", "id_token"
# Tokens are renewed this long before they expire.
MARGIN_SECONDS = 30.0
# The pause after a failed renewal, so that not every request waits for a provider that is down.
RETRY_SECONDS = 5.0


class UserToken:
    """The access token, or else the ID token, in a `response` of the provider's token endpoint.

    `renew` exchanges a refresh token for another response. It is never called twice at a time, because many providers
    end a login whose refresh token is used again.
    """

    def __init__(self, response: dict[str, Any], renew: Callable[[str], dict[str, Any]]) -> None:
        self._kind = ACCESS_TOKEN
        self._renew = renew
        self._lock = threading.Lock()
        self._refresh_token: str | None = None
        self._retry_at = 0.0
        self._response: dict[str, Any] = {}
        self._accept(response)

    def use_id_token(self) -> None:
        """Changes from the access token to the ID token."""
        with self._lock:
            self._kind = ID_TOKEN
            self._accept(self._response)

    def token(self) -> str:
        """Returns the token. Raises RequestError if it has expired: 401 = for good, 503 = the provider is down."""
        with self._lock:
            if self._refresh_token and time.time() >= max(self._expires_at - MARGIN_SECONDS, self._retry_at):
                self._try_renewal(self._refresh_token)
            if time.time() < self._expires_at:
                return self._token
            if self._refresh_token:
                raise RequestError(503, "UNAVAILABLE", "The login cannot be renewed: the provider does not answer.")
            raise RequestError(401, "UNAUTHENTICATED", "The login has expired.")

    def _try_renewal(self, refresh_token: str) -> None:
        try:
            response = self._renew(refresh_token)
        except ProviderError as error:
            logger.warning("A login cannot be renewed: %r", str(error))
            self._retry_at = time.time() + RETRY_SECONDS
            if isinstance(error, Refused) and not error.is_temporary:
                self._refresh_token, self._expires_at = None, 0.0
            return
        if isinstance(response.get(self._kind), str):
            self._accept(response)
        else:
            logger.warning("A login ends with its ID token, because the provider does not renew that")
            self._refresh_token = None

    def _accept(self, response: dict[str, Any]) -> None:
        self._response = self._response | response
        self._token: str = response[self._kind]
        # The provider may omit the refresh token if it stays the same.
        self._refresh_token = response.get("refresh_token") or self._refresh_token
        seconds = _lifetime(self._token) if self._kind == ID_TOKEN else None
        self._expires_at = float(response.get("expires_at") or math.inf) if seconds is None else time.time() + seconds


def _lifetime(id_token: str) -> float | None:
    """Returns the seconds for which an ID token was issued, which may differ from those of the access token."""
    token = SignedToken.parse(id_token)
    issued_at, expires_at = (token.claims.get("iat"), token.claims.get("exp")) if token else (None, None)
    return expires_at - issued_at if is_time(issued_at) and is_time(expires_at) else None
