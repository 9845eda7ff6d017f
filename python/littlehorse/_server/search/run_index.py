"""Reads index entries of all run shards. The stores are flushed first, so a search sees every acknowledged write
(07/S-9)."""

from __future__ import annotations

import contextlib
import heapq
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import IntEnum
from typing import Any, NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._connection.admin.admin_pb2 import WfRunRow
from littlehorse._server.data_services import DataServices
from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.errors import invalid
from littlehorse._server.internal.record_pb2 import IndexEntry
from littlehorse._server.search.store_views import open_stores
from littlehorse._server.search.tree_lookup import shards_of_tree
from littlehorse._text.run_ids import run_id_of
from littlehorse.model import LHStatus, NodeRun, TaskRun, TaskRunId, Variable, WfRun, WfRunId
from littlehorse.shard.scan import (
    FORMAT,
    PAGE_BYTES_MAX,
    TIME_MS_MAX,
    FoundEntry,
    Position,
    TimeRange,
    View,
    encode_position,
    merge,
    result_bytes,
)

# Value of an index entry whose key has all information: that of a TaskRun (see rust/lh_machine/src/index.rs).
EMPTY_VALUE = b"\x02"

# Terminator of a text in a key (`TEXT_END` in rust/lh_machine/src/key.rs).
TEXT_END = b"\0\1"

# A WfRun and the NodeRuns of its row, which is what a list of runs shows of it. Each thread's current NodeRun is last.
RunWithNodes = tuple[WfRun, list[NodeRun]]


class Index(IntEnum):
    """Kinds of index; the numbers are those of `IndexKind` in rust/lh_machine/src/key.rs."""

    WF_RUN = 1
    TASK_RUN = 2
    VARIABLE = 3
    CHILD = 4
    EXTERNAL_EVENT_NODE = 5
    EXTERNAL_EVENT = 20
    WORKFLOW_EVENT = 21
    USER_TASK_RUN = 30
    CORRELATED_EVENT = 50
    TAKEN_EVENTS = 51
    SCHEDULED_WF_RUN = 60
    TITLE = 70
    FAILED_HANDLER = 71
    RUN_VALUE = 72
    SIGNATURE = 80
    LEGAL_HOLD = 81
    CASE = 90
    RELEASED_BLOB = 100


@dataclass(frozen=True, slots=True)
class SearchPage:
    """One page of a search: its entries, their shards, and the start of the next page (None = there is none)."""

    entries: list[IndexEntry]
    shards: list[int]
    bookmark: bytes | None


class StartedRun(NamedTuple):
    """A WfRun, and when it has started."""

    shard: int
    start_ms: int
    id: WfRunId


