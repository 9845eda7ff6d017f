"""Lets the running attempts of a single server end before the server stops (04/E-4600).

In a reboot, the workers stop at the same moment and never return, so their results must be taken now. All other calls
are served meanwhile, because an attempt may need its lease, its checkpoints or a client in order to finish.
"""

from __future__ import annotations

import time
from typing import Protocol

from littlehorse._process.loggers import logger_of
from littlehorse._server.engine_values import ShardLoad
from littlehorse._server.errors import RpcError

logger = logger_of(__name__)

_CHECK_SECONDS = 0.1
"""Interval at which the running attempts are counted."""

_CALLS_SECONDS = 1.0
"""Time that the calls in progress still get if attempts have used up the drain time."""


class DrainedEngine(Protocol):
    """The part of the engine that a drain needs."""

    def stop_dispatching(self) -> None: ...
    def flush_all(self, shards: list[int], timeout_ms: int, /) -> list[int]: ...
    def task_loads(self, timeout_ms: int, /) -> list[ShardLoad]: ...


def drain_attempts(engine: DrainedEngine, run_shards: int, seconds: float) -> float:
    """Hands out no more tasks, and waits at most `seconds` until no attempt is running.

    Returns the drain time that is left for the calls in progress.
    """
    deadline = time.monotonic() + seconds
    engine.stop_dispatching()
    running = 0
    try:
        while (left := deadline - time.monotonic()) > 0:
            running = _count_running(engine, run_shards, max(left, _CALLS_SECONDS))
            if not running:
                break
            time.sleep(_CHECK_SECONDS)
    except (RpcError, RuntimeError) as error:
        logger.warning("The stop does not wait for running tasks, because they cannot be counted: %s", error)
    if running:
        logger.warning("The drain time (--drain-seconds) is over, and %d attempts of tasks are still running", running)
    return max(deadline - time.monotonic(), min(seconds, _CALLS_SECONDS))


def _count_running(engine: DrainedEngine, run_shards: int, timeout_seconds: float) -> int:
    timeout_ms = int(timeout_seconds * 1000)
    engine.flush_all(list(range(run_shards)), timeout_ms)  # a shard counts its attempts when it flushes
    return sum(load.running for load in engine.task_loads(timeout_ms))
