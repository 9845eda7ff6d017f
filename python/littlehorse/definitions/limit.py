"""Describes limits: how many tasks or runs of a workflow there are at a time, and in which order tasks are executed."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import TYPE_CHECKING, Any, Literal, get_args

from littlehorse.admin import admin_pb2 as admin

if TYPE_CHECKING:
    from littlehorse.durable import WorkflowDefinition
    from littlehorse.workflow import Workflow

WhenFull = Literal["wait", "refuse", "replace"]
"""What happens to a run that would exceed the numbers of a limit."""

_UNITS = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
_STARTS = re.compile(r"(\d{1,9})/(\d{0,9})(ms|s|m|h|d)")


@dataclass(frozen=True, slots=True)
class Limit:
    """A limit on the tasks of a TaskDef, or on the runs of a workflow. The server applies it to all workers.

        Limit("bank", task=charge, running=20)
        Limit("customer", task=charge, by="customer", running=3, starts="10/1m")
        Limit("urgency", task=render, priority="urgency", fair_by="customer")
        Limit("one-report", workflow=report, by="department", running=1, when_full="replace")

    `lh deploy` stores the limits that are variables of the deployed file, and `client.put_limit` stores one.

    Args:
        name: Lower-case letters, digits and hyphens.
        task: The function of the task, or the name of its TaskDef.
        workflow: A workflow or its name, in place of `task`. The names below are then variables of the workflow.
        by: Name of an input, such as the customer. `running` and `starts` then apply to each of its values separately.
        running: How many tasks, or runs of the workflow, may be active at a time across the cluster.
        starts: How many of them may start in any period, as in "10/1m": at most ten in any sixty seconds. The units are
            ms, s, m, h and d.
        when_full: What happens to a run that would exceed these numbers: it waits (its status is STARTING), it is
            refused (its caller gets an error), or it replaces the oldest one, which ends with the exception `replaced`.
            Tasks always wait.
        priority: Name of the numeric input (or workflow variable) that holds the priority. For a workflow, it may also
            be a constant. Higher numbers come first; tasks without a priority have 0.
        fair_by: Name of the input or variable whose values take turns: one customer with many tasks does not delay the
            others.
    """

    name: str
    _: KW_ONLY
    task: str | Callable[..., Any] | None = None
    workflow: str | Workflow | WorkflowDefinition[..., Any] | None = None
    by: str | None = None
    running: int | None = None
    starts: str | None = None
    when_full: WhenFull = "wait"
    priority: int | str | None = None
    fair_by: str | None = None

    def to_message(self) -> admin.Limit:
        """Returns the message that stores the limit. Raises ValueError for numbers that are out of range."""
        if self.running is not None and not 0 < self.running < 1 << 32:
            raise ValueError(f"running is {self.running}: with less than 1, nothing could ever start")
        if self.when_full not in get_args(WhenFull):
            raise ValueError(f"when_full is {self.when_full!r}: it must be one of {', '.join(get_args(WhenFull))}")
        if isinstance(self.priority, float):
            raise ValueError(f"priority is {self.priority!r}: it must be a whole number, or the name of an input")
        message = admin.Limit(
            name=self.name,
            task=_task_def(self.task),
            workflow=self.workflow if isinstance(self.workflow, str) else getattr(self.workflow, "name", ""),
            by=self.by or "",
            running=self.running,
            fair_by=self.fair_by or "",
            when_full=self.when_full.upper(),
        )
        if self.starts is not None:
            message.starts, message.period_ms = parse_starts(self.starts)
        if isinstance(self.priority, str):
            message.priority_by = self.priority
        elif self.priority is not None:
            message.priority = self.priority
        return message

    @classmethod
    def from_message(cls, message: admin.Limit) -> Limit:
        """Returns the limit that the server has stored."""
        return cls(
            message.name,
            task=message.task or None,
            workflow=message.workflow or None,
            by=message.by or None,
            running=message.running if message.HasField("running") else None,
            starts=starts_text(message) or None,
            when_full=when_full(message),
            priority=message.priority if message.HasField("priority") else message.priority_by or None,
            fair_by=message.fair_by or None,
        )


def parse_starts(text: str) -> tuple[int, int]:
    """Returns number and period (ms) of a text such as "10/1m" or "10/m". Raises ValueError."""
    found = _STARTS.fullmatch(text.replace(" ", ""))
    if found is None:
        raise ValueError(f"{text!r} is not a number of starts per period: write it like 10/1m, with ms, s, m, h or d")
    count, period_ms = int(found[1]), int(found[2] or 1) * _UNITS[found[3]]
    if not count or not period_ms:
        raise ValueError(f"With {text!r}, either nothing could start or everything could: give numbers above 0")
    return count, period_ms


def starts_text(message: admin.Limit) -> str:
    """Returns the number of starts of a limit, as in "10/1m"; empty if there is none."""
    if not message.starts:
        return ""
    unit = next(unit for unit, ms in _UNITS.items() if message.period_ms % ms == 0)
    return f"{message.starts}/{message.period_ms // _UNITS[unit]}{unit}"


def has_numbers(message: admin.Limit) -> bool:
    """Returns whether a limit says how many tasks or runs there may be."""
    return message.HasField("running") or message.starts > 0


def when_full(message: admin.Limit) -> WhenFull:
    """Returns what happens to a run that would exceed a limit."""
    name = admin.Limit.WhenFull.Name(message.when_full).lower()
    return next(known for known in get_args(WhenFull) if known == name)


def _task_def(task: str | Callable[..., Any] | None) -> str:
    if not callable(task):
        return task or ""
    # Imported late, because `lh limits put` needs no worker.
    from littlehorse.worker.task_definition import task_def_name

    return task_def_name(task)
