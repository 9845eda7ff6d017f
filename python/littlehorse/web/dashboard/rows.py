"""Builds the rows of run lists: identifying values, status, and the reason why a run waits or failed."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

import grpc

from littlehorse.connection.reads import PERMISSION_DENIED, if_permitted
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    LHStatus,
    ThreadVarDef,
    Variable,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpec,
)
from littlehorse.runs.story import RunData, Story, WaitReason, describe_run, fetch_current_steps, wait_reasons
from littlehorse.runs.story.outcome import RootFailure, root_failure
from littlehorse.runs.story.run_data import add_workers, fetch_failed_steps
from littlehorse.text.run_ids import run_name
from littlehorse.web.dashboard.graph import inputs_of
from littlehorse.web.dashboard.json_view import LIST_TEXT_MAX, to_json_value, to_milliseconds, version
from littlehorse.web.dashboard.server_client import ServerClient

# Maximum number of values in the title of a run.
_ABOUT_MAX = 4
# Names and subjects fit; a whole letter does not.
_ABOUT_LENGTH_MAX = 160
_OBJECT_VALUES_MAX = 3


def row(client: ServerClient, id: WfRunId) -> dict[str, Any] | None:
    """Fetches the row of one run; None if the run has been deleted."""
    run: WfRun | None = client.find("GetWfRun", id)
    if run is None:
        return None
    try:
        fetch = fetch_failed_steps if run.status in (ERROR, EXCEPTION) else fetch_current_steps
        data = fetch(client.call, run)
        if not data.variables:
            data.variables += client.variables(run.id)
    except grpc.RpcError as error:
        if error.code() is grpc.StatusCode.NOT_FOUND and client.find("GetWfRun", id) is None:
            return None
        raise
    return row_of(client, run, data.variables, _waits(data))


def fetch_waits(client: ServerClient, data: RunData) -> list[dict[str, Any]]:
    """Returns the `wait_reason_rows` of a run from a list, which lacks its user tasks and workers."""
    if data.run.status not in (COMPLETED, ERROR, EXCEPTION):
        for node in data.nodes:
            if node.user_task.HasField("user_task_run_id"):
                task = client.find("GetUserTaskRun", node.user_task.user_task_run_id, PERMISSION_DENIED)
                data.user_tasks += [] if task is None else [task]
        if len(data.nodes) > 1:  # one of the threads may belong to a handler
            spec = data.run.wf_spec_id
            data.programs[spec.major_version, spec.revision] = client.program(spec)
        add_workers(lambda name: if_permitted(lambda: [client.workers(name)], otherwise=[]), data)
    return _waits(data)


def _waits(data: RunData) -> list[dict[str, Any]]:
    return [] if data.run.status == COMPLETED else wait_reason_rows(data)


def wait_reason_rows(data: RunData, story: Story | None = None) -> list[dict[str, Any]]:
    """Returns what a run waits for, or the failure that ended it. `story` saves building it."""
    if (found := root_failure(data.run, data.nodes)) is not None:
        return [_failure(data.run, found)]
    story = story or describe_run(data)
    kind = {} if story.cancellation is None else {"kind": story.cancellation.name}
    return [wait_reason_row(wait) | kind for wait in wait_reasons(story)]


def _failure(run: WfRun, found: RootFailure) -> dict[str, Any]:
    """Returns the failure that ended a run, in the format of `wait_reason_row`.

    `rescued` is the thread to rescue: threads that failed because of it are rescued, too (03/E-735). `child` is the run
    in which the failure occurred, if it was another one, and `rerun` the one that has taken the place of this one.
    """
    outcome = found.outcome
    return {
        "kind": "failure",
        "subject": found.title,
        "words": "",
        "moment": None,
        "thread": outcome.path[-1].thread_run_number,
        "position": outcome.path[-1].position,
        "rescued": outcome.failed_thread,
        "since": to_milliseconds(run.end_time),
        "failure": found.name,
        "text": to_json_value(found.text, LIST_TEXT_MAX),
        "cause": found.cause,
        "causeId": found.cause_id,
        "child": outcome.child or None,
        "rerun": outcome.rerun or None,
    }


def wait_reason_row(wait: WaitReason) -> dict[str, Any]:
    """Returns a reason as JSON data."""
    return {
        "kind": wait.kind,
        "subject": wait.subject,
        "words": to_json_value(wait.words, LIST_TEXT_MAX),
        "moment": to_json_value(wait.moment),
        "thread": wait.thread,
        "position": wait.position,
        "since": to_json_value(wait.since),
        "taskDef": wait.task_def,
    } | ({"queue": wait.task_def} if wait.kind == "no worker" else {})


def row_of(
    client: ServerClient, run: WfRun, variables: Iterable[Variable], waits: list[dict[str, Any]]
) -> dict[str, Any]:
    """Builds the row of a run from its `wait_reason_rows`."""
    return summary_of(run) | {
        "about": _about(client, run, variables),
        "stands": waits[0] if waits else None,
        "others": max(len(waits) - 1, 0),
    }


def summary_of(run: WfRun) -> dict[str, Any]:
    """Returns what all pages say about a run."""
    return {
        "id": run_name(run.id),
        "workflow": run.wf_spec_id.name,
        "version": version(run.wf_spec_id),
        "status": LHStatus.Name(run.status),
        "started": to_milliseconds(run.start_time),
        "ended": to_milliseconds(run.end_time) if run.HasField("end_time") else None,
    }


def key_values(client: ServerClient, run: WfRun) -> list[dict[str, Any]]:
    """Returns the values by which people identify this run."""
    return _about(client, run, client.variables(run.id))


def title_variables(spec: WfSpec) -> list[ThreadVarDef]:
    """Returns the variables whose values are the title of a run: the searchable ones, or else the required inputs."""
    declared = inputs_of(spec)
    return [variable for variable in declared if variable.searchable] or [
        variable for variable in declared if variable.required
    ]


def _about(client: ServerClient, run: WfRun, variables: Iterable[Variable]) -> list[dict[str, Any]]:
    names = [variable.var_def.name for variable in title_variables(client.wf_spec(run.wf_spec_id))]
    values = {variable.id.name: variable.value for variable in variables if variable.id.thread_run_number == 0}
    return [
        title_value(name, values[name])
        for name in names
        if name in values and values[name].WhichOneof("value") is not None
    ][:_ABOUT_MAX]


def title_value(name: str, value: VariableValue) -> dict[str, Any]:
    """Returns a variable as a part of a title."""
    return {"name": name, "value": _beginning(to_json_value(value))}


def _beginning(value: dict[str, str]) -> dict[str, str]:
    """Shortens a value for titles. Of an object, they have the first simple values."""
    text = value["text"]
    if value["type"] in ("json_obj", "struct"):
        text = _simple_values(text) or " ".join(text.split())
    return value | {"text": text if len(text) <= _ABOUT_LENGTH_MAX else f"{text[:_ABOUT_LENGTH_MAX]}…"}


def _simple_values(text: str) -> str:
    """Returns `2026/001 · tea` for `{"number": "2026/001", "item": "tea"}`; nothing for text that is no object."""
    try:
        content = json.loads(text)
    except (ValueError, RecursionError):  # it may be truncated
        return ""
    values = content.values() if isinstance(content, dict) else ()
    simple = [str(value) for value in values if isinstance(value, str | int | float) and not isinstance(value, bool)]
    return " · ".join(simple[:_OBJECT_VALUES_MAX])
