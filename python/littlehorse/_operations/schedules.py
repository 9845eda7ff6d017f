"""Creates, changes and deletes schedules (07/E-1700)."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest, Schedule
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import DeleteScheduledWfRunRequest, ScheduledWfRun, ScheduledWfRunId, ScheduleWfRequest

_WAITS_FOR_OPEN_RUN = b"\xa0\x6a\x01"
"""The field 1700, which our server adds to a ScheduleWfRequest, with the value true (07/E-7041)."""


def create(call: Call, request: ScheduleWfRequest) -> ScheduledWfRun:
    """Creates a schedule with the default options. Rights for certain names allow only this way."""
    waiting = ScheduleWfRequest.FromString(request.SerializeToString() + _WAITS_FOR_OPEN_RUN)
    created: ScheduledWfRun = call(RPC.ScheduleWf, waiting)
    return created


def change(call: Call, request: ChangeScheduleRequest) -> Schedule:
    """Changes the parts of a schedule that the request has. With a `target`, it creates a missing schedule."""
    changed: Schedule = call(RPC.ChangeSchedule, request)
    return changed


def delete(call: Call, id: ScheduledWfRunId) -> None:
    """Deletes a schedule, if it exists. The runs that it has started continue (07/SC-12)."""
    call(RPC.DeleteScheduledWfRun, DeleteScheduledWfRunRequest(id=id))
