"""The page "Tasks": task queues, their workers, and the limits that let tasks wait."""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from littlehorse._connection.admin.admin_pb2 import ListOldestTasksResponse, SumTaskMetricsResponse, TaskRunRow
from littlehorse._connection.admin.owners import Owners
from littlehorse._connection.admin.task_queue_pb2 import ListFailingTasksRequest, ListFailingTasksResponse
from littlehorse._connection.reads import PERMISSION_DENIED
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import COMPUTING_TASK
from littlehorse._runs.fallback.names import queue_title
from littlehorse._runs.outages import Outage, outages_of
from littlehorse._runs.unserved_queues import shortage_of
from littlehorse._text.run_ids import run_id_of
from littlehorse._values.schemas.annotations import annotation_text
from littlehorse._web.dashboard.gaps import first_of, first_results, note_gap
from littlehorse._web.dashboard.graph import type_name
from littlehorse._web.dashboard.json_view import to_milliseconds
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.rows import key_values
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import limits
from littlehorse.model import (
    TASK_PENDING,
    TASK_SCHEDULED,
    CountTaskRunRequest,
    ListTaskMetricsRequest,
    SearchTaskDefRequest,
    SearchTaskRunRequest,
    SearchWfSpecRequest,
    TaskDef,
    TaskDefId,
    TaskMetrics,
    TaskRun,
    TaskRunId,
    TaskStatus,
)

# Maximum number of TaskDefs per page. Each costs one or two calls.
TASK_DEFS_MAX = 500
_USED_BY_MAX = 200
# Each outage costs two calls for each run that it names.
_FAILING_MAX = 20


def view(client: ServerClient, query: Query) -> dict[str, Any]:
    """Lists all queues with the results of the last hour, and all limits.

    For the task `name` it adds inputs and workflows, for the limit `limit` what runs and waits by value.
    """
    name, limit = query.text("name"), query.text("limit")
    found = queues(client)
    metrics: SumTaskMetricsResponse = client.call_admin(RPC.SumTaskMetrics, ListTaskMetricsRequest())
    all_limits = limits.limits(client)
    owners = Owners(client.call)
    for queue in found:
        queue["application"] = owners.of("task", queue["name"])
        _add_limits(client, queue, all_limits)
        queue["lately"] = _recent_results(metrics.sums.get(queue["name"], TaskMetrics()))
    return {
        "queues": [it for it in found if it["name"] == name or not _is_unused_fallback(it)],
        "failing": [outage_row(client, it) for it in outages(failing_tasks(client))],
        "task": _task(client, name) if name else None,
        "limits": [row for row in all_limits if not row["isPause"]],
        "values": limits.values(client, limit) if limit else [],
    }


def _is_unused_fallback(queue: dict[str, Any]) -> bool:
    """Each workflow has a queue of its own, so the common one is normally empty, and needs no worker."""
    is_used = queue["waiting"] or queue["isPaused"] or queue["lately"]["done"] or queue["lately"]["failed"]
    return queue["name"] == COMPUTING_TASK and not is_used


def queues(client: ServerClient) -> list[dict[str, Any]]:
    """Returns for each TaskDef the number of waiting tasks, the age of the oldest, and the workers."""
    return [_queue(client, name, waiting) for name, waiting in _lengths(client)]


def abandoned(client: ServerClient) -> list[dict[str, Any]]:
    """Returns the queues whose tasks no worker takes. Empty queues cost only one call each."""
    found = (_queue(client, name, waiting) for name, waiting in _lengths(client) if waiting)
    return [queue for queue in found if queue["isUnserved"]]


def failing_tasks(client: ServerClient) -> ListFailingTasksResponse:
    """Returns the tasks with failed attempts. Their runs still retry them, so no list of failures has them."""
    found = client.call_admin(RPC.ListFailingTasks, ListFailingTasksRequest())
    if found.is_partial:
        note_gap("Not all tasks have been examined for failing attempts yet.")
    return found


def outages(found: ListFailingTasksResponse) -> list[Outage]:
    """Returns the tasks that keep failing, by cause."""
    return first_of(outages_of(found.tasks), _FAILING_MAX, "causes for which tasks keep failing")


def outage_row(client: ServerClient, outage: Outage) -> dict[str, Any]:
    """Returns an outage with some of its runs."""
    first = outage.tasks[0]
    return {
        "tasks": [{"name": it.task, "title": queue_title(it.task), "cause": it.cause} for it in outage.tasks],
        "calls": outage.calls,
        "hasMore": outage.has_more,
        "retried": outage.retried_tasks,
        "text": first.error,
        "first": first.first_ms,
        "attempts": max(it.failed_attempts for it in outage.tasks),
        "workflows": outage.workflows,
        "runs": [_named_run(client, run) for run in first.runs],
        "acknowledged": {"at": first.acknowledged_ms, "by": first.acknowledged_by} if outage.is_acknowledged else None,
    }


def _named_run(client: ServerClient, name: str) -> dict[str, object]:
    run = client.find(RPC.GetWfRun, run_id_of(name))
    return {"id": name, "about": [] if run is None else key_values(client, run)}


def paused(client: ServerClient) -> list[dict[str, Any]]:
    """Returns the queues of the paused tasks."""
    names = limits.paused_tasks(client)
    if not names:
        return []
    found = [_queue(client, name, waiting) for name, waiting in _lengths(client) if name in names]
    all_limits = limits.limits(client)
    for queue in found:
        _add_limits(client, queue, all_limits)
    return found


