"""Replaces asyncio's functions that start tasks and wait for them."""

from __future__ import annotations

from asyncio import ALL_COMPLETED, FIRST_COMPLETED, FIRST_EXCEPTION, CancelledError
from collections import abc, deque
from typing import Any

from littlehorse.durable.library.timeouts import Timeout
from littlehorse.durable.machine.runtime import Future, Handle, Task, due_time, pause, scope


def get_loop() -> Any:
    return scope.loop


def current_task(loop: Any = None) -> Any:
    return scope.task


def all_tasks(loop: Any = None) -> set[Any]:
    return set(scope.loop.tasks.values())


def create_task(coro: Any, *, name: Any = None, context: Any = None) -> Task:
    return Task(coro, name=name, context=context)


def isfuture(obj: Any) -> bool:
    return isinstance(obj, Future)


async def _awaited(awaitable: Any) -> Any:
    return await awaitable


def ensure_future(coro_or_future: Any, *, loop: Any = None) -> Future:
    if isinstance(coro_or_future, Future):
        return coro_or_future
    if not isinstance(coro_or_future, abc.Awaitable):
        raise TypeError("An asyncio.Future, a coroutine or an awaitable is required")
    return Task(coro_or_future if isinstance(coro_or_future, abc.Coroutine) else _awaited(coro_or_future))


async def sleep(delay: float, result: Any = None, *, _place_: int | None = None) -> Any:
    if delay != delay:
        raise ValueError("Invalid delay: NaN (not a number)")
    await pause(delay, _place_)
    return result


async def to_thread(func: Any, /, *args: Any, **kwargs: Any) -> Any:
    await pause(0, None)  # a workflow has no threads, so the function runs here, after the other ready tasks
    return func(*args, **kwargs)


def _error_of(future: Future) -> BaseException | None:
    return future.cancelled_error() if future.cancelled() else future.exception()


def _outcome_of(future: Future) -> Any:
    if future.cancelled():
        return CancelledError("" if future.value is None else future.value)
    return future.result() if future.exception() is None else future.exception()


class _Gathering(Future):  # the result of `gather`; `left` counts the children that are not done
    __slots__ = ("children", "is_cancelled", "left", "returns_exceptions")

    def __init__(self, children: list[Future], returns_exceptions: bool) -> None:
        super().__init__()
        self.children, self.returns_exceptions, self.is_cancelled = children, returns_exceptions, False
        distinct = dict.fromkeys(children)
        self.left, callback = len(distinct), self._on_done
        for child in distinct:
            child.add_done_callback(callback)
        if not children:
            self.set_result([])

    def cancel(self, msg: Any = None) -> bool:
        if self.done():
            return False
        was_open = False
        for child in dict.fromkeys(self.children):
            was_open |= child.cancel(msg)
        self.is_cancelled |= was_open
        return was_open

    def _on_done(self, child: Future) -> None:
        self.left -= 1
        # If a cancelled branch fails, its cleanup is undone. That stays unread unless the caller gets it (03/E-8005).
        is_dropped = self.done() or (self.is_cancelled and self.returns_exceptions)
        is_unread = is_dropped and isinstance(child, Task) and child.cancelling()
        error = None if is_unread else _error_of(child)  # this also marks the exception as retrieved
        if self.done():
            return
        if not self.returns_exceptions and error is not None:
            self.set_exception(error)
        elif not self.left and self.is_cancelled:
            self.set_exception(child.cancelled_error() if child.cancelled() else CancelledError())
        elif not self.left:
            self.set_result([_outcome_of(each) for each in self.children])


def gather(*coros_or_futures: Any, return_exceptions: bool = False) -> Future:
    futures: dict[int, Future] = {}
    for each in coros_or_futures:
        if id(each) not in futures:
            futures[id(each)] = ensure_future(each)
    return _Gathering([futures[id(each)] for each in coros_or_futures], return_exceptions)


class _Counter(Future):
    """A future that is done when the futures given to `wait` meet `return_when`, or when the timeout expires."""

    __slots__ = ("left", "return_when")

    def __init__(self, left: int, return_when: str) -> None:
        super().__init__()
        self.left, self.return_when = left, return_when

    def on_done(self, future: Future) -> None:
        self.left -= 1
        has_failed = self.return_when == FIRST_EXCEPTION and not future.cancelled() and future.exception() is not None
        if not self.left or has_failed or self.return_when == FIRST_COMPLETED:
            self.release()

    def release(self) -> None:
        if not self.done():
            self.set_result(None)


