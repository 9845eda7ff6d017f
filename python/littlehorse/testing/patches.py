"""Lets the running workers of a test follow `mock.patch` of their tasks (09/E-2503).

    with mock.patch("shop.charge", return_value="receipt"):
        client.start(order).result()

`mock.patch` only replaces a module's variable, but a worker keeps the function with which it was started. So this
module remembers each variable of the program that refers to a task. Before each attempt, it looks whether one of these
variables now has another function, and calls that function instead.
"""

from __future__ import annotations

import sys
import sysconfig
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from functools import cache, partial
from types import FunctionType, ModuleType, NoneType
from typing import Any, NamedTuple

from littlehorse.durable import TaskDefinition
from littlehorse.durable.declarations import declared
from littlehorse.durable.discovery import location, task_below
from littlehorse.durable.mocks.replacements import task_behind, with_replacement


class _Name(NamedTuple):
    """One variable of a module."""

    variables: dict[str, Any]
    """The globals of the module."""
    name: str
    original: object


_PLAIN_CLASS_IDS = frozenset(map(id, (type, ModuleType, NoneType, str, int, float, dict, list, tuple)))
"""The classes of most variables, none of which is a task or its replacement. Other classes may not be hashable."""


def following_patches(tasks: Mapping[str, TaskDefinition[..., Any]]) -> dict[str, Callable[..., Any]]:
    """Returns functions for the workers by task name. Each calls the task's current replacement, if it has any."""
    names = _names_of_tasks()
    functions = {}
    for name, task in tasks.items():
        if task.task_functions() and (own_names := names.get(_identity(task))):
            functions[name] = with_replacement(task, partial(_replacement, own_names)).implementation
    return functions


class PatchedTasks:
    """The variables of the program that refer to tasks, or did so before a test patched them."""

    def __init__(self) -> None:
        self._names = _names_of_tasks()
        self._identity = cache(_identity)

    def replacement_of(self, task: TaskDefinition[..., Any]) -> Callable[..., Any] | None:
        """Returns what has replaced a task in any module, if anything has."""
        return _replacement(self._names.get(self._identity(task), []))

    def task_at(self, replacement: object) -> TaskDefinition[..., Any] | None:
        """Returns the task that an object, such as a mock, has replaced in some module, if there is such a task."""
        for names in self._names.values():
            for variables, name, original in names:
                if variables.get(name) is replacement:
                    return original if isinstance(original, TaskDefinition) else task_below(original)
        return None


class PatchedHelpers:
    """Deploys again when a test has replaced a helper function or a constant of the program.

    Workflows execute frozen copies of these, so a patch takes effect only in a new version.
    """

    def __init__(self, deploy: Callable[[], object]) -> None:
        self._deploy = deploy
        self._deployed: list[_Name] = [
            _Name(variables, name, value)
            for variables in variables_of_program()
            for name, value in list(variables.items())
            if name.isupper() or (type(value) is FunctionType and task_below(value) is None)
        ]

    def follow(self) -> None:
        """Deploys if anything has been replaced or restored since the last deployment."""
        if any(variables.get(name) is not value for variables, name, value in self._deployed):
            self._deployed = [it._replace(original=it.variables.get(it.name)) for it in self._deployed]
            self._deploy()


def _identity(task: TaskDefinition[..., Any]) -> tuple[str, str]:
    return task.name, location(task)


def _names_of_tasks() -> dict[tuple[str, str], list[_Name]]:
    """Returns the variables that refer to each task: where it is defined, and where it is imported by name."""
    names = defaultdict[tuple[str, str], list[_Name]](list)
    for variables in variables_of_program():
        for name, value in list(variables.items()):
            if id(type(value)) in _PLAIN_CLASS_IDS:
                continue
            if (replaced := task_behind(value)) is not None:
                names[_identity(replaced)].append(_Name(variables, name, replaced))
            task = task_below(value) if type(value) is FunctionType and hasattr(value, "__wrapped__") else value
            if type(task) is TaskDefinition:
                names[_identity(task)].append(_Name(variables, name, value))
    return names


def variables_of_program() -> Iterator[dict[str, Any]]:
    """Yields the variables of each module that belongs to the program or defines a task."""
    libraries = sysconfig.get_path("stdlib"), sysconfig.get_path("purelib")
    modules_of_tasks = {task.__module__ for task in declared()}
    for module_name, module in sys.modules.copy().items():
        variables = vars(module) if type(module) is type(sys) else {}
        # A module without a file, such as a built-in module, counts as a part of the standard library.
        is_library = str(variables.get("__file__") or libraries[0]).startswith(libraries)
        if not module_name.startswith("littlehorse.") and (not is_library or module_name in modules_of_tasks):
            yield variables


def _replacement(names: list[_Name]) -> Callable[..., Any] | None:
    for variables, name, original in names:
        value = variables.get(name, original)
        if value is not original and callable(value) and task_below(value) is not original:
            return value  # type: ignore[no-any-return]
    return None
