"""An accepted event is never dropped silently: its handler fails, or its run is replaced (03/E-2320 to E-2324)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import grpc
import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import FailedHandler, ListFailedHandlersRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import overview
from littlehorse.client import Run
from tests.durable.activation import handler_programs as programs
from tests.durable.waiting_server import Site, site_with
from tests.support.driver import eventually

SECONDS = 60


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_with([programs.account, programs.wallet, programs.cart], tmp_path_factory.mktemp("handlers")) as found:
        yield found


@pytest.fixture
def run(site: Site, monkeypatch: pytest.MonkeyPatch) -> Iterator[Run[Any]]:
    """An account whose bank is down."""
    monkeypatch.setattr(programs, "is_down", True)
    host, _, port = site.server.address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    programs.calls.clear()
    started = site.client.start(programs.account, [])
    yield started
    if started.status() == "RUNNING":
        started.cancel(force=True)
    started.delete()


def call_admin(site: Site, rpc: str, request: Any) -> Any:
    with grpc.insecure_channel(site.server.address) as channel:
        return AdminClient(channel).call(rpc, request, SECONDS)


def failed(site: Site, run: Run[Any], count: int) -> list[FailedHandler]:
    """Returns the failed handlers of a run once it has so many."""

    def look() -> list[list[FailedHandler]]:
        handlers = list(call_admin(site, "GetWfRunHistory", run.wf_run_id).failed_handlers)
        return [handlers] if len(handlers) == count else []

    return eventually(look, f"{count} handlers have failed", SECONDS)[0]


def closed(run: Run[Any], order: str = "finish") -> Any:
    run.send_event("close", order)
    return run.result(timeout=SECONDS)


@pytest.mark.parametrize(
    ("how", "booked"), [("plain", ["book"]), ("locked", ["book"]), ("gathered", ["book-1", "book-2"])]
)
def test_a_rescue_retries_only_the_failed_call(site: Site, run: Run[Any], how: str, booked: list[str]) -> None:
    """03/E-2320, E-2321: the first rescue comes too early."""
    run.send_event("paid", how, event_id="payment-1")
    for is_down in (True, False):
        handler = failed(site, run, len(booked))[0]
        assert (handler.event, handler.is_held) == ("paid/payment-1", True)
        assert "the bank is down" in handler.message
        assert not run.send_event("paid", how, event_id="payment-1", wait=0.01).is_taken
        programs.is_down = is_down
        run.rescue()
    assert closed(run) == booked
    assert sorted(programs.calls) == sorted(["note", *booked * 3])
    assert failed(site, run, 0) == []


def test_the_run_goes_on_meanwhile(site: Site, run: Run[Any]) -> None:
    """03/E-2320: its end waits for the rescue. A handler that catches the error has not failed."""
    run.send_event("paid", "plain")
    failed(site, run, 1)
    assert run.send_event("paid", "caught", wait=SECONDS).is_taken
    run.send_event("close", "at once", wait=SECONDS)
    assert [handler.is_held for handler in failed(site, run, 1)] == [True]
    programs.is_down = False
    run.rescue()
    assert run.result(timeout=SECONDS) == ["caught", "book"]
    assert failed(site, run, 0) == []


@pytest.mark.parametrize(("how", "error"), [("undone", "the bank is down"), ("by a bug", "ZeroDivisionError")])
def test_a_paused_handler_holds_up_the_next_generation(site: Site, run: Run[Any], how: str, error: str) -> None:
    """03/E-2320, E-2322, E-3020, E-7504"""
    run.send_event("paid", how)
    [handler] = failed(site, run, 1)
    assert (error in handler.message, handler.is_held) == (True, True)
    run.send_event("close", "renew", wait=SECONDS)
    assert failed(site, run, 1)[0].is_held
    run.rescue(dismiss=True)
    assert closed(run) == []
    assert failed(site, run, 0) == []


def test_a_dismissed_handler_ends(site: Site, run: Run[Any], capsys: pytest.CaptureFixture[str]) -> None:
    """03/E-2322: `finish_handlers` has waited for it."""
    run.send_event("paid", "locked")
    failed(site, run, 1)
    run.send_event("close", "finish", wait=SECONDS)
    assert main(["runs", "describe", run.id]) == 0
    assert f"Retry it with: lh runs rescue {run.id}" in " ".join(" ".join(capsys.readouterr()).split())
    assert main(["runs", "rescue", run.id, "--dismiss"]) == 0
    assert "dismissed" in "".join(capsys.readouterr())
    assert run.result(timeout=SECONDS) == []
    assert failed(site, run, 0) == []


def test_a_masked_value_stays_out_of_the_record(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-2320."""
    monkeypatch.setattr(programs, "is_down", True)
    run = site.client.start(programs.wallet, "4111-1111")
    run.send_event("check")
    assert "4111" not in failed(site, run, 1)[0].message
    programs.is_down = False
    run.rescue()
    closed(run)
    assert failed(site, run, 0) == []


def test_many_failures_are_listed_and_rescued_together(site: Site, run: Run[Any]) -> None:
    """03/E-2321, E-2323: the start page has one entry for them."""
    for _ in range(30):
        run.send_event("paid", "plain")
    failed(site, run, 30)

    def listed() -> list[FailedHandler]:
        handlers = call_admin(site, "ListFailedHandlers", ListFailedHandlersRequest()).handlers
        return [handler for handler in handlers if handler.wf_run_id == run.wf_run_id]

    assert {handler.wf_spec for handler in listed()} == {"account"}
    client = ServerClient(ServerTarget(site.server.address))
    try:
        [entry] = overview.view(client, {})["handlers"]
    finally:
        client.close()
    assert {
        "workflow": "account",
        "event": "paid",
        "isHeld": True,
        "count": 30,
        "runs": [run.id],
    }.items() <= entry.items()
    programs.is_down = False
    run.rescue()
    assert closed(run) == ["book"] * 30
    assert listed() == []


def test_an_event_of_a_replaced_run_is_named_and_can_be_sent_again(site: Site) -> None:
    """03/E-2324: the third delivery is a repetition again."""
    first = site.client.workflow(programs.cart, key="cart")()
    site.client.run("cart").send_event("amount", 500, event_id="delivery-1")
    second = site.client.workflow(programs.cart, key="cart", if_open="replace")()
    assert "It had not read these events" in first.explain()
    assert "amount/delivery-1" in first.explain()
    for _ in range(2):
        site.client.run("cart").send_event("amount", 500, event_id="delivery-1")
    second.send_event("open")
    assert second.result(timeout=SECONDS) == 500
    third = site.client.workflow(programs.cart, key="cart", if_ended="start")()
    site.client.run("cart").send_event("amount", 500, event_id="delivery-1")
    third.send_event("amount", 7)
    third.send_event("open")
    assert third.result(timeout=SECONDS) == 7
