"""Runs CPU-bound task functions in separate processes, so that they block nothing else.

Each process runs one task at a time and has a pipe of its own, so that its end affects no other task. A thread of the
worker supervises the call, also while the event loop is blocked. `pool_process.py` is the other end of the pipe.

    worker                      process
    the request          ──►    imports the module of the function
                         ◄──    ready
    BEGIN or SKIP        ──►    calls the function, unless the attempt was cancelled meanwhile
                         ◄──    the lines of the log, as soon as the function has ended
                         ◄──    the pickled outcome

A process `is_idle` only between such exchanges. If an exchange breaks off, the process is killed.
"""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import contextlib
import inspect
import multiprocessing
import os
import pickle
import signal
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures.process import BrokenProcessPool
from typing import Any

from littlehorse._process.cgroups import available_processors
from littlehorse.logs import Log
from littlehorse.worker.attempt import AttemptCancelled, Cancellation, RunningAttempt
from littlehorse.worker.calling import pool_process
from littlehorse.worker.calling.hooks import Hook
from littlehorse.worker.calling.task_log import current_log
from littlehorse.worker.calling.traits import is_coroutine_function
from littlehorse.worker.context import WorkerContext
from littlehorse.worker.task_definition import function_name, resolved_signature

_log = Log("worker")

_CHECK_SECONDS = 0.02
"""Interval at which a waiting thread checks whether its attempt was cancelled; far below LEASE_MARGIN_SECONDS."""


class RemoteTraceback(Exception):
    """The formatted traceback of an exception in another process, as the cause of that exception."""

    def __init__(self, text: str, details: bytes = b"") -> None:
        super().__init__(text)
        self.details = details
        """Description of the original exception, whose class may not have survived the transfer."""


def check_for_process(function: Callable[..., Any], hooks: Sequence[Hook]) -> None:
    """Raises ValueError for a function or a hook that cannot run in another process."""
    if is_coroutine_function(function):
        raise ValueError(f"{function_name(function)} is a coroutine function: it cannot run in another process")
    if any(each.annotation is WorkerContext for each in resolved_signature(function).parameters.values()):
        raise ValueError(f"{function_name(function)} takes a WorkerContext, which cannot be passed to another process")
    if inspect.isfunction(function) and "<locals>" in function.__qualname__:
        raise ValueError(f"{function_name(function)} is defined in a function: another process cannot import it")
    for each in hooks:
        try:
            pickle.dumps(each)
        except (pickle.PicklingError, AttributeError, TypeError) as error:
            raise ValueError(f"another process cannot import the hook {each!r}: define it in a module") from error


class _Process:
    """A process of the pool. Its methods raise BrokenProcessPool if it has ended."""

    def __init__(self) -> None:
        # Not `fork`: a lock that another thread of the application holds would stay locked in the new process.
        context = multiprocessing.get_context("spawn")
        self._pipe, other_end = context.Pipe()
        self._process = context.Process(target=pool_process.serve, args=(other_end,), name="lh-task")
        with other_end:
            self._process.start()
        self.is_idle = True

    def is_alive(self) -> bool:
        return self._process.is_alive()

    def send(self, message: bytes) -> None:
        self.is_idle = False
        try:
            self._pipe.send_bytes(message)
        except OSError:
            raise self._crash() from None

    def receive(self, must_kill: Callable[[], bool] = bool) -> bytes:
        """Returns the next message. Raises AttemptCancelled if `must_kill` becomes true before it arrives."""
        try:
            while not self._pipe.poll(_CHECK_SECONDS):
                # A child of the process may keep the pipe open.
                if not self.is_alive() and not self._pipe.poll():
                    raise EOFError
                if must_kill() and not self._pipe.poll():
                    raise AttemptCancelled
            return self._pipe.recv_bytes()
        except EOFError, OSError:
            raise self._crash() from None

    def exceeds(self, megabytes: int) -> bool:
        """Returns whether the idle process uses more memory than this, or has ended."""
        try:
            self._pipe.send_bytes(pool_process.MEASURE)
            used = int(self.receive())
        except OSError, BrokenProcessPool:  # the result of its last task is still valid
            return True
        if used > megabytes:
            _log.info("Pool process %s is being replaced, because it uses %s MB", self._process.pid, used)
        return used > megabytes

    def _crash(self) -> BrokenProcessPool:
        self._process.join(1)
        code = self._process.exitcode
        how = f"by signal {-code} ({signal.strsignal(-code)})" if code and code < 0 else f"with exit code {code}"
        return BrokenProcessPool(f"the process of this task ended {how}")

    def kill(self) -> None:
        """Ends the process and the programs that its present task has started."""
        if sys.platform != "win32" and not self.is_idle and self._process.pid is not None:
            with contextlib.suppress(ProcessLookupError, PermissionError):  # the group is empty or does not exist yet
                os.killpg(self._process.pid, signal.SIGKILL)
        self._process.kill()
        self._process.join()

    def close(self) -> None:
        self.kill()
        self._pipe.close()


