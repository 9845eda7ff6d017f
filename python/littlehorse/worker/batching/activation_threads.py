"""Executes activations in threads, because their code may block or never end.

Waking a thread costs as much as a short activation, so one thread gets a whole batch. The event loop waits for it: it
could do little meanwhile, without the interpreter's lock. If an activation is slow, it keeps that thread, those behind
it get a thread each, and the loop continues.

The code of one activation does not fit into the processor's caches for instructions and branches, but the code of one
of its stages does. So the calls of a batch take turns, one stage at a time:

    read A, read B, read C ──► run A, run B, run C ──► write A, write B, write C ──► ...
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol

from littlehorse.worker.batching.affinity import Affinity
from littlehorse.worker.calling.task_threads import unfinished_calls
from littlehorse.worker.calling.threads import start_in_thread

_WAIT_SECONDS = 0.01
"""Time for which the event loop waits for one stage."""

_PAUSE_SECONDS = 0.1
"""Time for which the event loop does not wait after a stage was slower, so that slow calls cannot block it."""

_WAKING_SECONDS = 5
"""Time for which the loop waits for a thread that is about to wake it. A signal may have replaced that wake-up."""

_PAUSING_CALLS_MIN = 4
"""Size of a batch from which taking turns gains more than it costs."""


class ThreadCall(Protocol):
    """Work for a thread, which keeps its own outcome."""

    def advance(self, pauses: bool) -> bool:
        """Does the work, or only its next stage if it `pauses`. Returns whether work remains, and raises nothing."""

    def fail(self, error: BaseException) -> None:
        """Ends the call without doing the remaining work."""


def _finish(call: ThreadCall) -> Callable[[], None]:
    """Executes the rest of a call that has a thread of its own. The call announces its end by itself."""
    while call.advance(False):
        pass
    return lambda: None


class _Batch:
    """Calls that take turns in one thread.

    When the event loop stops waiting, it empties the queue. A call belongs to the side that has removed it from the
    queue: the batch's thread or the event loop.
    """

    def __init__(self, calls: deque[ThreadCall], affinity: Affinity) -> None:
        self._affinity = affinity
        self._calls = calls
        self._finished = 0
        self._running = threading.Lock()
        self._running.acquire()
        self._ending = threading.Lock()
        """Is taken by the side that ends the wait, so that the loop's thread is bound to a processor only while it
        sleeps."""

    def _work(self) -> Callable[[], None]:
        self._affinity.release()
        calls = self._calls
        pauses = len(calls) >= _PAUSING_CALLS_MIN
        while calls:
            try:
                call = calls.popleft()
            except IndexError:  # the event loop has just taken it
                break
            if call.advance(pauses):
                calls.append(call)
            self._finished += 1
        # Nothing is bound while a task runs in a thread: it may count the processors, and would find only one.
        if not unfinished_calls and self._ending.acquire(blocking=False):
            self._affinity.bind(self._affinity.loop_thread)
        return self._running.release

    def execute(self) -> bool:
        """Blocks for as long as stages keep ending. Returns False if a stage takes too long. Raises RuntimeError."""
        self._affinity.loop_thread = threading.get_native_id()
        start_in_thread(self._work, self._affinity.bind)
        finished = 0
        has_ended = False
        try:
            while not (has_ended := self._running.acquire(timeout=_WAIT_SECONDS)) and finished != self._finished:
                finished = self._finished
        finally:
            if not self._ending.acquire(blocking=False):
                has_ended = has_ended or self._running.acquire(timeout=_WAKING_SECONDS)
                self._affinity.release()
        return has_ended


class ActivationThreads:
    """Starts the activations of one event loop."""

    def __init__(self) -> None:
        self._waits_from = 0.0
        self._affinity = Affinity()

    def execute(self, calls: Sequence[ThreadCall]) -> None:
        """Returns when each call has ended, or has a thread of its own."""
        queue = deque(calls)
        try:
            if time.monotonic() >= self._waits_from:
                if _Batch(queue, self._affinity).execute():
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
                start_in_thread(partial(_finish, call))
            except RuntimeError as error:
                call.fail(error)
