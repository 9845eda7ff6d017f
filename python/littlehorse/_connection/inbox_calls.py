"""Lets staff who have only the right `inbox` use the contract's RPCs for user tasks (06/E-5321).

If the server denies such an RPC, the matching RPC of the inbox is called instead. The server decides again, and allows
only the tasks of the caller and of the caller's groups.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import grpc

from littlehorse._connection.admin.admin_pb2 import ChangeInboxTaskRequest, SearchInboxRequest
from littlehorse._connection.reads import PERMISSION_DENIED, Call
from littlehorse._connection.refusals import reason_of
from littlehorse._connection.rpc import Rpc
from littlehorse._connection.rpc_table import RPC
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

_PAGE_SIZE = 200
"""The largest page that `SearchInbox` returns."""
_LISTS = {UNASSIGNED: SearchInboxRequest.AVAILABLE, ASSIGNED: SearchInboxRequest.MINE, DONE: SearchInboxRequest.DONE}


class _Unavailable(grpc.RpcError):
    """The error that SearchUserTaskRun raises while a shard is stopped."""

    def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.UNAVAILABLE

    def details(self) -> str:
        return str(self)


def with_inbox(call: Call) -> Call:
    """Returns a function that falls back to the inbox. If that lacks a right too, it raises the first error.

    The function serves one operation, because its searches read each list of the inbox only once.
    """
    in_inbox: Mapping[str, Callable[[Call, Any], Any]] = _IN_INBOX | {"SearchUserTaskRun": _InboxSearch()}

    def call_or_use_inbox[Request, Response](rpc: Rpc[Request, Response], request: Request) -> Response:
        try:
            return call(rpc, request)
        except grpc.RpcError as error:
            if error.code() is PERMISSION_DENIED and rpc in in_inbox:
                try:
                    response: Response | None = in_inbox[rpc](call, request)
                except grpc.RpcError as of_inbox:
                    if not _lacks_right(of_inbox):
                        raise
                else:
                    if response is not None:
                        return response
            raise

    return call_or_use_inbox


def _lacks_right(error: grpc.RpcError) -> bool:
    """Tells a missing right from the denial of one task, which belongs to others or bars the caller."""
    return error.code() is PERMISSION_DENIED and reason_of(error).code == "MISSING_PERMISSION"


def _get(call: Call, id: UserTaskRunId) -> UserTaskRun:
    task: UserTaskRun = call(RPC.GetInboxTask, id).task
    return task


class _InboxSearch:
    """SearchUserTaskRun over the lists of an inbox.

    The inbox has no periods and another order, so a list is read whole. It is kept for further periods and pages.
    """

    def __init__(self) -> None:
        self._lists: dict[tuple[SearchInboxRequest.List, str], list[UserTaskRun]] = {}

    def __call__(self, call: Call, search: SearchUserTaskRunRequest) -> UserTaskRunIdList | None:
        """Returns a page of matches, the oldest first. Without a limit, the page has all of them."""
        if search.HasField("status") and search.status not in _LISTS:
            return None
        tasks: dict[bytes, UserTaskRun] = {}
        for status in [search.status] if search.HasField("status") else _LISTS:
            key = _LISTS[status], search.user_id
            if key not in self._lists:
                self._lists[key] = _read_list(call, *key)
            tasks |= {_position(task): task for task in self._lists[key] if _matches(task, search)}
        positions = sorted(position for position in tasks if position >= search.bookmark)
        size = search.limit or len(positions)
        ids = [tasks[position].id for position in positions[:size]]
        return UserTaskRunIdList(results=ids, bookmark=positions[size] if size < len(positions) else None)


def _read_list(call: Call, kind: SearchInboxRequest.List, user: str) -> list[UserTaskRun]:
    request = SearchInboxRequest(list=kind, user_id=user, limit=_PAGE_SIZE)
    tasks: list[UserTaskRun] = []
    while True:
        page = call(RPC.SearchInbox, request)
        if page.missing_shards:
            shards = ", ".join(map(str, page.missing_shards))
            raise _Unavailable(f"The list of user tasks would be incomplete, because the shards {shards} do not answer")
        tasks += (found.task for found in page.tasks)
        if not page.bookmark:
            return tasks
        request.bookmark = page.bookmark


def _position(task: UserTaskRun) -> bytes:
    """Returns a key that orders tasks by time. A bookmark is the key of the next task."""
    return task.scheduled_time.ToNanoseconds().to_bytes(8, "big") + task.id.SerializeToString()


def _matches(task: UserTaskRun, search: SearchUserTaskRunRequest) -> bool:
    time_ms = task.scheduled_time.ToMilliseconds()
    return (
        search.user_id in ("", task.user_id)
        and search.user_group in ("", task.user_group)
        and search.user_task_def_name in ("", task.user_task_def_id.name)
        and time_ms >= search.earliest_start.ToMilliseconds()
        and (not search.HasField("latest_start") or time_ms <= search.latest_start.ToMilliseconds())
    )


def _claim(call: Call, request: AssignUserTaskRunRequest) -> object:
    id = request.user_task_run_id
    if request.override_claim or not request.user_id or request.user_group != _get(call, id).user_group:
        return None
    return call(RPC.ChangeInboxTask, ChangeInboxTaskRequest(id=id, action="CLAIM", user_id=request.user_id))


def save_in_inbox(call: Call, request: SaveUserTaskRunProgressRequest) -> UserTaskRun:
    """Claims a task and replaces its draft (06/U-91). Returns the task."""
    id = request.user_task_run_id
    change = ChangeInboxTaskRequest(id=id, action="SAVE", user_id=request.user_id, results=request.results)
    call(RPC.ChangeInboxTask, change)
    return _get(call, id)


def complete_in_inbox(call: Call, request: CompleteUserTaskRunRequest) -> object:
    """Completes a task with exactly the results of the request (06/U-92)."""
    id = request.user_task_run_id
    change = ChangeInboxTaskRequest(id=id, action="COMPLETE", user_id=request.user_id, results=request.results)
    return call(RPC.ChangeInboxTask, change)


def _comment(call: Call, request: PutUserTaskRunCommentRequest) -> UserTaskRun:
    id = request.user_task_run_id
    change = ChangeInboxTaskRequest(id=id, action="COMMENT", user_id=request.user_id, comment=request.comment)
    call(RPC.ChangeInboxTask, change)
    return _get(call, id)


_IN_INBOX: dict[str, Callable[[Call, Any], object]] = {
    "GetUserTaskRun": _get,
    "AssignUserTaskRun": _claim,
    "SaveUserTaskRunProgress": save_in_inbox,
    "CompleteUserTaskRun": complete_in_inbox,
    "PutUserTaskRunComment": _comment,
}
"""Each function returns the response of the contract's RPC, or None for a request that the inbox cannot express."""
