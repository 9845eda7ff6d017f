"""Sends an event in the form that the versions of its receivers read, and finds out whether a run can still take it."""

# An event is *taken* once the workflow has received it, and *lost* if its run has ended for good without taking it.
# `other_versions.py` explains why the content may have to be adapted to the receiver.

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from littlehorse._connection.admin.admin_pb2 import WfRunHistory
from littlehorse._connection.reads import ABSENT_CODES, UNIMPLEMENTED
from littlehorse._definitions.spec_extensions import TASK_REQUEST_PREFIX
from littlehorse._definitions.spec_schemas import schemas_of
from littlehorse._operations.events import EventCall, plan_for_key, plan_for_run
from littlehorse._runs.fallback.closed_handlers import is_closed, may_close_handlers
from littlehorse._runs.ignored_fields import ReceivedEvent, ignored_fields, receivers_of
from littlehorse._runs.story.run_data import without_rescue
from littlehorse._text.definition_names import event_name
from littlehorse._text.run_ids import run_name
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.schemas.own_classes import sent_by_python
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import ClientError, Conflict, InvalidRequest, NotAllowed, NotFound, ignoring_status
from littlehorse.client.events import SentEvent, explaining_retry, repeated_event, require_not_lost
from littlehorse.client.keys import Key, id_of_event, id_of_key, key_text
from littlehorse.client.other_versions import Receiver, record_type
from littlehorse.client.outgoing_events import OutgoingEvent, Recipient
from littlehorse.client.repetitions import fetch_difference
from littlehorse.client.unknown_fields import log_ignored_fields, log_unknown_content
from littlehorse.client.values import to_request_value
from littlehorse.client.waiting import ENDS, Wait, deadline, poll_delay
from littlehorse.logs import Log
from littlehorse.model import (
    ERROR,
    CorrelatedEvent,
    CorrelatedEventId,
    ExternalEvent,
    ExternalEventDefId,
    ExternalEventId,
    NodeRunId,
    PutCorrelatedEventRequest,
    PutExternalEventRequest,
    ThreadSpec,
    VariableValue,
    WfRun,
    WfRunId,
    WfSpec,
    WfSpecId,
)
from littlehorse.worker.call_keys import key_of_call

_INSPECTED_THREADS_MAX = 32
"""Number of open threads up to which a waiting request looks for its handler. Each thread costs a call."""

_log = Log("client")


async def history_of(connection: AsyncConnection, id: WfRunId) -> WfRunHistory:
    """Returns the history of a run. It is empty if there is no such run, no right to read it, or no such RPC."""
    rpcs: Any = connection.rpcs
    with ignoring_status(UNIMPLEMENTED):
        return await connection.read(rpcs.GetWfRunHistory, without_rescue(id)) or WfRunHistory()
    return WfRunHistory()


async def post_to_run(
    connection: AsyncConnection,
    id: WfRunId,
    name: str,
    content: Any,
    record: Any,
    key: Key | None,
    by_key: bool = False,
    correlation_key: Key | None = None,
    keeps: bool = False,
) -> tuple[ExternalEvent | None, bool]:
    """Sends an event to a run. Returns the stored event, if it can be read, and whether it is new.

    `record` is the `record_type` of the content, and `key` identifies the event. With `by_key`, the event also counts
    as a repetition if another run with the same run key has received it. Raises InvalidRequest if another
    event has used the id. Without `keeps`, it raises NotFound or Conflict if the run is not open.
    """
    name = event_name(name)
    rpcs, definition, value = connection.rpcs, ExternalEventDefId(name=name), to_request_value(content, name)
    if record and (receiver := await _receiver(connection, id, name, record)):
        receiver.adapt({name: value})
    else:
        sent_by_python(value, content)
    guid = key_of_call(f"{run_name(id)}/{name}/{correlation_key}", [content]) if key is None else id_of_key(key)
    request = PutExternalEventRequest(wf_run_id=id, external_event_def_id=definition, guid=guid, content=value)
    waited_key = None if correlation_key is None else key_text(correlation_key)
    put = plan_for_run(request, is_by_key=by_key and bool(guid), correlation_key=waited_key, keeps=keeps)
    try:
        stored = await _send(connection, put)
    except Conflict as conflict:
        with explaining_retry(name, is_of_task=key is None or str(key).startswith(TASK_REQUEST_PREFIX)):
            earlier = await connection.read(rpcs.GetExternalEvent, repeated_event(request, conflict))
            if isinstance(earlier, ExternalEvent):  # a stub may be a mock
                await _check_repetition(connection, earlier, value, waited_key)
        return earlier, False
    log_unknown_content(name, stored.content)
    return stored, True


