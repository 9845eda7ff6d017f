"""Adds a rule to the real asyncio: if cancelled work ends anyway, the next `await` that is no cleanup is cancelled.

Unlike the machine, it finds the handlers in which a task is from CPython's frames and their source.
"""

from __future__ import annotations

import ast
import asyncio
import functools
import gc
import linecache
import sys
import traceback
from collections.abc import Coroutine, Iterable, Iterator
from contextlib import AbstractContextManager
from types import AsyncGeneratorType, CodeType, CoroutineType, FrameType, GeneratorType
from typing import Any
from unittest import mock

_FRAMES = {CoroutineType: ("cr_frame", "cr_await"), AsyncGeneratorType: ("ag_frame", "ag_await")}
_FRAMES[GeneratorType] = "gi_frame", "gi_yieldfrom"


@functools.cache
def _handler_lines(source: str) -> list[range]:
    statements = (it for it in ast.walk(ast.parse(source)) if isinstance(it, (ast.Try, ast.TryStar)))
    parts: list[Any] = [part for it in statements for part in (*zip(it.handlers), it.finalbody) if part]
    return [range(part[0].lineno, part[-1].end_lineno + 1) for part in parts]


def _handlers_in(code: CodeType) -> Iterator[range]:
    lines = _handler_lines("".join(linecache.getlines(code.co_filename)))
    return (each for each in lines if each.start > code.co_firstlineno)


def _cleanups(frames: Iterable[FrameType]) -> set[Any]:
    """Returns the handlers, `finally` blocks and calls of `__aexit__` in which these frames are."""
    found: set[Any] = set()
    for frame in frames:
        found |= {(frame, lines) for lines in _handlers_in(frame.f_code) if frame.f_lineno in lines}
        if frame.f_code.co_name == "__aexit__" and getattr(frame.f_locals.get("self"), "_aborting", True):
            found.add(frame)
    return found


def _suspended_frames(awaited: Any) -> Iterator[FrameType]:
    while awaited is not None and not isinstance(awaited, asyncio.Future):
        if type(awaited) in _FRAMES:
            frame, awaited = (getattr(awaited, name) for name in _FRAMES[type(awaited)])
            yield frame
        else:  # a wrapper, such as the result of `__anext__`
            awaited = next((it for it in gc.get_referents(awaited) if type(it) in _FRAMES), None)


class _Deferring(Coroutine[Any, Any, Any]):
    """The coroutine of a task. `earlier` has the cleanups in which it was when a cancellation was deferred."""

    def __init__(self, inner: Any) -> None:
        self.inner, self.message = inner, None
        self.latest: Any = None
        """The message of the latest cancellation."""
        self.earlier: set[Any] | None = None
        self.cancels_at_await = 0

    def __await__(self) -> Any:
        raise NotImplementedError

    def send(self, value: Any) -> Any:
        return self._step(self.inner.send, value)

    def throw(self, *error: Any) -> Any:
        if isinstance(error[0], asyncio.CancelledError):
            self.latest = next(iter(error[0].args), None)
        return self._step(self.inner.throw, *error)

    def close(self) -> None:
        self.inner.close()

    def _step(self, method: Any, *arguments: Any) -> Any:
        try:
            waiter = method(*arguments)
        except StopIteration:
            self._on_return()
            raise
        self.cancels_at_await = asyncio.current_task().cancelling()
        self._cancel_outside(self.inner)
        return waiter

    def _on_return(self) -> None:
        """Defers the cancellation in the tasks that have passed it to this task, which keeps its result."""
        task: Any = asyncio.current_task()
        if self.earlier is None or not task.cancelling():
            return
        waiting: list[Any] = [other for other in asyncio.all_tasks() if other._fut_waiter is task]
        cancelled = [other for other in waiting if other.cancelling() > other.get_coro().cancels_at_await]
        if any(other.cancelling() > 1 for other in cancelled):
            self._cancel_outside(None)
            return
        for coroutine in (other.get_coro() for other in cancelled):
            coroutine.earlier, coroutine.message = _cleanups(_suspended_frames(coroutine.inner)), self.message

    def _cancel_outside(self, suspended: Any) -> None:
        if self.earlier is None:
            return
        task: Any = asyncio.current_task()
        present = _cleanups(_suspended_frames(suspended))
        if not task.cancelling():
            self.earlier = None
        elif present <= self.earlier:
            self.earlier = None
            self.cancels_at_await = 0
            task.cancel(self.message)
            task.uncancel()
        else:
            self.earlier &= present


def deferring_task(loop: Any, coroutine: Any, **options: Any) -> asyncio.Task[Any]:
    """Creates a task in which `defer_cancellation` works."""
    return asyncio.Task(_Deferring(coroutine) if asyncio.iscoroutine(coroutine) else coroutine, loop=loop, **options)


def defer_cancellation(message: Any) -> None:
    """Leaves the cancellation of the current task pending."""
    task: Any = asyncio.current_task()
    coroutine, frames = task.get_coro(), (frame for frame, _ in traceback.walk_stack(sys._getframe()))
    coroutine.earlier, coroutine.message = _cleanups(frames), message


def deferring_groups() -> AbstractContextManager[Any]:
    """Adds the rule that the cancellation which the errors of a TaskGroup replace is deferred too.

    CPython loses that cancellation up to 3.12. From 3.13 on, it hits the next `await`, even one of a `finally` block.
    """
    leave = asyncio.TaskGroup.__aexit__

    async def __aexit__(self: Any, *error: Any) -> None:
        task = self._parent_task
        self._parent_task = parent = mock.Mock(wraps=task, cancelling=lambda: 0)  # so that it does not cancel again
        try:
            await leave(self, *error)
        except BaseExceptionGroup:
            if self._parent_cancel_requested and not parent.uncancel.called:  # before 3.13, it may forget that
                task.uncancel()
            if task.cancelling():
                defer_cancellation(task.get_coro().latest)
            raise

    return mock.patch.object(asyncio.TaskGroup, "__aexit__", __aexit__)
