"""Holds the default options of the tasks of this process (09/E-2350)."""

from __future__ import annotations

import warnings
from typing import TypedDict, Unpack

from littlehorse.durable.options import Backoff, Duration, NoRetry, final_error_test, optional_seconds, task_overrides


class TaskDefaults(TypedDict, total=False):
    """The options of `task` that can have a default."""

    retries: int
    backoff: Backoff
    no_retry: NoRetry
    timeout: Duration | None
    retention: Duration | None


_NAMES_MAX = 5
"""Number of the tasks that a warning names."""

_defaults = TaskDefaults()
_defined_tasks: dict[str, None] = {}
"""The names of the first tasks that were defined, and of one more if there are further ones."""


def set_task_defaults(**options: Unpack[TaskDefaults]) -> None:
    """Sets the options that every later `@task` of this process has unless it gives its own.

        set_task_defaults(retries=3, timeout=30)

    Call it once, before any task is defined, in a module that workers, deployments and clients all import, such as the
    `__init__.py` of your package. Give a task that must never run twice `retries=0`. External tasks are not affected.
    Raises TypeError or ValueError for an invalid option, and warns if tasks exist that do not get the options.

    Args:
        retries: How many times the server retries a task after a technical failure, a timeout or a worker's death.
        backoff: The delay before a retry.
        no_retry: Classes of exceptions that are not retried, or a function that returns True for such an exception.
        timeout: Maximum time for each attempt, in seconds or as a timedelta.
        retention: How long a job is kept after it ends.
    """
    global _defaults
    if unknown := sorted(options.keys() - TaskDefaults.__annotations__.keys()):
        known = ", ".join(TaskDefaults.__annotations__)
        raise TypeError(f"set_task_defaults has no option {', '.join(unknown)}: it has {known}")
    task_overrides(retries=options.get("retries"), backoff=options.get("backoff"), timeout=options.get("timeout"))
    final_error_test(options.get("no_retry", ()))
    optional_seconds(options.get("retention"), "retention")
    if _defined_tasks and options != _defaults:
        names = ", ".join(list(_defined_tasks)[:_NAMES_MAX])
        if len(_defined_tasks) > _NAMES_MAX:
            names += " and others"
        warnings.warn(f"set_task_defaults does not affect {names}: call it before tasks are defined", stacklevel=2)
    _defaults = options


def defaults_for(function_name: str) -> TaskDefaults:
    """Returns the default options for a task that is being defined."""
    if len(_defined_tasks) <= _NAMES_MAX:
        _defined_tasks[function_name] = None
    return _defaults
