"""Runs the blocking calls of tasks in threads, for which the process waits only until their attempts have ended."""

from __future__ import annotations

import atexit
import concurrent.futures
import os
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from queue import SimpleQueue
from typing import Any, TypeVar

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.worker.attempt import RunningAttempt, current_attempt

T = TypeVar("T")

_unfinished: dict[Future[Any], RunningAttempt | None] = {}
"""The calls of all pools, each with the attempt that has made it."""


class TaskThreads(ThreadPoolExecutor):
    """A pool of daemon threads. Python would join those of the superclass at exit, even if they never end.

    An event loop accepts no other class as its default executor.
    """

    def __init__(self, size: int | None, name: str) -> None:
        super().__init__(size, name)
        self._calls: SimpleQueue[tuple[Future[Any], Callable[[], Any]] | None] = SimpleQueue()
        self._idle = threading.Semaphore(0)
        self._started = 0

    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        """Calls a function as soon as a thread is free. Must be called in the event loop."""
        if not self._idle.acquire(blocking=False) and self._started < self._max_workers:
            name = f"{self._thread_name_prefix}_{self._started}"
            threading.Thread(target=self._serve, name=name, daemon=True).start()
            self._started += 1
        future = Future[T]()
        _unfinished[future] = current_attempt.get()
        future.add_done_callback(lambda done: _unfinished.pop(done, None))
        self._calls.put((future, partial(fn, *args, **kwargs)))
        return future

    def _serve(self) -> None:
        while (call := self._calls.get()) is not None:
            _complete(*call)
            del call  # it has the arguments and the result
            self._idle.release()

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Ends the threads after the calls so far. Callers cancel the futures that they no longer need."""
        for _ in range(self._started):
            self._calls.put(None)
        if wait:
            _wait_for_calls()


def _complete(future: Future[T], call: Callable[[], T]) -> None:
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(call())
        except BaseException as error:  # the caller gets it
            future.set_exception(error)


def stuck_calls(task_def_name: str) -> int:
    """Returns the number of a task's attempts that have ended long ago, but still occupy a thread."""
    attempts = {each for each in _unfinished.copy().values() if each is not None and each.has_ended_long_ago()}
    return sum(each.task.task_def_id.name == task_def_name for each in attempts)


def exit_soon(code: int) -> None:
    """Ends the process if what tasks have left behind keeps it from exiting (09/E-1603)."""

    def watch() -> None:
        _wait_for_calls()
        time.sleep(settings.STUCK_FUNCTION_SECONDS)
        try:
            print("lh: threads or asyncio tasks are still running; exiting without them.", file=sys.stderr, flush=True)
            sys.stdout.flush()
        finally:
            os._exit(code)

    threading.Thread(target=watch, name="lh-exit", daemon=True).start()


@atexit.register
def _wait_for_calls() -> None:
    """Returns when the only calls left are those whose attempts have ended (09/E-1603)."""

    def is_needed(attempt: RunningAttempt | None) -> bool:
        return attempt is None or not (attempt.has_ended() or attempt.has_ended_long_ago())

    while calls := [call for call, attempt in _unfinished.copy().items() if is_needed(attempt)]:
        concurrent.futures.wait(calls, settings.WATCH_INTERVAL_SECONDS)


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_unfinished.clear)
