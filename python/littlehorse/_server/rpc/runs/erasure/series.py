"""Decides whether the events of a correlation key, which can only be deleted together, are one person's (07/T-11)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from littlehorse._server.internal.record_pb2 import Correlation, NodeRecord, RunRecord
from littlehorse._server.rpc.runs.erasure.matching import Evidence, Subject
from littlehorse._text.run_ids import run_name
from littlehorse.model import CorrelatedEvent, WfRunId


def ownership(subject: Subject, correlation: Correlation, received: Collection[str] = ()) -> list[bool]:
    """Returns for each event of a key whether it is the person's.

    `received` has the guids of the events that one of the person's runs has received.
    """

    def is_theirs(event: CorrelatedEvent) -> bool:
        evidence = Evidence(subject)
        evidence.add(event)
        is_received = any(id.guid in received for id in event.external_events)
        return evidence.is_match or (is_received and not evidence.has_other_value)

    return [is_theirs(event) for event in _events(correlation)]


def readers(correlation: Correlation) -> list[WfRunId]:
    """Returns the runs that have received an event of a key or wait for one. Some may have been deleted."""
    receivers = [id.wf_run_id for event in _events(correlation) for id in event.external_events]
    return list({run_name(id): id for id in (*receivers, *(it.wf_run_id for it in correlation.waiting))}.values())


def readers_behind(correlation: Correlation) -> list[WfRunId]:
    """Returns the readers of a key that neither have its newest event nor wait for a later one."""
    current = {run_name(it.wf_run_id) for it in correlation.event.external_events}
    current.update(run_name(it.wf_run_id) for it in correlation.waiting)
    return [id for id in readers(correlation) if run_name(id) not in current]


def _events(correlation: Correlation) -> list[CorrelatedEvent]:
    newest = [correlation.event] if correlation.HasField("event") else []
    return [*(earlier.event for earlier in correlation.earlier), *newest]


class ReceivedEvent(NamedTuple):
    """An event that a run has from a correlation key."""

    definition: str
    key: str
    guid: str


def received_events(record: RunRecord | NodeRecord) -> Iterator[ReceivedEvent]:
    """Yields definition, key and guid of the events that a run has from correlation keys, claimed or not."""
    nodes: Iterable[NodeRecord] = record.nodes if isinstance(record, RunRecord) else [record]
    for wait in (node.node_run.external_event for node in nodes):
        if wait.HasField("correlation_key") and wait.HasField("external_event_id"):
            yield ReceivedEvent(wait.external_event_def_id.name, wait.correlation_key, wait.external_event_id.guid)
    for posted in record.external_events if isinstance(record, RunRecord) else []:
        if posted.key:
            yield ReceivedEvent(posted.event.id.external_event_def_id.name, posted.key, posted.event.id.guid)
