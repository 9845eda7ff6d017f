"""Callers who wait for results keep no other request out."""

import json
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial

import httpx
import pytest

from littlehorse._web import guard, http_listener
from tests.support.driver import DEADLINE_SECONDS, ServerProcess
from tests.web.api.conftest import ok, problem, serving
from tests.web.test_limits import is_closed, response_on

Get = Callable[[httpx.Client, str], socket.socket]
KEY = {"Idempotency-Key": "waiter-without-room"}


@pytest.fixture
def get() -> Iterator[Get]:
    """Sends a request on a new connection, without reading its response."""
    with ExitStack() as stack:

        def send(api: httpx.Client, path: str) -> socket.socket:
            address = api.base_url.host, api.base_url.port or 0
            connection = stack.enter_context(socket.create_connection(address, 2 * DEADLINE_SECONDS))
            connection.sendall(f"GET /v1{path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            return connection

        yield send


def start_invoice(api: httpx.Client, reference: str) -> str:
    return ok(api.post("/workflows/invoice/runs", json={"reference": reference}), 201)["run"]


def test_more_callers_wait_than_other_requests_may_be_in_progress(
    shop: ServerProcess, get: Get, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http_listener, "CONNECTIONS_MAX", 8)
    monkeypatch.setattr(http_listener, "BURST_SECONDS", DEADLINE_SECONDS)
    monkeypatch.setattr(http_listener, "EVICTION_SECONDS", 3600)
    monkeypatch.setattr(guard, "REQUESTS_MAX", 8)
    with serving(shop.address) as api:
        run = start_invoice(api, "crowd")
        waiters = [get(api, f"/runs/{run}?wait=55") for _ in range(40)]
        assert response_on(get(api, f"/runs/{run}"))[0] == 200
        ok(api.post("/events/paid", json={"key": "crowd", "content": 9}), 201)
        assert [json.loads(response_on(it)[1])["result"] for it in waiters] == [9] * 40


def test_a_wait_without_room_is_refused_before_its_start(
    shop: ServerProcess, get: Get, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A waiter that has its response makes room."""
    monkeypatch.setattr(http_listener, "WAITERS_MAX", 1)
    monkeypatch.setattr(http_listener, "EVICTION_SECONDS", 0)
    with serving(shop.address) as api:
        run = start_invoice(api, "only waiter")
        waiter = get(api, f"/runs/{run}?wait=55")
        assert response_on(get(api, f"/runs/{run}"))[0] == 200  # it was accepted after the waiter
        start = partial(api.post, "/workflows/invoice/runs?wait=0", json={"reference": "refused waiter"}, headers=KEY)
        assert "Too many requests are waiting" in problem(start(), 503)
        ok(api.post("/events/paid", json={"key": "only waiter", "content": 9}), 201)
        assert json.loads(response_on(waiter)[1])["result"] == 9
        ok(start(), 201)
        assert is_closed(waiter)


def test_a_refused_caller_keeps_no_place(api: httpx.Client, get: Get) -> None:
    connection = get(api, "/runs/no-such-run?wait=55")
    assert response_on(connection)[0] == 404
    assert is_closed(connection)
