"""Polls and reports in the session, or by the contract where a server does not offer one."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

import grpc
from google.protobuf.empty_pb2 import Empty

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import PollTaskRequest, PollTaskResponse, ReportTaskRun
from littlehorse.worker.session.worker_session import SessionEnded, WorkerSession
from littlehorse.worker.slots import Slots
from littlehorse.worker.transport import Transport

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

_log = Log("worker.connection", former="LHConnection")

_REPORT_BYTES_MAX = 256 * 1024
"""A larger report gets a call of its own, because heartbeats would wait behind it."""


class SessionTransport:
    """Implements `Transport` in a session.

    Parameters: `contract` serves while the server has no session; `heartbeat_timeout` is that of the attempts that the
    session delivers, in seconds, or 0; the others are those of `open_transport`.

    Attributes:
        is_in_session: Whether the present stream, and so each task that arrives now, belongs to the session.
    """

    def __init__(
        self,
        session: WorkerSession,
        contract: Transport,
        client: LittleHorseAsyncStub,
        poll: PollTaskRequest,
        slots: Slots,
        on_response: Callable[[PollTaskResponse, float], None],
        heartbeat_timeout: float,
    ) -> None:
        self.is_in_session = False
        self._session = session
        self._contract = contract
        self._client = client
        self._poll = poll
        self._slots = slots
        self._on_response = on_response
        self._heartbeat_timeout = heartbeat_timeout
        self._pending_polls: deque[float] = deque()  # the times at which they were sent
        self._stream = 0
        self._opening: asyncio.Task[bool] | None = None

    def use(self, client: LittleHorseAsyncStub) -> None:
        """See `Transport`."""
        self._client = client
        self._contract.use(client)

    async def serve(self) -> None:
        """See `Transport`. Raises grpc.RpcError."""
        self.is_in_session = False
        opening = self._opening = asyncio.create_task(self._open_session())
        try:
            await asyncio.wait([opening])
        finally:
            opening.cancel()
        if opening.cancelled():
            return
        if not opening.result():
            await self._contract.serve()
        elif self._session.is_open:
            await self._serve_in_session()

    async def _open_session(self) -> bool:
        """Returns whether the server has a session. Raises grpc.RpcError if it is unavailable."""
        error = await self._session.open()
        if error is not None and error.code() is not grpc.StatusCode.UNIMPLEMENTED:
            # A proxy may pass the contract alone, with any error. A server that is just starting must not look like it.
            try:
                await self._client.GetServerVersion(Empty(), timeout=settings.SESSION_OPEN_SECONDS)
            except grpc.aio.AioRpcError as probe_error:
                if probe_error.code() is not grpc.StatusCode.UNIMPLEMENTED:
                    raise
            await asyncio.sleep(settings.SESSION_RETRY_SECONDS)
            error = await self._session.open()
            if error is not None and error.code() is not grpc.StatusCode.UNIMPLEMENTED:
                log = _log.of(self._poll.task_def_id.name)
                log.warning("polling without a session, and so without heartbeats: %s", error)
        return error is None

    async def _serve_in_session(self) -> None:
        self.is_in_session = True
        await self._serve_stream()
        # The polls were withdrawn: on request, or by the server while this process was paused.
        while self._session.is_open and not self._slots.is_closed:
            await self._serve_stream(self._stream)

    def withdraw_polls(self) -> None:
        """Replaces the stream by one that has only as many polls as there are slots now."""
        if self.is_in_session and self._session.is_open:
            self._session.half_close(self._stream)

    async def _serve_stream(self, number: int = 0) -> None:
        self._stream, ended = self._session.open_stream(self._poll, self._heartbeat_timeout, self._on_responses, number)
        polls = asyncio.create_task(self._send_polls(self._stream))
        try:
            await asyncio.wait([ended])
            if not ended.cancelled():
                ended.result()
        finally:
            polls.cancel()
            self._slots.release(len(self._pending_polls))
            self._pending_polls.clear()

    async def _send_polls(self, stream: int) -> None:
        """Sends one credit for each free slot. Half-closes the stream when the slots are closed."""
        while await self._slots.acquire():
            count = 1 + self._slots.acquire_free()
            self._pending_polls.extend([time.monotonic()] * count)
            self._session.poll(stream, count)
        self._session.half_close(stream)

    def _on_responses(self, responses: Iterable[PollTaskResponse]) -> None:
        for response in responses:
            self._on_response(response, self._pending_polls.popleft() if self._pending_polls else time.monotonic())

    def abort(self) -> None:
        """See `Transport`."""
        if self.is_in_session:
            self._session.cancel_stream(self._stream)
        elif self._opening is None or not self._opening.cancel():
            self._contract.abort()

    async def report(self, report: ReportTaskRun) -> None:
        """See `Transport`. Raises grpc.RpcError and ReportTooLarge."""
        if self._session.is_open and len(message := report.SerializeToString()) <= _REPORT_BYTES_MAX:
            # A server that stops ends its sessions, and then waits a moment for reports.
            with contextlib.suppress(SessionEnded):
                await self._session.call("report", message, settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
                return
        await self._contract.report(report)

    def close(self) -> None:
        """See `Transport`."""
        if self._stream:
            self._session.cancel_stream(self._stream)
        self._contract.close()
