"""Imports the source of `lh deploy` and `lh work`, and checks that none of its tasks is left out or confused."""

from __future__ import annotations

import secrets
import socket
import sys
import sysconfig
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from littlehorse._cli.errors import CliError
from littlehorse._cli.user_code import import_source
from littlehorse._definitions.workflow_release import release_of_environment
from littlehorse.config import TASK_WORKER_ID, LHConfig
from littlehorse.durable import discovery
from littlehorse.durable.applications import application_of
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.discovery import Definition
from littlehorse.worker.task_definition import task_methods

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


def applications_of(module: ModuleType, values: Iterable[object], has_builder: bool) -> set[str]:
    """Returns the applications that a source stands for (09/E-4231). Raises CliError if that is unclear."""
    if "_installed_applications" in vars(module):  # a Django project
        return set(module._installed_applications)
    if own := application_of(module.__name__):
        return {own}
    found = [found for value in values for found in task_methods(value) or [discovery.task_below(value) or value]]
    imported = {it.application for it in found if isinstance(it, TaskDefinition | WorkflowDefinition)}
    if "" in imported or has_builder:  # a program of no application, which only calls the imported ones
        return set()
    if len(imported) > 1:
        names = " and ".join(sorted(imported))
        raise CliError(
            f'{module.__name__} imports {names}. Say which it stands for, as in application("{min(imported)}").'
        )
    return imported


def with_worker_id(config: LHConfig, module: ModuleType, functions: Iterable[object]) -> LHConfig:
    """Names the workers of an application after it, its release and their host, unless they have an id (09/E-4234)."""
    tasks = (getattr(function, "definition", None) for function in functions)
    served = {application_of(module.__name__), *(task.application for task in tasks if task)} - {""}
    if served:
        release = release_of_environment()
        program = "+".join(sorted(served)) + ("" if release is None else f":{release}")
        config.get_or_set_default(TASK_WORKER_ID, f"{program}@{socket.gethostname()}-{secrets.token_hex(6)}")
    return config


def add_decorated_tasks(deployment: Deployment, values: Iterable[object], listed: Mapping[str, Any]) -> None:
    """Adds the values that are tasks below other decorators. One in `TASKS` remains a plain function (09/E-1887)."""
    for value in values:
        task = discovery.task_below(value)
        if task is None or task.name in listed or any(value is function for function in listed.values()):
            continue
        if not deployment.includes(task):
            continue
        known = deployment.tasks.setdefault(task.name, discovery.with_decorators(value))
        if not _is_same(known, task):
            raise CliError(_both_named(known, task))


def require_unique_names(module: ModuleType, deployment: Deployment, listed: Collection[str]) -> None:
    """Raises CliError if a job or a run of one function would execute another one with the same name (09/E-2502)."""
    for other in _definitions_of_import.get(module, ()):
        served = _served_under_name(deployment, other)
        if served is None or _is_same(served, other):
            continue
        is_chosen = served.__module__ == module.__name__ or served.name in listed
        is_declaration = any(definition.is_external for definition in (served, other))
        if not is_chosen and not is_declaration:
            raise CliError(_both_named(served, other))


def omissions(module: ModuleType, deployment: Deployment, listed: Mapping[str, Any]) -> Iterator[str]:
    """Describes the tasks and workflows of the program that its workers do not execute as they are written."""
    listed_functions = {id(function) for function in listed.values()}
    left_out = []
    for definition in filter(deployment.includes, _definitions_of_import.get(module, ())):
        value = discovery.value_of_name(definition)
        if definition.is_external or id(value) in listed_functions or definition.name in listed:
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
