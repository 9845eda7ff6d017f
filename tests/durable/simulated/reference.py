"""Runs a workflow in CPython with the real asyncio, and gives it the outcomes in the order of a simulated run."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import copy
import inspect
import itertools
import math
import sys
import traceback
from collections.abc import Callable
from functools import partial
from typing import Any
from unittest import mock

from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from tests.durable.simulated.deferral import defer_cancellation, deferring_task
from tests.durable.simulated.schedule import Open, Schedule, Stuck

_call_workflow = WorkflowDefinition.__call__


class _Work(asyncio.Future[Any]):
    """A task or a child run. One that has begun takes time to stop."""

    operation: Open
    task: asyncio.Task[Any]
    has_begun = is_late = False
    message: Any = None

    def cancel(self, msg: Any = None) -> bool:
        if self.done() or not self.has_begun:
            return super().cancel(msg)
        if not self.operation.is_stopping:  # like any future, it keeps the first message
            self.operation.is_stopping, self.message = True, msg
            callers = [frame.f_code.co_name for frame, _ in traceback.walk_stack(sys._getframe())]
            self.is_late = "_on_timeout" in callers and self.task.cancelling() > 1
        return True

    def end(self, outcome: tuple[Any, BaseException | None] | None) -> None:
        if outcome is None:
            super().cancel(self.message)
        elif outcome[1] is None:
            self.set_result(outcome[0])
        else:
            self.set_exception(outcome[1])


class _OrderedSet(dict[Any, None]):
    """For the tasks of a TaskGroup, which CPython cancels in the order of their addresses."""

    def add(self, member: Any) -> None:
        self[member] = None

    def discard(self, member: Any) -> None:
        self.pop(member, None)


class _Loop(asyncio.BaseEventLoop):
    """An event loop whose timers and tasks end when a Schedule says so."""

    def __init__(self, seed: int | None) -> None:
        super().__init__()
        self.seed, self.schedule, self._numbers = seed, Schedule(seed), itertools.count(1)
        self._waiting: dict[int, _Work | asyncio.TimerHandle] = {}
        self._selector = mock.Mock(select=lambda timeout: ())
        self.set_exception_handler(lambda loop, context: None)

    def _process_events(self, events: Any) -> None: ...

    def _write_to_self(self) -> None: ...

    def time(self) -> float:
        return self.schedule.now_ms / 1000

    def call_at(self, when: float, callback: Any, *args: Any, context: Any = None) -> asyncio.TimerHandle:  # type: ignore[override]
        number = next(self._numbers)
        self._waiting[number] = handle = asyncio.TimerHandle(when, callback, args, self, context)
        self.schedule.open[number] = Open(number, due_ms=math.ceil(when * 1000))
        return handle

    def start(self, execute: Callable[[], Any]) -> _Work:
        number = next(self._numbers)
        self._waiting[number] = work = _Work(loop=self)
        self.schedule.open[number] = work.operation = Open(number, execute)
        return work

    def run_until_idle(self) -> None:
        while vars(self)["_ready"]:
            self.stop()
            self.run_forever()

    def advance(self, after_each: Callable[[], bool]) -> None:
        """Delivers the next outcomes one by one, until `after_each` returns True."""
        for number, each in list(self._waiting.items()):
            if each.cancelled():
                del self._waiting[number], self.schedule.open[number]
            elif isinstance(each, _Work):
                each.has_begun = True
        for number, outcome in [(it.number, _outcome(it)) for it in self.schedule.next_batch()]:
            if isinstance(each := self._waiting.pop(number), _Work):
                each.end(outcome)
            else:
                vars(self)["_ready"].append(each)
            self.run_until_idle()
            if after_each():
                return


def _outcome(operation: Open) -> tuple[Any, BaseException | None] | None:
    if (operation.is_stopping and operation.is_interruptible) or operation.execute is None:
        return None
    try:
        return operation.execute(), None
    except Stuck:
        raise
    except Exception as error:
        return None, error


def completed(call: Any) -> Any:
    """Returns the result of a task function, whose sleeps take no time."""
    while inspect.iscoroutine(call):
        try:
            call.send(None)
        except StopIteration as stop:
            return stop.value
    return call


async def _operation(definition: Any, /, *args: Any, **kwargs: Any) -> Any:
    loop: Any = asyncio.get_running_loop()
    args, kwargs = copy.deepcopy((args, kwargs))
    if isinstance(definition, TaskDefinition):
        work = loop.start(lambda: completed(definition._call(partial(definition.function, *args, **kwargs))))
    else:
        work = loop.start(lambda: in_cpython(definition, *args, seed=loop.seed, **kwargs))
    work.task = asyncio.current_task()
    try:
        result = await work
    except Exception:
        if work.operation.is_stopping:
            defer_cancellation(work.message)
        raise
    if work.is_late:
        raise asyncio.CancelledError
    if work.operation.is_stopping:
        defer_cancellation(work.message)
    return result


def _discard(coroutine: Any) -> None:
    """Ends a coroutine now rather than during a later test. Without a loop, its cleanup starts nothing."""
    with contextlib.suppress(BaseException):
        coroutine.close()


def in_cpython(
    definition: WorkflowDefinition[..., Any], /, *args: Any, seed: int | None = None, left: Any = None, **kwargs: Any
) -> Any:
    """Returns the result of a workflow, or raises its exception or Stuck. The list `left` gets remaining tasks."""
    loop = _Loop(seed)
    loop.set_task_factory(deferring_task)
    with (
        mock.patch.object(TaskDefinition, "__call__", _operation),
        mock.patch.object(WorkflowDefinition, "__call__", _operation),
        mock.patch("asyncio.taskgroups.set", _OrderedSet, create=True),
    ):
        main = loop.create_task(_call_workflow(definition, *args, **kwargs), context=contextvars.Context())
        try:
            loop.run_until_idle()
            while not main.done():
                loop.advance(main.done)
            return main.result()
        finally:
            remaining = asyncio.all_tasks(loop)
            for task in remaining:
                _discard(task.get_coro())
            if left is not None:
                left += remaining
            loop.close()
