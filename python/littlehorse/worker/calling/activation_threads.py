"""Executes activations in threads, because their code may block or never end.

Waking a thread costs as much as a short activation, so one thread gets a whole batch. The event loop waits for it: it
could do little meanwhile, without the interpreter's lock. If an activation is slow, it keeps that thread, those behind
it get a thread each, and the loop continues.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Protocol

from littlehorse.worker.calling.threads import start_in_thread

_WAIT_SECONDS = 0.01
"""Time for which the event loop waits for one call."""

_PAUSE_SECONDS = 0.1
"""Time for which it waits for none after one has taken longer, so that slow calls cannot block it."""


class ThreadCall(Protocol):
    """Work for a thread, which keeps its own outcome."""

    def run(self) -> None:
        """Does the work, and raises nothing."""

    def fail(self, error: BaseException) -> None:
        """Ends the call without running it."""


class _Batch:
    """Calls that one thread executes in their order, for as long as the event loop waits for them."""

    def __init__(self, calls: deque[ThreadCall], is_awaited: bool) -> None:
        self._calls = calls
        self._is_awaited = is_awaited
        self._finished = 0
        self._running = threading.Lock()
        self._running.acquire()

    def execute(self) -> Callable[[], None]:
        while self._calls and (self._is_awaited or not self._finished):
            try:
                call = self._calls.popleft()
            except IndexError:  # the event loop has just taken it
                break
            call.run()
            self._finished += 1
        return self._running.release

    def wait(self) -> bool:
        """Blocks for as long as calls keep ending. Returns False if one takes too long."""
        finished = 0
        while not self._running.acquire(timeout=_WAIT_SECONDS):
            if finished == self._finished:
                self._is_awaited = False
                return False
            finished = self._finished
        return True


class ActivationThreads:
    """Starts the activations of one event loop."""

    def __init__(self) -> None:
        self._waits_from = 0.0

    def execute(self, calls: Sequence[ThreadCall]) -> None:
        """Returns when each call has ended, or has a thread of its own."""
        queue = deque(calls)
        try:
            if time.monotonic() >= self._waits_from:
                batch = _Batch(queue, is_awaited=True)
                start_in_thread(batch.execute)
                if batch.wait():
                    return
                self._waits_from = time.monotonic() + _PAUSE_SECONDS
        except RuntimeError:  # the process cannot have a further thread; each call learns that below
            pass
        while True:
            try:
                call = queue.popleft()
            except IndexError:
                return
            try:
                start_in_thread(_Batch(deque([call]), is_awaited=False).execute)
            except RuntimeError as error:
                call.fail(error)
