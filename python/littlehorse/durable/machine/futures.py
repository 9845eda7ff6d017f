"""Implements asyncio's `Future` and `Task` as objects that a run can store.

They behave like those of CPython, except that a cancellation can be *postponed*. A workflow may cancel `await charge()`
when another worker is about to finish the charge. Dropping that result would hide a payment from the workflow. So the
`await` returns the result, and the cancellation is raised at the next `await` that is not part of a cleanup
(03/E-2901). `Task.deferral` holds that state, and `catchers.py` raises the cancellation earlier where a `try` statement
would miss it.

`Task.cancel` has three routes:

* It postpones the cancellation, by recording it in a shield (`shields.py`) or in `deferral`.
* It passes the cancellation on to the future that the task awaits, whose end then wakes the task.
* If there is no such future, or the future is done, it sets `must_cancel`, and the task's next step raises the error.

Except in `Task.event` and the stored names, a *handler* is an `except` or `finally` block in this module.
"""

from __future__ import annotations

import contextvars
from asyncio import FIRST_COMPLETED, CancelledError, InvalidStateError
from collections import abc
from types import CoroutineType, GenericAlias
from typing import Any

from littlehorse.durable.machine.frames import Awaiting, Coroutine, Resumable, throw
from littlehorse.durable.machine.given_up import GIVEN_UP, give_up_pending, has_failed_work
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.shields import postpone_cancellation
from littlehorse.durable.machine.starts import note_start
from littlehorse.durable.machine.tracking import Tracked, mark_changed, touch

PENDING, CANCELLED, FINISHED = "pending", "cancelled", "finished"

SKIPPED = "skipped"
"""The state of a task whose result is that of a skipped step. Its `value` has the name and the number of that step."""

_OWN_COROUTINES = (Coroutine, Resumable)
"""The classes of coroutines that have `resume`, which returns a result without the cost of a StopIteration."""

_HANDLER = "Handler of "
"""Prefix of the stored name of a task that handles an event. The name and the GUID of the event follow it."""

_GIVEN_NAME = "\0"
"""Separates the event in such a stored name from the name that the workflow has given the task."""


def _stored_name(event: str, name: str) -> str:
    """Returns the value for the slot `Task.name`, which holds both the handled event and the given name.

    A given name that happens to begin with the prefix is stored in the long form too, so that it is not misread.
    """
    return f"{_HANDLER}{event}{_GIVEN_NAME}{name}" if event or name.startswith(_HANDLER) else name


