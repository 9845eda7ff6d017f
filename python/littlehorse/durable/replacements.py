"""Executes the mock that a test has put in the place of a task, as that task (09/E-2503)."""

from __future__ import annotations

import asyncio
import inspect
import sys
from collections.abc import Awaitable, Callable
from functools import wraps
from typing import Any

from littlehorse.durable.definitions import TaskDefinition
from littlehorse.worker.calling.task_function import is_coroutine_function


def is_mock(value: object) -> bool:
    """Returns whether `unittest.mock` has made a value, with or without `autospec`."""
    mocks = sys.modules.get("unittest.mock")
    if mocks is None:
        return False
    inner = vars(value).get("mock") if inspect.isfunction(value) else value
    return issubclass(type(inner), mocks.NonCallableMock)


def with_replacement(
    task: TaskDefinition[..., Any], find: Callable[[], Callable[..., Any] | None]
) -> TaskDefinition[..., Any]:
    """Returns the task with its name, types and options. It executes what `find` returns, unless that is None."""

    def call_either(args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        replacement = find()
        if replacement is None:
            return task.function(*args, **kwargs)
        arguments = task.__signature__.bind(*args, **kwargs).arguments
        if issubclass(type(replacement), TaskDefinition):
            replacement = vars(replacement)["function"]
        # A mock gets what callers pass, which is not the WorkerContext.
        wanted = task.signature.parameters if is_mock(replacement) else inspect.signature(replacement).parameters
        for name in arguments.keys() - task.signature.parameters.keys() - wanted.keys():
            del arguments[name]
        bound = inspect.BoundArguments(task.__signature__, arguments)
        return replacement(*bound.args, **bound.kwargs)

    def as_result(value: Any) -> Any:
        """A mock without a `return_value` returns another mock."""
        return None if is_mock(value) else value

    @wraps(task.function)
    def call(*args: Any, **kwargs: Any) -> Any:
        result = call_either(args, kwargs)
        is_own = find() is None  # the worker awaits the result of the task's own decorators
        return as_result(asyncio.run(_awaited(result)) if inspect.isawaitable(result) and not is_own else result)

    @wraps(task.function)
    async def call_and_await(*args: Any, **kwargs: Any) -> Any:
        result = call_either(args, kwargs)
        return as_result(await result if inspect.isawaitable(result) else result)

    variant = task._with({})
    vars(variant).pop("implementation", None)
    variant.function = call_and_await if is_coroutine_function(task.function) else call
    return variant


async def _awaited(awaitable: Awaitable[Any]) -> Any:
    return await awaitable
