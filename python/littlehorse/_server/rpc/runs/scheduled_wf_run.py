"""Implements SearchScheduledWfRun (07/SC-11), and ListSchedules, which adds the time of the next start.

ListSchedules is an administrative RPC, because the messages of the contract do not have that time.
"""

from __future__ import annotations

import math

from littlehorse._connection.admin.admin_pb2 import ListSchedulesRequest, ListSchedulesResponse, Schedule
from littlehorse._server.data_services import Call
from littlehorse._server.errors import invalid
from littlehorse._server.internal.record_pb2 import IndexEntry
from littlehorse._server.permissions import sees_only_interfaces
from littlehorse._server.search.run_index import Index, decode, open_index, time_range
from littlehorse._server.search.schedules import stored_schedules
from littlehorse._server.services import Services
from littlehorse.model import ScheduledWfRunId, ScheduledWfRunIdList, SearchScheduledWfRunRequest


def search(services: Services, call: Call, request: SearchScheduledWfRunRequest) -> ScheduledWfRunIdList:
    """Returns the ids of all schedules for these versions of a WfSpec, by creation time; there are no pages.

    INVALID_ARGUMENT for a revision without major version.
    """
    if request.HasField("revision") and not request.HasField("major_version"):
        raise invalid("A revision can only be searched for together with its major version.")

    def matches(entry: IndexEntry) -> bool:
        is_major = not request.HasField("major_version") or entry.major_version == request.major_version
        return is_major and (not request.HasField("revision") or entry.revision == request.revision)

    with open_index(services, call.tenant) as index:
        found = index.entries([index.prefix(Index.SCHEDULED_WF_RUN, request.wf_spec_name)], time_range(None, None))
        entries = [decode(candidate.value) for candidate in found]
    results = [ScheduledWfRunId.FromString(entry.id) for entry in entries if matches(entry)]
    return ScheduledWfRunIdList(results=results)


def rows(services: Services, call: Call, request: ListSchedulesRequest) -> ListSchedulesResponse:
    """Returns the schedules of `wf_spec` (all, if empty) in the order of their next starts; up to `limit`, if given.

    Changes of the last second may be missing, unless the request is `exact`.
    """
    found = list(stored_schedules(services, call.tenant, request.wf_spec, is_exact=request.exact))
    found = [row for row in found if call.may_see(row.schedule.wf_spec_id.name)]
    found.sort(key=lambda row: (row.next_ms or math.inf, row.schedule.id.id))
    if sees_only_interfaces(call):
        for row in found:
            _remove_values(row)
    return ListSchedulesResponse(schedules=found[: request.limit or None])


def _remove_values(row: Schedule) -> None:
    """Leaves only the names of a schedule's inputs, and nothing about its runs."""
    for value in row.schedule.variables.values():
        value.Clear()
    row.schedule.ClearField("parent_wf_run_id")
    row.ClearField("starts")
    row.ClearField("reason")
