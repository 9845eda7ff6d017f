"""Follows a run: waits at the server for its changes and for the progress of its tasks."""

from __future__ import annotations

import math
import time
from collections.abc import AsyncIterator

from littlehorse.client.connection import CALL_SECONDS, AsyncConnection
from littlehorse.client.errors import ignoring_status
from littlehorse.client.following import (
    FOLLOW_SECONDS,
    STEPS_SECONDS_MIN,
    Progress,
    StepChange,
    StepTracker,
    in_order,
    next_channel,
    progress_of,
)
from littlehorse.client.waiting import ENDS, POLL_SECONDS_MAX, Wait
from littlehorse.connection.admin.admin_pb2 import FollowWfRunRequest
from littlehorse.connection.reads import UNIMPLEMENTED
from littlehorse.model import ListNodeRunsRequest, NodeRun, WfRun, WfRunId


class AsyncRunFollower:
    """A follower of one run, from its first step to its end."""

    def __init__(self, connection: AsyncConnection, wf_run_id: WfRunId, position: bytes = b"") -> None:
        self._connection = connection
        self._wf_run_id = wf_run_id
        self._channel = next_channel()
        self._steps = StepTracker()
        self.position = position
        """Identifies the progress up to the last batch. Another follower can continue from there."""
        self._progress: list[Progress] = []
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
        changes: list[StepChange] = []
        is_step_missing = any(not self._steps.knows(each) for each in self._progress)
        if self._has_changed and (is_step_missing or self._seconds_until_fetch() == 0):
            run: WfRun = await self._connection.call(self._connection.rpcs.GetWfRun, self._wf_run_id)
            nodes = await self._fetch_steps(run)
            self._has_changed, self._fetched = False, time.monotonic()
            await self._wait(0)  # a step that has ended since the last call may have reported more progress
            self._is_over = run.status in ENDS
            changes = self._steps.changes(nodes, run)
        progress, self._progress = self._progress, []
        return list(in_order(changes, progress))

    def _seconds_until_fetch(self) -> float:
        return max(self._fetched + STEPS_SECONDS_MIN - time.monotonic(), 0)

    async def _wait(self, seconds: float) -> None:
        """Waits for progress or a change of the run, at most for this time."""
        if not self._is_supported:
            if seconds:
                await self._connection.sleep(min(seconds, POLL_SECONDS_MAX))
                self._has_changed = True
            return
        request = FollowWfRunRequest(
            wf_run_id=self._wf_run_id, position=self.position, wait_ms=math.ceil(seconds * 1000)
        )
        with ignoring_status(UNIMPLEMENTED):
            news = await self._connection.call_admin("FollowWfRun", request, seconds + CALL_SECONDS, self._channel)
            self.position = news.position
            self._has_changed = self._has_changed or news.has_changed
            self._progress += map(progress_of, news.progress)
            return
        self._is_supported = False  # an older release: steps are polled, and there is no progress

    async def _fetch_steps(self, run: WfRun) -> list[NodeRun]:
        """Returns the steps that may have changed."""
        rpcs = self._connection.rpcs
        ids = self._steps.ids_to_fetch(run)
        if ids is not None:
            return [await self._connection.call(rpcs.GetNodeRun, id) for id in ids]
        request = ListNodeRunsRequest(wf_run_id=self._wf_run_id)
        return [node async for node in self._connection.results(rpcs.ListNodeRuns, request)]
