"""Serves the HTTP API of a server and, on two other ports, an empty route. Prints the ports; ends with its input."""

import socket
import sys

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from littlehorse._web.application import start_listener
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.guard import Guard
from littlehorse._web.http_listener import HttpListener
from littlehorse._web.server_access import ServerAccess
from littlehorse._web.settings.process import WebSettings


async def _empty(request: Request) -> Response:
    return Response(status_code=201)


def main(server: str) -> None:
    """Serves the API of the server at HOST:PORT. The first empty route lacks the checks of the web process."""
    api, bare, guarded = sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    print(*(each.getsockname()[1] for each in sockets), flush=True)
    settings = WebSettings(ServerTarget(server), "127.0.0.1:0")
    empty = Starlette(routes=[Route("/{path:path}", _empty, methods=["POST"])])
    listeners = [
        start_listener(settings, api),
        HttpListener(empty, bare),
        HttpListener(Guard(empty, ServerAccess(settings)), guarded),
    ]
    sys.stdin.read()
    for listener in listeners:
        listener.close()


if __name__ == "__main__":
    main(sys.argv[1])
