"""Serves probes and metrics over HTTP. Loaded on a thread of its own, because the import is slow."""

from __future__ import annotations

import logging
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any

from littlehorse.server.monitoring.health import TEXT_TYPE, Health
from littlehorse.server.monitoring.http_server import HttpServer

logger = logging.getLogger(__name__)

# Enough for probes and a few Prometheus servers: each connection is closed after one response.
CONNECTIONS_MAX = 16


def serve(address: str, health: Health) -> HttpServer | None:
    """Serves at HOST:PORT until it is closed; returns None if that fails, so that the server starts all the same."""
    host, _, port = address.rpartition(":")
    try:
        http = _Http(host.strip("[]"), int(port), health)
        http.start()
    except (OSError, RuntimeError) as error:  # RuntimeError: no thread can be started
        logger.warning(
            "Probes and metrics are unavailable until the next start: cannot listen on %s: %s", address, error
        )
        return None
    logger.info("probes and metrics are at %s", http.url)
    return http


class _Http(HttpServer):
    """HTTP server that gives its handlers access to `Health`."""

    def __init__(self, host: str, port: int, health: Health) -> None:
        self.health = health
        super().__init__("health port", host, port, _Handler, CONNECTIONS_MAX)


class _Handler(BaseHTTPRequestHandler):
    """Handles one request (08/H-1)."""

    protocol_version = "HTTP/1.1"
    server_version = "littlehorse"
    sys_version = ""
    timeout = 10

    server: Any

    def do_GET(self) -> None:
        """Responds to the known paths; there are no others, and no prefixes."""
        # In `self.path`, leading slashes are merged, which a proxy that hides a path may not do.
        handler = self.server.health.paths.get(self.requestline.split()[1])
        if handler is None:
            return self._send(HTTPStatus.NOT_FOUND, TEXT_TYPE, b"Not found")
        try:
            response = handler()
        except Exception:  # a bug here must not look like a failure of the server
            logger.exception("cannot answer %s", self.path)
            response = HTTPStatus.INTERNAL_SERVER_ERROR, TEXT_TYPE, b"Internal server error"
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
