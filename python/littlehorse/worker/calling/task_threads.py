"""Runs the blocking calls of tasks in threads, for which the process waits only until their attempts have ended."""

from __future__ import annotations

import asyncio
import atexit
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, TypeVar

import littlehorse.worker.settings as settings
from littlehorse.worker.attempt import Cancellation, RunningAttempt, current_attempt
from littlehorse.worker.call_keys import with_current_scope
from littlehorse.worker.calling.threads import start_in_thread

T = TypeVar("T")

_EXIT_CHECK_SECONDS = 0.02
"""Interval at which a process that exits checks whether its calls have ended."""

unfinished_calls: dict[object, RunningAttempt | None] = {}
"""The calls of all pools, each with the attempt that has made it."""


class TaskThreads(ThreadPoolExecutor):
    """Makes at most `size` calls at a time in the process's pool of daemon threads; None = Python's default number.

    An event loop accepts no other class as its default executor. Python would join the threads of the superclass at
    exit, even if they never end, so none of those is started.
    """

    def __init__(self, size: int | None) -> None:
        super().__init__(size)
        self._lock = threading.Lock()
        self._running = 0
        self._waiting: deque[tuple[Future[Any], Callable[[], Any]]] = deque()

    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> Future[T]:
        """Calls a function as soon as fewer calls are running. Raises RuntimeError if no thread can be started."""
        future = Future[T]()
        call = partial(with_current_scope(fn), *args, **kwargs)
        with self._lock:
            if self._running < self._max_workers:
                start_in_thread(partial(self._serve, future, call))
                self._running += 1
            else:
                self._waiting.append((future, call))
        unfinished_calls[future] = current_attempt.get()
        future.add_done_callback(lambda done: unfinished_calls.pop(done, None))
        return future

    def _serve(self, future: Future[Any], call: Callable[[], Any]) -> Callable[[], object]:
        """Makes a call, and those that wait. Returns the function that completes the last future."""
        try:
            while True:
                complete = _make_call(future, call)
                with self._lock:
                    if not self._waiting:
                        self._running -= 1
                        return complete
                    future, call = self._waiting.popleft()
                complete()
                del complete
        finally:
            future = call = complete = None  # type: ignore[assignment]  # as in `_make_call`

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Callers cancel the futures that they no longer need, and idle threads end by themselves."""
        if wait:
            _wait_for_calls()


def _make_call[T](future: Future[T], call: Callable[[], T]) -> Callable[[], object]:
    """Makes a call unless its future is cancelled, and returns the function that completes the future."""
    if not future.set_running_or_notify_cancel():
        return future.cancelled
    try:
        return partial(future.set_result, call())
    except BaseException as error:  # the caller gets it
        return partial(future.set_exception, error)
    finally:
        del future  # its exception refers to this frame, so the function's locals would wait for the garbage collector


async def wait_for_calls_of(attempt: RunningAttempt) -> bool:
    """Waits for the threads that an interrupted function has left behind, as `asyncio.to_thread` does.

    Returns False if a worker that stops should exit without them. Its exit then ends the attempt.
    """
    patience = time.monotonic() + settings.STUCK_FUNCTION_SECONDS
    while attempt in unfinished_calls.copy().values():
        if attempt.cancellation is Cancellation.SHUTDOWN and time.monotonic() >= patience:
            return False
        await asyncio.sleep(_EXIT_CHECK_SECONDS)
    return True


def stuck_calls(task_def_name: str) -> int:
    """Returns the number of a task's attempts that have ended long ago, but still occupy a thread."""
    attempts = {each for each in unfinished_calls.copy().values() if each is not None and each.has_ended_long_ago()}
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

    while any(map(is_needed, unfinished_calls.copy().values())):
        time.sleep(_EXIT_CHECK_SECONDS)


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=unfinished_calls.clear)
