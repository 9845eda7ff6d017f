"""Implements SearchScheduledWfRun (07/SC-11), and ListSchedules, which adds the time of the next start.

ListSchedules is an administrative RPC, because the messages of the contract do not have that time.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from littlehorse.connection.admin.admin_pb2 import ListSchedulesRequest, ListSchedulesResponse, Schedule
from littlehorse.model import ScheduledWfRun, ScheduledWfRunId, ScheduledWfRunIdList, SearchScheduledWfRunRequest
from littlehorse.server.data_services import Call
from littlehorse.server.errors import invalid
from littlehorse.server.internal.record_pb2 import IndexEntry
from littlehorse.server.search.run_index import Index, decode, open_index, time_range
from littlehorse.server.search.store_views import open_stores
from littlehorse.server.services import Services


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
    """Returns the schedules of `wf_spec` (all, if empty), that with the next start first; up to `limit`, if given.

    Changes of the last second may be missing, unless the request is `exact`.
    """
    found = list(_stored(services, call.tenant, [request.wf_spec] if request.wf_spec else [], request.exact))
    found.sort(key=lambda row: (row.next_ms or math.inf, row.schedule.id.id))
    return ListSchedulesResponse(schedules=found[: request.limit or None])


def _stored(services: Services, tenant: str, wf_spec: list[str], is_exact: bool) -> Iterator[Schedule]:
    keys = services.keys
    prefix = keys.index_prefix(tenant, Index.SCHEDULED_WF_RUN, wf_spec)
    with open_stores(services, is_exact=is_exact) as views:
        for view in views.values():
            # Names are text without the byte 0xFF, and the time that follows has eight bytes.
            for _, value in view.scan(prefix, prefix + b"\xff" * 9):
                id = ScheduledWfRunId.FromString(decode(value).id)
                record = view.get(keys.schedule_key(tenant, id.id))
                row = None if record is None else keys.schedule_row(record)
                if row is not None:
                    scheduled, next_ms, rejection, (major, revision) = row
                    refused_ms, reason = rejection or (None, None)
                    schedule = ScheduledWfRun.FromString(scheduled)
                    yield Schedule(
                        schedule=schedule,
                        next_ms=next_ms,
                        refused_ms=refused_ms,
                        reason=reason,
                        major_version=major,
                        revision=revision,
                    )
