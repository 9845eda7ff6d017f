"""Deletes runs and the events of correlation keys. The server responds the same whether they exist or not."""

from __future__ import annotations

from littlehorse.connection.reads import Call
from littlehorse.model import (
    CorrelatedEventId,
    DeleteCorrelatedEventRequest,
    DeleteWfRunRequest,
    WfRunId,
)


def delete_run(call: Call, id: WfRunId) -> None:
    """Deletes a run in any status, or the events that were posted before it (07/D-2). Its child runs continue."""
    call("DeleteWfRun", DeleteWfRunRequest(id=id))


def delete_correlated_events(call: Call, id: CorrelatedEventId) -> None:
    """Deletes all events of a key. Runs keep those that they have received (05/E-55, E-89)."""
    call("DeleteCorrelatedEvent", DeleteCorrelatedEventRequest(id=id))
