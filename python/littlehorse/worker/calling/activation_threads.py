"""Executes activations in threads, because their code may block or never end, and hands their results back cheaply."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from queue import SimpleQueue
from typing import Any, TypeVar

T = TypeVar("T")

_WAIT_SECONDS = 0.01
"""Time for which the event loop waits for a call. It could do little meanwhile, without the interpreter's lock."""

_PAUSE_SECONDS = 0.1
"""Time for which it waits for none after one has taken longer, so that slow calls cannot block it."""

_Call = tuple[Callable[[], Any], "asyncio.Future[Any]"]


def _taken(items: deque[T]) -> Iterator[T]:
    """Removes and yields the items that no other thread takes first."""
    while items:
        try:
            item = items.popleft()
        except IndexError:
            return
        yield item


class _Batch:
    """Calls that one thread executes in their order. The event loop completes their futures."""

    __slots__ = ("_ended", "_is_awaited", "_outcomes", "calls")

    def __init__(self, calls: deque[_Call], is_awaited: bool) -> None:
        self.calls, self._is_awaited, self._ended = calls, is_awaited, threading.Lock()
        self._outcomes: deque[tuple[asyncio.Future[Any], Callable[[Any], None], Any]] = deque()
        self._ended.acquire()

    def execute(self, on_executed: Callable[[], None]) -> None:
        future = None
        for call, future in _taken(self.calls):
            try:
                self._outcomes.append((future, future.set_result, call()))
            except BaseException as error:  # the caller gets it
                self._outcomes.append((future, future.set_exception, error))
            if not self._is_awaited:
                break
        on_executed()
        self._ended.release()
        if future is not None and not self._is_awaited:
            with contextlib.suppress(RuntimeError):  # the loop was closed
                future.get_loop().call_soon_threadsafe(self._complete)

    def wait(self) -> bool:
        """Blocks for as long as calls keep ending. Returns False if one takes too long."""
        count = 0
        while not (has_ended := self._ended.acquire(timeout=_WAIT_SECONDS)) and count < len(self._outcomes):
            count = len(self._outcomes)
        self._is_awaited = False
        self._complete()
        return has_ended

    def _complete(self) -> None:
        for future, complete, outcome in _taken(self._outcomes):
            if not future.cancelled():
                complete(outcome)


class ActivationThreads:
    """Gives the calls of one turn of the event loop to one thread, because waking it costs as much as a short call.

    Those behind a slow call get a thread each. Slots limit their number, but code that never ends keeps its thread.
    """

    def __init__(self) -> None:
        self._calls: deque[_Call] = deque()
        self._idle: list[SimpleQueue[_Batch | None]] = []
        self._all: list[SimpleQueue[_Batch | None]] = []
        self._waits_from = 0.0

    def start(self, call: Callable[[], T]) -> asyncio.Future[T]:
        """Calls a function in a thread. The future of a short call is done after `await asyncio.sleep(0)`."""
        loop = asyncio.get_running_loop()
        if not self._calls:
            loop.call_soon(self._execute)
        self._calls.append((call, future := loop.create_future()))
        return future

    def _execute(self) -> None:
        calls, self._calls = self._calls, deque()
        if calls and time.monotonic() >= self._waits_from and not self._begin(calls, is_awaited=True).wait():
            self._waits_from = time.monotonic() + _PAUSE_SECONDS
        for call in _taken(calls):
            self._begin(deque([call]), is_awaited=False)

    def _begin(self, calls: deque[_Call], is_awaited: bool) -> _Batch:
        batch = _Batch(calls, is_awaited)
        try:
            (self._idle.pop() if self._idle else self._new_thread()).put(batch)
        except RuntimeError as error:  # the process cannot have a further thread
            for _, future in _taken(calls):
                if not future.cancelled():
                    future.set_exception(error)
        return batch

    def _new_thread(self) -> SimpleQueue[_Batch | None]:
        batches: SimpleQueue[_Batch | None] = SimpleQueue()
        name = f"lh-activation_{len(self._all) + 1}"
        threading.Thread(target=self._serve, args=(batches,), name=name, daemon=True).start()
        self._all.append(batches)
        return batches

    def _serve(self, batches: SimpleQueue[_Batch | None]) -> None:
        while (batch := batches.get()) is not None:
            batch.execute(lambda: self._idle.append(batches))
            del batch  # it has the states of runs, which may be erased

    def close(self) -> None:
        """Ends each thread after its call, and cancels the calls that have none yet."""
        for _, future in _taken(self._calls):
            future.cancel()
        for batches in self._all:
            batches.put(None)
        self._all, self._idle = [], []
