"""Sends events to a run or to a correlation key, and lists those that a run has thrown."""

from __future__ import annotations

from functools import partial
from typing import Any, NamedTuple

from starlette.responses import Response

from littlehorse._connection.admin.run_start_pb2 import StartWfRunResponse
from littlehorse._connection.start_fields import with_key
from littlehorse._definitions.event_types import EventTypes
from littlehorse._operations.events import EventCall, plan_for_key, plan_for_run
from littlehorse._runs.fallback.refusals import refusal_reason
from littlehorse._runs.ignored_fields import ReceivedEvent, receivers_of
from littlehorse._text.keys import key_text
from littlehorse._values.converter.json_schema import Schema, record_schema
from littlehorse._values.notes.senders import unknown_fields_of
from littlehorse._web.api import response_schemas as schemas
from littlehorse._web.api.bodies import process
from littlehorse._web.api.connection import CallerConnection
from littlehorse._web.api.interfaces import EventInterface, WorkflowInterface
from littlehorse._web.api.operation import KEY_HEADER, Call, Operation
from littlehorse._web.api.responses import Problem, json_response, mismatches_in, refusals_at
from littlehorse._web.api.starts import START_QUERY, options_in, start_with_options
from littlehorse.client.asynchronous.sending import fields_ignored_by_runs, follow_event
from littlehorse.client.catalog.descriptions import time_text
from littlehorse.client.catalog.schemas import to_json
from littlehorse.client.errors import Conflict, InvalidRequest
from littlehorse.client.events import SentEvent, repeated_event, require_not_lost
from littlehorse.client.keys import id_of_key, new_id
from littlehorse.client.repetitions import OTHER_CONTENT, comparable, differs, fetch_difference
from littlehorse.client.starts.start_options import with_options
from littlehorse.model import (
    CorrelatedEvent,
    CorrelatedEventId,
    ExternalEvent,
    ExternalEventDefId,
    ExternalEventId,
    ListWorkflowEventsRequest,
    PutCorrelatedEventRequest,
    PutExternalEventRequest,
    RunWfRequest,
    VariableValue,
    WfRun,
    WfSpecId,
)


async def send_to_key(
    connection: CallerConnection,
    name: str,
    key: str,
    content: VariableValue,
    event_id: str | None,
    *,
    by_id: bool = False,
) -> tuple[SentEvent, bool]:
    """Sends a correlated event. Also returns whether it was dropped because its key already has its only event.

    With `by_id`, an event whose id is known is a duplicate whatever its content.
    """
    outcome = await _put_at_key(connection, name, key, content, event_id, by_id)
    return outcome.sent, outcome.is_dropped


class _KeyOutcome(NamedTuple):
    """What has become of a correlated event."""

    sent: SentEvent
    is_dropped: bool = False
    stored: CorrelatedEvent | None = None
    """The event, if it is new."""


async def _put_at_key(
    connection: CallerConnection, name: str, key: str, content: VariableValue, event_id: str | None, by_id: bool
) -> _KeyOutcome:
    definition, rpcs = ExternalEventDefId(name=name), connection.rpcs
    request = PutCorrelatedEventRequest(key=key, external_event_def_id=definition, content=content)
    try:
        with refusals_at():
            stored = await _send(connection, plan_for_key(request, event_id))
        return _KeyOutcome(SentEvent.to_key(stored, is_new=True), stored=stored)
    except (Conflict, InvalidRequest) as conflict:
        reason = refusal_reason(conflict.__cause__).code
        if by_id and reason == "OTHER_CONTENT":
            return _KeyOutcome(SentEvent(is_new=False))
        if not isinstance(conflict, Conflict):  # only a duplicate has this status (05/E-46, E-87)
            raise
        id = CorrelatedEventId(key=key, external_event_def_id=definition)
        stored = await connection.read(rpcs.GetCorrelatedEvent, id)
        is_other = stored is not None and differs(comparable(content), comparable(stored.content))
        is_dropped = reason != "SENT_BEFORE" and is_other
        return _KeyOutcome(SentEvent.after_conflict(conflict, stored), is_dropped)


async def _send(connection: CallerConnection, put: EventCall) -> Any:
    return await connection.call(put.method_of(connection.with_metadata(put.metadata).rpcs), put.request)


def _response(sent: SentEvent, **others: Any) -> Response:
    content = {"is_new": bool(sent), "is_taken": sent.is_taken, "runs": sent.runs}
    return json_response(content | others, 201 if sent else 200)


async def _content(call: Call, event: EventInterface, fields: dict[str, Any]) -> VariableValue:
    return await process(call.body, lambda: event.read_content(fields.get("content")))


async def _as_received(call: Call, event: EventInterface, run: WfRun | None) -> EventInterface:
    """Returns an event as a run reads it."""
    if run is None:
        return event

    async def adapt(types: EventTypes | None) -> EventInterface:
        return event.for_version(types)

    return await call.services.event_types.use(call.connection, _version_name(run.wf_spec_id), adapt)


