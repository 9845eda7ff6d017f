"""Starts runs, at most one for each key."""

from __future__ import annotations

from dataclasses import replace

import grpc
from starlette.responses import Response

from littlehorse.client.catalog.descriptions import summary
from littlehorse.client.errors import ClientError, Conflict
from littlehorse.model import RunWfRequest, VariableId, WfRun, WfRunId
from littlehorse.web.api import response_schemas as schemas
from littlehorse.web.api.connection import CallerConnection
from littlehorse.web.api.interfaces import WorkflowInterface
from littlehorse.web.api.operation import KEY_HEADER, Call, Operation
from littlehorse.web.api.responses import Problem, json_response, problem_of, refusals_at
from littlehorse.web.api.runs import state_of, wait_for_end


async def start_once(connection: CallerConnection, request: RunWfRequest) -> WfRun | None:
    """Starts a run; returns None if one with its id exists. Raises ClientError."""
    try:
        with refusals_at():
            run: WfRun = await connection.call(connection.rpcs.RunWf, request)
    except Conflict as error:
        if isinstance(error.__cause__, grpc.RpcError) and error.__cause__.code() is grpc.StatusCode.ALREADY_EXISTS:
            return None
        raise  # a limit has refused the run
    return run


async def _start(call: Call) -> Response:
    connection, id = call.connection, call.key_id

    async def start(workflow: WorkflowInterface) -> tuple[WfRun, bool]:
        request = RunWfRequest(wf_spec_name=workflow.id.name, id=id, variables=await call.read(workflow.read_inputs))
        if (run := await start_once(connection.with_metadata(call.trace_context), request)) is not None:
            return run, True
        run = await connection.read(connection.rpcs.GetWfRun, WfRunId(id=id))
        if run is None:  # e.g. with rights for certain names only (decision 026)
            raise Problem(409, f"This {KEY_HEADER} has already started a run, which you cannot read", run=id)
        await _require_repetition(connection, workflow, request, run)
        return run, False

    run, is_new = await call.services.workflows.use(connection, call.path["workflow"], start)
    state = summary(run)
    if "wait" in call.query:
        try:
            state = await state_of(connection, await wait_for_end(connection, run, call.query["wait"]))
        except ClientError as error:  # it must not hide the id, or the caller would start another run
            state["problem"] = problem_of(error).detail
    state["is_new"] = is_new
    return json_response(state, 201 if is_new else 200, {"Location": call.url_of(f"/runs/{state['run']}")})


async def _require_repetition(
    connection: CallerConnection, workflow: WorkflowInterface, request: RunWfRequest, run: WfRun
) -> None:
    """Raises Problem if the run with the key is certainly the result of another request."""
    if run.wf_spec_id.name != request.wf_spec_name:
        raise Problem(409, f"This {KEY_HEADER} belongs to a run of {run.wf_spec_id.name}", run=request.id)
    if run.wf_spec_id != workflow.id or run.old_wf_spec_versions:  # another version may change other variables
        return
    different = set()
    for name in workflow.constant_inputs.intersection(request.variables):
        id = VariableId(wf_run_id=run.id, thread_run_number=0, name=name)
        stored = await connection.read(connection.rpcs.GetVariable, id)
        if stored is not None and workflow.differs(name, request.variables[name], stored.value):
            different.add(name)
    if different:
        history = await connection.call_admin("GetWfRunHistory", run.id)
        different -= {correction.name for correction in history.corrections}
    if different:
        names = ", ".join(sorted(different))
        raise Problem(422, f"This {KEY_HEADER} has already started a run with another {names}", run=request.id)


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
        query=schemas.WAIT,
        has_key=True,
        typed=_typed,
    )
]
