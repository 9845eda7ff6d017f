"""The list of runs: folded child runs, filters that add up, a time range, and the search of error texts."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any
from urllib.parse import parse_qs

import pytest

from littlehorse.model import ERROR, DeleteWfRunRequest, SearchWfRunRequest, WfRunId
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser

TITLE = "Gesellschaft für elektrische Unternehmungen mbH"


def filters_of(page: Any) -> dict[str, str]:
    """Returns the fields of the page's address."""
    return {name: value for name, [value] in parse_qs(page.url.partition("?")[2]).items()}


def test_child_runs_are_folded(open_page: Callable[..., Any], shop: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """08/E-1436. Into the line of their parent, which names their failures. Filters still find them."""

    def part(thread: WorkflowThread) -> None:
        number = thread.declare_int("number").required()
        thread.do_if(number.is_equal_to(0), lambda it: number.assign(number.divide(0)))

    child = shop.deploy("part", part)

    def whole(thread: WorkflowThread) -> None:
        thread.declare_str("customer").searchable()
        for number in range(4):
            thread.run_wf(child, {"number": number})

    run = shop.run(shop.deploy("whole", whole), customer=TITLE)
    since = run.start_time.ToMilliseconds()
    page = open_page(f"runs?since={since}")
    rows = page.locator("tbody tr")
    fold = rows.filter(has_text=TITLE).get_by_role("button", name="4 children 1 failed")
    fold.wait_for()
    children = rows.filter(has_text=child)
    assert children.count() == 0
    assert rows.get_by_text(TITLE).evaluate("it => it.scrollWidth <= it.clientWidth"), "the title is not cut"
    page.get_by_label("Select all rows").check()
    fold.click()
    children.nth(3).wait_for()
    assert children.get_by_role("checkbox", checked=False).count() == 4, "folded runs are not selected"
    address = page.url.partition("#")[0]
    page.goto(f"{address}#/runs?workflow={child}")
    eventually(lambda: rows.count() == children.count() == 4, "children that match are not folded away")
    monkeypatch.setattr("littlehorse._web.dashboard.views.runs.ROWS", 3)
    monkeypatch.setattr("littlehorse._web.dashboard.views.runs.LOOKED_AT_MAX", 3)
    page.goto(f"{address}#/runs?until={run.end_time.ToMilliseconds()}")
    rows.filter(has_text=TITLE).get_by_role("button", name=re.compile(r"^3\+ children")).wait_for()
    for id in shop.stub.SearchWfRun(SearchWfRunRequest(wf_spec_name=child)).results:
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=id))


def test_filters_add_up(open_page: Callable[..., Any], shop: Client) -> None:
    """Clicks, the error text and the time range keep each other. A long error takes two lines at most."""
    page = open_page("runs?workflow=order&var.item=coffee&span=24", timezone_id="UTC")
    row = page.get_by_role("row").filter(has_text="order-4713").first
    assert row.bounding_box()["height"] < 64
    row.get_by_role("link", name="failed", exact=True).click()
    row.get_by_role("link", name="charge-card", exact=True).click()
    page.get_by_role("button", name="No longer filter by failed at").wait_for()
    page.get_by_role("searchbox", name="Error").fill("ORDER-4713")
    page.keyboard.press("Enter")
    eventually(lambda: page.locator("tbody tr").count() == 1, "only one error has the text")
    kept = {"workflow": "order", "var.item": "coffee", "status": "ERROR", "step": "charge-card", "error": "ORDER-4713"}
    assert filters_of(page) == kept | {"span": "24"}
    started = shop.stub.GetWfRun(WfRunId(id="order-4713")).start_time.seconds
    page.get_by_label("Started").select_option("custom")
    for seconds, found in ((started - 60, page.get_by_text("No run matches these filters.")), (started, row)):
        page.get_by_label("Until").fill(datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M"))
        found.wait_for()
    assert kept.items() <= filters_of(page).items()


@pytest.mark.slow
def test_a_search_of_errors_says_how_far_it_got(
    open_page: Callable[..., Any], browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """08/E-1437. A repair refuses this filter: the server would change runs with other errors, too."""

    async def refuse(number: int) -> None:
        raise ValueError(f"Straße \n {number % 2} is closed")

    task = shop.work("deliver", refuse)
    name = shop.deploy("delivery", lambda thread: thread.execute(task, thread.declare_int("number")) and None)
    runs = [shop.run(name, ERROR, number=number) for number in range(4)]
    assert {row["id"] for row in browser.view("runs", error="STRASSE 1")["rows"]} == {run.id.id for run in runs[1::2]}
    assert browser.request("GET", "/api/download/runs?error=strasse+1").body.count(b"is closed") == 2
    filter = {"workflow": name, "status": "ERROR", "error": "strasse 1"}
    refusal = browser.change("CreateRepair", {"does": "rescue", "filter": filter})
    assert (refusal.status, b"a part of their error" in refusal.body) == (400, True)
    monkeypatch.setattr("littlehorse._web.dashboard.views.runs.ROWS", 2)
    monkeypatch.setattr("littlehorse._web.dashboard.views.runs.LOOKED_AT_MAX", 2)
    page = open_page(f"runs?workflow={name}&error=strasse+1")
    page.get_by_role("note").get_by_text(re.compile("1 match on this page.* have not been searched yet")).wait_for()
    page.get_by_role("link", name="Search older runs").click()
    page.locator(f"tbody a[href*='{runs[1].id.id}']").wait_for()
    assert page.get_by_role("note").count() == 0
    for run in runs:
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


def test_children_of_an_unreadable_parent_have_their_own_lines(
    open_page: Callable[..., Any], shop: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """08/E-1436. As for an on-call engineer, whose list has neither the parent nor its row."""
    child = shop.deploy("leaf", lambda thread: thread.complete(1))

    def trunk(thread: WorkflowThread) -> None:
        for _ in range(4):
            thread.run_wf(child, {})

    run = shop.run(shop.deploy("trunk", trunk))
    view = "littlehorse._web.dashboard.views.runs"
    monkeypatch.setattr(f"{view}.matching", lambda runs, _: [it for it in runs if it.found.wf_run.id != run.id])
    monkeypatch.setattr(f"{view}.row", lambda *_: None)
    page = open_page(f"runs?since={run.start_time.ToMilliseconds()}")
    eventually(lambda: page.locator("tbody tr", has_text="completed").count() == 4, "each child has its status")


def test_addresses_take_the_room_of_an_empty_column(open_page: Callable[..., Any], shop: Client) -> None:
    """Completed runs have no details."""

    def entrypoint(thread: WorkflowThread) -> None:
        for name in ("customer", "seller"):
            thread.declare_str(name).required().searchable()

    name = shop.deploy("addressed", entrypoint)
    addresses = {it: f"maximiliane.{it}@purchasing.example.com" for it in ("customer", "seller")}
    shop.run(name, **addresses)
    rows = open_page(f"runs?workflow={name}", viewport={"width": 1440, "height": 800}).locator("table.runs")
    for address in addresses.values():
        shown = rows.get_by_text(address).locator("visible=true")
        assert shown.evaluate("it => it.scrollWidth <= it.clientWidth && it.clientWidth > 0"), address
