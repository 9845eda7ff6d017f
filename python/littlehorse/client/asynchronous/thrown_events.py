"""Lists the events that a run has thrown."""

from __future__ import annotations

from littlehorse.client.connection import AsyncConnection
from littlehorse.model import ListWorkflowEventsRequest, WfRunId, WorkflowEvent


async def new_events(connection: AsyncConnection, id: WfRunId, seen: set[bytes]) -> list[WorkflowEvent]:
    """Returns the events that are not in `seen`, oldest first, and adds them to it. Raises ClientError."""
    thrown = connection.results(connection.rpcs.ListWorkflowEvents, ListWorkflowEventsRequest(wf_run_id=id))
    new = [event async for event in thrown if _identity(event) not in seen]
    seen.update(map(_identity, new))
    return sorted(new, key=_order)


def _order(event: WorkflowEvent) -> tuple[int, int]:
    """Returns the sort key of an event. A run can throw several within a millisecond."""
    return event.created_at.ToNanoseconds(), event.node_run_id.position


def _identity(event: WorkflowEvent) -> bytes:
    """Returns what tells an event from all others. A later run with the same id uses the ids again."""
    return event.id.SerializeToString() + event.created_at.SerializeToString()
