"""Builds the rows of run lists: identifying values, status, and the reason why a run waits or failed."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import grpc

from littlehorse._connection.reads import PERMISSION_DENIED, if_permitted
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.fallback.titles import text_in_title
from littlehorse._runs.story import RunData, Story, WaitReason, describe_run, fetch_current_steps, wait_reasons
from littlehorse._runs.story.outcome import RootFailure, root_failure
from littlehorse._runs.story.run_data import add_workers, fetch_failed_steps
from littlehorse._runs.titles import title_of
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.json_view import LIST_TEXT_MAX, to_json_value, to_milliseconds, version
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    LHStatus,
    Variable,
    VariableValue,
    WfRun,
    WfRunId,
)


def row(client: ServerClient, id: WfRunId) -> dict[str, Any] | None:
    """Fetches the row of one run; None if the run has been deleted."""
    run: WfRun | None = client.find(RPC.GetWfRun, id)
    if run is None:
        return None
    try:
        fetch = fetch_failed_steps if run.status in (ERROR, EXCEPTION) else fetch_current_steps
        data = fetch(client.call, run)
        if not data.variables:
            data.variables += client.variables(run.id)
    except grpc.RpcError as error:
        if error.code() is grpc.StatusCode.NOT_FOUND and client.find(RPC.GetWfRun, id) is None:
            return None
        raise
    return row_of(client, run, data.variables, _waits(data))


def fetch_waits(client: ServerClient, data: RunData) -> list[dict[str, Any]]:
    """Returns the `wait_reason_rows` of a run from a list, which lacks its user tasks and workers."""
    if data.run.status not in (COMPLETED, ERROR, EXCEPTION):
        for node in data.nodes:
            if node.user_task.HasField("user_task_run_id"):
                task = client.find(RPC.GetUserTaskRun, node.user_task.user_task_run_id, PERMISSION_DENIED)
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


def _about(client: ServerClient, run: WfRun, variables: Iterable[Variable]) -> list[dict[str, Any]]:
    own = [variable for variable in variables if variable.id.thread_run_number == 0]
    types = {variable.id.name: variable.value.WhichOneof("value") or "null" for variable in own}
    parts = {
        f"{part.variable}.{part.field}" if part.field else part.variable: part
        for part in title_of(run, own, client.wf_spec)
    }
    # The server stores the fields of a record in alphabetical order.
    order = [it.name for it in client.declared_values(run.wf_spec_id)] if len(parts) > 1 else []
    return [
        {
            "name": name,
            "value": {"type": "str" if part.field else types.get(part.variable, "str"), "text": part.text},
        }
        for name in dict.fromkeys([*order, *parts])
        if (part := parts.get(name)) is not None
    ]


def title_value(name: str, value: VariableValue) -> dict[str, Any]:
    """Returns a variable as a part of a title."""
    return {"name": name, "value": {"type": value.WhichOneof("value") or "null", "text": text_in_title(value)}}
