"""Postpones the cancellations of an asyncio task while it is inside `with shielded()` (03/E-2903)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.tracking import touch

if TYPE_CHECKING:
    from littlehorse.durable.machine.futures import Task


class Shield:
    """An open block of the current task. It is stored among the task's callbacks, so a task needs no further slot."""

    def __init__(self) -> None:
        assert scope.task is not None
        self.task = task = touch(scope.task)
        self.count = scope.loop.count
        """The timers and tasks with higher numbers have begun inside the block."""
        self.cancels = 0
        """The number of the cancellations that it has postponed."""
        self.deferral = 0 if task.must_cancel else task.deferral
        """That of a cancellation that was pending at its start."""
        self.earlier_cancels = task.cancels
        """Hidden inside the block, where a TaskGroup would raise them again."""
        task.cancels = 0
        task.must_cancel = False
        task.deferral = None
        task.callbacks += (self,)

    def __call__(self, _: Task) -> None:
        """Ignores the end of a task that has never left the block."""

    def close(self) -> None:
        """Hands the cancellations to the task, like one that finished work has postponed."""
        task = self.task
        task.remove_done_callback(self)
        task.cancels += self.earlier_cancels + self.cancels
        if self.cancels or self.deferral is not None:
            task.deferral = (self.deferral or 0) + 1  # `__exit__` runs in a handler

    def is_cancelled_from_inside(self) -> bool:
        """Returns whether the current callback belongs to a timeout or a TaskGroup inside the block."""
        if scope.callback is None:
            return False
        callback, arguments = scope.callback
        owner = getattr(getattr(callback, "callback", callback), "__self__", None)
        if getattr(owner, "_task", None) is not self.task and getattr(owner, "_parent", None) is not self.task:
            return False
        return all(ended.branch > self.count for ended in arguments)


def shields_of(task: Task) -> list[Shield]:
    """Returns the blocks in which a task is, outermost first."""
    return [callback for callback in task.callbacks if type(callback) is Shield]


def postpone_cancellation(task: Task) -> bool:
    """Has a block of a task keep the current cancellation. Returns False if none does."""
    for shield in shields_of(task):
        if not shield.is_cancelled_from_inside():
            touch(shield).cancels += 1
            return True
    return False


def unprotected(tasks: list[Task]) -> list[Task]:
    """Returns the tasks that the end of a run may cancel now. A block may wait for those that have begun inside it."""
    shields = [shield for task in tasks for shield in shields_of(task)]
    if not shields:
        return tasks
    count = min(shield.count for shield in shields)
    cancelled = {shield.task for shield in shields if shield.cancels or shield.earlier_cancels}
    return [task for task in tasks if task.branch <= count and task not in cancelled]
