"""Reads the retained records of a change feed, and finds out which runs a change is about."""

from __future__ import annotations

from collections.abc import Iterator

from littlehorse._server.internal.record_pb2 import ChangesKept
from littlehorse._server.services import Services
from littlehorse.model import CorrelatedEvent, OutputTopicRecord, WfRun, WfRunId
from littlehorse.shard.scan import FORMAT, View


def feed_records(services: Services, view: View, tenant: str, start: int = 0) -> Iterator[tuple[int, bytes]]:
    """Yields the serialized Changes of a shard with their numbers, from the number `start` on."""
    stored = view.get(services.keys.change_retention_key(tenant))
    retention = ChangesKept() if stored is None else ChangesKept.FromString(stored.removeprefix(FORMAT))
    first = max(start, retention.groups[0].first) if retention.groups else retention.next
    if first >= retention.next:
        return
    found = view.scan(services.keys.change_key(tenant, first), services.keys.change_key(tenant, retention.next))
    # The numbers have no gaps.
    for number, (_, value) in enumerate(found, first):
        yield number, value.removeprefix(FORMAT)


def runs_in(record: OutputTopicRecord) -> list[WfRunId]:
    """Returns the runs that a change is about; several for a CorrelatedEvent."""
    payload = record.WhichOneof("payload")
    if payload is None:
        return []
    content = getattr(record, payload)
    if isinstance(content, CorrelatedEvent):
        return [event.wf_run_id for event in content.external_events]
    if isinstance(content, WfRun):
        return [content.id]
    # The id of a checkpoint contains that of its task.
    return [content.id.task_run.wf_run_id if payload == "task_checkpoint" else content.id.wf_run_id]
