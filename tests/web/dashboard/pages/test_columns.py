"""The list of a workflow's runs has its searchable values as columns, and a control for each kind of filter."""

from __future__ import annotations

import csv
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any, Literal

import pytest

from littlehorse._web.in_process import serve
from littlehorse.client import Client
from littlehorse.durable import receive, task, workflow
from littlehorse.testing import Server
from tests.durable.source.conftest import server
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.conftest import Browser

__all__ = ["server"]


@dataclass
class Claim:
    """Its fields are neither searchable in this order, nor in that of the alphabet."""

    amount: Decimal
    holder: str
    number: str
    filed: datetime
    tags: list[str]
    adjuster: str | None = None


@task
async def assess(amount: Decimal, claim: Claim) -> None:
    """Fails for one amount."""
    if amount == 13:
        raise ValueError("unlucky")


@workflow(
    searchable=[
        "claim.number",
        "region",
        "claim.holder",
        "claim.amount",
        "claim.filed",
        "claim.tags",
        "claim.adjuster",
    ],
    masked="pin",
)
async def settle(claim: Claim, region: Literal["north", "south"], pin: str = "1234") -> None:
    """Stays open for a large amount."""
    await assess(claim.amount, claim)
    if claim.amount > 100:
        await receive("checked", bool)


HOLDERS = ["Ann", "ann", 'Smith, "Bob"', "Eve"]
CLAIMS = [
    Claim(Decimal(amount), holder, f"C-{at}", datetime(2027, 1, at + 1, 12, tzinfo=UTC), ["a", "b"][:at], adjuster)
    for at, (amount, holder, adjuster) in enumerate(
        zip(["9.50", "13", "100.10", "20"], HOLDERS, [None, "x", None, "y"], strict=True)
    )
]


@pytest.fixture(scope="module")
def claims(server: Server) -> Iterator[Browser]:
    """The dashboard of a server on which one claim has failed, one waits, and two are completed."""
    loop, workers = EventLoopThread(), server.workers(settle)
    loop.run(workers.__aenter__())
    with Client() as client:
        for run in [client.start(settle, it, "north", key=it.number) for it in CLAIMS]:
            if run.id != "C-2":
                run.wait(DEADLINE_SECONDS)
        assert client.count_runs(settle) == len(CLAIMS)  # a search flushes the stores
    loop.run(workers.__aexit__(None, None, None))
    loop.close()
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    yield Browser(dashboard.url)
    dashboard.close()


def test_columns_follow_the_decorator(claims: Browser) -> None:
    """08/E-6820. So do the values of a title. An amount keeps its digits, and a masked value its mask."""
    found = claims.view("runs", workflow="settle")
    assert found["columns"] == ["claim.number", "region", "claim.holder", "claim.amount", "claim.filed"]
    row = next(it for it in found["rows"] if it["id"] == "C-2")
    assert [row["values"][it]["text"] for it in found["columns"][:4]] == ["C-2", "north", HOLDERS[2], "100.10"]
    titled = [it["name"] for it in row["about"]]
    assert titled == [it for it in [*found["columns"], "claim.tags"] if it in titled] != sorted(titled)

    chosen = claims.view("runs", workflow="settle", columns="pin,claim.adjuster,claim.tags", hidden="region")
    assert chosen["columns"][1:] == [*found["columns"][2:], "claim.tags", "claim.adjuster", "pin"]
    cells = next(it for it in chosen["rows"] if it["id"] == "C-2")["values"]
    assert (cells["claim.tags"]["text"], cells["claim.tags"]["isPart"]) == ("a, b", True)
    assert (cells["claim.adjuster"]["type"], cells["pin"]["text"]) == ("null", "*****")
    table = csv.DictReader(claims.request("GET", "/api/download/runs").body.decode("utf-8-sig").splitlines())
    assert {row["claim.number"] for row in table} == {it.number for it in CLAIMS}


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        (
            {"var.claim.amount:gt": "9.5", "var.claim.amount:le": "100.1"},
            lambda it: 9.5 < it.amount <= Decimal("100.1"),
        ),
        ({"var.claim.holder:in": 'Eve, "Smith, ""Bob"""'}, lambda it: it.holder in HOLDERS[2:]),
        ({"var.claim.adjuster:is": "null"}, lambda it: it.adjuster is None),
        ({"var.claim.holder": "EVE"}, lambda it: it.holder == "Eve"),
        ({"var.claim.holder": "EVE", "exact": "1"}, lambda it: False),
        ({"var.claim.filed:lt": "2027-01-02T13:30:00+01:00"}, lambda it: it.filed.day <= 2),
        ({"status": "ERROR,RUNNING"}, lambda it: it.amount == 13 or it.amount > 100),
        ({"status": "ERROR,COMPLETED", "var.claim.tags": "a"}, lambda it: it.tags and it.amount < 100),
    ],
)
def test_filters_find_what_python_finds(
    claims: Browser, fields: dict[str, str], expected: Callable[[Claim], object]
) -> None:
    """08/E-6821."""
    found = claims.view("runs", workflow="settle", **fields)
    assert found["inOtherCase"] == (["claim.holder"] if fields == {"var.claim.holder": "EVE"} else [])
    assert {it["id"] for it in found["rows"]} == {it.number for it in CLAIMS if expected(it)}


