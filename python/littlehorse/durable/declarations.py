"""Holds what `discovery.py` needs from the decorators: their results, and a way to call a task as a plain function."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any
from weakref import WeakValueDictionary

_declared: WeakValueDictionary[int, Any] = WeakValueDictionary()
_numbers = itertools.count()

called_as_function: ContextVar[Any] = ContextVar("called_as_function", default=None)
"""The task that a worker is executing through the decorators above it."""


def declare(definition: object) -> None:
    """Records a task or a workflow for as long as it exists."""
    _declared[next(_numbers)] = definition


def declared() -> list[Any]:
    """Returns the tasks and workflows in the order of their definition."""
    return [definition for reference in _declared.valuerefs() if (definition := reference()) is not None]


class CallOfTask:
    """The `__call__` of a task. For `called_as_function`, it is the plain function, which `async def` cannot be."""

    def __init__(self, method: Callable[..., Any]) -> None:
        self._method = method

    def __get__(self, task: Any, owner: type | None = None) -> Any:
        if task is not None and task is called_as_function.get():
            return task.function
        return self._method.__get__(task, owner)
