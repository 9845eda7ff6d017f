"""Serves the HTTP API of a server and, on another port, an empty route. Prints both ports; ends with its input."""

import socket
import sys

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from littlehorse.dashboard import ServerTarget
from littlehorse.web.application import start_listener
from littlehorse.web.http_listener import HttpListener
from littlehorse.web.settings import WebSettings


async def _empty(request: Request) -> Response:
    return Response(status_code=201)


def main(server: str) -> None:
    """Serves the API of the server at HOST:PORT. The empty route has none of the checks of the web process."""
    api, empty = (socket.create_server(("127.0.0.1", 0)) for _ in range(2))
    print(api.getsockname()[1], empty.getsockname()[1], flush=True)
    listeners = [
        start_listener(WebSettings(ServerTarget(server), "127.0.0.1:0"), api),
        HttpListener(Starlette(routes=[Route("/{path:path}", _empty, methods=["POST"])]), empty),
    ]
    sys.stdin.read()
    for listener in listeners:
        listener.close()


if __name__ == "__main__":
    main(sys.argv[1])
