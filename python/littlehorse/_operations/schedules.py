"""Creates, changes and deletes schedules (07/E-1700)."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest, Schedule
from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.refusal import OperationRefused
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


def replace(call: Call, request: ChangeScheduleRequest) -> Schedule:
    """Like `change`, for a person who names an id. Raises OperationRefused if another workflow has it (07/E-8260)."""
    if request.HasField("target") and not request.keeps_existing:
        existing = find(call, RPC.GetScheduledWfRun, ScheduledWfRunId(id=request.id), PERMISSION_DENIED)
        if existing is not None and (other := existing.wf_spec_id.name) != request.target.wf_spec_name:
            raise OperationRefused(
                f"The schedule {request.id} starts runs of {other}, which would lose it. Choose another id, or delete "
                "that schedule first."
            )
    return change(call, request)


def delete(call: Call, id: ScheduledWfRunId) -> None:
    """Deletes a schedule, if it exists. The runs that it has started continue (07/SC-12)."""
    call(RPC.DeleteScheduledWfRun, DeleteScheduledWfRunRequest(id=id))
