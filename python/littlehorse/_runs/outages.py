"""Groups the tasks that keep failing by their cause, for the start page and for notifications (04/E-8220)."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from littlehorse._connection.admin.task_queue_pb2 import FailingTask
from littlehorse._runs.fallback.messages import cause_of


@dataclass(frozen=True, slots=True)
class Outage:
    """The tasks that keep failing with the same error, in the order in which they began to."""

    cause: str
    tasks: list[FailingTask]

    @property
    def calls(self) -> int:
        """The number of the calls that need another attempt. It is a minimum if `has_more`."""
        return sum(task.calls for task in self.tasks)

    @property
    def has_more(self) -> bool:
        """Whether the server has stopped counting."""
        return any(task.has_more for task in self.tasks)

    @property
    def retried_tasks(self) -> list[str]:
        """The names of the tasks whose attempts the server repeats. Workflows have caught the errors of the others."""
        return [task.task for task in self.tasks if task.calls > task.caught_calls]

    @property
    def workflows(self) -> list[str]:
        """The workflows whose runs have made the calls."""
        return sorted({workflow for task in self.tasks for workflow in task.workflows})

    @property
    def is_acknowledged(self) -> bool:
        """Whether an operator knows of it. An outage that reaches a further task is new again."""
        return all(task.HasField("acknowledged_ms") for task in self.tasks)

    def has_ended_runs(self, step: str, message: str) -> bool:
        """Returns whether the runs that have failed at a step with this message have lost their retries to it."""
        return any(task.task == step for task in self.tasks) and cause_of(message) == self.cause


def outages_of(tasks: Iterable[FailingTask]) -> list[Outage]:
    """Returns the outages, the one with the most calls first."""
    by_cause: dict[str, list[FailingTask]] = {}
    for task in sorted(tasks, key=lambda task: (task.first_ms, task.task)):
        # The cause is hidden from the on-call engineer of another application.
        by_cause.setdefault(task.cause or task.task, []).append(task)
    return sorted((Outage(cause, found) for cause, found in by_cause.items()), key=lambda outage: -outage.calls)
