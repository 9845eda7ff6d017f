"""Checks the path, host, size and speed of every request before its route does, and adds the headers of responses."""

from __future__ import annotations

import asyncio
import re
import time
import uuid
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from urllib.parse import urlsplit

import grpc
from starlette.datastructures import Headers, QueryParams
from starlette.requests import ClientDisconnect, Request
from starlette.responses import RedirectResponse, Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from littlehorse._process.loggers import logger_of
from littlehorse._values.files.upload import FILE_BYTES_MAX, TOO_LARGE
from littlehorse._web import http_listener, request_checks
from littlehorse._web.dashboard import response as dashboard
from littlehorse._web.dashboard.response import RequestError, as_json, error_response, server_error_response
from littlehorse._web.server_access import ServerAccess

logger = logger_of(__name__)

API_PATH = "/v1"
BODY_BYTES_MAX = 1 << 20
# A request with the values of a run may be as large as such a value (06/E-5744).
VALUES_BYTES_MAX = 3 << 20
_PATHS_WITH_FILES = (
    "/api/form/CompleteUserTaskRun",
    "/api/form/SaveUserTaskRunProgress",
    "/api/form/RunWf",
    "/api/form/ScheduleWf",
    "/api/form/ChangeSchedule",
    "/api/form/PutExternalEvent",
    "/api/form/PutCorrelatedEvent",
    "/api/form/SetVariable",
    "/api/form/RerunWfRun",
    "/api/form/switch",
)
_API_PATH_WITH_VALUES = re.compile(
    rf"{API_PATH}/(?:user-tasks/[^/]+/[^/]+/(?:save|complete)|workflows/[^/]+/.+|runs/[^/]+/events/.+|events/.+|schedules/.+)"
)
UPLOAD_PATH = "/api/upload"
_API_UPLOAD_PATH = f"{API_PATH}/files"
# The time that a client has to send each MiB of a body. A connection of about 400 kbit/s is fast enough.
BODY_SECONDS = 20.0
# The maximum total size of the bodies of all requests in progress. Once parsed, they take several times as much memory.
BODIES_BYTES_MAX = 32 << 20
# Bodies up to this size are always accepted, so that large ones cannot keep out forms and starts.
SMALL_BODY_BYTES = 16 << 10
# A request can outlast its connection, so the limit of connections does not cover this. Waits do not count.
REQUESTS_MAX = 1024
_HEADERS = [
    (name.lower().encode(), value.encode())
    for name, value in (request_checks.HEADERS | {"Cache-Control": "no-store"}).items()
]
# Responses of the API get only these headers. The remaining headers matter only for pages, and each header adds about
# 1% to the time that it takes to start a run through the API.
_API_HEADERS = [
    header
    for header in _HEADERS
    if header[0] in (b"cache-control", b"x-content-type-options", b"cross-origin-resource-policy")
]
_BUSY = "Too many requests are in progress; try again in a moment."
_TOO_MANY_WAITS = "Too many requests are waiting; try again in a moment, or without `wait`."


