"""Counts the runs and tasks that began before their limit (04/L-10).

rust/lh_machine/src/limits/mod.rs describes the steps. Only `is_counting` of the limit is stored: counting twice has no
effect, so a restart or a new leader begins again.
"""

from __future__ import annotations

import itertools
from collections import defaultdict
from enum import Enum, auto
from functools import partial

from littlehorse._connection.admin.admin_pb2 import Limit
from littlehorse._definitions.limit_numbers import has_numbers, is_pause, subjects_of
from littlehorse._server.definitions import Kind
from littlehorse._server.internal.command_pb2 import Command, CountWork
from littlehorse._server.job_thread import JobRetries
from littlehorse._server.search.run_index import Index, open_index, read
from littlehorse._server.search.tree_lookup import count_shards_with_runs, slot_table
from littlehorse._server.services import Services
from littlehorse.model import HALTED, RUNNING, STARTING, TASK_RUNNING, TASK_SCHEDULED, TaskRunId, WfRunId
from littlehorse.shard.scan import Position, TimeRange

# Runs that are counted at once: this takes some milliseconds of a shard's time.
RUNS_PER_STEP = 250
TIMEOUT_MS = 60_000
# Pause while no count can continue.
PAUSE_SECONDS = 2.0
# A message to a pool that moves is sent three times: to its former shard, which parks it, and to its new shard.
MESSAGE_HOPS_MAX = 3


class CountState(Enum):
    """State of a count after a step."""

    CONTINUES = auto()
    BLOCKED = auto()
    """A shard has stopped, or a server of the cluster has an older release."""
    ENDED = auto()
    """All work is counted, or the limit has changed."""


class LimitCount:
    """The count for one version of a stored limit."""

    def __init__(self, services: Services, key: bytes, version: int, value: bytes) -> None:
        self.version = version
        self._services = services
        self._key = key
        self._tenant = services.keys.parse_meta_key(key, 0).tenant
        self._limit = Limit.FromString(value)
        self._position: Position | None = None

    def step(self) -> CountState:
        """Counts the next runs. After the last run, the limit lets work start again. Raises RpcError."""
        if self._services.stopped_shards():
            return CountState.BLOCKED
        if self._position is None:
            # From here on, no shard starts work without a permit.
            self._services.engine.await_meta_delivery(TIMEOUT_MS)
            if not self._await_messages():
                return CountState.BLOCKED
            if not self._limit.has_hashed_keys:
                self._store(is_counting=True)
                return CountState.ENDED
        by_shard, position = self._next_runs()
        if not all(self._propose(shard, ids) for shard, ids in by_shard.items()):
            return CountState.BLOCKED
        if position is not None:
            self._position = position
            return CountState.CONTINUES
        hops = 1 if slot_table(self._services.definitions) is None else MESSAGE_HOPS_MAX
        if not all(self._await_messages() for _ in range(hops)):
            return CountState.BLOCKED
        self._store(is_counting=False)
        return CountState.ENDED

    def _next_runs(self) -> tuple[dict[int, list[WfRunId | None]], Position | None]:
        """Returns the next runs by shard, and the position after them; None = there are no more.

        Positions depend on neither status nor shard, so no run is missed that changes them between two steps.
        """
        limit = self._limit
        task_status = TASK_SCHEDULED if is_pause(limit.name) else TASK_RUNNING
        kind, statuses = (Index.TASK_RUN, [task_status]) if limit.task else (Index.WF_RUN, [STARTING, RUNNING, HALTED])
        with open_index(self._services, self._tenant) as index:
            prefixes = [index.prefix(kind, name, str(status)) for _, name in subjects_of(limit) for status in statuses]
            found = list(itertools.islice(index.entries(prefixes, TimeRange(), self._position), RUNS_PER_STEP + 1))
        by_shard: dict[int, dict[bytes, WfRunId | None]] = defaultdict(dict)
        for entry in found[:RUNS_PER_STEP]:
            id = TaskRunId.FromString(read(entry).id).wf_run_id if limit.task else WfRunId.FromString(read(entry).id)
            by_shard[entry.shard][id.SerializeToString()] = id
        position = found[-1].position if len(found) > RUNS_PER_STEP else None
        return {shard: list(ids.values()) for shard, ids in by_shard.items()}, position

    def _await_messages(self) -> bool:
        """Waits until the messages of all shards have arrived; returns False if a shard cannot count.

        It proposes a `CountWork` without a run, to which a shard replies once its earlier messages have arrived.
        """
        return all(self._propose(shard, [None]) for shard in range(count_shards_with_runs(self._services)))

    def _propose(self, shard: int, ids: list[WfRunId | None]) -> bool:
        """Counts runs; returns False if the shard does not know the command."""
        counts = (CountWork(wf_run_id=id, limit=self._limit.name) for id in ids)
        commands = [Command(tenant=self._tenant, count_work=count).SerializeToString() for count in counts]
        return not any(self._services.engine.propose(shard, commands, TIMEOUT_MS))

    def _store(self, *, is_counting: bool) -> None:
        """Writes the limit, unless it has changed: a newer version has a count of its own."""
        limit = Limit(has_hashed_keys=True)
        limit.MergeFrom(self._limit)
        limit.is_counting = is_counting
        value = limit.SerializeToString(deterministic=True)
        self._services.engine.meta_write([(self._key, self.version)], [(self._key, value)], TIMEOUT_MS)


class LimitCounter:
    """Continues the counts of all tenants, and counts for limits of older releases; `step` is for a `JobThread`."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._retries = JobRetries()
        self._counts: dict[bytes, LimitCount] = {}
        self._has_progress = False

    def step(self) -> float | None:
        """Runs one step of each count. Returns the seconds to pause, None if there is no count."""
        former, self._counts, self._has_progress = self._counts, {}, False
        for _, stored in self._services.definitions.in_all_tenants(Kind.LIMIT):
            limit = Limit.FromString(stored.value)
            if limit.is_counting or (has_numbers(limit) and not limit.has_hashed_keys):
                count = former.get(stored.key)
                if count is None or count.version != stored.version:
                    count = LimitCount(self._services, stored.key, stored.version, stored.value)
                self._counts[stored.key] = count
                self._retries.run(f"count for the limit {limit.name}", partial(self._continue, count))
        if not self._counts:
            return None
        return 0.0 if self._has_progress else PAUSE_SECONDS

    def _continue(self, count: LimitCount) -> None:
        self._has_progress |= count.step() is not CountState.BLOCKED
