"""Processes the requests of browsers: views, downloads and changes, with the rights of each user."""

from __future__ import annotations

import itertools
import re
from typing import TYPE_CHECKING

from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.repeated_writes import RepeatedWrites
from littlehorse._web.dashboard.response import RequestError, Response, as_json
from littlehorse._web.dashboard.response_cache import ExpiringCache, ResponseCache
from littlehorse._web.dashboard.server_client import ServerClient

if TYPE_CHECKING:
    from littlehorse._web.dashboard.downloads import Offer

# Maximum number of tenants per user. The least recently used one is discarded first.
_TENANTS_CACHED = 50
_ATTEMPT = re.compile("[0-9a-f]{32}")


class Viewer:
    """A user, or all users without a login, in one tenant. `number` identifies the viewer in the response cache."""

    _numbers = itertools.count()

    def __init__(self, client: ServerClient, name: str = "") -> None:
        self.client = client
        self.name = name
        self.number = next(self._numbers)
        self._tenants: ExpiringCache[str, Viewer] = ExpiringCache(_TENANTS_CACHED)

    def in_tenant(self, tenant: str) -> Viewer:
        """Returns the viewer of the same user in another tenant; empty = the present one. Raises RequestError."""
        if tenant in ("", self.client.tenant):
            return self
        return self._tenants.get(tenant, lambda: Viewer(self.client.in_tenant(tenant), self.name))


class DashboardApi:
    """The API of the dashboard of one server.

    Views are imported on first use, so that a process that serves only the HTTP API does not load them.
    """

    def __init__(self) -> None:
        self._cache = ResponseCache()
        self._writes = RepeatedWrites()

    def view(self, viewer: Viewer, name: str, fields: dict[str, list[str]], known_tag: str | None) -> Response:
        """Returns the data of a page; 304 if the page has the current version already, which `known_tag` identifies."""
        from littlehorse._web.dashboard.views import VIEWS

        view = VIEWS.get(name)
        if view is None:
            raise RequestError(404, "not found", f"There is no view {name[:50]!r}.")
        key = (viewer.number, name, tuple(sorted((field, tuple(values)) for field, values in fields.items())))
        cached = self._cache.get(key, lambda: as_json(view(viewer.client, Query(fields))))
        headers = {"ETag": f'"{cached.tag}"', "As-Of": str(cached.as_of_ms)}
        is_unchanged = known_tag == headers["ETag"]
        return Response(304 if is_unchanged else 200, "application/json", b"" if is_unchanged else cached.body, headers)

    def progress(self, viewer: Viewer, fields: dict[str, list[str]]) -> Response:
        """Returns what the tasks of a run have reported, after a wait if necessary. Each page gets its own response."""
        from littlehorse._web.dashboard.views.progress import fetch_progress

        return Response(200, "application/json", as_json(fetch_progress(viewer.client, Query(fields))))

    def download(self, viewer: Viewer, name: str, fields: dict[str, list[str]]) -> Offer:
        """Returns a file for download."""
        from littlehorse._web.dashboard.downloads import DOWNLOADS

        make = DOWNLOADS.get(name)
        if make is None:
            raise RequestError(404, "not found", f"There is no file {name[:50]!r}.")
        return self._cache.run_limited(lambda: make(viewer.client, Query(fields)))

    def write(
        self, viewer: Viewer, rpc: str, body: bytes, address: str, *, is_form: bool = False, attempt: str = ""
    ) -> Response:
        """Executes a change, or submits a form. Afterwards no cached response with the previous state is returned.

        Requests with the same `attempt` count once.
        """
        from littlehorse._web.dashboard.writes import submit, write

        user = f"{viewer.name or 'an anonymous user'} at {address}"
        if attempt and not _ATTEMPT.fullmatch(attempt):
            raise RequestError(400, "bad request", "The id of an attempt must have 32 hexadecimal digits.")

        def execute() -> bytes:
            return submit(viewer.client, rpc, body, user, attempt) if is_form else write(viewer.client, rpc, body, user)

        try:
            key = (viewer.name, viewer.client.tenant, rpc, attempt)
            return Response(200, "application/json", self._writes.once(key, execute) if attempt else execute())
        finally:
            self._cache.invalidate()
