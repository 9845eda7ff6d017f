"""Implements the tools: start a workflow, wait for a run, explain it, search, and answer a user task."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Annotated, Any

from pydantic import Field

from littlehorse._connection.admin.run_query_pb2 import RunQuery
from littlehorse._mcp.catalog import KEY, ToolCatalog
from littlehorse._mcp.run_state import describe, wait_for_end
from littlehorse._operations.forms import merged_results, require_accepted, submit_answers
from littlehorse._runs.search.declared import DeclaredValue, declared_values
from littlehorse._runs.search.kinds import Kind, comparable
from littlehorse._runs.search.query import with_query
from littlehorse._text.run_ids import run_name
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_schema import Schema
from littlehorse.client import (
    AsyncClient,
    AsyncRun,
    ClientError,
    InvalidRequest,
    NotAllowed,
    NotFound,
    Status,
    TimedOut,
    Unreachable,
)
from littlehorse.client.asynchronous.run_search import AsyncRunSearch
from littlehorse.client.catalog.answers import Answers
from littlehorse.client.catalog.descriptions import describe_user_task, fetch_user_task, leniency, listed_run
from littlehorse.client.catalog.files import check_files
from littlehorse.client.catalog.schemas import invalid_value
from littlehorse.client.catalog.workflow import Workflow
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import as_conflict
from littlehorse.client.keys import new_run_id, user_task_id_of
from littlehorse.client.starts.start_options import IF_ENDED
from littlehorse.client.values import timestamp, to_request_value
from littlehorse.config import LHConfig
from littlehorse.model import SearchWfRunRequest, VariableMatch, VariableValue, WfRunId

RESULTS_MAX = 100
"""Maximum number of results of a search."""

RunId = Annotated[str, Field(description="id of the run", min_length=1)]
Limit = Annotated[int, Field(description="maximum number of results", ge=1, le=RESULTS_MAX)]
State = dict[str, Any]

START_OPTIONS: dict[str, tuple[str, Schema]] = {
    "run_if_ended": (
        "if_ended",
        {"type": "string", "enum": list(IF_ENDED), "description": f"What to do if the run with the {KEY} has ended."},
    ),
    "run_delay": ("delay", {"type": "number", "minimum": 0, "description": "Seconds until the run begins."}),
}
"""Further arguments of a start, with the client's options. `if_open` is left out: assistants cannot cancel runs."""


def start_schema(workflow: Workflow) -> Schema:
    """Returns the schema of the arguments that start a workflow."""
    schema = workflow.input_schema()
    if KEY not in workflow.inputs:
        text = "Any text that identifies the purpose, e.g. an order number. By default, a key starts one run only."
        schema["properties"][KEY] = {"type": "string", "minLength": 1, "description": text}
    for name, (_, described) in _options_of(workflow).items():
        schema["properties"][name] = described
    return schema


def _options_of(workflow: Workflow) -> dict[str, tuple[str, Schema]]:
    """Returns those of `START_OPTIONS` that no input hides."""
    hidden = {*workflow.inputs, *(["run_if_ended"] if KEY in workflow.inputs else [])}
    return {name: option for name, option in START_OPTIONS.items() if name not in hidden}


