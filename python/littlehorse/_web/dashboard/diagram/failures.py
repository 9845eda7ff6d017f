"""Distinguishes the failure that has ended a thread from the failures after which the thread has continued."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

from littlehorse._runs.fallback.messages import is_of_task_group
from littlehorse._runs.fallback.names import is_internal, node_title
from littlehorse._runs.fallback.outcomes import first_raise
from littlehorse._runs.story.outcome import FAILED
from littlehorse._runs.story.python_values import raised_in
from littlehorse._web.dashboard.diagram.progress import ENDED, Progress, shown_status
from littlehorse.model import ERROR, EXCEPTION, NodeRun, ThreadRun


class Failures:
    """The failures of the steps of one thread, and of the threads and child runs that it waits for."""

    def __init__(self, progress: Progress, thread: ThreadRun, steps: Sequence[NodeRun]) -> None:
        self._progress, self._steps = progress, steps
        self._message = ""
        self.cause: NodeRun | None = None
        """The step whose failure has ended the thread."""
        if not steps or shown_status(thread) not in FAILED:
            return
        last = steps[-1]
        if thread.status in (ERROR, EXCEPTION):
            self.cause, self._message = last, last.failures[-1].message if last.failures else ""
        elif raised := raised_in(thread.output):
            self._message = raised.message
        # A Python workflow raises a failure again after `finally`, or hands it to its group.
        if last.HasField("exit"):
            self.cause = first_raise(self._message, reversed(steps)) or self.cause

    def is_handled(self, step: NodeRun) -> bool:
        """Returns whether a step has failed without ending the thread. It may have been skipped by a rescue."""
        if not step.failures or step is self.cause:
            return False
        return step.failures[-1].was_properly_handled or step is not self._steps[-1]

    @cached_property
    def passed_threads(self) -> set[int]:
        """The threads that this one has waited for, and whose failures have not ended it."""
        if (known := self._progress.passed_threads()) is not None:
            return known
        waits = [it for it in self._steps if it.HasField("wait_for_threads") and not is_internal(it.node_name)]
        raising = self._raising_group(waits)
        latest = {number: wait for wait in waits for number in _awaited(wait)}
        return {
            number
            for number, wait in latest.items()
            if (self.is_handled(wait) if wait.failures else wait.HasField("end_time") and wait is not raising)
        }

    def has_handled_child(self, start: NodeRun) -> bool:
        """Returns whether the wait for the child run of a step has failed without ending the thread."""
        id = start.run_child_wf.child_wf_run_id
        waits = [it for it in self._steps if it.wait_for_child_wf.child_wf_run_id == id]
        return bool(id.id and waits) and self.is_handled(waits[-1])

    def _raising_group(self, waits: Sequence[NodeRun]) -> NodeRun | None:
        """Returns the wait of the TaskGroup whose exception has ended the thread. That wait itself completes."""
        if not self._message or (self.cause is not None and not self.cause.HasField("exit")):
            return None
        last = next((it for it in reversed(self._steps) if not is_internal(it.node_name)), None)
        for wait in (it for it in reversed(waits) if node_title(it.node_name) == "TaskGroup"):
            statuses = self._progress.statuses(_awaited(wait), may_hide_failure=True)
            if not {*FAILED, ENDED}.isdisjoint(statuses.values()):
                # A failure that is not a Python exception leaves the group unchanged, and no code runs after it.
                return wait if is_of_task_group(self._message) or wait is last else None
        return None


def _awaited(wait: NodeRun) -> list[int]:
    return [it.thread_run_number for it in wait.wait_for_threads.threads]
