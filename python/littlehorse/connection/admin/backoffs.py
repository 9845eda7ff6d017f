"""Ends the backoffs of a task or of a run in as many calls as necessary, for the clients and `lh` (04/E-4811)."""

from littlehorse.connection.admin.task_queue_pb2 import RetryNowResponse, RetryTaskNowRequest, RetryWfRunNowRequest
from littlehorse.connection.reads import Call
from littlehorse.model import WfRunId


def retry_task_now(call: Call, task: str) -> int:
    """Ends the backoff of all calls of a task, and returns their number."""
    return _retry_all(call, "RetryTaskNow", RetryTaskNowRequest(task=task))


def retry_run_now(call: Call, id: WfRunId) -> int:
    """Ends the backoff of all tasks of a run and of the runs below it, and returns their number."""
    return _retry_all(call, "RetryWfRunNow", RetryWfRunNowRequest(wf_run_id=id))


def _retry_all(call: Call, rpc: str, request: RetryTaskNowRequest | RetryWfRunNowRequest) -> int:
    retried = 0
    while True:
        response: RetryNowResponse = call(rpc, request)
        retried += response.retried
        if not response.bookmark:
            return retried
        request.bookmark = response.bookmark
