"""Replaces asyncio's locks, events, conditions and queues."""

from __future__ import annotations

import asyncio
import heapq
from asyncio import BrokenBarrierError, CancelledError, QueueEmpty, QueueFull
from collections import deque
from types import GenericAlias
from typing import Any

from littlehorse.durable.machine.runtime import Future


class _Waiters:
    """A first-in, first-out queue of waiting tasks, each of which awaits its own future."""

    def __init__(self) -> None:
        self.futures: deque[Future] = deque()

    def __bool__(self) -> bool:
        return any(not future.cancelled() for future in self.futures)

    def wake_one(self) -> bool:
        for future in self.futures:
            if not future.done():
                future.set_result(True)
                return True
        return False

    def wake_all(self) -> None:
        for future in self.futures:
            if not future.done():
                future.set_result(True)

    async def wait(self, pass_on: Any = None) -> None:
        """Waits to be woken. A task cancelled after its wake-up calls `pass_on` to give that wake-up to another."""
        self.futures.append(future := Future())
        try:
            await future
        except CancelledError:
            self.futures.remove(future)
            if future.done() and not future.cancelled() and pass_on is not None:
                pass_on()
            raise
        self.futures.remove(future)


class _Acquirable:
    """The base class of locks that `async with` acquires and releases."""

    async def __aenter__(self: Any) -> None:
        await self.acquire()

    async def __aexit__(self: Any, *error: Any) -> None:
        self.release()


class Semaphore(_Acquirable):
    def __init__(self, value: int = 1) -> None:
        if value < 0:
            raise ValueError("Semaphore initial value must be >= 0")
        self._value, self._waiters = value, _Waiters()

    def locked(self) -> bool:
        return self._value == 0 or bool(self._waiters)

    async def acquire(self) -> bool:
        if not self.locked():
            self._value -= 1
            return True
        try:
            await self._waiters.wait(self._give_back)
        finally:
            self._hand_out()
        return True

    def _hand_out(self) -> None:  # takes a permit on behalf of each waiter that it wakes
        while self._value > 0 and self._waiters.wake_one():
            self._value -= 1

    def _give_back(self) -> None:  # returns the permit of a waiter that was cancelled after its wake-up
        self._value += 1

    def release(self) -> None:
        self._value += 1
        self._hand_out()


class BoundedSemaphore(Semaphore):
    def __init__(self, value: int = 1) -> None:
        super().__init__(value)
        self._bound = value

    def release(self) -> None:
        if self._value >= self._bound:
            raise ValueError("BoundedSemaphore released too many times")
        super().release()


class Lock(_Acquirable):
    def __init__(self) -> None:
        self._is_locked, self._waiters = False, _Waiters()

    def locked(self) -> bool:
        return self._is_locked

    async def acquire(self) -> bool:
        if self._is_locked or self._waiters:
            await self._waiters.wait(self._waiters.wake_one)
        self._is_locked = True
        return True

    def release(self) -> None:
        if not self._is_locked:
            raise RuntimeError("Lock is not acquired.")
        self._is_locked = False
        self._waiters.wake_one()


class Event:
    def __init__(self) -> None:
        self._value, self._waiters = False, _Waiters()

    def is_set(self) -> bool:
        return self._value

    def set(self) -> None:
        self._value = True
        self._waiters.wake_all()

    def clear(self) -> None:
        self._value = False

    async def wait(self) -> bool:
        if not self._value:
            await self._waiters.wait()
        return True


class Condition(_Acquirable):
    def __init__(self, lock: Any = None) -> None:
        self._lock, self._waiters = Lock() if lock is None else lock, _Waiters()
        self.locked, self.acquire, self.release = self._lock.locked, self._lock.acquire, self._lock.release

    async def wait(self) -> bool:
        if not self.locked():
            raise RuntimeError("cannot wait on un-acquired lock")
        self.release()
        try:
            await self._waiters.wait(self._waiters.wake_one)
        finally:
            cancellation = None  # as in asyncio, the lock is acquired again even if the task is cancelled meanwhile
            while True:
                try:
                    await self.acquire()
                    break
                except CancelledError as error:
                    cancellation = error
            if cancellation is not None:
                self._waiters.wake_one()
                raise cancellation
        return True

    async def wait_for(self, predicate: Any) -> Any:
        while not (result := predicate()):
            await self.wait()
        return result

    def notify(self, n: int = 1) -> None:
        if not self.locked():
            raise RuntimeError("cannot notify on un-acquired lock")
        for _ in range(n):
            if not self._waiters.wake_one():
                break

    def notify_all(self) -> None:
        self.notify(len(self._waiters.futures))


