"""Counts failed WfRuns by step and cause.

The server keeps the cause of each failed WfRun in memory, so that a request reads only those that have failed since the
last one. Days whose run counts have not changed are not read at all.

A failure counts by its own time. Runs are stored by the day of their start, so all days are examined; failures from
before the requested time are not kept.
"""

from __future__ import annotations

import itertools
import sys
import threading
import time
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field

from littlehorse.connection.admin.run_outcome_pb2 import RunOutcome
from littlehorse.definitions.spec_extensions import RAISE
from littlehorse.model import ERROR, EXCEPTION, LHStatus, NodeRun, WfRun, WfRunId
from littlehorse.runs.story.outcome import cause_id, outcome_of, root_failure
from littlehorse.server.data_services import DataServices
from littlehorse.server.internal.record_pb2 import RunCounts
from littlehorse.server.search.run_index import Index, RunIndex, decode, run_with_nodes
from littlehorse.server.search.store_views import open_stores
from littlehorse.shard.scan import FORMAT, Position, TimeRange, View
from littlehorse.text.run_ids import run_id_of, run_name

DAY_MS = 24 * 60 * 60 * 1000
# How long a request examines failures, in seconds. The next requests continue.
EXAMINATION_SECONDS = 0.25
# Before that, it examines this number of the newest failures of each changed day, for at most this time. So a new
# cause appears at once, however many older failures are still to be examined.
NEWEST = 10
NEWEST_SECONDS = 0.1
_FAILED = (ERROR, EXCEPTION)

# ThreadSpec, node and status of a thread that has not completed.
ThreadPosition = tuple[str, str, LHStatus]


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
    """The current nodes of its threads, by which the run counts know it; empty if they are the same."""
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


@dataclass(slots=True)
class FailureTotals:
    """The failures since some day."""

    causes: dict[Cause, CauseCount] = field(default_factory=dict)
    late: list[tuple[tuple[str, int, int, int], Failure]] = field(default_factory=list)
    """Those of WfRuns that started before that day, with WfSpec, major version, revision and day of the start."""
    raised_again: list[tuple[tuple[str, int, int, int], Failure]] = field(default_factory=list)
    """Of the others, those that have `counted`."""
    taken_over: int = 0
    """Number of WfRuns in ERROR that are not in `causes`, because reruns have taken their place."""
    left_out: int = 0
    """Number of failed WfRuns that have not been examined yet."""


@dataclass(slots=True)
class _Examination:
    """A pass over the failures of a day, which may take several requests."""

    counts: bytes
    """The record of the run counts when it began."""
    present: set[bytes] = field(default_factory=set)
    """Ids of the kept failures up to `last`."""
    last: Position | None = None
    runs: int = 0
    """Number of failed WfRuns up to `last`, including those that failed too early to be kept."""
    ahead: set[bytes] = field(default_factory=set)
    """Ids of failures after `last` that are counted already, because they were among the newest."""


@dataclass(slots=True)
class _Day:
    """The failures of a WfSpec version in one shard, of WfRuns that started on one day, by id.

    `counts` is the record of the run counts that they match; empty if some have not been examined yet.
    """

    counts: bytes = b""
    failures: dict[bytes, Failure] = field(default_factory=dict)
    examination: _Examination | None = None
    since_ms: int = 0
    """Earlier failures are not in `failures`."""
    runs: int = 0
    """Number of failed WfRuns in the latest complete examination."""
    examined_at: float = 0.0
    """Monotonic time at which that examination ended."""
    newest_counts: bytes = b""
    """The record of the run counts when the newest failures were last examined."""


