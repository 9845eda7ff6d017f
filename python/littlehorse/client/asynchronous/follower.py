"""Follows a run: waits at the server for its changes and for the progress of its tasks."""

# FollowWfRun returns the progress of tasks, but of steps it only says that the run has changed. The follower then
# fetches the steps, and compares them with those that it has seen (`following.py`). `continue_as_new` removes the steps
# of a run, so FollowWfRun also delivers the removed steps, which can no longer be fetched.

from __future__ import annotations

import math
import time
from collections.abc import AsyncIterator
from itertools import groupby
from operator import attrgetter

from littlehorse._connection.admin.admin_pb2 import FollowWfRunRequest, TaskProgress
from littlehorse._connection.polling import POLL_SECONDS_MAX
from littlehorse._connection.reads import NOT_FOUND, UNIMPLEMENTED
from littlehorse._connection.rpc_table import RPC
from littlehorse.client.connection import CALL_SECONDS, AsyncConnection
from littlehorse.client.errors import ignoring_status
from littlehorse.client.following import (
    FOLLOW_SECONDS,
    LOG_POSITION_BYTES,
    SERVER_POSITION_BYTES,
    STEPS_SECONDS_MIN,
    Progress,
    StepChange,
    StepTracker,
    has_run_changed,
    in_order,
    next_channel,
)
from littlehorse.client.waiting import ENDS, Wait
from littlehorse.model import ListNodeRunsRequest, NodeRun, WfRun, WfRunId


class AsyncRunFollower:
    """A follower of one run, from its first step to its end."""

    def __init__(self, connection: AsyncConnection, wf_run_id: WfRunId, position: bytes = b"") -> None:
        self._connection = connection
        self._wf_run_id = wf_run_id
        self._channel = next_channel()
        self.position = position
        """Identifies the steps and progress up to the last batch. Another follower can continue from there."""
        self._server_position = position[:SERVER_POSITION_BYTES].ljust(SERVER_POSITION_BYTES, b"\0")
        self._steps = StepTracker(wf_run_id, position[SERVER_POSITION_BYTES:])
        self._news: list[StepChange | Progress] = []
        self._progress: list[TaskProgress] = []
        self._has_lost_steps = False
        """Whether `continue_as_new` has removed steps since the last fetch."""
        self._has_changed = True
        self._fetched = -math.inf
        self._is_supported = True
        self._is_over = False

    async def batches(self) -> AsyncIterator[list[StepChange | Progress]]:
        """Yields what happens until the run has ended. Raises Unreachable after an outage of half a minute."""
        wait = Wait(self._connection.waits)
        while not self._is_over:
            if news := await self._connection.persist(wait, self._next):
                yield news

    async def _next(self) -> list[StepChange | Progress]:
        """Waits for news and returns them; an empty list after a while without any."""
        await self._wait(FOLLOW_SECONDS if not self._has_changed else self._seconds_until_fetch())
        changes: list[StepChange] | None = []
        is_step_missing = any(self._has_lost_steps or not self._steps.knows(each) for each in self._progress)
        if self._has_changed and (is_step_missing or self._seconds_until_fetch() == 0):
            changes = await self._fetch_changes()
        if changes is None and self._progress:  # the start of its step must come first
            return []
        news = [*self._news, *in_order(changes or [], self._steps.progress(self._progress))]
        self._news, self._progress = [], []
        self.position = self._server_position + self._steps.summary
        return news

    async def _fetch_changes(self) -> list[StepChange] | None:
        """Returns the changed steps; None if the run has continued as new meanwhile, so that they may be mixed up."""
        run: WfRun = await self._connection.call(self._connection.rpcs.GetWfRun, self._wf_run_id)
        nodes = await self._fetch_steps(run)
        self._has_lost_steps = False
        before = self._server_position
        await self._wait(0)  # a step that has ended since the last call may have reported more progress
        self._fetched = time.monotonic()
        if self._has_lost_steps:
            return None
        self._has_changed = has_run_changed(before, self._server_position)
        self._is_over = run.status in ENDS
        return self._steps.changes(nodes, run)

    def _seconds_until_fetch(self) -> float:
        return max(self._fetched + STEPS_SECONDS_MIN - time.monotonic(), 0)

    async def _wait(self, seconds: float) -> None:
        """Waits for progress or a change of the run, at most for this time."""
        if not self._is_supported:
            if seconds:
                await self._connection.sleep(min(seconds, POLL_SECONDS_MAX))
                self._has_changed = True
            return
        with ignoring_status(UNIMPLEMENTED):
            has_more = await self._read_page(seconds)
            while has_more:
                has_more = await self._read_page(0)
            return
        self._is_supported = False  # a LittleHorse server: steps are polled, and there is no progress

    async def _read_page(self, seconds: float) -> bool:
        """Reads progress and removed steps. Returns whether the server has more."""
        # The server answers at once if the position lacks its last part. A wait of 0 ms would not do, because the
        # server could give up before it has asked the shard.
        position = self._server_position if seconds else self._server_position[:LOG_POSITION_BYTES]
        seconds = seconds or CALL_SECONDS
        request = FollowWfRunRequest(wf_run_id=self._wf_run_id, position=position, wait_ms=math.ceil(seconds * 1000))
        page = await self._connection.call_admin(RPC.FollowWfRun, request, seconds + CALL_SECONDS, self._channel)
        before, self._server_position = self._server_position, page.position.ljust(SERVER_POSITION_BYTES, b"\0")
        self._has_changed |= has_run_changed(before, self._server_position)
        start = 0
        for (end, _), steps in groupby(page.removed_steps, attrgetter("progress_before", "generation_start")):
            self._progress += page.progress[start:end]
            changes = self._steps.last_changes(list(steps))
            self._news += in_order(changes, self._steps.progress(self._progress))
            self._progress, start = [], end
            self._has_changed = self._has_lost_steps = True
        self._progress += page.progress[start:]
        return bool(page.has_more)

    async def _fetch_steps(self, run: WfRun) -> list[NodeRun]:
        """Returns the steps that may have changed."""
        rpcs = self._connection.rpcs
        ids = self._steps.ids_to_fetch(run)
        if ids is not None:
            with ignoring_status(NOT_FOUND):  # the run is continuing as new
                return [await self._connection.call(rpcs.GetNodeRun, id) for id in ids]
        request = ListNodeRunsRequest(wf_run_id=self._wf_run_id)
        return [node async for node in self._connection.results(rpcs.ListNodeRuns, request)]
