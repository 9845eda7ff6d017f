"""Measures which share of a thread each replica of this server has used lately, and how fast the disk has been."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Mapping

WINDOW_SECONDS = 300.0
"""The load is the mean over this time, so that a short burst moves no data."""
WINDOW_SECONDS_MIN = 60.0
"""A younger replica counts as idle for the rest of this time: it is busy at first because it applies its log."""
SAMPLE_SECONDS = 10.0


class LoadMeter:
    """Derives loads from the counters of the engine. Several threads may use it."""

    def __init__(self) -> None:
        self._samples: dict[int, deque[tuple[float, float]]] = {}
        self._writes = self._write_seconds = 0.0
        self._lock = threading.Lock()

    def mean_write_seconds(self, writes: float, seconds: float) -> float:
        """Returns the mean duration of the writes since the last call, from their number and duration so far."""
        with self._lock:
            mean = (seconds - self._write_seconds) / max(writes - self._writes, 1)
            self._writes, self._write_seconds = writes, seconds
            return mean

    def loads(self, busy_seconds: Mapping[int, float], now: float) -> dict[int, float]:
        """Returns the load of each shard, 0 to 1. `now` is in seconds of a monotonic clock."""
        with self._lock:
            self._samples = {shard: self._samples.get(shard, deque()) for shard in busy_seconds}
            return {shard: _load(self._samples[shard], busy, now) for shard, busy in busy_seconds.items()}


def _load(samples: deque[tuple[float, float]], busy: float, now: float) -> float:
    if samples and busy < samples[-1][1]:
        # The counter has gone down, so it belongs to a new replica, and the old samples do not apply.
        samples.clear()
    if not samples or now - samples[-1][0] >= SAMPLE_SECONDS:
        samples.append((now, busy))
    while len(samples) > 1 and now - samples[1][0] >= WINDOW_SECONDS:
        samples.popleft()
    since, busy_before = samples[0]
    return min(1.0, (busy - busy_before) / max(now - since, WINDOW_SECONDS_MIN))
