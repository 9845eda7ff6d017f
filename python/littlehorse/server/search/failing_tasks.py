"""Finds the tasks whose attempts keep failing while their runs still retry them (04/E-4800 to E-4802).

The verdict follows from the stored TaskRuns alone, which this module names calls. So it survives a restart during a
long backoff, and costs a successful task nothing. Only a sample of the calls is read, however many there are.
"""

from __future__ import annotations

import itertools
import threading
import time
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from littlehorse.connection.admin.task_queue_pb2 import FailingTask, ListFailingTasksResponse
from littlehorse.definitions.retry_policy import is_in_backoff
from littlehorse.model import (
    INTERNAL_ERROR,
    TASK_EXCEPTION,
    TASK_FAILED,
    TASK_PENDING,
    TASK_RUNNING,
    TASK_SCHEDULED,
    TASK_SUCCESS,
    TASK_TIMEOUT,
    TaskAttempt,
    TaskRun,
    TaskStatus,
)
from littlehorse.runs.fallback.messages import cause_of
from littlehorse.runs.fallback.tracebacks import reason_of
from littlehorse.server.data_services import DataServices
from littlehorse.server.definitions import Kind
from littlehorse.server.search.run_index import Index, RunIndex
from littlehorse.server.search.store_views import open_stores
from littlehorse.shard.scan import FoundEntry, TimeRange, View, merge
from littlehorse.text.run_ids import run_id_of

PERSISTENCE_MS = 30_000
"""Time since the first failure, before which a task is not failing. A short hiccup is over by then."""
SERIES_CALLS = 20
"""Number of the consecutive calls that are judged together."""
SERIES_FAILURES_MIN = 5
"""Failed attempts that a series needs. One call with the default backoff has them after 15 seconds."""
RETRYING_PER_FINISHED = 3
"""Retrying calls that a series needs for each finished call, so that the rare failures of a busy task do not count."""
CALL_FAILURES_MIN = 10
"""Failed attempts with which one call counts although all others succeed: nine minutes of the default backoff."""
COUNTED_CALLS_MAX = 10_000
"""Counting reads an index entry for each call, possibly from another server."""
EXAMINATION_SECONDS = 1.0
"""Time after which a request examines no further task. The next request continues with the others."""
EXAMINED_TASKS_MIN = 25
"""Number of the tasks that a request examines even on a busy server."""
_VERDICT_SECONDS = 600
"""Age at which the verdict on a task is forgotten."""
_SCRAPE_SECONDS = 4
"""Time after which the reads for a metric fail. Prometheus gives up after ten seconds by default."""
_RUNS_NAMED = 5

_OPEN = (TASK_PENDING, TASK_SCHEDULED, TASK_RUNNING)
_FINISHED = (TASK_SUCCESS, TASK_EXCEPTION)

TaskName = tuple[str, str]
"""The tenant and the name of a TaskDef."""


@dataclass(frozen=True, slots=True)
class _RetryingCall:
    """An open TaskRun with failed attempts."""

    run: str
    workflow: str
    failures: int
    first_ms: int
    error: str


