"""Sets Django up in the processes of `--in-processes`, before they import the module of a task and its models."""

from __future__ import annotations

import copyreg
import pkgutil
from typing import Any

import django
from django.apps import apps

from littlehorse.durable import TaskDefinition
from littlehorse.durable.discovery import DecoratedTask, with_decorators


def set_up_django_before_tasks() -> None:
    """Changes how tasks are pickled. A process unpickles the task before its arguments and its hooks."""
    for cls in (TaskDefinition, DecoratedTask):
        copyreg.pickle(cls, _reduce)


def _reduce(task: TaskDefinition[..., Any]) -> tuple[Any, ...]:
    return _load, (f"{task.__module__}:{task.__qualname__}",)


def _load(name: str) -> Any:
    if not apps.ready:
        django.setup()
    return with_decorators(pkgutil.resolve_name(name))
