"""Executes activations in threads, because their code may block or never end, and hands their results back cheaply."""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue
from typing import Any, TypeVar

T = TypeVar("T")

_WAIT_SECONDS = 0.01
"""Time for which the event loop waits for a call. It could do little meanwhile, without the interpreter's lock."""

_PAUSE_SECONDS = 0.1
"""Time for which it waits for none after one has taken longer, so that slow calls cannot block it."""


class _Job:
    """A call. Whichever thread takes `_handover` second completes the future."""

    __slots__ = ("_call", "_ended", "_handover", "_outcome", "future")

    def __init__(self, call: Callable[[], Any]) -> None:
        self.future = asyncio.get_running_loop().create_future()
        self._call, self._ended, self._handover = call, threading.Lock(), threading.Lock()
        self._ended.acquire()
        self._outcome: Callable[[], None] | None = None

    def execute(self) -> None:
        try:
            self._outcome = partial(self.future.set_result, self._call())
        except BaseException as error:  # the caller gets it
            self._outcome = partial(self.future.set_exception, error)

    def on_executed(self) -> None:
        if self._handover.acquire(blocking=False):
            self._ended.release()
        else:
            with contextlib.suppress(RuntimeError):  # the loop was closed
                self.future.get_loop().call_soon_threadsafe(self._complete)

    def wait(self, seconds: float) -> None:
        if self._ended.acquire(timeout=seconds) or not self._handover.acquire(blocking=False):
            self._complete()

    def _complete(self) -> None:
        outcome, self._outcome = self._outcome, None
        if outcome and not self.future.cancelled():
            outcome()


class ActivationThreads:
    """As many threads as there are calls at a time. Slots limit those, but code that never ends keeps its thread."""

    def __init__(self) -> None:
        self._idle: list[SimpleQueue[_Job | None]] = []
        self._all: list[SimpleQueue[_Job | None]] = []
        self._waits_from = 0.0

    def start(self, call: Callable[[], T]) -> asyncio.Future[T]:
        """Calls a function in a thread. The future of a short call is done at once."""
        job = _Job(call)
        (self._idle.pop() if self._idle else self._new_thread()).put(job)
        waits = time.monotonic() >= self._waits_from
        job.wait(_WAIT_SECONDS * waits)
        if waits and not job.future.done():
            self._waits_from = time.monotonic() + _PAUSE_SECONDS
        return job.future

    def _new_thread(self) -> SimpleQueue[_Job | None]:
        jobs: SimpleQueue[_Job | None] = SimpleQueue()
        self._all.append(jobs)
        threading.Thread(target=self._serve, args=(jobs,), name=f"lh-activation_{len(self._all)}", daemon=True).start()
        return jobs

    def _serve(self, jobs: SimpleQueue[_Job | None]) -> None:
        while (job := jobs.get()) is not None:
            job.execute()
            self._idle.append(jobs)
            job.on_executed()
            del job  # it has the state of a run, which may be erased

    def close(self) -> None:
        """Ends each thread after its call."""
        for jobs in self._all:
            jobs.put(None)
        self._all, self._idle = [], []
