"""Keeps the objects of the runs that this process has served last, for all of its workflows together.

A cached run need not be loaded from its rows for its next activation. The cache is only an optimisation: any run may be
dropped at any time.
"""

from __future__ import annotations

import os
import threading
import time
from collections import OrderedDict

from littlehorse.durable.activation.run_state import RunState

CACHED_SECONDS = 60
"""Time for which a worker keeps a run that it has served. This also bounds how long erased data stays in its memory."""

MEMORY_BYTES_MAX = 128 << 20
"""Memory that the runs may take, apart from the latest one. It holds about 7,000 small runs."""

_BYTES_PER_OBJECT = 450
"""Memory of a stored object and of its entry in the heap, beside the text that its row has too."""


class RunCache:
    """Runs by their ids, in any thread. A run is taken out while it is executed, so no two threads ever share one.

    Two tenants may use the same id, so a caller compares the id of the state, which is random.
    """

    def __init__(self) -> None:
        self._runs: OrderedDict[str, tuple[RunState, int, float]] = OrderedDict()
        """Each run with its memory and the time at which it expires, oldest first."""
        self._bytes = 0
        self._lock = threading.Lock()
        self._timer: threading.Timer | None = None

    def take(self, run_id: str) -> RunState | None:
        """Removes a run and returns it, if the cache has it."""
        with self._lock:
            if (cached := self._runs.pop(run_id, None)) is None:
                return None
            state, size, _ = cached
            self._bytes -= size
        return state

    def put(self, run_id: str, state: RunState) -> None:
        """Adds a run, and drops the oldest ones if the cache is full."""
        size = state.whole_bytes + state.chain_bytes + _BYTES_PER_OBJECT * len(state.heap)
        dropped = []  # freeing a run may execute its code, which must not hold the lock
        with self._lock:
            if run_id in self._runs:
                dropped.append(self._remove(run_id))
            while self._bytes > MEMORY_BYTES_MAX:
                dropped.append(self._remove(next(iter(self._runs))))
            self._runs[run_id] = state, size, time.monotonic() + CACHED_SECONDS
            self._bytes += size
            if self._timer is None:
                self._start_timer()

    def _remove(self, run_id: str) -> RunState:
        state, size, _ = self._runs.pop(run_id)
        self._bytes -= size
        return state

    def _start_timer(self) -> None:
        timer = threading.Timer(CACHED_SECONDS / 4, self._expire)
        timer.name = "lh-run-cache"
        timer.daemon = True
        timer.start()
        self._timer = timer

    def _expire(self) -> None:
        now = time.monotonic()
        with self._lock:
            expired = [run_id for run_id, (_, _, expiry) in self._runs.items() if expiry <= now]
            dropped = list(map(self._remove, expired))
            self._timer = None
            if self._runs:
                self._start_timer()
        del dropped  # the runs are freed only here, outside the lock


RUNS = RunCache()

if hasattr(os, "register_at_fork"):  # a forked child lacks the timer's thread, and may inherit a held lock
    os.register_at_fork(after_in_child=RUNS.__init__)  # type: ignore[misc]