def _add_limits(client: ServerClient, queue: dict[str, Any], all_limits: list[dict[str, Any]]) -> None:
    """Marks a queue as paused or not, and adds the tasks that wait for a limit or a pause. `heldBy` has the limits."""
    own = [limit for limit in all_limits if queue["name"] in limit["task"].split(", ")]
    queue["isPaused"] = any(limit["isPause"] for limit in own)
    held = [(limit, tasks) for limit in own if (tasks := limit["waitingByTask"].get(queue["name"], 0))]
    queue["heldBy"] = [{"limit": limit["name"], "tasks": tasks} for limit, tasks in held if not limit["isPause"]]
    if held:
        queue["waiting"] += sum(tasks for _, tasks in held)
        queue["oldest"] = _oldest(client, queue["name"])


def _lengths(client: ServerClient) -> Iterator[tuple[str, int]]:
    """Yields the number of waiting tasks by TaskDef."""
    for id in first_results(client, RPC.SearchTaskDef, SearchTaskDefRequest(), TASK_DEFS_MAX, "task queues"):
        yield id.name, _length(client, id.name)


def _length(client: ServerClient, name: str) -> int:
    return client.call(RPC.CountTaskRun, CountTaskRunRequest(task_def_name=name, status=TASK_SCHEDULED)).value


def _queue(client: ServerClient, name: str, waiting: int) -> dict[str, Any]:
    shortage = shortage_of(_RemoteQueue(client, name), time.time_ns() // 1_000_000) if waiting else None
    return {
        "name": name,
        "title": queue_title(name),
        "isOfWorkflow": queue_title(name) != name,
        "waiting": waiting,
        "oldest": _oldest(client, name) if waiting else None,
        "workers": _workers(client, name),
        "isUnserved": shortage is not None,
        "declineReason": shortage.decline_reason if shortage else "",
    }


@dataclass(frozen=True, slots=True)
class _RemoteQueue:
    """The `QueueReads` of a task, with the rights of the user."""

    client: ServerClient
    name: str

    def first(self, status: TaskStatus) -> TaskRunRow | None:
        return _first(self.client, self.name, status)

    def task_run(self, id: TaskRunId) -> TaskRun | None:
        return self.client.find(RPC.GetTaskRun, id, PERMISSION_DENIED)

    def has_workers(self) -> bool:
        return bool(_workers(self.client, self.name))

    def has_ready_tasks(self) -> bool:
        return _length(self.client, self.name) > 0


def _first(client: ServerClient, name: str, status: TaskStatus) -> TaskRunRow | None:
    """Returns the oldest task with a status."""
    request = SearchTaskRunRequest(task_def_name=name, status=status, limit=1)
    found: ListOldestTasksResponse = client.call_admin(RPC.ListOldestTasks, request)
    return found.rows[0] if found.rows else None


def _oldest(client: ServerClient, name: str) -> int | None:
    """Returns when the oldest waiting task was scheduled."""
    first = _first(client, name, TASK_SCHEDULED)
    return None if first is None else first.scheduled_ms


def _workers(client: ServerClient, name: str) -> list[dict[str, Any]]:
    group = client.workers(name)
    if group is None:
        return []
    return [
        {"id": name, "heardOf": to_milliseconds(worker.latest_heartbeat)}
        for name, worker in sorted(group.task_workers.items())
    ]


def _recent_results(metrics: TaskMetrics) -> dict[str, int | None]:
    """Returns the attempts that ended within the last hour, with their average waiting and execution times in ms."""
    sums: Counter[str] = Counter()
    for field, timing in metrics.ListFields():
        sums[field.name] = timing.count
        sums[f"{field.name} ms"] = timing.total_latency_ms
    ended = [sums[f"taskattempt_running_to_{end}"] for end in ("success", "error", "exception")]
    worked = sum(sums[f"taskattempt_running_to_{end} ms"] for end in ("success", "error", "exception"))
    started = sums["taskattempt_scheduled_to_running"]
    return {
        # A business exception is a result, as it is for runs.
        "done": ended[0] + ended[2],
        "failed": ended[1],
        "waited": round(sums["taskattempt_scheduled_to_running ms"] / started) if started else None,
        "worked": round(worked / sum(ended)) if sum(ended) else None,
    }


def _inputs(client: ServerClient, definition: TaskDef) -> list[dict[str, str]]:
    """Returns the parameters of a task in Python with their annotations, and else with the types of the contract."""
    stored = client.find(RPC.GetTaskDefSchema, definition.id, PERMISSION_DENIED)
    inputs = json.loads((stored and stored.json) or "{}").get("inputs", {})
    if "properties" in inputs:
        return [{"name": name, "type": annotation_text(it, inputs)} for name, it in inputs["properties"].items()]
    return [{"name": variable.name, "type": type_name(variable)} for variable in definition.input_vars]


def _task(client: ServerClient, name: str) -> dict[str, Any]:
    definition: TaskDef = client.call(RPC.GetTaskDef, TaskDefId(name=name))
    search = SearchWfSpecRequest(task_def_name=name)
    workflows = first_results(client, RPC.SearchWfSpec, search, _USED_BY_MAX, "workflow versions that use this task")
    return {
        "name": name,
        "description": definition.description,
        "created": to_milliseconds(definition.created_at),
        "inputs": _inputs(client, definition),
        "workflows": sorted({id.name for id in workflows}),
        "hasRetries": _first(client, name, TASK_PENDING) is not None,
    }
