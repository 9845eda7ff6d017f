"""Serves the address, the choices and the absence of a person, and the caller's own cases (06/E-9102, E-9140)."""

from __future__ import annotations

from typing import Any

from google.protobuf.timestamp_pb2 import Timestamp
from starlette.responses import Response

from littlehorse._connection.admin.people_pb2 import (
    Absence,
    Case,
    ListCasesRequest,
    Person,
    PersonName,
    PutPersonRequest,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.people import NAME_CHARS_MAX
from littlehorse._text.run_ids import run_name
from littlehorse._values.converter.json_schema import Schema, or_null, record_schema
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.operation import Call, Operation
from littlehorse._web.api.responses import Problem, json_response
from littlehorse._web.api.run_search import timestamp_of
from littlehorse.client.catalog.descriptions import time_text
from littlehorse.client.errors import InvalidRequest
from littlehorse.model import LHStatus


def _time(time_ms: int) -> str | None:
    return time_text(Timestamp(seconds=time_ms // 1000, nanos=time_ms % 1000 * 10**6)) if time_ms else None


def _milliseconds(text: str | None) -> int:
    return (timestamp_of(text) or Timestamp()).ToMilliseconds()


def _absence(absence: Absence) -> dict[str, Any]:
    period = {"from": _time(absence.from_ms), "until": _time(absence.until_ms)}
    return {"person": absence.person.name, **period, "deputy": absence.deputy or None}


def _person(person: Person) -> Response:
    content = {
        "name": person.name,
        "address": person.address or person.sign_in.email or None,
        "messages": Person.Messages.Name(person.messages).lower(),
        "outcomes": bool(person.outcomes_since_ms),
        "absence": _absence(person.absence) if person.HasField("absence") else None,
        "deputy_for": [_absence(it) for it in person.deputy_for],
        "warnings": list(person.warnings),
    }
    return json_response(content)


async def _get(call: Call) -> Response:
    try:
        return _person(await call.connection.call_admin(RPC.GetPerson, PersonName(name=call.query.get("name", ""))))
    except InvalidRequest as error:  # no person can have the name, as with `anonymous`
        raise Problem(404, str(error)) from error


async def _change(call: Call) -> Response:
    fields = await call.fields()
    request = PutPersonRequest(
        name=fields.get("name", ""),
        address=fields.get("address"),
        messages=fields["messages"].upper() if "messages" in fields else None,
        wants_outcomes=fields.get("outcomes"),
    )
    if "absence" in fields:
        given = fields["absence"] or {}
        from_ms, until_ms = _milliseconds(given.get("from")), _milliseconds(given.get("until"))
        request.absence.CopyFrom(Absence(from_ms=from_ms, until_ms=until_ms, deputy=given.get("deputy", "")))
        request.absence.SetInParent()
    return _person(await call.connection.call_admin(RPC.PutPerson, request))


def _case(case: Case) -> dict[str, Any]:
    forms = [
        {"form": it.name, "user": it.user, "group": it.group, "deputy": it.deputy}
        | {"since": _time(it.since_ms), "deadline": _time(it.due_ms)}
        for it in case.forms
    ]
    return {
        "run": run_name(case.id),
        "workflow": case.workflow,
        "status": LHStatus.Name(case.status),
        "started": _time(case.start_ms),
        "ended": _time(case.end_ms),
        "outcome": case.outcome or None,
        "forms": forms,
    }


async def _list_cases(call: Call) -> Response:
    limit, bookmark = call.query.get("limit", schemas.PAGE_SIZE), schemas.bookmark_in(call.query) or b""
    page = await call.connection.call_admin(RPC.ListCases, ListCasesRequest(limit=limit, bookmark=bookmark))
    content = {"cases": [_case(it) for it in page.cases], "missing_shards": list(page.missing_shards)}
    return json_response(content | schemas.next_page(page.bookmark))


_NAME = schemas.described(
    schemas.NAME | {"maxLength": NAME_CHARS_MAX}, "By default the caller. Another user, or `group:NAME`, needs an admin"
)
_MESSAGES: Schema = {"type": "string", "enum": ["at_once", "daily", "none"]}
_OUTCOMES = schemas.described(schemas.BOOLEAN, "Whether the person is told how their own cases end")
_ABSENCE = schemas.object_of(
    {"person": schemas.TEXT, "from": schemas.TIME, "until": schemas.TIME, "deputy": or_null(schemas.TEXT)}
)
_PERSON = schemas.object_of(
    {
        "name": schemas.TEXT,
        "address": or_null(schemas.TEXT),
        "messages": _MESSAGES,
        "outcomes": _OUTCOMES,
        "absence": or_null(_ABSENCE),
        "deputy_for": schemas.array_of(_ABSENCE),
        "warnings": schemas.described(schemas.array_of(schemas.TEXT), "Sentences about the absence"),
    }
)
_NEW_ABSENCE = record_schema({"from": schemas.TIME, "until": schemas.TIME, "deputy": schemas.NAME}, ["until"])
_CHANGE = {
    "name": _NAME,
    "address": schemas.described(schemas.TEXT, "An e-mail address; empty for that of the sign-in"),
    "messages": _MESSAGES,
    "outcomes": _OUTCOMES,
    "absence": schemas.described(or_null(_NEW_ABSENCE), "It begins now unless it has `from`. Null ends the absence"),
}
_FORM = schemas.object_of(
    {
        **dict.fromkeys(("form", "user", "group", "deputy"), schemas.TEXT),
        "since": schemas.TIME,
        "deadline": or_null(schemas.TIME),
    }
)
_CASE = schemas.object_of(
    {
        **dict.fromkeys(("run", "workflow", "status"), schemas.TEXT),
        "started": schemas.TIME,
        "ended": or_null(schemas.TIME),
        "outcome": schemas.described(or_null(schemas.TEXT), "A short result, or the name of a business exception"),
        "forms": schemas.described(schemas.array_of(_FORM), "The open forms, and who has them"),
    }
)
_MISSING = schemas.described(schemas.array_of({"type": "integer"}), "If there are any, cases are missing")

OPERATIONS = [
    Operation(
        "GET",
        "/person",
        "get_person",
        "Get the address, the choice of messages and the absence of a person",
        _get,
        {200: ("The person", _PERSON)},
        query={"name": _NAME},
    ),
    Operation(
        "POST",
        "/person",
        "change_person",
        "Change the address, the choice of messages or the absence; omitted fields stay",
        _change,
        {200: ("The person", _PERSON)},
        body=record_schema(_CHANGE),
    ),
    Operation(
        "GET",
        "/cases",
        "list_cases",
        "List the runs that the caller has started, the open ones first",
        _list_cases,
        {200: ("A page of cases", schemas.page_of("cases", _CASE, missing_shards=_MISSING))},
        query=schemas.PAGE,
    ),
]
