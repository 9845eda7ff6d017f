"""Imports the source of `lh deploy` and `lh work`, and checks that none of its tasks is left out or confused."""

from __future__ import annotations

import sys
import sysconfig
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from littlehorse.cli.errors import CliError
from littlehorse.cli.user_code import import_source
from littlehorse.durable import discovery
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.discovery import Definition

if TYPE_CHECKING:
    from littlehorse.durable.deploying.deployment import Deployment

_definitions_of_import: WeakKeyDictionary[ModuleType, list[Definition]] = WeakKeyDictionary()
"""What the import of each source has defined, in any module. A program that calls `main` may have further ones."""


def import_program(source: str) -> ModuleType:
    """Imports a file or module, and notes the tasks and workflows that this defines. Raises CliError."""
    earlier = set(discovery.module_level_definitions())
    module = import_source(source)
    _definitions_of_import[module] = [new for new in discovery.module_level_definitions() if new not in earlier]
    return module


def add_decorated_tasks(deployment: Deployment, values: Iterable[object], listed: Mapping[str, Any]) -> None:
    """Adds the values that are tasks below other decorators. One in `TASKS` remains a plain function (09/E-1887)."""
    for value in values:
        task = discovery.task_below(value)
        if task is None or task.name in listed or any(value is function for function in listed.values()):
            continue
        known = deployment.tasks.setdefault(task.name, discovery.with_decorators(value))
        if not _is_same(known, task):
            raise CliError(_both_named(known, task))


def require_no_namesakes(module: ModuleType, deployment: Deployment, listed: Collection[str]) -> None:
    """Raises CliError if a job or a run of one function would execute another one with the same name (09/E-2502)."""
    for other in _definitions_of_import.get(module, ()):
        served = _served_under_name(deployment, other)
        if served is None or _is_same(served, other):
            continue
        is_chosen = served.__module__ == module.__name__ or served.name in listed
        is_declaration = any(getattr(definition, "is_external", False) for definition in (served, other))
        if not is_chosen and not is_declaration:
            raise CliError(_both_named(served, other))


def omissions(module: ModuleType, deployment: Deployment, listed: Mapping[str, Any]) -> Iterator[str]:
    """Describes the tasks and workflows of the program that its workers do not execute as they are written."""
    listed_functions = {id(function) for function in listed.values()}
    left_out = []
    for definition in _definitions_of_import.get(module, ()):
        value = discovery.value_of_name(definition)
        if getattr(definition, "is_external", False) or id(value) in listed_functions or definition.name in listed:
            continue
        served = _served_under_name(deployment, definition)
        if served is None:
            left_out.append(definition)
        elif not _is_same(served, definition):
            yield f"{discovery.location(served)} replaces {discovery.location(definition)}, which has the same name"
        elif discovery.task_below(value) is served:
            yield (
                f"The decorators above the task {discovery.location(served)} run in the workflows that call it, and "
                "not around its function. If they belong there, put @task above them"
            )
    yield from discovery.hidden_definitions(left_out)
    not_imported = [
        discovery.location(definition)
        for definition in left_out
        if not any(discovery.hidden_definitions([definition])) and not _is_installed(definition)
    ]
    if not_imported:
        names = ", ".join(not_imported)
        yield f"Not working on {names}. If no other worker does, import each by its name into {module.__name__}"


def _served_under_name(deployment: Deployment, definition: Definition) -> Definition | None:
    if isinstance(definition, WorkflowDefinition):
        return next((workflow for workflow in deployment.workflows if workflow.name == definition.name), None)
    task: TaskDefinition[..., Any] | None = deployment.tasks.get(definition.name)
    return task


def _is_same(first: Definition, second: Definition) -> bool:
    """Compares files, because a program may import one both by its bare name and as a part of its package."""
    return first.__qualname__ == second.__qualname__ and _file_of(first) == _file_of(second)


def _file_of(definition: Definition) -> Path:
    return Path(getattr(sys.modules.get(definition.__module__), "__file__", None) or definition.__module__).resolve()


def _is_installed(definition: Definition) -> bool:
    return _file_of(definition).is_relative_to(Path(sysconfig.get_path("purelib")).resolve())


def _both_named(first: Definition, second: Definition) -> str:
    places = f"{discovery.location(first)} and {discovery.location(second)}"
    return f"{places} are both named {first.name}: give one of them another name with name=..."