async def _check_repetition(
    connection: AsyncConnection, earlier: ExternalEvent, content: VariableValue, key: str | None
) -> None:
    compare = partial(fetch_difference, earlier=earlier, content=content, correlation_key=key)
    difference = await connection.fetch_with(compare)
    if difference is None:
        return
    if difference.is_certain:
        raise InvalidRequest(f"This id has already sent an event with {difference.text}.")
    _log.warning(
        "The event %s was not sent to run %s, because its id was used before, possibly with %s",
        earlier.id.external_event_def_id.name,
        run_name(earlier.id.wf_run_id),
        difference.text,
    )


async def _send(connection: AsyncConnection, put: EventCall) -> Any:
    method = put.method_of(connection.rpcs)
    return await connection.call(partial(method, metadata=put.metadata) if put.metadata else method, put.request)


async def _look_up(connection: AsyncConnection, id: WfRunId) -> WfRun | None:
    """Returns a run; None if it does not exist, and an empty one if the client may not read it."""
    try:
        run: WfRun = await connection.call(connection.rpcs.GetWfRun, id)
    except (NotFound, NotAllowed) as error:  # sending needs no right to read
        return None if isinstance(error, NotFound) else WfRun()
    return run


def _is_deleted(run: WfRun | None, started_ms: int) -> bool:
    """Returns whether the run that began at `started_ms` is gone, even if a new run has its id. 0 means any time."""
    return run is None or (run.HasField("id") and started_ms not in (0, run.start_time.ToMilliseconds()))


async def send_to_run(connection: AsyncConnection, to: Recipient, event: OutgoingEvent, wait: float) -> SentEvent:
    """Sends an event to a run. Raises NotFound or Conflict unless that is open, or the sender keeps it (09/E-6403)."""
    if to.started_ms is not None and _is_deleted(await _look_up(connection, to.id), to.started_ms):
        if not event.keeps:
            raise NotFound(f"Run {run_name(to.id)} was deleted, so the event {event.name} was not sent")
        return SentEvent(True, False, (), is_lost=True)
    record = record_type(event.content)
    stored, is_new = await post_to_run(
        connection,
        to.id,
        event.name,
        event.content,
        record,
        event.id,
        to.is_of_key,
        event.correlation_key,
        keeps=event.keeps,
    )
    sent = await follow_event(connection, stored, is_new, wait)
    if event.keeps:
        return sent
    # A LittleHorse server accepts an event for any id.
    if is_new and sent.is_lost is None and not sent.is_taken and await _is_missing(connection, to.id):
        raise NotFound(f"There is no run {run_name(to.id)} that could take the event {event.name}")
    return require_not_lost(sent, to.id if stored is None else stored.id.wf_run_id, event.name)


async def _is_missing(connection: AsyncConnection, id: WfRunId) -> bool:
    """Returns whether a run is known not to exist. It raises nothing, which would make a sender repeat its event."""
    try:
        return await _look_up(connection, id) is None
    except ClientError:  # `follow_event` has logged that the server does not answer
        return False


async def _version(connection: AsyncConnection, id: WfSpecId) -> WfSpec:
    """Returns a version; an empty one if the client cannot read it."""
    kind = WfSpec, id.SerializeToString()
    version: WfSpec | None = connection.recent.get(kind)
    if version is None:
        version = await connection.read(connection.rpcs.GetWfSpec, id) or WfSpec()
        connection.recent.put(kind, version)
    return version


