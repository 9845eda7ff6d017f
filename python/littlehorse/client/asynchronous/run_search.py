"""Reads the results of a search for runs. The server bounds the work of each call, so a result may take several."""

from __future__ import annotations

from collections.abc import AsyncIterator

from littlehorse._connection.admin.run_query_pb2 import RunQuery, RunSummary
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.search.query import UNSUPPORTED_SEARCH, extension_of, is_misunderstood, result_in, with_query
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import ClientError, InvalidRequest
from littlehorse.client.run_lists import ROWS_MAX, RunPage, bookmark_of, cursor_of, row_of
from littlehorse.model import SearchWfRunRequest, WfRunId

_IDS_PER_CALL = 100


class AsyncRunSearch:
    """One search. Its methods raise ClientError."""

    def __init__(self, connection: AsyncConnection, request: SearchWfRunRequest) -> None:
        self._connection = connection
        self._request = request
        self.lenient_filters: set[str] = set()
        """The variables and fields that have matched in another case, as far as the results have been read."""

    async def ids(self, newest_first: bool, limit: int | None) -> AsyncIterator[WfRunId]:
        """Yields the ids of the runs, and fetches further ids when they are needed."""
        if limit is not None and limit < 0:
            raise InvalidRequest(f"limit must not be negative, but is {limit}")
        request = with_query(self._request, RunQuery(newest_first=newest_first))
        has_list = any(match.value.HasField("json_arr") for match in request.variable_filters)
        found = 0
        while found != limit:
            request.limit = _IDS_PER_CALL if limit is None else min(limit - found, _IDS_PER_CALL)
            page = await self._connection.call(self._connection.rpcs.SearchWfRun, request)
            found += len(page.results)
            # LittleHorse servers only compare a list as a whole.
            if is_misunderstood(request, page) or (has_list and not found and result_in(page) is None):
                raise ClientError(UNSUPPORTED_SEARCH)
            for id in page.results:
                yield id
            if not page.HasField("bookmark"):
                return
            request.bookmark = page.bookmark

    async def count(self) -> int:
        """Returns the number of runs."""
        request = with_query(self._request, RunQuery(counts=True))
        total = 0
        while True:
            page = await self._connection.call(self._connection.rpcs.SearchWfRun, request)
            result = result_in(page)
            if result is None:
                raise ClientError(UNSUPPORTED_SEARCH)
            total += result.count
            self.lenient_filters.update(result.lenient_filters)
            if not page.bookmark:
                return total
            request.bookmark = page.bookmark

    async def page(self, newest_first: bool, limit: int, cursor: str | None) -> RunPage:
        """Returns the rows from a cursor on."""
        if not 1 <= limit <= ROWS_MAX:
            raise InvalidRequest(f"limit must be 1 to {ROWS_MAX}, but is {limit}")
        summaries, bookmark = await self.summaries(newest_first, limit, bookmark_of(cursor or ""))
        return RunPage(list(map(row_of, summaries)), cursor_of(bookmark) or None)

    async def summaries(self, newest_first: bool, limit: int, bookmark: bytes) -> tuple[list[RunSummary], bytes]:
        """Returns a full page and the next bookmark."""
        request = with_query(self._request, RunQuery(with_summaries=True, without_rows=True))
        summaries: list[RunSummary] = []
        while True:
            request.limit = limit - len(summaries)
            request.bookmark = bookmark
            page = await self._connection.call_admin(RPC.ListWfRuns if newest_first else RPC.ListOldestWfRuns, request)
            result = extension_of(page).result
            summaries += result.summaries
            self.lenient_filters.update(result.lenient_filters)
            bookmark = page.bookmark
            if not bookmark or len(summaries) >= limit:
                return summaries, bookmark