class RunIndex:
    """The indexes of one tenant in all run shards, as of the start of the search."""

    def __init__(self, services: DataServices, tenant: str, views: dict[int, View]) -> None:
        self._services = services
        self._tenant = tenant
        self._views = views

    def prefix(self, index: Index, *components: str) -> bytes:
        """Returns the prefix of the entries of an index with these components."""
        return self._services.keys.index_prefix(self._tenant, index, list(components))

    def entries(self, prefixes: list[bytes], times: TimeRange, start: Position | None = None) -> Iterator[FoundEntry]:
        """Yields the entries under these prefixes in all shards, by created time, then id (07/S-5)."""
        return merge(self._views, prefixes, times, start)

    @property
    def tenant(self) -> str:
        """Tenant of the runs."""
        return self._tenant

    @property
    def shards(self) -> list[int]:
        """Numbers of all run shards."""
        return list(self._views)

    def entries_in(
        self,
        shard: int,
        prefixes: list[bytes],
        times: TimeRange,
        start: Position | None,
        *,
        newest_first: bool = False,
    ) -> Iterator[FoundEntry]:
        """Yields the same as `entries` for one shard; with `newest_first` backwards from `start`."""
        return merge({shard: self._views[shard]}, prefixes, times, start, newest_first=newest_first)

    def run_record(self, shard: int, wf_run_id: WfRunId) -> bytes | None:
        """Returns the stored record of a WfRun in this shard, for `variable_in` of the key layout; None if there is
        none."""
        key = self._services.keys.run_key(self._tenant, wf_run_id.SerializeToString())
        record = self._views[shard].get(key)
        return None if record is None else whole_record(self._services.keys, self._views[shard], key, record)

    def run_row(self, shard: int, wf_run_id: WfRunId) -> WfRunRow | None:
        """Returns a WfRun in this shard as a row of a list; None if there is none."""
        record = self.run_record(shard, wf_run_id)
        parts = None if record is None else self._services.keys.run_row(record)
        if parts is None:
            return None
        row = WfRunRow()
        row.wf_run.MergeFromString(parts.wf_run)
        row.variables.extend(map(Variable.FromString, parts.variables))
        row.node_runs.extend(map(NodeRun.FromString, parts.node_runs))
        row.task_runs.extend(map(TaskRun.FromString, parts.task_runs))
        return row

    def view(self, shard: int) -> View:
        """Returns the view of a shard that this index reads."""
        return self._views[shard]

    def shards_of(self, wf_run_id: WfRunId) -> Iterator[int]:
        """Yields the shards that may have a WfRun, the most likely first."""
        return shards_of_tree(self._services, self._tenant, wf_run_id)

    def find_run_record(self, wf_run_id: WfRunId) -> bytes | None:
        """Returns the stored record of a WfRun wherever it is; None if there is none."""
        shards = self.shards_of(wf_run_id)
        return next(filter(None, (self.run_record(shard, wf_run_id) for shard in shards)), None)

    def find_run(self, wf_run_id: WfRunId) -> RunWithNodes | None:
        """Returns a WfRun with the NodeRuns of its row, wherever it is; None if there is none."""
        return run_with_nodes(self._services.keys, self.find_run_record(wf_run_id))

    def message(self, shard: int, key: bytes) -> bytes:
        """Returns the message in the record under this key; nothing if there is none."""
        keys, view = self._services.keys, self._views[shard]
        record = view.get(key)
        found = None if record is None else keys.message_in(key, whole_record(keys, view, key, record))
        return b"" if found is None else found[1]

    def wf_specs(self, shard: int, name: str) -> Iterator[bytes]:
        """Yields the stored SpecRecords of all WfSpecs that a run of this name may use, perhaps also deleted ones."""
        for prefix in self._services.keys.wf_spec_prefixes(self._tenant, name):
            # Version numbers and the numbers of hidden WfSpecs have eight bytes.
            for _, value in self._views[shard].scan(prefix, prefix + b"\xff" * 9):
                yield value

    def runs_by_start(self, latest_ms: int, *, with_completed: bool) -> Iterator[StartedRun]:
        """Yields the WfRuns that have started until then, the oldest first."""
        times = TimeRange(latest_ms=latest_ms)
        completed = TEXT_END + str(LHStatus.COMPLETED).encode() + TEXT_END
        runs = []
        for shard, view in self._views.items():
            prefixes = [it for it in self.run_prefixes(shard) if with_completed or not it.endswith(completed)]
            runs.append(merge({shard: view}, prefixes, times, None))
        for found in heapq.merge(*runs, key=lambda found: found.position):
            yield StartedRun(found.shard, found.position.time_ms, WfRunId.FromString(read(found).id))

    def run_prefixes(self, shard: int) -> list[bytes]:
        """Returns the prefixes of the entries of WfRuns in a shard: one for each WfSpec and status that occur."""
        everything = self.prefix(Index.WF_RUN)
        prefixes: list[bytes] = []
        start = everything
        while (found := next(self._views[shard].scan(start, everything + b"\xff"), None)) is not None:
            key = found[0]
            end_of_name = key.index(TEXT_END, len(everything)) + len(TEXT_END)
            prefixes.append(key[: key.index(TEXT_END, end_of_name) + len(TEXT_END)])
            # Times have eight bytes, and ids are text without the byte 0xFF.
            start = prefixes[-1] + b"\xff" * 9
        return prefixes

    def node_runs(self, shard: int, wf_run_id: WfRunId, status: int) -> Iterator[tuple[Position, bytes]]:
        """Yields positions and serialized ids of the NodeRuns of a WfRun in this status, in no order."""
        keys = self._services.keys
        first = keys.run_key(self._tenant, wf_run_id.SerializeToString())
        # The records of a run have keys that differ in their kind, which is less than any character of an id.
        end = first[:-1] + b" "
        for key, value in self._views[shard].scan(first, end):
            record = with_large_values(keys, self._views[shard], key, value)
            for entry in keys.node_runs_in(key, record, status):
                yield Position(entry.arrival_ms, entry.id_text.encode()), entry.id

    def value_at(self, shard: int, prefix: bytes, position: Position) -> IndexEntry | None:
        """Returns the entry under this prefix for the object at `position`; None if it is not indexed there."""
        value = self._views[shard].get(prefix + position.suffix)
        return None if value is None else decode(value)


