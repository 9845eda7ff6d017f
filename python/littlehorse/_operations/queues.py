"""Pauses, resumes and purges the queue of a task, and ends the backoffs of a task or a run (04/E-3202, E-4811)."""

from google.protobuf.message import Message

from littlehorse._connection.admin.task_queue_pb2 import (
    PauseTaskRequest,
    PurgeTaskRequest,
    PurgeTaskResponse,
    ResumeTaskRequest,
    RetryNowResponse,
    RetryTaskNowRequest,
    RetryWfRunNowRequest,
)
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import WfRunId


def pause(call: Call, task: str) -> Message:
    """Gives a task to no worker until `resume`, and returns the server's response. Running attempts finish."""
    response: Message = call(RPC.PauseTask, PauseTaskRequest(task=task))
    return response


def resume(call: Call, task: str) -> Message:
    """Ends the pause of a task, if there is one, and returns the server's response."""
    response: Message = call(RPC.ResumeTask, ResumeTaskRequest(task=task))
    return response


def purge(call: Call, task: str, delayed: bool) -> int:
    """Cancels the waiting jobs of a task, and returns their number."""
    request = PurgeTaskRequest(task=task, delayed=delayed)
    cancelled = 0
    while True:
        response = purge_part(call, request)
        cancelled += response.cancelled
        if not response.bookmark:
            return cancelled
        request.bookmark = response.bookmark


def purge_part(call: Call, request: PurgeTaskRequest) -> PurgeTaskResponse:
    """Executes one part of a purge, for a caller that shows its progress. The response has the next bookmark."""
    response: PurgeTaskResponse = call(RPC.PurgeTask, request)
    return response


def retry_part(call: Call, request: RetryTaskNowRequest | RetryWfRunNowRequest) -> RetryNowResponse:
    """Ends some backoffs, like `purge_part`."""
    if isinstance(request, RetryTaskNowRequest):
        return call(RPC.RetryTaskNow, request)
    return call(RPC.RetryWfRunNow, request)


def retry_task_now(call: Call, task: str) -> int:
    """Ends the backoff of all calls of a task, and returns their number."""
    return _retry_all(call, RetryTaskNowRequest(task=task))


def retry_run_now(call: Call, id: WfRunId) -> int:
    """Ends the backoff of all tasks of a run and of the runs below it, and returns their number."""
    return _retry_all(call, RetryWfRunNowRequest(wf_run_id=id))


def _retry_all(call: Call, request: RetryTaskNowRequest | RetryWfRunNowRequest) -> int:
    retried = 0
    while True:
        response = retry_part(call, request)
        retried += response.retried
        if not response.bookmark:
            return retried
        request.bookmark = response.bookmark
