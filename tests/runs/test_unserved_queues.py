"""The verdict on a queue, which the pages and the notifications share."""

from dataclasses import dataclass

import pytest

from littlehorse._connection.admin.admin_pb2 import TaskRunRow
from littlehorse._runs.unserved_queues import UNSERVED_MS, WorkerShortage, shortage_of
from littlehorse.model import TASK_RUNNING, TASK_SCHEDULED, TaskRun, TaskRunId, TaskStatus


@dataclass
class Queue:
    """By default, its only task is overdue at the time `UNSERVED_MS`, and its worker does nothing."""

    scheduled_ms: int = 0
    due_ms: int = 0
    status: TaskStatus = TASK_SCHEDULED
    decline_reason: str = ""
    is_busy: bool = False
    is_registered: bool = True
    is_held: bool = False

    def first(self, status: TaskStatus) -> TaskRunRow | None:
        return TaskRunRow(scheduled_ms=self.scheduled_ms) if status == TASK_SCHEDULED or self.is_busy else None

    def task_run(self, id: TaskRunId) -> TaskRun:
        task = TaskRun(id=id, status=self.status)
        task.attempts.add(error={"message": self.decline_reason}).schedule_time.FromMilliseconds(self.due_ms)
        return task

    def has_workers(self) -> bool:
        return self.is_registered

    def has_ready_tasks(self) -> bool:
        return not self.is_held


@pytest.mark.parametrize(
    ("queue", "verdict"),
    [
        (Queue(), WorkerShortage()),
        (Queue(scheduled_ms=1), None),
        (Queue(due_ms=1), None),
        (Queue(status=TASK_RUNNING), None),
        (Queue(is_busy=True), None),
        (Queue(is_held=True), None),
        (Queue(is_registered=False, scheduled_ms=1), WorkerShortage()),
        (Queue(decline_reason="other code", is_busy=True, is_held=True), WorkerShortage("other code")),
        (Queue(decline_reason="other code", scheduled_ms=1), None),
    ],
)
def test_a_queue_lacks_a_worker_only_if_one_could_help(queue: Queue, verdict: WorkerShortage | None) -> None:
    """08/E-8283."""
    assert shortage_of(queue, UNSERVED_MS) == verdict
