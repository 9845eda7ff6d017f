"""Finds the tasks and workflows of a Django project (09/E-2530)."""

from __future__ import annotations

import importlib
import pkgutil
import sysconfig
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from types import ModuleType
from typing import Any

import django
from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import module_has_submodule

from littlehorse._cli.commands.deployed.deploy import listed_tasks
from littlehorse.django.conf import project_settings
from littlehorse.durable import Limit, TaskDefinition, WorkflowDefinition, discovery
from littlehorse.durable.applications import application_of, extend_application
from littlehorse.logs import Log
from littlehorse.worker.task_definition import task_methods
from littlehorse.workflow import Workflow

_MODULES_OF_APPS = ("tasks", "workflows")

_log = Log("django")


@dataclass(slots=True)
class Program:
    """The definitions of a project, in the form in which `lh` would find them in a single source file."""

    values: dict[str, Any] = field(default_factory=dict)
    """Tasks, workflows, limits and objects with tasks as methods, by their dotted paths."""
    listed: dict[str, Callable[..., Any]] = field(default_factory=dict)
    """The entries of `TASKS` of all modules."""


def discover() -> Program:
    """Imports the modules of all apps, and returns their definitions. Raises ImproperlyConfigured if names collide."""
    program = Program()
    for module in _import_modules():
        for name, value in vars(module).items():
            if _is_for_lh(value):
                program.values[f"{module.__name__}.{name}"] = value
        _add_listed(program, module)
    # Tasks may also be defined in other modules that Django has imported, such as those of models and signals.
    others = [
        found for found in discovery.module_level_definitions() if apps.get_containing_app_config(found.__module__)
    ]
    for definition in others:
        program.values[discovery.location(definition)] = discovery.value_of_name(definition)
    for text in discovery.hidden_definitions(others):
        _log.warning("%s", text)
    _require_distinct_names(program)
    if django.VERSION >= (6, 0):
        from littlehorse.django.task_backend import queue_tasks

        extend_application(min(installed_applications(), default=""), "littlehorse.django")  # it defines these tasks
        program.values |= {f"django.tasks.{task.name}": task for task in queue_tasks()}
    return program


def installed_applications() -> set[str]:
    """Returns the applications that the project deploys and serves, as opposed to those that it only imports."""
    modules = [*(app.name for app in apps.get_app_configs()), *(module.__name__ for module in _import_modules())]
    return set(map(application_of, modules)) - {""}


def _import_modules() -> Iterator[ModuleType]:
    for app in apps.get_app_configs():
        for name in _MODULES_OF_APPS:
            if module_has_submodule(app.module, name):
                try:
                    yield from _with_submodules(f"{app.name}.{name}")
                except ImportError as error:
                    # The app of a library may have tasks for another queue, which the project has not installed.
                    if not Path(app.path).is_relative_to(sysconfig.get_path("purelib")):
                        raise
                    _log.warning("%s.%s is left out, because it cannot be imported: %s", app.name, name, error)
    for name in project_settings().modules:
        yield from _with_submodules(name)


def _with_submodules(name: str) -> Iterator[ModuleType]:
    module = importlib.import_module(name)
    yield module
    for submodule in pkgutil.iter_modules(getattr(module, "__path__", ())):
        if submodule.name not in ("__main__", "conftest", "tests") and not submodule.name.startswith("test_"):
            yield from _with_submodules(f"{name}.{submodule.name}")


def _is_for_lh(value: object) -> bool:
    kinds = TaskDefinition, WorkflowDefinition, Workflow, Limit
    # `isinstance` would evaluate lazy objects.
    return issubclass(type(value), kinds) or bool(task_methods(value)) or discovery.task_below(value) is not None


def _add_listed(program: Program, module: ModuleType) -> None:
    for name, function in listed_tasks(module).items():
        if program.listed.setdefault(name, function) != function:
            raise ImproperlyConfigured(f"TASKS of {module.__name__} has the name {name}, which another module has too")


def _require_distinct_names(program: Program) -> None:
    """Raises ImproperlyConfigured if two tasks have the same name.

    In a single source file, a task replaces an imported task with its name. Between apps, that is never meant.
    """
    tasks = [discovery.task_below(value) or value for value in program.values.values()]
    named = [(task.name, task) for task in tasks if isinstance(task, TaskDefinition) and not task.is_external]
    locations: dict[str, str] = {}
    for name, task in [*named, *program.listed.items()]:
        location = f"{task.__module__}.{getattr(task, '__qualname__', task)}"
        if (first := locations.setdefault(name, location)) != location:
            advice = "give one of them another name with @task(name=...)"
            raise ImproperlyConfigured(f"{first} and {location} are both named {name}: {advice}")
