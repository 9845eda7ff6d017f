"""A handle for a schedule, which starts runs of a workflow again and again."""

from __future__ import annotations

from littlehorse.client.connection import AsyncConnection
from littlehorse.client.values import moment
from littlehorse.model import DeleteScheduledWfRunRequest, ScheduledWfRun


class AsyncSchedule:
    """Starts a run of a workflow in each minute that matches a cron expression."""

    def __init__(self, connection: AsyncConnection, scheduled: ScheduledWfRun) -> None:
        self._connection = connection
        self._id = scheduled.id
        self.id: str = scheduled.id.id
        """The id, for `lh schedules get`."""
        self.workflow: str = scheduled.wf_spec_id.name
        """Name of the workflow."""
        self.cron: str = scheduled.cron_expression
        """The cron expression."""
        self.created = moment(scheduled.created_at)
        """The time at which the schedule was created."""

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} {self.workflow} {self.cron!r}>"

    async def delete(self) -> None:
        """Ends the schedule. The runs that it has started continue."""
        request = DeleteScheduledWfRunRequest(id=self._id)
        await self._connection.call(self._connection.rpcs.DeleteScheduledWfRun, request)
