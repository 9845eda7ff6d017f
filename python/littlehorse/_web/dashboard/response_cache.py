"""Caches responses that several viewers request, so that twenty open tabs cause no more load than one."""

from __future__ import annotations

import hashlib
import math
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import dataclass, field
from typing import TypeVar

from littlehorse._web.dashboard.response import RequestError

# Maximum age of a response. People do not notice such a delay.
SECONDS_MAX = 1.0
# A slow response is cached for this multiple of its duration, so that polling it uses at most a tenth of a core.
COST_FACTOR = 10
# Limits that time, because a response is also slow if the server hangs, and pages must be current soon afterwards.
SLOW_SECONDS_MAX = 10.0
RESPONSES_MAX = 500
# Limits the load on the server, regardless of the number of viewers.
CONCURRENT_VIEWS = 2
QUEUE_TIMEOUT = 20.0

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class CachedResponse:
    """The response of a view. `tag` changes with the content, `as_of_ms` is the time of the data."""

    body: bytes
    tag: str
    as_of_ms: int


@dataclass(slots=True)
class _Slot:
    lock: threading.Lock = field(default_factory=threading.Lock)
    response: CachedResponse | None = None
    expires_at: float = 0.0
    writes: int = 0


class ResponseCache:
    """The latest responses of views. Concurrent requests for the same view share one computation."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._lock = threading.Lock()
        self._slots: ExpiringCache[Hashable, _Slot] = ExpiringCache(RESPONSES_MAX)
        self._permits = threading.BoundedSemaphore(CONCURRENT_VIEWS)
        self._writes = 0

    def get(self, key: Hashable, make: Callable[[], bytes]) -> CachedResponse:
        """Returns the response with this key, recomputed if expired. Raises RequestError if the server is too busy."""
        with self._lock:
            slot = self._slots.get(key, _Slot)
        with slot.lock:
            if slot.response is None or slot.writes != self._writes or self._clock() >= slot.expires_at:
                # The response may lack changes that are written from now on.
                slot.writes = self._writes
                start = self._clock()
                slot.response = self.run_limited(lambda: self._compute(make))
                seconds = min(SLOW_SECONDS_MAX, COST_FACTOR * (self._clock() - start))
                slot.expires_at = self._clock() + max(SECONDS_MAX, seconds)
            return slot.response

    def invalidate(self) -> None:
        """Marks all responses as outdated after a change."""
        with self._lock:
            self._writes += 1

    def run_limited(self, make: Callable[[], T]) -> T:
        """Runs `make` when a permit is available. Raises RequestError after `QUEUE_TIMEOUT`."""
        if not self._permits.acquire(timeout=QUEUE_TIMEOUT):
            raise RequestError(
                503, "busy", "Too many people are using the dashboard; the page will try again automatically."
            )
        try:
            return make()
        finally:
            self._permits.release()

    def _compute(self, make: Callable[[], bytes]) -> CachedResponse:
        now = time.time_ns() // 1_000_000
        body = make()
        return CachedResponse(body, hashlib.blake2b(body, digest_size=12).hexdigest(), now)


class ExpiringCache[K: Hashable, V]:
    """Caches values that rarely change: the most recently used ones, for a limited time."""

    def __init__(self, most: int, seconds: float = math.inf, clock: Callable[[], float] = time.monotonic) -> None:
        self._most = most
        self._seconds = seconds
        self._clock = clock
        self._lock = threading.Lock()
        self._entries: OrderedDict[K, tuple[V, float]] = OrderedDict()

    def get(self, key: K, make: Callable[[], V]) -> V:
        """Returns the value with this key. Exceptions of `make` are not cached."""
        with self._lock:
            if key in self._entries and self._clock() < self._entries[key][1]:
                self._entries.move_to_end(key)
                return self._entries[key][0]
        value = make()
        with self._lock:
            self._entries[key] = (value, self._clock() + self._seconds)
            while len(self._entries) > self._most:
                self._entries.popitem(last=False)
        return value
