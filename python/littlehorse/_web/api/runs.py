"""Serves the status, result, steps, cancellation and rescue of a run."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial
from typing import Any

from starlette.responses import Response, StreamingResponse

from littlehorse._connection.admin.admin_pb2 import CancelWfRunRequest
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations import cancel
from littlehorse._operations.rescue import execution, planning
from littlehorse._operations.rescue.signed_skip import signature_refusal
from littlehorse._operations.rescue.skipped_steps import skipped_steps
from littlehorse._runs.story import describe_run, wait_reasons
from littlehorse._runs.story.run_data import fetch_failed_steps
from littlehorse._values.converter.json_schema import WRAPPED, record_schema
from littlehorse._values.readers.schema_values import is_wrapper, unwrapped
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.connection import CallerConnection
from littlehorse._web.api.interfaces import WorkflowInterface
from littlehorse._web.api.operation import Call, Operation
from littlehorse._web.api.responses import Problem, json_response
from littlehorse.client.asynchronous.run import AsyncRun
from littlehorse.client.asynchronous.run_end import read_at_end
from littlehorse.client.catalog.catalog import Catalog
from littlehorse.client.catalog.descriptions import failure_content, outcome, summary, time_text
from littlehorse.client.catalog.schemas import to_result_json
from littlehorse.client.errors import Conflict
from littlehorse.client.failures import failure_of
from littlehorse.client.repairs import report_rescue, skip_named
from littlehorse.client.run_events import ENDED_ID, STREAM_HEADERS, event_stream
from littlehorse.client.waiting import ENDS, poll_delay
from littlehorse.model import COMPLETED, WfRun

REASONS_MAX = 20
"""Maximum number of reasons in a response. A run may wait in thousands of threads."""

FOLLOWERS_MAX = 256
"""Maximum number of event streams. They must leave half of the connections of the web process to other requests."""

MASK = "*****"
_RUN = schemas.reference("Run")


async def wait_for_end(connection: CallerConnection, run: WfRun, seconds: float) -> WfRun:
    """Returns the run when it has ended, or as it is after this time."""
    began = time.monotonic()
    while run.status not in ENDS and (remaining := began + seconds - time.monotonic()) > 0:
        next_check = time.monotonic() + min(poll_delay(began), remaining)
        run = await read_at_end(connection, run.id, remaining)
        if run.status not in ENDS:
            await asyncio.sleep(next_check - time.monotonic())
    return run


async def state_of(connection: CallerConnection, run: WfRun) -> dict[str, Any]:
    """Describes a run with its result, its failure, or what it waits for."""
    state = summary(run)
    if run.status == COMPLETED:
        return state | await _result_of(connection, run)
    story = describe_run(await connection.fetch_with(partial(fetch_failed_steps, run=run)))
    reasons = wait_reasons(story)
    state["reasons"] = [
        {"kind": each.kind, "subject": each.subject, "text": each.sentence(time_text)} for each in reasons[:REASONS_MAX]
    ]
    if len(reasons) > REASONS_MAX:
        state["omitted_reasons"] = len(reasons) - REASONS_MAX
    if run.status in ENDS:
        failure = failure_of(story)
        state["failure"] = {"name": failure.name, "message": failure.message, "content": failure_content(story)}
    return state


async def _result_of(connection: CallerConnection, run: WfRun) -> dict[str, Any]:
    found = await outcome(connection, run, to_result_json)
    result = found.pop("output", None)
    # A real result may equal the mask, so only the history can tell whether it is masked.
    if result == MASK and (await connection.call_admin(RPC.GetWfRunHistory, run.id)).has_masked_output:
        return {"is_masked": True}
    if is_wrapper(result) and (wf_spec := await connection.read(connection.rpcs.GetWfSpec, run.wf_spec_id)):
        workflow = await Catalog(connection).describe(wf_spec)
        result = unwrapped(result) if workflow.result_schema.get(WRAPPED) else result
    return {"result": result, **found}


async def _fetch(call: Call) -> WfRun:
    """Returns the run of the path, after the time that the caller wants to wait."""
    run: WfRun = await call.connection.call(call.connection.rpcs.GetWfRun, await call.run_id())
    if call.path.get("workflow", run.wf_spec_id.name) != run.wf_spec_id.name:
        raise Problem(404, f"Run {call.path['run']} is one of {run.wf_spec_id.name}, not of {call.path['workflow']}")
    return await wait_for_end(call.connection, run, call.query.get("wait", 0))


async def _status(call: Call) -> Response:
    return json_response(await state_of(call.connection, await _fetch(call)))


async def _result(call: Call) -> Response:
    state = await state_of(call.connection, run := await _fetch(call))
    if "failure" in state:
        raise Problem(409, state["failure"]["message"], run=state["run"], failure=state["failure"])
    return json_response(state, 200 if run.status == COMPLETED else 202)


def _typed_result(operation: Operation, workflow: WorkflowInterface) -> Operation:
    completed = operation.responses[200][0], schemas.run_schema(workflow.result_schema)
    return replace(operation, responses={**operation.responses, 200: completed})


async def _follow(call: Call) -> Response:
    run, services = await _fetch(call), call.services
    last_id = call.request.headers.get("last-event-id", "")
    if last_id == ENDED_ID:
        return Response(status_code=204)  # a browser does not reconnect after this status
    if services.followers >= FOLLOWERS_MAX:
        raise Problem(503, f"{FOLLOWERS_MAX} runs are already being followed", {"Retry-After": "5"})

    async def events() -> AsyncIterator[str]:
        services.followers += 1
        try:
            async for text in event_stream(AsyncRun(call.connection, run.id), last_id):
                yield text
        finally:
            services.followers -= 1

    headers = {name.decode(): text.decode() for name, text in STREAM_HEADERS}
    return StreamingResponse(() if call.request.method == "HEAD" else events(), headers=headers)


async def _cancel(call: Call) -> Response:
    request = CancelWfRunRequest(wf_run_id=await call.run_id(), **await call.fields())
    return json_response(summary(await call.connection.fetch_with(partial(cancel.execute, request=request))))


async def _rescue(call: Call) -> Response:
    id, fields = await call.run_id(), await call.fields()
    is_dry = fields.pop("dry_run", False)
    options = planning.Options(skip=skip_named(fields.pop("skip", False)), **fields)
    if is_dry and options.skip is None:
        raise Problem(422, "dry_run needs skip")
    connection = call.connection
    plan = await connection.fetch_with(partial(planning.plan, id=id, options=options))
    if plan.refusal:
        raise Conflict(plan.refusal)
    if is_dry and (refusal := await connection.fetch_with(partial(signature_refusal, plan=plan))):
        raise Conflict(refusal)
    skipped = {}
    if options.skip is not None:
        skipped["skipped_steps"] = list((await connection.fetch_with(partial(skipped_steps, plan=plan))).titles)
    if not is_dry:
        report_rescue(await connection.fetch_with(partial(execution.execute, plan=plan)))
    return json_response(summary(await connection.call(connection.rpcs.GetWfRun, id)) | skipped)


OPERATIONS = [
    Operation(
        "GET",
        "/workflows/{workflow}/runs/{run}/result",
        "result",
        "Get the result of a run; 409 if it has failed",
        _result,
        {200: ("The run has completed", _RUN), 202: ("The run has not ended", _RUN)},
        query=schemas.WAIT,
        typed=_typed_result,
    ),
    Operation(
        "GET",
        "/runs/{run}",
        "get_run",
        "Get the status of a run, with its result, its failure, or what it waits for",
        _status,
        {200: ("The run", _RUN)},
        query=schemas.WAIT,
    ),
    Operation(
        "GET",
        "/runs/{run}/follow",
        "follow_run",
        "Follow the steps of a run and the progress of its tasks",
        _follow,
        {
            200: ("Server-sent events `step`, `progress`, `problem` and `end`", None),
            204: ("`Last-Event-ID` is that of the event `end`", None),
        },
        media_type="text/event-stream",
    ),
    Operation(
        "POST",
        "/runs/{run}/cancel",
        "cancel_run",
        "Cancel a run with its child runs; 409 if it has already ended in another way",
        _cancel,
        {200: ("The run, which is RUNNING as long as its `finally` blocks run", _RUN)},
        body=record_schema(
            {
                "reason": {"type": "string", "maxLength": 250},
                "force": schemas.described(schemas.BOOLEAN, "Ends the run without its `finally` blocks"),
            }
        ),
    ),
    Operation(
        "POST",
        "/runs/{run}/rescue",
        "rescue_run",
        "Retry the step at which a run has failed; 409 with the reason if that is refused",
        _rescue,
        {200: ("The run", _RUN)},
        body=record_schema(
            {
                "skip": schemas.described(
                    {"anyOf": [schemas.BOOLEAN, {"type": "string", "enum": ["origin", "own"]}]},
                    "Continues after the failed step instead. `origin` and true skip the step where the failure began; "
                    "`own` skips this run's own step, so that a failed child run stays failed",
                ),
                "dry_run": schemas.described(schemas.BOOLEAN, "With `skip`: only returns the `skipped_steps`"),
                "force": schemas.described(schemas.BOOLEAN, "Even if the run has reacted to its failure"),
                "override_signatures": schemas.described(schemas.BOOLEAN, "Even if that changes what was signed"),
                "migrate": schemas.described(schemas.BOOLEAN, "Continues with the latest version of the workflow"),
            }
        ),
    ),
]
