"""Describes why a run waits or has failed, from its description."""

from __future__ import annotations

import json
from datetime import UTC

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.admin.admin_pb2 import ExceptionDetails
from littlehorse._runs.story import Story, wait_reasons
from littlehorse._runs.story.outcome import final_failure
from littlehorse._text.run_ids import run_name
from littlehorse.client.errors import RunFailed
from littlehorse.client.values import read
from littlehorse.model import LHStatus, WfRun

_REASONS_MAX = 5
"""Maximum number of reasons in a message. A run may wait in thousands of threads."""


def _time(moment: Timestamp) -> str:
    return moment.ToDatetime(tzinfo=UTC).isoformat(timespec="seconds")


def reasons(story: Story) -> str:
    """Describes what the run waits for, or why it failed, in one line; empty if it is about to continue."""
    waits = wait_reasons(story)
    sentences = [wait.sentence(_time) for wait in waits[:_REASONS_MAX]]
    return "; ".join([*sentences, f"and {len(waits) - _REASONS_MAX} more"] if len(waits) > _REASONS_MAX else sentences)


def failure_of_deleted(run: WfRun) -> RunFailed:
    """Returns the exception for a failed run that was deleted before its steps could be read."""
    status, reason = LHStatus.Name(run.status), next((it.error_message for it in run.thread_runs if not it.number), "")
    text = f"Run {run_name(run.id)} of {run.wf_spec_id.name} ended as {status}: {reason}"
    return RunFailed(
        f"{text}\nIt has been deleted, so the name and the class of its failure are unknown", status, status, None
    )


def failure_of(story: Story, exception: ExceptionDetails | None = None, traceback: str = "") -> RunFailed:
    """Returns the exception for a run that has ended with a failure."""
    failure = final_failure(story)
    found = None if failure is None else failure.problem
    text = f"Run {run_name(story.id)} of {story.wf_spec.name} ended as {story.status}: {reasons(story)}"
    if found is None:
        error = RunFailed(text, story.status, story.status, None)
    else:
        error = RunFailed(text, story.status, found.name, None if found.content is None else read(found.content))
    if exception is not None:
        error.classes, error.text = tuple(exception.classes), exception.text
        fields = json.loads(exception.fields) if exception.fields.startswith("{") else {}
        # Names with this prefix are the SDK's own data, such as the frames, and no attributes of the exception.
        error.fields = {name: value for name, value in fields.items() if not name.startswith("_@")}
    if traceback:
        error.traceback = traceback
        error.add_note(traceback)
    return error
