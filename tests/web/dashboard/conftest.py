"""Fixtures: a server with a shop, and the dashboard of that server."""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass
from http.client import HTTPConnection
from typing import Any
from urllib.parse import urlencode, urlsplit

import pytest

from littlehorse._web.dashboard import ServerTarget, pages
from littlehorse._web.dashboard.response_cache import CachedResponse, ResponseCache
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import VIEWS
from littlehorse._web.in_process import Dashboard, serve
from littlehorse.model import SearchWfRunRequest
from littlehorse.testing.server import client_variables
from tests.support.driver import DEADLINE_SECONDS, Client, EventLoopThread, ServerProcess
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.shop import open_shop


@dataclass(frozen=True)
class Response:
    """A response of the dashboard."""

    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        """The parsed body."""
        return json.loads(self.body)


class Browser:
    """Sends the same requests as a page of the dashboard, unless headers are overridden."""

    def __init__(self, url: str) -> None:
        self.host = urlsplit(url).netloc

    def request(self, method: str, path: str, body: bytes | None = None, **headers: str) -> Response:
        """Sends a request; names of `headers` have `_` for `-`, and empty headers are omitted."""
        connection = HTTPConnection(self.host, timeout=30)
        try:
            connection.putrequest(method, path, skip_host=True, skip_accept_encoding=True)
            all_headers = {"host": self.host} | ({} if body is None else {"content_length": str(len(body))}) | headers
            for name, value in all_headers.items():
                if value:
                    connection.putheader(name.replace("_", "-"), value)
            connection.endheaders(body)
            reply = connection.getresponse()
            # The first of several headers with one name counts.
            received = {name.lower(): value for name, value in reversed(reply.getheaders())}
            return Response(reply.status, received, reply.read())
        finally:
            connection.close()

    def view(self, view: str, **fields: str) -> Any:
        """Returns the data of a view."""
        response = self.request("GET", f"/api/view/{view}?{urlencode(fields)}")
        assert response.status == 200, response.body
        return response.json

    def change(self, rpc: str, request: dict[str, Any], **headers: str) -> Response:
        """Calls an RPC as a button of a page does."""
        own = {"origin": f"http://{self.host}", "content_type": "application/json", "x_littlehorse_dashboard": "1"}
        return self.request("POST", f"/api/rpc/{rpc}", json.dumps(request).encode(), **(own | headers))


@pytest.fixture
def unused_address() -> Iterator[str]:
    """HOST:PORT without a listener; the port stays reserved."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{bound.getsockname()[1]}"


@pytest.fixture(scope="package")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A real server with an empty data directory and a free port."""
    process = ServerProcess(tmp_path_factory.mktemp("server") / "data", "--shards", "1", "--memory-limit", "64MiB")
    process.start()
    yield process
    assert process.terminate() == 0, process.log()


def client_of(address: str, loop_thread: EventLoopThread) -> Client:
    """Returns a client of this server, whose workers stay with it while another test uses `lh_server`.

    That fixture redirects each config whose address has come from the environment (09/E-2500).
    """
    with pytest.MonkeyPatch.context() as environment:
        for name in client_variables():
            environment.delenv(name)
        return Client(address, loop_thread, "shop")


@pytest.fixture(scope="package")
def shop(server: ServerProcess) -> Iterator[Client]:
    """The shop with its workers; shop.py creates its runs."""
    loop_thread = EventLoopThread()
    with client_of(server.address, loop_thread) as client:
        open_shop(client)
        yield client
    loop_thread.close()


class CurrentResponses(ResponseCache):
    """Computes each response from all acknowledged writes, where the product shares older ones.

    Tests use the same server, so a shared response could lack their runs or have those that another test has deleted.
    """

    def __init__(self, client: ServerClient) -> None:
        super().__init__()
        self._client = client

    def get(self, key: Hashable, make: Callable[[], bytes]) -> CachedResponse:
        """Returns a new response."""
        # A search of the contract flushes the stores, from which lists and counts are read.
        self._client.call("SearchWfRun", SearchWfRunRequest(wf_spec_name="order", limit=1))
        self.invalidate()
        return super().get(key, make)


@pytest.fixture(scope="package")
def dashboard(server: ServerProcess, shop: Client) -> Iterator[Dashboard]:
    """The dashboard of the shop, on a free port. Its responses are never old."""
    client = ServerClient(ServerTarget(server.address))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pages, "ResponseCache", lambda: CurrentResponses(client))
        dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    yield dashboard
    dashboard.close()
    client.close()


@pytest.fixture(autouse=True)
def complete_searches(monkeypatch: pytest.MonkeyPatch) -> None:
    """Searches find everything, also on a busy machine."""
    for name in ("find", "suggestions"):
        monkeypatch.setattr(f"{VIEWS[name].__module__}.SECONDS_MAX", DEADLINE_SECONDS)


@pytest.fixture
def browser(dashboard: Dashboard, shop: Client) -> Browser:
    """A client of the shop's dashboard."""
    return Browser(dashboard.url)


def wait_until_loaded(page: Any) -> None:
    """Waits until the page has received all its data."""
    page.locator("main h1:visible, main h2:visible").first.wait_for()
    page.locator("main .late").first.wait_for(state="detached")


@pytest.fixture(scope="module")
def running() -> Iterator[Any]:
    """Chromium. While it runs, no other test of this process can use an event loop."""
    with chromium() as browser:
        yield browser


@pytest.fixture
def open_page(running: Any, dashboard: Dashboard, shop: Client) -> Iterator[Callable[..., Any]]:
    """Opens a dashboard page in a new window. Pages must log nothing, raise nothing, and comply with the policy."""
    problems: list[str] = []
    windows = []

    def open(address: str, user: str = "", **options: Any) -> Any:
        chosen = {"origin": dashboard.url.rstrip("/"), "localStorage": [{"name": "who", "value": user}]}
        window = running.new_context(storage_state={"cookies": [], "origins": [chosen]}, **options)
        windows.append(window)
        page = window.new_page()
        page.on("console", lambda message: problems.append(message.text))
        page.on("pageerror", lambda error: problems.append(str(error)))
        page.on("dialog", lambda dialog: problems.append(f"dialog: {dialog.message}"))
        page.goto(f"{dashboard.url}#/{address}")
        wait_until_loaded(page)
        return page

    yield open
    for window in windows:
        window.close()
    # The browser logs these responses by itself; the page shows a message.
    expected = ("400 (Bad Request)", "409 (Conflict)", "404 (Not Found)", "net::ERR_FAILED")
    assert not [text for text in problems if not any(word in text for word in expected)]
