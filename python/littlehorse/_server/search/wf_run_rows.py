"""Divides a search for WfRuns into pages of ids, of rows, or of counts (07/E-5204)."""

from __future__ import annotations

import hashlib
import heapq
import sys
from collections.abc import Iterator
from dataclasses import replace

from littlehorse._connection.admin.admin_pb2 import ListWfRunsResponse
from littlehorse._connection.admin.owners import APPLICATION_PREFIX
from littlehorse._connection.admin.run_query_pb2 import RunQuery, RunQueryResult
from littlehorse._runs.search.query import extension_of, with_result
from littlehorse._runs.titles import title_in
from littlehorse._server.data_services import Call, DataServices
from littlehorse._server.search.paging import limit_of, start_of
from littlehorse._server.search.run_counts import counts_in
from littlehorse._server.search.run_index import RunIndex, open_index
from littlehorse._server.search.title_search import TitleSearch
from littlehorse._server.search.values.run_values import RunSummaries
from littlehorse._server.search.wf_run_search import RunSelection, WfRunSearch
from littlehorse._server.storage.stored_state import read_applied
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, LHStatus, SearchWfRunRequest, WfRunId, WfRunIdList
from littlehorse.shard.scan import PAGE_BYTES_MAX, Position, encode_position, result_bytes

# Maximum number of runs examined for a page: some tenths of a second if each record has to be read.
SCANNED_MAX = 5000
# Maximum number of runs examined for a count without variable filters, which reads no records.
COUNTED_MAX = 50_000
# Size of the records after which a page ends earlier, because its runs are large.
SCANNED_BYTES_MAX = 64 << 20

_ENDED = (COMPLETED, ERROR, EXCEPTION)


class _Page:
    """The matches of a search from the bookmark of its request on. `examined_max` bounds their cost, unless None."""

    def __init__(
        self, search: WfRunSearch, request: SearchWfRunRequest, newest_first: bool, examined_max: int | None
    ) -> None:
        self._search = search
        self._candidates = search.candidates(start_of(request), newest_first=newest_first)
        self._examined_max = examined_max
        self._response_bytes = 0
        self.examined = 0
        self.next: Position | None = None
        """Where the next page begins. If the caller stops at a match, that match belongs to the next page."""

    @property
    def bookmark(self) -> bytes | None:
        return None if self.next is None else encode_position(self.next)

    def matches(self, limit: int = sys.maxsize) -> Iterator[tuple[int, WfRunId]]:
        """Yields the shard and the id of each run."""
        for candidate in self._candidates:
            self.next = candidate.position
            if self.is_exhausted():
                return
            self.examined += 1
            if (id := self._search.match(candidate)) is not None:
                if limit == 0:
                    return
                limit -= 1
                yield candidate.shard, id
        self.next = None

    def is_exhausted(self) -> bool:
        """Returns whether the page has read as much as it may."""
        if self._examined_max is None:
            return False
        return self.examined >= self._examined_max or self._search.values.read_bytes > SCANNED_BYTES_MAX

    def reserve(self, size: int) -> bool:
        """Returns whether the response has room for a result of this size. The first result always fits."""
        is_first = self._response_bytes == 0
        self._response_bytes += result_bytes(size)
        return is_first or self._response_bytes <= PAGE_BYTES_MAX


def search_runs(services: DataServices, call: Call, request: SearchWfRunRequest) -> WfRunIdList:
    """Returns a page with the ids of the matching WfRuns, or with their number."""
    selection = RunSelection.of(services, call, request, ignores_case=False)
    limit = limit_of(request)
    newest_first = selection.query.newest_first or request.wf_spec_name.startswith(APPLICATION_PREFIX)
    with open_index(services, call.tenant) as index:
        search = WfRunSearch(services, call, index, selection)
        if selection.query.counts:
            return _count(services, call, index, selection, search)
        # A request without our query extension has no limit on the examined runs, because a program that knows only the
        # contract may take an empty page for the end.
        page = _Page(search, request, newest_first, SCANNED_MAX if selection.has_query else None)
        ids = []
        for _, id in page.matches(limit):
            if not page.reserve(id.ByteSize()):
                break
            ids.append(id)
    response = WfRunIdList(results=ids, bookmark=page.bookmark)
    result = RunQueryResult(lenient_filters=search.lenient_filters if ids else ())
    return with_result(response, result) if selection.has_query else response


