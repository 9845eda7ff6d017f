"""Serves an ASGI application with uvicorn's HTTP/1.1, in a thread of its own, and limits what connections may cost.

uvicorn's own server neither limits the time for the head of a request nor counts connections during their TLS
handshake, so connections are accepted here.

A *waiter* is a connection on which the API has held a response, as for `?wait=30`. Waiters have a limit of their own,
so that they never keep out the request that ends their wait. The application admits one with a call of
`scope["state"][ADMIT_WAITER]`.
"""

from __future__ import annotations

import asyncio
import asyncio.sslproto
import contextlib
import logging
import socket
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterable

import h11
from starlette.types import ASGIApp, Receive, Scope, Send
from uvicorn import Config
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.server import ServerState

from littlehorse._process.loggers import logger_of
from littlehorse._web.dashboard.response import error_response
from littlehorse._web.settings.tls import Certificate

logger = logger_of(__name__)

# Number of connections other than waiters. Many systems allow a process 1,024 open files, and Windows watches only 512.
CONNECTIONS_MAX = 250 if sys.platform == "win32" else 512
# Each takes about 30 KiB, and with TLS about 100 KiB more.
WAITERS_MAX = 8192
# Files that the process needs for other things than its clients.
OTHER_FILES = 256
ADMIT_WAITER = "admit_waiter"
# The transfer of a file calls this member of the state after each chunk, so that idle connections are evicted first.
NOTE_PROGRESS = "note_progress"
# Two TLS records. With asyncio's 256 KiB, the buffers of a connection grow to three times that.
TLS_READ_BYTES = 32 << 10
# For the TLS handshake, and for the head of a request.
HEAD_SECONDS = 10.0
# Leaves room for a token with many groups, and for the cookies of other applications of the host.
HEAD_BYTES_MAX = 64 << 10
# Longer than the 60 seconds for which common proxies reuse a connection.
IDLE_SECONDS = 75
# If all connections are taken, one that has waited this long for its client makes room for a new one.
EVICTION_SECONDS = 1.0
# Time for the callers of a burst to get their responses or become waiters, before further ones are refused.
BURST_SECONDS = 3.0
BURST_POLL_SECONDS = 0.01
# On Linux, a connection ends if its client accepts no byte of a response for this long.
STALLED_SECONDS = 30
# Time that responses get when the listener is closed.
DRAIN_SECONDS = 1.0
# Without free file descriptors, immediate retries would take a core.
PAUSE_SECONDS = 1.0


def _refusal(status: int, phrase: str, reason: str, message: str) -> bytes:
    body = error_response(status, reason, message).body
    head = f"HTTP/1.1 {status} {phrase}\r\nConnection: close\r\nContent-Type: application/json\r\n"
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


_BUSY = _refusal(503, "Service Unavailable", "busy", "There are too many connections; try again in a moment.")
_INVALID = _refusal(400, "Bad Request", "bad request", "This is not a valid HTTP request, or its head is too large.")
_SLOW = _refusal(408, "Request Timeout", "too slow", "The request did not arrive in time.")