class Guard:
    """The ASGI application in front of all routes. It converts their exceptions to responses.

    Routes get the path as it was sent, without decoding, so that each has only one spelling for a proxy to match.
    """

    def __init__(self, routes: ASGIApp, server: ServerAccess) -> None:
        self._routes = routes
        self._server = server
        settings = server.settings
        public = urlsplit(settings.url or "")
        hosts = (settings.listen, public.netloc)
        self._names = {request_checks.host_name(host) for host in hosts if host}
        self._prefix = public.path.removesuffix("/")
        self._requests = 0
        self._waits = 0
        """Number of the requests with `?wait=`, which are among `_requests`."""
        self._body_bytes = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serves one request."""
        has_responded = False

        async def send_with_headers(message: Message) -> None:
            nonlocal has_responded
            if message["type"] == "http.response.start":
                has_responded = True
                own = list(message.get("headers", ()))
                names = {name for name, _ in own}
                added = [
                    header for header in (_API_HEADERS if _is_for_api(scope) else _HEADERS) if header[0] not in names
                ]
                message = {**message, "headers": [*own, *added, (b"date", _date(int(time.time())))]}
            await send(message)

        self._requests += 1
        try:
            await self._serve(scope, receive, send_with_headers)
        except ClientDisconnect:
            logger.debug("A client disconnected during its request")
        except Exception as error:
            if has_responded:
                raise
            await _response_of(error, scope)(scope, receive, send_with_headers)
        finally:
            self._requests -= 1

    async def _serve(self, scope: Scope, receive: Receive, send: Send) -> None:
        path = scope["raw_path"].decode("ascii")
        # Some proxies remove their path from requests, and others do not.
        scope["path"] = path.removeprefix(self._prefix) if path.startswith(f"{self._prefix}/") else path
        scope["path"] = request_checks.normal_path(scope["path"])
        headers = Headers(scope=scope)
        request_checks.check_unambiguous(headers)
        if path == self._prefix:
            # The addresses in the page are relative to its folder.
            await RedirectResponse(f"{self._prefix}/", 308)(scope, receive, send)
            return
        request_checks.check_host(headers, self._names)
        if "transfer-encoding" in headers and not _is_for_api(scope):
            raise RequestError(411, "no length", "Changes need a Content-Length.")
        if self._requests - self._waits > REQUESTS_MAX:
            raise RequestError(503, "busy", _BUSY)
        # A dashboard that other machines can reach serves data only if its server demands tokens. The static files are
        # exempt from this check: they are the same for all users, and the page must load to report an outage.
        if scope["path"].startswith(("/api/", API_PATH, "/login")):
            await self._server.require_authenticating_server()
        if scope["method"] == "POST" and scope["path"] in (UPLOAD_PATH, _API_UPLOAD_PATH):
            await self._serve_upload(scope, headers, receive, send)
            return
        bytes_max = await self._body_bytes_max(scope, headers)
        reserved = self._reserve(headers, bytes_max)
        seconds = BODY_SECONDS * max(1, reserved / BODY_BYTES_MAX)
        try:
            pending = [
                {"type": "http.request", "body": await _read_body(receive, bytes_max, seconds), "more_body": False}
            ]

            async def receive_body() -> Message:
                return pending.pop() if pending else await receive()

            is_wait = _is_for_api(scope) and scope["query_string"] and "wait" in QueryParams(scope["query_string"])
            await (self._serve_wait if is_wait else self._routes)(scope, receive_body, send)
        finally:
            self._body_bytes -= reserved

    async def _serve_upload(self, scope: Scope, headers: Headers, receive: Receive, send: Send) -> None:
        """Serves a request whose route reads the body as a stream, after it has identified the caller."""
        if _is_for_api(scope):
            await self._server.require_known_caller(Request(scope))
        _check_file_size(int(headers.get("content-length", 0)))
        await self._routes(scope, _PacedBody(receive), send)

    async def _serve_wait(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serves a request whose response may be held. Raises RequestError, before any effect, if there is no room."""
        if self._waits >= http_listener.WAITERS_MAX or not scope["state"][http_listener.ADMIT_WAITER]():
            raise RequestError(503, "busy", _TOO_MANY_WAITS)

        async def send_or_close(message: Message) -> None:
            # Otherwise callers without a valid token could keep thousands of connections.
            if message["type"] == "http.response.start" and message["status"] >= HTTPStatus.BAD_REQUEST:
                message = {**message, "headers": [*message["headers"], (b"connection", b"close")]}
            await send(message)

        self._waits += 1
        try:
            await self._routes(scope, receive, send_or_close)
        finally:
            self._waits -= 1

    async def _body_bytes_max(self, scope: Scope, headers: Headers) -> int:
        """Returns the maximum size of the body. Raises RequestError for large values from an unknown caller."""
        if scope["path"] in _PATHS_WITH_FILES:
            return VALUES_BYTES_MAX
        may_be_large = "transfer-encoding" in headers or int(headers.get("content-length", 0)) > BODY_BYTES_MAX
        if not (may_be_large and _API_PATH_WITH_VALUES.fullmatch(scope["path"])):
            return BODY_BYTES_MAX
        await self._server.require_known_caller(Request(scope))
        return VALUES_BYTES_MAX

    def _reserve(self, headers: Headers, bytes_max: int) -> int:
        """Reserves memory for the body; returns its bytes. Raises RequestError."""
        length = bytes_max if "transfer-encoding" in headers else int(headers.get("content-length", 0))
        _check_size(length, bytes_max)
        if length <= SMALL_BODY_BYTES:
            return 0
        if self._body_bytes + length > BODIES_BYTES_MAX:
            raise RequestError(503, "busy", _BUSY)
        self._body_bytes += length
        return length


