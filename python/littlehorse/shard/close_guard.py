"""Lets background threads use a store that another thread may close, because its replica leaves the server."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager


class CloseGuard:
    """Counts the operations in progress, and permits no further one after `close`."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._operations = 0
        self._is_open = True

    @contextmanager
    def use(self) -> Iterator[bool]:
        """Yields whether the store is open. If it is, it stays open during the block."""
        with self._changed:
            is_open = self._is_open
            self._operations += 1
        try:
            yield is_open
        finally:
            with self._changed:
                self._operations -= 1
                self._changed.notify_all()

    def close(self) -> None:
        """Waits for the operations in progress."""
        with self._changed:
            self._is_open = False
            self._changed.wait_for(lambda: not self._operations)
