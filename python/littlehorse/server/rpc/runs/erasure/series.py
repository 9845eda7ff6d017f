"""Decides whether the events of a correlation key, which can only be deleted together, are one person's (07/T-11)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from littlehorse.model import CorrelatedEvent
from littlehorse.server.internal.record_pb2 import Correlation, NodeRecord, RunRecord
from littlehorse.server.rpc.runs.erasure.matching import Evidence, Subject


def ownership(subject: Subject, correlation: Correlation, received: Collection[str] = ()) -> list[bool]:
    """Returns for each event of a key whether it is the person's. `received` has the guids of one of their runs."""

    def is_theirs(event: CorrelatedEvent) -> bool:
        evidence = Evidence(subject)
        evidence.add(event)
        is_received = any(id.guid in received for id in event.external_events)
        return evidence.is_match or (is_received and not evidence.has_other_value)

    newest = [correlation.event] if correlation.HasField("event") else []
    return [is_theirs(event) for event in (*(earlier.event for earlier in correlation.earlier), *newest)]


def received_events(record: RunRecord | NodeRecord) -> Iterator[tuple[str, str, str]]:
    """Yields definition, key and guid of the events that a run has from correlation keys, claimed or not."""
    nodes: Iterable[NodeRecord] = record.nodes if isinstance(record, RunRecord) else [record]
    for wait in (node.node_run.external_event for node in nodes):
        if wait.HasField("correlation_key") and wait.HasField("external_event_id"):
            yield wait.external_event_def_id.name, wait.correlation_key, wait.external_event_id.guid
    for posted in record.external_events if isinstance(record, RunRecord) else []:
        if posted.key:
            yield posted.event.id.external_event_def_id.name, posted.key, posted.event.id.guid
