"""Serves the Model Context Protocol over HTTP.

The package `mcp` checks the headers Host and Origin, so that no web site can use the server through a browser. This
module adds the access token.
"""

from __future__ import annotations

import hmac
import re
import socket
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

import uvicorn
from mcp.server.transport_security import TransportSecuritySettings
from starlette.datastructures import Headers
from starlette.middleware.cors import CORSMiddleware
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from littlehorse._connection.loopback import is_loopback
from littlehorse._mcp.server import WorkflowServer

PATH = "/mcp"
LOCAL_HOSTS = ("127.0.0.1", "localhost", "[::1]")
LOCAL_ORIGINS = rf"http://({'|'.join(map(re.escape, LOCAL_HOSTS))}):\d+"


@dataclass(frozen=True, slots=True)
class HttpOptions:
    """Where to listen, and which requests to accept. `token` is empty if requests need none.

    `origins` are the web sites that may send requests, besides those on this machine.
    """

    address: str
    token: str = ""
    origins: Sequence[str] = ()


class HttpListener:
    """Listens from its creation on, so that its `url` is known before it serves. Raises OSError."""

    def __init__(self, server: WorkflowServer, options: HttpOptions) -> None:
        host, _, port = options.address.rpartition(":")
        self._server, self._options = server, options
        is_v6 = host.startswith("[")
        self._socket = socket.create_server(
            (host.strip("[]"), int(port)), family=socket.AF_INET6 if is_v6 else socket.AF_INET
        )
        self.url = f"http://{host}:{self._socket.getsockname()[1]}{PATH}"

    async def serve(self) -> None:
        """Serves requests until SIGINT or SIGTERM."""
        app: ASGIApp = self._server.streamable_http_app(
            streamable_http_path=PATH, transport_security=_header_checks(self._options)
        )
        app = _only_at_path(app)
        if self._options.token:
            app = TokenCheck(app, self._options.token)
        # Outside the token check: browsers ask for permission without a token.
        app = CORSMiddleware(
            app,
            allow_origins=self._options.origins,
            allow_origin_regex=LOCAL_ORIGINS,
            allow_methods=["GET", "POST", "DELETE"],
            allow_headers=["*"],
            expose_headers=["Mcp-Session-Id"],
        )
        config = uvicorn.Config(app, log_config=None, access_log=False, timeout_graceful_shutdown=1)
        await uvicorn.Server(config).serve(sockets=[self._socket])


class TokenCheck:
    """Rejects HTTP requests without the token."""

    def __init__(self, app: ASGIApp, token: str) -> None:
        self._app = app
        self._token = token.encode()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles a request."""
        if scope["type"] == "http":
            scheme, _, given = Headers(scope=scope).get("authorization", "").partition(" ")
            # The scheme has any case, and any number of spaces follow it (RFC 9110, section 11.4).
            if scheme.lower() != "bearer" or not hmac.compare_digest(given.lstrip(" ").encode("latin-1"), self._token):
                text = "Send the access token of lh mcp in the header Authorization: Bearer TOKEN"
                rejection = PlainTextResponse(text, 401, {"WWW-Authenticate": "Bearer"})
                await rejection(scope, receive, send)
                return
        await self._app(scope, receive, send)


def _only_at_path(app: ASGIApp) -> ASGIApp:
    """Serves `/mcp` and `/mcp/` in exactly this spelling, which the rules of a proxy can match.

    Behind a proxy, a redirect from one to the other would lead to an address without TLS, or a local one.
    """

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http":
            if scope["raw_path"].decode("latin-1") not in (PATH, f"{PATH}/"):
                return await PlainTextResponse(f"The only path is {PATH}", 404)(scope, receive, send)
            scope = {**scope, "path": PATH}
            # In a session, GET takes over the only stream of notifications, so HEAD remains refused there.
            if scope["method"] == "HEAD" and "mcp-session-id" not in Headers(scope=scope):
                scope["method"] = "GET"
        return await app(scope, receive, send)

    return serve


def _header_checks(options: HttpOptions) -> TransportSecuritySettings:
    """Returns the checks of Host and Origin.

    Other machines and proxies may use any name for this one, so Host is checked only if nothing else protects a local
    address. A web site that resolves its own name to this machine lacks the token, and still sends its own Origin.
    """
    sites = [urlsplit(origin).netloc for origin in options.origins]
    return TransportSecuritySettings(
        allowed_hosts=[*(f"{host}:*" for host in LOCAL_HOSTS), *LOCAL_HOSTS, *sites],
        allowed_origins=[*(f"http://{host}:*" for host in LOCAL_HOSTS), *options.origins],
        validate_host=not options.token and is_loopback(options.address),
    )
