"""Defines how a client waits for a run: in a call that the server answers at its end, or by checking it repeatedly.

Checks are frequent at first, since most runs are short, and less frequent later.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from types import BuiltinFunctionType
from typing import Any, Literal

from littlehorse._connection.channel_cache import ChannelCache
from littlehorse._connection.polling import delay_after
from littlehorse.client.errors import ClientError, TimedOut, Unreachable
from littlehorse.logs import Log
from littlehorse.model import COMPLETED, ERROR, EXCEPTION

_log = Log("client")

Status = Literal["STARTING", "RUNNING", "HALTING", "HALTED", "COMPLETED", "ERROR", "EXCEPTION"]
"""HALTED: stopped by a user. ERROR: failed for a technical reason. EXCEPTION: failed with a business exception."""

ENDS = (COMPLETED, ERROR, EXCEPTION)
"""Final statuses. Only a rescue lets such a run continue."""


LIST_SECONDS_MIN = 0.01
"""Minimum delay before a list of events is read again, which costs the server more than a status."""

OUTAGE_SECONDS_MAX = 30.0
"""How long a server may be unreachable, e.g. during a restart, before a wait without a timeout fails."""

OUTAGE_WARNING_SECONDS = 10.0
"""Length of an outage from which a waiting client warns. A restart is shorter, so the address may be wrong."""

WARNING_INTERVAL_SECONDS = 60.0
"""Time between two such warnings of a client, which may have thousands of waits."""

AWAIT_SECONDS_MIN = 0.1
"""Timeout of the first call that awaits an event; it doubles. Between two calls, the client checks the status."""

AWAIT_SECONDS_MAX = 5.0
"""Maximum timeout of one such call, and so the maximum delay until the end of the run is noticed."""

SERVER_WAITS_MAX = 500
"""Calls of a process that wait in a server at a time. They leave half of a connection's calls for everything else."""

SERVER_WAIT_PAUSE_SECONDS = 30.0
"""Time without such calls after one has failed: the server may be older, or behind a proxy for the contract alone."""

_free_waits = deque([True] * SERVER_WAITS_MAX)  # a semaphore without a lock, which a fork could leave locked


class ServerWaits:
    """Decides whether a client may call AwaitWfRun. It is thread-safe."""

    def __init__(self, is_possible: bool = True) -> None:
        self._paused_until = -float("inf") if is_possible else float("inf")
        self._next_warning = -math.inf
        self.closings = 0
        """Number of the calls of the client's `close`. Each ends the waits that have begun before it."""

    @contextmanager
    def permit(self) -> Iterator[bool]:
        """Yields whether the block may make the call."""
        # gevent and Eventlet replace `sleep`, and switch to other greenlets in it. A long call would block them all.
        has_threads = isinstance(time.sleep, BuiltinFunctionType)
        try:
            is_permitted = has_threads and time.monotonic() >= self._paused_until and _free_waits.pop()
        except IndexError:
            is_permitted = False
        try:
            yield is_permitted
        finally:
            if is_permitted:
                _free_waits.append(True)

    def pause(self) -> None:
        """Must be called when a call has failed."""
        self._paused_until = time.monotonic() + SERVER_WAIT_PAUSE_SECONDS

    def warn_of_outage(self, error: ClientError) -> None:
        """Logs why the waits make no progress, unless that was done recently."""
        if time.monotonic() >= self._next_warning:
            self._next_warning = time.monotonic() + WARNING_INTERVAL_SECONDS
            _log.warning("%s. The client keeps waiting", error.message)


class Wait:
    """One waiting call of a client, which ends at the time `end` of the monotonic clock (09/E-2850).

    A `with` block around its reads suppresses the errors of an absent or silent server until the time is over, or
    for OUTAGE_SECONDS_MAX if it has no end. It raises ClientError if the client was closed since the wait began.
    """

    def __init__(self, waits: ServerWaits, end: float = math.inf) -> None:
        self._waits = waits
        self._closings = waits.closings
        self._end = end
        self._outage_began = math.inf

    def require_open(self) -> None:
        """Raises ClientError if the client was closed since the wait began."""
        if self._waits.closings != self._closings:
            raise ClientError("The client was closed while this call was waiting")

    __enter__ = require_open

    def __exit__(self, cls: object, error: BaseException | None, traceback: object) -> bool:
        # Closing a channel fails its calls in several ways, and cancels those of asyncio.
        if isinstance(error, Exception) or (isinstance(error, asyncio.CancelledError) and not _is_cancelling()):
            self.require_open()
        if not isinstance(error, (Unreachable, TimedOut)):
            self._outage_began = math.inf
            return False
        if isinstance(error, Unreachable):
            # The next read gets a new channel, which need not wait for the backoff of the failed connection.
            ChannelCache.generation += 1
        now = time.monotonic()
        self._outage_began = min(self._outage_began, now)
        if now >= (self._outage_began + OUTAGE_SECONDS_MAX if self._end == math.inf else self._end):
            return False
        if now - self._outage_began >= OUTAGE_WARNING_SECONDS:
            self._waits.warn_of_outage(error)
        return True

    def retry_delay(self) -> float:
        """Returns the seconds until the next read during an outage."""
        return min(poll_delay(self._outage_began), max(self._end - time.monotonic(), 0))


def _is_cancelling() -> bool:
    task = asyncio.current_task()
    return task is None or task.cancelling() > 0


def poll_delay(waiting_since: float) -> float:
    """Returns the seconds until the next check: half of the time since this moment of the monotonic clock.

    Slow calls count as waiting, so a busy program or server gets fewer checks.
    """
    return delay_after(time.monotonic() - waiting_since)


def deadline(timeout: float | None) -> float:
    """Returns the time of the monotonic clock after `timeout` seconds; infinity for None."""
    return float("inf") if timeout is None else time.monotonic() + timeout


def annotation_and_timeout(annotation: Any, timeout: float | None) -> tuple[Any, float | None]:
    """Takes a number in place of an annotation for the timeout, as in `future.result(30)` and `run.wait(30)`."""
    if not isinstance(annotation, int | float):
        return annotation, timeout
    if timeout is not None:
        raise TypeError(f"The annotation must be a type, not {annotation!r}")
    return Any, annotation
