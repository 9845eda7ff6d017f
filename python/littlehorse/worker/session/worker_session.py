"""Shares one stream to a server among the workers of an event loop, and reopens it on request.

The session is one gRPC stream. It carries numbered *poll streams*, one for each function, and numbered *calls*:
reports, progress and watches. All that the event loop sends in one turn becomes a single request.

    closed ──open()──► opening ──first response──► open
      ▲                   │                          │
      └─────── _end ──────┴──────────────────────────┘

`_opening` is None only while the session is closed. `_end` fails all poll streams and calls, after which a worker may
call `open` again.

A report is first kept in `_reports`, without a future, because nearly all reports are simply acknowledged. If it gets
an error, takes long or outlives the stream, it moves to `_calls`, and its listener takes over.

Responses are handled in two steps. `_read` decodes them in any thread, and passes on the receipts of heartbeats at
once, so that a blocked event loop does not delay these. `_dispatch` handles the rest in the event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Literal, Protocol

import grpc
from google.protobuf.message import DecodeError

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.admin_pb2 import (
    HeartbeatReceipt,
    PollStreamRequest,
    SessionCallResult,
    SessionStatus,
    WorkerSessionRequest,
)
from littlehorse._connection.admin.task_claims_pb2 import PollOrigin
from littlehorse._connection.admin.worker_views_pb2 import SessionNews, TaskDelivery
from littlehorse.config import LHConfig
from littlehorse.model.service_pb2 import PollTaskRequest
from littlehorse.worker.attempt import RunningAttempt
from littlehorse.worker.calling.activations import ActivationHost
from littlehorse.worker.session.pings import Pings
from littlehorse.worker.session.pipe import Pipe, open_pipe
from littlehorse.worker.transport import SessionError

CallKind = Literal["report", "progress", "watch"]
ReceiptListener = Callable[[Sequence[HeartbeatReceipt]], None]

_REFUSALS = (grpc.StatusCode.UNAUTHENTICATED, grpc.StatusCode.PERMISSION_DENIED)

_BATCH_BYTES = 256 * 1024
"""Size from which a request is sent at once. With the largest call, it stays below the limit of a message."""

_DEADLINE_CHECK_SECONDS = 0.5
"""Interval at which calls are compared with their deadlines. A timer for each would cost more than the call."""

_sessions: dict[tuple[asyncio.AbstractEventLoop, int, str | None, str], WorkerSession] = {}


class SessionEnded(SessionError):
    """The session has ended before the response of a call, which may have taken effect."""


class ReportListener(Protocol):
    """Learns what has become of a report."""

    @property
    def on_reported(self) -> Callable[[RunningAttempt], None]:
        """Is called when the server has acknowledged the report."""

    def follow_report(self, attempt: RunningAttempt, report: bytes, response: asyncio.Future[bytes]) -> None:
        """Is called instead if the call fails or takes longer than FAILOVER_SECONDS."""


@dataclass(slots=True)
class _Call:
    kind: CallKind
    request: bytes
    response: asyncio.Future[bytes]
    deadline: float


@dataclass(slots=True)
class _PollStream:
    on_deliveries: Callable[[Sequence[TaskDelivery]], None]
    ended: asyncio.Future[None]


class WorkerSession:
    """The session with one server. Except for `read_receipts`, its methods must be called in the event loop.

    Attributes:
        is_open: Whether the server has accepted the present stream.
        is_refusal_logged: Whether a worker has logged that it must poll without the session.
        responses: Number of responses so far.
        receipt_listeners: Functions that get the receipts of heartbeats, in any thread.
        activation_hosts: The connections that execute activations, by their serialized TaskDefIds.
    """

    def __init__(self, server: str, config: LHConfig) -> None:
        self.is_open = False
        self.is_refusal_logged = False
        self.responses = 0
        self.receipt_listeners: list[ReceiptListener] = []
        self.activation_hosts: dict[bytes, ActivationHost] = {}
        self._server = server
        self._config = config
        self._loop = asyncio.get_running_loop()
        self._key = (self._loop, id(config), config.tenant_id, server)
        self._users = 0
        self._numbers = itertools.count(1)
        self._pipe: Pipe | None = None
        self._opening: asyncio.Future[grpc.RpcError | None] | None = None
        self._reading = threading.RLock()
        self._received: deque[SessionNews | grpc.RpcError] = deque()
        self._unsent: WorkerSessionRequest | None = None
        self._unsent_bytes = 0
        self._calls: dict[int, _Call] = {}
        self._reports: dict[int, tuple[bytes, RunningAttempt, ReportListener, float]] = {}
        """The calls of `report`, each with the time at which it was sent."""
        self._streams: dict[int, _PollStream] = {}
        self._timer: asyncio.TimerHandle | None = None
        """Calls `_check_deadlines`: first for the deadline of the opening, and later while calls are open."""
        self._pings = Pings(self._send_ping, self.abandon)

    @classmethod
    def acquire(cls, server: str, config: LHConfig) -> WorkerSession:
        """Returns the session of this event loop for a server and a configuration. `release` must follow."""
        new = cls(server, config)
        session = _sessions.setdefault(new._key, new)
        session._users += 1
        return session

    def release(self) -> None:
        """Ends the session if it has no other user."""
        self._users -= 1
        if self._users == 0:
            del _sessions[self._key]
            self._end(SessionError(grpc.StatusCode.CANCELLED, "the worker has stopped"))

    async def open(self) -> grpc.RpcError | None:
        """Opens the session unless it is open. Returns the error if that fails."""
        if self._opening is None:
            self._pipe = open_pipe(self._server, self._config, self._dispatch)
            self._opening = self._loop.create_future()
            self._timer = self._loop.call_later(settings.SESSION_OPEN_SECONDS, self._check_deadlines)
        error = await asyncio.shield(self._opening)
        if error is None and not self.is_open:
            return SessionError(grpc.StatusCode.UNAVAILABLE, "the session has ended at once")
        return error

    def abandon(self) -> None:
        """Closes a connection that has gone silent. The workers then open new ones, also for their other calls."""
        if self.is_open:
            self._config._reconnect()
            self._end(SessionError(grpc.StatusCode.UNAVAILABLE, "the server does not answer heartbeats"))

    # ---- requests, while the session is open

    def open_stream(
        self,
        poll: PollTaskRequest,
        heartbeat_timeout: float,
        on_deliveries: Callable[[Sequence[TaskDelivery]], None],
        number: int = 0,
        origin: PollOrigin | None = None,
    ) -> tuple[int, asyncio.Future[None]]:
        """Opens a poll stream. Returns its number, and a future for its end, which raises grpc.RpcError.

        With the `number` of a stream that has ended, it takes over the heartbeats of that stream's attempts.
        """
        number, ended = number or next(self._numbers), self._loop.create_future()
        self._streams[number] = _PollStream(on_deliveries, ended)
        timeout_ms = round(heartbeat_timeout * 1000)
        self._request().streams.add(number=number, poll=poll, heartbeat_timeout_ms=timeout_ms, origin=origin)
        return number, ended

    def poll(self, stream: int, count: int) -> None:
        """Requests this many tasks."""
        if stream in self._streams:
            polls = (self._unsent or self._request()).streams.add()
            polls.number = stream
            polls.credits = count

    def _send_ping(self) -> None:
        self._request().ping = True

    def half_close(self, stream: int) -> None:
        """Withdraws the polls of a stream. It ends after the tasks that are already claimed."""
        if stream in self._streams:
            self._request().streams.add(number=stream, end=PollStreamRequest.HALF_CLOSE)

    def cancel_stream(self, stream: int) -> None:
        """Ends a stream at once, and the heartbeats of its attempts, even if it has ended before."""
        if (cancelled := self._streams.pop(stream, None)) is not None:
            cancelled.ended.cancel()
        if self.is_open:
            self._request().streams.add(number=stream, end=PollStreamRequest.CANCEL)

    def report(self, report: bytes, attempt: RunningAttempt, listener: ReportListener) -> None:
        """Sends a serialized report. Unlike `call`, it creates no future unless the listener must follow it."""
        number = next(self._numbers)
        self._reports[number] = report, attempt, listener, time.monotonic()
        call = (self._unsent or self._request()).calls.add()
        call.number = number
        call.report = report
        self._unsent_bytes += len(report)
        if self._unsent_bytes >= _BATCH_BYTES:
            self._flush()
        if self._timer is None:
            self._timer = self._loop.call_later(_DEADLINE_CHECK_SECONDS, self._check_deadlines)

    def _convert_to_call(self, number: int) -> None:
        """Gives the call of a report a future, and has its listener follow it."""
        report, attempt, listener, sent = self._reports.pop(number)
        response = self._loop.create_future()
        self._calls[number] = _Call("report", report, response, sent + settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)
        listener.follow_report(attempt, report, response)

    def call(self, kind: CallKind, request: bytes, timeout: float) -> asyncio.Future[bytes]:
        """Starts a call with a serialized request. The future has the response, or raises SessionError."""
        number, response = next(self._numbers), self._loop.create_future()
        self._calls[number] = _Call(kind, request, response, time.monotonic() + timeout)
        if kind == "watch":
            response.add_done_callback(partial(self._cancel_watch, number))
        if self._timer is None:
            self._timer = self._loop.call_later(_DEADLINE_CHECK_SECONDS, self._check_deadlines)
        self._send_call(number)
        return response

    def _send_call(self, number: int) -> None:
        if (call := self._calls.get(number)) is not None:
            setattr(self._request().calls.add(number=number), call.kind, call.request)
            self._unsent_bytes += len(call.request)
            if self._unsent_bytes >= _BATCH_BYTES:
                self._flush()

    def _cancel_watch(self, number: int, _: object) -> None:
        if self._calls.pop(number, None) is not None:
            self._request().cancelled_calls.append(number)

    def _request(self) -> WorkerSessionRequest:
        """Returns the request that is sent at the end of this turn of the event loop."""
        if self._unsent is None:
            self._unsent = WorkerSessionRequest()
            self._loop.call_soon(self._flush)
        return self._unsent

    def _flush(self) -> None:
        request, self._unsent, self._unsent_bytes = self._unsent, None, 0
        if request is not None and self._pipe is not None:
            self._pipe.send(request.SerializeToString())

    # ---- responses

    def read_receipts(self) -> None:
        """Passes on the receipts that have arrived, even while the event loop is blocked. May be called anywhere."""
        if self._read():
            with contextlib.suppress(RuntimeError):  # the loop was closed
                self._loop.call_soon_threadsafe(self._dispatch)

    def _read(self) -> bool:
        """Decodes what has arrived, and passes on the receipts. Returns whether anything is left to dispatch."""
        with self._reading:
            responses, end = (None, None) if self._pipe is None else self._pipe.take()
            try:
                if responses is not None:
                    # Several concatenated responses are parsed as one, with their repeated fields joined.
                    news = SessionNews.FromString(responses)
                    self.responses += 1
                    if news.receipts:
                        self._pass_on_receipts(news)
                    self._received.append(news)
            except DecodeError as error:  # the rest of the stream cannot be trusted either
                end = SessionError(grpc.StatusCode.INTERNAL, f"a response cannot be read: {error}")
            if end is not None:
                self._received.append(end)
            return bool(self._received)

    def _pass_on_receipts(self, news: SessionNews) -> None:
        receipts = [HeartbeatReceipt.FromString(receipt) for receipt in news.receipts]
        for listener in list(self.receipt_listeners):
            listener(receipts)

    def _dispatch(self) -> None:
        self._read()
        while self._received:
            item = self._received.popleft()
            if isinstance(item, grpc.RpcError):
                self._end(item)
            else:
                self._on_response(item)

    def _on_response(self, response: SessionNews) -> None:
        if self._opening is not None and not self.is_open:
            self.is_open = True
            self.is_refusal_logged = False
            self._opening.set_result(None)
            self._stop_timer()
            self._pings.start()
        self._pings.unanswered = 0
        if response.pong:
            self._pings.on_pong()
        for number in response.acknowledged_calls[:]:
            if (report := self._reports.pop(number, None)) is not None:
                _, attempt, listener, _ = report
                listener.on_reported(attempt)
            elif (call := self._calls.pop(number, None)) is not None and not call.response.done():
                call.response.set_result(b"")
        for result in response.results[:]:
            self._on_result(SessionCallResult.FromString(result))
        for news in response.streams[:]:
            if (stream := self._streams.get(news.number)) is not None:
                stream.on_deliveries(news.responses[:])
                if news.HasField("end"):
                    _finish(self._streams.pop(news.number).ended, _error_of(SessionStatus.FromString(news.end)))

    def _on_result(self, result: SessionCallResult) -> None:
        if result.number in self._reports:
            self._convert_to_call(result.number)
        if (call := self._calls.get(result.number)) is None or call.response.done():
            return
        if result.error.retry_delay_ms and self._config.grpc_resource_exhausted_retry:  # PY-14
            call.deadline += result.error.retry_delay_ms / 1000
            self._loop.call_later(result.error.retry_delay_ms / 1000, self._send_call, result.number)
            return
        del self._calls[result.number]
        if (error := _error_of(result.error)) is None:
            call.response.set_result(result.response)
        else:
            call.response.set_exception(error)

    def _check_deadlines(self) -> None:
        """Ends a session that the server does not accept in time, and calls without a response."""
        self._dispatch()  # the event loop may have been blocked
        self._stop_timer()
        late, now = partial(SessionError, grpc.StatusCode.DEADLINE_EXCEEDED, "no answer in time"), time.monotonic()
        if not self.is_open:
            self._end(late())
        for number in [
            number for number, (*_, sent) in self._reports.items() if sent + settings.FAILOVER_SECONDS <= now
        ]:
            self._convert_to_call(number)
        for number in [number for number, call in self._calls.items() if call.deadline <= now]:
            _finish(self._calls.pop(number).response, late())
        if self._calls or self._reports:
            self._timer = self._loop.call_later(_DEADLINE_CHECK_SECONDS, self._check_deadlines)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _end(self, error: grpc.RpcError) -> None:
        """Closes the stream, and fails everything that waits for it."""
        with self._reading:
            pipe, self._pipe = self._pipe, None
            self._received.clear()
        if pipe is not None:
            pipe.close()
        if error.code() in _REFUSALS and (tokens := self._config._shared_tokens()) is not None:
            tokens.close()  # a new token may be valid, or have other groups
        self._stop_timer()
        self._pings.stop()
        if self._opening is not None and not self._opening.done():
            self._opening.set_result(error)
        self.is_open, self._opening, self._unsent = False, None, None
        while self._streams:
            _finish(self._streams.popitem()[1].ended, error)
        for number in list(self._reports):
            self._convert_to_call(number)
        while self._calls:
            ended = SessionEnded(grpc.StatusCode.UNAVAILABLE, f"the session has ended: {error}")
            _finish(self._calls.popitem()[1].response, ended)


def _error_of(status: SessionStatus) -> SessionError | None:
    return SessionError.from_status(status.code, status.message) if status.code else None


def _finish(future: asyncio.Future[None] | asyncio.Future[bytes], error: grpc.RpcError | None) -> None:
    """Completes a future, unless its caller was cancelled."""
    if future.done():
        return
    if error is None:
        future.set_result(None)  # type: ignore[arg-type]  # only streams end without an error
    else:
        future.set_exception(error)
