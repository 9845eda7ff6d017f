"""Describes limits: how many tasks or runs of a workflow there are at a time, and in which order tasks are executed."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Any, Protocol, get_args

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._definitions.limit_numbers import WhenFull, has_numbers, parse_starts, starts_text, when_full
from littlehorse._text.definition_names import definition_name
from littlehorse.worker.task_definition import task_def_name

__all__ = ["Limit", "WhenFull", "has_numbers", "parse_starts", "starts_text", "when_full"]


class NamedWorkflow(Protocol):
    """A function with `@workflow`, or a `Workflow` of the builder."""

    @property
    def name(self) -> str:
        """The name of its WfSpec."""


@dataclass(frozen=True, slots=True)
class Limit:
    """A limit on the tasks of a TaskDef, or on the runs of a workflow. The server applies it to all workers.

        Limit("bank", task=charge, running=20)
        Limit("customer", task=charge, by="customer", running=3, starts="10/1m")
        Limit("urgency", task=render, priority="urgency", fair_by="customer")
        Limit("one-report", workflow=report, by="department", running=1, when_full="replace")

    `lh deploy` stores the limits that are variables of the deployed file, and `client.put_limit` stores one. Functions
    with the same limit in their option `limits` share it.

    Args:
        name: Any name that a task may have. `read_source` is stored as `read-source`.
        task: The function of the task, or the name of its TaskDef. The tasks in a list share the limit.
        workflow: A workflow or its name, in place of `task`. The names below are then variables of the workflow.
        by: Name of an input, such as the customer. `running` and `starts` then apply to each of its values separately.
        running: How many tasks, or runs of the workflow, may be active at a time across the cluster.
        starts: How many of them may start in any period, as in "10/1m": at most ten in any sixty seconds. The units are
            ms, s, m, h and d.
        weight: Name of a numeric input of the task, such as its number of tokens. Each start then counts that much
            towards `starts`, rounded up and at least 1. A task that exceeds the whole limit starts alone.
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
    task: str | Callable[..., Any] | Sequence[str | Callable[..., Any]] | None = None
    workflow: str | NamedWorkflow | Sequence[str | NamedWorkflow] | None = None
    by: str | None = None
    running: int | None = None
    starts: str | None = None
    when_full: WhenFull = "wait"
    priority: int | str | None = None
    fair_by: str | None = None
    weight: str | None = None

    def __post_init__(self) -> None:
        object.__setattr__(self, "name", definition_name(self.name) or self.name)

    def to_message(self) -> admin.Limit:
        """Returns the message that stores the limit. Raises ValueError for numbers that are out of range."""
        if self.running is not None and not 0 < self.running < 1 << 32:
            raise ValueError(f"running is {self.running}: with less than 1, nothing could ever start")
        if self.when_full not in get_args(WhenFull):
            raise ValueError(f"when_full is {self.when_full!r}: it must be one of {', '.join(get_args(WhenFull))}")
        if isinstance(self.priority, float):
            raise ValueError(f"priority is {self.priority!r}: it must be a whole number, or the name of an input")
        if not isinstance(self.weight, str | None):
            raise ValueError(f"weight is {self.weight!r}: it must be the name of an input")
        tasks = [task_def_name(task) if callable(task) else definition_name(task or "") for task in _as_list(self.task)]
        workflows = [
            definition_name(flow) if isinstance(flow, str) else getattr(flow, "name", "")
            for flow in _as_list(self.workflow)
        ]
        message = admin.Limit(
            name=self.name,
            task=tasks[0],
            workflow=workflows[0],
            shared_with=tasks[1:] + workflows[1:],
            by=self.by or "",
            running=self.running,
            fair_by=self.fair_by or "",
            weight_by=self.weight or "",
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
            task=_names(message.task, message.shared_with),
            workflow=_names(message.workflow, message.shared_with),
            by=message.by or None,
            running=message.running if message.HasField("running") else None,
            starts=starts_text(message) or None,
            when_full=when_full(message),
            priority=message.priority if message.HasField("priority") else message.priority_by or None,
            fair_by=message.fair_by or None,
            weight=message.weight_by or None,
        )


def _as_list(subjects: object) -> list[Any]:
    """Returns the tasks or workflows of an option as a list that is never empty: `[None]` if there are none."""
    return (list(subjects) or [None]) if isinstance(subjects, list | tuple) else [subjects]


def _names(first: str, others: Sequence[str]) -> str | tuple[str, ...] | None:
    """Reverses `_as_list` for a stored limit: returns None, one name, or a tuple of names."""
    return (first, *others) if first and others else first or None
