"""Searches the TaskRuns of a TaskDef (07/O-1)."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from littlehorse.model import SearchTaskRunRequest, TaskStatus
from littlehorse.server.data_services import DataServices
from littlehorse.server.internal.record_pb2 import IndexEntry
from littlehorse.server.search.paging import limit_of, start_of
from littlehorse.server.search.run_index import Index, RunIndex, open_index, page_of, requested_times
from littlehorse.shard.scan import FoundEntry

T = TypeVar("T")


def find_task_runs(
    services: DataServices,
    tenant: str,
    request: SearchTaskRunRequest,
    convert: Callable[[RunIndex, int, IndexEntry], T],
    *,
    is_exact: bool,
) -> tuple[list[T], bytes | None]:
    """Returns `convert(index, shard, entry)` for each matching TaskRun, and the bookmark of the next page."""
    limit, start = limit_of(request), start_of(request)
    if not request.task_def_name:
        return [], None
    statuses = [request.status] if request.HasField("status") else TaskStatus.values()
    times = requested_times(request)
    shards: dict[bytes, int] = {}

    def accept(found: FoundEntry, entry: IndexEntry) -> bool:
        shards[entry.id] = found.shard
        return True

    with open_index(services, tenant, is_exact=is_exact) as index:
        prefixes = [index.prefix(Index.TASK_RUN, request.task_def_name, str(status)) for status in statuses]
        page = page_of(index.entries(prefixes, times, start), limit, accept)
        return [convert(index, shards[entry.id], entry) for entry in page.entries], page.bookmark
