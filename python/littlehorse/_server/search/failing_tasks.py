"""Finds the tasks whose attempts keep failing while their runs go on (04/E-4800 to E-4802, E-5470).

The verdict follows from the stored TaskRuns alone, which this module names calls. So it survives a restart during a
long backoff, and costs a successful task no write. Only a sample of the calls is read, however many there are.

A call is retrying if it has failed attempts and is still open. It is caught if it has failed for good, but its run is
still open. A task keeps failing if its failures have lasted for some time, and either of these holds:

* Old calls are still retrying, and one of them, several, or a series of consecutive calls have failed often enough.
* The latest calls show an outage: a total one, in which nearly all fail, or a partial one, in which a large share does.

`_TaskSample.verdict` tests the two conditions in this order, with `_keep_failing` and `_failing_among_latest`. A
*finished* call has a result or a business exception, so both count as successes. A *series* is a number of calls that
were made one after another.

A task that has a retrying call, but does not keep failing, is only named as *retrying* (04/E-4803).
"""

from __future__ import annotations

import itertools
import threading
import time
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from littlehorse._connection.admin.task_queue_pb2 import FailingTask, ListFailingTasksResponse
from littlehorse._definitions.retry_policy import is_in_backoff
from littlehorse._runs.fallback.messages import cause_of
from littlehorse._runs.fallback.tracebacks import reason_of
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import Kind
from littlehorse._server.search.acknowledgements import acknowledged, acknowledgement_of
from littlehorse._server.search.failure_counts import Cause
from littlehorse._server.search.run_index import Index, RunIndex
from littlehorse._server.search.store_views import open_stores
from littlehorse._text.run_ids import run_id_of
from littlehorse.model import (
    INTERNAL_ERROR,
    RUNNING,
    TASK_EXCEPTION,
    TASK_FAILED,
    TASK_PENDING,
    TASK_RUNNING,
    TASK_SCHEDULED,
    TASK_SUCCESS,
    TASK_TIMEOUT,
    TaskAttempt,
    TaskRun,
    TaskRunId,
    TaskStatus,
)
from littlehorse.shard.scan import FoundEntry, TimeRange, View, merge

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
LATEST_CALLS = 60
"""Number of the latest calls in which a partial outage is looked for."""
RECENT_CALLS = 7
"""Number of the latest calls in which a total outage is looked for. All but one of them must fail."""
PARTIAL_CALLS_MIN = 10
FINISHED_PER_FAILING = 1.5
"""A partial outage needs so many failing calls, and 40% of the latest calls. If a task fails one time in ten by
chance, 60 calls reach that share about once in a billion times."""
STUCK_CALLS_MIN = 5
"""So many calls with `SERIES_FAILURES_MIN` failures each are no chance, however many other calls succeed."""
RECOVERED_CALLS = 20
"""Number of the successes in a row after which earlier caught failures no longer count."""
CAUGHT_MS_MAX = 24 * 60 * 60 * 1000
"""Age at which a caught failure no longer counts. Its run may have given up the call, and stay open for months."""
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
_GLANCE_CALLS = 3
"""Calls of each open status that are read to tell whether a task is retrying. Healthy tasks pay for them too."""

_OPEN = (TASK_PENDING, TASK_SCHEDULED, TASK_RUNNING)
_FINISHED = (TASK_SUCCESS, TASK_EXCEPTION)
_FAILED = (TASK_FAILED, TASK_TIMEOUT)

TaskName = tuple[str, str]
"""The tenant and the name of a TaskDef."""


@dataclass(frozen=True, slots=True)
class _RetryingCall:
    """A TaskRun with failed attempts. It is open, or its run has caught the error and is open."""

    run: str
    guid: str
    workflow: str
    failures: int
    first_ms: int
    error: str
    is_caught: bool


@dataclass(frozen=True, slots=True)
class _Verdict:
    """The result of examining a task. At most one of the two descriptions is set."""

    failing: FailingTask | None
    retrying: FailingTask | None


