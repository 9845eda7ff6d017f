"""Routes requests to their operations, and answers every error with a problem."""

from __future__ import annotations

import uuid
from collections import defaultdict
from pathlib import Path
from urllib.parse import urlsplit

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route, Router
from starlette.types import Receive, Scope, Send

from littlehorse._process.loggers import logger_of
from littlehorse._values.converter import ValueMismatch
from littlehorse._web.api import (
    cases,
    events,
    files,
    lists,
    openapi,
    people,
    run_calls,
    run_search,
    runs,
    schedules,
    signatures,
    starts,
    user_tasks,
)
from littlehorse._web.api.connection import Access
from littlehorse._web.api.operation import Call, Operation, Services
from littlehorse._web.api.responses import Problem, problem_of
from littlehorse._web.api.webhooks import deliveries
from littlehorse._web.dashboard.response import RequestError
from littlehorse.client.errors import ClientError, InvalidRequest

logger = logger_of(__name__)

OPERATIONS: list[Operation] = [
    *starts.OPERATIONS,  # the router tries the paths in this order
    *run_search.OPERATIONS,
    *runs.OPERATIONS,
    *run_calls.OPERATIONS,
    *lists.OPERATIONS,
    *events.OPERATIONS,
    *user_tasks.OPERATIONS,
    *people.OPERATIONS,
    *signatures.OPERATIONS,
    *files.OPERATIONS,
    *cases.OPERATIONS,
    *schedules.OPERATIONS,
    *deliveries.OPERATIONS,
    Operation(
        "GET",
        "/openapi.json",
        "get_document",
        "Get this document",
        lambda call: openapi.serve_document(call, OPERATIONS),
        {200: ("The document, with the workflows that the caller may read", {"type": "object"})},
        query=openapi.PREFIX,
    ),
]


class HttpApi(Router):
    """The ASGI application. The web process has checked the host name, the body's size and the undecoded path."""

    def __init__(self, server: Access, webhooks: Path | None) -> None:
        services = Services(server, webhooks)
        by_path: defaultdict[str, dict[str, Operation]] = defaultdict(dict)
        for operation in OPERATIONS:
            by_path[operation.path][operation.method] = operation
            if operation.method == "GET":
                by_path[operation.path]["HEAD"] = operation  # the listener omits the body
        routes = [Route(path, _Resource(methods, services)) for path, methods in by_path.items()]
        # Behind a proxy, the redirect of a final slash would lead to an internal address.
        super().__init__(routes, redirect_slashes=False, default=_not_found)


async def _not_found(scope: Scope, receive: Receive, send: Send) -> None:
    await Problem(404, "The API has no such path; /v1/openapi.json lists all").response()(scope, receive, send)


class _Resource:
    """The operations of one path."""

    def __init__(self, methods: dict[str, Operation], services: Services) -> None:
        self._methods = methods
        self._services = services

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        try:
            response = await self._respond(request)
        except ClientDisconnect:
            return
        except Exception as error:
            response = _problem(error, scope).response()
            # The rest of a refused upload may never come, so the next request would be read as its body.
            if response.status_code == 408 or "expect" in request.headers:
                response.headers["Connection"] = "close"
        await response(scope, receive, send)

    async def _respond(self, request: Request) -> Response:
        operation = self._methods.get(request.method)
        if operation is None:
            allowed = ", ".join(self._methods)
            raise Problem(405, f"This path takes {allowed}", {"Allow": allowed})
        self._refuse_other_sites(request)
        if request.headers.get("content-encoding", "").lower() not in ("", "identity"):
            raise Problem(415, "Send the body uncompressed, without Content-Encoding", {"Accept-Encoding": "identity"})
        credentials = () if operation.is_signed else await self._services.server.credentials(request)
        body = b"" if operation.takes_stream else await request.body()
        return await operation.handle(Call(operation, request, body, self._services, credentials))

    def _refuse_other_sites(self, request: Request) -> None:
        """Browsers name the page that sends a request, and a server on this machine may need no token."""
        headers = request.headers
        origin = headers.get("origin")
        is_foreign = origin is not None and origin.partition("://")[2].lower() not in (
            headers["host"].lower(),
            urlsplit(self._services.server.base_url(request)).netloc,
        )
        if is_foreign or headers.get("sec-fetch-site", "none") not in ("none", "same-origin"):
            raise Problem(403, "Pages of other sites cannot use this API: call it from the site's own server")


def _problem(error: Exception, scope: Scope) -> Problem:
    if isinstance(error, Problem):
        return error
    if isinstance(error, InvalidRequest | ValueMismatch) and scope["method"] in ("GET", "HEAD", "DELETE"):
        return Problem(400, str(error))  # without a body, the cause is a parameter
    if isinstance(error, ClientError):
        return problem_of(error)
    if isinstance(error, RequestError):
        return Problem(error.status, str(error), {"Retry-After": "1"} if error.status == 503 else None)
    if isinstance(error, ValueMismatch):
        pointer = "".join("/" + name.replace("~", "~0").replace("/", "~1") for name in error.path)
        return Problem(422, f"{'.'.join(error.path) or 'The body'} {error.reason}", pointer=pointer)
    id = uuid.uuid4().hex[:12]
    logger.error("Error %s in %s %r", id, scope["method"], scope["path"], exc_info=error)
    return Problem(500, f"This is a bug; the log of the web process has it as error {id}")
