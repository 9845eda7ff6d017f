"""Serves HTTP/1.1 with threads of its own, for pages beside a server that they must never delay."""

from __future__ import annotations

import contextlib
import logging
import selectors
import socket
import socketserver
import sys
import threading
from collections.abc import Callable, Mapping
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any, NamedTuple

from littlehorse._process.loggers import logger_of

logger = logger_of(__name__)

TEXT_TYPE = "text/plain; charset=utf-8"


class Response(NamedTuple):
    """The response to a request for a fixed path."""

    status: HTTPStatus
    content_type: str
    body: bytes


# Enough for probes and a few Prometheus servers: each connection is closed after one response.
_PATH_CONNECTIONS_MAX = 16
# Without free file descriptors, immediate retries would take a core from the server.
_PAUSE_SECONDS = 1.0
_BUSY = b"HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: 0\r\nRetry-After: 1\r\n\r\n"


class HttpServer(socketserver.ThreadingMixIn, HTTPServer):
    """One thread per connection, up to `connections`; further ones get status 503 with Retry-After.

    `name` is used in log lines. It listens at once and serves after `start`. Raises OSError if it cannot listen.
    """

    # On Windows, this option would let a second server bind the same port without an error.
    allow_reuse_address = sys.platform != "win32"
    daemon_threads = True
    block_on_close = False
    # `handle_request` must not wait for the next client if this one has disconnected already.
    timeout = 0
    # A browser tab may send several requests at once, and tabs resume together.
    request_queue_size = 64

    def __init__(
        self, name: str, host: str, port: int, handler: type[BaseHTTPRequestHandler], connections: int
    ) -> None:
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self._name = name
        self._pause = threading.Event()  # never set: used to sleep
        self._permits = threading.BoundedSemaphore(connections)
        self._thread = threading.Thread(target=self._serve, name=name, daemon=True)
        super().__init__((host, port), handler)
        # `close` writes to `_closer`, which makes `_closed` readable and so wakes the serving thread.
        self._closed, self._closer = socket.socketpair()

    @property
    def url(self) -> str:
        """Address of the server as a URL."""
        host, port = self.server_address[:2]
        return f"http://[{host!s}]:{port}/" if ":" in str(host) else f"http://{host!s}:{port}/"

    def start(self) -> None:
        """Serves until `close` is called. Raises RuntimeError if no thread can be started."""
        self._thread.start()

    def close(self) -> None:
        """Stops listening. Responses that are being sent are cut off."""
        with self._closed, self._closer:
            self._closer.send(b"\0")
            self._thread.join()
        self.server_close()

    def _serve(self) -> None:
        """Does the work of `serve_forever`, which would wake up all the time to check whether it must stop."""
        with selectors.DefaultSelector() as selector:
            selector.register(self, selectors.EVENT_READ)
            selector.register(self._closed, selectors.EVENT_READ)
            while all(key.fileobj is self for key, _ in selector.select()):
                self.handle_request()

    def server_bind(self) -> None:
        """Binds without the reverse DNS look-up of HTTPServer."""
        socketserver.TCPServer.server_bind(self)
        self.server_name, self.server_port = str(self.server_address[0]), int(self.server_address[1])

    def get_request(self) -> Any:
        """Accepts the next connection. One that cannot be accepted stays in the queue, so the next attempt is
        delayed."""
        try:
            return super().get_request()
        except OSError as error:
            logger.warning("The %s cannot open a connection: %s", self._name, error)
            self._pause.wait(_PAUSE_SECONDS)
            raise

    def process_request(self, request: Any, client_address: Any) -> None:
        """Starts a thread for a connection, or rejects the connection if there are too many."""
        if not self._permits.acquire(blocking=False):
            with contextlib.suppress(OSError):  # the client has disconnected
                request.sendall(_BUSY)
            self.shutdown_request(request)
            return
        try:
            super().process_request(request, client_address)
        except RuntimeError:  # no thread can be started
            self._permits.release()
            raise

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        """Serves one connection."""
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._permits.release()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Logs errors in full, except that a client has disconnected."""
        error = sys.exception()
        if isinstance(error, ConnectionError | TimeoutError):
            logger.debug("A client disconnected: %s", error)
        else:
            logger.exception("A request to the %s failed", self._name)


class PathServer(HttpServer):
    """Answers GET and HEAD for a few fixed paths, as probes and Prometheus need. `log` gets the errors of `paths`."""

    def __init__(
        self, name: str, host: str, port: int, paths: Mapping[str, Callable[[], Response]], log: logging.Logger
    ) -> None:
        self.paths = paths
        self.log = log
        super().__init__(name, host, port, _PathHandler, _PATH_CONNECTIONS_MAX)


class _PathHandler(BaseHTTPRequestHandler):
    """Handles one request."""

    protocol_version = "HTTP/1.1"
    server_version = "littlehorse"
    sys_version = ""
    timeout = 10

    server: Any

    def do_GET(self) -> None:
        """Responds to the known paths; there are no others, and no prefixes."""
        # In `self.path`, leading slashes are merged, which a proxy that hides a path may not do.
        handler = self.server.paths.get(self.requestline.split()[1])
        if handler is None:
            return self._send(HTTPStatus.NOT_FOUND, TEXT_TYPE, b"Not found")
        try:
            response = handler()
        except Exception:  # a bug here must not look like a failure of the server
            self.server.log.exception("cannot answer %s", self.path)
            response = Response(HTTPStatus.INTERNAL_SERVER_ERROR, TEXT_TYPE, b"Internal server error")
        return self._send(*response)

    def do_HEAD(self) -> None:
        """Responds as to GET, without the body."""
        self.do_GET()

    def _send(self, status: HTTPStatus, content_type: str, body: bytes) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def send_error(self, code: int, message: str | None = None, explain: str | None = None) -> None:
        """Responds to other methods and to invalid requests."""
        self.close_connection = True
        status = HTTPStatus.METHOD_NOT_ALLOWED if code == HTTPStatus.NOT_IMPLEMENTED else HTTPStatus(code)
        self._send(status, TEXT_TYPE, (message or status.phrase).encode())

    def log_message(self, format: str, *arguments: Any) -> None:
        """Logs nothing: probes are frequent."""