class Barrier:
    """Replaces `asyncio.Barrier`. Its state is "filling", "draining", "resetting" or "broken"."""

    def __init__(self, parties: int) -> None:
        if parties < 1:
            raise ValueError("parties must be > 0")
        self.parties, self._count, self._state, self._changed = parties, 0, "filling", Condition()

    @property
    def n_waiting(self) -> int:
        return self._count if self._state == "filling" else 0

    @property
    def broken(self) -> bool:
        return self._state == "broken"

    def _enter(self, state: str) -> None:
        self._state = state
        self._changed.notify_all()

    async def wait(self) -> int:
        async with self._changed:
            await self._changed.wait_for(lambda: self._state in ("filling", "broken"))
            if self.broken:
                raise BrokenBarrierError("Barrier aborted")
            index = self._count
            self._count += 1
            try:
                if self._count == self.parties:
                    self._enter("draining")
                await self._changed.wait_for(lambda: self._state != "filling")
                if self._state != "draining":
                    raise BrokenBarrierError("Abort or reset of barrier")
                return index
            finally:
                self._count -= 1
                if not self._count:
                    self._enter("broken" if self.broken else "filling")

    async def reset(self) -> None:
        async with self._changed:
            self._enter("resetting" if self._count else "filling")

    async def abort(self) -> None:
        async with self._changed:
            self._enter("broken")

    async def __aenter__(self) -> int:
        return await self.wait()

    async def __aexit__(self, *error: Any) -> None:
        return None


class Queue:
    def __class_getitem__(cls, item: Any) -> Any:
        return GenericAlias(cls, item)

    def __init__(self, maxsize: int = 0) -> None:
        self.maxsize, self._unfinished, self._is_shut_down = maxsize, 0, False
        self._getters, self._putters, self._finished = _Waiters(), _Waiters(), Event()
        self._finished.set()
        self._init(maxsize)

    def _init(self, maxsize: int) -> None:
        self._queue: Any = deque()

    def _put(self, item: Any) -> None:
        self._queue.append(item)

    def _get(self) -> Any:
        return self._queue.popleft()

    def qsize(self) -> int:
        return len(self._queue)

    def empty(self) -> bool:
        return not self._queue

    def full(self) -> bool:
        return 0 < self.maxsize <= self.qsize()

    async def put(self, item: Any) -> None:
        while self.full() and not self._is_shut_down:
            await self._putters.wait(self._putters.wake_one)
        self.put_nowait(item)

    def put_nowait(self, item: Any) -> None:
        if self._is_shut_down or self.full():
            raise self._refusal(QueueFull)
        self._put(item)
        self._unfinished += 1
        self._finished.clear()
        self._getters.wake_one()

    async def get(self) -> Any:
        while self.empty() and not self._is_shut_down:
            await self._getters.wait(self._getters.wake_one)
        return self.get_nowait()

    def get_nowait(self) -> Any:
        if self.empty():
            raise self._refusal(QueueEmpty)
        item = self._get()
        self._putters.wake_one()
        return item

    def _refusal(self, usual: type[Exception]) -> Exception:
        return getattr(asyncio, "QueueShutDown", RuntimeError)() if self._is_shut_down else usual()  # new in 3.13

    def shutdown(self, immediate: bool = False) -> None:
        self._is_shut_down = True
        while immediate and not self.empty():
            self._get()
            if self._unfinished:
                self.task_done()
        self._getters.wake_all()
        self._putters.wake_all()

    def task_done(self) -> None:
        if self._unfinished <= 0:
            raise ValueError("task_done() called too many times")
        self._unfinished -= 1
        if not self._unfinished:
            self._finished.set()

    async def join(self) -> None:
        await self._finished.wait()


class LifoQueue(Queue):
    def _get(self) -> Any:
        return self._queue.pop()


class PriorityQueue(Queue):
    def _init(self, maxsize: int) -> None:
        self._queue = []

    def _put(self, item: Any) -> None:
        heapq.heappush(self._queue, item)

    def _get(self) -> Any:
        return heapq.heappop(self._queue)
