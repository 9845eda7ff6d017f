"""Executes the mock that a test has put in the place of a task, as that task (09/E-2503)."""

from __future__ import annotations

import ast
import asyncio
import inspect
import linecache
import sys
from collections.abc import Awaitable, Callable, Iterator
from functools import wraps
from importlib.util import resolve_name
from types import ModuleType
from typing import Any
from weakref import WeakKeyDictionary

from littlehorse.durable.declarations import declared
from littlehorse.durable.definitions import TaskDefinition
from littlehorse.durable.discovery import is_mock
from littlehorse.worker.calling.task_function import is_coroutine_function

AnyTask = TaskDefinition[..., Any]

_mocks_of_tasks: WeakKeyDictionary[AnyTask, tuple[dict[str, Any], str]] = WeakKeyDictionary()
"""For each task in whose place a mock was found, the variables of that module and the name."""


def task_behind(value: object) -> AnyTask | None:
    """Returns the task in whose place a module has this mock; None for any other value."""
    if not is_mock(value):
        return None
    for module in list(sys.modules.values()):
        variables = vars(module) if type(module) is ModuleType else {}
        for name in [name for name, bound in list(variables.items()) if bound is value]:
            if (task := _task_named(variables, name)) is not None:
                _mocks_of_tasks[task] = variables, name
                return task
    return None


def _task_named(variables: dict[str, Any], name: str) -> AnyTask | None:
    """Returns the task that a module has defined or imported under a name, whatever that stands for now."""
    value = variables.get(name)
    if not is_mock(value):
        return value if isinstance(value, TaskDefinition) else None
    for definition in reversed(declared()):
        is_same = (definition.__module__, getattr(definition, "__qualname__", "")) == (variables["__name__"], name)
        if is_same and isinstance(definition, TaskDefinition):
            return definition
    for module, original in _origins_of(variables, name):
        imported = getattr(sys.modules.get(module), "__dict__", variables)
        if imported is not variables and (task := _task_named(imported, original)) is not None:
            return task
    return None


def _origins_of(variables: dict[str, Any], name: str) -> Iterator[tuple[str, str]]:
    """Yields the module and the original name of each import in a module's source that may have bound a name."""
    source = "".join(linecache.getlines(variables.get("__file__") or ""))
    for statement in ast.walk(ast.parse(source)):
        if isinstance(statement, ast.ImportFrom):
            for alias in statement.names:
                if (alias.asname or alias.name) in (name, "*"):
                    module = resolve_name("." * statement.level + (statement.module or ""), variables["__package__"])
                    yield module, name if alias.name == "*" else alias.name


def as_mocked(task: AnyTask) -> AnyTask:
    """Returns the task for a worker. If a workflow was compiled with a mock in its place, it executes that mock."""
    place = _mocks_of_tasks.get(task)
    if place is None:
        return task
    variables, name = place
    return with_replacement(task, lambda: variables[name] if is_mock(variables.get(name)) else None)


def with_replacement(task: AnyTask, find: Callable[[], Callable[..., Any] | None]) -> AnyTask:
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
