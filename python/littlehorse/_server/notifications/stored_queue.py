"""Reads the facts about a task queue inside the server, for `littlehorse._runs.unserved_queues`."""

from __future__ import annotations

from dataclasses import dataclass

from littlehorse._connection.admin.admin_pb2 import Limit, TaskRunRow
from littlehorse._definitions.limit_numbers import subjects_of
from littlehorse._server.search.metric_windows import MINUTE_MS, task_sums
from littlehorse._server.search.task_run_search import find_task_runs
from littlehorse._server.search.tree_lookup import shards_of_tree
from littlehorse._server.services import Services
from littlehorse._server.worker_groups import workers_of
from littlehorse.model import TASK_RUNNING, SearchTaskRunRequest, TaskRun, TaskRunId, TaskStatus

_TIMEOUT_MS = 5_000


@dataclass(frozen=True, slots=True)
class StoredQueue:
    """The `QueueReads` of a task. `limits` has all limits of its tenant."""

    services: Services
    tenant: str
    name: str
    limits: list[Limit]

    def first(self, status: TaskStatus) -> TaskRunRow | None:
        """Returns the oldest task with a status, as of a moment ago."""
        return self._first_of(self.name, status)

    def task_run(self, id: TaskRunId) -> TaskRun | None:
        """Returns the present state of a task; None if it is gone."""
        shard = next(shards_of_tree(self.services, self.tenant, id.wf_run_id))
        found = self.services.engine.read_run(shard, self.tenant, "GetTaskRun", id.SerializeToString(), _TIMEOUT_MS)
        return TaskRun.FromString(found) if found else None

    def has_workers(self) -> bool:
        """Returns whether a worker is registered."""
        return bool(workers_of(self.services, self.tenant, self.name))

    def has_ready_tasks(self) -> bool:
        """Returns whether no limit of the task is in use. The stores do not say which tasks a limit holds back."""
        return not any(self._is_in_use(limit) for limit in self.limits if ("task", self.name) in subjects_of(limit))

    def _is_in_use(self, limit: Limit) -> bool:
        # The work of other tasks must not hide that this one has no worker at all.
        names = [name for _, name in subjects_of(limit)] if self.has_workers() else [self.name]
        if limit.HasField("running") and any(self._first_of(name, TASK_RUNNING) for name in names):
            return True
        if not limit.period_ms:
            return False
        # A limit of starts lets tasks wait for a whole period, although workers are idle. The sums are by minute.
        now = self.services.clock_ms()
        sums = task_sums(self.services, self.tenant, names, now - limit.period_ms - MINUTE_MS, now)
        return any(sums[name].task.taskattempt_scheduled_to_running.count for name in names)

    def _first_of(self, name: str, status: TaskStatus) -> TaskRunRow | None:
        request = SearchTaskRunRequest(task_def_name=name, status=status, limit=1)
        return next(iter(find_task_runs(self.services, self.tenant, request, is_exact=False).rows), None)
