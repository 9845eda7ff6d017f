"""Declares the keyword arguments of the decorators. `options.py` has the values that are derived from them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal, TypedDict

from littlehorse.durable.limit import Limit
from littlehorse.durable.options import Duration
from littlehorse.durable.schedule import Schedule
from littlehorse.durable.task_defaults import TaskDefaults


class TaskArguments(TaskDefaults, total=False):
    """The options of `task` and `external_task`."""

    name: str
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
