"""Serves probes and metrics over HTTP. Loaded on a thread of its own, because the import is slow."""

from __future__ import annotations

from littlehorse._connection.http_server import HttpServer, PathServer
from littlehorse._process.loggers import logger_of
from littlehorse._server.monitoring.health import Health

logger = logger_of(__name__)


def serve(address: str, health: Health) -> HttpServer | None:
    """Serves at HOST:PORT until it is closed; returns None if that fails, so that the server starts all the same."""
    host, _, port = address.rpartition(":")
    try:
        http = PathServer("health port", host.strip("[]"), int(port), health.paths, logger)
        http.start()
    except (OSError, RuntimeError) as error:  # RuntimeError: no thread can be started
        logger.warning(
            "Probes and metrics are unavailable until the next start: cannot listen on %s: %s", address, error
        )
        return None
    logger.info("probes and metrics are at %s", http.url)
    return http
