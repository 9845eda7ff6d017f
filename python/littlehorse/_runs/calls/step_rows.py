"""Gives each step of a run its row in the tree of calls, with the attempts of its task."""

from __future__ import annotations

from littlehorse._runs.calls.model import FAILED, CallNode, CallTree, Period
from littlehorse._runs.calls.records import AttemptRecord, RunRecords, StepFailure, StepRecord, TaskRecord, milliseconds
from littlehorse._runs.story.program import Frame

_WORKING_KINDS = ("task", "run_child_wf", "wait_for_child_wf")
_ATTEMPT_STATUSES = {"TASK_SUCCESS": "COMPLETED", "TASK_RUNNING": "RUNNING"}


class StepRows:
    """Adds the rows of steps to a tree."""

    def __init__(self, tree: CallTree, records: RunRecords) -> None:
        self._tree = tree
        self._tasks = records.tasks
        self._forms = records.forms
        run = records.run
        self._run_ended = milliseconds(run.end_time) if run.HasField("end_time") else None

    def add(self, parent: CallNode, step: StepRecord, name: str, frame: Frame | None) -> CallNode:
        """Adds the row of a step, and returns it."""
        row = parent.add("step", name, frame)
        row.started = step.arrived
        row.arguments = step.arguments
        row.id = f"{step.thread}-{step.position}"
        self.continue_with(row, step)
        if (task := self._tasks.get(step.key)) is not None:
            _add_task(row, task)
            for attempt in task.attempts:
                if attempt.started is not None:
                    # The end of an attempt is by the clock of its worker, and that of a step by the server's.
                    ended = row.ended if attempt is task.attempts[-1] else attempt.ended or attempt.started
                    self._tree.work.append(Period(attempt.started, ended))
        if (form := self._forms.get(step.key)) is not None:
            row.result = form.answers
            row.note = f"answered by {form.user}" if form.user else ""
        return row

    def continue_with(self, row: CallNode, step: StepRecord) -> None:
        """Gives a row the state of a step: the row's own step, or a later wait that is shown in the same row."""
        self._tree.by_step[step.key] = row
        row.step = step
        row.ended = step.ended
        row.status = step.status
        if step.failure is not None:
            set_failure(row, step.failure, step.status if step.status in FAILED else "")
        elif step.ended is None and self._run_ended is not None:
            row.status = "HALTED"
            row.ended = max(self._run_ended, step.arrived)
        elif step.ended is None and step.status in ("STARTING", "RUNNING"):
            row.status = "RUNNING" if step.kind in _WORKING_KINDS else "WAITING"


def set_failure(row: CallNode, failure: StepFailure, status: str = "") -> None:
    """Marks a row as failed or as cancelled. The status follows from the name of the failure unless it is given."""
    if failure.name == "cancelled":
        row.status = "CANCELLED"
        return
    # Technical errors have names in capitals, such as TASK_FAILURE, and business exceptions do not.
    row.status = status or ("ERROR" if failure.name.isupper() else "EXCEPTION")
    row.error = failure.text
    row.is_handled = failure.is_handled


def _add_task(row: CallNode, task: TaskRecord) -> None:
    row.arguments = task.arguments
    row.result = task.result
    if task.is_supplied:
        row.note = "result supplied by a rescue"
    if row.status == "RUNNING" and task.status in ("TASK_SCHEDULED", "TASK_PENDING"):
        row.status = task.status
    if row.ended is None:
        row.error = next((attempt.error for attempt in reversed(task.attempts) if attempt.error), "")
    if len(task.attempts) > 1:
        for number, attempt in enumerate(task.attempts, 1):
            _add_attempt(row, number, attempt)


def _add_attempt(step_row: CallNode, number: int, attempt: AttemptRecord) -> None:
    row = step_row.add("attempt", f"attempt {number}", step_row.frame)
    row.id = f"{step_row.id}.{number}"
    row.step = step_row.step
    row.status = _ATTEMPT_STATUSES.get(attempt.status, attempt.status)
    row.started = attempt.started or attempt.scheduled or step_row.started
    row.ended = attempt.ended or step_row.ended
    row.error = attempt.error
    if attempt.ended is None and step_row.ended is not None and not attempt.error:
        row.status = step_row.status
