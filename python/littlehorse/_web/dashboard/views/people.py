"""The pages "Messages and absence", "People" and "My cases"."""

from __future__ import annotations

import base64
from typing import Any

from littlehorse._connection.admin.people_pb2 import (
    Absence,
    Case,
    ListCasesRequest,
    ListPeopleRequest,
    Person,
    PersonName,
)
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.cases import holder_text, state_text
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient


def view_person(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns the settings of the user, or of the person `name`."""
    return _person(client.call_admin(RPC.GetPerson, PersonName(name=query.text("name"))))


def view_people(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns a page of the people of the tenant. `after` is the `next` of the previous page."""
    page = client.call_admin(RPC.ListPeople, ListPeopleRequest(after=query.text("after")))
    return {"people": [_person(it) for it in page.people], "next": page.people[-1].name if page.has_more else ""}


def view_cases(client: ServerClient, query: Query) -> dict[str, Any]:
    """Returns a page of the user's cases. `after` is the `next` of the previous page."""
    try:
        bookmark = base64.b64decode(query.text("after"), altchars=b"-_", validate=True)
    except ValueError as error:
        raise RequestError(400, "no place", "This link names no page of the list.") from error
    page = client.call_admin(RPC.ListCases, ListCasesRequest(bookmark=bookmark))
    return {
        "cases": [_case(it) for it in page.cases],
        "next": base64.urlsafe_b64encode(page.bookmark).decode(),
        "isPartial": bool(page.missing_shards),
    }


def _person(person: Person) -> dict[str, Any]:
    return {
        "name": person.name,
        "address": person.address,
        "signInAddress": person.sign_in.email,
        "messages": Person.Messages.Name(person.messages),
        "wantsOutcomes": bool(person.outcomes_since_ms),
        "absence": _absence(person.absence) if person.HasField("absence") else None,
        "deputyFor": [_absence(it) for it in person.deputy_for],
        "hasChannel": person.has_channel,
        "error": person.error,
        "warnings": list(person.warnings),
    }


def _absence(absence: Absence) -> dict[str, Any]:
    return {"person": absence.person.name, "from": absence.from_ms, "until": absence.until_ms, "deputy": absence.deputy}


def _case(case: Case) -> dict[str, Any]:
    forms = [
        {"title": it.name, "holder": holder_text(it), "since": it.since_ms, "due": it.due_ms or None}
        for it in case.forms
    ]
    return {
        "run": run_name(case.id),
        "workflow": case.workflow,
        "state": state_text(case),
        "started": case.start_ms,
        "ended": case.end_ms or None,
        "outcome": case.outcome,
        "forms": forms,
    }
