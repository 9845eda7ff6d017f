"""Two runs and two versions of a workflow, side by side."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from littlehorse.model import ERROR
from littlehorse.workflow import WorkflowThread
from tests.dashboard.conftest import Browser
from tests.support.driver import Client


def test_two_runs_part_where_a_condition_differs(browser: Browser, open_page: Callable[..., Any]) -> None:
    """Two rows are selected and compared; the page names the step, the condition and the result that caused it."""
    page = open_page("runs?workflow=order")
    for id in ("order-4711", "order-4712"):
        page.get_by_role("row").filter(has_text=id).get_by_role("checkbox").check()
    page.get_by_role("link", name="Compare", exact=True).click()
    page.get_by_role("heading", name="The runs diverge after charge-card").wait_for()
    page.get_by_role("listitem").filter(has_text="went to ship").get_by_text("reservation.complete = true").wait_for()
    page.get_by_role("listitem").filter(has_text="went to refund").wait_for()
    result = browser.view("compare", one="order-4711", other="order-4712")["result"]
    assert result["step"] == "reserve-stock"
    assert ['"complete": false' in result["one"]["text"], '"complete": true' in result["other"]["text"]] == [True, True]


def test_a_failed_run_is_compared_with_a_good_one(open_page: Callable[..., Any]) -> None:
    """Without choosing anything."""
    page = open_page("run?id=order-4713")
    page.get_by_role("link", name="Compare with the last good run").click()
    page.get_by_role("heading", name="order-4713 failed at charge-card, the other passed it.").wait_for()
    row = page.get_by_role("table", name="Steps").get_by_role("row").filter(has_text="charge-card")
    row.get_by_text("1 failed").wait_for()


def test_runs_that_took_the_same_way_do_not_part(browser: Browser) -> None:
    """Different ids in results are no difference."""
    found = browser.view("compare", one="order-4712", other="order-4715")
    assert (found["parting"], found["result"]) == (None, None)
    assert {variable["name"] for variable in found["variables"]} == {"order-id"}


def test_a_version_shows_what_began_with_it(open_page: Callable[..., Any], shop: Client) -> None:
    """The new step has no counterpart, and the new failure is named with its start."""

    async def good() -> str:
        return "good"

    async def fail() -> None:
        raise ValueError("new in this version")

    first, second = shop.work("kept-step", good), shop.work("added-step", fail)
    name = shop.deploy("growing", lambda thread: thread.execute(first) and None)
    shop.run(name)

    def with_second(thread: WorkflowThread) -> None:
        thread.execute(first)
        thread.execute(second)

    shop.deploy("growing", with_second)
    shop.run(name, ERROR)
    page = open_page(f"workflow?name={name}")
    page.get_by_role("link", name="Compare versions").click()
    page.get_by_role("heading", name=re.compile("^Failures that began since")).wait_for()
    page.get_by_role("listitem").filter(has_text="new in this version").wait_for()
    row = page.get_by_role("table", name="Steps").get_by_role("row").filter(has_text=second)
    page.get_by_text(f"{second} fails more often: in 100 % of the runs, against 0 %.").wait_for()
    row.get_by_text("not there").wait_for()
    row.get_by_text("1 failed").wait_for()
