"""Counts failed WfRuns by step and cause.

The server keeps sums in memory, so its memory depends on the number of causes, not on the number of runs. It adds up a
day again when its run counts have changed. Other days are not read at all.

A failure counts by its own time. Runs are stored by the day of their start, so all days are examined; failures from
before the requested time are not kept.

A `_Day` has the sums for the runs of one WfSpec version that started on one day in one shard. Its record of run counts
serves as a version stamp: the sums are up to date if `_Day.counts` equals the stored record. A request has limited
time, so it handles the outdated days in two passes:

1. `_examine_newest` adds the few newest failures of each day to the old sums, so that a new cause appears at once.
2. `_examine` adds up the whole day again in an `_Examination`, which later requests continue. Its sums replace the old
   sums when it is complete. Until then, `known_groups` combines both, and `left_out` counts the missing runs.
"""

from __future__ import annotations

import itertools
import sys
import threading
import time
import zlib
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from littlehorse._connection.admin.run_outcome_pb2 import RunOutcome
from littlehorse._definitions.spec_extensions import RAISE
from littlehorse._runs.story.outcome import cause_id, outcome_of, root_failure
from littlehorse._server.data_services import DataServices
from littlehorse._server.engine_values import StartKey
from littlehorse._server.internal.record_pb2 import RunCounts
from littlehorse._server.search.run_index import Index, RunIndex, decode, run_with_nodes
from littlehorse._server.search.store_views import open_stores
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse.model import ERROR, EXCEPTION, LHStatus, NodeRun, WfRun, WfRunId
from littlehorse.shard.scan import FORMAT, Position, TimeRange, View

DAY_MS = 24 * 60 * 60 * 1000
# How long a request examines failures, in seconds. The next requests continue.
EXAMINATION_SECONDS = 0.25
# Before that, it examines this number of the newest failures of each changed day, for at most this time. So a new
# cause appears at once, however many older failures are still to be examined.
NEWEST = 10
NEWEST_SECONDS = 0.1
# Number of the failures that are remembered, so that the next examination need not decode their records.
REMEMBERED_MAX = 20_000
# Number of the groups of a day from which further causes of a step count as one. Errors without a class may all differ.
GROUPS_MAX = 1_000
OTHER_CAUSES = "(other errors)"
_FAILED = (ERROR, EXCEPTION)


class ThreadPosition(NamedTuple):
    """Where a thread stands that has not completed."""

    thread_spec: str
    node: str
    status: LHStatus


@dataclass(frozen=True, slots=True)
class Cause:
    """What failed WfRuns have in common."""

    wf_spec: str
    status: LHStatus
    step: str
    failure_name: str
    cause: str

    @property
    def id(self) -> str:
        """The short id, which repairs take."""
        return cause_id(self.wf_spec, self.step, self.failure_name, self.cause)


@dataclass(frozen=True, slots=True)
class Failure:
    """The failure of one WfRun. `record_hash` changes when the WfRun is rescued and fails again."""

    record_hash: int
    cause: Cause | None
    run: str
    ended_ms: int
    message: str
    positions: tuple[ThreadPosition, ...] = ()
    """Where its threads have failed. An exception that was raised again counts where it came from (03/E-1003)."""
    counted: tuple[ThreadPosition, ...] = ()
    """The current nodes of its threads, under which the run counts have it; empty if they equal `positions`."""
    original_cause_id: str = ""
    """The cause of the child run whose failure it has passed on."""
    is_taken_over: bool = False
    """Whether a rerun has taken its place, so that it needs no repair."""
    wraps_error: bool = False
    """Whether it is a business exception that a technical error has caused (03/E-2404)."""


@dataclass(slots=True)
class CauseCount:
    """The number of WfRuns with the same cause, their first and their last end, and the last of them."""

    runs: int
    first_ms: int
    last: Failure

    def add(self, runs: int, first_ms: int, last: Failure) -> None:
        """Adds further WfRuns."""
        self.runs += runs
        self.first_ms = min(self.first_ms, first_ms)
        if last.ended_ms >= self.last.ended_ms:
            self.last = last


class _GroupKey(NamedTuple):
    """What the failures of a group share. Runs that count for no cause have the default values."""

    cause: Cause | None = None
    ended_day: int = 0
    is_taken_over: bool = False


@dataclass(slots=True)
class FailureGroup(CauseCount):
    """The sums of failures with the same `_GroupKey`."""

    positions: Counter[ThreadPosition] = field(default_factory=Counter)
    corrections: Counter[ThreadPosition] = field(default_factory=Counter)
    """What to add to the run counts, so that an exception that was raised again counts where it came from."""


_Groups = dict[_GroupKey, FailureGroup]


