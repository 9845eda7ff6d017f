"""Finds WfRuns by their titles (07/E-2611): in the index, and then among the runs that are older than the index."""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from functools import cache, partial
from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import ListWfRunsResponse, WfRunRow
from littlehorse._runs.titles import has_title, stored_title, title_of, title_terms
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import invalid
from littlehorse._server.search import masked_index
from littlehorse._server.search.paging import bad_page_is_invalid, limit_of
from littlehorse._server.search.run_index import Index, RunIndex, decode, requested_times
from littlehorse._server.search.wf_run_search import RunSelection
from littlehorse.model import WfRunId, WfSpec, WfSpecId
from littlehorse.shard.intersect import intersect
from littlehorse.shard.scan import LAST, FoundEntry, Position, decode_position, encode_position

_TERMS_MAX = 12
"""A title has at most this many values, so a text with more matches no run."""
_UNINDEXED_MARK = b"U"
"""Begins the bookmark of a search that has come to the runs without a stored title."""


class _Candidate(NamedTuple):
    position: Position
    bookmark_mark: bytes
    row: WfRunRow


class TitleSearch:
    """One page of the runs whose titles have all values of a text."""

    def __init__(self, services: DataServices, index: RunIndex, selection: RunSelection, title: str) -> None:
        request = selection.request
        if request.variable_filters or request.HasField("parent_wf_run_id"):
            raise invalid("A search by title cannot also filter by variables or by parent.")
        self._services = services
        self._index = index
        self._selection = selection
        self._request = request
        self._title = title
        self._times = requested_times(request)

    def page(self, scanned_max: int) -> ListWfRunsResponse:
        """Returns the indexed runs, the newest first, and then the unindexed runs, the oldest first."""
        limit = limit_of(self._request)
        wf_spec_of = cache(self._wf_spec)
        response = ListWfRunsResponse()
        for position, mark, row in self._candidates():
            if len(response.rows) == limit or response.looked_at == max(scanned_max, limit):
                response.bookmark = mark + encode_position(position)
                response.until_ms = position.time_ms
                break
            response.looked_at += 1
            title = title_of(row.wf_run, row.variables, lambda id: wf_spec_of(id.SerializeToString()))
            if self._passes_filters(row) and has_title(title, self._title):
                response.rows.append(row)
        return response

    def _candidates(self) -> Iterator[_Candidate]:
        terms = title_terms(self._title)
        if not 0 < len(terms) <= _TERMS_MAX:
            return
        bookmark = self._request.bookmark
        with bad_page_is_invalid():
            start = decode_position(bookmark.removeprefix(_UNINDEXED_MARK))
        shards = self._index.shards
        if not bookmark.startswith(_UNINDEXED_MARK):
            indexed = [self._indexed(shard, terms, start or LAST) for shard in shards]
            yield from heapq.merge(*indexed, key=lambda found: found.position, reverse=True)
            start = None
        yield from heapq.merge(*(self._unindexed(shard, start) for shard in shards), key=lambda found: found.position)

    def _indexed(self, shard: int, terms: set[str], start: Position) -> Iterator[_Candidate]:
        key = masked_index.index_key(self._services.keys, self._index.view(shard))
        # While a server converts its data, some runs have the term and some its digest.
        forms = [[term] if key is None else [term, masked_index.digest_of(key, term)] for term in sorted(terms)]
        prefixes = [[self._index.prefix(Index.TITLE, text) for text in texts] for texts in forms]
        sources = [partial(self._index.entries_in, shard, each, self._times, newest_first=True) for each in prefixes]
        for entries in intersect(list(sources), start, newest_first=True):
            if (row := self._row_of(entries[0])) is not None:
                yield _Candidate(entries[0].position, b"", row)

    def _unindexed(self, shard: int, start: Position | None) -> Iterator[_Candidate]:
        """Yields the oldest runs of a shard, up to the first with a stored title: all later runs are indexed."""
        for found in self._index.entries_in(shard, self._index.run_prefixes(shard), self._times, start):
            if (row := self._row_of(found)) is not None:
                if stored_title(row.wf_run) is not None:
                    return
                yield _Candidate(found.position, _UNINDEXED_MARK, row)

    def _row_of(self, found: FoundEntry) -> WfRunRow | None:
        return self._index.run_row(found.shard, WfRunId.FromString(decode(found.value).id))

    def _passes_filters(self, row: WfRunRow) -> bool:
        selection, id = self._selection, row.wf_run.wf_spec_id
        if selection.workflows is not None and id.name not in selection.workflows:
            return False
        return row.wf_run.status in selection.statuses and selection.has_version(id.major_version, id.revision)

    def _wf_spec(self, serialized_id: bytes) -> WfSpec:
        id = WfSpecId.FromString(serialized_id)
        definitions = self._services.definitions
        stored = definitions.get(Kind.WF_SPEC, self._index.tenant, id.name, id.major_version, id.revision)
        return WfSpec() if stored is None else WfSpec.FromString(stored.value)
