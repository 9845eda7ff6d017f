"""Sends an event to one run, in the form that its version reads."""

from __future__ import annotations

from typing import Any

from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import Conflict
from littlehorse.client.events import SentEvent
from littlehorse.client.keys import Key, id_of_key
from littlehorse.client.other_versions import Receiver
from littlehorse.client.values import to_request_value
from littlehorse.model import ExternalEventDefId, ExternalEventId, PutExternalEventRequest, WfRunId, WfSpec


async def send_to_run(
    connection: AsyncConnection, id: WfRunId, name: str, content: Any, record: Any, key: Key | None
) -> SentEvent:
    """Does what `Run.send_event` describes. `record` is the `record_type` of what the workflow receives."""
    rpcs, definition, value = connection.rpcs, ExternalEventDefId(name=name), to_request_value(content, name)
    if record and (run := await connection.read(rpcs.GetWfRun, id)):  # sending needs neither a run nor this right
        kind = run.wf_spec_id.SerializeToString(), name, record
        if (receiver := connection.recent.get(kind)) is None:
            version = await connection.read(rpcs.GetWfSpec, run.wf_spec_id)
            receiver = connection.recent.put(kind, Receiver.of_event(name, record, version or WfSpec()))
        receiver.adapt({name: value})
    guid = None if key is None else id_of_key(key)
    request = PutExternalEventRequest(wf_run_id=id, external_event_def_id=definition, guid=guid, content=value)
    try:
        event = await connection.call(rpcs.PutExternalEvent, request)
    except Conflict:  # PutExternalEvent returns this status for a duplicate key only (05/E-13)
        earlier = ExternalEventId(wf_run_id=id, external_event_def_id=definition, guid=guid)
        return SentEvent.to_run(await connection.read(rpcs.GetExternalEvent, earlier), is_new=False)
    return SentEvent.to_run(event, is_new=True)
