"""Holds the default options of the tasks of this process (09/E-2350)."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Unpack

from littlehorse.durable.applications import application_of
from littlehorse.durable.declarations import running_module
from littlehorse.durable.options import (
    Backoff,
    CallArguments,
    Duration,
    final_error_test,
    heartbeat_seconds,
    optional_seconds,
    require_known,
    task_overrides,
)
from littlehorse.worker.task_definition import function_name


class TaskDefaults(CallArguments, total=False):
    """The options of `task` that can have a default."""

    retention: Duration | None
    failed_retention: Duration | None


_NAMES_MAX = 5
"""Number of the tasks that an error names."""

_defaults: dict[str, TaskDefaults] = {}
"""The defaults by the modules that have set them, in the order of the calls."""
_defined_tasks: dict[str, str] = {}
"""The modules of the tasks that were defined, by the names of their functions."""


def set_task_defaults(**options: Unpack[TaskDefaults]) -> None:
    """Sets the options that every later `@task` of this process has unless it gives its own.

        set_task_defaults(retries=3, timeout=30)

    Call it once, before any task is defined, in a module that workers, deployments and clients all import, such as the
    `__init__.py` of your package. Give a task that must never run twice `retries=0`. External tasks are not affected.
    In a module of an application, it affects only the tasks of that application.
    Raises TypeError or ValueError for an invalid option, and RuntimeError if tasks exist that would not get them.

    Args:
        retries: How many times the server retries a task after a technical failure, a timeout or a worker's death.
        backoff: The delay before a retry.
        no_retry: Classes of exceptions that are not retried, or a function that returns True for such an exception.
        timeout: Maximum time for each attempt, in seconds or as a timedelta.
        heartbeat_timeout: Time after which the attempt of a silent worker fails, or 0 for none.
        retention: How long a job is kept after it ends.
        failed_retention: How long a failed job is kept, if that is longer than `retention`.
    """
    require_known(options, TaskDefaults.__annotations__, "set_task_defaults")
    # These calls only validate the options.
    task_overrides(
        retries=options.get("retries", 0), backoff=options.get("backoff", Backoff()), timeout=options.get("timeout")
    )
    heartbeat_seconds(options.get("heartbeat_timeout"))
    final_error_test(options.get("no_retry", ()))
    optional_seconds(options.get("retention"), "retention")
    optional_seconds(options.get("failed_retention"), "failed_retention")
    module = sys._getframe(1).f_globals.get("__name__", "")
    application = application_of(module)
    missed = [name for name, defining in _defined_tasks.items() if application in ("", application_of(defining))]
    if missed and options != _defaults_in(application):
        names = ", ".join(missed[:_NAMES_MAX])
        if len(missed) > _NAMES_MAX:
            names += " and others"
        raise RuntimeError(f"set_task_defaults would not affect {names}: call it before tasks are defined")
    _defaults.pop(module, None)
    _defaults[module] = options


def _defaults_in(application: str) -> TaskDefaults:
    """Returns the latest defaults of an application, or else the latest that were set outside any application."""
    by_application = {application_of(module): options for module, options in _defaults.items()}
    return by_application.get(application, by_application.get("", TaskDefaults()))


def defaults_for(function: Callable[..., object]) -> TaskDefaults:
    """Returns the default options for a task that is being defined."""
    module = str(getattr(function, "__module__", ""))
    # The function may come from a library, so the module that is applying the decorator decides.
    if not application_of(module):
        module = running_module()
    _defined_tasks[function_name(function)] = module
    return _defaults_in(application_of(module))