@contextlib.contextmanager
def open_index(services: DataServices, tenant: str, *, is_exact: bool = True) -> Iterator[RunIndex]:
    """Opens the indexes of all run shards; `is_exact` as for `open_stores`."""
    with open_stores(services, is_exact=is_exact) as views:
        yield RunIndex(services, tenant, views)


def run_with_nodes(keys: KeyLayout, record: bytes | None) -> RunWithNodes | None:
    """Returns the WfRun in a record with the NodeRuns of its row; None if there is none."""
    row = None if record is None else keys.run_row(record)
    return None if row is None else (WfRun.FromString(row.wf_run), list(map(NodeRun.FromString, row.node_runs)))


def whole_record(keys: KeyLayout, view: View, key: bytes, record: bytes) -> bytes:
    """Returns the record under this key with all of its data, some of which large runs have in other records."""
    record = with_large_values(keys, view, key, record)
    parts = {part: view.get(part) for part in keys.archived_part_keys(key, record)}
    if not parts:
        return record
    found = [with_large_values(keys, view, part, value) for part, value in parts.items() if value is not None]
    return keys.join_run_record(record, found)


def with_large_values(keys: KeyLayout, view: View, key: bytes, record: bytes) -> bytes:
    """Returns the record under this key with its large values, which have records of their own."""
    values = keys.large_value_keys(key, record)
    return keys.insert_large_values(record, [view.get(value) for value in values]) if values else record


def decode(value: bytes) -> IndexEntry:
    """Parses a stored index entry. Raises ValueError if its format is unknown to this version."""
    if not value.startswith(FORMAT):
        raise ValueError(f"index entry of unknown format {value[:1]!r}")
    return IndexEntry.FromString(value[len(FORMAT) :])


def read(found: FoundEntry) -> IndexEntry:
    """Returns the content of an entry. Raises ValueError like `decode`."""
    if found.value != EMPTY_VALUE:
        return decode(found.value)
    path, _, guid = found.position.id.decode().partition("/")
    task_run_id = TaskRunId(wf_run_id=run_id_of(path), task_guid=guid)
    return IndexEntry(id=task_run_id.SerializeToString(), time_ms=found.position.time_ms)


def page_of(found: Iterator[FoundEntry], limit: int, accept: Callable[[FoundEntry, IndexEntry], bool]) -> SearchPage:
    """Returns the first `limit` accepted entries, and a bookmark only if another entry follows (07/S-3).

    The page is shorter if its ids have more than `PAGE_BYTES_MAX`.
    """
    entries: list[IndexEntry] = []
    shards: list[int] = []
    page_bytes = 0
    for candidate in found:
        entry = read(candidate)
        if not accept(candidate, entry):
            continue
        page_bytes += result_bytes(len(entry.id))
        if len(entries) == limit or page_bytes > PAGE_BYTES_MAX:
            return SearchPage(entries, shards, encode_position(candidate.position))
        entries.append(entry)
        shards.append(candidate.shard)
    return SearchPage(entries, shards, None)


def time_range(earliest: Timestamp | None, latest: Timestamp | None) -> TimeRange:
    """Returns the range of created times of a request, in whole ms and inclusive (07/S-7).

    Raises INVALID_ARGUMENT if a value is not a valid Timestamp (its nanos or seconds are out of range).
    """
    return TimeRange(
        earliest_ms=0 if earliest is None else max(_milliseconds(earliest), 0),
        latest_ms=TIME_MS_MAX if latest is None else _milliseconds(latest),
    )


def requested_times(request: Any) -> TimeRange:
    """Returns the `time_range` of a search with `earliest_start` and `latest_start`."""
    return time_range(
        *(getattr(request, it) if request.HasField(it) else None for it in ("earliest_start", "latest_start"))
    )


def _milliseconds(time: Timestamp) -> int:
    try:
        return time.ToMilliseconds()
    except ValueError as error:
        raise invalid(f"A bound of the search is not a valid time: {error}") from error
