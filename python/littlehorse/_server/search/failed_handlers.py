"""Lists the handlers of events that have failed while their runs went on (03/E-2323)."""

from __future__ import annotations

import heapq
from collections.abc import Collection, Iterator
from itertools import islice

from littlehorse._connection.admin.admin_pb2 import FailedHandler, ListFailedHandlersResponse
from littlehorse._server.data_services import DataServices
from littlehorse._server.search.run_index import Index, RunIndex, open_index, read
from littlehorse.shard.scan import TimeRange

LISTED_MAX = 1000
"""A response has at most this many blocked handlers, and as many handlers that have ended."""


def find_failed_handlers(
    services: DataServices, tenant: str, earliest_ms: int, *, is_exact: bool, workflows: Collection[str] | None = None
) -> ListFailedHandlersResponse:
    """Returns the handlers that wait for a rescue, and those that have ended since `earliest_ms`."""

    def first_of(handlers: Iterator[FailedHandler]) -> list[FailedHandler]:
        wanted = (handler for handler in handlers if workflows is None or handler.wf_spec in workflows)
        return list(islice(wanted, LISTED_MAX + 1))

    with open_index(services, tenant, is_exact=is_exact) as index:
        held = first_of(waiting_handlers(index))
        ended = first_of(_newest(index, "false", TimeRange(earliest_ms=earliest_ms)))
    has_more = max(len(held), len(ended)) > LISTED_MAX
    return ListFailedHandlersResponse(handlers=held[:LISTED_MAX] + ended[:LISTED_MAX], has_more=has_more)


def waiting_handlers(index: RunIndex) -> Iterator[FailedHandler]:
    """Yields the handlers that wait for a rescue, the newest first."""
    return _newest(index, "true", TimeRange())


def _newest(index: RunIndex, is_held: str, times: TimeRange) -> Iterator[FailedHandler]:
    prefixes = [index.prefix(Index.FAILED_HANDLER, is_held)]
    of_shards = [index.entries_in(shard, prefixes, times, None, newest_first=True) for shard in index.shards]
    entries = heapq.merge(*of_shards, key=lambda entry: entry.position, reverse=True)
    return (FailedHandler.FromString(read(entry).id) for entry in entries)
