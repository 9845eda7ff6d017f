"""Decides whether a task queue lacks a worker, for the pages and for notifications (08/E-8283)."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from littlehorse._connection.admin.admin_pb2 import TaskRunRow
from littlehorse.model import TASK_RUNNING, TASK_SCHEDULED, TaskRun, TaskRunId, TaskStatus

# The server lists a killed worker for up to 90 s (04/TW-28). One that is alive and idle takes a task within this time.
UNSERVED_MS = 15_000


class QueueReads(Protocol):
    """The facts about one queue. Each is read only if the verdict depends on it."""

    def first(self, status: TaskStatus) -> TaskRunRow | None:
        """Returns the oldest task with a status, as of a moment ago."""

    def task_run(self, id: TaskRunId) -> TaskRun | None:
        """Returns the present state of a task; None if it is gone or hidden."""

    def has_workers(self) -> bool:
        """Returns whether a worker is registered."""

    def has_ready_tasks(self) -> bool:
        """Returns whether a task waits that no limit holds back."""


@dataclass(frozen=True, slots=True)
class WorkerShortage:
    """The verdict that tasks wait, and no worker takes them."""

    decline_reason: str = ""
    """Why a worker has declined the oldest task (04/E-1300). The other tasks may be served meanwhile."""


def shortage_of(queue: QueueReads, now_ms: int) -> WorkerShortage | None:
    """Returns the verdict on a queue with waiting tasks; None if it is served."""
    overdue_ms = now_ms - UNSERVED_MS
    first = queue.first(TASK_SCHEDULED)
    # The lists are a moment old, so the task is read again.
    task = queue.task_run(first.id) if first is not None and first.scheduled_ms <= overdue_ms else None
    is_stalled = False
    if task is not None and task.status == TASK_SCHEDULED:
        if task.attempts and (reason := task.attempts[-1].error.message):
            return WorkerShortage(reason)
        # A retry has waited only since it became due.
        is_overdue = all(attempt.schedule_time.ToMilliseconds() <= overdue_ms for attempt in task.attempts)
        is_stalled = is_overdue and queue.first(TASK_RUNNING) is None
    return WorkerShortage() if (is_stalled or not queue.has_workers()) and queue.has_ready_tasks() else None