class FailingTasks:
    """The latest verdict on each task."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._verdicts: dict[TaskName, tuple[float, _Verdict]] = {}
        """With the monotonic time of their examination."""

    def of_tenant(self, services: DataServices, tenant: str, unreadable: Collection[int]) -> ListFailingTasksResponse:
        """Returns the failing tasks of a tenant. Raises as `open_stores`."""
        names = [(tenant, stored.name) for stored in services.definitions.all(Kind.TASK_DEF, tenant)]
        with open_stores(services, is_exact=False, without=unreadable) as views:
            verdicts = self._examine(services, names, views)
        tasks = sorted(filter(None, (it.failing for it in verdicts.values())), key=lambda task: -task.calls)
        found = ListFailingTasksResponse(tasks=tasks, is_partial=bool(unreadable) or len(verdicts) < len(names))
        found.retrying.extend(filter(None, (verdicts[name].retrying for name in sorted(verdicts))))
        known = acknowledged(services, tenant) if tasks else {}
        for task in found.tasks:
            cause = Cause("", RUNNING, task.task, "", task.cause)
            if mark := acknowledgement_of(cause, known, first_ms=task.first_ms, last_ms=services.clock_ms()):
                task.acknowledged_ms, task.acknowledged_by = mark.at_ms, mark.principal
        return found

    def calls_in(
        self, services: DataServices, names: Collection[TaskName], shards: Iterable[int]
    ) -> dict[TaskName, int]:
        """Counts the retrying calls of the tasks that keep failing in these shards. It needs no metadata leader."""
        until = time.monotonic() + _SCRAPE_SECONDS
        with ExitStack() as stack:
            views = {shard: stack.enter_context(services.stores[shard].view(until)) for shard in shards}
            verdicts = self._examine(services, names, views)
        return {name: it.failing.calls for name, it in verdicts.items() if it.failing is not None}

    def _examine(
        self, services: DataServices, names: Collection[TaskName], views: dict[int, View]
    ) -> dict[TaskName, _Verdict]:
        """Renews the oldest verdicts. The result lacks the tasks that have no verdict yet."""
        began = time.monotonic()
        with self._lock:
            self._verdicts = {name: it for name, it in self._verdicts.items() if began - it[0] < _VERDICT_SECONDS}
            in_turn = sorted(names, key=lambda name: self._verdicts.get(name, (0.0, None))[0])
        for examined, (tenant, task) in enumerate(in_turn, 1):
            sample = _TaskSample(services, RunIndex(services, tenant, views), task)
            failing = sample.verdict()
            verdict = _Verdict(failing, None if failing else sample.as_retrying())
            with self._lock:
                self._verdicts[tenant, task] = time.monotonic(), verdict
            if examined >= EXAMINED_TASKS_MIN and time.monotonic() - began > EXAMINATION_SECONDS:
                break
        with self._lock:
            return {name: self._verdicts[name][1] for name in names if name in self._verdicts}


class _TaskSample:
    """The calls of one task that one examination reads."""

    def __init__(self, services: DataServices, index: RunIndex, task: str) -> None:
        self._engine = services.engine
        self._index = index
        self._task = task
        self._persistent_ms = services.clock_ms() - PERSISTENCE_MS
        """A failure has lasted long enough if it began by this time."""
        self._calls: dict[str, dict[str, _RetryingCall]] = {}
        """The retrying calls of the runs that were read, by run and guid."""
        self._open_runs: set[str] = set()
        self._ended_calls: dict[FoundEntry, TaskRun] = {}

    def verdict(self) -> FailingTask | None:
        """Returns the description of the task if it keeps failing."""
        # Calls that time out, or have no backoff, are mostly queued or running. A healthy task has no old open call.
        old = TimeRange(latest_ms=self._persistent_ms)
        oldest = [entry for status in _OPEN for entry in self._entries([status], old)]
        newest = self._entries([TASK_PENDING], old, newest_first=True) if oldest else []
        suspects = sorted(filter(self._call, oldest + newest), key=lambda entry: entry.position)
        if suspects and self._keep_failing(suspects):
            return self._describe(self._retrying(suspects))
        earliest_ms = self._persistent_ms - CAUGHT_MS_MAX
        before = TimeRange(earliest_ms=earliest_ms, latest_ms=self._persistent_ms)
        if not (suspects or self._entries(_FAILED, before, most=1)):
            return None
        # The latest calls of a busy task are all young, so an outage has lasted if earlier calls show it too.
        present = self._failing_among_latest(TimeRange(earliest_ms=earliest_ms))
        earlier = self._failing_among_latest(before) if present else []
        if not any(call.first_ms <= self._persistent_ms for call in earlier):
            return None
        return self._describe(list({(call.run, call.guid): call for call in earlier + present}.values()))

    def as_retrying(self) -> FailingTask | None:
        """Names the task if a call is retrying. A retry keeps its place in the index, so it is among the oldest."""
        entries = [entry for status in _OPEN for entry in self._entries([status], TimeRange(), most=_GLANCE_CALLS)]
        # The oldest pending calls may be the withdrawn ones of stopped runs.
        entries += self._entries([TASK_PENDING], TimeRange(), newest_first=True, most=_GLANCE_CALLS) if entries else []
        workflows = {call.workflow for call in self._retrying(entries) if not call.is_caught}
        return FailingTask(task=self._task, workflows=sorted(workflows)) if workflows else None

    def _keep_failing(self, suspects: Sequence[FoundEntry]) -> bool:
        """Judges the calls that the server still retries."""
        lasting = [call for call in self._retrying(suspects) if call.first_ms <= self._persistent_ms]
        return (
            any(call.failures >= CALL_FAILURES_MIN for call in lasting)
            or sum(call.failures >= SERIES_FAILURES_MIN for call in lasting) >= STUCK_CALLS_MIN
            or self._has_failing_series(suspects[0], backwards=False)
            # The oldest call may have failed by chance, long before an outage.
            or self._has_failing_series(suspects[-1], backwards=True)
        )

    def _failing_among_latest(self, times: TimeRange) -> list[_RetryingCall]:
        """Returns the failing calls among the latest in a period, the oldest first, if they amount to an outage."""
        latest = partial(self._entries, times=times, newest_first=True, most=LATEST_CALLS)
        failed, finished = set(latest(_FAILED)), set(latest(_FINISHED))
        series = sorted([*failed, *finished, *latest([TASK_PENDING])], key=lambda entry: entry.position)[-LATEST_CALLS:]
        if all(entry in finished for entry in series[-RECOVERED_CALLS:]):
            return []
        # A task with few calls must not wait until its failures outweigh the successes before the outage.
        return self._failing_in(series, failed, finished) or self._failing_in(series[-RECENT_CALLS:], failed, finished)

    def _failing_in(
        self, series: Sequence[FoundEntry], failed: set[FoundEntry], finished: set[FoundEntry]
    ) -> list[_RetryingCall]:
        successes = [entry for entry in series if entry in finished]
        others = [entry for entry in series if entry not in finished]
        if len(others) * FINISHED_PER_FAILING < len(successes):  # decided without reading any record
            return []
        last_success_ms = {_ids_of(entry)[0]: entry.position.time_ms for entry in successes}
        found = (self._caught(entry, last_success_ms) if entry in failed else self._call(entry) for entry in others)
        failing = [call for call in found if call is not None]
        has_enough_failures = sum(call.failures for call in failing) >= SERIES_FAILURES_MIN
        is_total = has_enough_failures and len(failing) >= RETRYING_PER_FINISHED * len(successes)
        is_partial = len(failing) >= PARTIAL_CALLS_MIN and len(failing) * FINISHED_PER_FAILING >= len(successes)
        return failing if is_total or is_partial else []

    def _caught(self, entry: FoundEntry, last_success_ms: Mapping[str, int]) -> _RetryingCall | None:
        """Returns a call that has failed for good, if its run is open and has made no successful call since."""
        run, guid = _ids_of(entry)
        self._read_run(entry.shard, run)
        if run not in self._open_runs:
            return None
        if entry not in self._ended_calls:
            request = TaskRunId(wf_run_id=run_id_of(run), task_guid=guid).SerializeToString()
            found = self._engine.read_run(
                entry.shard, self._index.tenant, "GetTaskRun", request, _SCRAPE_SECONDS * 1000
            )
            self._ended_calls[entry] = TaskRun.FromString(found or b"")
        task_run = self._ended_calls[entry]
        ended_ms = max((attempt.end_time.ToMilliseconds() for attempt in task_run.attempts), default=0)
        return None if last_success_ms.get(run, 0) >= ended_ms else _as_retrying(run, task_run)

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
        caught = sum(call.is_caught for call in calls)
        has_more |= 0 < caught < len(self._entries(_FAILED, TimeRange(), most=caught + 1))
        return FailingTask(
            task=self._task,
            calls=count + caught,
            caught_calls=caught,
            has_more=has_more,
            error=typical[-1].error,
            cause=cause,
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
        run, guid = _ids_of(entry)
        self._read_run(entry.shard, run)
        return self._calls[run].get(guid)

    def _read_run(self, shard: int, run: str) -> None:
        if run not in self._calls:
            row = self._index.run_row(shard, run_id_of(run))
            if row is not None and row.wf_run.status == RUNNING:
                self._open_runs.add(run)
            task_runs = () if row is None else row.task_runs
            self._calls[run] = {it.id.task_guid: call for it in task_runs if (call := _as_retrying(run, it))}


def _ids_of(entry: FoundEntry) -> tuple[str, str]:
    """Returns the run and the guid of a call."""
    run, _, guid = entry.position.id.decode().partition("/")
    return run, guid


def _as_retrying(run: str, task_run: TaskRun) -> _RetryingCall | None:
    failed = [attempt for attempt in task_run.attempts if _has_failed(attempt)]
    is_withdrawn = task_run.status == TASK_PENDING and not is_in_backoff(task_run)
    if not failed or is_withdrawn:
        return None
    without_message = "The attempt timed out" if failed[-1].status == TASK_TIMEOUT else "The attempt failed"
    error = reason_of(failed[-1].error.message) or without_message
    return _RetryingCall(
        run,
        task_run.id.task_guid,
        task_run.source.wf_spec_id.name,
        len(failed),
        failed[0].end_time.ToMilliseconds(),
        error,
        is_caught=task_run.status in _FAILED,
    )


def _has_failed(attempt: TaskAttempt) -> bool:
    """Returns False for an attempt that a stopping worker has handed back (04/TW-55a)."""
    return attempt.status in (TASK_FAILED, TASK_TIMEOUT) and attempt.error.type != INTERNAL_ERROR
