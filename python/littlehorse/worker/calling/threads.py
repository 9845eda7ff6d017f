"""Provides the one pool of threads in which all tasks and activations of a process run.

The thread that has finished last is used first, so a process keeps only as many threads as it runs calls at once. That
matters to libraries with a database connection per thread. The pool needs no maximum size, because the concurrency of
each function already bounds its calls.
"""

from __future__ import annotations

import itertools
import os
import threading
from collections.abc import Callable
from contextvars import Context
from queue import Empty, SimpleQueue

IDLE_SECONDS = 60
"""Time without a call after which a thread ends."""

Call = Callable[[], Callable[[], object]]
"""Does some work, and returns the function that announces its end. The thread is free again before that is called."""


class _Inbox(SimpleQueue[Call]):
    thread = 0
    """The native id of the thread that reads it."""


_idle: list[_Inbox] = []
_numbers = itertools.count(1)


def start_in_thread(call: Call, before_waking: Callable[[int], None] | None = None) -> None:
    """Has a daemon thread make a call, which must not raise. Raises RuntimeError if no thread can be started.

    `before_waking` gets the native id of that thread.
    """
    try:
        inbox = _idle.pop()
    except IndexError:
        inbox = _Inbox()
        thread = threading.Thread(target=_serve, args=(inbox,), name=f"lh-task_{next(_numbers)}", daemon=True)
        Context().run(thread.start)  # it does not belong to the task that needs it first
        inbox.thread = thread.native_id or 0
    if before_waking is not None:
        before_waking(inbox.thread)
    inbox.put(call)


def _serve(inbox: _Inbox) -> None:
    while True:
        try:
            announce = inbox.get(timeout=IDLE_SECONDS)()
        except Empty:
            if _retire(inbox):
                return
            continue
        _idle.append(inbox)
        announce()
        del announce  # it leads to arguments, results and the states of runs, which may be erased


def _retire(inbox: _Inbox) -> bool:
    """Takes a thread out of the pool. Returns False if a caller has just taken it."""
    try:
        _idle.remove(inbox)
    except ValueError:
        return False
    return True


if hasattr(os, "register_at_fork"):  # not on Windows
    os.register_at_fork(after_in_child=_idle.clear)
