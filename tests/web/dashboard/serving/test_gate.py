"""Requests that the dashboard refuses: pages of other origins must not be able to use it."""

from __future__ import annotations

import socket

import pytest

from littlehorse._web.guard import BODY_BYTES_MAX
from littlehorse._web.in_process import Dashboard, serve
from littlehorse.model import WfRunId
from tests.support.driver import Client
from tests.web.dashboard.conftest import Browser

RUN = {"wfSpecName": "order", "id": "never-started", "variables": {}}


@pytest.mark.parametrize("host", ["evil.example", "evil.example:8080", "127.0.0.1.evil.example", "localhost.", ""])
def test_other_host_names_are_refused(browser: Browser, host: str) -> None:
    """A foreign name that resolves to loopback belongs to another page (DNS rebinding)."""
    response = browser.request("GET", "/api/view/now", host=host)
    assert response.status == (421 if host else 400)
    assert b"failures" not in response.body


@pytest.mark.parametrize("host", ["localhost", "LOCALHOST:9000", "127.0.0.1:1", "[::1]:8080"])
def test_a_tunnel_may_have_another_port(browser: Browser, host: str) -> None:
    """`ssh -L` may forward another local port to the dashboard."""
    assert browser.request("GET", "/api/view/workflows", host=host).status == 200


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"origin": "http://evil.example"}, 403),
        ({"origin": ""}, 403),
        ({"origin": "null"}, 403),
        ({"origin": "http://127.0.0.1:1"}, 403),
        ({"x_littlehorse_dashboard": ""}, 403),
        ({"content_type": "text/plain"}, 415),
        ({"content_type": ""}, 415),
        ({"content_length": str(BODY_BYTES_MAX + 1)}, 413),
        ({"content_length": "-1"}, 400),
        ({"content_length": "", "transfer_encoding": "chunked"}, 411),
    ],
)
def test_changes_come_from_own_pages_only(browser: Browser, shop: Client, headers: dict[str, str], status: int) -> None:
    """Browsers send these headers for pages of other origins, or the dashboard's pages never send them."""
    response = browser.change("StopWfRun", {"wfRunId": {"id": "back-4714"}}, **headers)
    assert response.status == status
    run = shop.stub.GetWfRun(WfRunId(id="back-4714"))
    assert not run.thread_runs[0].halt_reasons


def test_other_pages_cannot_read_views(browser: Browser) -> None:
    """Browsers send the origin of a request."""
    assert browser.request("GET", "/api/view/now", sec_fetch_site="cross-site").status == 403
    assert browser.request("GET", "/api/view/workflows", sec_fetch_site="same-origin").status == 200


@pytest.mark.parametrize(
    "rpc",
    ["PutTenant", "DeleteWfRun", "PollTask", "GetWfRun", "__init__", "", "StopWfRun/", "a/StopWfRun", "%53topWfRun"],
)
def test_only_rpcs_of_buttons_are_forwarded(browser: Browser, rpc: str) -> None:
    """The dashboard has an exact list, not all RPCs of the contract."""
    assert browser.change(rpc, {}).status == 404


@pytest.mark.parametrize("method", ["PUT", "DELETE", "OPTIONS", "TRACE"])
def test_other_methods_do_nothing(browser: Browser, method: str) -> None:
    """Preflight requests of other origins fail, so that the browser sends no request."""
    response = browser.request(method, "/api/rpc/StopWfRun")
    assert response.status == 501
    assert not [name for name in response.headers if name.startswith("access-control")]


@pytest.mark.parametrize("path", ["/", "/api/login", "/api/view/workflows", "/api/rpc/StopWfRun", "/nothing"])
def test_head_is_answered_like_get(browser: Browser, path: str) -> None:
    """Monitors use it."""
    head, get = (browser.request(method, path) for method in ("HEAD", "GET"))
    assert (head.status, head.headers["content-type"]) == (get.status, get.headers["content-type"])


def test_a_request_has_one_tenant(browser: Browser) -> None:
    """A proxy that sets the tenant may append it to the query."""
    assert browser.request("GET", "/api/view/workflows?tenant=default&tenant=other").status == 400


@pytest.mark.parametrize("path", ["/../listener.py", "/%2e%2e/listener.py", "/api/rpc/../view/now"])
def test_a_path_cannot_leave_its_folder(browser: Browser, path: str) -> None:
    """It is refused before any route reads it."""
    assert browser.request("GET", path).json["error"] == "bad path"


@pytest.mark.parametrize("path", ["/nothing", "/static/", "/api", "/api/view/"])
def test_a_missing_file_is_missing(browser: Browser, path: str) -> None:
    """The response is never the start page: the browser would load it as a script."""
    assert browser.request("GET", path).status == 404


def test_every_answer_has_the_policy(browser: Browser) -> None:
    """Errors have it, too."""
    for path in ("/nothing", "/api/view/now", "/api/view/nothing"):
        headers = browser.request("GET", path).headers
        assert "require-trusted-types-for 'script'; trusted-types 'none'" in headers["content-security-policy"]
        assert headers["x-content-type-options"] == "nosniff"


def test_bytes_of_another_protocol_are_refused(dashboard: Dashboard) -> None:
    """They get a JSON error, without a traceback or an HTML page."""
    host, _, port = dashboard.url.removeprefix("http://").strip("/").rpartition(":")
    with socket.create_connection((host, int(port)), timeout=30) as connection:
        connection.sendall(b"\x16\x03\x01 hello there\r\n\r\n")
        received = b"".join(iter(lambda: connection.recv(4096), b""))
    assert b'{"error":"bad request"' in received


@pytest.mark.parametrize(
    "address", ["0.0.0.0:8080", "192.168.0.1:8080", "[::]:8080", "example.com:80", "8080", "on", ""]
)
def test_the_dashboard_listens_on_loopback_only(address: str, unused_address: str) -> None:
    """Other addresses need TLS and logins."""
    with pytest.raises(ValueError, match=r"other machines|neither"):
        serve(address, unused_address)
