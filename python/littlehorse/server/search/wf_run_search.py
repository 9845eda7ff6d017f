"""Searches WfRuns (07 section 2), for SearchWfRun, lists of runs and repairs."""

from __future__ import annotations

import heapq
from collections.abc import Collection, Iterator

from littlehorse.definitions.searchable_fields import searchable_fields
from littlehorse.model import LHStatus, SearchWfRunRequest, VariableMatch, WfRunId, WfSpec
from littlehorse.server.data_services import Call, DataServices
from littlehorse.server.definitions import Kind
from littlehorse.server.errors import invalid
from littlehorse.server.internal.record_pb2 import IndexEntry
from littlehorse.server.search.definition_lookup import requested_wf_spec
from littlehorse.server.search.run_index import Index, RunIndex, decode, requested_times
from littlehorse.server.search.variable_filters import VariableFilters, entrypoint_variables, of_its_run
from littlehorse.shard.intersect import Source, intersect
from littlehorse.shard.scan import LAST, FoundEntry, Position, TimeRange
from littlehorse.text.run_ids import run_name


class WfRunSearch:
    """One search: selects candidates from the indexes of each shard, and checks the filters that these do not cover.

    If a variable filter is indexed, candidates are the intersection of the indexes of such filters (and of status and
    parent), whose smallest sets the cost. Otherwise they are all WfRuns of the name, or of the parent.
    Each remaining filter requires a read of the candidate's record.
    """

    def __init__(
        self,
        services: DataServices,
        call: Call,
        request: SearchWfRunRequest,
        wf_spec: WfSpec | None,
        index: RunIndex,
        hidden: Collection[str] = (),
        *,
        with_names: bool = False,
        workflows: Collection[str] | None = None,
    ) -> None:
        """`hidden` variables do not match in runs in which they are masked. See `Spellings` for `with_names`.

        A request without a name searches only the `workflows`, if they are given.
        """
        self._workflows = workflows
        self._hidden = hidden
        self._services = services
        self._call = call
        self._request = request
        self._index = index
        self._times = requested_times(request)
        self._prefixes = [
            index.prefix(Index.WF_RUN, name, str(status)) for name in self._names() for status in self._statuses()
        ]
        self._is_walk_of_tree = request.HasField("parent_wf_run_id") and request.show_full_tree
        filters = list(request.variable_filters)
        self._filters = None
        self._indexed: dict[int, list[VariableMatch]] = {shard: [] for shard in index.shards}
        if wf_spec is not None and filters:
            self._filters = VariableFilters(services.keys, index, wf_spec, filters, self._times, with_names=with_names)
            if not self._is_walk_of_tree:
                self._indexed = {shard: self._filters.indexed(shard) for shard in index.shards}
        self._remaining = {
            shard: [match for match in filters if match not in indexed] for shard, indexed in self._indexed.items()
        }

    def candidates(self, start: Position | None, *, newest_first: bool = False) -> Iterator[FoundEntry]:
        """Yields the candidates in order from `start` on; with `newest_first` backwards from `start`."""
        start = start or (LAST if newest_first else Position(0, b""))
        if self._is_walk_of_tree:
            return self._descendants(self._request.parent_wf_run_id, start, newest_first)
        streams = [
            self._intersection(shard, indexed, start, newest_first)
            if indexed
            else self._index.entries_in(
                shard, self._unfiltered_prefixes(), self._times, start, newest_first=newest_first
            )
            for shard, indexed in self._indexed.items()
        ]
        return heapq.merge(*streams, key=lambda found: found.position, reverse=newest_first)

    def accepts(self, found: FoundEntry, entry: IndexEntry) -> bool:
        """Returns whether a candidate passes the filters that its index does not cover."""
        attributes = entry if self._indexed[found.shard] else self._attributes_of(found, entry)
        if attributes is None or not self._has_version(attributes):
            return False
        if self._filters is None:
            return True
        id = WfRunId.FromString(entry.id)
        is_match = self._filters.match(found.shard, id, self._remaining[found.shard])
        return is_match and not self._filters.has_masked(found.shard, id, self._hidden)

    def _unfiltered_prefixes(self) -> list[bytes]:
        has_parent = self._request.HasField("parent_wf_run_id")
        return [self._children_of(self._request.parent_wf_run_id)] if has_parent else self._prefixes

    def _intersection(
        self, shard: int, indexed: list[VariableMatch], start: Position, newest_first: bool
    ) -> Iterator[FoundEntry]:
        """Yields the WfRuns of a shard that match these filters, the status and the parent."""
        assert self._filters is not None
        of_runs = []
        if self._request.HasField("parent_wf_run_id"):
            of_runs.append(self._children_of(self._request.parent_wf_run_id))
        if self._request.HasField("status"):
            of_runs += self._prefixes
        sources = [self._filters.source(shard, match, newest_first=newest_first) for match in indexed]
        sources += [self._source(shard, prefix, newest_first) for prefix in of_runs]
        for entries in intersect(sources, start, newest_first=newest_first):
            yield entries[-1] if of_runs else of_its_run(entries[-1])

    def _source(self, shard: int, prefix: bytes, newest_first: bool) -> Source:
        return lambda start: self._index.entries_in(shard, [prefix], self._times, start, newest_first=newest_first)

    def _attributes_of(self, found: FoundEntry, entry: IndexEntry) -> IndexEntry | None:
        """Returns the entry with the version of a candidate; None if its name or status does not match.

        Entries of children are only by parent, so the other criteria are looked up (any combination is allowed,
        07/W-4).
        """
        if not self._request.HasField("parent_wf_run_id"):
            return entry
        if not self._request.wf_spec_name and not self._request.HasField("status") and self._workflows is None:
            return entry
        for prefix in self._prefixes:
            attributes = self._index.value_at(found.shard, prefix, found.position)
            if attributes is not None:
                return attributes
        return None

    def _has_version(self, attributes: IndexEntry) -> bool:
        """Returns whether a WfRun is on the requested version of the WfSpec (07/W-1)."""
        request = self._request
        if request.HasField("wf_spec_major_version") and attributes.major_version != request.wf_spec_major_version:
            return False
        return not request.HasField("wf_spec_revision") or attributes.revision == request.wf_spec_revision

    def _names(self) -> list[str]:
        """Returns the names of the WfSpecs to search: the requested one, or all that exist (07/W-3)."""
        if self._request.wf_spec_name:
            return [self._request.wf_spec_name]
        if self._workflows is not None:
            return sorted(self._workflows)
        return sorted({stored.name for stored in self._services.definitions.all(Kind.WF_SPEC, self._call.tenant)})

    def _statuses(self) -> list[int]:
        return [self._request.status] if self._request.HasField("status") else list(LHStatus.values())

    def _children_of(self, parent: WfRunId) -> bytes:
        return self._index.prefix(Index.CHILD, run_name(parent))

    def _descendants(self, parent: WfRunId, start: Position, newest_first: bool) -> Iterator[FoundEntry]:
        """Yields all descendants in range, at any depth (07/W-6)."""
        found: list[FoundEntry] = []
        parents = [parent]
        while parents:
            children = list(self._index.entries([self._children_of(parents.pop())], TimeRange()))
            parents += [WfRunId.FromString(decode(child.value).id) for child in children]
            found += children
        in_range = (
            entry
            for entry in found
            if self._times.earliest_ms <= entry.position.time_ms <= self._times.latest_ms
            and (entry.position <= start if newest_first else entry.position >= start)
        )
        return iter(sorted(in_range, key=lambda entry: entry.position, reverse=newest_first))


def require_legal(services: DataServices, call: Call, request: SearchWfRunRequest) -> WfSpec | None:
    """Performs the checks of 07/W-2 in order; returns the WfSpec that the request names, if any."""
    has_major, has_revision = request.HasField("wf_spec_major_version"), request.HasField("wf_spec_revision")
    if not request.wf_spec_name:
        if has_major or has_revision:
            raise invalid("Cannot search by version without wfSpecName: set wf_spec_name.")
        if request.variable_filters:
            raise invalid("Cannot filter by variables without wfSpecName: set wf_spec_name.")
        return None
    if has_revision and not has_major:
        raise invalid("Cannot search by revision without wfSpecMajorVersion: set wf_spec_major_version.")
    wf_spec = requested_wf_spec(services, call, request)
    declared = {variable.var_def.name for variable in entrypoint_variables(wf_spec)}
    for match in request.variable_filters:
        if match.var_name not in declared and match.var_name not in searchable_fields(wf_spec):
            raise invalid(f"Variable '{match.var_name}' is not present in main thread of '{request.wf_spec_name}'.")
    return wf_spec
