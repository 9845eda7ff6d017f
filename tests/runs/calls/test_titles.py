"""A title finds its run (07/E-2610, E-2611, E-2612), and so does a field of a record (07/E-2613)."""

from __future__ import annotations

import shlex
from typing import Any

import pytest

from littlehorse.client import Client
from littlehorse.durable import CompileError, workflow
from tests.runs.calls import shapes
from tests.runs.calls.conftest import Lh, ended, waiting
from tests.runs.calls.shapes import Customer, Order
from tests.support.driver import eventually
from tests.web.dashboard.conftest import Browser


def order(number: str, email: str = "ada@example.com") -> Order:
    return Order(number, Customer("Ada", email), ["tea", "cup"])


def title_of(row: dict[str, Any]) -> str:
    return " · ".join(part["value"]["text"] for part in row["about"])


@pytest.mark.slow
def test_a_title_finds_its_run_behind_many_newer_ones(client: Client, browser: Browser, lh: Lh) -> None:
    """The search box compares parts of titles only with the newest 100 runs."""
    oldest = ended(client.start(shapes.checkout, order("SO-1002")))
    for number in range(101):
        client.start(shapes.offer, f"customer {number}")
    [row] = eventually(lambda: browser.view("runs", title="SO-1002")["rows"], "the list has it")
    assert (row["id"], title_of(row)) == (oldest.id, "SO-1002")
    assert [hit["fields"] for hit in browser.view("find", text="so-1002")["hits"]] == [{"id": oldest.id}]
    assert lh("runs list --title SO-1002 --ids").out.split() == [oldest.id]
    assert not lh("runs list --title SO-100 --ids").out.split()


def test_a_field_finds_the_runs_that_have_its_value_now(client: Client, browser: Browser, lh: Lh) -> None:
    """In the client, the terminal, the HTTP API and the list. The title follows the field."""
    run = waiting(client.start(shapes.deliver, order("SO-1", "grace@example.com")))
    other = waiting(client.start(shapes.deliver, order("SO-2")))

    def found(**fields: Any) -> list[str]:
        variables = {name.replace("_", "."): value for name, value in fields.items()}
        return [listed.id for listed in client.runs(shapes.deliver, variables=variables)]

    assert found(order_customer_email="grace@example.com", order_items="cup") == [run.id]
    assert sorted(found(order_items="tea")) == sorted([run.id, other.id])
    assert lh("runs list deliver --var order.customer.email=grace@example.com --ids").out.split() == [run.id]
    listed = browser.request("GET", "/v1/workflows/deliver/runs?var.order.customer.email=grace@example.com").json
    assert [listed_run["run"] for listed_run in listed["runs"]] == [run.id]
    run.send_event("go", 1)
    ended(run)
    assert not found(order_customer_email="grace@example.com")
    [row] = browser.view("runs", workflow="deliver", **{"var.order.customer.email": "moved@example.com"})["rows"]
    assert lh(f"runs list --title {shlex.quote(title_of(row))} --ids").out.split() == [run.id]


def test_a_masked_record_has_no_title(client: Client, lh: Lh) -> None:
    """So no search by title finds it."""
    ended(client.start(shapes.discreet, order("SO-7", "secret@example.com")))
    assert "secret@" not in lh("runs list discreet").out
    assert not lh("runs list --title secret@example.com --ids").out.split()


@pytest.mark.parametrize(
    ("field", "reason"),
    [
        ("order.customer.mail", "order.customer has no field mail; it has email, name"),
        ("order.customer", "order.customer is a record: name one of its fields"),
        ("order.number.digits", "order.number has no field digits"),
        ("count.value", "count is no record that is stored as JSON"),
    ],
)
def test_a_field_that_cannot_be_searched_is_refused(field: str, reason: str) -> None:
    """When the workflow is compiled."""

    @workflow(searchable=field)
    async def mistaken(order: Order, count: int) -> None:
        pass

    with pytest.raises(CompileError, match=f"{field} cannot be searchable: {reason}"):
        mistaken.compile()
