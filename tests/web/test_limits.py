"""Large, slow and numerous requests are refused, and keep no other client out."""

from __future__ import annotations

import json
import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from littlehorse._web import guard, http_listener
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import Dashboard, serve_with
from littlehorse._web.settings.process import WebSettings
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.conftest import Browser

Connect = Callable[[bytes], socket.socket]
MIB = 1 << 20


@pytest.fixture
def dashboard(unused_address: str) -> Iterator[Dashboard]:
    """A dashboard without a server."""
    found = serve_with(WebSettings(ServerTarget(unused_address), "127.0.0.1:0"))
    assert found is not None
    yield found
    found.close()


@pytest.fixture
def connect(dashboard: Dashboard) -> Iterator[Connect]:
    """Opens a connection and sends some bytes."""
    with ExitStack() as stack:

        def open_connection(sent: bytes) -> socket.socket:
            connection = stack.enter_context(socket.create_connection(address_of(dashboard), DEADLINE_SECONDS))
            connection.sendall(sent)
            return connection

        yield open_connection


def address_of(dashboard: Dashboard) -> tuple[str, int]:
    """Returns the host and the port."""
    return "127.0.0.1", urlsplit(dashboard.url).port or 0


def head(path: str, *headers: str) -> bytes:
    """Returns the head of a POST."""
    return "\r\n".join([f"POST {path} HTTP/1.1", "Host: localhost", *headers, "", ""]).encode()


def response_on(connection: socket.socket) -> tuple[int, str]:
    """Returns the status and the body of the next response."""
    with HTTPResponse(connection) as response:
        response.begin()
        return response.status, response.read().decode()


def is_closed(connection: socket.socket) -> bool:
    """Waits until the other side closes the connection; returns False if it sends something instead."""
    with suppress(ConnectionError):
        return connection.recv(1) == b""
    return True


def test_a_large_body_is_refused_before_it_arrives(connect: Connect) -> None:
    """Programs get the refusal in the form of RFC 9457."""
    status, body = response_on(connect(head("/v1/runs", f"Content-Length: {1 << 40}")))
    assert (status, json.loads(body)["status"]) == (413, 413)
    waiting = connect(head("/api/rpc/RunWf", f"Content-Length: {2 * MIB}", "Expect: 100-continue"))
    assert waiting.recv(12) == b"HTTP/1.1 413"


def test_a_client_that_sends_all_of_a_large_body_reads_the_refusal(dashboard: Dashboard) -> None:
    """It gets no reset, also if the body comes in chunks without a length."""
    for body in (b"x" * 8 * MIB, iter([b"x" * MIB] * 8)):
        with closing(HTTPConnection(*address_of(dashboard), timeout=DEADLINE_SECONDS)) as connection:
            connection.request("POST", "/v1/runs", body)
            response = connection.getresponse()
            assert (response.status, response.headers["Content-Type"]) == (413, "application/problem+json")
            assert "at most 1 MiB" in json.load(response)["detail"]


def test_a_large_head_is_refused(connect: Connect) -> None:
    """It never ends."""
    assert response_on(connect(b"GET / HTTP/1.1\r\nCookie: " + b"x" * http_listener.HEAD_BYTES_MAX))[0] == 400


def test_slow_requests_are_refused(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    """A connection without a request is closed silently."""
    monkeypatch.setattr(guard, "BODY_SECONDS", 0.1)
    assert response_on(connect(head("/api/login", "Content-Length: 10") + b"{"))[0] == 408
    used = connect(b"GET /nothing HTTP/1.1\r\nHost: localhost\r\n\r\n")
    assert response_on(used)[0] == 404
    monkeypatch.setattr(http_listener, "HEAD_SECONDS", 0.1)
    used.sendall(b"GET / HT")
    assert response_on(used)[0] == 408
    assert is_closed(connect(b""))


def test_a_trickle_does_not_extend_the_deadline(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    """The client sends a byte every few milliseconds."""
    monkeypatch.setattr(http_listener, "HEAD_SECONDS", 0.5)
    connection = connect(b"GET /")

    def is_cut() -> bool:
        try:
            connection.send(b"x")
        except ConnectionError:
            return True
        return False

    eventually(is_cut, "the connection ends")


def test_bodies_share_a_memory_budget(connect: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    """Small ones are accepted beside it, and a client that disconnects frees its part."""
    monkeypatch.setattr(guard, "BODIES_BYTES_MAX", 2 * MIB)
    large = head("/api/login", f"Content-Length: {MIB}", "Expect: 100-continue")
    holders = [connect(large) for _ in range(2)]
    assert [holder.recv(12) for holder in holders] == [b"HTTP/1.1 100"] * 2
    assert response_on(connect(large))[0] == 503
    assert response_on(connect(head("/api/login", "Content-Length: 2") + b"{}"))[0] == 403
    holders[0].close()
    eventually(lambda: connect(large).recv(12) == b"HTTP/1.1 100", "there is room again")


def test_waiting_connections_make_room(connect: Connect, dashboard: Dashboard, monkeypatch: pytest.MonkeyPatch) -> None:
    """The one that has waited longest is closed."""
    monkeypatch.setattr(http_listener, "CONNECTIONS_MAX", 2)
    monkeypatch.setattr(http_listener, "EVICTION_SECONDS", 0)
    monkeypatch.setattr(http_listener, "HEAD_SECONDS", 3600)
    oldest, newer = connect(b"GET /"), connect(b"GET /nothing")
    assert Browser(dashboard.url).request("GET", "/").status == 200
    assert is_closed(oldest)
    newer.sendall(b" HTTP/1.1\r\nHost: localhost\r\n\r\n")
    assert response_on(newer)[0] == 404


def test_tls_follows_its_files(
    unused_address: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A renewed certificate is used without a restart, a damaged one is not. A handshake has a deadline."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("web", "first")
    dashboard = serve_with(WebSettings(ServerTarget(unused_address), "127.0.0.1:0", certificate=certificate, key=key))
    assert dashboard is not None
    context = ssl.create_default_context(cafile=authority.certificate)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def common_name() -> str:
        plain = socket.create_connection(address_of(dashboard), DEADLINE_SECONDS)
        with context.wrap_socket(plain, server_hostname="127.0.0.1") as connection:
            connection.sendall(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert response_on(connection)[0] == 200
            return connection.getpeercert()["subject"][0][0][1]

    with closing(dashboard):
        assert dashboard.url.startswith("https://")
        assert common_name() == "first"
        authority.issue("web", "second")
        assert common_name() == "second"
        key.write_text("half written")
        assert common_name() == "second"
        assert "keeps its previous certificate" in caplog.text
        monkeypatch.setattr(http_listener, "HEAD_SECONDS", 0.1)
        with socket.create_connection(address_of(dashboard), DEADLINE_SECONDS) as silent:
            assert is_closed(silent)
