"""Searches WfRuns (07 section 2), for SearchWfRun, lists of runs, counts and repairs.

A caller takes `candidates` in order, and passes each to `match`. The candidates come by one of three routes:

* For a whole tree, all descendants of the parent are collected and sorted in memory (`_descendants`).
* If an index of values serves a condition, a shard intersects the indexes, and looks up its older runs (`_streams`).
* Otherwise a shard scans the runs of the workflows, or the children of the parent (`_scan`).

If a range has rejected many records, the search continues with the keys of the indexes instead (`_by_ranges`).

A run that the indexes already exclude may still be yielded, as a candidate without an id, so that the caller learns how
far the search has come.
"""

from __future__ import annotations

import heapq
import time
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import NamedTuple

from google.protobuf.message import DecodeError

from littlehorse._connection.admin.definition_owners_pb2 import Ownership
from littlehorse._connection.admin.owners import APPLICATION_PREFIX, companions
from littlehorse._connection.admin.run_query_pb2 import RunQuery
from littlehorse._runs.search.query import extension_of
from littlehorse._server.data_services import Call, DataServices
from littlehorse._server.definitions import Kind
from littlehorse._server.errors import invalid
from littlehorse._server.internal.record_pb2 import IndexEntry
from littlehorse._server.search.definition_lookup import resolve
from littlehorse._server.search.masked_variables import require_unmasked_access
from littlehorse._server.search.run_counts import counts_in
from littlehorse._server.search.run_index import TEXT_END, Index, RunIndex, decode, requested_times
from littlehorse._server.search.values.conditions import Condition, conditions_of
from littlehorse._server.search.values.range_search import RangeSearch
from littlehorse._server.search.values.run_values import RunValues
from littlehorse._server.search.values.value_index import ValueIndex
from littlehorse._server.search.values.workflow_versions import WorkflowVersions
from littlehorse._text.run_ids import run_name
from littlehorse.model import LHStatus, SearchWfRunRequest, VariableId, VariableMatch, VariableValue, WfRunId, WfSpec
from littlehorse.shard.intersect import Source, intersection_steps
from littlehorse.shard.scan import LAST, TIME, FoundEntry, Position, TimeRange

# How long a search keeps Python's global lock. The shards need that lock to read and flush their stores, and would
# otherwise wait for the interpreter's switch interval of 5 ms each time.
TIME_SLICE_SECONDS = 0.0005
# Number of keys that can be read in the time of one record.
KEYS_PER_RECORD = 32
# Number of runs of a workflow up to which a range reads their keys: some seconds, and about a hundred bytes each.
RANGE_RUNS_MAX = 1_000_000
# A list changes to the keys once rejected records have cost this share of them, and at least this many were rejected.
REJECTED_SHARE = 1 / 8
REJECTED_MIN = 64
# Number of runs in which a search looks for the exact spellings of its texts. It matters only without an index.
SPELLING_EXAMINED_MAX = 2000


