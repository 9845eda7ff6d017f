"""Polls and reports with grpc.aio. It supports every configuration and operating system."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterator, Callable
from typing import TYPE_CHECKING

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.model.service_pb2 import PollTaskRequest, PollTaskResponse, ReportTaskRun
from littlehorse.worker.reports import ReportTooLarge
from littlehorse.worker.slots import Slots

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub


class _Polls:
    """The polls of one stream.

    A slot is acquired before a poll is sent, and released when its task is finished. So tasks never wait in the worker.
    """

    def __init__(self, request: PollTaskRequest, slots: Slots) -> None:
        self._request = request
        self._slots = slots
        self._pending: deque[float] = deque()
        self._is_open = True

    async def requests(self) -> AsyncIterator[PollTaskRequest]:
        """Yields one poll for each free slot, until the stream ends or the slots are closed."""
        while await self._slots.acquire():
            if not self._is_open:
                self._slots.release()
                return
            self._pending.append(time.monotonic())
            yield self._request

    def on_response(self) -> float:
        """Records a response, and returns when its poll was sent. The slot of the poll now belongs to the task."""
        return self._pending.popleft() if self._pending else time.monotonic()

    def close(self) -> None:
        """Releases the slots of pending polls when the stream has ended."""
        self._is_open = False
        self._slots.release(len(self._pending))
        self._pending.clear()


class GrpcTransport:
    """Implements `Transport` on the channel of `client`."""

    def __init__(
        self,
        client: LittleHorseAsyncStub,
        poll: PollTaskRequest,
        slots: Slots,
        on_response: Callable[[PollTaskResponse, float], None],
    ) -> None:
        self._client = client
        self._poll = poll
        self._slots = slots
        self._on_response = on_response
        self._cancel: Callable[[], object] | None = None
        self._is_aborted = False

    def use(self, client: LittleHorseAsyncStub) -> None:
        """See `Transport`."""
        self._client = client

    async def serve(self) -> None:
        """See `Transport`. Raises grpc.RpcError."""
        polls = _Polls(self._poll, self._slots)
        call = self._client.PollTask(polls.requests())
        self._cancel = call.cancel
        self._is_aborted = False
        try:
            async for response in call:
                self._on_response(response, polls.on_response())
        except asyncio.CancelledError:  # an aborted stream raises this, too
            current = asyncio.current_task()
            if not self._is_aborted or (current is not None and current.cancelling()):
                raise
        finally:
            polls.close()
            call.cancel()

    def abort(self) -> None:
        """See `Transport`."""
        self._is_aborted = True
        if self._cancel is not None:
            self._cancel()

    async def report(self, report: ReportTaskRun) -> None:
        """See `Transport`. Raises grpc.RpcError and ReportTooLarge."""
        size = report.ByteSize()
        if size > settings.REPORT_MAX_BYTES:
            raise ReportTooLarge("The report", size)
        await self._client.ReportTask(report, timeout=settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)

    def close(self) -> None:
        """Does nothing, because the channel belongs to the configuration."""