class ProcessPool:
    """Up to one process per processor. They start on demand, and one that has ended is replaced."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self.size = available_processors()
        self.megabytes_max: int | None = None
        """A process that uses more memory than this after a task is replaced (09/E-4622)."""
        self._free = self.size
        self._waiting: deque[threading.Event] = deque()
        self._idle: list[_Process] = []
        self._busy: set[_Process] = set()
        # Linux kills a process of the pool when the thread that started it ends, so one lasting thread starts them all.
        self._starter: concurrent.futures.ThreadPoolExecutor | None = None

    def call(self, call: Callable[[], Any], attempt: RunningAttempt, loop: asyncio.AbstractEventLoop) -> Any:
        """Returns the result of `call` in a process, or raises its exception. Blocks the calling thread.

        Raises AttemptCancelled if the attempt was cancelled while it waited, or its process was killed, and
        BrokenProcessPool if the process has crashed.
        """
        request, arrived = pool_process.pack_request(call, attempt.task), time.monotonic()
        has_waited = self._wait_for_turn(attempt)
        with self._use_process(attempt) as process:
            process.send(request)
            process.receive()  # the module of the function is imported
            if has_waited or time.monotonic() - arrived > _CHECK_SECONDS:
                _confirm(attempt, loop)
            try:
                attempt.begin()
            except AttemptCancelled:
                process.send(pool_process.SKIP)
                process.is_idle = True
                raise
            process.send(pool_process.BEGIN)
            lines = process.receive(lambda: _must_kill(attempt))  # the function has ended
            if lines and (log := current_log.get()) is not None:
                log.add_lines(lines)
            outcome = process.receive()
            process.is_idle = True
        result, error, traceback, details = pickle.loads(outcome)
        if error is not None:
            raise error from RemoteTraceback(traceback, details)
        return result

    def _wait_for_turn(self, attempt: RunningAttempt) -> bool:
        """Acquires the right to use a process, in the order of arrival. Returns whether all were busy."""
        with self._lock:
            if self._free:
                self._free -= 1
                return False
            turn = threading.Event()
            self._waiting.append(turn)
        while not turn.wait(_CHECK_SECONDS):
            with self._lock:
                if not turn.is_set() and attempt.must_stop():
                    self._waiting.remove(turn)
                    raise AttemptCancelled
        return True

    def _end_turn(self) -> None:
        with self._lock:
            if self._waiting:
                self._waiting.popleft().set()
            else:
                self._free += 1

    @contextlib.contextmanager
    def _use_process(self, attempt: RunningAttempt) -> Iterator[_Process]:
        """Provides a process, and ends the turn. Afterwards the process is killed if it is busy or too large."""
        try:
            process = self._take(attempt)
            try:
                yield process
            finally:
                is_usable = process.is_idle and not (self.megabytes_max and process.exceeds(self.megabytes_max))
                with self._lock:
                    is_kept = is_usable and process in self._busy
                    self._busy.discard(process)
                    if is_kept:
                        self._idle.append(process)
                if not is_kept:
                    process.close()
        finally:
            self._end_turn()

    def _take(self, attempt: RunningAttempt) -> _Process:
        with self._lock:
            if attempt.must_stop():  # also all attempts after `end`
                raise AttemptCancelled
            while self._idle and not self._idle[-1].is_alive():
                self._idle.pop().close()
            if self._starter is None:
                self._starter = concurrent.futures.ThreadPoolExecutor(1, thread_name_prefix="lh-processes")
                atexit.register(self.end)  # `multiprocessing` would wait for idle processes for ever
            process = self._idle.pop() if self._idle else self._starter.submit(_Process).result()
            self._busy.add(process)
            return process

    def end(self) -> None:
        """Kills the processes. Their tasks must be finished or reported before."""
        with self._lock:
            for process in self._idle:
                process.close()
            for process in self._busy:
                process.kill()
            self._idle, self._busy = [], set()
            if self._starter is not None:
                self._starter.shutdown()
                self._starter = None
                atexit.unregister(self.end)


def _confirm(attempt: RunningAttempt, loop: asyncio.AbstractEventLoop) -> None:
    """Calls `attempt.confirm` from another thread: the run may have been stopped a moment ago."""
    confirmation = asyncio.run_coroutine_threadsafe(attempt.confirm(), loop)
    while not concurrent.futures.wait([confirmation], _CHECK_SECONDS).done:
        if attempt.cancellation is not None:
            confirmation.cancel()
            return
    confirmation.result()


def _must_kill(attempt: RunningAttempt) -> bool:
    """Returns whether another attempt may start soon. A cancelled run waits for the function instead."""
    return (attempt.cancellation not in (None, Cancellation.STOPPED) or attempt.is_overdue()) and attempt.must_stop()