@dataclass(frozen=True, slots=True)
class RunSelection:
    """What a request asks for."""

    request: SearchWfRunRequest
    query: RunQuery
    has_query: bool
    """Whether the caller has sent the query, and so expects more than the contract (07/E-5210)."""
    workflows: Collection[str] | None
    """The workflows whose runs can match; None = all."""
    needs_definition: bool = True
    """Whether an unknown workflow is an error."""

    @classmethod
    def of_repair(cls, request: SearchWfRunRequest, statuses: Sequence[LHStatus]) -> RunSelection:
        """Returns the selection of a repair, which may delete the last runs of a deleted workflow."""
        return cls(request, RunQuery(statuses=statuses), True, {request.wf_spec_name}, bool(request.variable_filters))

    @classmethod
    def of(cls, services: DataServices, call: Call, request: SearchWfRunRequest, *, ignores_case: bool) -> RunSelection:
        """Reads the request of a client. `ignores_case` applies if it has no query. Raises RpcError."""
        try:
            extension = extension_of(request)
        except DecodeError as error:
            raise invalid("The query that extends the request is malformed.") from error
        workflows = searched_workflows(services, call, request)
        if extension.HasField("query"):
            return cls(request, extension.query, True, workflows)
        return cls(request, RunQuery(ignores_case=ignores_case or extension.ignores_case), False, workflows)

    @property
    def workflow(self) -> str:
        """The single workflow that the request names; empty if it names none, or an application."""
        name = self.request.wf_spec_name
        return "" if name.startswith(APPLICATION_PREFIX) else name

    @property
    def statuses(self) -> list[int]:
        """The statuses that match."""
        wanted = set(self.query.statuses or ([self.request.status] if self.request.HasField("status") else ()))
        return [status for status in LHStatus.values() if not wanted or status in wanted]

    def has_version(self, major_version: int, revision: int) -> bool:
        """Returns whether runs of this version match (07/W-1)."""
        request = self.request
        if request.HasField("wf_spec_major_version") and major_version != request.wf_spec_major_version:
            return False
        return not request.HasField("wf_spec_revision") or revision == request.wf_spec_revision


def searched_workflows(services: DataServices, call: Call, request: SearchWfRunRequest) -> set[str] | None:
    """Returns the workflows whose runs a client's search, list or count may contain; None = all.

    An on-call engineer finds only the runs of their own applications (08/E-5421).
    """
    named = _named_workflows(services, call, request)
    if call.own_workflows is None:
        return named
    return set(call.own_workflows) if named is None else named & call.own_workflows


def _named_workflows(services: DataServices, call: Call, request: SearchWfRunRequest) -> set[str] | None:
    """Returns the workflows that a request names; None = all.

    An application stands for its workflows, and for the generated workflows that run its tasks as jobs (07/E-4240).
    """
    if not request.wf_spec_name.startswith(APPLICATION_PREFIX):
        return {request.wf_spec_name} if request.wf_spec_name else None
    application = request.wf_spec_name.removeprefix(APPLICATION_PREFIX)
    stored = (Ownership.FromString(entry.value) for entry in services.definitions.all(Kind.OWNERSHIP, call.tenant))
    owned = [(definition.kind, definition.name) for definition in stored if definition.application == application]
    generated = [companion for definition in owned for companion in companions(*definition)]
    return {name for kind, name in owned + generated if kind == "workflow"}


class Candidate(NamedTuple):
    """A run that a search examines."""

    position: Position
    shard: int
    id: WfRunId | None
    """None if the indexes already show that it does not match."""
    untested: Sequence[Condition] = ()