def _room_for_waiters() -> int:
    """Raises the limit of open files as far as waiters need it, and returns their possible number."""
    if sys.platform == "win32":
        return CONNECTIONS_MAX
    import resource  # Windows lacks it

    others = CONNECTIONS_MAX + OTHER_FILES
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    files = others + WAITERS_MAX if hard == resource.RLIM_INFINITY else min(others + WAITERS_MAX, hard)
    if soft != resource.RLIM_INFINITY and soft < files:
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, hard))
    return max(files - others, min(files // 4, WAITERS_MAX))


class _Connection(H11Protocol):
    """A connection on which the head of each request has a deadline."""

    def __init__(
        self, config: Config, state: ServerState, accepted: socket.socket, admit: Callable[[_Connection], bool]
    ) -> None:
        super().__init__(config, state, {ADMIT_WAITER: lambda: admit(self), NOTE_PROGRESS: self._note_progress})
        self.accepted = accepted
        self.idle_since = time.monotonic()
        self.has_ended = asyncio.Event()
        self._head_timer: asyncio.TimerHandle | None = None

    @property
    def is_waiting(self) -> bool:
        """Whether the connection waits for the client to complete a request, or to read a response."""
        return self.cycle is None or self.cycle.response_complete or self.cycle.more_body or self.flow.write_paused

    def cut(self) -> None:
        """Ends the connection, also during its handshake."""
        with contextlib.suppress(OSError):  # it has ended already
            self.accepted.shutdown(socket.SHUT_RDWR)

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self._start_head_timer()

    def data_received(self, data: bytes) -> None:
        super().data_received(data)
        # The rest of a refused body is discarded within the same time, so that the client can read the refusal.
        if self.cycle is None or self.cycle.response_complete:
            self._start_head_timer()
        else:
            self._stop_head_timer()

    def on_response_complete(self) -> None:
        self.idle_since = time.monotonic()
        self.cycle.body = bytearray()  # the beginning of a refused body
        super().on_response_complete()

    def connection_lost(self, exc: Exception | None) -> None:
        self._stop_head_timer()
        self.has_ended.set()
        self.app_state = {}  # it refers to this connection, whose buffers would wait for the garbage collector
        super().connection_lost(exc)

    def send_400_response(self, msg: str) -> None:
        self._refuse(_INVALID)

    def _note_progress(self) -> None:
        self.idle_since = max(self.idle_since, time.monotonic())

    def _refuse(self, response: bytes | None) -> None:
        if self.cycle is not None:
            self.cycle.disconnected = True
        if response and self.conn.our_state in (h11.IDLE, h11.SEND_RESPONSE):
            self.transport.write(response)
        self.transport.close()

    def _start_head_timer(self) -> None:
        if self._head_timer is None:
            self._head_timer = self.loop.call_later(HEAD_SECONDS, self._on_head_timeout)

    def _stop_head_timer(self) -> None:
        if self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None

    def _on_head_timeout(self) -> None:
        # Browsers open connections in advance, and would take a refusal for the response to their next request.
        self._refuse(_SLOW if self.conn.trailing_data[0] else None)


def _evict(connections: Iterable[_Connection]) -> bool:
    """Ends the connection that has waited longest for its client; returns False if there is none to end."""
    waiting = (connection for connection in connections if connection.is_waiting)
    oldest = min(waiting, key=lambda connection: connection.idle_since, default=None)
    if oldest is None or time.monotonic() - oldest.idle_since < EVICTION_SECONDS:
        return False
    # It stays in the table until it has ended, but must not be chosen twice.
    oldest.idle_since = float("inf")
    oldest.cut()
    return True


class HttpListener:
    """Serves on a listening socket, which it owns, until it is closed. `on_close` runs last on its event loop."""

    def __init__(
        self,
        application: ASGIApp,
        listening: socket.socket,
        certificate: Certificate | None = None,
        on_close: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._application = application
        self._listening = listening
        self._certificate = certificate
        self._on_close = on_close
        if certificate is not None:
            # asyncio has no option for the size of its TLS read buffer.
            asyncio.sslproto.SSLProtocol.max_size = TLS_READ_BYTES
        self._config = Config(
            self._call,
            interface="asgi3",
            http="h11",
            ws="none",
            lifespan="off",
            log_config=None,
            proxy_headers=False,
            timeout_keep_alive=IDLE_SECONDS,
            h11_max_incomplete_event_size=HEAD_BYTES_MAX,
        )
        self._config.load()
        self._state = ServerState()
        self._connections: dict[_Connection, asyncio.Task[None]] = {}
        self._ordinary: set[_Connection] = set()
        """Those of the connections that are not waiters."""
        self._room_found_at = 0.0
        self._waiters_max = _room_for_waiters()
        self._closing = asyncio.Event()
        self._loop = asyncio.SelectorEventLoop()  # the default loop of Windows has no `add_reader`
        listening.setblocking(False)
        self._thread = threading.Thread(target=self._run, name="http", daemon=True)
        self._thread.start()

    def call_soon(self, function: Callable[[], None]) -> None:
        """Calls a function on the event loop."""
        self._loop.call_soon_threadsafe(function)

    def close(self) -> None:
        """Stops listening. Responses that are not finished after `DRAIN_SECONDS` are cut off."""
        if self._thread.is_alive():
            self.call_soon(self._closing.set)
            self._thread.join()

    def _run(self) -> None:
        with self._listening, asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._serve())

    async def _serve(self) -> None:
        accepting = asyncio.create_task(self._accept())
        await self._closing.wait()
        accepting.cancel()
        if self._state.tasks:
            await asyncio.wait(self._state.tasks, timeout=DRAIN_SECONDS)
        for connection in self._connections:
            connection.cut()
        if self._connections:
            await asyncio.wait(self._connections.values(), timeout=DRAIN_SECONDS)
        for connection in self._connections:
            if connection.transport is not None:
                connection.transport.abort()
        for task in self._state.tasks:
            task.cancel()
        await asyncio.gather(accepting, *self._state.tasks, return_exceptions=True)
        if self._on_close is not None:
            await self._on_close()

    async def _call(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            await self._application(scope, receive, send)
        except asyncio.CancelledError:  # uvicorn would log it as a failure
            if not self._closing.is_set():
                raise

    async def _accept(self) -> None:
        while True:
            try:
                accepted, _ = self._listening.accept()
            except BlockingIOError:
                await self._wait_for_client()
                continue
            except ConnectionError:  # the client has given up
                continue
            except OSError as error:
                logger.warning("The dashboard cannot open a connection: %s", error)
                await asyncio.sleep(PAUSE_SECONDS)
                continue
            accepted.setblocking(False)
            if await self._find_room():
                connection = _Connection(self._config, self._state, accepted, self._admit_waiter)
                self._ordinary.add(connection)
                self._connections[connection] = asyncio.create_task(self._serve_connection(connection))
            else:
                with accepted, contextlib.suppress(OSError):  # the client has disconnected, or sent nothing yet
                    if self._certificate is None:
                        accepted.send(_BUSY)
                        # With unread bytes, the client would get a reset instead of the response.
                        accepted.recv(HEAD_BYTES_MAX)
            # A flood of connections must not delay the responses.
            await asyncio.sleep(0)

    async def _find_room(self) -> bool:
        """Returns whether one more connection fits. A burst waits, but after a time without room, none does."""
        while len(self._ordinary) >= CONNECTIONS_MAX and not _evict(self._ordinary):
            if time.monotonic() - self._room_found_at > BURST_SECONDS:
                return False
            await asyncio.sleep(BURST_POLL_SECONDS)
        self._room_found_at = time.monotonic()
        return True

    async def _wait_for_client(self) -> None:
        """Waits without accepting, because a cancelled `sock_accept` loses the socket that it has just accepted."""
        has_client = asyncio.Event()
        self._loop.add_reader(self._listening, has_client.set)
        try:
            await has_client.wait()
        finally:
            self._loop.remove_reader(self._listening)

    def _admit_waiter(self, connection: _Connection) -> bool:
        """Makes a connection a waiter until it ends. Returns False if there is no room."""
        is_full = len(self._connections) - len(self._ordinary) >= self._waiters_max
        if connection in self._ordinary and is_full and not _evict(self._connections.keys() - self._ordinary):
            return False
        self._ordinary.discard(connection)
        return True

    async def _serve_connection(self, connection: _Connection) -> None:
        accepted = connection.accepted
        context = None if self._certificate is None else self._certificate.context()
        try:
            accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if hasattr(socket, "TCP_USER_TIMEOUT"):
                accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, STALLED_SECONDS * 1000)
            await self._loop.connect_accepted_socket(
                lambda: connection, accepted, ssl=context, ssl_handshake_timeout=HEAD_SECONDS if context else None
            )
            await connection.has_ended.wait()
        except OSError as error:
            logger.debug("A connection ended before its first request: %s", error)
            if context is None:
                accepted.close()
        finally:
            del self._connections[connection]
            self._ordinary.discard(connection)


# Requests are not logged, and clients must not be able to fill the log with invalid ones.
logging.getLogger("uvicorn.access").propagate = False
logging.getLogger("uvicorn.error").setLevel(logging.ERROR)
