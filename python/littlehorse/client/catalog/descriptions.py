"""Describes runs and user tasks as JSON."""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import lru_cache, partial
from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.admin.run_query_pb2 import RunSummary
from littlehorse._operations.forms import fetch_form
from littlehorse._runs.story import Story
from littlehorse._runs.story.outcome import final_failure
from littlehorse._text.run_ids import run_name
from littlehorse.client.catalog.answers import Answers
from littlehorse.client.catalog.plain_schemas import plain_schema
from littlehorse.client.catalog.schemas import to_json
from littlehorse.client.catalog.signed_forms import has_signed_values, signed_values
from littlehorse.client.catalog.workflow import is_function, own_variables
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.values import moment
from littlehorse.model import (
    LHStatus,
    ListVariablesRequest,
    UserTaskRunId,
    UserTaskRunStatus,
    VariableValue,
    WfRun,
    WfSpec,
)


def summary(run: WfRun) -> dict[str, Any]:
    """Returns id, workflow, status and times of a run."""
    state = {
        "run": run_name(run.id),
        "workflow": run.wf_spec_id.name,
        "status": LHStatus.Name(run.status),
        "started": time_text(run.start_time),
    }
    return {**state, "ended": time_text(run.end_time)} if run.HasField("end_time") else state


def listed_run(found: RunSummary) -> dict[str, object]:
    """Returns the `summary` of a run in a list, with its key and its searchable values."""
    return summary(found.wf_run) | key_and_values(found)


def leniency(filters: Collection[str]) -> dict[str, list[str]]:
    """Returns the part of a list or a count that names the filters which have matched in another case, if any."""
    return {"matched_ignoring_case": sorted(filters)} if filters else {}


def key_and_values(found: RunSummary) -> dict[str, object]:
    """Returns the searchable values of a run, and its key unless it is a child."""
    values = {value.name: to_json(value.value) for value in found.values}
    return {"key": found.given_key or found.key, "variables": values} if found.key else {"variables": values}


async def fetch_user_task(connection: AsyncConnection, id: UserTaskRunId) -> InboxTask:
    """Returns a user task with its form. The schema is missing if the caller may not call GetInboxTask."""
    return await connection.fetch_with(partial(fetch_form, id=id))


def describe_user_task(found: InboxTask) -> dict[str, Any]:
    """Returns a user task with the JSON Schema of its answers, and a signed form with the values that it covers."""
    task, answers = found.task, Answers(found)
    schema = plain_schema(answers.schema)
    for name, each in schema["properties"].items():
        label = each.pop("title", name)
        each["description"] = ": ".join(filter(None, [label, each.get("description")]))
    return {
        "user_task": f"{run_name(task.id.wf_run_id)}/{task.id.user_task_guid}",
        "form": task.user_task_def_id.name,
        "status": UserTaskRunStatus.Name(task.status),
        "user": task.user_id,
        "group": task.user_group,
        "notes": task.notes,
        "since": moment(task.scheduled_time).isoformat(),
        "answers_schema": {"type": "object", "properties": schema["properties"], "required": schema["required"]},
        "saved_answers": answers.contents(task.results),
        **(signed_values(found) if has_signed_values(found) else {}),
    }


async def outcome(
    connection: AsyncConnection, run: WfRun, convert: Callable[[VariableValue], object] = to_json
) -> dict[str, Any]:
    """Returns the `output` of a completed run; for a workflow of the builder that has none, its `variables`."""
    output = next((thread.output for thread in run.thread_runs if thread.number == 0), VariableValue())
    if output.WhichOneof("value") is not None:
        return {"output": convert(output)}
    wf_spec = await connection.read(connection.rpcs.GetWfSpec, run.wf_spec_id)
    if wf_spec is not None and is_function(wf_spec):
        return {"output": None}
    return {"variables": await _variables(connection, run, wf_spec)}


def failure_content(story: Story) -> object:
    """Returns the content of the failure that has ended a run, as JSON."""
    failure = final_failure(story)
    problem = None if failure is None else failure.problem
    return None if problem is None or problem.content is None else to_json(problem.content)


async def _variables(connection: AsyncConnection, run: WfRun, wf_spec: WfSpec | None) -> dict[str, Any]:
    """Returns the variables of the workflow that have a value."""
    names = None if wf_spec is None else {declared.var_def.name for declared in own_variables(wf_spec)}
    found = {}
    async for variable in connection.results(connection.rpcs.ListVariables, ListVariablesRequest(wf_run_id=run.id)):
        id, has_value = variable.id, variable.value.WhichOneof("value") is not None
        if id.thread_run_number == 0 and has_value and (names is None or id.name in names):
            found[id.name] = to_json(variable.value)
    return found


def time_text(timestamp: Timestamp) -> str:
    """Formats a time in UTC, with whole seconds."""
    return _second_text(timestamp.seconds)


@lru_cache(maxsize=16)  # the runs that a busy program starts share their second
def _second_text(seconds: int) -> str:
    return moment(Timestamp(seconds=seconds)).isoformat()