class WfRunSearch:
    """One search: selects candidates from the indexes of each shard, and tests the conditions that these do not cover.

    If a condition is indexed, candidates are the intersection of the indexes of such conditions (and of status and
    parent), whose smallest sets the cost. Otherwise they are all WfRuns of the name, or of the parent.
    The remaining conditions require a read of the candidate's record.
    """

    def __init__(
        self,
        services: DataServices,
        call: Call,
        index: RunIndex,
        selection: RunSelection,
        has_masks: bool | None = None,
        versions: WorkflowVersions | None = None,
    ) -> None:
        """Raises RpcError. With `has_masks`, masked values never match; by default the caller's rights decide.

        `versions` are given for a *probe*, by which another search finds out how runs spell a text.
        """
        request = selection.request
        self._keys = services.keys
        self._rejected = 0
        self._index = index
        self._selection = selection
        self._times = requested_times(request)
        self._parent = request.parent_wf_run_id if request.HasField("parent_wf_run_id") else None
        self._slice_end = time.monotonic() + TIME_SLICE_SECONDS
        self._prefixes: dict[int, list[bytes]] = {}
        is_probe = versions is not None
        if versions is None:
            wf_spec = _require_legal(services, call, index, selection) if selection.needs_definition else None
            versions = WorkflowVersions(services.keys, index, selection.workflow, wf_spec)
        self._versions = versions
        self._conditions = conditions_of(
            request.variable_filters, self._versions, selection.query, is_strict=selection.has_query
        )
        if has_masks is None:
            compared = {name for it in self._conditions for name in self._versions.variable_names(it.declared)}
            has_masks = bool(require_unmasked_access(services, call, index, selection.workflow, compared))
        self.values = RunValues(services, index, has_masks=has_masks)
        self.lenient_filters = [] if is_probe else self._prefer_exact_spellings(services, call)
        """The variables and fields whose filters match a text in another case."""

    def _prefer_exact_spellings(self, services: DataServices, call: Call) -> list[str]:
        """Makes the filter for each text exact if any run has it as written. Returns the others (07/E-6323).

        The other filters do not count, or else a customer without open orders would get those of another one.
        """
        budget = iter(range(SPELLING_EXAMINED_MAX))

        def has_run(name: str, value: VariableValue, *, ignores_case: bool) -> bool | None:
            """Returns None if the budget does not suffice to tell."""
            match = VariableMatch(var_name=name, value=value)
            request = SearchWfRunRequest(wf_spec_name=self._versions.name, variable_filters=[match])
            selection = replace(self._selection, request=request, query=RunQuery(ignores_case=ignores_case))
            probe = WfRunSearch(services, call, self._index, selection, self.values.has_masks, self._versions)
            for candidate in probe.candidates(None, newest_first=True):
                if next(budget, None) is None:
                    return None
                if probe.match(candidate):
                    return True
            return False

        lenient: dict[str, None] = {}
        for condition in self._conditions:
            name = condition.declared.name
            for searched in (searched for searched in condition.values if searched.name):
                # These three texts also stand for values of other types.
                is_exact = searched.value.str in ("null", "true", "false")
                if choices := self._versions.choices(condition.declared):
                    is_exact = is_exact or searched.value.str in choices
                else:
                    is_exact = is_exact or bool(has_run(name, searched.value, ignores_case=False))
                # Among several values, a text that no run has in any case must not count as lenient.
                if not is_exact and len(condition.values) > 1:
                    is_exact = has_run(name, searched.value, ignores_case=True) is False
                if is_exact:
                    searched.name = ""
                else:
                    lenient[name] = None
        return list(lenient)

    def candidates(self, start: Position | None, *, newest_first: bool = False) -> Iterator[Candidate]:
        """Yields the candidates in order from `start` on; with `newest_first` backwards from `start`."""
        start = start or (LAST if newest_first else Position(0, b""))
        if self._parent is not None and self._selection.request.show_full_tree:
            descendants = {found.position: found for found in self._descendants(self._parent)}
            positions = self._in_order(descendants, start, newest_first)
            return (self._child(descendants[position]) for position in positions)
        candidates = self._merged_streams(start, newest_first)
        has_range = any(condition.bounds for condition in self._conditions)
        return self._until_keys_are_quicker(candidates, newest_first) if has_range else candidates

    def count_by_ranges(self, records_max: int) -> int | None:
        """Counts the matches of a search with a range in the indexes.

        Returns None if examining the candidates is quicker, or if more than `records_max` records would be needed.
        """
        searches = self._range_searches
        request = self._selection.request
        if not searches or request.bookmark or request.HasField("wf_spec_major_version"):
            return None
        if any(search.untested for search in searches.values()) or self._has_few_candidates:
            return None
        count = 0
        uncertain: list[tuple[int, Position]] = []
        has_period = self._times != TimeRange()
        for shard, search in searches.items():
            runs = search.find(self._is_restricted())
            count += sum(map(self._is_in_period, _positions(runs.certain))) if has_period else len(runs.certain)
            uncertain += ((shard, position) for position in _positions(runs.uncertain) if self._is_in_period(position))
        if len(uncertain) > records_max:
            return None
        return count + sum(self.match_at(shard, position) is not None for shard, position in uncertain)

    def _until_keys_are_quicker(self, candidates: Iterator[Candidate], newest_first: bool) -> Iterator[Candidate]:
        """Yields the candidates until many were rejected, and then only those that the ranges admit."""
        for candidate in candidates:
            is_wasteful = self._rejected >= REJECTED_MIN and (
                self._rejected * KEYS_PER_RECORD >= self._stored_runs * REJECTED_SHARE
            )
            if is_wasteful and self._range_searches and not self._has_few_candidates:
                streams = [self._by_ranges(shard, candidate.position, newest_first) for shard in self._index.shards]
                yield from heapq.merge(*streams, key=lambda candidate: candidate.position, reverse=newest_first)
                return
            yield candidate

    def _by_ranges(self, shard: int, start: Position, newest_first: bool) -> Iterator[Candidate]:
        search = self._range_searches[shard]
        runs = search.find(self._is_restricted())
        first = start.suffix
        remaining = (it for it in runs.certain | runs.uncertain if (it <= first if newest_first else it >= first))
        for position in filter(self._is_in_period, _positions(sorted(remaining, reverse=newest_first))):
            is_certain = position.suffix in runs.certain
            yield self._look_up(shard, position, search.untested if is_certain else self._conditions)

    @cached_property
    def _range_searches(self) -> dict[int, RangeSearch]:
        """The search of each shard; empty unless the indexes of all shards serve a range."""
        has_range = any(condition.bounds for condition in self._conditions)
        # The index has the unmasked values, and the children of one parent are quicker to read.
        if not has_range or self.values.has_masks or self._parent is not None or self._stored_runs > RANGE_RUNS_MAX:
            return {}
        searches = {}
        for shard in self._index.shards:
            values = ValueIndex(self._keys, self._index, shard, self._versions)
            prefixes = self._run_prefixes(shard)
            searches[shard] = RangeSearch(self._index, shard, values, self._versions, self._conditions, prefixes)
        return searches if all(search.ranges for search in searches.values()) else {}

    @cached_property
    def _has_few_candidates(self) -> bool:
        """Whether the other filters leave so few runs that their records are read sooner than the keys of all runs."""
        has_value = any(not condition.bounds for condition in self._conditions)
        if not (has_value or self._is_restricted() or self._times != TimeRange()):
            return False
        for count, _ in enumerate(self._merged_streams(LAST, newest_first=True), 1):
            if count * KEYS_PER_RECORD >= self._stored_runs:
                return False
            self._share_lock()
        return True

    @cached_property
    def _stored_runs(self) -> int:
        views = map(self._index.view, self._index.shards)
        days = counts_in(self._keys, views, self._index.tenant, self._versions.name)
        return sum(sum(day.counts.runs.values()) for day in days)

    def _is_restricted(self) -> bool:
        """Returns whether the status or the caller's rights exclude runs of the workflow."""
        return self._has_status_filter() or self._versions.name not in (self._selection.workflows or ())

    def match(self, candidate: Candidate) -> WfRunId | None:
        """Returns the id of a candidate if it passes all filters."""
        self._share_lock()
        # The index has the unmasked values, so with masks every condition is tested again on the record.
        untested = self._conditions if self.values.has_masks else candidate.untested
        is_match = candidate.id is not None and self.values.satisfy(
            candidate.shard, candidate.id, untested, self._versions
        )
        self._rejected += not is_match
        return candidate.id if is_match else None

    def match_at(self, shard: int, position: Position) -> WfRunId | None:
        """Returns the id of the run at this position if it passes all filters."""
        return self.match(self._look_up(shard, position, self._conditions)) if self._is_in_period(position) else None

    def _share_lock(self) -> None:
        """Releases the global lock for a moment if the time slice has ended."""
        if time.monotonic() > self._slice_end:
            time.sleep(0)
            self._slice_end = time.monotonic() + TIME_SLICE_SECONDS

    def _merged_streams(self, start: Position, newest_first: bool) -> Iterator[Candidate]:
        streams = [stream for shard in self._index.shards for stream in self._streams(shard, start, newest_first)]
        return heapq.merge(*streams, key=lambda candidate: candidate.position, reverse=newest_first)

    def _streams(self, shard: int, start: Position, newest_first: bool) -> list[Iterator[Candidate]]:
        """Returns ordered streams that together have each matching run of a shard once.

        Older runs are in another index, which is not ordered by their starts (see `value_index.py`). They are sorted in
        memory and form a second stream. If no condition has few enough of them, all runs are scanned instead.
        """
        values = ValueIndex(self._keys, self._index, shard, self._versions)
        older = {condition: values.older_runs(condition) for condition in self._conditions if values.covers(condition)}
        sortable = {condition: runs for condition, runs in older.items() if runs is not None}
        if not sortable:
            return [self._scan(shard, start, newest_first)]
        in_all = set.intersection(*({run.position.id for run in runs} for runs in sortable.values()))
        common = [run for run in min(sortable.values(), key=len) if run.position.id in in_all]
        others = [condition for condition in self._conditions if condition not in sortable]
        positions = self._in_order(values.starts_of(common), start, newest_first)
        indexed = {condition: values.prefixes(condition) for condition in older}
        return [
            self._intersection(shard, indexed, start, newest_first),
            (self._look_up(shard, position, others) for position in positions),
        ]

    def _scan(self, shard: int, start: Position, newest_first: bool) -> Iterator[Candidate]:
        """Yields all runs of the workflows in the wanted statuses, or all children of the parent."""
        if self._parent is not None:
            return map(self._child, self._source(shard, [self._children_of(self._parent)], newest_first)(start))
        entries = self._source(shard, self._run_prefixes(shard), newest_first)(start)
        return (self._candidate(shard, found.position, decode(found.value), self._conditions) for found in entries)

    def _intersection(
        self, shard: int, indexed: dict[Condition, list[bytes]], start: Position, newest_first: bool
    ) -> Iterator[Candidate]:
        """Yields the runs that the indexes of these conditions, the statuses and the parent have in common."""
        untested = [condition for condition in self._conditions if condition not in indexed]
        of_runs = [] if self._parent is None else [[self._children_of(self._parent)]]
        # The entry of a variable keeps its version when the run migrates, so a filter by version needs the run's entry.
        if self._is_restricted() or self._selection.request.HasField("wf_spec_major_version"):
            of_runs.append(self._run_prefixes(shard))
        sources = [self._source(shard, prefixes, newest_first) for prefixes in (*indexed.values(), *of_runs)]
        for position, entries in intersection_steps(sources, start, newest_first=newest_first):
            # No entries mean that some index lacks this position. The entries are in the order of `sources`.
            if not entries:
                yield Candidate(position, shard, None)
            elif of_runs:
                yield self._candidate(shard, position, decode(entries[-1].value), untested)
            else:
                yield Candidate(position, shard, VariableId.FromString(decode(entries[0].value).id).wf_run_id, untested)

    def _source(self, shard: int, prefixes: list[bytes], newest_first: bool) -> Source:
        return partial(self._index.entries_in, shard, prefixes, self._times, newest_first=newest_first)

    def _child(self, found: FoundEntry) -> Candidate:
        """Entries of children are only by parent, so name and status are looked up (07/W-4)."""
        if self._selection.workflows is None and not self._has_status_filter():
            return self._candidate(found.shard, found.position, decode(found.value), self._conditions)
        return self._look_up(found.shard, found.position, self._conditions)

    def _look_up(self, shard: int, position: Position, untested: Sequence[Condition]) -> Candidate:
        """Returns the candidate for a run whose name, status and parent are not known to match."""
        for prefix in self._run_prefixes(shard) if self._has_parent(position) else ():
            if (entry := self._index.value_at(shard, prefix, position)) is not None:
                return self._candidate(shard, position, entry, untested)
        return Candidate(position, shard, None)

    def _candidate(self, shard: int, position: Position, run: IndexEntry, untested: Sequence[Condition]) -> Candidate:
        has_version = self._selection.has_version(run.major_version, run.revision)
        return Candidate(position, shard, WfRunId.FromString(run.id) if has_version else None, untested)

    def _has_status_filter(self) -> bool:
        return bool(self._selection.query.statuses) or self._selection.request.HasField("status")

    def _has_parent(self, position: Position) -> bool:
        if self._parent is None:
            return True
        below = position.id.removeprefix(f"{run_name(self._parent)}_".encode())
        return below != position.id and (self._selection.request.show_full_tree or b"_" not in below)

    def _is_in_period(self, position: Position) -> bool:
        return self._times.earliest_ms <= position.time_ms <= self._times.latest_ms

    def _in_order(self, positions: Iterable[Position], start: Position, newest_first: bool) -> list[Position]:
        remaining = (position for position in positions if (position <= start if newest_first else position >= start))
        return sorted(filter(self._is_in_period, remaining), reverse=newest_first)

    def _run_prefixes(self, shard: int) -> list[bytes]:
        """Returns the prefixes of the runs of the searched workflows (07/W-3) in the wanted statuses."""
        if shard not in self._prefixes:
            statuses = list(map(str, self._selection.statuses))
            if self._selection.workflows is None:
                endings = tuple(TEXT_END + status.encode() + TEXT_END for status in statuses)
                prefixes = [prefix for prefix in self._index.run_prefixes(shard) if prefix.endswith(endings)]
            else:
                names = sorted(self._selection.workflows)
                prefixes = [self._index.prefix(Index.WF_RUN, name, status) for name in names for status in statuses]
            self._prefixes[shard] = prefixes
        return self._prefixes[shard]

    def _children_of(self, parent: WfRunId) -> bytes:
        return self._index.prefix(Index.CHILD, run_name(parent))

    def _descendants(self, parent: WfRunId) -> Iterator[FoundEntry]:
        """Yields all descendants, at any depth (07/W-6)."""
        parents = [parent]
        while parents:
            for child in self._index.entries([self._children_of(parents.pop())], TimeRange()):
                parents.append(WfRunId.FromString(decode(child.value).id))
                yield child


