"""Limits the number of concurrent tasks."""

from __future__ import annotations

import asyncio


class Slots:
    """A semaphore that can be closed. Waiting callers return when it is closed."""

    def __init__(self, count: int) -> None:
        self._free = count
        self.is_closed = False
        self._waiting: list[asyncio.Future[None]] = []

    async def acquire(self) -> bool:
        """Acquires a slot, after waiting for one if necessary. Returns False if the slots are closed."""
        while self._free <= 0 and not self.is_closed:
            waiter = asyncio.get_running_loop().create_future()
            self._waiting.append(waiter)
            await waiter
        if self.is_closed:
            return False
        self._free -= 1
        return True

    def acquire_free(self) -> int:
        """Acquires all free slots without waiting; returns their number."""
        count = 0 if self.is_closed else max(self._free, 0)
        self._free -= count
        return count

    def release(self, count: int = 1) -> None:
        """Releases slots. A negative number removes slots, as soon as they are free."""
        self._free += count
        if self._waiting:
            self._wake()

    def close(self) -> None:
        """Prevents further acquisitions."""
        self.is_closed = True
        self._wake()

    def _wake(self) -> None:
        waiting, self._waiting = self._waiting, []
        for waiter in waiting:
            if not waiter.done():
                waiter.set_result(None)