class Tools:
    """The tools, for one connection. Those with a docstring for assistants are offered by `server`."""

    def __init__(self, config: LHConfig, catalog: ToolCatalog, wait_seconds: float) -> None:
        self._connection = AsyncConnection(config)
        self._client = AsyncClient(config)
        self._catalog = catalog
        self._wait_seconds = wait_seconds

    async def start(self, name: str, arguments: dict[str, Any]) -> State:
        """Starts a workflow, and waits for its end. Raises InvalidRequest for wrong arguments."""
        workflow = await self._catalog.latest(name)
        inputs = dict(arguments)
        key = None if KEY in workflow.inputs else inputs.pop(KEY, None)
        if key is not None and not (isinstance(key, str) and key):
            raise InvalidRequest(f"{KEY} is not a text")
        options = {option: inputs.pop(name, None) for name, (option, _) in _options_of(workflow).items()}
        options = {option: value for option, value in options.items() if value is not None}
        values = workflow.read_inputs(inputs)
        # With an id of its own, a start that may have been executed can be found and repeated.
        key = key or new_run_id()
        try:
            starter = self._client.workflow(name, key=key, **options)
        except (TypeError, ValueError) as error:
            raise InvalidRequest(f"run_{error}") from error
        try:
            run = await starter(**values)
        except (Unreachable, TimedOut) as error:
            hint = f"The run may still have started. Repeat the call with {KEY} {key!r}: it starts no second run"
            hint += " if you leave out run_if_ended" if "if_ended" in options else ""
            raise type(error)(f"{error.message}. {hint}" if KEY not in workflow.inputs else error.message) from error
        if not run.is_new:
            await self._require_offered(run.wf_run_id)
        state = await self._state_after_waiting(run)
        if not run.is_new:
            state["note"] = f"This run had already been started with the {KEY} {key!r}. It keeps its original inputs."
        return state

    async def wait_for_run(self, run: RunId) -> State:
        """Wait up to 30 seconds for the end of a run, and return its result or what it waits for."""
        found = self._client.run_by_id(run)
        await self._require_offered(found.wf_run_id)
        await wait_for_end(found, self._wait_seconds)
        return await describe(self._connection, found)

    async def explain_run(self, run: RunId) -> State:
        """Explain at once why a run waits or why it failed; for a completed run, return its result."""
        found = self._client.run_by_id(run)
        await self._require_offered(found.wf_run_id)
        return await describe(self._connection, found)

    async def search_runs(
        self,
        workflow: Annotated[str, Field(description="name of the workflow", min_length=1)],
        status: Annotated[Status | None, Field(description="only runs that are in this status now")] = None,
        variables: Annotated[
            dict[str, Any] | None, Field(description="only runs whose variables have these values now, by name")
        ] = None,
        earliest: Annotated[datetime | None, Field(description="only runs that started at or after this time")] = None,
        latest: Annotated[datetime | None, Field(description="only runs that started at or before this time")] = None,
        limit: Limit = 20,
        bookmark: Annotated[str | None, Field(description="`next_bookmark` of the previous page")] = None,
        newest_first: Annotated[bool, Field(description="reverses the order")] = False,
    ) -> State:
        """Search for runs of a workflow, the oldest first. Times without a time zone are in UTC."""
        if not self._catalog.offers(workflow):
            raise NotAllowed(f"The workflow {workflow} is not among those of this server")
        request = SearchWfRunRequest(
            wf_spec_name=workflow,
            status=status,
            earliest_start=timestamp(_with_zone(earliest)),
            latest_start=timestamp(_with_zone(latest)),
            variable_filters=await self._variable_filters(workflow, variables) if variables else (),
        )
        search = AsyncRunSearch(self._connection, with_query(request, RunQuery(ignores_case=True)))
        runs, rest = await search.summaries(newest_first, limit, _bookmark(bookmark or ""))
        state: State = {"runs": list(map(listed_run, runs)), **leniency(search.lenient_filters)}
        return {**state, "next_bookmark": base64.b64encode(rest).decode()} if rest else state

    async def search_user_tasks(
        self,
        user: Annotated[str | None, Field(description="only tasks that are assigned to this user")] = None,
        group: Annotated[str | None, Field(description="only tasks of this group")] = None,
        form: Annotated[str | None, Field(description="only tasks with this form")] = None,
        limit: Limit = 20,
    ) -> State:
        """Search for open user tasks, such as approvals, with the fields that an answer needs."""
        found: list[State] = []
        async for task in self._client.user_tasks(user=user, group=group, form=form):
            id = user_task_id_of(task.id)
            described = await fetch_user_task(self._connection, id)
            if not await self._is_offered(id.wf_run_id, described.wf_spec_name):
                continue
            if len(found) == limit:
                return {"user_tasks": found, "note": "There are more: filter by user, group or form."}
            found.append(describe_user_task(described))
        return {"user_tasks": found}

    async def answer_user_task(
        self,
        user_task: Annotated[str, Field(description="id of the user task", min_length=1)],
        answers: Annotated[dict[str, Any], Field(description="values by field; omitted fields keep their values")],
        user: Annotated[
            str | None, Field(description="id of the user that gives the answers; by default the user of this server")
        ] = None,
    ) -> State:
        """Complete a user task, such as an approval, with the answers of a user. It cannot be undone.

        Call it only with answers that the user has given. If the task has `values` or `warnings`, show them to the user
        first. Afterwards, the run continues: see wait_for_run.
        """
        found = await fetch_user_task(self._connection, user_task_id_of(user_task))
        await self._require_offered(found.task.id.wf_run_id, found.wf_spec_name)
        form = Answers(found)
        try:
            values = form.read(answers)
        except ValueMismatch as mismatch:
            raise invalid_value("answers", mismatch) from None
        check_files(found, values)
        if not (user or self._connection.config.is_secure()):  # only encrypted connections have an identity (06/U-45a)
            raise InvalidRequest("The server does not know your name: give the user that answers")
        task = await self._connection.fetch_with(lambda call: submit_answers(call, found, user or "", values))
        with as_conflict():
            require_accepted(found.task, task, user or "", values)
        done = {"status": "DONE", "user": task.user_id, "saved_answers": form.contents(merged_results(found, values))}
        return {**describe_user_task(found), **done, "run": user_task.rpartition("/")[0]}

    async def _require_offered(self, run: WfRunId, workflow: str = "") -> None:
        if not await self._is_offered(run, workflow):
            raise NotFound(f"The workflows of this server have no run {run_name(run)}")

    async def _is_offered(self, run: WfRunId, workflow: str = "") -> bool:
        """Returns whether a run, whose workflow may be known, or one of its ancestors is of an offered workflow."""
        if self._catalog.offers_all:
            return True
        if not workflow:
            stored = await self._connection.read(self._connection.rpcs.GetWfRun, run)
            workflow = stored.wf_spec_id.name if stored else ""
        if workflow and self._catalog.offers(workflow):
            return True
        return run.HasField("parent_wf_run_id") and await self._is_offered(run.parent_wf_run_id)

    async def _state_after_waiting(self, run: AsyncRun) -> State:
        """Waits for the end of a new run. An error must not hide its id, or the assistant would start another one."""
        try:
            await wait_for_end(run, self._wait_seconds, is_new=True)
            return await describe(self._connection, run)
        except ClientError as error:
            return {"run": run.id, "status": "unknown", "problem": f"The run has started, but: {error.message}"}

    async def _variable_filters(self, workflow: str, wanted: Mapping[str, object]) -> list[VariableMatch]:
        """Converts values to the types of their variables. The server reads fields and lists of alternatives."""
        try:
            latest = await self._catalog.latest(workflow)
        except NotFound:  # its runs may be retained
            return [VariableMatch(var_name=name, value=to_request_value(wanted[name], name)) for name in wanted]
        declared = declared_values(latest.wf_spec)
        names = {key: name for name, key in latest.keys.items()}
        values: dict[str, VariableValue] = {}
        for key, content in wanted.items():
            name = names.get(key, key)
            variable = declared.get(name)
            if variable and variable.kind is Kind.TIME and isinstance(time := comparable(content, Kind.TIME), datetime):
                values[name] = to_request_value(_with_zone(time), name, has_notes=False)
            elif variable and _needs_declared_type(variable, content):
                values |= latest.read_values({key: content})
            else:
                values[name] = to_request_value(content, name, has_notes=False)
        return [VariableMatch(var_name=name, value=value) for name, value in values.items()]


def _needs_declared_type(variable: DeclaredValue, content: object) -> bool:
    """Returns whether JSON stands for the whole variable, which may be a struct, a native array or bytes."""
    if variable.keys or variable.is_wrapped or not variable.is_kind_certain:
        return False
    if isinstance(content, list) or variable.is_list:
        return isinstance(content, list) and variable.is_list
    return variable.kind in (Kind.UNKNOWN, Kind.RECORD)


def _with_zone(moment: datetime | None) -> datetime | None:
    return moment.replace(tzinfo=UTC) if moment is not None and moment.tzinfo is None else moment


def _bookmark(text: str) -> bytes:
    try:
        return base64.b64decode(text, validate=True)
    except binascii.Error as error:
        raise InvalidRequest(f"{text!r} is not a bookmark of an earlier page") from error
