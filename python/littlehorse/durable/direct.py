"""Runs workflows and tasks as plain Python, without a server: for unit tests."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import uuid
from collections import defaultdict, deque
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Generic, TypeVar, cast

from littlehorse.model.object_id_pb2 import TaskDefId, TaskRunId, WfRunId
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.worker.context import CheckpointContext, WorkerContext

R = TypeVar("R")

CONTEXT: WorkerContext = cast(WorkerContext, None)
"""Default for the WorkerContext parameter of a task, so that type checkers accept calls without it."""


class _DirectContext(WorkerContext):
    """The context of a direct call, which has one attempt and therefore stores no checkpoints."""

    async def execute_and_checkpoint(self, callable: Callable[[CheckpointContext], Any]) -> Any:
        result = callable(CheckpointContext())
        self._checkpoints += 1
        return await result if inspect.isawaitable(result) else result


def with_direct_context(call: partial[Any], signature: inspect.Signature, task: str) -> partial[Any]:
    """Adds a context to the call of a task, if the function takes one and the caller has given none."""
    name = next((p.name for p in signature.parameters.values() if p.annotation is WorkerContext), None)
    if name is None or name in signature.bind_partial(*call.args, **call.keywords).arguments:
        return call
    id = TaskRunId(wf_run_id=WfRunId(id="direct"), task_guid=uuid.uuid4().hex)
    scheduled = ScheduledTask(task_run_id=id, task_def_id=TaskDefId(name=task))
    scheduled.created_at.GetCurrentTime()
    return partial(call, **{name: _DirectContext(scheduled, cast(Any, None))})


class Mailbox:
    """The events and answers that have been sent to a direct run, and the events that it has emitted."""

    def __init__(self) -> None:
        self.emitted: list[tuple[str, Any]] = []
        self.handlers: dict[str, Callable[[Any], object]] = {}
        self.context: contextvars.Context | None = None
        """That of the workflow, in which handlers run."""
        self._running: list[asyncio.Future[Any]] = []
        self._items: defaultdict[object, deque[Any]] = defaultdict(deque)
        self._changed = asyncio.Event()

    def put(self, address: object, item: Any) -> None:
        """Stores an item until `take` asks for its address."""
        self._items[address].append(item)
        self.notify()

    async def take(self, address: object) -> Any:
        """Returns the oldest item with this address, as soon as there is one."""
        await asyncio.sleep(0)  # on a server, every step lets other branches run
        while not self._items[address]:
            await self.wait_for_change()
        return self._items[address].popleft()

    def add_handler(self, name: str, handler: Callable[[Any], object]) -> None:
        """Registers the handler of an event, which also gets those that have arrived so far."""
        self.handlers[name], self.context = handler, contextvars.copy_context()
        for content in self._items.pop((name, None), ()):
            self.handle(name, content)

    def handle(self, name: str, content: Any) -> None:
        """Calls a handler as soon as the workflow awaits. The event loop logs its exception."""
        loop = asyncio.get_running_loop()
        loop.call_soon(self._call, self.handlers[name], content, context=self.context)

    def _call(self, handler: Callable[[Any], object], content: Any) -> None:
        try:
            if inspect.iscoroutine(result := handler(content)):
                self._running.append(task := asyncio.ensure_future(result))
                task.add_done_callback(lambda _: self.notify())
        finally:
            self.notify()

    def notify(self) -> None:
        """Wakes everything that waits for a change."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_for_change(self) -> None:
        """Returns when an item has arrived or a handler has run."""
        await self._changed.wait()


current_mailbox: contextvars.ContextVar[Mailbox | None] = contextvars.ContextVar("mailbox", default=None)


class DirectRun(Generic[R]):
    """Runs the call of a workflow in the current event loop, and gives it events and answers.

        run = DirectRun(subscription(customer))
        run.send_event("cancel")
        assert await run.result() == "cancelled"

    If a workflow waits for neither, you do not need a DirectRun: just await its call.
    """

    def __init__(self, call: Coroutine[Any, Any, R]) -> None:
        self._mailbox = Mailbox()
        context = contextvars.copy_context()
        context.run(current_mailbox.set, self._mailbox)
        self._task = asyncio.get_running_loop().create_task(call, context=context)

    @property
    def events(self) -> list[tuple[str, Any]]:
        """Name and content of each event that the workflow has emitted, oldest first."""
        return list(self._mailbox.emitted)

    def send_event(self, name: str, content: Any = None, *, correlation_key: str | None = None) -> None:
        """Gives an event to its handler, or keeps it until the workflow receives it or defines a handler."""
        if correlation_key is None and name in self._mailbox.handlers:
            self._mailbox.handle(name, content)
        else:
            self._mailbox.put((name, correlation_key), content)

    def answer(self, form: object) -> None:
        """Completes the next user task that asks for the class of `form`."""
        self._mailbox.put(type(form), form)

    def cancel(self) -> None:
        """Cancels the run: its `finally` blocks run, and `result` raises CancelledError."""
        self._task.cancel()

    async def result(self) -> R:
        """Waits for the end of the workflow; returns its result or raises its exception."""
        return await self._task
