"""Serves the legal holds of cases, and their export (07/E-8170, E-8180)."""

from __future__ import annotations

from functools import partial

from starlette.responses import Response

from littlehorse._connection.admin.legal_holds_pb2 import LiftLegalHoldRequest, PlaceLegalHoldRequest
from littlehorse._operations import holds
from littlehorse._values.converter.json_schema import Schema, or_null, record_schema
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.operation import Call, Operation
from littlehorse._web.api.responses import json_response
from littlehorse._web.transfers import Download
from littlehorse.client.case_export.archive import MEDIA_TYPE, export_case
from littlehorse.client.holds import hold_json


async def _place(call: Call) -> Response:
    request = PlaceLegalHoldRequest(wf_run_id=await call.run_id(), **await call.fields())
    return json_response(hold_json(await call.connection.fetch_with(partial(holds.place, request=request))))


async def _lift(call: Call) -> Response:
    request = LiftLegalHoldRequest(wf_run_id=await call.run_id(), **await call.fields())
    return json_response(hold_json(await call.connection.fetch_with(partial(holds.lift, request=request))))


async def _list(call: Call) -> Response:
    id = await call.run_id() if "run" in call.path else None
    found = await call.connection.fetch_with(partial(holds.list_holds, id=id))
    return json_response({"holds": list(map(hold_json, found))})


async def _export(call: Call) -> Response:
    id, store = await call.run_id(), call.connection.blobs()
    archive = await call.connection.fetch_with(partial(export_case, id=id, store=store))
    return Download(archive.chunks(), MEDIA_TYPE, archive.headers)


_REASON: Schema = {"type": "string", "minLength": 1, "maxLength": 250}
_NUMBER: Schema = {"type": "integer", "minimum": 1, "maximum": 1_000_000}
_HOLD = schemas.object_of(
    {
        "run": schemas.described(schemas.TEXT, "The root of the case"),
        "number": _NUMBER,
        "workflow": or_null(schemas.TEXT),
        "reason": schemas.TEXT,
        "placed_by": schemas.TEXT,
        "placed_at": schemas.TIME,
        "lift_reason": or_null(schemas.TEXT),
        "lifted_by": or_null(schemas.TEXT),
        "lifted_at": schemas.described(or_null(schemas.TIME), "Null while the hold is in force"),
    }
)
_HOLDS = "The holds, oldest first", schemas.object_of({"holds": schemas.array_of(_HOLD)})

OPERATIONS = [
    Operation("GET", "/holds", "list_holds", "List the legal holds that are in force", _list, {200: _HOLDS}),
    Operation(
        "GET",
        "/runs/{run}/holds",
        "list_run_holds",
        "List the legal holds of a run's case, including the lifted ones",
        _list,
        {200: _HOLDS},
    ),
    Operation(
        "POST",
        "/runs/{run}/holds",
        "place_hold",
        "Keep the case of a run from every deletion; the same reason gives the same hold",
        _place,
        {200: ("The hold", _HOLD)},
        body=record_schema({"reason": _REASON}, ["reason"]),
    ),
    Operation(
        "POST",
        "/runs/{run}/holds/lift",
        "lift_hold",
        "Lift a legal hold; 409 if the case has none, or several and `number` is missing",
        _lift,
        {200: ("The hold", _HOLD)},
        body=record_schema({"reason": _REASON, "number": _NUMBER}, ["reason"]),
    ),
    Operation(
        "GET",
        "/runs/{run}/export",
        "export_case",
        "Export the case of a run with its history, documents, answers and signatures",
        _export,
        {200: ("A ZIP archive, whose `index.html` also says what it lacks", None)},
        media_type=MEDIA_TYPE,
    ),
]
