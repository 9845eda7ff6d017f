"""Reads a run when it has ended, or after a short time."""

from __future__ import annotations

from typing import Any

from littlehorse.client.connection import CALL_SECONDS, AsyncConnection
from littlehorse.client.errors import ClientError, NotFound
from littlehorse.client.waiting import POLL_SECONDS_MAX
from littlehorse.connection.admin.admin_pb2 import AwaitWfRunRequest
from littlehorse.model import WfRun, WfRunId

RESPONSE_SECONDS_MIN = 1.0
"""Time for a response when little or nothing of the caller's timeout is left."""


async def read_at_end(connection: AsyncConnection, id: WfRunId, seconds_left: float) -> WfRun:
    """Returns the run at its end, after POLL_SECONDS_MAX or `seconds_left`, or at once if the server cannot wait.

    Raises ClientError.
    """
    rpcs: Any = connection.rpcs
    response_seconds = min(max(seconds_left, RESPONSE_SECONDS_MIN), CALL_SECONDS)
    with connection.waits.permit() as is_permitted:
        if is_permitted and (wait := min(seconds_left, POLL_SECONDS_MAX)) > 0:
            request = AwaitWfRunRequest(wf_run_id=id, wait_ms=int(wait * 1000))
            try:
                run: WfRun = await connection.call(rpcs.AwaitWfRun, request, wait + RESPONSE_SECONDS_MIN)
                return run
            except NotFound:
                raise
            except ClientError:  # the read below succeeds, or raises the same error
                connection.waits.pause()
    return await connection.call(connection.rpcs.GetWfRun, id, response_seconds)
