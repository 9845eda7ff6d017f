"""Moves the serialized messages of a session, and sends its heartbeats, independently of the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import queue
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from typing import Protocol

import grpc

import littlehorse.worker.settings as settings
from littlehorse._connection.admin.admin_pb2 import WorkerSessionRequest
from littlehorse._connection.admin.key_proofs import proof_metadata
from littlehorse.config import LHConfig
from littlehorse.logs import Log
from littlehorse.worker.transport import SessionError, can_use_extension

_PATH = "/lhadmin.Admin/WorkerSession"
_log = Log("worker.connection", former="LHConnection")


class Pipe(Protocol):
    """One call of WorkerSession, on a connection of its own.

    It calls a function in the event loop when there is something to take.
    """

    @property
    def send(self) -> Callable[[bytes], None]:
        """The function that sends a request. It never blocks, and drops the request if the call has ended."""

    def take(self) -> tuple[bytes | None, grpc.RpcError | None]:
        """Returns the concatenated new responses, and the error if the call has ended after them.

        Protobuf parses concatenated messages as one message in which their repeated fields are joined, so the responses
        need no framing. They are None if there is no new one, because a response may be empty. May be called from any
        thread.
        """

    def close(self) -> None:
        """Cancels the call."""


def open_pipe(server: str, config: LHConfig, on_readable: Callable[[], None]) -> Pipe:
    """Starts a call through the extension if possible. Must be called in the event loop."""
    if can_use_extension(server, config):
        try:
            from littlehorse.worker.session.extension_pipe import ExtensionPipe  # the extension may not be installed

            return ExtensionPipe(server, config, on_readable)
        except (ImportError, NotImplementedError, ValueError, OSError) as error:
            _log.debug("The session with %s does not use the extension: %s", server, error)
    return GrpcPipe(server, config, on_readable)


class GrpcPipe:
    """Implements `Pipe` on a synchronous channel, with a thread for each direction."""

    def __init__(self, server: str, config: LHConfig, on_readable: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._on_readable = on_readable
        self._requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self._received: deque[bytes | grpc.RpcError] = deque()
        self._channel = config.exclusive_channel(server)
        self._call = self._channel.stream_stream(_PATH)(self._with_heartbeats(), metadata=proof_metadata(config))
        threading.Thread(target=self._read, name="lh-session", daemon=True).start()

    def _with_heartbeats(self) -> Iterator[bytes]:
        """Yields the requests. gRPC iterates in a thread of its own."""
        due = time.monotonic()
        while True:
            if (now := time.monotonic()) >= due:
                due = now + settings.SESSION_HEARTBEAT_SECONDS
                # The field is a reading of this process's clock. Receipts echo it, so the worker knows when it was
                # sent.
                yield WorkerSessionRequest(heartbeat_seconds=now).SerializeToString()
            with contextlib.suppress(queue.Empty):
                if (request := self._requests.get(timeout=due - now)) is None:
                    return
                yield request

    def _read(self) -> None:
        end: grpc.RpcError = SessionError(grpc.StatusCode.UNAVAILABLE, "the server has ended the session")
        try:
            for response in self._call:
                self._push(response)
        except grpc.RpcError as error:
            end = SessionError(error.code(), error.details() or "")
            error.__traceback__ = None  # the error is the call, and its traceback refers to it
        finally:
            # The call's finalizer takes a lock. At exit it could wait for ever for a daemon thread, so it runs now.
            self._call = None
            self._push(end)
            self._channel.close()

    def _push(self, item: bytes | grpc.RpcError) -> None:
        self._received.append(item)
        with contextlib.suppress(RuntimeError):  # the loop was closed
            self._loop.call_soon_threadsafe(self._on_readable)

    def send(self, request: bytes) -> None:
        """See `Pipe`."""
        self._requests.put(request)

    def take(self) -> tuple[bytes | None, grpc.RpcError | None]:
        """See `Pipe`."""
        responses: list[bytes] = []
        end = None
        while self._received and end is None:
            if isinstance(item := self._received.popleft(), bytes):
                responses.append(item)
            else:
                end = item
        return b"".join(responses) if responses else None, end

    def close(self) -> None:
        """See `Pipe`."""
        if (call := self._call) is not None:
            call.cancel()
        self._requests.put(None)
