"""Lets a worker whose tasks are very short poll for more of them than it may run at a time (04/TW-34m)."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.worker.attempt import AttemptCancelled, Cancellation, RunningAttempt
from littlehorse.worker.slots import Slots

if TYPE_CHECKING:
    from littlehorse.worker.attempt_watch import AttemptWatch
    from littlehorse.worker.session.transport import SessionTransport


class Prefetch:
    """Adds polls while the round trip to the server, and not the function, limits a connection.

    No more than `concurrency` functions ever run. A further attempt waits for its turn, and is handed back if it does
    not get one soon. The additional polls are withdrawn when tasks become slow or rare.
    """

    def __init__(self, slots: Slots, concurrency: int, transport: SessionTransport, watch: AttemptWatch) -> None:
        self._watch = watch
        self._slots = slots
        self._transport = transport
        self._turns = asyncio.Semaphore(concurrency)
        self._extra_polls = 0
        self._timer: asyncio.TimerHandle | None = None
        self._begin_period()

    def _begin_period(self) -> None:
        self._period_start, self._finished, self._busy_seconds = time.monotonic(), 0, 0.0

    async def wait_for_turn(self, attempt: RunningAttempt, is_extra: bool) -> float:
        """Returns the time when the function may run; `end_turn` must follow.

        An attempt that arrived in excess of the concurrency is cancelled if it is late, even by a blocked event loop.
        """
        left = attempt.received + settings.PREFETCH_WAIT_SECONDS - time.monotonic()
        if not is_extra or (left > 0 and not self._turns.locked()):
            await self._turns.acquire()
            return time.monotonic()
        if left <= 0 or attempt.cancellation is not None:
            attempt.cancellation, attempt.is_interrupted = attempt.cancellation or Cancellation.BUSY, True
            raise AttemptCancelled
        timer = asyncio.get_running_loop().call_later(left, attempt.cancel, Cancellation.BUSY)
        try:
            await self._turns.acquire()
        finally:
            timer.cancel()
        return time.monotonic()

    def end_turn(self, began: float) -> None:
        """Counts the end of a function."""
        self._turns.release()
        self._finished += 1
        self._busy_seconds += time.monotonic() - began
        if self._extra_polls == 0 and self._finished >= settings.PREFETCH_TASKS:
            self._review()

    def _review(self) -> None:
        """Decides by the attempts since the last review whether to poll in advance."""
        rate = self._finished / max(time.monotonic() - self._period_start, 1e-6)
        is_short = self._busy_seconds < self._finished * settings.PREFETCH_TASK_SECONDS
        is_useful = is_short and rate >= settings.PREFETCH_RATE_MIN and self._transport.is_in_session
        has_time = self._watch.shortest_timeout >= settings.PREFETCH_TIMEOUT_MIN
        extra_polls = settings.PREFETCH_TASKS if is_useful and has_time else 0
        self._slots.release(extra_polls - self._extra_polls)
        if extra_polls < self._extra_polls:
            self._transport.withdraw_polls()
        self._extra_polls = extra_polls
        self._begin_period()
        if extra_polls:
            self._timer = asyncio.get_running_loop().call_later(settings.PREFETCH_WAIT_SECONDS / 2, self._review)

    def close(self) -> None:
        """Ends the reviews."""
        if self._timer is not None:
            self._timer.cancel()
