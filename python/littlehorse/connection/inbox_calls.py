"""Lets staff who have only the right `inbox` use the contract's RPCs for user tasks (06/E-5321).

If the server denies such an RPC, the matching RPC of the inbox is called instead. The server decides again, and allows
only the tasks of the caller and of the caller's groups.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import grpc

from littlehorse.connection.admin.admin_pb2 import ChangeInboxTaskRequest, SearchInboxRequest
from littlehorse.connection.reads import PERMISSION_DENIED, UNIMPLEMENTED, Call, ignoring
from littlehorse.logs import Log
from littlehorse.model import (
    ASSIGNED,
    DONE,
    UNASSIGNED,
    AssignUserTaskRunRequest,
    CompleteUserTaskRunRequest,
    PutUserTaskRunCommentRequest,
    SaveUserTaskRunProgressRequest,
    SearchUserTaskRunRequest,
    UserTaskRun,
    UserTaskRunId,
    UserTaskRunIdList,
)

_log = Log("client")
_PAGE_SIZE = 200
"""The largest page that `SearchInbox` returns."""
_LISTS = {UNASSIGNED: SearchInboxRequest.AVAILABLE, ASSIGNED: SearchInboxRequest.MINE, DONE: SearchInboxRequest.DONE}


def with_inbox(call: Call) -> Call:
    """Returns a function that falls back to the inbox. If that is denied too, it raises the first error."""

    def call_or_use_inbox(rpc: str, request: object) -> object:
        try:
            return call(rpc, request)
        except grpc.RpcError as error:
            if error.code() is PERMISSION_DENIED and rpc in _IN_INBOX:
                with ignoring(PERMISSION_DENIED, UNIMPLEMENTED):
                    if (response := _IN_INBOX[rpc](call, request)) is not None:
                        return response
            raise

    return call_or_use_inbox


def _get(call: Call, id: UserTaskRunId) -> UserTaskRun:
    task: UserTaskRun = call("GetInboxTask", id).task
    return task


def _search(call: Call, search: SearchUserTaskRunRequest) -> UserTaskRunIdList | None:
    """Returns all matches as one page, because the inbox has another order. Ignores the period of the search."""
    if not search.HasField("status") or search.status not in _LISTS:
        return None
    request = SearchInboxRequest(list=_LISTS[search.status], user_id=search.user_id, limit=_PAGE_SIZE)
    tasks: list[UserTaskRun] = []
    while True:
        page = call("SearchInbox", request)
        if page.missing_shards:
            _log.warning("Some user tasks are missing from the list, because their servers do not answer")
        tasks += (found.task for found in page.tasks if _matches(found.task, search))
        if not page.bookmark:
            break
        request.bookmark = page.bookmark
    tasks.sort(key=lambda task: task.scheduled_time.ToNanoseconds())
    return UserTaskRunIdList(results=[task.id for task in tasks])


def _matches(task: UserTaskRun, search: SearchUserTaskRunRequest) -> bool:
    return (
        search.user_id in ("", task.user_id)
        and search.user_group in ("", task.user_group)
        and search.user_task_def_name in ("", task.user_task_def_id.name)
    )


def _claim(call: Call, request: AssignUserTaskRunRequest) -> object:
    id = request.user_task_run_id
    if request.override_claim or not request.user_id or request.user_group != _get(call, id).user_group:
        return None
    return call("ChangeInboxTask", ChangeInboxTaskRequest(id=id, action="CLAIM", user_id=request.user_id))


def save_in_inbox(call: Call, request: SaveUserTaskRunProgressRequest) -> UserTaskRun:
    """Claims a task and replaces its draft (06/U-91). Returns the task."""
    id = request.user_task_run_id
    change = ChangeInboxTaskRequest(id=id, action="SAVE", user_id=request.user_id, results=request.results)
    call("ChangeInboxTask", change)
    return _get(call, id)


def complete_in_inbox(call: Call, request: CompleteUserTaskRunRequest) -> object:
    """Completes a task with exactly the results of the request (06/U-92)."""
    id = request.user_task_run_id
    change = ChangeInboxTaskRequest(id=id, action="COMPLETE", user_id=request.user_id, results=request.results)
    return call("ChangeInboxTask", change)


def _comment(call: Call, request: PutUserTaskRunCommentRequest) -> UserTaskRun:
    id = request.user_task_run_id
    change = ChangeInboxTaskRequest(id=id, action="COMMENT", user_id=request.user_id, comment=request.comment)
    call("ChangeInboxTask", change)
    return _get(call, id)


_IN_INBOX: dict[str, Callable[[Call, Any], object]] = {
    "GetUserTaskRun": _get,
    "SearchUserTaskRun": _search,
    "AssignUserTaskRun": _claim,
    "SaveUserTaskRunProgress": save_in_inbox,
    "CompleteUserTaskRun": complete_in_inbox,
    "PutUserTaskRunComment": _comment,
}
"""Each function returns the response of the contract's RPC, or None for a request that the inbox cannot express."""
