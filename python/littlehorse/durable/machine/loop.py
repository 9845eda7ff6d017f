"""Provides the event loop of a run, which is the root of its stored state.

The loop has no selector and no timers of its own. An activation settles the operations whose outcomes have arrived, and
`Loop.run` executes callbacks until none is ready. Every task then waits for the server, directly or through other
futures, and the run is stored as all objects that the loop leads to.

The loop also holds what outlasts a single task: events that nothing has taken yet (`put_back`, `take_unread`), the
conditions of `until`, and the cleanup after the workflow function has ended (`wind_down`). A *handler* is the function
of an `@on` here, and a *listener* is the open operation through which the server delivers its events. `Handle` is
unrelated to both: it is asyncio's name for a scheduled callback.
"""

from __future__ import annotations

import asyncio
import logging
import random
from typing import Any, Protocol

from littlehorse._text.keys import Key, optional_key_text
from littlehorse.durable.machine import clock
from littlehorse.durable.machine.async_generators import AsyncGenerator
from littlehorse.durable.machine.corrections import kept
from littlehorse.durable.machine.frames import Frame, Resumable, throw
from littlehorse.durable.machine.futures import Future, Task
from littlehorse.durable.machine.operations import (
    CHILD,
    DEADLINE,
    EMIT,
    HANDLE,
    RECEIVE,
    REPLY,
    SEND,
    SLEEP,
    START,
    TASK,
    Call,
    Operation,
    Renewing,
    placed,
)
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.shields import unprotected
from littlehorse.durable.machine.tracking import Tracked, mark_changed, touch

YIELDS_MAX = 10_000
"""Number of calls of `sleep(0)` in one activation after which the next call becomes a short timer on the server.
Otherwise a loop that polls with `sleep(0)` would never let the activation end."""

_YIELD_SECONDS = 0.05

_log = logging.getLogger("asyncio")


class EndGuard(Protocol):
    """What keeps the end of the workflow function from losing work (03/E-7508)."""

    def select(self, branches: list[Task]) -> list[Task]:
        """Returns those of some branches that may be cancelled now."""

    def on_cancelled(self) -> None:
        """Learns that the selected branches have reacted to their cancellation. Raises Fault."""


