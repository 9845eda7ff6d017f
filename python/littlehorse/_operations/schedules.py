"""Creates, changes and deletes schedules (07/E-1700)."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest, Schedule
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import DeleteScheduledWfRunRequest, ScheduledWfRun, ScheduledWfRunId, ScheduleWfRequest


def create(call: Call, request: ScheduleWfRequest) -> ScheduledWfRun:
    """Creates a schedule without options. LittleHorse servers, and rights for certain names, allow only this way."""
    created: ScheduledWfRun = call(RPC.ScheduleWf, request)
    return created


def change(call: Call, request: ChangeScheduleRequest) -> Schedule:
    """Changes the parts of a schedule that the request has. With a `target`, it creates a missing schedule."""
    changed: Schedule = call(RPC.ChangeSchedule, request)
    return changed


def delete(call: Call, id: ScheduledWfRunId) -> None:
    """Deletes a schedule, if it exists. The runs that it has started continue (07/SC-12)."""
    call(RPC.DeleteScheduledWfRun, DeleteScheduledWfRunRequest(id=id))
