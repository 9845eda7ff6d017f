"""Provides the metrics of workflows and tasks: ended runs, waiting and running tasks, and workers (08/E-2340).

Each server counts for the shards that it leads, so the sum over all servers is the number for the cluster. Every
definition has its series even while they are 0, because an alert cannot tell an absent series from a quiet one.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Protocol

from littlehorse._connection.admin.owners import APPLICATION_PREFIX
from littlehorse._server.definitions import Kind
from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.engine_values import EndedRuns, ShardLoad
from littlehorse._server.monitoring.metric_samples import Sample

Name = tuple[str, str]
"""The tenant and the name of a definition."""

FailingCalls = Callable[[Collection[Name]], Mapping[Name, int]]
"""Takes TaskDefs, and counts the retrying calls of the tasks that keep failing (04/E-4802)."""

NAMES_MAX = 1000
"""Number of the workflows, and of the TaskDefs, that have series of their own."""

OTHERS: Name = ("(other)", "(other)")
"""The labels under which all further workflows or TaskDefs are added up. No definition can have this name."""

_TIMEOUT_MS = 5_000
"""Time in which a shard must respond. Prometheus gives up after ten seconds by default."""

_END_STATUSES = ("COMPLETED", "ERROR", "EXCEPTION")


@dataclass(slots=True)
class _TaskLoad:
    waiting: int = 0
    waited_ms: int = 0
    running: int = 0
    workers: int = 0


class WorkCounts(Protocol):
    """The part of the engine that the metrics come from."""

    def ended_runs(self, /) -> list[EndedRuns]: ...
    def task_loads(self, timeout_ms: int, /) -> list[ShardLoad]: ...
    def known_metadata_keys(self, prefix: bytes, /) -> list[bytes]: ...


class WorkMetrics:
    """Turns the numbers of the engine into samples."""

    def __init__(self, engine: WorkCounts, keys: KeyLayout, failing_calls: FailingCalls) -> None:
        self._engine = engine
        self._keys = keys
        self._failing_calls = failing_calls
        self._counted_workflows: set[Name] = set()
        """A workflow keeps its series, because a count that moved to another series would look like new runs."""

    def samples(self) -> Iterator[Sample]:
        """Yields all samples. Raises RuntimeError if a shard does not respond."""
        yield from self._run_samples()
        yield from self._task_samples()

    def _defined(self, kind: Kind) -> Iterator[Name]:
        for key in self._engine.known_metadata_keys(bytes([kind])):
            parts = self._keys.parse_meta_key(key, kind.version_numbers)
            yield parts.tenant, parts.name

    def _run_samples(self) -> Iterator[Sample]:
        """Yields the counters of ended runs."""
        ended = self._engine.ended_runs()
        named = [(row.tenant, row.workflow) for row in ended if row.tenant or row.workflow]
        for name in named + list(self._defined(Kind.WF_SPEC)):
            if len(self._counted_workflows) < NAMES_MAX:
                self._counted_workflows.add(name)
        counts: Counter[tuple[Name, str]] = Counter()
        for row in ended:
            name = row.tenant, row.workflow
            counts[name if name in self._counted_workflows else OTHERS, row.status] += row.runs
        has_others = len(self._counted_workflows) >= NAMES_MAX
        for name in sorted(self._counted_workflows) + ([OTHERS] if has_others else []):
            for status in _END_STATUSES:
                labels = [("tenant_id", name[0]), ("workflow", name[1]), ("status", status)]
                yield "lh_runs_ended_total", labels, counts[name, status]

    def _task_samples(self) -> Iterator[Sample]:
        """Yields the gauges of tasks. If there are too many TaskDefs, those with tasks get their own series first."""
        rows = self._engine.task_loads(_TIMEOUT_MS)
        rows.sort(key=lambda row: (not (row.waiting or row.running), row.tenant, row.task_def))
        rows = [row for row in rows if not row.task_def.startswith(APPLICATION_PREFIX)]  # applications, not TaskDefs
        defined = list(self._defined(Kind.TASK_DEF))
        names = _first_names([*((row.tenant, row.task_def) for row in rows), *defined])
        loads = {name: _TaskLoad() for name in names}
        for row in rows:
            load = loads.get((row.tenant, row.task_def)) or loads[OTHERS]
            load.waiting += row.waiting
            load.waited_ms = max(load.waited_ms, row.waited_ms)
            load.running += row.running
            load.workers += row.workers
        for (tenant, task_def), load in loads.items():
            labels = [("tenant_id", tenant), ("task_name", task_def)]
            yield "lh_in_memory_task_queue_size", labels, load.waiting
            yield "lh_task_queue_age_seconds", labels, load.waited_ms / 1000
            yield "lh_tasks_running", labels, load.running
            yield "lh_task_workers", labels, load.workers
        # These come last, so that a store that cannot be read costs no other metric.
        failing: Counter[Name] = Counter()
        for name, calls in self._failing_calls(defined).items():
            failing[name if name in loads else OTHERS] += calls
        for name in loads:
            yield "lh_task_failing_calls", [("tenant_id", name[0]), ("task_name", name[1])], failing[name]


def _first_names(names: Iterable[Name]) -> Collection[Name]:
    distinct = list(dict.fromkeys(names))
    return distinct if len(distinct) <= NAMES_MAX else [*distinct[:NAMES_MAX], OTHERS]
