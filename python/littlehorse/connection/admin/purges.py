"""Takes the purge of a queue to its end, for the clients and `lh` (04/E-3202)."""

from littlehorse.connection.admin.task_queue_pb2 import PurgeTaskRequest, PurgeTaskResponse
from littlehorse.connection.reads import Call


def purge(call: Call, task: str, delayed: bool) -> int:
    """Cancels the waiting jobs of a task, and returns their number."""
    request = PurgeTaskRequest(task=task, delayed=delayed)
    cancelled = 0
    while True:
        response: PurgeTaskResponse = call("PurgeTask", request)
        cancelled += response.cancelled
        if not response.bookmark:
            return cancelled
        request.bookmark = response.bookmark
