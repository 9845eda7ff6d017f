"""Executes a change once, although the page sends it again after a lost response (06/E-7901)."""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass, field

from littlehorse._web.dashboard.response_cache import ExpiringCache

_REMEMBERED_MAX = 10_000
_REMEMBERED_SECONDS = 24 * 3600
_RESPONSE_BYTES_MAX = 16 * 1024
"""Only the saved answer of a form is larger, and saving it again changes nothing."""


@dataclass(slots=True)
class _Attempt:
    lock: threading.Lock = field(default_factory=threading.Lock)
    response: bytes | None = None


class RepeatedWrites:
    """Remembers the responses to recent changes. A change that has failed may be executed again."""

    def __init__(self) -> None:
        self._attempts: ExpiringCache[tuple[str, ...], _Attempt] = ExpiringCache(_REMEMBERED_MAX, _REMEMBERED_SECONDS)
        self._lock = threading.Lock()

    def once(self, key: tuple[str, ...], execute: Callable[[], bytes]) -> bytes:
        """Returns the response of the first successful call with this key, and waits for one that is in progress."""
        with self._lock:
            attempt = self._attempts.get(key, _Attempt)
        with attempt.lock:
            if attempt.response is not None:
                return attempt.response
            response = execute()
            attempt.response = response if len(response) <= _RESPONSE_BYTES_MAX else None
            return response