def list_runs(
    services: DataServices, call: Call, request: SearchWfRunRequest, *, newest_first: bool
) -> ListWfRunsResponse:
    """Returns a page with the rows or the summaries of the matching WfRuns.

    Without summaries, it is as of about a second ago, so that open pages of the dashboard cause no work for the shards.
    """
    selection = RunSelection.of(services, call, request, ignores_case=True)
    limit = limit_of(request)
    with open_index(services, call.tenant, is_exact=selection.query.with_summaries) as index:
        search = WfRunSearch(services, call, index, selection)
        summaries = RunSummaries(services, call, index)
        if title := title_in(request):
            response = TitleSearch(services, index, selection, title).page(SCANNED_MAX)
            found = [summaries.find(row.wf_run.id) for row in response.rows if selection.query.with_summaries]
            result = RunQueryResult(summaries=filter(None, found))
        elif selection.query.sampled_runs > 0:
            examined_max = min(selection.query.sampled_runs, SCANNED_MAX if request.variable_filters else COUNTED_MAX)
            response, result = _sample(index, _Page(search, request, newest_first, examined_max), limit)
        else:
            page = _Page(search, request, newest_first, max(SCANNED_MAX, limit + 1))
            response, result = _read_rows(index, selection, page, summaries)
            if search.values.has_masks and not page.is_exhausted():
                # The real number of examined runs would reveal whether the index has a masked value.
                response.looked_at = len(response.rows)
            if selection.query.with_total and page.next is not None:
                total = _count(services, call, index, selection, WfRunSearch(services, call, index, selection))
                result.count = 0 if total.HasField("bookmark") else extension_of(total).result.count
        if response.rows or result.summaries:
            result.lenient_filters.extend(search.lenient_filters)
    return with_result(response, result) if selection.has_query else response


def _sample(index: RunIndex, page: _Page, size: int) -> tuple[ListWfRunsResponse, RunQueryResult]:
    """Returns the matches of a page whose ids have the least hashes, in that order. New runs change few of them."""

    def rank(match: tuple[int, WfRunId]) -> bytes:
        return hashlib.blake2b(match[1].SerializeToString(), digest_size=8).digest()

    matches = list(page.matches())
    found = (index.run_row(shard, id) for shard, id in heapq.nsmallest(size, matches, key=rank))
    rows = [row for row in found if row is not None and page.reserve(row.ByteSize())]
    response = ListWfRunsResponse(rows=rows, looked_at=len(matches), bookmark=page.bookmark)
    return response, RunQueryResult(count=len(matches))


def _read_rows(
    index: RunIndex, selection: RunSelection, page: _Page, summaries: RunSummaries
) -> tuple[ListWfRunsResponse, RunQueryResult]:
    rows = []
    result = RunQueryResult()
    for shard, id in page.matches(limit_of(selection.request)):
        row = None if selection.query.without_rows else index.run_row(shard, id)
        summary = summaries.of_run(shard, id) if selection.query.with_summaries else None
        if selection.has_query and not page.reserve(sum(part.ByteSize() for part in (row, summary) if part)):
            break
        if row is not None:
            rows.append(row)
        if summary is not None:
            result.summaries.append(summary)
    until_ms = None if page.next is None else page.next.time_ms
    return ListWfRunsResponse(rows=rows, looked_at=page.examined, bookmark=page.bookmark, until_ms=until_ms), result


def _count(
    services: DataServices, call: Call, index: RunIndex, selection: RunSelection, search: WfRunSearch
) -> WfRunIdList:
    request = selection.request
    if (total := _total_from_counters(services, call, index, selection)) is not None:
        return with_result(WfRunIdList(), RunQueryResult(count=total))
    bookmark = None
    if (count := search.count_by_ranges(SCANNED_MAX)) is None:
        page = _Page(search, request, False, SCANNED_MAX if request.variable_filters else COUNTED_MAX)
        count = sum(1 for _ in page.matches())
        bookmark = page.bookmark
    result = RunQueryResult(count=count, lenient_filters=search.lenient_filters if count else ())
    return with_result(WfRunIdList(bookmark=bookmark), result)


def _total_from_counters(services: DataServices, call: Call, index: RunIndex, selection: RunSelection) -> int | None:
    """Counts without reading the ended runs; None if the counters of the shards (07/C-1) cannot answer the request.

    Open runs are counted in the index, because the counters lack a run while it continues as new.
    """
    request = selection.request
    views = [index.view(shard) for shard in index.shards]
    is_narrower = any(map(request.HasField, ("earliest_start", "latest_start", "parent_wf_run_id")))
    if is_narrower or request.variable_filters or request.bookmark:
        return None
    if not all(read_applied(view).counts_runs for view in views):
        return None
    total = 0
    ended = [status for status in _ENDED if status in selection.statuses]
    if open_statuses := [LHStatus.Name(status) for status in selection.statuses if status not in ended]:
        of_open_runs = replace(selection, query=RunQuery(statuses=open_statuses))
        page = _Page(WfRunSearch(services, call, index, of_open_runs), request, False, COUNTED_MAX)
        total = sum(1 for _ in page.matches())
        if page.next is not None:
            return None
    for day in counts_in(services.keys, views, call.tenant, selection.workflow or None):
        is_searched = selection.workflows is None or day.wf_spec in selection.workflows
        if is_searched and selection.has_version(day.major_version, day.revision):
            total += sum(day.counts.runs.get(status, 0) for status in ended)
    return total