@pytest.mark.parametrize("query", ["var.claim.amount:ge=much", "var.claim.adjuster:is=x", "status=ERROR,LOST"])
def test_a_filter_that_means_nothing_is_refused(claims: Browser, query: str) -> None:
    """08/E-6821."""
    assert claims.request("GET", f"/api/view/runs?workflow=settle&{query}").status == 400


def test_a_repair_takes_one_status(claims: Browser) -> None:
    """08/E-6821. It would otherwise change runs of every status."""
    wanted = {"does": "cancel", "filter": {"workflow": "settle", "status": "ERROR,RUNNING"}}
    assert b"one status" in claims.change("CreateRepair", wanted).body


def test_types_are_those_of_the_source(claims: Browser) -> None:
    """For a workflow and for a task. The queue that no workflow uses is not listed."""
    variables = claims.view("workflow", name="settle")["workflow"]["threads"][0]["variables"]
    assert [it["annotation"] for it in variables] == ["Claim", "Literal['north', 'south']", "str"]
    tasks = claims.view("tasks", name="assess")
    assert tasks["task"]["inputs"] == [{"name": "amount", "type": "Decimal"}, {"name": "claim", "type": "Claim"}]
    assert {it["title"] for it in tasks["queues"]} == {"assess", "workflow settle"}


def test_the_controls_add_up(claims: Browser) -> None:
    """08/E-6821. A second value is an alternative, and a time is read in the zone of the page."""

    def add(name: str, comparison: str, text: str = "") -> None:
        page.get_by_label("Value to filter by").select_option(f"var.claim.{name}")
        page.get_by_label("Comparison").select_option(label=comparison)
        if text:
            page.get_by_label(f"claim.{name} {comparison}", exact=True).fill(text)
        page.get_by_role("button", name="Filter", exact=True).click()

    def expect(*numbers: int) -> None:
        names = page.locator("tbody .run .name")
        eventually(lambda: sorted(names.all_inner_texts()) == [f"C-{it}" for it in numbers], f"it lists {numbers}")

    with chromium() as browser:
        page: Any = browser.new_page(timezone_id="Asia/Kolkata")
        page.goto(f"http://{claims.host}/#/runs?workflow=settle")
        for at in (2, 3, 0):
            add("holder", "is", HOLDERS[at])
        add("amount", "below", "101")
        page.get_by_label("Match case").check()
        expect(0, 2, 3)
        add("filed", "until", "2027-01-03T17:30")
        expect(0, 2)
        add("adjuster", "is empty")
        page.locator("summary", has_text="Status").click()
        page.get_by_role("checkbox", name="failed").check()
        expect()
        page.get_by_role("checkbox", name="running").check()
        expect(2)
