"""Tells whether a stored task without an application stems from this program or from another one (02/E-7651).

Two programs that both call a task `notify` would get each other's tasks. Nothing names such a program, so a deployment
stores where it has found the function. An edit or a move keeps some of that, and another program's function has none.
"""

from __future__ import annotations

import hashlib
import inspect
import sys
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, TypedDict

from littlehorse._text.class_names import stable_module_name
from littlehorse.durable.definitions import DEFINITION_CLASSES, AnyTask
from littlehorse.durable.deploying.declarers import is_own_module

_REMEMBERED_MAX = 8
"""Number of the texts and of the neighbours that are stored. One release hardly removes all of its neighbours."""


class TaskOrigin(TypedDict, total=False):
    """The keys in a task's schemas that describe its function. The releases up to 0.5.0 stored only the first."""

    function: str
    """Its name, with that of its module."""
    module: str
    texts: list[str]
    """The digests of its source in the latest deployments, whose workers may still start."""
    neighbours: list[str]
    """Some of the other tasks and workflows that its module defines or has defined."""


def origin_of(task: AnyTask, stored: Mapping[str, Any]) -> TaskOrigin:
    """Returns what a deployment stores about the function of a task."""
    if task.application:  # the owner of its name decides
        return TaskOrigin(function=function_path(task))
    return TaskOrigin(
        function=function_path(task),
        module=stable_module_name(str(task.__module__)),
        texts=_remembered([_text_digest(task)], stored.get("texts", [])),
        neighbours=_remembered(_neighbours(task), stored.get("neighbours", [])),
    )


def _remembered(present: list[str], earlier: list[str]) -> list[str]:
    return list(dict.fromkeys([*present, *earlier]))[:_REMEMBERED_MAX]


def function_path(task: AnyTask) -> str:
    """Returns the name of the function of a task with its module."""
    return f"{stable_module_name(str(task.__module__))}.{getattr(task, '__qualname__', task.name)}"


def is_of_other_program(task: AnyTask, stored: Mapping[str, Any]) -> bool:
    """Returns whether the stored schemas of a task describe a function that this one cannot be a release of."""
    if "texts" not in stored or _text_digest(task) in stored["texts"]:
        return False
    neighbours = _neighbours(task)
    if not set(neighbours).isdisjoint(stored["neighbours"]):
        return False
    if stored["module"] == stable_module_name(str(task.__module__)):  # many programs are called `app`
        return bool(neighbours and stored["neighbours"])
    return not is_own_module(stored["module"], [task])


def shared_name_text(task: AnyTask, stored: Mapping[str, Any]) -> str:
    """Says that another program has a task with the same name."""
    return (
        f"another program has deployed {stored['function']} under the name {task.name}, so its workers and those of "
        f"{function_path(task)} would get each other's tasks"
    )


def _neighbours(task: AnyTask) -> list[str]:
    values = list(getattr(sys.modules.get(task.__module__), "__dict__", {}).values())
    found = (value for value in values if issubclass(type(value), DEFINITION_CLASSES))
    return sorted({value.name for value in found if value.__module__ == task.__module__} - {task.name})


def _text_digest(task: AnyTask) -> str:
    with suppress(OSError, TypeError, SyntaxError):  # it has no source, as in an interactive session
        return hashlib.sha256(inspect.getsource(task.function).encode()).hexdigest()[:16]
    return ""