class FailureCounts:
    """The failures of all tenants, as of the latest request."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        # By tenant, shard and key of the run counts.
        self._days: dict[tuple[str, int, bytes], _Day] = {}

    def by_cause(
        self,
        services: DataServices,
        tenant: str,
        wf_spec: str | None,
        first_day: int,
        without: Collection[int] = (),
        *,
        only_late: bool = False,
    ) -> FailureTotals:
        """Counts the WfRuns that failed on `first_day` (days since the epoch) or later, except in shards `without`.

        With `only_late`, those that also started on these days are neither examined nor counted.
        """
        since_ms, parse = first_day * DAY_MS, services.keys.parse_counts_key
        with self._lock, open_stores(services, is_exact=False, without=without) as views:
            index = RunIndex(services, tenant, views)
            found = list(_failed_days(services, views, services.keys.counts_prefix(tenant, wf_spec)))
            if wf_spec is None:
                present = {(tenant, shard, key) for shard, key, *_ in found}
                self._days = {key: day for key, day in self._days.items() if key in present or key[0] != tenant}
            if only_late:
                found = [row for row in found if parse(row[1])[3] < first_day]
            days = [(self._day((tenant, row[0], row[1]), since_ms), *row) for row in found]
            # Days before the first one take turns, so that one that changes all the time does not hold up the others.
            days.sort(key=lambda row: row[0].examined_at if parse(row[2])[3] < first_day else -1)
            until = time.monotonic() + NEWEST_SECONDS
            for day, shard, key, counts, _ in days:
                if counts not in (day.counts, day.newest_counts) and time.monotonic() <= until:
                    day.examination = day.examination or _Examination(counts)
                    _examine_newest(services, index, shard, key, day, day.examination)
                    day.newest_counts = counts
            until, totals = time.monotonic() + EXAMINATION_SECONDS, FailureTotals()
            for day, shard, key, counts, failed in days:
                if day.counts != counts:
                    examination = day.examination = day.examination or _Examination(counts)
                    if not _examine(services, index, shard, key, day, examination, until):
                        totals.left_out += max(failed - max(day.runs, examination.runs) - len(examination.ahead), 0)
                _add_up(totals, day, parse(key), first_day)
            return totals

    def _day(self, key: tuple[str, int, bytes], since_ms: int) -> _Day:
        """Returns the state of a day, or a new one if it lacks failures of the requested time."""
        # Another request may include one more day, because the clock of its client differs.
        kept_ms = since_ms - DAY_MS
        day = self._days.get(key)
        if day is None or since_ms < day.since_ms:
            day = self._days[key] = _Day(since_ms=kept_ms)
        elif kept_ms > day.since_ms:
            day.since_ms = kept_ms
            day.failures = {id: failure for id, failure in day.failures.items() if failure.ended_ms >= kept_ms}
        return day


def _failed_days(
    services: DataServices, views: dict[int, View], prefix: bytes
) -> Iterator[tuple[int, bytes, bytes, int]]:
    """Yields shard, key and value of the run counts with failures, and their number; the latest day first."""
    rows = []
    for shard, view in views.items():
        # Keys of a WfSpec continue with twelve bytes, as in `run_counts`.
        for key, value in view.scan(prefix, prefix + b"\xff" * 13):
            runs = RunCounts.FromString(value.removeprefix(FORMAT)).runs
            if failed := sum(runs.get(status, 0) for status in _FAILED):
                rows.append((-services.keys.parse_counts_key(key)[3], shard, key, value, failed))
    return (row[1:] for row in sorted(rows))


def _entries(
    services: DataServices, index: RunIndex, shard: int, key: bytes, start: Position | None, *, newest_first: bool
) -> Iterator[tuple[Position, bytes | None]]:
    """Yields the positions of a day's failed WfRuns, with the id of those that have the version of the key."""
    wf_spec, major_version, revision, number = services.keys.parse_counts_key(key)
    times = TimeRange(number * DAY_MS, (number + 1) * DAY_MS - 1)
    prefixes = [index.prefix(Index.WF_RUN, wf_spec, str(status)) for status in _FAILED]
    for found in index.entries_in(shard, prefixes, times, start, newest_first=newest_first):
        entry = decode(found.value)
        yield found.position, entry.id if (entry.major_version, entry.revision) == (major_version, revision) else None


