"""Interrupts workflow code that never reaches an `await`, and counts what cannot be interrupted (03/E-2330).

A thread of its own watches the activations that have outlasted their batch. It works while the event loop is busy, and
after the worker has stopped.
"""

from __future__ import annotations

import os
import threading
import time
from typing import Protocol

import littlehorse.worker.settings as settings

_CHECK_SECONDS = 0.25
"""Interval of the checks. Code that catches the interruption gets another one each time."""


class SlowActivation(Protocol):
    """An activation that a thread executes."""

    is_done: bool

    @property
    def task_def_name(self) -> str:
        """The name of its TaskDef."""

    def deadline(self) -> float:
        """Returns the value of `time.monotonic()` from which it is interrupted."""

    def interrupt(self) -> bool:
        """Has an exception raised in its thread if that is in the workflow's code. Returns whether it is."""


_lock = threading.Lock()
_watched: dict[SlowActivation, float | None] = {}
"""The activations, each with the time since which it has been interrupted in vain."""


def watch(activation: SlowActivation) -> None:
    """Interrupts an activation at its deadline, unless it is done by then."""
    with _lock:
        if not _watched:
            threading.Thread(target=_run_checks, name="lh-overruns", daemon=True).start()
        _watched.setdefault(activation, None)


def stuck_activations(task_def_name: str) -> int:
    """Returns the number of a TaskDef's activations that continue long after their first interruption."""
    limit = time.monotonic() - settings.STUCK_FUNCTION_SECONDS
    stuck = [activation for activation, since in _watched.copy().items() if since is not None and since <= limit]
    return sum(activation.task_def_name == task_def_name for activation in stuck)


def _run_checks() -> None:
    while True:
        time.sleep(_CHECK_SECONDS)
        with _lock:
            _check(time.monotonic())
            if not _watched:
                return


def _check(now: float) -> None:
    for activation, since in list(_watched.items()):
        if activation.is_done:
            del _watched[activation]
        elif now >= activation.deadline() and activation.interrupt() and since is None:
            _watched[activation] = now


def _forget_parent() -> None:
    global _lock
    _lock = threading.Lock()
    _watched.clear()


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_forget_parent)
