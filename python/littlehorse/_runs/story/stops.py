"""Tells from a WfRun which of its threads and tasks a stop has reached."""

from __future__ import annotations

from littlehorse._connection.admin.retry_extensions_pb2 import NextAttempt
from littlehorse._runs.story.outcome import cancellation_of
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, HALTING, RUNNING, TASK_PENDING, TaskRun, ThreadRun, WfRun


def is_held(task: TaskRun) -> bool:
    """Returns whether the next attempt of a task waits for a workflow that may cancel it (03/E-4400)."""
    return task.status == TASK_PENDING and NextAttempt.FromString(task.SerializeToString()).is_held


class Stops:
    """The stops of a run."""

    def __init__(self, run: WfRun) -> None:
        self._threads = {thread.number: thread for thread in run.thread_runs}
        self._is_cancelled = cancellation_of(run) is not None

    def is_stopped(self, thread: ThreadRun) -> bool:
        """Returns whether a client has stopped the thread, or one above it."""
        return self._has_reason(thread, "manual_halt")

    def is_withdrawn(self, task: TaskRun) -> bool:
        """Returns whether the next attempt of a task is not handed out (04/TW-15a). Other PENDING ones are retries."""
        if task.status != TASK_PENDING or is_held(task):
            return False
        # A first attempt is no retry, so it can only be pending because it was withdrawn.
        if self._is_cancelled or len(task.attempts) == 1:
            return True
        is_reminder = task.source.HasField("user_task_trigger")
        node = (task.source.user_task_trigger if is_reminder else task.source.task_node).node_run_id
        thread = self._threads.get(node.thread_run_number, self._threads.get(0))
        if thread is None:
            return False
        # While a retry is pending, its thread stays at the node and cannot finish halting. So this is no retry.
        if not is_reminder and (
            thread.status not in (RUNNING, HALTING) or thread.current_node_position != node.position
        ):
            return True
        # The reminder of a user task outlives its thread, so the nearest open thread above it decides.
        while thread.number and thread.status in (COMPLETED, ERROR, EXCEPTION):
            thread = self._threads.get(thread.parent_thread_id, self._threads[0])
        return self._has_reason(thread, "manual_halt", "halted_by_parent")

    def _has_reason(self, thread: ThreadRun, *kinds: str) -> bool:
        for reason in thread.halt_reasons:
            above = reason.parent_halted.parent_thread_id
            is_inherited = reason.HasField("parent_halted") and above < thread.number and above in self._threads
            if reason.WhichOneof("reason") in kinds or (
                is_inherited and self._has_reason(self._threads[above], *kinds)
            ):
                return True
        return False
