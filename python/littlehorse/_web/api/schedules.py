"""Creates, changes and lists schedules."""

from __future__ import annotations

from dataclasses import asdict
from datetime import date
from functools import partial
from typing import Any

from starlette.responses import Response

from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest, ListSchedulesRequest, Schedule
from littlehorse._connection.admin.schedules import (
    CATCH_UPS,
    DATE_OPTIONS,
    DEFAULT_OVERLAP,
    OUTCOMES,
    OVERLAPS,
    find_schedule_id,
    set_dates,
    set_policies,
    start_now,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations import schedules
from littlehorse._runs.fallback.names import named_task
from littlehorse._values.converter.json_schema import Schema, record_schema, text_schema
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.interfaces import WorkflowInterface
from littlehorse._web.api.operation import Call, Operation
from littlehorse._web.api.responses import Problem, json_response, mismatches_in, refusals_at
from littlehorse.client.keys import new_id
from littlehorse.client.schedule_status import ScheduleStart, ScheduleStatus
from littlehorse.durable.deploying.job_workflow import register_if_missing
from littlehorse.model import ScheduledWfRunId, ScheduleWfRequest

_PATH = "/schedules/{schedule}"
_TIMING: dict[str, Schema] = {
    "cron": schemas.described(schemas.NAME, "Minute, hour, day of month, month and day of week"),
    "every_seconds": {"type": "number", "minimum": 1, "maximum": 316_224_000, "description": "Instead of `cron`"},
}
_OPTIONS: dict[str, Schema] = {
    "time_zone": schemas.described(schemas.NAME, "Such as Europe/Berlin; by default that of the server"),
    "overlap": {"type": "string", "enum": list(OVERLAPS), "description": "For a start while the previous run is open"},
    "catch_up": {"type": "string", "enum": list(CATCH_UPS), "description": "Missed starts that are made up for"},
}
_DATES = {
    "first_date": schemas.described(text_schema("date"), "The first day with starts"),
    "last_date": schemas.described(text_schema("date"), "The last day with starts"),
}
_CHANGES = _TIMING | _OPTIONS | _DATES
_START = schemas.object_of(
    {"time": schemas.TIME, "outcome": {"type": "string", "enum": list(OUTCOMES)}, "is_manual": schemas.BOOLEAN},
    {"run": schemas.TEXT, "reason": schemas.described(schemas.TEXT, "Why it has no run")},
)
_SCHEDULE = schemas.object_of(
    {"schedule": schemas.TEXT, "workflow": schemas.TEXT, "is_paused": schemas.BOOLEAN, **_OPTIONS}
    | {"starts": schemas.described(schemas.array_of(_START), "The latest ones, the oldest first")},
    {**_TIMING, **_DATES, "next_start": schemas.TIME},
)


def _start_json(start: ScheduleStart) -> dict[str, Any]:
    known = {"time": start.time.isoformat(), "outcome": start.outcome, "is_manual": start.is_manual}
    return known | {name: text for name, text in (("run", start.run_id), ("reason", start.reason)) if text}


def _schedule_json(found: Schedule) -> dict[str, Any]:
    status = ScheduleStatus.from_message(found)
    fields = {"schedule": found.schedule.id.id, "workflow": found.schedule.wf_spec_id.name} | asdict(status)
    fields |= {
        "every": None,
        "every_seconds": status.every and status.every.total_seconds(),
        "next_start": status.next_start and status.next_start.isoformat(),
        "first_date": status.first_date and status.first_date.isoformat(),
        "last_date": status.last_date and status.last_date.isoformat(),
        "starts": [_start_json(start) for start in status.starts],
    }
    return {name: value for name, value in fields.items() if value is not None}


async def _id(call: Call) -> str:
    key = call.encoded_key_in("schedule") or call.path["schedule"]
    return await call.connection.fetch_with(lambda rpc: find_schedule_id(rpc, key, key))


async def _request(call: Call, fields: dict[str, Any]) -> ChangeScheduleRequest:
    if "cron" in fields and "every_seconds" in fields:
        raise Problem(422, "A schedule has either cron or every_seconds, not both")
    every_ms = round(fields["every_seconds"] * 1000) if "every_seconds" in fields else None
    request = ChangeScheduleRequest(
        id=await _id(call), cron=fields.get("cron"), every_ms=every_ms, time_zone=fields.get("time_zone")
    )
    set_policies(request, fields.get("overlap"), fields.get("catch_up"))
    set_dates(request, {name: fields[name] and date.fromisoformat(fields[name]) for name in _DATES if name in fields})
    return request


async def _change(call: Call, request: ChangeScheduleRequest) -> Response:
    with refusals_at("inputs"):
        changed = await call.connection.fetch_with(lambda rpc: schedules.change(rpc, request))
    return json_response(_schedule_json(changed))


async def _put(call: Call) -> Response:
    fields: dict[str, Any] = {"time_zone": "", "overlap": DEFAULT_OVERLAP, "catch_up": "all"}
    fields |= dict.fromkeys(DATE_OPTIONS) | await call.fields()
    if fields.keys().isdisjoint(_TIMING):
        raise Problem(422, "A schedule needs cron or every_seconds")
    if named_task(name := fields["workflow"]):
        await call.connection.fetch_with(lambda rpc: register_if_missing(rpc, name))

    async def put(workflow: WorkflowInterface) -> Response:
        request = await _request(call, fields)
        with mismatches_in("inputs"):
            inputs = workflow.read_inputs(fields.get("inputs", {}))
        request.target.CopyFrom(ScheduleWfRequest(wf_spec_name=name, variables=inputs))
        return await _change(call, request)

    return await call.services.workflows.use(call.connection, name, put)


async def _patch(call: Call) -> Response:
    return await _change(call, await _request(call, await call.fields()))


async def _get(call: Call) -> Response:
    found = await call.connection.call_admin(RPC.GetSchedule, ScheduledWfRunId(id=await _id(call)))
    return json_response(_schedule_json(found))


async def _list(call: Call) -> Response:
    request = ListSchedulesRequest(wf_spec=call.query.get("workflow"), exact=True)
    found = await call.connection.call_admin(RPC.ListSchedules, request)
    return json_response({"schedules": [_schedule_json(each) for each in found.schedules]})


async def _set_paused(is_paused: bool, call: Call) -> Response:
    return await _change(call, ChangeScheduleRequest(id=await _id(call), is_paused=is_paused))


async def _run_now(call: Call) -> Response:
    run_id, id = call.key_id or new_id(None), await _id(call)
    start = await call.connection.fetch_with(lambda rpc: start_now(rpc, id, run_id))
    return json_response(_start_json(ScheduleStart.from_message(start)))


async def _delete(call: Call) -> Response:
    id, rpcs = ScheduledWfRunId(id=await _id(call)), call.connection.rpcs
    await call.connection.call(rpcs.GetScheduledWfRun, id)  # a mistyped key must not look like a deletion
    await call.connection.fetch_with(lambda rpc: schedules.delete(rpc, id))
    return Response(status_code=204)


_ONE: dict[int, tuple[str, Schema | None]] = {200: ("The schedule", _SCHEDULE)}
OPERATIONS = [
    Operation(
        "GET",
        "/schedules",
        "list_schedules",
        "List schedules by the time of their next start",
        _list,
        {200: ("The schedules", schemas.object_of({"schedules": schemas.array_of(_SCHEDULE)}))},
        query={"workflow": schemas.NAME},
    ),
    Operation("GET", _PATH, "get_schedule", "Get a schedule with its latest starts", _get, _ONE),
    Operation(
        "PUT",
        _PATH,
        "put_schedule",
        "Create a schedule, or replace its definition",
        _put,
        _ONE,
        body=record_schema({"workflow": schemas.NAME, "inputs": {"type": "object"}, **_CHANGES}, ["workflow"]),
    ),
    Operation(
        "PATCH", _PATH, "update_schedule", "Change times or policies", _patch, _ONE, body=record_schema(_CHANGES)
    ),
    Operation("DELETE", _PATH, "delete_schedule", "Delete a schedule", _delete, {204: ("It was deleted", None)}),
    Operation("POST", f"{_PATH}/pause", "pause_schedule", "Pause a schedule", partial(_set_paused, True), _ONE),
    Operation("POST", f"{_PATH}/resume", "resume_schedule", "Resume a schedule", partial(_set_paused, False), _ONE),
    Operation(
        "POST",
        f"{_PATH}/runs",
        "run_schedule",
        "Start a run of a schedule now",
        _run_now,
        {200: ("What has become of the start", _START)},
        has_key=True,
    ),
]
