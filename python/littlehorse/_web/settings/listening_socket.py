"""Opens the port of the web process. Imports little."""

from __future__ import annotations

import socket

from littlehorse._process.loggers import logger_of
from littlehorse._web.settings.process import WebSettings

logger = logger_of(__name__)

# Connections wait here while the process starts.
BACKLOG = 1024


def open_socket(settings: WebSettings) -> socket.socket | None:
    """Listens on the address of the settings; logs the reason and returns None if that fails.

    If the port is in use, it takes a free one, unless the settings have a URL that leads to the port.
    """
    host, _, given = settings.listen.rpartition(":")
    host, port = host.strip("[]"), int(given)
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    for candidate in (port,) if settings.url or not port else (port, 0):
        try:
            listening = socket.create_server((host, candidate), family=family, backlog=BACKLOG)
        except OSError as error:
            logger.warning("The dashboard cannot listen on %s port %d: %s", host, candidate, error)
            continue
        listening.setblocking(False)
        if candidate != port:
            logger.warning("Port %d is taken, so the dashboard is at %s", port, url_of(listening, settings))
        return listening
    logger.warning("The dashboard is unavailable until the next start; everything else works")
    return None


def url_of(listening: socket.socket, settings: WebSettings) -> str:
    """Returns the address of the socket as a URL."""
    host, port = listening.getsockname()[:2]
    scheme = "http" if settings.certificate is None else "https"
    return f"{scheme}://[{host}]:{port}/" if ":" in host else f"{scheme}://{host}:{port}/"