def _version_name(version: WfSpecId) -> str:
    return f"{version.name}/{version.major_version}/{version.revision}"


async def _event_schemas(call: Call, version: WfSpecId) -> dict[str, Schema]:
    async def unchanged(by_name: dict[str, Schema]) -> dict[str, Schema]:
        return by_name

    return await call.services.event_schemas.use(call.connection, _version_name(version), unchanged)


async def _post_to_key(call: Call) -> Response:
    name, fields = call.path["event"], await call.fields()
    key = key_text(fields["key"])

    async def send(event: EventInterface) -> _KeyOutcome:
        content = await _content(call, event, fields)
        return await _put_at_key(call.connection, name, key, content, call.key_id, by_id=False)

    sent, is_dropped, stored = await call.services.events.use(call.connection, name, send)
    if is_dropped:
        raise Problem(409, f"This key already has an event {name} with other content, which remains")
    if stored is None:
        return _response(sent)
    ignored = await fields_ignored_by_runs(call.connection, receivers_of(stored), partial(_event_schemas, call))
    return _response(sent, **schemas.unknown_fields(ignored))


async def _post_to_run(call: Call) -> Response:
    connection, rpcs, fields = call.connection, call.connection.rpcs, await call.fields()
    run, definition, guid = await call.run_id(), ExternalEventDefId(name=call.path["event"]), call.key_id
    keeps, wait = call.query.get("if_missing") == "keep", call.query.get("wait", 0)
    receiver: WfRun | None = None

    async def send(event: EventInterface) -> tuple[ExternalEvent | None, bool]:
        nonlocal receiver
        if event.definition.HasField("type_information"):  # otherwise, all versions take the JSON as it is
            receiver = await connection.read(rpcs.GetWfRun, run)  # the caller may have the right to send events only
        content = await _content(call, await _as_received(call, event, receiver), fields)
        request = PutExternalEventRequest(wf_run_id=run, external_event_def_id=definition, guid=guid, content=content)
        key = None if (given := fields.get("correlation_key")) is None else key_text(given)
        put = plan_for_run(request, is_by_key=bool(call.key_in("run")), correlation_key=key, keeps=keeps)
        try:
            with refusals_at():
                return await _send(connection, put), True
        except Conflict as conflict:
            if refusal_reason(conflict.__cause__).code == "OTHER_CONTENT":
                raise Problem(422, f"This {KEY_HEADER} has already sent an event with {OTHER_CONTENT}") from None
            id = repeated_event(request, conflict)
            earlier = await connection.read(rpcs.GetExternalEvent, id)
        if earlier is not None:
            await _require_repetition(connection, earlier, content, key)
        return earlier, False

    stored, is_new = await call.services.events.use(connection, definition.name, send)
    if stored is not None and is_new and receiver is not None and not (stored.claimed or keeps or wait):
        sent = SentEvent.to_run(stored, is_new, is_lost=False)  # the server has just found the run open
    else:
        sent = await follow_event(connection, stored, is_new, wait)
    if not keeps:
        require_not_lost(sent, run, definition.name)
    return _response(
        sent, is_lost=sent.is_lost, **schemas.unknown_fields(unknown_fields_of(stored.content) if stored else [])
    )


async def _require_repetition(
    connection: CallerConnection, earlier: ExternalEvent, content: VariableValue, key: str | None
) -> None:
    """Raises Problem unless an event repeats the one with its id. An unknown correlation key counts as the same."""
    compare = partial(fetch_difference, earlier=earlier, content=content, correlation_key=key)
    difference = await connection.fetch_with(compare)
    if difference is not None and (difference.is_certain or difference.text == OTHER_CONTENT):
        raise Problem(422, f"This {KEY_HEADER} has already sent an event with {difference.text}")


async def _post_with_start(call: Call) -> Response:
    connection, fields = call.connection, await call.fields()
    key = key_text(fields["key"])
    id = ExternalEventId(external_event_def_id=ExternalEventDefId(name=call.path["event"]), guid=new_id(call.key_id))

    content = VariableValue()

    async def start(workflow: WorkflowInterface) -> StartWfRunResponse:
        with mismatches_in("inputs"):
            inputs = await process(call.body, lambda: workflow.read_inputs(fields.get("inputs") or {}))
        run = with_key(RunWfRequest(wf_spec_name=workflow.id.name, id=id_of_key(key), variables=inputs), key)
        request = with_options(run, {"if_ended": "start", **options_in(call, key)})
        request.event.external_event_def_id.name, request.event.guid = call.path["event"], id.guid

        async def send(event: EventInterface) -> StartWfRunResponse:
            content.CopyFrom(await _content(call, event.for_version(workflow.event_types), fields))
            request.event.content.CopyFrom(content)
            return await start_with_options(call, request)

        return await call.services.events.use(connection, call.path["event"], send)

    response = await call.services.workflows.use(connection, call.path["workflow"], start)
    id.wf_run_id.CopyFrom(response.wf_run_id)
    stored = ExternalEvent(id=id, claimed=response.is_event_taken) if response.HasField("is_event_taken") else None
    sent = SentEvent.to_run(stored, not response.is_repeated, response.is_event_lost)
    if "wait" in call.query and not (sent.is_taken or sent.is_lost):
        sent = await follow_event(connection, stored, bool(sent), call.query["wait"])
    require_not_lost(sent, response.wf_run_id, call.path["event"])
    received = ReceivedEvent(call.path["event"], content, [response.wf_run_id] if sent else [])
    unknown = schemas.unknown_fields(await fields_ignored_by_runs(connection, received, partial(_event_schemas, call)))
    return _response(sent, is_lost=sent.is_lost, run=response.wf_run_id.id, is_new_run=response.is_new, **unknown)