class Future(Tracked):
    """A result that is not available yet. After a cancellation, `value` holds the message that `cancel` was given."""

    __slots__ = ("callbacks", "error", "state", "value")
    __class_getitem__: Any = classmethod(GenericAlias)

    def __init__(self, *, loop: Any = None) -> None:
        self.state = PENDING
        self.value: Any = None
        self.error: BaseException | None = None
        self.callbacks: tuple[Any, ...] = ()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.state}>"

    def __await__(self) -> Waiting:
        return Waiting(self)

    __iter__ = __await__

    def get_loop(self) -> Any:
        """Returns the loop of the run."""
        return scope.loop

    def done(self) -> bool:
        """Returns whether it has a result or an exception, or was cancelled."""
        return self.state != PENDING

    def cancelled(self) -> bool:
        """Returns whether it was cancelled."""
        return self.state == CANCELLED

    def cancelled_error(self) -> BaseException:
        """Returns the exception that is raised in the code that awaits this future after its cancellation."""
        return touch(self.error) or (CancelledError() if self.value is None else CancelledError(self.value))

    def exception(self) -> BaseException | None:
        """Returns its exception, if it has one."""
        if self.state == PENDING:
            raise InvalidStateError("Exception is not set.")
        # A failure that came before its `cancel` stays unread if a `gather` only discards it (03/E-7507).
        if self.error is not None and not (scope.loop.neglected.get(self) and scope.host.is_discarding()):
            scope.loop.set_neglected(self, False)
        return throw(self.cancelled_error()) if self.state == CANCELLED else touch(self.error)

    def result(self) -> Any:
        """Returns its result, or raises its exception."""
        if self.state == FINISHED and self.error is None:
            return touch(self.value)
        if self.state == PENDING:
            raise InvalidStateError("Result is not set.")
        if self.state == SKIPPED:
            scope.host.require_ignored_result(self, is_awaited=False)
            return None
        error = Future.exception(self)
        return touch(self.value) if error is None else throw(error)

    def settle(self, state: str, value: Any, error: BaseException | None) -> None:
        """Gives the future its final state with a result or an exception, and schedules its callbacks."""
        if self.state != PENDING:
            raise InvalidStateError("invalid state")
        touch(self).state = state
        self.value = value
        self.error = error
        for callback in self.callbacks:
            scope.current.ready.append((callback, (self,)))
        self.callbacks = ()

    def set_result(self, result: Any) -> None:
        """Ends it with a result."""
        self.settle(FINISHED, result, None)

    def set_exception(self, exception: Any) -> None:
        """Ends it with an exception."""
        self.settle(FINISHED, None, exception() if isinstance(exception, type) else exception)
        # A `gather` that the code has cancelled passes on whatever its children end with.
        if not isinstance(self.error, Exception) or getattr(self, "is_cancelled", False):
            return
        if scope.host.forbids_losses and not (scope.task and scope.task.excuses(self.error)):
            scope.loop.set_neglected(self, True)

    def cancel(self, msg: Any = None) -> bool:
        """Cancels it. Returns False if it is done."""
        if was_pending := self.state == PENDING:
            self.settle(CANCELLED, msg, None)
        elif scope.host.forbids_losses:  # its exception stays unread, unless it has lost a race (03/E-7501)
            scope.cancelled_too_late.append(self)
            if self in scope.loop.neglected:
                mark_changed(scope.loop.neglected)[self] = True
        else:  # as in CPython, the code has then given up its exception too
            scope.loop.set_neglected(self, False)
        return was_pending

    def add_done_callback(self, fn: Any, *, context: Any = None) -> None:
        """Registers a function that is called with the future when the future is done."""
        if self.state == PENDING:
            touch(self).callbacks += (fn,)
        else:
            scope.ready.append((fn, (self,)))

    def remove_done_callback(self, fn: Any) -> int:
        """Removes a function from the callbacks, and returns how often it was there."""
        # `asyncio.wait` calls this for each of its futures when it ends. Each version has its own frozen class for it.
        if getattr(race := getattr(fn, "__self__", None), "return_when", None) == FIRST_COMPLETED:
            scope.races.setdefault(race, []).append(self)
        before, touch(self).callbacks = self.callbacks, tuple(each for each in self.callbacks if each != fn)
        return len(before) - len(self.callbacks)


def missing_result(name: str, operation: int) -> Future:
    """Returns what stands for the result of a skipped step while `return` statements pass it up to its task.

    The task then ends as SKIPPED. No other plain future has that state, and a run can store it during a cleanup.
    """
    missing = Future()
    missing.settle(SKIPPED, (name, operation), None)
    return missing


class Waiting(Resumable):
    """Awaits a future."""

    __slots__ = ("future",)

    def __init__(self, future: Future) -> None:
        self.future = future

    def resume(self, value: Any, error: BaseException | None) -> tuple[str, Any]:
        """As `Frame.resume`."""
        future = self.future
        if error is not None:
            scope.loop.set_neglected(future, False)
            throw(error)
        if future.state == PENDING:
            return "await", future
        if future.state == SKIPPED:
            scope.host.require_ignored_result(future, is_awaited=True)
            return "return", None
        return "return", future.result()


