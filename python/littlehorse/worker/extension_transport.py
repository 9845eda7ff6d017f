"""Polls and reports through the extension, whose thread does the work for each message.

Importing this module fails if the extension is not installed.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Any

import grpc

import littlehorse.worker as settings  # read at use, so that tests can patch them
from littlehorse._core import TaskWorkerClient
from littlehorse.client_interceptors import OAuthCredentialsProvider, token_header
from littlehorse.config import LHConfig
from littlehorse.model.service_pb2 import PollTaskRequest, PollTaskResponse, ReportTaskRun
from littlehorse.worker.reports import ReportTooLarge
from littlehorse.worker.slots import Slots
from littlehorse.worker.transport import extension_settings, pause_if_refused

_CODES = {code.name.replace("_", "").lower(): code for code in grpc.StatusCode}


class ExtensionError(grpc.RpcError):
    """An error of a stream or a report. The text consists of code and message of the status."""

    def code(self) -> grpc.StatusCode:
        """Returns the code at the beginning of the text."""
        name = str(self).partition(":")[0]
        return _CODES.get(name.lower(), grpc.StatusCode.UNKNOWN)


class ExtensionPipe:
    """Implements the `Pipe` of a session with an HTTP/2 connection of its own. Raises like `ExtensionTransport`.

    Its heartbeats need no interpreter, so they continue while a function holds the global lock.
    """

    def __init__(self, server: str, config: LHConfig, on_readable: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._client = TaskWorkerClient(server, b"", **extension_settings(config))
        self._server = server
        self._config = config
        self._on_readable = on_readable
        self._token_error: str | None = None
        self._is_closed = False
        self._loop.add_reader(self._client.fileno(), on_readable)
        if (tokens := config._shared_tokens()) is None:
            self._open()
        else:  # not in the loop's executor, which the functions of tasks may have filled
            threading.Thread(target=self._open_with_token, args=(tokens,), name="lh-token", daemon=True).start()

    def _open(self, **options: Any) -> None:
        self._client.open_session(round(settings.SESSION_HEARTBEAT_SECONDS * 1000), time.monotonic(), **options)

    def _open_with_token(self, tokens: OAuthCredentialsProvider) -> None:
        try:
            self._open(metadata=[token_header(tokens.access_token())])
        except Exception as error:  # gRPC, too, fails a call with any error of the provider
            self._token_error = f"Unavailable: {error}"
            with contextlib.suppress(RuntimeError):  # the loop was closed
                self._loop.call_soon_threadsafe(self._on_readable)
        if self._is_closed:
            self._client.cancel_stream()

    def send(self, request: bytes) -> None:
        """See `Pipe`."""
        self._client.send_message(request)

    def take(self) -> tuple[list[bytes], grpc.RpcError | None]:
        """See `Pipe`."""
        responses, _, ended = self._client.take()
        if (ended := self._token_error or ended) is None:
            return responses, None
        pause_if_refused(self._server, self._config, ended)
        return responses, ExtensionError(ended or "Unavailable: the server has ended the session")

    def close(self) -> None:
        """See `Pipe`."""
        self._is_closed = True
        self._loop.remove_reader(self._client.fileno())
        self._client.cancel_stream()


class ExtensionTransport:
    """Implements `Transport` with an HTTP/2 connection of its own.

    Raises ValueError for an address that is not HOST:PORT, NotImplementedError in an event loop without `add_reader`,
    and OSError if no descriptor or thread is available.
    """

    def __init__(
        self,
        server: str,
        config: LHConfig,
        poll: PollTaskRequest,
        slots: Slots,
        on_response: Callable[[PollTaskResponse, float], None],
    ) -> None:
        self._slots = slots
        self._on_response = on_response
        self._loop = asyncio.get_running_loop()
        self._numbers = itertools.count()
        self._pending_polls: deque[float] = deque()  # the times at which they were sent
        self._unsent_polls = 0
        self._stream: asyncio.Future[None] | None = None
        self._reports: dict[int, asyncio.Future[None]] = {}
        self._unsent_reports: list[tuple[int, bytes]] = []
        self._client = TaskWorkerClient(server, poll.SerializeToString(), **extension_settings(config))
        self._loop.add_reader(self._client.fileno(), self._receive)

    async def serve(self) -> None:
        """See `Transport`. Raises ExtensionError."""
        self._stream = self._loop.create_future()
        self._client.open_stream()
        polls = asyncio.create_task(self._send_polls())
        try:
            await self._stream
        finally:
            polls.cancel()
            self._client.cancel_stream()
            self._slots.release(len(self._pending_polls))
            self._pending_polls.clear()
            self._unsent_polls = 0

    async def _send_polls(self) -> None:
        """Sends one poll for each free slot. Half-closes the stream when the slots are closed."""
        while await self._slots.acquire():
            count = 1 + self._slots.acquire_free()
            self._pending_polls.extend([time.monotonic()] * count)
            self._schedule_send()
            self._unsent_polls += count
        self._client.half_close()

    def use(self, client: object) -> None:
        """See `Transport`. This transport has a connection of its own, without certificates."""

    def abort(self) -> None:
        """See `Transport`."""
        self._receive()
        self._end_stream("")

    def _end_stream(self, error: str) -> None:
        """Lets `serve` return, or raise an error if the text is not empty."""
        if self._stream is None or self._stream.done():
            return
        if error:
            self._stream.set_exception(ExtensionError(error))
        else:
            self._stream.set_result(None)

    def _receive(self) -> None:
        """Processes the messages that have arrived since the last call."""
        responses, outcomes, ended = self._client.take()
        for number, error in outcomes:
            report_sent = self._reports.pop(number)
            if report_sent.done():  # the caller was cancelled
                continue
            if error is None:
                report_sent.set_result(None)
            else:
                report_sent.set_exception(ExtensionError(error))
        for message in responses:
            try:
                response = PollTaskResponse.FromString(message)
            except Exception as error:  # invalid bytes: the rest of the stream cannot be trusted either
                self._end_stream(f"response cannot be read: {error}")
                return
            self._on_response(response, self._pending_polls.popleft() if self._pending_polls else time.monotonic())
        if ended is not None:
            self._end_stream(ended)

    def report(self, report: ReportTaskRun) -> asyncio.Future[None]:
        """See `Transport`. The future raises ExtensionError. Raises ReportTooLarge immediately."""
        message = report.SerializeToString()
        if len(message) > settings.REPORT_MAX_BYTES:
            raise ReportTooLarge("The report", len(message))
        number = next(self._numbers)
        sent: asyncio.Future[None] = self._loop.create_future()
        self._reports[number] = sent
        self._schedule_send()
        self._unsent_reports.append((number, message))
        return sent

    def _schedule_send(self) -> None:
        """Sends the polls and reports of one event loop turn together, as each call wakes the extension's thread."""
        if not (self._unsent_polls or self._unsent_reports):
            self._loop.call_soon(self._send)

    def _send(self) -> None:
        reports, self._unsent_reports = self._unsent_reports, []
        polls, self._unsent_polls = self._unsent_polls, 0
        if polls or reports:  # the stream may have ended, or the transport been closed, in the meantime
            self._client.send(polls, reports, settings.GRPC_UNARY_CALL_TIMEOUT_SECONDS)

    def close(self) -> None:
        """See `Transport`."""
        self._loop.remove_reader(self._client.fileno())
        self._unsent_reports.clear()
        for sent in self._reports.values():
            sent.cancel()
