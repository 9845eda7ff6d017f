"""Serves the dashboard and the HTTP API in threads of the present process. A server uses a child process instead."""

from __future__ import annotations

import contextlib

from littlehorse._web.application import start_listener
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_channel import ServerChannel
from littlehorse._web.http_listener import HttpListener
from littlehorse._web.server_access import OPEN_SERVER, check_demands_tokens
from littlehorse._web.settings.address import OFF, ServerTarget, parse_dashboard_address
from littlehorse._web.settings.listening_socket import open_socket, url_of
from littlehorse._web.settings.process import WebSettings


class Dashboard:
    """A running listener."""

    def __init__(self, listener: HttpListener, url: str) -> None:
        self._listener = listener
        self.url = url

    def close(self) -> None:
        """Stops listening. Unfinished responses are aborted."""
        self._listener.close()


def serve(address: str, server: str | ServerTarget) -> Dashboard | None:
    """Serves the dashboard of a server to this machine; see `serve_with`.

    A `server` given as HOST:PORT is called without TLS.
    """
    target = server if isinstance(server, ServerTarget) else ServerTarget(server)
    return serve_with(WebSettings(target, parse_dashboard_address(address)))


def serve_with(settings: WebSettings) -> Dashboard | None:
    """Starts to serve; returns None if the address is `off` or no port is available, as the log says.

    Raises ValueError if the settings are incomplete, or would let other machines in without authentication.
    """
    if settings.listen == OFF:
        return None
    settings.check("--")
    if settings.is_published:
        # If the server does not answer yet, requests are refused until it has passed this check.
        with contextlib.closing(ServerChannel(settings.server)) as channel, contextlib.suppress(RequestError):
            if not check_demands_tokens(channel):
                raise ValueError(OPEN_SERVER)
    listening = open_socket(settings)
    if listening is None:
        return None
    url = url_of(listening, settings)
    return Dashboard(start_listener(settings, listening), url)