class Task(Future):
    """An asyncio task, and thus a branch of the run. It has a thread on the server once it has waited for the server.

    * `branch` is its number, and `waiter` is the future that it awaits.
    * `node` is the node at which its thread is; empty if it has no thread.
    * `cancels` counts its cancellations, as `cancelling` does in asyncio. `must_cancel` is set if CancelledError must
      be raised when the task runs next.
    * `deferral` is None unless a cancellation is postponed. It then counts the `except` and `finally` blocks that the
      task has entered since, and has not left. These blocks are a cleanup, so only an `await` at a count of 0 is
      cancelled.
    """

    __slots__ = ("branch", "cancels", "context", "coroutine", "deferral", "must_cancel", "name", "node", "waiter")

    def __init__(self, coro: Any, *, loop: Any = None, name: Any = None, context: Any = None) -> None:
        current = scope.current
        if isinstance(coro, CoroutineType):
            coro = Awaiting(coro)  # unless a mock has made it, this raises a Fault that says what to do
        if not isinstance(coro, _OWN_COROUTINES) and not isinstance(coro, abc.Coroutine):
            raise TypeError(f"a coroutine was expected, got {coro!r}")
        Future.__init__(self)
        self.branch = current.loop.add_task(self)
        self.coroutine: Any = coro
        self.name = None if name is None else _stored_name("", str(name))
        self.context = context or (contextvars.copy_context() if current.host.uses_context else None)
        self.waiter: Future | None = None
        self.deferral: int | None = None
        self.must_cancel = False
        self.cancels = 0
        self.node = ""
        if current.loop.main is not None:
            note_start(self.branch)
        current.ready.append((self, ()))

    def get_name(self) -> str:
        """Returns its name."""
        if self.name is None:
            return f"Task-{self.branch}"
        return self.name.split(_GIVEN_NAME, 1)[-1] if self.name.startswith(_HANDLER) else self.name

    def set_name(self, value: Any) -> None:
        """Changes its name."""
        touch(self).name = _stored_name(self.event, str(value))

    @property
    def event(self) -> str:
        """NAME/GUID of the event that this task handles; empty if it is not a handler."""
        if self.name is None or not self.name.startswith(_HANDLER):
            return ""
        return self.name.removeprefix(_HANDLER).partition(_GIVEN_NAME)[0]

    def set_event(self, event: str) -> None:
        """Marks it as the handler of an event."""
        touch(self).name = _HANDLER + event if self.name is None else _stored_name(event, self.get_name())

    def get_coro(self) -> Any:
        """Returns its coroutine, until it is done."""
        return self.coroutine

    def get_context(self) -> Any:
        """Returns the context in which it runs."""
        return touch(self.context)

    def set_result(self, result: Any) -> None:
        """Raises RuntimeError."""
        raise RuntimeError("Task does not support set_result operation")

    def set_exception(self, exception: Any) -> None:
        """Raises RuntimeError."""
        raise RuntimeError("Task does not support set_exception operation")

    def cancel(self, msg: Any = None) -> bool:
        """Arranges for CancelledError to be raised at the task's current `await`. Returns False if the task is done.

        The cancellation is postponed inside `shielded()`. The cancellation of the run is also postponed for a task that
        has entered a handler earlier in the same activation, so that this cleanup runs to its end.
        """
        if self.done():
            return super().cancel()
        if postpone_cancellation(self):
            touch(self).value = msg
            return True
        touch(self).cancels += 1
        if self.cancels == 1 and not scope.is_deadline:
            give_up_pending(self.coroutine)
        if scope.is_run_cancelled and self.cancels == 1 and (handlers := (scope.new_handlers or {}).get(self.branch)):
            # The server has not got the steps of that cleanup yet, so cancelling now would drop them (03/E-1972).
            self.value, self.deferral = msg, handlers
            return True
        if not getattr(self.waiter, "is_stopping", False):  # as in CPython, the first message is raised
            self.value = msg
        if isinstance(self.waiter, Task):
            self.waiter.remove_done_callback(self._cleanup_mark)
        if self.waiter is None or not self.waiter.cancel(msg):
            self.must_cancel = True
        return True

    def cancelling(self) -> int:
        """Returns the number of its pending cancellations."""
        return self.cancels

    def uncancel(self) -> int:
        """Takes back one cancellation, and returns the number of cancellations that remain."""
        if self.cancels:
            touch(self).cancels -= 1
            if not self.cancels:
                self.must_cancel, self.deferral = False, None
        return self.cancels

    def count_handlers(self, change: int) -> None:
        """Records that the task enters (`change` is positive) or leaves `except` and `finally` blocks."""
        if self.deferral is not None:
            self.deferral = max(0, self.deferral + change)
        elif (counts := scope.new_handlers) is not None:
            counts[self.branch] = max(0, counts.get(self.branch, 0) + change)

    def end_deferral(self, handlers: int = 0) -> None:
        """Turns a postponed cancellation into one that is raised at the next `await`.

        It stays postponed if the task is inside more than `handlers` of the blocks that `deferral` counts.
        """
        if handlers and (counts := scope.new_handlers) and counts.get(self.branch, 0) <= handlers:
            counts[self.branch] = 0
        if self.deferral is not None and self.deferral <= handlers:
            self.must_cancel, self.deferral = True, None

    def __call__(self, _: Any = None, is_in_context: bool = False) -> None:
        """Runs the coroutine until it waits or ends.

        A task registers itself as the callback of the future that it awaits, so a wait needs no further row.
        """
        current = scope.current
        if self.context is not None and not is_in_context:
            touch(self.context).run(self, None, True)
            return
        current.task = touch(self)
        moved = current.moved
        moved.pop(self.branch, None)  # the branches stay in the order of their latest steps
        moved[self.branch] = self
        # This is a failed event handler, which must not run until a rescue.
        if self.branch in current.paused:
            self.waiter = current.task = None
            return
        error = self.cancelled_error() if self.must_cancel else None
        self.must_cancel = False
        self.waiter = None
        coroutine = touch(self.coroutine)
        try:
            if isinstance(coroutine, _OWN_COROUTINES):
                kind, result = coroutine.resume(None, error)
            else:
                kind, result = "await", coroutine.send(None) if error is None else coroutine.throw(error)
        except StopIteration as stop:
            self._on_return(stop.value)
        except Fault as fault:
            if current.host.cancellation_for(fault) is None:
                raise
            self._end(CANCELLED, None, None)
        except BaseException as raised:
            self._end(CANCELLED if isinstance(raised, CancelledError) else FINISHED, None, raised)
        else:
            if kind == "return":
                self._on_return(result)
            else:
                self._wait(result)
        current.task = None

    def _on_return(self, result: Any) -> None:
        if self.must_cancel or (self.deferral is not None and not self._pass_deferral_on()):
            self._end(CANCELLED, self.value, None)
        elif type(result) is Future and result.state == SKIPPED:  # see `missing_result`
            self._end(SKIPPED, result.value, None)
        else:
            self._end(FINISHED, result, None)

    def _pass_deferral_on(self) -> bool:
        """Moves the postponed cancellation of a task that has returned to the cancelled tasks that await it.

        Those tasks get the result, and their next `await` is cancelled (03/E-5132). Returns False if the result must be
        discarded instead, because one of them was cancelled twice. That happens with a timeout inside a cleanup, which
        could not take back a postponed cancellation (03/E-4462).
        """
        waiting = [task for task in self.callbacks if isinstance(task, Task) and task.cancels]
        cancelled = [task for task in waiting if task._cleanup_mark not in self.callbacks]
        if any(task.cancels > 1 for task in cancelled):
            return False
        for task in cancelled:
            touch(task).deferral = 0
        return True

    @property
    def _cleanup_mark(self) -> object:
        """A marker which says that this task was cancelled before its current `await`, and not during it.

        The `await` is then part of a cleanup, and `_pass_deferral_on` skips this task. The marker is kept among the
        callbacks of the awaited task. It is a bound method that has no effect as a callback, because workers of earlier
        releases could not load a new slot or class.
        """
        return self.remove_done_callback

    def _end(self, state: str, value: Any, error: BaseException | None) -> None:
        current = scope.current
        self.coroutine = self.context = None
        current.loop.remove_task(self)
        self.settle(state, value, error)
        if state == FINISHED and error is not None and self is not current.loop.main and not self.excuses(error):
            current.loop.set_neglected(self, True)

    def excuses(self, error: BaseException) -> bool:
        """Returns whether an error has only come up because the cancellation of this task came too late."""
        if self.deferral is None:
            return self.cancels > 0 and GIVEN_UP in vars(error)
        return not has_failed_work(error)

    def end_skipped(self, name: str, operation: int) -> None:
        """Ends a task without a result. It consists of one operation, which a rescue has skipped."""
        assert self.waiter is not None
        self.waiter.remove_done_callback(self)
        self.waiter.set_result(None)
        touch(self).waiter = None
        scope.moved[self.branch] = self
        self._end(SKIPPED, (name, operation), None)

    def _wait(self, waiter: Any) -> None:
        if self.deferral is not None:
            self.end_deferral()
        if waiter is None:
            scope.ready.append((self, ()))
        elif not isinstance(waiter, Future) or waiter is self:
            raise Fault(f"A workflow cannot wait for {waiter!r}")
        else:
            self.waiter = waiter
            waiter.add_done_callback(self)
            if self.must_cancel and waiter.cancel(self.value):
                self.must_cancel = False
            elif self.cancels and isinstance(waiter, Task) and not waiter.done():
                waiter.add_done_callback(self._cleanup_mark)