def _examine_newest(
    services: DataServices, index: RunIndex, shard: int, key: bytes, day: _Day, examination: _Examination
) -> None:
    """Adds the newest failures of a day before its examination reaches them."""
    wf_spec = services.keys.parse_counts_key(key)[0]
    for _, id in itertools.islice(_entries(services, index, shard, key, None, newest_first=True), NEWEST):
        if id is None or id in day.failures:
            continue
        record = index.run_record(shard, WfRunId.FromString(id))
        failure = None if record is None else _failure(services, index, shard, wf_spec, record)
        if failure is not None and failure.ended_ms >= day.since_ms:
            day.failures[id] = failure
            examination.ahead.add(id)


def _examine(
    services: DataServices, index: RunIndex, shard: int, key: bytes, day: _Day, examination: _Examination, until: float
) -> bool:
    """Continues to update the failures of a day from the store; returns whether all have been examined."""
    wf_spec = services.keys.parse_counts_key(key)[0]
    resumed_at = examination.last
    for position, id in _entries(services, index, shard, key, resumed_at, newest_first=False):
        if time.monotonic() > until:
            return False
        examination.last = position
        record = None if id is None else index.run_record(shard, WfRunId.FromString(id))
        if id is None or record is None:
            continue
        failure = day.failures.get(id)
        if failure is None or failure.record_hash != hash(record):
            failure = _failure(services, index, shard, wf_spec, record)
        # An examination continues with the entry at which it has stopped.
        examination.runs += position != resumed_at
        examination.ahead.discard(id)
        if failure.ended_ms >= day.since_ms:
            examination.present.add(id)
            day.failures[id] = failure
    # The others have been rescued or deleted.
    day.failures = {id: failure for id, failure in day.failures.items() if id in examination.present}
    day.counts, day.runs, day.examination = examination.counts, examination.runs, None
    day.examined_at = time.monotonic()
    return True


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
    if outcome.path and current and current[0][1] == RAISE:
        # The branch in which an operation has failed is only halted.
        origins = ((current[0][0], sys.intern(outcome.path[-1].node_name), run.status), *current[1:])
    places = origins, () if current == origins else current
    if failure is None:
        return Failure(hash(record), Cause(wf_spec, run.status, "", "", ""), run_name(run.id), ended, "", *places)
    cause = Cause(wf_spec, run.status, failure.title, failure.name, failure.cause)
    original, child, below = failure.original_cause_id, outcome.child, failure
    # Runs that have stored no outcome do not know the cause of their child.
    while child and not below.original_cause_id and not below.outcome.original.earlier_step:
        found = run_with_nodes(services.keys, index.run_record(shard, run_id_of(child)))
        if found is None or (root := root_failure(*found)) is None:
            break
        original, child, below = root.original_cause_id or root.cause_id, root.outcome.child, root
    flags = bool(outcome.rerun), outcome.original.wraps_error
    return Failure(hash(record), cause, run_name(run.id), ended, failure.text, *places, original, *flags)


def _positions(run: WfRun, nodes: Iterable[NodeRun]) -> tuple[ThreadPosition, ...]:
    """Returns the position of each thread's last node among `nodes`."""
    last = {node.id.thread_run_number: node for node in nodes}
    return tuple(
        (sys.intern(node.thread_spec_name), sys.intern(node.node_name), thread.status)
        for thread in run.thread_runs
        if (node := last.get(thread.number)) is not None
    )


def _add_up(totals: FailureTotals, day: _Day, started: tuple[str, int, int, int], first_day: int) -> None:
    """Adds the failures of a day, which has this WfSpec, major version, revision and number."""
    for failure in day.failures.values():
        if failure.cause is None or failure.ended_ms < first_day * DAY_MS:
            continue
        if started[3] < first_day:
            totals.late.append((started, failure))
        elif failure.counted:
            totals.raised_again.append((started, failure))
        if failure.is_taken_over:
            totals.taken_over += failure.cause.status == ERROR
            continue
        total = totals.causes.get(failure.cause)
        if total is None:
            totals.causes[failure.cause] = CauseCount(1, failure.ended_ms, failure)
            continue
        total.runs += 1
        total.first_ms = min(total.first_ms, failure.ended_ms)
        if failure.ended_ms >= total.last.ended_ms:
            total.last = failure
