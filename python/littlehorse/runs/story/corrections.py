"""Describes what the correction of a variable has meant for the tasks that read it (03/E-752)."""

from __future__ import annotations

from littlehorse.connection.admin.admin_pb2 import CorrectedTask, VariableCorrection, WfRunHistory
from littlehorse.model import WfRunId
from littlehorse.runs.story.run_data import Call


def latest_correction(call: Call, wf_run_id: WfRunId, name: str, thread: int = 0) -> VariableCorrection:
    """Returns the latest correction of a variable; an empty one if the history has none."""
    history: WfRunHistory = call("GetWfRunHistory", wf_run_id)
    found = (it for it in reversed(history.corrections) if (it.name, it.thread_run_number) == (name, thread))
    return next(found, VariableCorrection())


def describe_tasks(correction: VariableCorrection) -> list[str]:
    """Returns a sentence for each task that was open, without a full stop. Equal ones appear once."""
    sentences = list(dict.fromkeys(_sentence(task, correction.name) for task in correction.tasks))
    if correction.unlisted_tasks:
        sentences.append(f"Further tasks that read {correction.name} are not listed ({correction.unlisted_tasks})")
    return sentences


def _sentence(task: CorrectedTask, variable: str) -> str:
    name, first = task.task_def_name, task.first_attempt_number
    if task.was_running:
        return (
            f"Attempt {first - 1} of {name} was already with a worker, and kept the old {variable}; "
            "only a further attempt gets the new one"
        )
    earlier = "; earlier attempts had the old one" if first else ""
    return f"Attempt {first} of {name} gets the new {variable}{earlier}"
