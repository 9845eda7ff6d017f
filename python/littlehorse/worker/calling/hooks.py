"""Runs the hooks of an application around each task, in the thread or process of its function."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager, AsyncExitStack, ExitStack
from dataclasses import dataclass, field
from typing import Any

from littlehorse.model.service_pb2 import ScheduledTask


@dataclass(frozen=True, slots=True)
class TaskInfo:
    """The attempt that a hook wraps. `attempt_number` is the number of earlier attempts.

    `arguments` has those of the function by parameter, without the context. One that is masked, or has a masked field,
    reads as `*****`. It is empty for the code of a workflow.
    """

    task_def_name: str
    wf_run_id: str
    attempt_number: int
    arguments: Mapping[str, Any] = field(default_factory=dict, compare=False, repr=False)


Hook = Callable[[TaskInfo], AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]
"""Returns a context manager for one attempt. An asynchronous one applies to `async` functions only."""


def task_info(task: ScheduledTask, arguments: Mapping[str, Any]) -> TaskInfo:
    """Returns what hooks learn about an attempt."""
    return TaskInfo(task.task_def_id.name, task.task_run_id.wf_run_id.id, task.attempt_number, arguments)


def call_with_hooks(hooks: Iterable[Hook], info: TaskInfo, call: Callable[[], Any]) -> Any:
    """Calls a plain function inside its hooks. They see its exception, but cannot suppress it."""
    with ExitStack() as stack:
        for manager in _managers(hooks, info):
            if isinstance(manager, AbstractContextManager):
                stack.enter_context(manager)
        try:
            return call()
        except BaseException as error:
            failure = error
            raise
    raise failure


async def await_with_hooks(hooks: Iterable[Hook], info: TaskInfo, call: Callable[[], Awaitable[Any]]) -> Any:
    """Like `call_with_hooks`, for a function that runs in the event loop."""
    async with AsyncExitStack() as stack:
        for manager in _managers(hooks, info):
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
    hooks: Iterable[Hook], info: TaskInfo
) -> Iterable[AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]:
    """Yields the context managers of an attempt. Raises TypeError for a hook that returns something else."""
    for hook in hooks:
        manager = hook(info)
        if not isinstance(manager, AbstractContextManager | AbstractAsyncContextManager):
            raise TypeError(f"the hook {hook!r} returned no context manager: decorate it with @contextmanager")
        yield manager


def check_hooks(hooks: Iterable[Hook]) -> tuple[Hook, ...]:
    """Returns the hooks. Raises ValueError for one that can never work."""
    return tuple(check_manager_function(hook, "hook") for hook in hooks)


def check_manager_function[F](function: F, role: str) -> F:
    """Returns a hook or a lifespan. Raises ValueError if it can never return a context manager."""
    if not callable(function):
        raise ValueError(f"the {role} {function!r} is not callable: give a function that returns a context manager")
    kinds = inspect.isgeneratorfunction, inspect.isasyncgenfunction, inspect.iscoroutinefunction
    if any(is_kind(function) for is_kind in kinds):
        raise ValueError(f"the {role} {function!r} needs @contextmanager or @asynccontextmanager, and a `yield`")
    return function
