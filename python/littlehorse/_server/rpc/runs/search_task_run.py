"""Implements SearchTaskRun (07/O-1), and ListOldestTasks, which also returns the TaskRuns.

ListOldestTasks is an administrative RPC for pages of the dashboard.
"""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import ListOldestTasksResponse
from littlehorse._server.data_services import Call
from littlehorse._server.permissions import has_grant
from littlehorse._server.search.task_run_search import find_task_runs
from littlehorse._server.services import Services
from littlehorse.model import SearchTaskRunRequest, TaskRunId, TaskRunIdList


def search(services: Services, call: Call, request: SearchTaskRunRequest) -> TaskRunIdList:
    """Returns the ids of TaskRuns of a TaskDef, by scheduled time, then id; an unknown name gives an empty list."""
    found = find_task_runs(services, call.tenant, request, is_exact=True)
    return TaskRunIdList(results=[row.id for row in found.rows], bookmark=found.bookmark or None)


def rows(services: Services, call: Call, request: SearchTaskRunRequest) -> ListOldestTasksResponse:
    """Returns the results of a SearchTaskRun, as of about a second ago. It causes no work for the shards.

    A row has no TaskRun once its run has left the step, and if the caller may not call GetTaskRun.
    """
    may_read = has_grant(services, call, "GetTaskRun", TaskRunId())
    return find_task_runs(services, call.tenant, request, is_exact=False, with_task_runs=may_read)
