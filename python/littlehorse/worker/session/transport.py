"""Polls in the session, or by the contract where a server does not offer one."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING

import grpc
from google.protobuf.empty_pb2 import Empty

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.key_proofs import CallOptions
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import PollTaskRequest
from littlehorse.worker.calling.heartbeat_timeout import HeartbeatTimeouts
from littlehorse.worker.concurrency.slots import PollStream, Slots
from littlehorse.worker.session.claims import Claims
from littlehorse.worker.session.contract_stream import ContractStream, OnDeliveries
from littlehorse.worker.session.worker_session import WorkerSession

if TYPE_CHECKING:
    from littlehorse.model.service_pb2_grpc import LittleHorseAsyncStub

_log = Log("worker.connection", former="LHConnection")


class SessionStream(PollStream):
    """A stream of polls in a session. With the `number` of an ended one, it takes over that one's heartbeats.

    Attributes:
        ended: Is done when the stream has ended, and raises grpc.RpcError if it broke.
    """

    is_in_session = True

    def __init__(
        self,
        session: WorkerSession,
        claims: Claims,
        poll: PollTaskRequest,
        heartbeat_timeout: HeartbeatTimeouts,
        on_deliveries: OnDeliveries,
        number: int,
    ) -> None:
        super().__init__()
        self._session = session
        self._claims = claims
        self._origin = claims.on_stream_opened()
        self._origin.reports_timeouts = self._origin.takes_attempt_options = True
        self._origin.absence_timeout_ms = round(heartbeat_timeout.absence * 1000)
        deliver = partial(on_deliveries, self)
        self.number, self.ended = session.open_stream(poll, heartbeat_timeout.silence, deliver, number, self._origin)
        self.ended.add_done_callback(self._on_ended)

    def _on_ended(self, ended: asyncio.Future[None]) -> None:
        self._claims.on_stream_ended(self._origin)
        # A server that ends a stream by itself has taken this worker for dead or blocked.
        if ended.cancelled() or ended.exception() is not None or not self.is_withdrawn:
            self._claims.reconcile_soon()

    def send_polls(self, count: int) -> None:
        """See `PollStream`."""
        self._session.poll(self.number, count)

    def withdraw(self) -> None:
        """See `PollStream`."""
        if not self.is_withdrawn:
            self.is_withdrawn = True
            self._session.half_close(self.number)

    def abort(self) -> None:
        """See `PollStream`. The attempts that it has delivered need heartbeats outside the session afterwards."""
        self._session.cancel_stream(self.number)


class Transport:
    """The polls of one connection.

    Parameters: `session` is None if the program wants none; `poll` is the request of every poll; `heartbeat_timeout` is
    that of the attempts that the session delivers.
    """

    def __init__(
        self,
        session: WorkerSession | None,
        claims: Claims,
        poll: PollTaskRequest,
        slots: Slots,
        on_deliveries: OnDeliveries,
        heartbeat_timeout: HeartbeatTimeouts,
    ) -> None:
        self._session = session
        self._claims = claims
        self._poll = poll
        self._slots = slots
        self._on_deliveries = on_deliveries
        self._heartbeat_timeout = heartbeat_timeout
        self._opening: asyncio.Task[bool] | None = None
        self._is_stopping = False
        self._session_stream_number = 0
        self.stream: PollStream | None = None
        """The open stream."""

    async def serve(self, client: LittleHorseAsyncStub, options: CallOptions) -> None:
        """Polls for each free slot. Returns when the stream ends, and raises grpc.RpcError when it breaks."""
        has_session = False
        if self._session is not None:
            opening = self._opening = asyncio.create_task(self._open_session(self._session, client))
            try:
                await asyncio.wait([opening])
            finally:
                opening.cancel()
            if opening.cancelled():
                return
            has_session = opening.result()
        try:
            if self._session is not None and has_session:
                await self._serve_in_session(self._session)
            elif not self._is_stopping:
                stream = ContractStream(client, self._poll, options)
                self._use(stream)
                await stream.serve(self._on_deliveries)
        finally:
            if self.stream is not None:
                self._slots.remove(self.stream)
                self.stream = None

    async def _open_session(self, session: WorkerSession, client: LittleHorseAsyncStub) -> bool:
        """Returns whether the server has a session. Raises grpc.RpcError if it is unavailable."""
        error = await session.open()
        if error is not None and error.code() is not grpc.StatusCode.UNIMPLEMENTED:
            # A proxy may refuse every RPC outside the contract, with any error. To tell it from a server that is just
            # starting, call an RPC of the contract, and then try the session once more.
            try:
                await client.GetServerVersion(Empty(), timeout=settings.SESSION_OPEN_SECONDS)
            except grpc.aio.AioRpcError as probe_error:
                if probe_error.code() is not grpc.StatusCode.UNIMPLEMENTED:
                    raise
            await asyncio.sleep(settings.SESSION_RETRY_SECONDS)
            error = await session.open()
            if (
                error is not None
                and error.code() is not grpc.StatusCode.UNIMPLEMENTED
                and not session.is_refusal_logged
            ):
                session.is_refusal_logged = True
                log = _log.of(self._poll.task_def_id.name)
                log.warning("polling without a session, and so without heartbeats: %s", error)
        return error is None

    async def _serve_in_session(self, session: WorkerSession) -> None:
        """Opens a new stream whenever the polls were withdrawn: on request, or while this process was paused."""
        if self._session_stream_number:  # a server that was frozen may have claimed tasks for the last stream just now
            self._claims.reconcile_soon()
        await self._claims.wait_for_old_results()
        number = 0
        while session.is_open and not self._is_stopping:
            stream = SessionStream(
                session, self._claims, self._poll, self._heartbeat_timeout, self._on_deliveries, number
            )
            number = self._session_stream_number = stream.number
            self._use(stream)
            await asyncio.wait([stream.ended])
            if stream.ended.cancelled():
                return
            stream.ended.result()

    def _use(self, stream: PollStream) -> None:
        replaced, self.stream = self.stream, stream
        self._slots.add(stream, replaced)

    def replace_polls(self) -> None:
        """Has the pending polls sent again, because their request has changed. Only a session can do that."""
        if self.stream is not None and self.stream.is_in_session:
            self.stream.withdraw()

    def stop(self) -> None:
        """Sends no more polls. Tasks that are already claimed still arrive."""
        self._is_stopping = True
        if self.stream is not None:
            self.stream.withdraw()

    def abort(self) -> None:
        """Lets `serve` return. Tasks that are claimed and not delivered yet are lost."""
        if self.stream is not None:
            self.stream.abort()
        elif self._opening is not None:
            self._opening.cancel()

    def close(self) -> None:
        """Ends the heartbeats of its attempts."""
        if self._session is not None and self._session_stream_number:
            self._session.cancel_stream(self._session_stream_number)
