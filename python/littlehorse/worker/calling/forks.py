"""Separates a process that a task forks, for example with `multiprocessing`, from the worker.

The child inherits the worker's signal handlers, and the descriptor through which they wake its event loop. A SIGTERM
for the child would leave the child running, and stop the worker.
"""

from __future__ import annotations

import concurrent.futures.thread
import functools
import os
import signal
import sys
import threading
from collections.abc import Iterable

from littlehorse.logs import current_task

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)

_applies_always = False
_further_signals: set[signal.Signals] = set()
_forking = threading.local()


def isolate_forks(*, always: bool = False, handled: Iterable[signal.Signals] = ()) -> None:
    """Gives the children that tasks fork the default handling of STOP_SIGNALS, and of further `handled` ones.

    `always` extends this to all children of the process. It is for callers that have installed the handlers themselves.
    """
    global _applies_always
    _applies_always |= always
    _further_signals.update(set(handled) - set(STOP_SIGNALS))
    _register()


@functools.cache
def _register() -> None:
    if sys.platform != "win32":
        os.register_at_fork(before=_block_signals, after_in_parent=_restore_mask, after_in_child=_reset_child)


def _block_signals() -> None:
    """Delays signals that reach the child before its handlers are reset."""
    applies = _applies_always or current_task.get() is not None
    if sys.platform != "win32":
        _forking.mask = (
            signal.pthread_sigmask(signal.SIG_BLOCK, {*STOP_SIGNALS, *_further_signals}) if applies else None
        )


def _restore_mask() -> None:
    if sys.platform != "win32" and _forking.mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _reset_child() -> None:
    if _forking.mask is None:
        return
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for number in _further_signals:
        signal.signal(number, signal.SIG_DFL)
    # In Python 3.11, a child of a pool's thread tries to join that thread at its end, and exits with 1.
    getattr(concurrent.futures.thread, "_threads_queues", {}).clear()
    _restore_mask()
