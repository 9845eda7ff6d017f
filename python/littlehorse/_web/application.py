"""Assembles the ASGI application of the web process, and starts to serve it."""

from __future__ import annotations

import socket

from starlette.routing import Mount, Router

from littlehorse._web.api import create_application
from littlehorse._web.dashboard_routes import DashboardRoutes
from littlehorse._web.guard import API_PATH, Guard
from littlehorse._web.http_listener import HttpListener
from littlehorse._web.server_access import ServerAccess
from littlehorse._web.settings.process import WebSettings
from littlehorse._web.settings.tls import Certificate


def start_listener(settings: WebSettings, listening: socket.socket) -> HttpListener:
    """Serves on the socket until the listener is closed. Raises ValueError if the certificate cannot be used."""
    certificate = Certificate(settings.certificate, settings.key) if settings.certificate and settings.key else None
    server = ServerAccess(settings)
    dashboard = DashboardRoutes(settings, server.shared, listening.getsockname()[1])
    api = Mount(API_PATH, create_application(server, settings.inbound_webhooks))
    routes = Router([api], redirect_slashes=False, default=dashboard)

    async def close() -> None:
        await server.close()
        dashboard.close()

    return HttpListener(Guard(routes, server), listening, certificate, close)