async def wait(
    fs: Any, *, timeout: float | None = None, return_when: str = ALL_COMPLETED, _place_: int | None = None
) -> tuple[set[Any], set[Any]]:
    if isinstance(fs, (Future, abc.Coroutine)):
        raise TypeError(f"expect a list of futures, not {type(fs).__name__}")
    futures = list(dict.fromkeys(fs))
    if not futures:
        raise ValueError("Set of Tasks/Futures is empty.")
    if return_when not in (FIRST_COMPLETED, FIRST_EXCEPTION, ALL_COMPLETED):
        raise ValueError(f"Invalid return_when value: {return_when}")
    if not all(isinstance(each, Future) for each in futures):
        raise TypeError("Passing coroutines is forbidden, use tasks explicitly.")
    counter = _Counter(len(futures), return_when)
    timer = None if timeout is None else Handle(counter.release, ()).at(due_time(timeout), _place_)
    callback = counter.on_done
    for future in futures:
        future.add_done_callback(callback)
    try:
        await counter
    finally:
        if timer is not None:
            timer.cancel()
        for future in futures:
            future.remove_done_callback(callback)
    return {each for each in futures if each.done()}, {each for each in futures if not each.done()}


async def wait_for(fut: Any, timeout: float | None, *, _place_: int | None = None) -> Any:
    if timeout is not None and timeout <= 0:
        future = ensure_future(fut)
        if not future.done():
            future.cancel()
            await wait([future])
        try:
            return future.result()
        except CancelledError as error:
            raise TimeoutError from error
    async with Timeout(None if timeout is None else due_time(timeout), _place_=_place_):
        return await fut


class _Completions:
    """The result of `as_completed`."""

    def __init__(self, futures: list[Future], timeout: float | None, place: int | None) -> None:
        self.open, self.left = dict.fromkeys(futures), len(futures)  # `left` counts the items still to hand out
        self.finished: deque[Future | None] = deque()  # None stands for a future that has missed the timeout
        self.waiters: deque[Future] = deque()
        callback = self._on_done
        for future in futures:
            future.add_done_callback(callback)
        has_timer = futures and timeout is not None
        self.timer = Handle(self._on_timeout, ()).at(due_time(timeout or 0), place) if has_timer else None

    def _put(self, future: Future | None) -> None:
        self.finished.append(future)
        while self.waiters:
            if not (waiter := self.waiters.popleft()).done():
                waiter.set_result(None)
                return

    def _on_done(self, future: Future) -> None:
        if future in self.open:
            del self.open[future]
            self._put(future)
            if not self.open and self.timer is not None:
                self.timer.cancel()

    def _on_timeout(self) -> None:
        for _ in self.open:
            self._put(None)
        self.open.clear()

    async def _next(self, gives_result: bool) -> Any:
        while not self.finished:
            self.waiters.append(waiter := Future())
            await waiter
        if (future := self.finished.popleft()) is None:
            raise TimeoutError
        return future.result() if gives_result else future

    def __iter__(self) -> _Completions:
        return self

    __aiter__ = __iter__

    def __next__(self) -> Any:
        if not self.left:
            raise StopIteration
        self.left -= 1
        return self._next(True)

    def __anext__(self) -> Any:
        if not self.left:
            raise StopAsyncIteration
        self.left -= 1
        return self._next(False)


def as_completed(fs: Any, *, timeout: float | None = None, _place_: int | None = None) -> _Completions:
    if isinstance(fs, (Future, abc.Coroutine)):
        raise TypeError(f"expect an iterable of futures, not {type(fs).__name__}")
    return _Completions([ensure_future(each) for each in dict.fromkeys(fs)], timeout, _place_)


def shield(arg: Any) -> Future:
    inner = ensure_future(arg)
    if inner.done():
        return inner
    outer = Future()

    def pass_on(_: Future) -> None:
        if outer.done():
            return
        if inner.cancelled():
            outer.cancel()
        elif (error := inner.exception()) is not None:
            outer.set_exception(error)
        else:
            outer.set_result(inner.result())

    inner.add_done_callback(pass_on)
    outer.add_done_callback(lambda _: inner.remove_done_callback(pass_on))
    return outer
