"""Waits for a run, and describes it for an assistant: its result, or what it waits for."""

from __future__ import annotations

import time
from functools import partial
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.client import AsyncRun, AsyncUserTask, Field, TimedOut, Unreachable
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.failures import failure_of
from littlehorse.client.values import moment
from littlehorse.client.waiting import ENDS
from littlehorse.mcp_server.catalog import is_function, own_variables
from littlehorse.mcp_server.schemas import Schema, jsonable, schema_of, to_json
from littlehorse.model import (
    COMPLETED,
    LHStatus,
    ListVariablesRequest,
    TypeDefinition,
    VariableValue,
    WfRun,
    WfSpec,
)
from littlehorse.run_ids import run_name
from littlehorse.story import describe_run, fetch_current_steps, wait_reasons
from littlehorse.utils import TYPE_TO_VARIABLE_TYPE_MAP

WAIT_SECONDS = 30.0
"""How long a tool waits for the end of a run. Clients of the protocol often stop waiting after 60 seconds."""

FIRST_CHECK_SECONDS = 0.5
"""After this time, a tool first checks whether the run waits for a person. The interval doubles each time."""

REASONS_MAX = 10
"""Maximum number of reasons and of user tasks in a result. A run may wait in thousands of threads."""

WITHOUT_PROGRESS = ("person", "resume")
"""Kinds of reasons that only a person can end, possibly the one that talks to the assistant."""


async def wait_for_end(run: AsyncRun, seconds: float, is_new: bool = False) -> None:
    """Waits until the run has ended, but not longer than `seconds`.

    For a new run, also returns when only a person can continue it, so that the assistant can ask that person at once.
    Raises NotFound if the run does not exist, and Unreachable if the server does not respond at the end.
    """
    end, interval = time.monotonic() + seconds, FIRST_CHECK_SECONDS
    while True:
        try:
            await run.wait(min(interval, max(end - time.monotonic(), 0)))
            return
        except Unreachable:
            if time.monotonic() >= end:
                raise
        except TimedOut:
            if time.monotonic() >= end or (is_new and await _needs_person(run)):
                return
        interval *= 2


async def _needs_person(run: AsyncRun) -> bool:
    reasons = await run.waits_for()
    return bool(reasons) and all(reason.kind in WITHOUT_PROGRESS for reason in reasons)


async def describe(connection: AsyncConnection, run: AsyncRun) -> dict[str, Any]:
    """Returns the status of a run, with its result, its failure, or what it waits for."""
    current = await connection.call(connection.rpcs.GetWfRun, run.wf_run_id)
    state = summary(current)
    if current.status == COMPLETED:
        output = next((thread.output for thread in current.thread_runs if thread.number == 0), VariableValue())
        if output.WhichOneof("value") is not None:
            return {**state, "output": to_json(output)}
        wf_spec = await connection.read(connection.rpcs.GetWfSpec, current.wf_spec_id)
        if wf_spec is not None and is_function(wf_spec):
            return {**state, "output": None}
        return {**state, "variables": await _variables(connection, current, wf_spec)}
    story = describe_run(await connection.fetch_with(partial(fetch_current_steps, run=current)))
    reasons = wait_reasons(story)
    state["reasons"] = [reason.sentence(_time) for reason in reasons[:REASONS_MAX]]
    if len(reasons) > REASONS_MAX:
        state["reasons"].append(f"and {len(reasons) - REASONS_MAX} more")
    if current.status in ENDS:
        failure = failure_of(story)
        state["failure"] = {"name": failure.name, "content": jsonable(failure.content)}
    elif any(reason.kind == "person" for reason in reasons):
        state["user_tasks"] = await _open_user_tasks(run)
    return state


def summary(run: WfRun) -> dict[str, Any]:
    """Returns id, workflow, status and times of a run."""
    state = {
        "run": run_name(run.id),
        "workflow": run.wf_spec_id.name,
        "status": LHStatus.Name(run.status),
        "started": _time(run.start_time),
    }
    return {**state, "ended": _time(run.end_time)} if run.HasField("end_time") else state


def describe_user_task(task: AsyncUserTask) -> dict[str, Any]:
    """Returns a user task with the JSON Schema of its answers."""
    properties: dict[str, Schema] = {}
    for field in task.fields:
        text = ": ".join(filter(None, [field.label, field.description]))
        properties[field.name] = {**schema_of(field_type(field), {}), "description": text}
    required = [field.name for field in task.fields if field.required]
    return {
        "user_task": task.id,
        "form": task.form,
        "status": task.status,
        "user": task.user,
        "group": task.group,
        "notes": task.notes,
        "since": task.since.isoformat(),
        "answers_schema": {"type": "object", "properties": properties, "required": required},
        "saved_answers": jsonable(task.answers),
    }


def field_type(field: Field) -> TypeDefinition:
    """Returns the type of a field of a form."""
    return TypeDefinition(primitive_type=TYPE_TO_VARIABLE_TYPE_MAP[field.type])


async def _open_user_tasks(run: AsyncRun) -> list[dict[str, Any]]:
    found = []
    async for task in run.user_tasks():
        if task.is_open:
            found.append(describe_user_task(task))
        if len(found) == REASONS_MAX:
            break
    return found


async def _variables(connection: AsyncConnection, run: WfRun, wf_spec: WfSpec | None) -> dict[str, Any]:
    """Returns the variables of the workflow that have a value."""
    names = None if wf_spec is None else {declared.var_def.name for declared in own_variables(wf_spec)}
    request, found = ListVariablesRequest(wf_run_id=run.id), dict[str, Any]()
    while True:
        page = await connection.call(connection.rpcs.ListVariables, request)
        for variable in page.results:
            id, has_value = variable.id, variable.value.WhichOneof("value") is not None
            if id.thread_run_number == 0 and has_value and (names is None or id.name in names):
                found[id.name] = to_json(variable.value)
        if not page.HasField("bookmark"):
            return found
        request.bookmark = page.bookmark


def _time(timestamp: Timestamp) -> str:
    return moment(timestamp).isoformat(timespec="seconds")
