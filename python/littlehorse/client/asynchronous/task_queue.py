"""A handle for the queue of a task, which operators pause, resume, retry and purge."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import ListLimitsRequest
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.limit_numbers import is_pause
from littlehorse._operations import queues
from littlehorse.client.connection import AsyncConnection


class AsyncTaskQueue:
    """The queue of one task. The methods that change it raise NotFound for an unknown task."""

    def __init__(self, connection: AsyncConnection, task: str) -> None:
        self._connection = connection
        self.task = task
        """Name of the task."""

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.task}>"

    async def pause(self) -> None:
        """Gives the task to no worker until `resume`. Its jobs and calls wait, and running attempts finish."""
        await self._connection.fetch_with(lambda call: queues.pause(call, self.task))

    async def resume(self) -> None:
        """Ends a pause, if there is one."""
        await self._connection.fetch_with(lambda call: queues.resume(call, self.task))

    async def is_paused(self) -> bool:
        """Returns whether the task is paused."""
        found = await self._connection.call_admin(RPC.ListLimits, ListLimitsRequest())
        return any(limit.task == self.task and is_pause(limit.name) for limit in found.limits)

    async def retry_now(self) -> int:
        """Ends the backoff of all jobs and calls of the task, and returns their number.

        Each attempt counts as a retry. Limits and a pause still apply, and stopped runs are not affected.
        """
        return await self._connection.fetch_with(lambda call: queues.retry_task_now(call, self.task))

    async def purge(self, *, delayed: bool = False) -> int:
        """Cancels the jobs that wait for a worker or a retry, and returns their number.

        Running jobs, stopped jobs and the calls of workflows are not affected.

        Args:
            delayed: Whether to also cancel the jobs whose `delay` has not ended.
        """
        return await self._connection.fetch_with(lambda call: queues.purge(call, self.task, delayed))
