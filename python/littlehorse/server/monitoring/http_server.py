"""Serves HTTP/1.1 with threads of its own, for pages beside a server that they must never delay."""

from __future__ import annotations

import contextlib
import logging
import selectors
import socket
import socketserver
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

logger = logging.getLogger(__name__)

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