class LateFailures(NamedTuple):
    """Failed WfRuns that have started before the first requested day."""

    started: StartKey
    status: LHStatus
    runs: int
    positions: Counter[ThreadPosition]


@dataclass(slots=True)
class FailureTotals:
    """The failures since some day."""

    causes: dict[Cause, CauseCount] = field(default_factory=dict)
    late: list[LateFailures] = field(default_factory=list)
    corrections: list[tuple[StartKey, Counter[ThreadPosition]]] = field(default_factory=list)
    """The `FailureGroup.corrections` of the other WfRuns."""
    taken_over: int = 0
    """Number of WfRuns in ERROR that are not in `causes`, because reruns have taken their place."""
    left_out: int = 0
    """Number of failed WfRuns that have not been examined yet."""


@dataclass(slots=True)
class _Examination:
    """A pass over the failures of a day, which may take several requests."""

    counts: bytes
    """The record of the run counts when it began."""
    groups: _Groups = field(default_factory=dict)
    """The failures up to `last`."""
    last: Position | None = None


@dataclass(slots=True)
class _Day:
    """The failures of a WfSpec version in one shard, of WfRuns that started on one day.

    `counts` is the record of the run counts that they match; empty if some have not been examined yet.
    """

    counts: bytes = b""
    groups: _Groups = field(default_factory=dict)
    """The result of the latest complete examination, and the newest failures since."""
    examination: _Examination | None = None
    since_ms: int = 0
    """Earlier failures count for no cause."""
    examined_at: float = 0.0
    """Monotonic time at which the latest complete examination ended."""
    newest_counts: bytes = b""
    """The record of the run counts when the newest failures were last examined."""

    def known_groups(self) -> _Groups:
        """Returns `groups`, or for each group the sums of the current examination once it has found more runs."""
        known = dict(self.groups)
        for key, group in self.examination.groups.items() if self.examination else ():
            earlier = known.get(key, group)
            if group.runs >= earlier.runs:
                known[key] = replace(group, last=max(group.last, earlier.last, key=lambda it: it.ended_ms))
        return known

    def key_of(self, failure: Failure, groups: _Groups) -> _GroupKey:
        """Returns the key under which a failure is added to `groups`."""
        if failure.cause is None or failure.ended_ms < self.since_ms:
            return _GroupKey()
        key = _GroupKey(failure.cause, failure.ended_ms // DAY_MS, failure.is_taken_over)
        if key in groups or len(groups) < GROUPS_MAX:
            return key
        return key._replace(cause=replace(failure.cause, cause=OTHER_CAUSES))


@dataclass(frozen=True, slots=True)
class _DayReader:
    """Reads the failures that one record of run counts covers. `remembered` is shared by all days."""

    services: DataServices
    index: RunIndex
    shard: int
    key: bytes
    remembered: dict[int, Failure]

    def entries(self, start: Position | None, *, newest_first: bool) -> Iterator[tuple[Position, bytes | None]]:
        """Yields the positions of the day's failed WfRuns, each with its id, or None if it has another version."""
        started = self.services.keys.parse_counts_key(self.key)
        times = TimeRange(started.day * DAY_MS, (started.day + 1) * DAY_MS - 1)
        prefixes = [self.index.prefix(Index.WF_RUN, started.wf_spec, str(status)) for status in _FAILED]
        for found in self.index.entries_in(self.shard, prefixes, times, start, newest_first=newest_first):
            entry = decode(found.value)
            has_version = (entry.major_version, entry.revision) == (started.major_version, started.revision)
            yield found.position, entry.id if has_version else None

    def failure(self, id: bytes | None) -> Failure | None:
        """Returns the failure of a WfRun; None if there is no such run."""
        record = None if id is None else self.index.run_record(self.shard, WfRunId.FromString(id))
        if id is None or record is None:
            return None
        # The cache is direct-mapped: a run displaces the run that has the same slot of the cache. Evicting the oldest
        # entry instead would keep nothing useful in a scan that is longer than the cache.
        slot = zlib.crc32(id) % REMEMBERED_MAX
        if slot not in self.remembered or self.remembered[slot].record_hash != hash(record):
            wf_spec = self.services.keys.parse_counts_key(self.key).wf_spec
            self.remembered[slot] = _failure(self.services, self.index, self.shard, wf_spec, record)
        return self.remembered[slot]


class _DayKey(NamedTuple):
    """The identity of a record of run counts."""

    tenant: str
    shard: int
    counts_key: bytes


class FailureCounts:
    """The failures of all tenants, as of the latest request."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._days: dict[_DayKey, _Day] = {}
        self._remembered: dict[int, Failure] = {}

    def by_cause(
        self,
        services: DataServices,
        tenant: str,
        wf_spec: str | None,
        first_day: int,
        without: Collection[int] = (),
        *,
        only_late: bool = False,
        workflows: Collection[str] | None = None,
    ) -> FailureTotals:
        """Counts the WfRuns that failed on `first_day` (days since the epoch) or later, except in shards `without`.

        With `only_late`, only runs that started before `first_day` are examined and counted.
        With `workflows`, only the runs of these workflows are.
        """
        since_ms = first_day * DAY_MS
        with self._lock, open_stores(services, is_exact=False, without=without) as views:
            index = RunIndex(services, tenant, views)
            found = _failed_days(services, views, services.keys.counts_prefix(tenant, wf_spec))
            if wf_spec is None:
                present = {_DayKey(tenant, row.shard, row.key) for row in found}
                self._days = {key: day for key, day in self._days.items() if key in present or key.tenant != tenant}
            if workflows is not None:
                found = [row for row in found if row.started.wf_spec in workflows]
            if only_late:
                found = [row for row in found if row.started.day < first_day]
            days = {row: self._day(_DayKey(tenant, row.shard, row.key), since_ms) for row in found}
            # The requested days come first. Earlier days take turns, so that a day that keeps changing holds up no
            # other day.
            found.sort(key=lambda row: days[row].examined_at if row.started.day < first_day else -1)
            until = time.monotonic() + NEWEST_SECONDS
            for row in found:
                day = days[row]
                if row.counts not in (day.counts, day.newest_counts) and time.monotonic() <= until:
                    _examine_newest(_DayReader(services, index, row.shard, row.key, self._remembered), day)
                    day.newest_counts = row.counts
            until, totals = time.monotonic() + EXAMINATION_SECONDS, FailureTotals()
            for row in found:
                day = days[row]
                if day.counts != row.counts:
                    examination = day.examination = day.examination or _Examination(row.counts)
                    reader = _DayReader(services, index, row.shard, row.key, self._remembered)
                    if not _examine(reader, day, examination, until):
                        known = sum(group.runs for group in day.known_groups().values())
                        totals.left_out += max(row.failed - known, 0)
                _add_up(totals, day, row.started, first_day)
            return totals

    def _day(self, key: _DayKey, since_ms: int) -> _Day:
        """Returns the state of a day, or a new one if it lacks failures of the requested time."""
        # Another request may include one more day, because the clock of its client differs.
        kept_ms = since_ms - DAY_MS
        day = self._days.get(key)
        if day is None or since_ms < day.since_ms:
            day = self._days[key] = _Day(since_ms=kept_ms)
        elif kept_ms > day.since_ms:
            day.since_ms = kept_ms
            _forget_causes(day.groups, kept_ms // DAY_MS)
        return day


class _FailedDay(NamedTuple):
    """A record of run counts that has failures."""

    shard: int
    key: bytes
    started: StartKey
    counts: bytes
    failed: int


def _failed_days(services: DataServices, views: dict[int, View], prefix: bytes) -> list[_FailedDay]:
    """Returns the run counts with failures, the latest day first."""
    rows = []
    for shard, view in views.items():
        # Keys of a WfSpec continue with twelve bytes, as in `run_counts`.
        for key, value in view.scan(prefix, prefix + b"\xff" * 13):
            runs = RunCounts.FromString(value.removeprefix(FORMAT)).runs
            if failed := sum(runs.get(status, 0) for status in _FAILED):
                rows.append(_FailedDay(shard, key, services.keys.parse_counts_key(key), value, failed))
    return sorted(rows, key=lambda row: (-row.started.day, row.shard, row.key))


def _forget_causes(groups: _Groups, first_day: int) -> None:
    """Keeps only the number of the failures before this day."""
    for key in [key for key in groups if key.cause is not None and key.ended_day < first_day]:
        group = groups.pop(key)
        groups.setdefault(_GroupKey(), FailureGroup(0, group.first_ms, group.last)).runs += group.runs


def _add(groups: _Groups, key: _GroupKey, failure: Failure) -> None:
    group = groups.get(key)
    if group is None:
        group = groups[key] = FailureGroup(0, failure.ended_ms, failure)
    group.add(1, failure.ended_ms, failure)
    group.positions.update(failure.positions)
    if failure.counted:
        group.corrections.update(failure.positions)
        group.corrections.subtract(failure.counted)


def _examine_newest(reader: _DayReader, day: _Day) -> None:
    """Adds the newest failures of a day before its examination reaches them."""
    newest = itertools.islice(reader.entries(None, newest_first=True), NEWEST)
    failures = filter(None, (reader.failure(id) for _, id in newest))
    for failure in sorted(failures, key=lambda it: it.ended_ms):
        key = day.key_of(failure, day.groups)
        # Only a failure after the last of its group is certainly not counted yet.
        if key not in day.groups or failure.ended_ms > day.groups[key].last.ended_ms:
            _add(day.groups, key, failure)


def _examine(reader: _DayReader, day: _Day, examination: _Examination, until: float) -> bool:
    """Continues to add up the failures of a day from the store; returns whether all have been examined."""
    for position, id in reader.entries(examination.last, newest_first=False):
        if position == examination.last:
            continue
        if time.monotonic() > until:
            return False
        failure = reader.failure(id)
        examination.last = position
        if failure is not None:
            _add(examination.groups, day.key_of(failure, examination.groups), failure)
    day.counts, day.groups, day.examination = examination.counts, examination.groups, None
    day.examined_at = time.monotonic()
    return True


def runs_with_cause(services: DataServices, index: RunIndex, cause: Cause) -> Iterator[tuple[int, WfRunId]]:
    """Yields the shard and the id of each WfRun that has failed for a cause, however long ago.

    The root of such a run follows it, if that has failed as a result.
    """
    prefix = index.prefix(Index.WF_RUN, cause.wf_spec, str(cause.status))
    for found in index.entries([prefix], TimeRange(), None):
        id = WfRunId.FromString(decode(found.value).id)
        record = index.run_record(found.shard, id)
        if record is None or _failure(services, index, found.shard, cause.wf_spec, record).cause != cause:
            continue
        yield found.shard, id
        root = id
        while root.HasField("parent_wf_run_id"):
            root = root.parent_wf_run_id
        record = None if root is id else index.run_record(found.shard, root)
        if record is not None and _failure(services, index, found.shard, "", record).original_cause_id == cause.id:
            yield found.shard, root


def _failure(services: DataServices, index: RunIndex, shard: int, wf_spec: str, record: bytes) -> Failure:
    row = run_with_nodes(services.keys, record)
    if row is None:
        return Failure(hash(record), None, "", 0, "")
    run, nodes = row
    outcome, failure = outcome_of(run, nodes), root_failure(run, nodes)
    ended = (run.end_time if run.HasField("end_time") else run.start_time).ToMilliseconds()
    if outcome.kind != RunOutcome.FAILED:
        return Failure(hash(record), None, run_name(run.id), ended, "")
    # A row has the origins first, then the current nodes.
    origins, current = _positions(run, reversed(nodes)), _positions(run, nodes)
    if outcome.path and current and current[0].node == RAISE:
        # The branch in which an operation has failed is only halted.
        origins = (current[0]._replace(node=sys.intern(outcome.path[-1].node_name), status=run.status), *current[1:])
    places = origins, () if current == origins else current  # `Failure.positions` and `Failure.counted`
    if failure is None:
        return Failure(hash(record), Cause(wf_spec, run.status, "", "", ""), run_name(run.id), ended, "", *places)
    cause = Cause(wf_spec, run.status, failure.title, failure.name, failure.cause)
    original, child, below = failure.original_cause_id, outcome.child, failure
    # A run that has stored no outcome does not know the cause of its child, so the child runs are read.
    while child and not below.original_cause_id and not below.outcome.original.earlier_step:
        found = run_with_nodes(services.keys, index.run_record(shard, run_id_of(child)))
        if found is None or (root := root_failure(*found)) is None:
            break
        original, child, below = root.original_cause_id or root.cause_id, root.outcome.child, root
    flags = bool(outcome.rerun), outcome.original.wraps_error  # `is_taken_over` and `wraps_error`
    return Failure(hash(record), cause, run_name(run.id), ended, failure.text, *places, original, *flags)


def _positions(run: WfRun, nodes: Iterable[NodeRun]) -> tuple[ThreadPosition, ...]:
    """Returns the position of each thread's last node among `nodes`."""
    last = {node.id.thread_run_number: node for node in nodes}
    return tuple(
        ThreadPosition(sys.intern(node.thread_spec_name), sys.intern(node.node_name), thread.status)
        for thread in run.thread_runs
        if (node := last.get(thread.number)) is not None
    )


def _add_up(totals: FailureTotals, day: _Day, started: StartKey, first_day: int) -> None:
    """Adds the failures of a day. Counters are copied, because the next request may change them."""
    for (cause, ended_day, is_taken_over), group in day.known_groups().items():
        if cause is None or ended_day < first_day:
            continue
        if started.day < first_day:
            totals.late.append(LateFailures(started, cause.status, group.runs, group.positions.copy()))
        elif group.corrections:
            totals.corrections.append((started, group.corrections.copy()))
        if is_taken_over:
            totals.taken_over += group.runs if cause.status == ERROR else 0
            continue
        total = totals.causes.setdefault(cause, CauseCount(0, group.first_ms, group.last))
        total.add(group.runs, group.first_ms, group.last)