class _PacedBody:
    """Receives an upload, of which each MiB has `BODY_SECONDS`. The time that the server takes does not count."""

    def __init__(self, receive: Receive) -> None:
        self._receive = receive
        self._bytes = 0
        self._waited_seconds = 0.0

    async def __call__(self) -> Message:
        began = time.monotonic()
        try:
            async with asyncio.timeout(BODY_SECONDS - self._waited_seconds):
                message = await self._receive()
        except TimeoutError as error:
            raise RequestError(408, "too slow", f"A MiB of the file took over {BODY_SECONDS:.0f} seconds.") from error
        before, self._bytes = self._bytes, self._bytes + len(message.get("body", b""))
        _check_file_size(self._bytes)
        is_next_part = self._bytes // BODY_BYTES_MAX > before // BODY_BYTES_MAX
        self._waited_seconds = 0.0 if is_next_part else self._waited_seconds + time.monotonic() - began
        return message


async def _read_body(receive: Receive, bytes_max: int, seconds: float) -> bytes:
    """Returns the whole body. Raises RequestError or ClientDisconnect."""
    body = bytearray()
    try:
        async with asyncio.timeout(seconds):
            while (message := await receive())["type"] == "http.request":
                body += message.get("body", b"")
                _check_size(len(body), bytes_max)
                if not message.get("more_body"):
                    return bytes(body)
    except TimeoutError as error:
        raise RequestError(408, "too slow", f"The body did not arrive within {seconds:.0f} seconds.") from error
    raise ClientDisconnect


def _is_for_api(scope: Scope) -> bool:
    return f"{scope['path']}/".startswith(f"{API_PATH}/")


def _check_size(length: int, bytes_max: int) -> None:
    if length > bytes_max:
        problem = f"The body of a request may have at most {bytes_max >> 20} MiB."
        if bytes_max == VALUES_BYTES_MAX:
            problem += f" Upload a larger file to {_API_UPLOAD_PATH}, and pass it as a File."
        raise RequestError(413, "too large", problem)


def _check_file_size(length: int) -> None:
    if length > FILE_BYTES_MAX:
        raise RequestError(413, "too large", f"{TOO_LARGE}.")


@lru_cache(maxsize=1)
def _date(seconds: int) -> bytes:
    return formatdate(seconds, usegmt=True).encode()


def to_asgi(reply: dashboard.Response) -> Response:
    """Converts a response of the dashboard."""
    content_type = {} if reply.status == 304 else {"Content-Type": reply.content_type}
    return Response(reply.body, reply.status, content_type | reply.headers)


def _response_of(error: Exception, scope: Scope) -> Response:
    """Returns the response for an exception; under `API_PATH` in the form of RFC 9457."""
    if isinstance(error, grpc.RpcError):
        return to_asgi(server_error_response(error))
    if not isinstance(error, RequestError):
        number = uuid.uuid4().hex[:8]
        logger.error("The dashboard failed at %r (%s)", scope["path"][:200], number, exc_info=error)
        error = RequestError(500, "internal", f"An internal error occurred; see {number} in the server's log.")
    status = error.status
    if _is_for_api(scope):
        problem = {"type": "about:blank", "title": HTTPStatus(status).phrase, "status": status, "detail": str(error)}
        response = Response(as_json(problem), status, media_type="application/problem+json")
    else:
        response = to_asgi(error_response(status, error.reason, str(error), error.fields))
    # A client that waits for `100 Continue` never sends its body, so its next request would be read as that body.
    # With two lengths, a proxy may see the next request begin at another place (RFC 9112, section 6.1).
    if status == 408 or error.reason == "two lengths" or "expect" in Headers(scope=scope):
        response.headers["Connection"] = "close"
    if status == 401 and _is_for_api(scope):
        response.headers["WWW-Authenticate"] = "Bearer"
    if status == 503:
        response.headers["Retry-After"] = "1"
    return response
