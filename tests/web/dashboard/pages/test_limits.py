"""Limits on the page "Tasks", and a run that waits for its turn (04/L-8)."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from typing import Any

import grpc
import pytest

from littlehorse import create_task_def
from littlehorse._connection.admin.admin_pb2 import DeleteLimitRequest, Limit
from littlehorse._connection.admin.client import AdminClient
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import VIEWS
from littlehorse.model import DeleteWfRunRequest
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser


async def print_label(customer: str) -> str:
    """Prints an address label."""
    return customer


def label(thread: WorkflowThread) -> None:
    """Prints a label for a customer."""
    thread.execute("print-label", thread.declare_str("customer"))


def test_a_limit_shows_what_runs_and_waits(open_page: Callable[..., Any], browser: Browser, shop: Client) -> None:
    """In total, and for each customer; the page of a run says what it waits for."""
    create_task_def(print_label, "print-label", shop.config)
    name = shop.deploy("label", label)
    admin = AdminClient(grpc.insecure_channel(shop.address))
    admin.call(
        "PutLimit", Limit(name="printer", task="print-label", by="customer", running=2, starts=9, period_ms=60_000), 30
    )
    runs = [shop.start(name, customer=customer) for customer in ("<b>ann</b>", "bob", *["<b>ann</b>"] * 4)]

    def shown() -> Any:
        [limit] = [limit for limit in browser.view("tasks")["limits"] if limit["name"] == "printer"]
        return limit if (limit["running"], limit["waiting"]) == (3, 3) else None

    limit = eventually(shown, "the limit has permits in use")
    assert (limit["runningMax"], limit["startsMax"], limit["by"]) == (2, "9/1m", "customer")

    page = open_page("tasks")
    page.get_by_role("table", name="Limits").get_by_role("link", name="printer").click()
    table = page.get_by_role("table", name="printer by customer")
    table.get_by_role("row", name="<b>ann</b> 2 0 3", exact=True).wait_for()
    table.get_by_role("row", name="bob 1 0 0", exact=True).wait_for()

    waiting = open_page(f"run?id={runs[-1].id.id}")
    waiting.get_by_text("waits for its turn: 2 tasks of customer <b>ann</b> run, 2 wait before it").first.wait_for()
    [row, *_] = browser.view("runs", workflow=name)["rows"]
    assert row["stands"]["words"].endswith("print-label; limit printer holds back 3 tasks")
    admin.call("DeleteLimit", DeleteLimitRequest(name="printer"), 30)


def test_the_list_names_the_limit_of_a_run(browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a call for each row."""
    name = shop.deploy("single", lambda thread: thread.wait_for_event("parcel-arrived") and None)
    admin = AdminClient(grpc.insecure_channel(shop.address))
    admin.call("PutLimit", Limit(name="one-at-a-time", workflow=name, running=1), 30)
    runs = [shop.start(name) for _ in range(4)]

    def reasons() -> list[str]:
        return sorted(row["stands"]["words"] for row in browser.view("runs", workflow=name)["rows"])

    expected = ["it waits for event parcel-arrived", *["waits for limit one-at-a-time"] * 3]
    eventually(lambda: reasons() == expected, "one run has started")
    calls: list[str] = []
    # A client of its own, because the dashboard may still serve requests of earlier tests' pages.
    with closing(ServerClient(ServerTarget(shop.address))) as client:
        call_admin = client.call_admin
        monkeypatch.setattr(client, "call_admin", lambda rpc, request: calls.append(rpc) or call_admin(rpc, request))
        rows = VIEWS["runs"](client, Query({"workflow": [name]}))["rows"]
    assert sorted(row["stands"]["words"] for row in rows) == expected
    assert calls
    assert len(calls) == len(set(calls))
    for run in runs:
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))
    admin.call("DeleteLimit", DeleteLimitRequest(name="one-at-a-time"), 30)
