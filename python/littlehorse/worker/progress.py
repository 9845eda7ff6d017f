"""Sends the progress that running tasks report to the followers of their runs.

Progress is not durable: it never delays a task, and messages that a server does not accept in time are dropped.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, Protocol

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.progress_numbers import after_restart
from littlehorse._connection.rpc_table import RPC
from littlehorse._values.passing.sending import send_for_display
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.worker.failover import UNREACHABLE_CODES, first_response

if TYPE_CHECKING:
    from littlehorse._connection.admin.admin_pb2 import TaskProgress

_log = Log("worker", former="LHTaskWorker")

CHANNEL = "progress"

_servers_without_progress: set[str] = set()
"""Servers that do not support progress, for which a warning was logged."""


class ProgressSession(Protocol):
    """The part of `WorkerSession` that carries progress."""

    is_open: bool

    def call(self, kind: Literal["progress"], request: bytes, timeout: float) -> asyncio.Future[bytes]: ...


class ProgressSender:
    """Sends the progress of all tasks of a connection in batches. One call at a time contains what has come since.

    Parameters: `others` returns the servers to use while `server` is unavailable. Must be created in the event loop.

    Attributes:
        session: Carries the calls to `server` while it is open.
    """

    def __init__(self, server: str, config: LHConfig, others: Callable[[], Iterable[str]] = tuple) -> None:
        self.session: ProgressSession | None = None
        self._server = server
        self._config = config
        self._others = others
        self._loop = asyncio.get_running_loop()
        self._queue: deque[tuple[int, TaskProgress]] = deque()
        self._queued_bytes = 0
        self._pushed = self._sent = 0
        self._waiters: list[tuple[int, asyncio.Future[None]]] = []
        """The calls of `flush`, each with the number of messages that had been pushed before it."""
        self._is_urgent = asyncio.Event()
        """Set while a `flush` waits, so that the next batch is sent without a pause."""
        self._sender: asyncio.Task[None] | None = None

    def push(self, message: TaskProgress) -> None:
        """Queues a message; never blocks. May be called from any thread."""
        try:
            is_in_loop = asyncio.get_running_loop() is self._loop
        except RuntimeError:
            is_in_loop = False
        if is_in_loop:
            self._enqueue(message)
        else:
            with contextlib.suppress(RuntimeError):  # the loop was closed
                self._loop.call_soon_threadsafe(self._enqueue, message)

    def _enqueue(self, message: TaskProgress) -> None:
        size = message.ByteSize()
        self._pushed += 1
        self._queue.append((size, message))
        self._queued_bytes += size
        while self._queue and self._queued_bytes > settings.PROGRESS_QUEUE_MAX_BYTES:
            dropped, _ = self._queue.popleft()
            self._queued_bytes -= dropped
        if self._sender is None:
            self._sender = asyncio.create_task(self._send_all())

    async def flush(self) -> None:
        """Waits until the messages so far are sent, for a limited time. A result must not overtake its progress."""
        if self._sender is None:
            return
        sent = self._loop.create_future()
        self._waiters.append((self._pushed, sent))
        self._is_urgent.set()
        await asyncio.wait([sent], timeout=settings.PROGRESS_FLUSH_SECONDS)

    def close(self) -> None:
        """Drops the queued messages."""
        if self._sender is not None:
            self._sender.cancel()

    async def _send_all(self) -> None:
        """Sends batches until the queue is empty."""
        try:
            while self._queue:
                if not await self._send_batch():
                    await asyncio.sleep(settings.PROGRESS_RETRY_SECONDS)
                    continue
                # More messages will come soon. Together they cost the server no more than one.
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(settings.PROGRESS_INTERVAL_SECONDS):
                        await self._is_urgent.wait()
        finally:
            self._sender = None
            self._release_waiters(self._pushed)

    async def _send_batch(self) -> bool:
        """Sends the queued messages. Returns False if no server is available; the messages are then queued again."""
        from littlehorse._connection.admin.admin_pb2 import ReportProgressRequest  # few tasks report progress

        request, until = ReportProgressRequest(), self._pushed
        batch, self._queue = self._queue, deque()
        request.progress.extend(message for _, message in batch)
        servers = [self._server, *(server for server in self._others() if server != self._server)]
        try:
            await first_response(
                [partial(self._report, server, request) for server in servers], settings.FAILOVER_SECONDS
            )
        except grpc.RpcError as error:
            if error.code() in UNREACHABLE_CODES:  # the server ignores messages that it has received before
                self._queue = batch + self._queue
                return False
            self._on_error(error)
        self._queued_bytes = sum(size for size, _ in self._queue)
        self._release_waiters(until)
        return True

    async def _report(self, server: str, request: Any) -> None:
        from littlehorse._connection.admin.client import rpc_on

        if server == self._server and self.session is not None and self.session.is_open:
            await self.session.call("progress", request.SerializeToString(), settings.PROGRESS_TIMEOUT_SECONDS)
            return
        rpc = rpc_on(self._config.channel(server, CHANNEL, async_channel=True), RPC.ReportProgress)
        await rpc(request, timeout=settings.PROGRESS_TIMEOUT_SECONDS)

    def _on_error(self, error: grpc.RpcError) -> None:
        if error.code() is not grpc.StatusCode.UNIMPLEMENTED:
            _log.warning("progress of tasks was not accepted by %s: %s", self._server, error.details())
        elif self._server not in _servers_without_progress:
            _servers_without_progress.add(self._server)
            _log.warning("%s does not support progress: `context.stream` has no effect", self._server)

    def _release_waiters(self, sent: int) -> None:
        self._sent = sent
        waiting, self._waiters = self._waiters, []
        for until, future in waiting:
            if until > sent:
                self._waiters.append((until, future))
            elif not future.done():
                future.set_result(None)
        if not self._waiters:
            self._is_urgent.clear()


class TaskProgressStream:
    """The progress of one attempt."""

    def __init__(self, task: ScheduledTask, sender: ProgressSender) -> None:
        self._task = task
        self._sender = sender
        self._last_number = 0

    @property
    def is_used(self) -> bool:
        """Whether the attempt has reported anything."""
        return self._last_number > 0

    def send(self, value: Any, fraction: float | None, *, is_for_ancestors: bool = False) -> None:
        """Queues a message. Raises ValueError for one without content, of more than 64 KiB or with a wrong fraction."""
        from littlehorse._connection.admin.admin_pb2 import TaskProgress

        if value is None and fraction is None:
            raise ValueError("give a value or a fraction")
        if fraction is not None and not 0 <= fraction <= 1:
            raise ValueError(f"the fraction is {fraction}: give a number from 0 to 1")
        message = TaskProgress(
            task_run_id=self._task.task_run_id,
            attempt_number=self._task.attempt_number,
            number=self._last_number + 1,
            value=None if value is None else send_for_display(value),
            fraction=fraction,
            is_for_ancestors=is_for_ancestors,
        )
        message.time.FromNanoseconds(time.time_ns())
        if message.ByteSize() > settings.PROGRESS_MESSAGE_MAX_BYTES:
            raise ValueError(
                f"the value has {message.ByteSize():,} bytes: progress takes up to "
                f"{settings.PROGRESS_MESSAGE_MAX_BYTES:,}. Send it in parts, or return it"
            )
        self._last_number += 1
        self._sender.push(message)

    def restart(self) -> None:
        """Lets the next message begin the report again, so that followers discard the earlier ones."""
        self._last_number = after_restart(self._last_number)

    async def flush(self) -> None:
        """See `ProgressSender`."""
        await self._sender.flush()
