"""Passes the requests of pages to `DashboardApi` and to the logins, which block and therefore run in threads."""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING
from urllib.parse import parse_qs

from google.protobuf.empty_pb2 import Empty
from starlette.requests import Request
from starlette.responses import JSONResponse, RedirectResponse, Response
from starlette.types import Receive, Scope, Send

from littlehorse._connection.reads import PERMISSION_DENIED
from littlehorse._connection.rpc_table import RPC
from littlehorse._web import request_checks
from littlehorse._web.dashboard.files import Files
from littlehorse._web.dashboard.pages import DashboardApi, Viewer
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_channel import ServerChannel
from littlehorse._web.guard import UPLOAD_PATH, to_asgi
from littlehorse._web.logins.routes import LoginRoutes
from littlehorse._web.settings.process import WebSettings

if TYPE_CHECKING:
    from littlehorse._web.dashboard.downloads import Offer

VIEWS = "/api/view/"
DOWNLOADS = "/api/download/"
PROGRESS = "/api/progress"
WRITES = "/api/rpc/"
FORMS = "/api/form/"
LOGIN = "/api/login"
LOGOUT = "/api/logout"
# Path to which the provider redirects the browser.
LOGIN_CALLBACK = "/login"
# Each open page of a run occupies a thread while it waits for progress.
THREADS_MAX = 256
# More than the filters of any page.
_FIELDS_MAX = 50


class DashboardRoutes:
    """The ASGI application of the dashboard. It raises RequestError and the errors of the server."""

    def __init__(self, settings: WebSettings, channel: ServerChannel, port: int) -> None:
        self._public_url = settings.url
        self._files = Files()
        self._pages = DashboardApi()
        self._logins = LoginRoutes(settings, channel, port)
        self._threads = ThreadPoolExecutor(THREADS_MAX, thread_name_prefix="dashboard")

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serves one request."""
        request, path = Request(scope, receive), scope["path"]
        run_in_thread = asyncio.get_running_loop().run_in_executor
        if request.method == "POST" and path == UPLOAD_PATH:
            response = await self._upload(request)
        elif request.method == "POST":
            request_checks.check_write(request.headers, self._public_url)
            response = await run_in_thread(self._threads, self._write, request, path, await request.body())
        elif request.method not in ("GET", "HEAD"):
            raise RequestError(501, "bad request", f"The dashboard does not support {request.method[:20]}.")
        elif path == LOGIN_CALLBACK and request.method == "HEAD":  # it must not use up the provider's code
            response = RedirectResponse("./", 303)
        elif path == LOGIN_CALLBACK:
            response = await run_in_thread(self._threads, self._logins.finish_login, request, _fields(request))
        elif path in (LOGIN, PROGRESS) or path.startswith((VIEWS, DOWNLOADS)):
            request_checks.check_read(request.headers)
            response = await run_in_thread(self._threads, self._read, request, path)
        else:
            response = to_asgi(self._files.file(path, request.headers.get("Accept-Encoding", "")))
        await response(scope, receive, send)

    def close(self) -> None:
        """Lets the threads end."""
        self._threads.shutdown(wait=False, cancel_futures=True)

    async def _upload(self, request: Request) -> Response:
        from littlehorse._web.transfers import store_body  # slow to import

        request_checks.check_write(request.headers, self._public_url, request_checks.BINARY)
        run_in_thread = asyncio.get_running_loop().run_in_executor
        viewer = await run_in_thread(self._threads, self._viewer, request, _fields(request))
        # A viewer may be anonymous, or have a token that has expired. One without rights in the tenant is known too.
        await run_in_thread(self._threads, viewer.client.find, RPC.Whoami, Empty(), PERMISSION_DENIED)
        return JSONResponse({"content": await store_body(request, viewer.client.blobs())})

    def _read(self, request: Request, path: str) -> Response:
        if path == LOGIN:
            return self._logins.describe(request)
        query = _fields(request)
        viewer = self._viewer(request, query)
        if path == PROGRESS:
            return to_asgi(self._pages.progress(viewer, query))
        if path.startswith(DOWNLOADS):
            return _download(self._pages.download(viewer, path.removeprefix(DOWNLOADS), query), viewer, request)
        return to_asgi(self._pages.view(viewer, path.removeprefix(VIEWS), query, request.headers.get("If-None-Match")))

    def _write(self, request: Request, path: str, body: bytes) -> Response:
        if path == LOGIN:
            return self._logins.log_in(request, body)
        if path == LOGOUT:
            return self._logins.log_out(request, body)
        if not path.startswith((WRITES, FORMS)):
            raise RequestError(404, "not found", "There is nothing to change here.")
        viewer = self._viewer(request, _fields(request))
        address = request.client.host if request.client else "an unknown address"
        is_form = path.startswith(FORMS)
        rpc = path.removeprefix(FORMS if is_form else WRITES)
        attempt = request.headers.get("X-Littlehorse-Attempt", "")
        return to_asgi(self._pages.write(viewer, rpc, body, address, is_form=is_form, attempt=attempt))

    def _viewer(self, request: Request, query: dict[str, list[str]]) -> Viewer:
        """Returns the viewer of this session, in the tenant of the URL. The body can never change the tenant."""
        tenant, *others = query.pop("tenant", [""])
        if others:
            raise RequestError(400, "bad query", "The parameter tenant is given twice.")
        return self._logins.viewer(request).in_tenant(tenant)


def _download(offered: Offer, viewer: Viewer, request: Request) -> Response:
    from littlehorse._web.transfers import Download, file_response  # slow to import
    from littlehorse.client.case_export.archive import MEDIA_TYPE, CaseArchive

    if isinstance(offered, CaseArchive):
        return Download(offered.chunks(), MEDIA_TYPE, offered.headers)
    if isinstance(offered, tuple):
        return file_response(offered.file, offered.run, viewer.client.blobs(), request.headers)
    return to_asgi(offered)


def _fields(request: Request) -> dict[str, list[str]]:
    """Parses the query of a URL. Raises RequestError."""
    try:
        return parse_qs(request.scope["query_string"].decode(), keep_blank_values=True, max_num_fields=_FIELDS_MAX)
    except ValueError as error:
        raise RequestError(400, "bad query", f"The query cannot be read: {error}.") from error
