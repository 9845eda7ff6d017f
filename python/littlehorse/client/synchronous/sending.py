"""Sends an event in the form that the versions of its receivers read.

Made of `asynchronous/sending.py` by `python -m tests.client.make_twin`: change that file, not this one.
"""

from __future__ import annotations

from typing import Any

from littlehorse.client.connection import Connection
from littlehorse.client.errors import ClientError, Conflict, TimedOut, Unreachable
from littlehorse.client.events import SentEvent
from littlehorse.client.keys import Key, id_of_key
from littlehorse.client.other_versions import Receiver
from littlehorse.client.values import to_request_value
from littlehorse.model import (
    CorrelatedEventId,
    ExternalEventDefId,
    ExternalEventId,
    PutExternalEventRequest,
    VariableValue,
    WfRunId,
    WfSpec,
)


def send_to_run(
    connection: Connection, id: WfRunId, name: str, content: Any, record: Any, key: Key | None
) -> SentEvent:
    """Does what `Run.send_event` describes. `record` is the `record_type` of what the workflow receives."""
    rpcs, definition, value = connection.rpcs, ExternalEventDefId(name=name), to_request_value(content, name)
    if record and (receiver := _receiver(connection, id, name, record)):
        receiver.adapt({name: value})
    guid = None if key is None else id_of_key(key)
    request = PutExternalEventRequest(wf_run_id=id, external_event_def_id=definition, guid=guid, content=value)
    try:
        event = connection.call(rpcs.PutExternalEvent, request)
    except Conflict:  # PutExternalEvent returns this status for a duplicate key only (05/E-13)
        earlier = ExternalEventId(wf_run_id=id, external_event_def_id=definition, guid=guid)
        return SentEvent.to_run(connection.read(rpcs.GetExternalEvent, earlier), is_new=False)
    return SentEvent.to_run(event, is_new=True)


def adapt_to_waiters(connection: Connection, key: CorrelatedEventId, value: VariableValue, record: Any) -> None:
    """Does to an event for a key what `Receiver.adapt` does, for each run that waits for it (09/E-1764)."""
    rpcs: Any = connection.rpcs
    try:
        waiters = (connection.call(rpcs.ListKeyWaiters, key)).results
    except (Unreachable, TimedOut):
        raise
    except ClientError:  # sending needs neither this right nor a server that has the RPC
        return
    name = key.external_event_def_id.name
    for id in waiters:
        if receiver := _receiver(connection, id, name, record):
            receiver.adapt({name: value}, keeps_aliases=True)  # older runs may wait later


def _receiver(connection: Connection, id: WfRunId, name: str, record: Any) -> Receiver | None:
    if not (run := connection.read(connection.rpcs.GetWfRun, id)):  # sending needs neither a run nor this right
        return None
    kind = run.wf_spec_id.SerializeToString(), name, record
    receiver: Receiver | None = connection.recent.get(kind)
    if receiver is None:
        version = connection.read(connection.rpcs.GetWfSpec, run.wf_spec_id)
        connection.recent.put(kind, receiver := Receiver.of_event(name, record, version or WfSpec()))
    return receiver
