"""A handle for a schedule, which starts runs of a workflow again and again."""

from __future__ import annotations

import copy
from collections.abc import AsyncIterator, Mapping
from datetime import date, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import grpc

from littlehorse._connection.admin.admin_pb2 import ChangeScheduleRequest, ListSchedulesRequest
from littlehorse._connection.admin.admin_pb2 import Schedule as StoredSchedule
from littlehorse._connection.admin.schedules import CatchUp, Overlap, find_schedule_id, set_dates, start_now
from littlehorse._connection.reads import PERMISSION_DENIED, UNIMPLEMENTED
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.calls import BINDING_INPUT
from littlehorse._operations import schedules
from littlehorse._values.notes.senders import without_sender
from littlehorse.client.asynchronous.named_inputs import scheduled_inputs
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import Conflict, InvalidRequest, ignoring_status
from littlehorse.client.keys import Key, key_text, new_id, new_run_id
from littlehorse.client.schedule_status import ScheduleStart, ScheduleStatus, change_request
from littlehorse.client.starts.job_call import NOT_GIVEN
from littlehorse.client.values import inputs_as_declared, moment, to_scheduled_values
from littlehorse.durable.deploying.job_workflow import register_if_missing
from littlehorse.model import GetLatestWfSpecRequest, ScheduledWfRun, ScheduleWfRequest, SearchScheduledWfRunRequest


class AsyncSchedule:
    """Starts a run of a workflow at each time of a cron expression or an interval.

    The methods, except `delete`, raise NotFound if the schedule does not exist.
    """

    def __init__(self, connection: AsyncConnection, scheduled: ScheduledWfRun) -> None:
        self._connection = connection
        self._id = scheduled.id
        self.id: str = scheduled.id.id
        """The id, for `lh schedules get`."""
        self.workflow: str = scheduled.wf_spec_id.name
        """Name of the workflow."""
        self.cron: str = scheduled.cron_expression
        """The cron expression; empty for an interval."""
        self.created = moment(scheduled.created_at)
        """The time at which the schedule was created."""

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} {self.workflow} {self.cron!r}>"

    async def status(self) -> ScheduleStatus:
        """Returns its options, its next start, and what has become of the latest ones."""
        return self._status(await self._connection.fetch_with(lambda call: call(RPC.GetSchedule, self._id)))

    async def update(
        self,
        cron: str | None = None,
        *,
        every: timedelta | None = None,
        inputs: Mapping[str, Any] | None = None,
        time_zone: str | ZoneInfo | None = None,
        overlap: Overlap | None = None,
        catch_up: CatchUp | None = None,
        first_date: date | None = NOT_GIVEN,
        last_date: date | None = NOT_GIVEN,
    ) -> ScheduleStatus:
        """Changes what is given, and keeps everything else, also other inputs. No start that is due is lost.

        The arguments are those of `client.schedule`. None removes a date.
        """
        request = change_request(self.id, cron, every, time_zone, overlap, catch_up)
        dates = {"first_date": first_date, "last_date": last_date}
        set_dates(request, {name: day for name, day in dates.items() if day is not NOT_GIVEN})
        if inputs:
            inputs = await scheduled_inputs(self._connection, self.workflow, inputs)
            await self._connection.fetch_with(lambda call: register_if_missing(call, self.workflow, creates=False))
            declared = await _declared(self._connection, self.workflow, inputs)
            if BINDING_INPUT in declared:
                unnamed = ", ".join(inputs.keys() - declared.keys())
                raise InvalidRequest(f"To change {unnamed}, pass all keywords to client.schedule(..., update=True)")
            request.MergeFrom(ChangeScheduleRequest(inputs={name: declared[name] for name in inputs}))
        return await self._change(request)

    async def pause(self) -> ScheduleStatus:
        """Starts no more runs until `resume`. The times in between are not made up for."""
        return await self._change(ChangeScheduleRequest(id=self.id, is_paused=True))

    async def resume(self) -> ScheduleStatus:
        """Ends a pause."""
        return await self._change(ChangeScheduleRequest(id=self.id, is_paused=False))

    async def run_now(self, *, key: Key | None = None) -> ScheduleStart:
        """Starts a run now, also during a pause. The policy for overlaps applies, so look at the `outcome`.

        Args:
            key: The key of the run. A repeated call with it starts no other one.
        """
        run_id = new_run_id(key)
        start = await self._connection.fetch_with(lambda call: start_now(call, self.id, run_id))
        return ScheduleStart.from_message(start)

    async def delete(self) -> None:
        """Ends the schedule. The runs that it has started continue."""
        await self._connection.fetch_with(lambda call: schedules.delete(call, self._id))

    async def _change(self, request: ChangeScheduleRequest) -> ScheduleStatus:
        changed = await self._connection.fetch_with(lambda call: schedules.change(call, request))
        return self._status(changed)

    def _status(self, found: StoredSchedule) -> ScheduleStatus:
        self.workflow, self.cron = found.schedule.wf_spec_id.name, found.schedule.cron_expression
        return ScheduleStatus.from_message(found)