class FailingTasks:
    """The latest verdict on each task."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._verdicts: dict[TaskName, tuple[float, FailingTask | None]] = {}
        """With the monotonic time of their examination."""

    def of_tenant(self, services: DataServices, tenant: str, unreadable: Collection[int]) -> ListFailingTasksResponse:
        """Returns the failing tasks of a tenant. Raises as `open_stores`."""
        names = [(tenant, stored.name) for stored in services.definitions.all(Kind.TASK_DEF, tenant)]
        with open_stores(services, is_exact=False, without=unreadable) as views:
            verdicts = self._examine(services, names, views)
        tasks = sorted(filter(None, verdicts.values()), key=lambda task: -task.calls)
        return ListFailingTasksResponse(tasks=tasks, is_partial=bool(unreadable) or len(verdicts) < len(names))

    def calls_in(
        self, services: DataServices, names: Collection[TaskName], shards: Iterable[int]
    ) -> dict[TaskName, int]:
        """Counts the retrying calls of the tasks that keep failing in these shards. It needs no metadata leader."""
        until = time.monotonic() + _SCRAPE_SECONDS
        with ExitStack() as stack:
            views = {shard: stack.enter_context(services.stores[shard].view(until)) for shard in shards}
            verdicts = self._examine(services, names, views)
        return {name: verdict.calls for name, verdict in verdicts.items() if verdict is not None}

    def _examine(
        self, services: DataServices, names: Collection[TaskName], views: dict[int, View]
    ) -> dict[TaskName, FailingTask | None]:
        """Renews the oldest verdicts. The result lacks the tasks that have no verdict yet."""
        began = time.monotonic()
        with self._lock:
            self._verdicts = {name: it for name, it in self._verdicts.items() if began - it[0] < _VERDICT_SECONDS}
            in_turn = sorted(names, key=lambda name: self._verdicts.get(name, (0.0, None))[0])
        for examined, (tenant, task) in enumerate(in_turn, 1):
            verdict = _TaskSample(RunIndex(services, tenant, views), task, services.clock_ms()).verdict()
            with self._lock:
                self._verdicts[tenant, task] = time.monotonic(), verdict
            if examined >= EXAMINED_TASKS_MIN and time.monotonic() - began > EXAMINATION_SECONDS:
                break
        with self._lock:
            return {name: self._verdicts[name][1] for name in names if name in self._verdicts}


class _TaskSample:
    """The calls of one task that one examination reads."""

    def __init__(self, index: RunIndex, task: str, now_ms: int) -> None:
        self._index = index
        self._task = task
        self._persistent_ms = now_ms - PERSISTENCE_MS
        """A failure has lasted long enough if it began by this time."""
        self._calls: dict[str, dict[str, _RetryingCall]] = {}
        """The retrying calls of the runs that were read, by run and guid."""

    def verdict(self) -> FailingTask | None:
        """Returns the description of the task if it keeps failing."""
        # Calls that time out, or have no backoff, are mostly queued or running. A healthy task has no old open call.
        old = TimeRange(latest_ms=self._persistent_ms)
        oldest = [entry for status in _OPEN for entry in self._entries([status], old)]
        if not oldest:
            return None
        newest = self._entries([TASK_PENDING], old, newest_first=True)
        suspects = sorted(filter(self._call, oldest + newest), key=lambda entry: entry.position)
        if not suspects:
            return None
        calls = self._retrying(suspects)
        is_failing = (
            any(call.failures >= CALL_FAILURES_MIN and call.first_ms <= self._persistent_ms for call in calls)
            or self._has_failing_series(suspects[0], backwards=False)
            # The oldest call may have failed by chance, long before an outage.
            or self._has_failing_series(suspects[-1], backwards=True)
        )
        return self._describe(calls) if is_failing else None

    def _has_failing_series(self, first: FoundEntry, *, backwards: bool) -> bool:
        """Judges the calls that were made from this call on, or up to it."""
        still_open = self._entries(_OPEN, TimeRange(), first, newest_first=backwards)
        finished = self._entries(_FINISHED, TimeRange(), first, newest_first=backwards)
        series = sorted(still_open + finished, key=lambda entry: entry.position, reverse=backwards)[:SERIES_CALLS]
        retrying = self._retrying(entry for entry in series if entry in still_open)
        return (
            sum(call.failures for call in retrying) >= SERIES_FAILURES_MIN
            and len(retrying) >= RETRYING_PER_FINISHED * sum(entry in finished for entry in series)
            and min(call.first_ms for call in retrying) <= self._persistent_ms
        )

    def _describe(self, calls: Sequence[_RetryingCall]) -> FailingTask:
        [(cause, _)] = Counter(cause_of(call.error) for call in calls).most_common(1)
        typical = [call for call in calls if cause_of(call.error) == cause]
        count, has_more = self._count()
        return FailingTask(
            task=self._task,
            calls=count,
            has_more=has_more,
            error=typical[-1].error,
            first_ms=min(call.first_ms for call in typical),
            failed_attempts=max(call.failures for call in calls),
            runs=list(dict.fromkeys(call.run for call in typical))[:_RUNS_NAMED],
            workflows=sorted({call.workflow for call in calls}),
        )

    def _count(self) -> tuple[int, bool]:
        """Returns the number of the calls that need another attempt, and whether there may be more."""
        count = len(self._entries([TASK_PENDING], TimeRange(), most=COUNTED_CALLS_MAX))
        has_more = count == COUNTED_CALLS_MAX
        for status in (TASK_SCHEDULED, TASK_RUNNING):
            # Only its record tells a retry from a first attempt.
            entries = self._entries([status], TimeRange())
            count += len(self._retrying(entries))
            has_more |= len(entries) == SERIES_CALLS
        return count, has_more

    def _entries(
        self,
        statuses: Iterable[TaskStatus],
        times: TimeRange,
        first: FoundEntry | None = None,
        *,
        newest_first: bool = False,
        most: int = SERIES_CALLS,
    ) -> list[FoundEntry]:
        views = {shard: self._index.view(shard) for shard in self._index.shards}
        prefixes = [self._index.prefix(Index.TASK_RUN, self._task, str(status)) for status in statuses]
        entries = merge(views, prefixes, times, first.position if first else None, newest_first=newest_first)
        return list(itertools.islice(entries, most))

    def _retrying(self, entries: Iterable[FoundEntry]) -> list[_RetryingCall]:
        return [call for entry in dict.fromkeys(entries) if (call := self._call(entry))]

    def _call(self, entry: FoundEntry) -> _RetryingCall | None:
        """Returns the call of an index entry if it is retrying. Rows are masked, like all that clients read."""
        run, _, guid = entry.position.id.decode().partition("/")
        if run not in self._calls:
            row = self._index.run_row(entry.shard, run_id_of(run))
            task_runs = () if row is None else row.task_runs
            self._calls[run] = {it.id.task_guid: call for it in task_runs if (call := _as_retrying(run, it))}
        return self._calls[run].get(guid)


def _as_retrying(run: str, task_run: TaskRun) -> _RetryingCall | None:
    failed = [attempt for attempt in task_run.attempts if _has_failed(attempt)]
    is_withdrawn = task_run.status == TASK_PENDING and not is_in_backoff(task_run)
    if not failed or is_withdrawn:
        return None
    without_message = "The attempt timed out" if failed[-1].status == TASK_TIMEOUT else "The attempt failed"
    error = reason_of(failed[-1].error.message) or without_message
    return _RetryingCall(run, task_run.source.wf_spec_id.name, len(failed), failed[0].end_time.ToMilliseconds(), error)


def _has_failed(attempt: TaskAttempt) -> bool:
    """Returns False for an attempt that a stopping worker has handed back (04/TW-55a)."""
    return attempt.status in (TASK_FAILED, TASK_TIMEOUT) and attempt.error.type != INTERNAL_ERROR