class Loop(Tracked):
    """The asyncio tasks and open operations of a run, which share one series of numbers."""

    __slots__ = (
        "busy_handlers",
        "conditions",
        "count",
        "frame",
        "inputs",
        "main",
        "neglected",
        "operations",
        "queued",
        "random",
        "renewal",
        "tasks",
        "unread",
    )

    def __init__(self) -> None:
        self.count = 0
        self.main: Task | None = None
        self.frame: Frame | None = None
        """The call of the workflow function, whose variables people see."""
        self.inputs: dict[str, Any] | None = {}
        """The variables that have arrived before the workflow function is called."""
        self.tasks: dict[int, Task] = {}
        self.operations: dict[int, Operation] = {}
        self.queued: list[Operation] = []
        """Operations that the server has not got yet, usually because the run has too many open tasks or children."""
        self.conditions: tuple[tuple[Future, Any], ...] = ()
        """The open calls of `until`: the future that each awaits, and its condition."""
        self.unread: tuple[tuple[Any, ...], ...] = ()
        """Events that the server has delivered, but that nothing has taken, as after a cancelled `receive`. Each has
        its name, its key, its content and perhaps its NAME/GUID."""
        self.neglected: dict[Any, bool | None] = {}
        """The objects that the end of the run must attend to: async generators that are suspended inside a `try`
        statement, futures whose exceptions nothing has read, and an `Awaiting` for each call that has not started.
        The value is True for a future that the code has cancelled after its failure, and otherwise None."""
        self.busy_handlers = 0
        """Number of the event handlers that have begun and not ended."""
        self.random: random.Random | None = None
        self.renewal: tuple[Any, ...] | None = None
        """The node and the arguments with which the run continues as new."""

    def add_task(self, task: Task) -> int:
        """Registers a task, and returns its number."""
        touch(self).count += 1
        mark_changed(self.tasks)[self.count] = task
        return self.count

    def remove_task(self, task: Task) -> None:
        """Forgets a task that is done."""
        del mark_changed(self.tasks)[task.branch]

    def set_neglected(self, value: Any, is_neglected: bool) -> None:
        """Records whether the end of the run must attend to an object."""
        if is_neglected and value not in self.neglected:
            mark_changed(self.neglected)[value] = None
        elif not is_neglected and value in self.neglected:
            del mark_changed(self.neglected)[value]

    def _close_generators(self) -> bool:
        """Closes the suspended async generators, as asyncio does for garbage. Returns whether there were any."""
        generators = [each for each in self.neglected if isinstance(each, AsyncGenerator)]
        for generator in generators:
            self.set_neglected(generator, False)
            if generator.inner is None:
                Task(generator.aclose()).cancels = 1  # `wind_down` skips a task that counts as cancelled already
        return bool(generators)

    def _log_unread_exceptions(self) -> None:
        """Logs the exceptions that nothing has read, unless they are going to fail the run (`activation/losses.py`)."""
        assert self.main is not None
        if self.main.cancelled() or not isinstance(self.main.error, Renewing | None) or not scope.host.forbids_losses:
            for future in [each for each in self.neglected if isinstance(each, Future)]:
                name = future.get_name() if isinstance(future, Task) else "a future"
                error = future.error if scope.host.forbids_losses else future.exception()  # which marks it as read
                _log.error("Task exception was never retrieved: %s", name, exc_info=error)

    def count_handlers(self, change: int) -> None:
        """Records that the handler of an event begins (1) or ends (-1). A handler that begins is the next new task."""
        touch(self).busy_handlers += change
        if change > 0:
            scope.handlers[self.count + 1] = scope.next_event

    def handle(self, name: str, content: Any) -> bool:
        """Starts a handler for the event that is being delivered. Returns False if there is none."""
        if self.renewal is not None or not (listeners := self.listeners(name)):
            return False
        scope.next_event = scope.event
        # The `detail` of a listener holds the function that starts a task for its handler.
        touch(listeners[0].detail[0])(content)
        return True

    def listeners(self, name: str | None = None) -> list[Operation]:
        """Returns the operations that take events for handlers: all, or those of one name."""
        return [it for it in self.operations.values() if it.kind == HANDLE and name in (None, it.target)]

    def put_back(self, name: str, detail: Any, content: Any) -> None:
        """Gives an event that nothing has taken to a waiting `receive` or a handler, or else keeps it in `unread`."""
        key = optional_key_text(detail[0])
        for operation in self.operations.values():
            if operation.kind == RECEIVE and operation.target == name and optional_key_text(operation.detail[0]) == key:
                operation.set_result(content)
                return
        if key is not None or not self.handle(name, content):
            touch(self).unread += ((name, key, content, scope.event) if scope.event else (name, key, content),)

    def take_unread(self, name: str, key: Key | None) -> list[Any]:
        """Removes the oldest event that was put back, and returns a list with its content; empty if there is none."""
        for index, (its_name, its_key, content, *event) in enumerate(self.unread):
            if (its_name, its_key) == (name, optional_key_text(key)):
                scope.next_event = "".join(event)
                touch(self).unread = self.unread[:index] + self.unread[index + 1 :]
                return [content]
        return []

    def wait_until(self, condition: Any) -> Future:
        """Returns a future that is done when a condition has been true."""
        touch(self).conditions += ((waiter := Future(), condition),)
        return waiter

    def run(self) -> None:
        """Executes callbacks until every task waits for the server."""
        current = scope.current
        while True:
            while ready := current.ready:
                callback, arguments = current.callback = ready.popleft()
                try:
                    for argument in arguments:
                        touch(argument)
                    if current.watcher is None:
                        touch(callback)(*arguments)
                    else:
                        current.watcher.execute(touch(callback), arguments)
                except Exception as error:
                    if current.host.forbids_losses:
                        raise Fault(f"A callback has raised {type(error).__name__}").with_traceback(
                            error.__traceback__
                        ) from error
                    _log.exception("Exception in callback %r", callback)
                if current.fault is not None:
                    raise current.fault
            current.callback = None
            if self.conditions:
                if current.watcher is not None:
                    current.watcher.on_idle()
                self._test_conditions()
            if not current.ready:
                return

    def _test_conditions(self) -> None:
        for waiter, condition in self.conditions:
            try:
                if not waiter.done() and touch(condition)():
                    waiter.set_result(None)
            except Exception as error:
                waiter.set_exception(error)
        if any(waiter.done() for waiter, _ in self.conditions):
            touch(self).conditions = tuple(each for each in self.conditions if not each[0].done())

    def wind_down(self, spares_work: bool, guard: EndGuard | None = None) -> None:
        """Cancels the tasks that remain after the workflow function has ended, and runs their cleanup.

        Each task is cancelled only once. With `spares_work`, a task that waits for a worker or for another run is left
        alone until it waits for something else. Tasks may therefore remain, and later activations call this method
        again.
        """
        while self.tasks:
            # A cancelled task that waits for other tasks may have started them as its cleanup, so their work is spared.
            is_cleaning = any(it.cancels and not isinstance(it.waiter, Operation) for it in self.tasks.values())
            kinds = (TASK, CHILD, START, SEND, EMIT, REPLY) if spares_work or is_cleaning else (REPLY,)
            remaining = [task for task in unprotected(list(self.tasks.values())) if not task.cancels]
            is_spared = [
                getattr(task.waiter, "kind", None) in kinds or task.branch in scope.paused for task in remaining
            ]
            waiting = [task for task, spared in zip(remaining, is_spared, strict=True) if not spared]
            if any(is_spared):  # a task that waits for no operation may be waiting for a spared task
                waiting = [task for task in waiting if isinstance(task.waiter, Operation)]
            if waiting and guard is not None:
                waiting = guard.select(waiting)
            if not waiting:
                break
            for task in waiting:
                task.cancel()
            self.run()
            if guard is not None:
                guard.on_cancelled()
        while not self.tasks and self._close_generators():
            self.run()
        if not self.tasks:
            self._log_unread_exceptions()
        for operation in list(self.operations.values()) if not self.tasks else ():
            for handle in operation.callbacks if operation.kind == DEADLINE else ():
                if isinstance(handle, Handle):
                    touch(handle).callback = None  # the end of its timer would call it before its time
            Future.cancel(operation)
        self.run()

    # The part of asyncio's interface that workflows use.

    def time(self) -> float:
        """Returns the server's time, in seconds since the epoch."""
        return clock.time()

    def create_future(self) -> Future:
        """Returns a new future."""
        return Future()

    def create_task(self, coro: Any, *, name: Any = None, context: Any = None) -> Task:
        """Starts a coroutine."""
        return Task(coro, name=name, context=context)

    def call_soon(self, callback: Any, *args: Any, context: Any = None) -> Handle:
        """Has a function called after those that are ready."""
        scope.ready.append((handle := Handle(callback, args), ()))
        return handle

    def call_later(self, delay: float, callback: Any, *args: Any, context: Any = None) -> Handle:
        """Has a function called after some seconds."""
        return self.call_at(due_time(delay), callback, *args)

    def call_at(self, when: float, callback: Any, *args: Any, context: Any = None) -> Handle:
        """Has a function called at a time."""
        return Handle(callback, args).at(when, None)

    def is_running(self) -> bool:
        """Returns True."""
        return True


