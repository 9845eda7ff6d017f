"""Declares the keyword arguments of the decorators. `options.py` has the values that are derived from them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Literal, TypedDict

from littlehorse.durable.limit import Limit
from littlehorse.durable.options import Duration
from littlehorse.durable.schedule import Schedule
from littlehorse.durable.task_defaults import TaskDefaults


def require_known(options: Mapping[str, object], known: Iterable[str], kind: str) -> None:
    """Raises TypeError for an option that the decorator does not have."""
    if unknown := sorted(options.keys() - set(known)):
        raise TypeError(f"@{kind} has no option {', '.join(unknown)}; it has {', '.join(known)}")


class TaskArguments(TaskDefaults, total=False):
    """The options of `task` and `external_task`."""

    name: str
    heartbeat_timeout: Duration | None
    masked: str | Iterable[str]
    reveals: bool
    limits: Limit | Iterable[Limit]
    schedules: Schedule | Iterable[Schedule]


class WorkflowArguments(TypedDict, total=False):
    """The options of `workflow`."""

    name: str
    masked: str | Iterable[str]
    searchable: str | Iterable[str]
    retention: Duration | Literal["parent"] | None
    failed_retention: Duration | None
    schedules: Schedule | Iterable[Schedule]
    limits: Limit | Iterable[Limit]
    release: int | None
    packages: str | Iterable[str]