async def follow_event(
    connection: AsyncConnection, event: ExternalEvent | None, is_new: bool, seconds: float = 0
) -> SentEvent:
    """Waits up to `seconds` until an event for one run is taken or lost, and returns what is known by then.

    If `seconds` is 0, an event that has reached its step counts as taken, and `is_lost` is None while it may yet be
    lost.
    """
    # The server *claims* an event when it reaches a step, but the workflow may still end without having finished with
    # it. `sent` always has the best answer so far, which is returned at the deadline or after an error. Its arguments
    # say whether the event is new, whether it is taken, which runs have it, and whether it is lost.
    began, end = time.monotonic(), deadline(seconds)
    sent = SentEvent.to_run(event, is_new) if event is None or not seconds else SentEvent(is_new, False, (), None)
    if sent.is_taken and is_new:
        return sent
    wait = Wait(connection.waits, end)
    try:
        while event is not None:
            event, is_taken, is_over = await connection.persist(wait, _fate_of, connection, event)
            if event is None or is_taken:
                return SentEvent.to_run(event, is_new, None if is_over is None else False)
            is_early = event.claimed and not seconds and not is_over
            sent = SentEvent.to_run(event, is_new) if is_early else SentEvent(is_new, False, (), is_over)
            if is_over or time.monotonic() >= end:
                break
            await connection.sleep(min(poll_delay(began), max(end - time.monotonic(), 0)))
            event = await connection.persist(wait, connection.read, connection.rpcs.GetExternalEvent, event.id)
            if event is None:
                return SentEvent.to_run(None, is_new)
    except ClientError as error:  # an exception would make the caller send the event again
        _log.warning("An event was sent, but whether its run can take it is unknown: %s", error)
    return sent


class _Fate(NamedTuple):
    """What has become of an event (03/E-1671)."""

    event: ExternalEvent | None
    """Its present state; None if it cannot be read."""
    is_taken: bool
    is_over: bool | None
    """Whether its run has ended so that no rescue can continue it; None if the run cannot be read."""


async def _fate_of(connection: AsyncConnection, event: ExternalEvent) -> _Fate:
    """Reads the fate of an event. If another run has taken over the key and inherited it, that run counts."""
    rpcs, definition, guid = connection.rpcs, event.id.external_event_def_id, event.id.guid
    while True:
        run = await connection.read(rpcs.GetWfRun, event.id.wf_run_id)
        if run is None or not (event.claimed or run.status in ENDS):
            return _Fate(event, is_taken=event.claimed, is_over=None if run is None else False)
        history = await history_of(connection, run.id)
        if (found := await connection.read(rpcs.GetExternalEvent, event.id)) is None:
            return _Fate(None, is_taken=False, is_over=None)
        if found != event:  # the run has taken it just before its end, or has continued as new
            event = found
            continue
        is_taken = found.claimed and f"{definition.name}/{guid}" not in history.unfinished_events
        if is_taken or run.status not in ENDS or not history.HasField("taken_over_by"):
            return _Fate(found, is_taken, is_over=run.status in ENDS and run.status != ERROR)
        copy = ExternalEventId(wf_run_id=history.taken_over_by, external_event_def_id=definition, guid=guid)
        if (inherited := await connection.read(rpcs.GetExternalEvent, copy)) is None:
            return _Fate(found, is_taken=False, is_over=True)
        event = inherited


async def has_closed_handler(connection: AsyncConnection, run: WfRun, request: ExternalEventId) -> bool:
    """Returns whether a run is known to have closed the handler of a request without taking it (03/E-6404)."""
    version = await _version(connection, run.wf_spec_id)
    nodes = version.thread_specs.get(version.entrypoint_thread_name, ThreadSpec()).nodes
    threads = [thread for thread in run.thread_runs if thread.number == 0 or thread.status not in ENDS]
    if not may_close_handlers(nodes) or not 0 < len(threads) <= _INSPECTED_THREADS_MAX:
        return False
    current: list[str] = []
    for thread in threads:
        id = NodeRunId(wf_run_id=run.id, thread_run_number=thread.number, position=thread.current_node_position)
        node_run = await connection.read(connection.rpcs.GetNodeRun, id)
        if node_run is None:
            return False
        current.append(node_run.node_name)
    if not is_closed(nodes, request.external_event_def_id.name, current[0], current[1:]):
        return False
    event = await connection.read(connection.rpcs.GetExternalEvent, request)
    if event is None:
        return False
    fate = await _fate_of(connection, event)
    return not fate.is_taken


