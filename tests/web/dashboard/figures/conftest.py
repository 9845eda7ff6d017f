"""Fixtures: the pages of an empty server with a movable clock, without a browser."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from littlehorse._web.dashboard import ServerTarget, writes
from littlehorse._web.dashboard.downloads import DOWNLOADS
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import VIEWS
from littlehorse.client import Client
from littlehorse.model import SearchWfRunRequest
from littlehorse.testing import Server


class Pages:
    """Does what the pages do. Views have all acknowledged writes, and come from no cache."""

    def __init__(self, server: Server) -> None:
        self._target = ServerTarget(server.address)

    def view(self, view: str, fields: dict[str, str] | None = None, *, flushes: bool = True, **more: str) -> Any:
        with closing(ServerClient(self._target)) as client:
            if flushes:
                client.call("SearchWfRun", SearchWfRunRequest(limit=1))
            return VIEWS[view](client, Query({name: [text] for name, text in ((fields or {}) | more).items()}))

    def download(self, name: str, **fields: str) -> str:
        with closing(ServerClient(self._target)) as client:
            client.call("SearchWfRun", SearchWfRunRequest(limit=1))
            query = Query({name: [text] for name, text in fields.items()})
            return DOWNLOADS[name](client, query).body.decode("utf-8-sig")

    def press(self, rpc: str, **request: Any) -> Any:
        with closing(ServerClient(self._target)) as client:
            return json.loads(writes.write(client, rpc, json.dumps(request).encode(), "ann"))

    def submit(self, rpc: str, request: dict[str, Any], texts: dict[str, str] | None = None) -> Any:
        body = json.dumps({"request": request, "texts": texts or {}, "zone": "UTC"}).encode()
        with closing(ServerClient(self._target)) as client:
            return json.loads(writes.submit(client, rpc, body, "ann"))


@pytest.fixture
def pages(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> Pages:
    """The pages, whose days are those of the server's clock."""
    monkeypatch.setattr("time.time_ns", lambda: int(lh_server.now().timestamp() * 1e9))
    return Pages(lh_server)


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with Client() as connected:
        yield connected
