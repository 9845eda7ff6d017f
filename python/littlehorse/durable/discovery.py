"""Finds the tasks and workflows that a program has defined, including those that other decorators hide (09/E-2501)."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import wraps
from typing import Any

from littlehorse.durable.analysis.objects import is_mock
from littlehorse.durable.declarations import called_as_function, declared
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.worker.calling.traits import is_coroutine_function

Definition = TaskDefinition[..., Any] | WorkflowDefinition[..., Any]

_WRAPPERS_MAX = 100
"""Maximum depth of decorators. A longer chain of `__wrapped__` is taken for a cycle."""


def module_level_definitions() -> list[Definition]:
    """Returns the tasks and workflows at the top level of all imported modules, in the order of their definition."""
    latest = {
        (definition.__module__, definition.__qualname__): definition
        for definition in declared()
        if hasattr(definition, "__qualname__")
    }
    return [definition for definition in latest.values() if _is_declared_by_decorator(definition)]


def _is_declared_by_decorator(definition: Definition) -> bool:
    """Returns whether a definition has replaced its function under the function's name in its module.

    That is not so for a definition inside a function, or after `other = task(function)`.
    """
    value = value_of_name(definition)
    function = inspect.unwrap(definition.function, stop=lambda inner: inner is value)
    return value is not None and value is not function


def value_of_name(definition: Definition) -> object:
    """Returns what the name of a definition stands for in its module: itself, or the result of a decorator above it."""
    namespace = getattr(sys.modules.get(definition.__module__), "__dict__", {})
    value = namespace.get(getattr(definition, "__qualname__", ""))
    return definition if is_mock(value) else value


def location(definition: Definition) -> str:
    """Returns the module and the name of a definition's function."""
    return f"{definition.__module__}.{definition.__qualname__}"


def task_below(value: object) -> TaskDefinition[..., Any] | None:
    """Returns the task if a value is the result of decorators above `@task`, which use `functools.wraps`."""
    inner = value
    for _ in range(_WRAPPERS_MAX):
        if issubclass(type(inner), TaskDefinition):
            break
        inner = inspect.getattr_static(inner, "__wrapped__", None)  # `getattr` would load lazy objects
        if inner is None:
            return None
    if inner is value or not isinstance(inner, TaskDefinition) or value_of_name(inner) is not value:
        return None
    return inner


class DecoratedTask(TaskDefinition[..., Any]):
    """A task with other decorators above `@task`. Workers execute it as if `@task` were the outermost decorator."""

    def __init__(self, wrapper: Callable[..., Any], task: TaskDefinition[..., Any]) -> None:
        vars(self).update(vars(task))
        for derived in ("implementation", "_inputs", "call_rules", "signature"):
            vars(self).pop(derived, None)
        self.function = _through(wrapper, task)
        self.wrapper = wrapper

    def __reduce__(self) -> Any:
        return with_decorators, (self.wrapper,)


def with_decorators(value: Any) -> Any:
    """Returns a DecoratedTask for the result of decorators above `@task`, and any other value as it is."""
    task = task_below(value)
    if task is None:
        return value
    known = vars(task).get("_decorated")  # deployments tell tasks apart by their functions
    if known is None or known.wrapper is not value:
        known = vars(task)["_decorated"] = DecoratedTask(value, task)
    return known


def _through(wrapper: Callable[..., Any], task: TaskDefinition[..., Any]) -> Callable[..., Any]:
    """Returns a function that calls the decorators above a task, while the task behaves as its plain function.

    The call of a task normally returns a coroutine. A decorator such as `transaction.atomic` would get that coroutine,
    and end its transaction before the function has begun.
    """
    is_async = is_coroutine_function(task.function)

    @wraps(task.function)
    def call(*args: Any, **kwargs: Any) -> Any:
        token = called_as_function.set(task)
        try:
            return wrapper(*args, **kwargs)
        finally:
            called_as_function.reset(token)

    @wraps(task.function)
    async def call_and_await(*args: Any, **kwargs: Any) -> Any:
        token = called_as_function.set(task if is_async else None)  # the wrapper expects something to await
        try:
            return await wrapper(*args, **kwargs)
        finally:
            called_as_function.reset(token)

    return call_and_await if is_coroutine_function(wrapper) else call


def hidden_definitions(definitions: Iterable[Definition]) -> Iterator[str]:
    """Describes each of these definitions that cannot be found by its name."""
    for definition in definitions:
        value = value_of_name(definition)
        if value is definition or task_below(value) is definition:
            continue
        kind = "task" if isinstance(definition, TaskDefinition) else "workflow"
        yield (
            f"The {kind} {location(definition)} is left out, because its name stands for another object: "
            f"put @{kind} above all other decorators"
        )
