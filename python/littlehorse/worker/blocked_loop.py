"""Detects tasks that block the event loop, and with it polls, heartbeats and the surrounding application.

A thread schedules a callback in the event loop once per BLOCKED_LOOP_SECONDS. This does not slow tasks down.
"""

from __future__ import annotations

import asyncio
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import littlehorse.worker.settings as settings
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import ScheduledTask

_log = Log("worker", former="LHTaskWorker")

_OWN_FOLDER = str(Path(__file__).parent)
_FRAMES_MAX = 5

TaskFinder = Callable[[object], ScheduledTask | None]
"""Returns the attempt that an asyncio task executes, or None."""

_watchdogs: dict[asyncio.AbstractEventLoop, _Watchdog] = {}


class _Watchdog:
    """The thread that monitors one event loop for all workers in it."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.finders: list[TaskFinder] = []
        self._loop = loop
        self._loop_thread = threading.get_ident()
        self._stopped = threading.Event()
        self._reported: set[str] = set()
        threading.Thread(target=self._run, name="lh-blocked-loop", daemon=True).start()

    def stop(self) -> None:
        self._stopped.set()

    def _run(self) -> None:
        while not self._stopped.wait(settings.BLOCKED_LOOP_SECONDS):
            alive = threading.Event()
            try:
                self._loop.call_soon_threadsafe(alive.set)
            except RuntimeError:  # the loop was closed
                return
            if not alive.wait(settings.BLOCKED_LOOP_SECONDS) and not self._stopped.is_set():
                self._report()
                while not alive.wait(settings.BLOCKED_LOOP_SECONDS) and not self._stopped.is_set():
                    pass  # each blocking is reported once

    def _report(self) -> None:
        """Logs the running task and its position in the code, once for each TaskDef."""
        running = asyncio.current_task(self._loop)
        frame = sys._current_frames().get(self._loop_thread)
        task = next(filter(None, (find(running) for find in list(self.finders))), None)
        if task is None or frame is None or task.task_def_id.name in self._reported:
            return
        self._reported.add(task.task_def_id.name)
        _log.about(task).warning(
            "it blocks the event loop, and with it all other tasks, heartbeats and the application. Without `async` "
            "the function would run in a thread. It is now at:\n%s",
            _own_frames(traceback.extract_stack(frame)),
        )


def _own_frames(stack: traceback.StackSummary) -> str:
    """Formats the stack from the task function on. Its callers are irrelevant to the author of the task."""
    own = [position for position, each in enumerate(stack) if each.filename.startswith(_OWN_FOLDER)]
    return "".join(traceback.format_list(stack[own[-1] + 1 if own else 0 :][:_FRAMES_MAX]))


@contextmanager
def detect_blocking(find: TaskFinder) -> Iterator[None]:
    """Monitors the running event loop during the block. All monitors of a loop share one thread."""
    loop = asyncio.get_running_loop()
    watchdog = _watchdogs.get(loop)
    if watchdog is None:
        watchdog = _watchdogs[loop] = _Watchdog(loop)
    watchdog.finders.append(find)
    try:
        yield
    finally:
        watchdog.finders.remove(find)
        if not watchdog.finders:
            del _watchdogs[loop]
            watchdog.stop()
