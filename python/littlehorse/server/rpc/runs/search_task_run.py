"""Implements SearchTaskRun (07/O-1), and ListOldestTasks, which also returns the TaskRuns.

ListOldestTasks is an administrative RPC for pages of the dashboard.
"""

from __future__ import annotations

from littlehorse.connection.admin.admin_pb2 import ListOldestTasksResponse, TaskRunRow
from littlehorse.model import SearchTaskRunRequest, TaskRun, TaskRunId, TaskRunIdList
from littlehorse.server.data_services import Call
from littlehorse.server.internal.record_pb2 import IndexEntry
from littlehorse.server.permissions import has_grant
from littlehorse.server.search.run_index import RunIndex
from littlehorse.server.search.task_run_search import find_task_runs
from littlehorse.server.services import Services


def search(services: Services, call: Call, request: SearchTaskRunRequest) -> TaskRunIdList:
    """Returns the ids of TaskRuns of a TaskDef, by scheduled time, then id; an unknown name gives an empty list."""

    def to_id(_index: RunIndex, _shard: int, entry: IndexEntry) -> TaskRunId:
        return TaskRunId.FromString(entry.id)

    found, bookmark = find_task_runs(services, call.tenant, request, to_id, is_exact=True)
    return TaskRunIdList(results=found, bookmark=bookmark)


def rows(services: Services, call: Call, request: SearchTaskRunRequest) -> ListOldestTasksResponse:
    """Returns the results of a SearchTaskRun, as of about a second ago. It causes no work for the shards.

    A row has no TaskRun once its run has left the step, and if the caller may not call GetTaskRun.
    """
    may_read = has_grant(services, call, "GetTaskRun", TaskRunId())

    def to_row(index: RunIndex, shard: int, entry: IndexEntry) -> TaskRunRow:
        id = TaskRunId.FromString(entry.id)
        task_run = _task_run(services, index, shard, id) if may_read else None
        return TaskRunRow(id=id, scheduled_ms=entry.time_ms, task_run=task_run)

    found, bookmark = find_task_runs(services, call.tenant, request, to_row, is_exact=False)
    return ListOldestTasksResponse(rows=found, bookmark=bookmark)


def _task_run(services: Services, index: RunIndex, shard: int, id: TaskRunId) -> TaskRun | None:
    """Returns the TaskRun, masked, if its run is still at that step."""
    record = index.run_record(shard, id.wf_run_id)
    row = None if record is None else services.keys.run_row(record)
    task_runs = [] if row is None else row[3]
    return next((task_run for task_run in map(TaskRun.FromString, task_runs) if task_run.id == id), None)
