"""Postpones the cancellations of an asyncio task while it is inside `with shielded()` (03/E-2903).

While a block is open, `Task.cancel` only counts the cancellation in a `Shield`. When the block ends, the task gets
these cancellations as postponed ones. A timeout or a TaskGroup that was entered inside the block must still work, so
its cancellations pass through.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.tracking import touch

if TYPE_CHECKING:
    from littlehorse.durable.machine.futures import Task


class Shield:
    """An open `shielded` block of the current task.

    It is stored among the callbacks of the task, so that `Task` needs no further slot.
    """

    def __init__(self) -> None:
        assert scope.task is not None
        self.task = task = touch(scope.task)
        self.count = scope.loop.count
        """The timers and tasks with higher numbers have begun inside the block."""
        self.cancels = 0
        """The number of the cancellations that it has postponed."""
        self.deferral = 0 if task.must_cancel else task.deferral
        """The `Task.deferral` of a cancellation that was already pending when the block began."""
        self.earlier_cancels = task.cancels
        """The task's count of earlier cancellations. A TaskGroup in the block would raise them again if it saw them."""
        task.cancels = 0
        task.must_cancel = False
        task.deferral = None
        task.callbacks += (self,)

    def __call__(self, _: Task) -> None:
        """Ignores the end of a task that has never left the block."""

    def close(self) -> None:
        """Ends the block, and gives its cancellations to the task as a postponed cancellation."""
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
    """Records the current cancellation in the outermost shield that it does not come from inside of.

    Returns False if the task has no such shield, so that it must be cancelled now.
    """
    for shield in shields_of(task):
        if not shield.is_cancelled_from_inside():
            touch(shield).cancels += 1
            return True
    return False


def unprotected(tasks: list[Task]) -> list[Task]:
    """Returns the tasks that may be cancelled now, when the run ends.

    A shielded block may wait for tasks that were started after it began, so these tasks are left out. So is a task
    whose shield already holds a cancellation.
    """
    shields = [shield for task in tasks for shield in shields_of(task)]
    if not shields:
        return tasks
    count = min(shield.count for shield in shields)
    cancelled = {shield.task for shield in shields if shield.cancels or shield.earlier_cancels}
    return [task for task in tasks if task.branch <= count and task not in cancelled]
