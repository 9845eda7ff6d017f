"""Serves probes and metrics on a port of their own (08 section 10), from the start to the end of the process.

Errors here never affect the server itself.
"""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import TYPE_CHECKING

from littlehorse._process.loggers import logger_of
from littlehorse._server.monitoring.health import Health
from littlehorse._server.settings.setting import OFF

if TYPE_CHECKING:
    from littlehorse._connection.http_server import HttpServer

logger = logger_of(__name__)

DEFAULT_PORT = 1822


def default_address(listen: str) -> str:
    """Returns `DEFAULT_PORT` on the host of the gRPC listener, or any free port if the listener uses one, too."""
    host, _, port = listen.rpartition(":")
    return f"{host}:{0 if port == '0' else DEFAULT_PORT}"


@contextmanager
def serving(address: str, health: Health) -> Iterator[Future[HttpServer | None]]:
    """Serves probes at `address` while the block runs. The block does not wait until they are available."""
    executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="health")
    opening = executor.submit(_open, address, health)
    executor.shutdown(wait=False)
    try:
        yield opening
    finally:
        http = opening.result()
        if http is not None:
            http.close()


def _open(address: str, health: Health) -> HttpServer | None:
    if address == OFF:
        return None
    try:
        from littlehorse._server.monitoring.health_server import serve

        return serve(address, health)
    except Exception:  # the server must start even if probes cannot be served
        logger.exception("Probes and metrics are unavailable until the next start; everything else works")
        return None
