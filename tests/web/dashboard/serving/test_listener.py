"""The dashboard never prevents a server from starting."""

from __future__ import annotations

import contextlib
import logging
import re
import socket
import time
from typing import Any
from urllib.parse import urlsplit

import pytest

from littlehorse._server import web_supervisor as supervisor
from littlehorse._server.web_supervisor import supervising
from littlehorse._web import http_listener
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve
from littlehorse._web.settings.process import WebSettings
from tests.support.driver import ServerProcess, eventually
from tests.web.dashboard.conftest import Browser


def test_a_used_port_is_replaced(unused_address: str, caplog: pytest.LogCaptureFixture) -> None:
    """The dashboard uses another free one, and logs it."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        dashboard = serve(f"127.0.0.1:{port}", unused_address)
        assert dashboard is not None
        dashboard.close()
    assert f"Port {port} is taken, so the dashboard is at {dashboard.url}" in caplog.text


def test_a_server_starts_without_permission_for_the_dashboard_port(
    unused_address: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """No port at all causes a warning, and nothing is raised."""

    def refuse(*_: object, **__: object) -> None:
        raise PermissionError(1, "no sockets here")

    monkeypatch.setattr(socket, "create_server", refuse)
    assert serve("127.0.0.1:0", unused_address) is None
    assert "no sockets here" in caplog.text


def test_the_dashboard_of_a_server_stops_with_it(unused_address: str, caplog: pytest.LogCaptureFixture) -> None:
    """The log has its address."""
    caplog.set_level(logging.INFO)
    with supervising(WebSettings(ServerTarget(unused_address), "127.0.0.1:0")) as dashboard:
        assert dashboard is not None
        assert Browser(dashboard.url).request("GET", "/").status == 200
    assert f"The dashboard is at {dashboard.url}" in caplog.text
    with pytest.raises(ConnectionRefusedError):
        Browser(dashboard.url).request("GET", "/")


def test_a_failure_of_the_dashboard_does_not_stop_the_server(
    unused_address: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The log has the traceback."""

    def break_down(*_: object) -> None:
        raise AttributeError("a mistake of ours")

    monkeypatch.setattr(supervisor, "open_socket", break_down)
    with supervising(WebSettings(ServerTarget(unused_address), "127.0.0.1:0")) as dashboard:
        assert dashboard is None
    assert "a mistake of ours" in caplog.text


def test_off_is_off(unused_address: str, caplog: pytest.LogCaptureFixture) -> None:
    """Nothing is logged."""
    assert serve("off", unused_address) is None
    assert not caplog.records


def test_a_dashboard_without_a_server_says_so(caplog: pytest.LogCaptureFixture) -> None:
    """It starts, and each page shows that the server cannot be reached."""
    caplog.set_level(logging.ERROR)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
    dashboard = serve("127.0.0.1:0", address)
    assert dashboard is not None
    response = Browser(dashboard.url).request("GET", "/api/view/now")
    dashboard.close()
    assert (response.status, response.json["error"]) == (503, "UNAVAILABLE")
    assert not caplog.records


def test_the_own_server_needs_no_proxy(
    server: ServerProcess, unused_address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Offices and containers set `http_proxy`. The proxy of this test does not answer."""
    for name in ("https_proxy", "grpc_proxy", "no_grpc_proxy", "no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("http_proxy", f"http://{unused_address}")
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    response = Browser(dashboard.url).request("GET", "/api/view/now")
    dashboard.close()
    assert response.status == 200, response.body


def test_connections_are_bounded(unused_address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """An excess connection gets 503, and succeeds after another one was closed."""
    monkeypatch.setattr(http_listener, "CONNECTIONS_MAX", 1)
    monkeypatch.setattr(http_listener, "EVICTION_SECONDS", 3600)
    dashboard = serve("127.0.0.1:0", unused_address)
    assert dashboard is not None
    browser = Browser(dashboard.url)
    host, _, port = browser.host.rpartition(":")
    with socket.create_connection((host, int(port)), timeout=30) as first:
        first.sendall(b"GET /nothing HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert first.recv(12) == b"HTTP/1.1 404"
        with socket.create_connection((host, int(port)), timeout=30) as second:
            assert second.recv(12) == b"HTTP/1.1 503"

    def is_served() -> bool:
        with contextlib.suppress(ConnectionError):  # it was refused before it had sent its request
            return browser.request("GET", "/nothing").status == 404
        return False

    eventually(is_served, "there is room again")
    dashboard.close()


def test_a_lack_of_file_descriptors_causes_no_busy_loop(
    unused_address: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A connection that cannot be accepted stays in the queue; the dashboard waits before it tries again."""
    monkeypatch.setattr(http_listener, "PAUSE_SECONDS", 0.05)
    accept, refusals = socket.socket.accept, list[float]()

    def refuse_three_times(listening: socket.socket) -> Any:
        if len(refusals) == 3 or listening.getsockname()[1] != urlsplit(dashboard.url).port:
            return accept(listening)
        refusals.append(time.monotonic())
        raise OSError(24, "Too many open files")

    dashboard = serve("127.0.0.1:0", unused_address)
    assert dashboard is not None
    monkeypatch.setattr(socket.socket, "accept", refuse_three_times)
    assert Browser(dashboard.url).request("GET", "/nothing").status == 404
    dashboard.close()
    assert refusals[2] - refusals[0] >= 0.09
    assert "Too many open files" in caplog.text


def test_every_server_has_a_dashboard(server: ServerProcess) -> None:
    """`lh server start` needs no flag; the address is in the log, as `ready` stays the only output for programs."""
    url = eventually(lambda: re.search(r"The dashboard is at (http://\S+)", server.log()), "the log names it")[1]
    assert not url.endswith(":8080/")
    assert Browser(url).request("GET", "/api/view/workflows").status == 200
