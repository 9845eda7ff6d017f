"""Keeps the event loop and the thread that it waits for on one processor (decision 062).

The two never run at once, and they use the same objects. But Linux wakes a thread on another processor, because its
waker is still running at that moment. The thread then starts with cold caches and displaces whatever ran there, while
the waker's processor is idle. So each of the two binds the other to its own processor just before it wakes it.
The woken thread releases itself first, so threads and processes that users start inherit nothing.
"""

from __future__ import annotations

import ctypes
import logging
import os
import sys
from collections.abc import Callable, Collection
from pathlib import Path

import littlehorse.worker.settings as settings

_CALLING_THREAD = 0
_STATUS = Path("/proc/self/status")

_log = logging.getLogger("littlehorse.worker")


def _may_be_killed_for_it() -> bool:
    """Returns whether systemd filters the system calls. With `~@resources`, it kills a process that sets affinities."""
    return "INVOCATION_ID" in os.environ and "Seccomp:\t0" not in _STATUS.read_text("latin-1")


class Affinity:
    """The processors of an event loop. Where threads cannot be bound, its methods do nothing."""

    def __init__(self) -> None:
        self.loop_thread = _CALLING_THREAD
        """The native id of the loop's thread."""
        self._current_processor: Callable[[], int] | None = None
        self._allowed: set[int] = set()
        self._unbound: Collection[int] = ()
        try:
            if sys.platform == "linux" and settings.USE_AFFINITY and not _may_be_killed_for_it():
                self._current_processor = ctypes.PyDLL(None).sched_getcpu  # CDLL would release the interpreter's lock
        except (OSError, AttributeError) as error:
            self._give_up(error)

    def bind(self, thread: int) -> None:
        """Binds a sleeping thread, given by its native id, to the caller's processor. It must then call `release`."""
        if sys.platform == "linux" and self._current_processor is not None:
            try:
                if (allowed := os.sched_getaffinity(self.loop_thread)) != self._allowed:
                    self._adopt(allowed)
                os.sched_setaffinity(thread, (self._current_processor(),))
            except (OSError, ValueError) as error:
                self._give_up(error)

    def release(self) -> None:
        """Lets the calling thread use all processors of the event loop."""
        if sys.platform == "linux" and self._current_processor is not None:
            try:
                os.sched_setaffinity(_CALLING_THREAD, self._unbound)
            except OSError as error:
                self._give_up(error)

    def _adopt(self, allowed: set[int]) -> None:
        """Finds out what to restore. A limit of `taskset` must stay, but a container may get more processors later."""
        if sys.platform == "linux":
            everywhere = range(os.sysconf("SC_NPROCESSORS_CONF"))
            os.sched_setaffinity(_CALLING_THREAD, everywhere)
            is_unlimited = os.sched_getaffinity(_CALLING_THREAD) == allowed
            self._allowed = allowed
            self._unbound = everywhere if is_unlimited else allowed
            self.release()

    def _give_up(self, error: Exception) -> None:
        self._current_processor = None
        _log.debug("Activations run on any processor: %s", error)