def _positions(suffixes: Iterable[bytes]) -> Iterator[Position]:
    return (Position(TIME.unpack_from(suffix)[0], suffix[TIME.size :]) for suffix in suffixes)


def _require_legal(services: DataServices, call: Call, index: RunIndex, selection: RunSelection) -> WfSpec | None:
    """Performs the checks of 07/W-2 in order; returns the WfSpec that the request names, if it still exists."""
    request, name = selection.request, selection.workflow
    major = request.wf_spec_major_version if request.HasField("wf_spec_major_version") else None
    revision = request.wf_spec_revision if request.HasField("wf_spec_revision") else None
    if not name:
        if major is not None or revision is not None:
            raise invalid("Cannot search by version without wfSpecName: set wf_spec_name.")
        if request.variable_filters:
            raise invalid("Cannot filter by variables without wfSpecName: set wf_spec_name.")
        return None
    if revision is not None and major is None:
        raise invalid("Cannot search by revision without wfSpecMajorVersion: set wf_spec_major_version.")
    if (wf_spec := resolve(services, call, name, major, revision)) is not None:
        return wf_spec
    days = counts_in(services.keys, map(index.view, index.shards), call.tenant, name)
    if any(selection.has_version(day.major_version, day.revision) and any(day.counts.runs.values()) for day in days):
        return None
    raise invalid(f"Couldn't find wfSpec '{name}' in the version given.")