def _refusal(name: str) -> property:
    """Returns a property that raises a Fault, for a method of asyncio's loop that workflows cannot use."""

    def refuse(_: Loop) -> None:
        raise Fault(f"The event loop of a workflow has no {name}: do this in a task")

    return property(refuse)


# With a `__getattr__` instead, CPython would read every attribute of a loop more slowly.
for _name in dir(asyncio.AbstractEventLoop):
    if not _name.startswith("_") and not hasattr(Loop, _name):
        setattr(Loop, _name, _refusal(_name))


class Handle:
    """A callback that the loop will call soon, or when a timer on the server expires."""

    def __init__(self, callback: Any, arguments: tuple[Any, ...]) -> None:
        self.callback, self.arguments = callback, arguments
        self.timer: Operation | None = None
        self.limited: Task | None = None

    def at(self, when: float, place: int | None, limited: Task | None = None) -> Handle:
        """Starts a timer for the callback, and returns the handle.

        `place` is the call site. For the timer of a timeout, `limited` is the task that the callback will cancel.
        """
        self.limited = limited
        self.timer = Operation(placed(Call(DEADLINE, None, (when,)), place))
        self.timer.add_done_callback(self)
        return self

    def __call__(self, _: Any = None) -> None:
        """Makes the call unless it was cancelled."""
        if self.callback is not None and not self._waits_for_stored_event():
            kept(self.callback(*self.arguments))

    def _waits_for_stored_event(self) -> bool:
        """Delays a timeout whose deadline has passed, if its task has just begun a `receive` (03/E-6406).

        Like an item of a queue, a stored event must win. Only the server knows whether there is one, so it gets the
        `receive` together with a timer that is due now. The end of the `receive` cancels that timer, which calls this
        handle again, for the next `await` inside the timeout.
        """
        if self.timer is not None and not self.timer.cancelled():
            return False
        if getattr(self.callback, "__qualname__", "") != "Timeout._expire":  # each version has its own frozen class
            return False
        timeout = self.callback.__self__
        wait = timeout._task.waiter
        if not isinstance(wait, Operation) or wait.kind != RECEIVE or wait.arguments is None or wait.done():
            return False
        if scope.has_earlier_rules():  # such code may rely on the timeout to turn down an event that came late
            return False
        self.at(scope.now, timeout._place, timeout._task)
        assert self.timer is not None
        wait.add_done_callback(self.timer.cancel)
        return True

    def cancel(self) -> None:
        """Prevents the call."""
        self.callback = None
        if self.timer is not None:
            self.timer.cancel()

    def cancelled(self) -> bool:
        """Returns whether it was cancelled."""
        return self.callback is None


class Yield(Resumable):
    """`sleep(0)`: lets the other tasks run."""

    __slots__ = ("has_yielded",)

    def __init__(self) -> None:
        self.has_yielded = False

    def resume(self, value: Any, error: BaseException | None) -> tuple[str, Any]:
        """As `Frame.resume`."""
        if error is not None:
            throw(error)
        had_yielded, touch(self).has_yielded = self.has_yielded, True
        return "return" if had_yielded else "await", None


def due_time(delay: float) -> float:
    """Returns the time after some seconds."""
    return clock.unrecorded_time() + delay


def pause(delay: float, place: int | None) -> Resumable:
    """Returns an awaitable that ends after some seconds."""
    if delay <= 0:
        scope.yields += 1
        if scope.yields <= YIELDS_MAX:
            return Yield()
    return placed(Call(SLEEP, None, (due_time(delay if delay > 0 else _YIELD_SECONDS),)), place)


def cancel_for_deadline(task: Task) -> None:
    """Cancels a task because its time is up."""
    scope.is_deadline = True
    try:
        task.cancel()
    finally:
        scope.is_deadline = False
