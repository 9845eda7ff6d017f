"""Sends an event in the form that the versions of its receivers read, and finds out whether a run can still take it."""

# An event is *taken* once the workflow has received it, and *lost* if its run has ended for good without taking it.
# `other_versions.py` explains why the content may have to be adapted to the receiver.

from __future__ import annotations

import time
from functools import partial
from typing import Any

from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import ClientError, Conflict, NotAllowed, NotFound, ignoring_status
from littlehorse.client.events import SentEvent, repeated_event
from littlehorse.client.keys import Key, id_of_event, id_of_key, key_text
from littlehorse.client.other_versions import Receiver, record_type
from littlehorse.client.values import to_request_value
from littlehorse.client.waiting import ENDS, Wait, deadline, poll_delay
from littlehorse.connection.admin.admin_pb2 import WfRunHistory
from littlehorse.connection.event_ids import BY_KEY, event_metadata
from littlehorse.connection.reads import ABSENT_CODES, UNIMPLEMENTED
from littlehorse.logs import Log
from littlehorse.model import (
    ERROR,
    CorrelatedEventId,
    ExternalEvent,
    ExternalEventDefId,
    ExternalEventId,
    PutCorrelatedEventRequest,
    PutExternalEventRequest,
    VariableValue,
    WfRunId,
    WfSpec,
    WfSpecId,
)
from littlehorse.runs.story.run_data import without_rescue
from littlehorse.text.definition_names import event_name
from littlehorse.text.run_ids import run_name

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
) -> tuple[ExternalEvent | None, bool]:
    """Sends an event to a run. Returns the stored event, if it can be read, and whether it is new.

    `record` is the `record_type` of the content, and `key` identifies the event. With `by_key`, the event also counts
    as a repetition if another run with the same run key has received it.
    """
    name = event_name(name)
    rpcs, definition, value = connection.rpcs, ExternalEventDefId(name=name), to_request_value(content, name)
    if record and (receiver := await _receiver(connection, id, name, record)):
        receiver.adapt({name: value})
    guid = None if key is None else id_of_key(key)
    request = PutExternalEventRequest(wf_run_id=id, external_event_def_id=definition, guid=guid, content=value)
    put = partial(rpcs.PutExternalEvent, metadata=BY_KEY) if by_key and guid else rpcs.PutExternalEvent
    try:
        return await connection.call(put, request), True
    except Conflict as conflict:  # PutExternalEvent returns this status for a duplicate key only (05/E-13)
        return await connection.read(rpcs.GetExternalEvent, repeated_event(request, conflict)), False


async def _is_deleted(connection: AsyncConnection, id: WfRunId, started_ms: int) -> bool:
    """Returns whether the run that began at `started_ms` is gone, even if a new run has its id. 0 means any time."""
    try:
        run = await connection.call(connection.rpcs.GetWfRun, id)
    except (NotFound, NotAllowed) as error:  # sending needs no right to read
        return isinstance(error, NotFound)
    return started_ms not in (0, run.start_time.ToMilliseconds())


async def send_to_run(
    connection: AsyncConnection, run: tuple[WfRunId, int | None], name: str, content: Any, key: Key | None, wait: float
) -> SentEvent:
    """Sends an event to a run with its start time, which is None if the run may not exist yet (09/E-1881)."""
    id, started_ms = run
    if started_ms is not None and await _is_deleted(connection, id, started_ms):
        return SentEvent(True, False, (), is_lost=True)
    event, is_new = await post_to_run(connection, id, name, content, record_type(content), key)
    return await follow_event(connection, event, is_new, wait)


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


async def _fate_of(connection: AsyncConnection, event: ExternalEvent) -> tuple[ExternalEvent | None, bool, bool | None]:
    """Returns the present state of an event, whether it is taken, and whether its run is over (03/E-1671).

    If another run has taken over the key and inherited the event, the result describes that run. A run is over if it
    has ended so that no rescue can continue it. The event or the last item is None if it cannot be read.
    """
    rpcs, definition, guid = connection.rpcs, event.id.external_event_def_id, event.id.guid
    while True:
        run = await connection.read(rpcs.GetWfRun, event.id.wf_run_id)
        if run is None or not (event.claimed or run.status in ENDS):
            return event, event.claimed, None if run is None else False
        history = await history_of(connection, run.id)
        if (found := await connection.read(rpcs.GetExternalEvent, event.id)) is None:
            return None, False, None
        if found != event:  # the run has taken it just before its end, or has continued as new
            event = found
            continue
        is_taken = found.claimed and f"{definition.name}/{guid}" not in history.unfinished_events
        if is_taken or run.status not in ENDS or not history.HasField("taken_over_by"):
            return found, is_taken, run.status in ENDS and run.status != ERROR
        copy = ExternalEventId(wf_run_id=history.taken_over_by, external_event_def_id=definition, guid=guid)
        if (inherited := await connection.read(rpcs.GetExternalEvent, copy)) is None:
            return found, False, True
        event = inherited


def warn_if_lost(sent: SentEvent, id: WfRunId, name: str) -> SentEvent:
    """Logs a lost event for a sender that does not look at the result, and returns the result."""
    if sent.is_lost:
        _log.warning("Run %s has ended, so it will never take the event %s", run_name(id), name)
    return sent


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
    put = partial(rpcs.PutCorrelatedEvent, metadata=event_metadata(id_of_event(event_id)))
    try:
        return SentEvent.to_key(await connection.call(put, request), is_new=True)
    except Conflict as conflict:  # PutCorrelatedEvent returns this status for a duplicate only (05/E-46, E-87)
        return SentEvent.after_conflict(conflict, await connection.read(rpcs.GetCorrelatedEvent, id))


async def adapt_to_waiters(
    connection: AsyncConnection, key: CorrelatedEventId, value: VariableValue, record: Any
) -> None:
    """Applies `Receiver.adapt` to an event with a correlation key, for each run that waits for it (09/E-1764)."""
    rpcs: Any = connection.rpcs
    waiters: list[WfRunId] = []
    with ignoring_status(*ABSENT_CODES):  # sending needs neither this right nor a server that has the RPC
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
