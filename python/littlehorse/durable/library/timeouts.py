"""Replaces `asyncio.timeout` and `asyncio.TaskGroup`, which cancel the task that has entered them."""

from __future__ import annotations

import sys
from asyncio import CancelledError
from typing import Any

from littlehorse.durable.machine.runtime import Future, Handle, Task, cancel_for_deadline, due_time, scope, time


class Timeout:
    def __init__(self, when: float | None, *, _place_: int | None = None) -> None:
        self._when, self._place, self._state = when, _place_, "created"
        self._timer: Any = None
        self._task: Any = None
        self._cancels = 0  # how many cancellations the task already had when it entered the block

    def when(self) -> float | None:
        return self._when

    def expired(self) -> bool:
        return self._state in ("expiring", "expired")

    def reschedule(self, when: float | None) -> None:
        if self._state != "active":
            raise RuntimeError(
                "Timeout has not been entered"
                if self._state == "created"
                else f"Cannot change state of {self._state} Timeout"
            )
        if self._timer is not None:
            self._timer.cancel()
        self._when, self._timer = when, None
        if when is not None:
            is_due = when <= time()
            self._timer = (
                scope.loop.call_soon(self._expire)
                if is_due
                else Handle(self._expire, ()).at(when, self._place, self._task)
            )

    def _expire(self) -> None:
        self._state, self._timer = "expiring", None
        cancel_for_deadline(self._task)

    async def __aenter__(self) -> Timeout:
        if self._state != "created":
            raise RuntimeError("Timeout has already been entered")
        self._state, self._task = "active", scope.task
        self._cancels = self._task.cancelling()
        self.reschedule(self._when)
        return self

    async def __aexit__(self, cls: Any, error: Any, traceback: Any) -> None:
        if self._state == "active":
            when = self._when
            self.reschedule(None)
            self._when, self._state = when, "finished"
            return
        self._state = "expired"
        if self._task.uncancel() > self._cancels or error is None:  # also cancelled from outside, or not interrupted
            return
        if isinstance(error, CancelledError):
            raise TimeoutError from error
        vars(error).pop("_lh_given_up", None)  # the error of the cancelled step stands for the timeout (03/E-8001)
        if sys.version_info >= (3, 13):
            for each in (error, *(error.exceptions if isinstance(error, ExceptionGroup) else ())):
                _name_timeout(each)


def _name_timeout(error: Any) -> None:
    """Inserts a TimeoutError into the `__context__` chain of an exception, directly before the cancellation."""
    while error.__context__ is not None and not isinstance(error.__context__, CancelledError):
        error = error.__context__
    if error.__context__ is not None:
        reason = TimeoutError()
        reason.__context__ = reason.__cause__ = error.__context__
        error.__context__ = reason


def timeout(delay: float | None, *, _place_: int | None = None) -> Timeout:
    return Timeout(None if delay is None else due_time(delay), _place_=_place_)


def timeout_at(when: float | None, *, _place_: int | None = None) -> Timeout:
    return Timeout(when, _place_=_place_)


class TaskGroup:  # a task has a `deferral` while its cancellation is postponed: see `Task` in `machine/futures.py`
    _is_cleanup = False  # whether a cancelled task has entered it; a group that has migrated may lack its own value

    def __init__(self) -> None:
        self._parent: Any = None
        self._tasks: dict[Task, None] = {}
        self._errors: list[BaseException] = []
        self._is_exiting = self._is_aborting = self._has_cancelled_parent = False
        self._emptied: Future | None = None  # `__aexit__` awaits this future, which is done when no task is left
        self._callback = self._on_done  # all tasks share one bound method, so the run stores it only once

    async def __aenter__(self) -> TaskGroup:
        if self._parent is not None:
            raise RuntimeError(f"TaskGroup {self!r} has already been entered")
        self._parent = scope.task
        self._is_cleanup = bool(self._parent.cancelling())
        return self

    def create_task(self, coro: Any, *, name: Any = None, context: Any = None) -> Task:
        state = "has not been entered" if self._parent is None else "is shutting down" if self._is_aborting else ""
        if state := "is finished" if self._is_exiting and not self._tasks else state:  # a reason to refuse the task
            coro.close()
            if self._is_aborting and scope.task and scope.task.deferral is not None:  # a postponed cancellation
                raise CancelledError  # asyncio would have cancelled the caller before it got here, so cancel it now
            raise RuntimeError(f"TaskGroup {self!r} {state}")
        task = Task(coro, name=name, context=context)
        self._tasks[task] = None
        task.add_done_callback(self._callback)
        return task

    def _abort(self) -> None:
        if not self._is_aborting:
            self._is_aborting = True
            for task in self._tasks:
                task.cancel()

    def _on_done(self, task: Task) -> None:
        del self._tasks[task]
        if not self._tasks and self._emptied is not None and not self._emptied.done():
            self._emptied.set_result(None)
        if task.cancelled() or (error := task.exception()) is None:
            return
        self._errors.append(error)
        if not self._is_aborting and not self._parent.done():
            self._abort()
            self._has_cancelled_parent = True
            self._parent.cancel()

    async def __aexit__(self, cls: Any, error: Any, traceback: Any) -> None:
        self._is_exiting = True
        cancellation = error if isinstance(error, CancelledError) else None
        if error is not None:
            self._abort()
        if self._tasks and not self._is_aborting:  # a normal wait for the tasks, which a cancellation may interrupt
            self._parent.end_deferral(handlers=1)  # raise a postponed cancellation; `__aexit__` itself is 1 handler
        while self._tasks:
            self._emptied = Future()
            try:
                await self._emptied
            except CancelledError as cancelled:
                cancellation = cancellation if self._is_aborting else cancelled
                self._abort()
        if self._has_cancelled_parent and not self._parent.uncancel():
            cancellation = None
        elif self._has_cancelled_parent and not self._is_cleanup:  # it had failed before its cancellation (03/E-8005)
            vars(self._errors[0])["_lh_given_up"] = True
        errors = [*self._errors, *([] if error is None or isinstance(error, CancelledError) else [error])]
        for fatal in errors:
            if isinstance(fatal, (SystemExit, KeyboardInterrupt)):
                raise fatal
        if errors:
            if self._parent.cancelling():  # cancelled from outside too: postpone that, as the errors are raised first
                self._parent.deferral = self._parent.deferral or 1  # until all handlers are left; `__aexit__` is 1
            raise BaseExceptionGroup("unhandled errors in a TaskGroup", errors) from None
        if cancellation is not None:
            raise cancellation