async def _list_thrown(call: Call) -> Response:
    connection, run = call.connection, await call.run_id()
    await connection.call(connection.rpcs.GetWfRun, run)  # the list of an unknown run is empty
    request = ListWorkflowEventsRequest(
        wf_run_id=run,
        limit=call.query.get("limit", schemas.PAGE_SIZE),
        bookmark=schemas.bookmark_in(call.query),
    )
    page = await connection.call(connection.rpcs.ListWorkflowEvents, request)
    events = [
        {
            "name": event.id.workflow_event_def_id.name,
            "number": event.id.number,
            "content": to_json(event.content),
            "time": time_text(event.created_at),
        }
        for event in page.results
    ]
    return json_response({"events": events, **schemas.next_page(page.bookmark)})


_KEY = {"anyOf": [schemas.NAME, {"type": "integer"}], "description": "An integer is the same key as its text"}
_CONTENT = {"description": "The content, of the type that the event declares"}
_THROWN = schemas.object_of({"name": schemas.TEXT, "number": {"type": "integer"}, "content": {}, "time": schemas.TIME})
_SENT = schemas.object_of(
    {
        "is_new": schemas.BOOLEAN,
        "is_taken": {"type": ["boolean", "null"], "description": "Whether a run has taken it yet; null if unknown"},
        "runs": schemas.array_of(schemas.TEXT),
    },
    {"is_lost": {"type": ["boolean", "null"], "description": "Whether its one run has ended without taking it"}}
    | schemas.UNKNOWN_FIELDS,
)
_SENT_WITH_START = schemas.object_of(
    {name: it for name, it in _SENT["properties"].items() if name not in schemas.UNKNOWN_FIELDS}
    | {"run": schemas.TEXT, "is_new_run": schemas.BOOLEAN},
    schemas.UNKNOWN_FIELDS,
)
_CORRELATION_KEY = _KEY | {"description": "Sends it only to the wait that has this key"}
_WAIT = {"wait": schemas.described(schemas.WAIT["wait"], "Seconds to wait until the event is taken or lost")}
_IF_MISSING = {
    "if_missing": {
        "type": "string",
        "enum": ["raise", "keep"],
        "description": "`keep` stores the event even if no run is open, for one that starts later with this id",
    }
}
_RESPONSES = {201: ("The event is stored", _SENT), 200: ("The event was sent before", _SENT)}

OPERATIONS = [
    Operation(
        "POST",
        "/runs/{run}/events/{event}",
        "send_event_to_run",
        "Send an event to a run, which takes it now or when it reaches the step; 409 if the run has ended",
        _post_to_run,
        _RESPONSES,
        query=_WAIT | _IF_MISSING,
        body=record_schema({"content": _CONTENT, "correlation_key": _CORRELATION_KEY}),
        has_key=True,
    ),
    Operation(
        "POST",
        "/workflows/{workflow}/events/{event}",
        "send_event_with_start",
        "Send an event to the open run of a key, and first start one if there is none",
        _post_with_start,
        {status: (description, _SENT_WITH_START) for status, (description, _) in _RESPONSES.items()},
        query=START_QUERY | _WAIT,
        body=record_schema({"key": _KEY, "inputs": {"type": "object"}, "content": _CONTENT}, ["key"]),
        has_key=True,
        typed=lambda operation, _: operation,
    ),
    Operation(
        "POST",
        "/events/{event}",
        "send_event_to_key",
        "Send an event to the runs that wait for a key, now or later; 409 if the key takes no further one",
        _post_to_key,
        _RESPONSES,
        body=record_schema({"key": _KEY, "content": _CONTENT}, ["key"]),
        has_key=True,
    ),
    Operation(
        "GET",
        "/runs/{run}/events",
        "list_thrown_events",
        "List the events that a run has thrown, by name and number",
        _list_thrown,
        {200: ("A page of events", schemas.page_of("events", _THROWN))},
        query=schemas.PAGE,
    ),
]