async def schedules_of(connection: AsyncConnection, workflow: str) -> AsyncIterator[ScheduledWfRun]:
    """Yields the schedules of a workflow, the oldest first."""
    rpcs, listed = connection.rpcs, {}
    ids = (await connection.call(rpcs.SearchScheduledWfRun, SearchScheduledWfRunRequest(wf_spec_name=workflow))).results
    if len(ids) > 1:
        # The list is no part of the contract, needs wider rights than a single schedule, and may exceed a message.
        with ignoring_status(UNIMPLEMENTED, PERMISSION_DENIED, grpc.StatusCode.RESOURCE_EXHAUSTED):
            found = await connection.call_admin(RPC.ListSchedules, ListSchedulesRequest(wf_spec=workflow, exact=True))
            listed = {row.schedule.id.id: row.schedule for row in found.schedules}
    for id in ids:
        scheduled = listed.get(id.id) or await connection.read(rpcs.GetScheduledWfRun, id)
        if scheduled is not None:  # it may have been deleted meanwhile
            yield scheduled


async def schedule_id(connection: AsyncConnection, key: Key | None) -> str:
    """Returns the id of the schedule with this key, whoever has created it, or the id for a new one."""
    id = new_id(key)
    if key is None or id == key_text(key):
        return id
    return await connection.fetch_with(lambda call: find_schedule_id(call, key_text(key), id))


async def store_schedule(
    connection: AsyncConnection,
    request: ScheduleWfRequest,
    options: ChangeScheduleRequest | None,
    inputs: Mapping[str, Any],
) -> ScheduledWfRun:
    """Stores a schedule. After a rejection, converts lists and dicts to the declared types and retries."""
    try:
        return await _store_or_find(connection, request, options)
    except InvalidRequest, Conflict:  # an existing schedule with the same key has inputs of the declared types
        declared = await _declared(connection, request.wf_spec_name, inputs)
        if declared == dict(request.variables):
            raise
    request.variables.clear()
    for name, value in declared.items():
        request.variables[name].CopyFrom(value)
    return await _store_or_find(connection, request, options)


async def _store_or_find(
    connection: AsyncConnection, request: ScheduleWfRequest, options: ChangeScheduleRequest | None
) -> ScheduledWfRun:
    """Stores a schedule. An equal one of an earlier release has inputs that name no sender (03/E-6301)."""
    try:
        return await _store(connection, request, options)
    except Conflict:
        earlier = copy.deepcopy(request)
        for name, value in request.variables.items():
            earlier.variables[name].CopyFrom(without_sender(value))
        if earlier == request:
            raise
    return await _store(connection, earlier, options)


async def _store(
    connection: AsyncConnection, request: ScheduleWfRequest, options: ChangeScheduleRequest | None
) -> ScheduledWfRun:
    """Without options, uses the RPC of the contract, which LittleHorse servers and rights for certain names allow."""
    try:
        if options is None:
            return await connection.fetch_with(lambda call: schedules.create(call, request))
        options.target.CopyFrom(request)
        stored = await connection.fetch_with(lambda call: schedules.change(call, options))
    except Conflict as conflict:
        hint = "Note that inputs differ if they have a generated default. To change it, pass update=True."
        raise Conflict(f"{conflict.message} {hint}") from conflict.__cause__
    return stored.schedule


async def _declared(connection: AsyncConnection, workflow: str, inputs: Mapping[str, Any]) -> dict[str, Any]:
    wf_spec = await connection.call(connection.rpcs.GetLatestWfSpec, GetLatestWfSpecRequest(name=workflow))
    return to_scheduled_values(inputs_as_declared(inputs, wf_spec))
