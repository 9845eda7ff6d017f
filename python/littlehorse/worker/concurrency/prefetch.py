"""Lets a worker whose tasks are very short poll for more of them than it may run at a time (04/TW-34m)."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable

import littlehorse.worker.settings as settings


class Prefetch:
    """Adds polls while the round trip to the server, and not the function, limits a worker.

    An attempt beyond the concurrency waits for its turn, and is handed back if it does not get one soon. The additional
    polls are withdrawn when tasks become slow or rare. `on_change` is called when their number changes.

    The death of a worker fails all attempts that it holds, so only those that may be repeated are prefetched. A call
    can have its own retries, so the latest attempts decide, and not the options of the function (04/E-4610).

    Attributes:
        is_possible: Whether all servers can take polls back.
        paused_until: Time of the monotonic clock until which it adds no polls, and needs no counts.
        timeouts: Return the shortest timeout among the latest attempts of each connection.
    """

    def __init__(self, on_change: Callable[[], None]) -> None:
        self._on_change = on_change
        self.extra_polls = 0
        self.is_possible = False
        self.timeouts: list[Callable[[], float]] = []
        self.paused_until = -math.inf
        self._begin_period()

    def _begin_period(self) -> None:
        self._period_start = time.monotonic()
        self._finished = 0
        self._busy_seconds = 0.0

    def count(self, seconds: float) -> None:
        """Counts the end of a function that has taken this long."""
        self._finished += 1
        self._busy_seconds += seconds
        if self.extra_polls == 0 and self._finished >= settings.PREFETCH_TASKS:
            self.review()

    def stop(self) -> None:
        """Withdraws the additional polls at once."""
        self.extra_polls = 0
        self._on_change()

    def review(self) -> None:
        """Decides by the attempts since the last review whether to poll in advance."""
        rate = self._finished / max(time.monotonic() - self._period_start, 1e-6)
        is_short = self._busy_seconds < self._finished * settings.PREFETCH_TASK_SECONDS
        timeout = min((shortest() for shortest in self.timeouts), default=math.inf)
        is_useful = is_short and rate >= settings.PREFETCH_RATE_MIN and timeout >= settings.PREFETCH_TIMEOUT_MIN
        is_safe = time.monotonic() >= self.paused_until
        extra_polls = settings.PREFETCH_TASKS if is_useful and is_safe and self.is_possible else 0
        self._begin_period()
        if extra_polls != self.extra_polls:
            self.extra_polls = extra_polls
            self._on_change()
        if extra_polls:
            asyncio.get_running_loop().call_later(settings.PREFETCH_WAIT_SECONDS / 2, self.review)
