"""Calls the plain functions of an event loop's tasks in threads, with few switches between threads (09/E-4640).

A thread takes one call after another from a queue, and their results share a wake-up of the event loop. Whenever the
queue has a call, a *spare* thread is on its way to the queue. The spare gets the interpreter's lock as soon as a
function blocks, so no function waits for the end of another.
"""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from weakref import WeakKeyDictionary

from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.task_threads import unfinished_calls
from littlehorse.worker.calling.threads import start_in_thread


@dataclass(slots=True, eq=False)
class _Call:
    function: Callable[[], object]
    future: asyncio.Future[object]
    result: object = None
    error: BaseException | None = None


_queues: WeakKeyDictionary[asyncio.AbstractEventLoop, _FunctionQueue] = WeakKeyDictionary()


def call_in_thread(function: Callable[[], object], attempt: RunningAttempt) -> asyncio.Future[object]:
    """Returns the future of a call. The future raises RuntimeError if no thread can be started."""
    loop = asyncio.get_running_loop()
    call = _Call(function, loop.create_future())
    unfinished_calls[call] = attempt
    queue = _queues.get(loop) or _queues.setdefault(loop, _FunctionQueue())
    queue.add(call)
    return call.future


class _FunctionQueue:
    def __init__(self) -> None:
        self._waiting: deque[_Call] = deque()
        self._finished: deque[_Call] = deque()
        self._has_spare = threading.Lock()
        """Is locked while a spare thread is on its way to `_waiting`."""
        self._has_wake_up = threading.Lock()
        """Is locked while the event loop is about to read `_finished`. Both locks are flags, which `acquire` tests and
        sets in one step. Each is cleared before its queue is read, so that no call is missed."""

    def add(self, call: _Call) -> None:
        self._waiting.append(call)
        self._provide_spare()

    def _provide_spare(self) -> None:
        if self._waiting and self._has_spare.acquire(blocking=False):
            try:
                start_in_thread(self._serve)
            except RuntimeError as error:
                self._has_spare.release()
                while (call := self._take()) is not None:
                    call.error = RuntimeError(*error.args)
                    self._finish(call)

    def _take(self) -> _Call | None:
        try:
            return self._waiting.popleft()
        except IndexError:
            return None

    def _serve(self) -> Callable[[], object]:
        """Makes calls until the queue is empty. Returns the function that announces the end of the last call."""
        self._has_spare.release()
        try:
            while (call := self._take()) is not None:
                self._provide_spare()
                try:
                    call.result = None if call.future.cancelled() else call.function()
                except BaseException as error:  # the task gets it
                    call.error = error
                if not self._waiting:
                    return partial(self._finish, call)
                self._finish(call)
            return lambda: None
        finally:
            call = None  # an exception refers to this frame, so the function's locals would wait for the collector

    def _finish(self, call: _Call) -> None:
        unfinished_calls.pop(call, None)
        self._finished.append(call)
        if self._has_wake_up.acquire(blocking=False):
            try:
                call.future.get_loop().call_soon_threadsafe(self._deliver)
            except RuntimeError:  # the event loop was closed while the function ran
                self._has_wake_up.release()
                self._finished.clear()

    def _deliver(self) -> None:
        self._has_wake_up.release()
        while self._finished:
            call = self._finished.popleft()
            if call.future.cancelled():
                continue
            if call.error is None:
                call.future.set_result(call.result)
            else:
                call.future.set_exception(call.error)
