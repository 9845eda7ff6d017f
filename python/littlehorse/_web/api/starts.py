"""Starts runs, at most one at a time for each key."""

from __future__ import annotations

from dataclasses import replace

import grpc
from starlette.responses import Response

from littlehorse._connection.admin.run_start_pb2 import StartWfRunRequest, StartWfRunResponse
from littlehorse._connection.refusals import input_difference, reason_of
from littlehorse._connection.rpc_table import RPC
from littlehorse._connection.start_fields import unknown_inputs_of, with_key
from littlehorse._values.converter.json_schema import Schema
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.connection import CallerConnection
from littlehorse._web.api.interfaces import WorkflowInterface
from littlehorse._web.api.operation import KEY_HEADER, Call, Operation
from littlehorse._web.api.responses import Problem, json_response, problem_of, refusals_at
from littlehorse._web.api.runs import state_of, wait_for_end
from littlehorse.client.catalog.descriptions import summary
from littlehorse.client.errors import ClientError, Conflict, InvalidRequest
from littlehorse.client.keys import id_of_key
from littlehorse.client.starts.start_options import (
    DELAY_SECONDS_MAX,
    IF_ENDED,
    IF_OPEN,
    StartOptions,
    check_options,
    run_with_key,
    with_options,
)
from littlehorse.model import RunWfRequest, WfRun, WfRunId

START_QUERY: dict[str, Schema] = {
    "if_open": {"type": "string", "enum": list(IF_OPEN), "description": "If the latest run of the key has not ended"},
    "if_ended": {"type": "string", "enum": list(IF_ENDED), "description": "If the latest run of the key has ended"},
    "delay": {"type": "number", "minimum": 0, "maximum": DELAY_SECONDS_MAX, "description": "Seconds until it begins"},
}
_KEY = schemas.described(schemas.NAME, f"The key of the run. The {KEY_HEADER} then identifies this one request")


def options_in(call: Call, key: str | None) -> StartOptions:
    """Returns the options of a start in the query. Raises Problem."""
    try:
        return check_options({name: call.query[name] for name in START_QUERY if name in call.query}, key)
    except ValueError as error:
        raise Problem(422, f"The parameter {error}") from error  # each one is valid, but not their combination


async def start_with_options(call: Call, request: StartWfRunRequest) -> StartWfRunResponse:
    """Calls StartWfRun. Raises ClientError, and Problem with the id of a run that keeps the key."""
    try:
        with refusals_at():
            connection = call.connection.with_metadata(call.trace_context)
            response: StartWfRunResponse = await connection.call_admin(RPC.StartWfRun, request)
    except Conflict as error:
        if not _is_in_use(error):
            raise
        raise Problem(409, error.message, run=run_with_key(request.run, error).id) from error
    return response


def _is_in_use(error: Conflict) -> bool:
    """Returns whether a start was refused because of its key, and not by a limit."""
    return isinstance(error.__cause__, grpc.RpcError) and error.__cause__.code() is grpc.StatusCode.ALREADY_EXISTS


async def start_once(connection: CallerConnection, request: RunWfRequest) -> WfRun | WfRunId:
    """Starts a run; returns the id of the run that has its key instead, if there is one. Raises ClientError."""
    try:
        with refusals_at():
            run: WfRun = await connection.call(connection.rpcs.RunWf, request)
    except Conflict as error:
        if _is_in_use(error):
            return run_with_key(request, error)
        raise
    return run


async def _start(call: Call) -> Response:
    connection, key = call.connection, call.query.get("key")
    id, options = call.key_id, options_in(call, key)
    if key is not None:
        id, options["request_id"] = id_of_key(key), id

    async def start(workflow: WorkflowInterface) -> tuple[WfRun, bool]:
        request = RunWfRequest(wf_spec_name=workflow.id.name, id=id, variables=await call.read(workflow.read_inputs))
        with_key(request, call.key_text if key is None else key)
        found: WfRun | WfRunId
        try:
            if options:
                response = await start_with_options(call, with_options(request, options))
                found = response.wf_run if response.HasField("wf_run") else response.wf_run_id
            else:
                found = await start_once(connection.with_metadata(call.trace_context), request)
        except InvalidRequest as error:
            if (reason := reason_of(error.__cause__)).code != "OTHER_INPUTS":
                raise
            advice = "another key, or set if_open and if_ended to join" if key is not None else f"another {KEY_HEADER}"
            text = f"{input_difference(error.__cause__)} For another request, use {advice}."
            raise Problem(422, text, run=reason.parameters["run"]) from error
        if isinstance(found, WfRun):
            return found, True
        run = await connection.read(connection.rpcs.GetWfRun, found)
        if run is None:  # e.g. with rights for certain names only (decision 026)
            raise Problem(409, f"This {KEY_HEADER} has already started a run, which you cannot read", run=found.id)
        if run.wf_spec_id.name != request.wf_spec_name:
            raise Problem(409, f"This {KEY_HEADER} belongs to a run of {run.wf_spec_id.name}", run=run.id.id)
        return run, False

    run, is_new = await call.services.start_with(connection, call.path["workflow"], start)
    state = summary(run)
    if "wait" in call.query:
        try:
            state = await state_of(connection, await wait_for_end(connection, run, call.query["wait"]))
        except ClientError as error:  # it must not hide the id, or the caller would start another run
            state["problem"] = problem_of(error).detail
    state |= {"is_new": is_new, **schemas.unknown_fields(unknown_inputs_of(run))}
    return json_response(state, 201 if is_new else 200, {"Location": call.url_of(f"/runs/{state['run']}")})


def _typed(operation: Operation, workflow: WorkflowInterface) -> Operation:
    run = schemas.run_schema(workflow.result_schema, is_new=schemas.BOOLEAN)
    responses = {status: (description, run) for status, (description, _) in operation.responses.items()}
    return replace(operation, body=workflow.input_schema, responses=responses)


OPERATIONS = [
    Operation(
        "POST",
        "/workflows/{workflow}/runs",
        "start",
        "Start a run",
        _start,
        {201: ("The new run", None), 200: (f"The run that this {KEY_HEADER} has started before", None)},
        query=schemas.WAIT | {"key": _KEY} | START_QUERY,
        has_key=True,
        typed=_typed,
    )
]