async def send_to_key(
    connection: AsyncConnection, name: str, key: Key, content: Any, record: Any, event_id: Key | None
) -> SentEvent:
    """Sends an event with a correlation key. `record` is the `record_type` of its content."""
    definition, rpcs = ExternalEventDefId(name=event_name(name)), connection.rpcs
    request = PutCorrelatedEventRequest(
        key=key_text(key), external_event_def_id=definition, content=to_request_value(content, name)
    )
    id = CorrelatedEventId(key=request.key, external_event_def_id=definition)
    if record:
        await adapt_to_waiters(connection, id, request.content, record)
    sent_by_python(request.content, content)  # further runs may wait later
    guid = id_of_event(event_id) or key_of_call(f"{request.key}/{definition.name}", [content])
    try:
        with explaining_retry(definition.name, is_of_task=event_id is None and guid is not None):
            stored = await _send(connection, plan_for_key(request, guid))
    except Conflict as conflict:  # PutCorrelatedEvent returns this status for a duplicate only (05/E-46, E-87)
        return SentEvent.after_conflict(conflict, await connection.read(rpcs.GetCorrelatedEvent, id))
    if record or not isinstance(stored, CorrelatedEvent):  # a record was checked above, and a stub may be a mock
        log_unknown_content(definition.name, stored.content)
    else:
        await log_fields_ignored_by_runs(connection, receivers_of(stored))
    return SentEvent.to_key(stored, is_new=True)


async def log_fields_ignored_by_runs(connection: AsyncConnection, event: ReceivedEvent) -> None:
    """Logs the `ignored_fields` of a new event."""
    ignored = await fields_ignored_by_runs(connection, event, partial(_event_schemas, connection))
    log_ignored_fields(event.name, ignored)


async def fields_ignored_by_runs(
    connection: AsyncConnection, event: ReceivedEvent, read_schemas: Callable[[WfSpecId], Any]
) -> list[str]:
    """Returns the `ignored_fields` of a new event. `read_schemas` reads the schemas of a version's events by name."""
    schemas: list[Schema] = []
    try:
        for id in event.runs_to_inspect():
            if run := await connection.read(connection.rpcs.GetWfRun, id):
                by_name = await read_schemas(run.wf_spec_id)
                schemas.append(by_name.get(event.name, {}))
    except ClientError as error:  # an exception would make the caller send the event again
        _log.warning("An event was sent, but whether its runs know all its fields is unknown: %s", error)
    return ignored_fields(event, schemas)


async def _event_schemas(connection: AsyncConnection, id: WfSpecId) -> dict[str, Schema]:
    kind = _event_schemas, id.SerializeToString()
    schemas: dict[str, Schema] | None = connection.recent.get(kind)
    if schemas is None:
        schemas = schemas_of(await _version(connection, id)).get("events", {})
        connection.recent.put(kind, schemas)
    return schemas


async def adapt_to_waiters(
    connection: AsyncConnection, key: CorrelatedEventId, value: VariableValue, record: Any
) -> None:
    """Applies `Receiver.adapt` to an event with a correlation key, for each run that waits for it (09/E-1764)."""
    rpcs: Any = connection.rpcs
    waiters: list[WfRunId] = []
    with ignoring_status(*ABSENT_CODES, UNIMPLEMENTED):  # sending needs neither this right nor this RPC
        waiters = (await connection.call(rpcs.ListKeyWaiters, key)).results
    name = key.external_event_def_id.name
    for id in waiters:
        if receiver := await _receiver(connection, id, name, record):
            receiver.adapt({name: value}, keeps_aliases=True)  # older runs may wait later


async def _receiver(connection: AsyncConnection, id: WfRunId, name: str, record: Any) -> Receiver | None:
    if not (run := await connection.read(connection.rpcs.GetWfRun, id)):  # sending needs neither a run nor this right
        return None
    return await receiver_in(connection, run.wf_spec_id, name, record)


async def receiver_in(connection: AsyncConnection, wf_spec_id: WfSpecId, name: str, record: Any) -> Receiver:
    """Returns how a version reads an event."""
    kind = wf_spec_id.SerializeToString(), name, record
    receiver: Receiver | None = connection.recent.get(kind)
    if receiver is None:
        version = await connection.read(connection.rpcs.GetWfSpec, wf_spec_id)
        connection.recent.put(kind, receiver := Receiver.of_event(name, record, version or WfSpec()))
    return receiver
