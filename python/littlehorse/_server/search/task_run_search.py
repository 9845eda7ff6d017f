"""Searches the TaskRuns of a TaskDef (07/O-1)."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import ListOldestTasksResponse
from littlehorse._server.data_services import DataServices
from littlehorse._server.search.paging import limit_of, start_of
from littlehorse._server.search.run_index import Index, RunIndex, open_index, page_of, requested_times
from littlehorse.model import SearchTaskRunRequest, TaskRun, TaskRunId, TaskStatus


def find_task_runs(
    services: DataServices, tenant: str, request: SearchTaskRunRequest, *, is_exact: bool, with_task_runs: bool = False
) -> ListOldestTasksResponse:
    """Returns a page of matching TaskRuns. `with_task_runs` reads the record of each one's run."""
    limit, start = limit_of(request), start_of(request)
    if not request.task_def_name:
        return ListOldestTasksResponse()
    statuses = [request.status] if request.HasField("status") else TaskStatus.values()
    times = requested_times(request)
    with open_index(services, tenant, is_exact=is_exact) as index:
        prefixes = [index.prefix(Index.TASK_RUN, request.task_def_name, str(status)) for status in statuses]
        page = page_of(index.entries(prefixes, times, start), limit, lambda _found, _entry: True)
        response = ListOldestTasksResponse(bookmark=page.bookmark)
        for shard, entry in zip(page.shards, page.entries, strict=True):
            id = TaskRunId.FromString(entry.id)
            task_run = _task_run(services, index, shard, id) if with_task_runs else None
            response.rows.add(id=id, scheduled_ms=entry.time_ms, task_run=task_run)
    return response


def _task_run(services: DataServices, index: RunIndex, shard: int, id: TaskRunId) -> TaskRun | None:
    """Returns the TaskRun, masked, if its run is still at that step."""
    record = index.run_record(shard, id.wf_run_id)
    row = None if record is None else services.keys.run_row(record)
    task_runs = [] if row is None else row.task_runs
    return next((task_run for task_run in map(TaskRun.FromString, task_runs) if task_run.id == id), None)
