"""Runs the hooks of an application around each task, in the thread or process of its function."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack, ExitStack
from dataclasses import dataclass
from typing import Any

from littlehorse.model.service_pb2 import ScheduledTask


@dataclass(frozen=True, slots=True)
class TaskInfo:
    """The attempt that a hook wraps. `attempt_number` is the number of earlier attempts."""

    task_def_name: str
    wf_run_id: str
    attempt_number: int


Hook = Callable[[TaskInfo], AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]
"""Returns a context manager for one attempt. An asynchronous one applies to `async` functions only."""


def call_with_hooks(hooks: Iterable[Hook], task: ScheduledTask, call: Callable[[], Any]) -> Any:
    """Calls a plain function inside its hooks. They see its exception, but cannot suppress it."""
    with ExitStack() as stack:
        for manager in _managers(hooks, task):
            if isinstance(manager, AbstractContextManager):
                stack.enter_context(manager)
        try:
            return call()
        except BaseException as error:
            failure = error
            raise
    raise failure


async def await_with_hooks(hooks: Iterable[Hook], task: ScheduledTask, call: Callable[[], Awaitable[Any]]) -> Any:
    """Like `call_with_hooks`, for a function that runs in the event loop."""
    async with AsyncExitStack() as stack:
        for manager in _managers(hooks, task):
            if isinstance(manager, AbstractAsyncContextManager):
                await stack.enter_async_context(manager)
            else:
                stack.enter_context(manager)
        try:
            return await call()
        except BaseException as error:
            failure = error
            raise
    raise failure


def _managers(
    hooks: Iterable[Hook], task: ScheduledTask
) -> Iterable[AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]:
    """Yields the context managers of an attempt. Raises TypeError for a hook that returns something else."""
    info = TaskInfo(task.task_def_id.name, task.task_run_id.wf_run_id.id, task.attempt_number)
    for hook in hooks:
        manager = hook(info)
        if not isinstance(manager, AbstractContextManager | AbstractAsyncContextManager):
            raise TypeError(f"the hook {hook!r} returned no context manager: decorate it with @contextmanager")
        yield manager


def check_hooks(hooks: Iterable[Hook]) -> tuple[Hook, ...]:
    """Returns the hooks. Raises ValueError for one that can never work."""
    checked = tuple(hooks)
    for hook in checked:
        if not callable(hook):
            raise ValueError(f"the hook {hook!r} is not callable: give a function that returns a context manager")
        if inspect.isgeneratorfunction(hook) or inspect.isasyncgenfunction(hook) or inspect.iscoroutinefunction(hook):
            raise ValueError(f"the hook {hook!r} needs @contextmanager or @asynccontextmanager, and a `yield`")
    return checked
