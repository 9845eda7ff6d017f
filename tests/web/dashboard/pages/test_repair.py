"""Runs with the same error are repaired from a page: one first, then the others, until the error occurs again."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from typing import Any
from urllib.parse import parse_qs

import pytest

from littlehorse._server.jobs.repair_job import LATEST_RESULTS, RESULTS_MAX
from littlehorse.model import COMPLETED, ERROR, EXCEPTION, HALTED, RUNNING, DeleteWfRunRequest
from tests.support.driver import Client, eventually
from tests.web.dashboard.conftest import Browser

# Their ids ascend, because runs that start in the same millisecond are ordered by id.
RUNS = 4


class Bank:
    """A task that fails while the bank is down, or for certain customers."""

    def __init__(self, shop: Client, name: str) -> None:
        self.declines = set(range(RUNS))
        task = shop.work(f"pay-{name}", self.pay)
        self.workflow = shop.deploy(
            name, lambda thread: thread.execute(task, thread.declare_int("customer").searchable())
        )
        self.runs = [shop.start(self.workflow, id=f"{name}-{number}", customer=number) for number in range(RUNS)]
        for run in self.runs:
            shop.wait(run, ERROR)

    async def pay(self, customer: int) -> None:
        """Charges a customer."""
        if customer in self.declines:
            raise ConnectionError(f"no answer about customer {customer}")


def test_a_successful_trial_is_followed_by_the_others(open_page: Callable[..., Any], shop: Client) -> None:
    """The trial needs two clicks from the start page; no other run is changed before the trial has succeeded."""
    bank = Bank(shop, "mended")
    page = open_page("now")
    card = page.get_by_role("listitem").filter(has_text=bank.workflow)
    card.get_by_role("link", name="Repair them").click()
    page.get_by_role("heading", name=f"Rescue {RUNS} runs").wait_for()
    bank.declines.clear()
    page.get_by_role("button", name="Try it with one").click()
    page.get_by_text("The trial has succeeded: its run got past the step.").wait_for()
    shop.wait(bank.runs[0], COMPLETED)
    assert [shop.stub.GetWfRun(run.id).status for run in bank.runs[1:]] == [ERROR] * (RUNS - 1)
    page.reload()
    page.get_by_role("button", name=f"Rescue the other {RUNS - 1}").click()
    page.get_by_role("heading", name=f"{RUNS} runs rescued").wait_for()
    for run in bank.runs:
        shop.wait(run, COMPLETED)


@pytest.mark.slow
def test_a_repair_stops_when_the_error_comes_back(
    open_page: Callable[..., Any], browser: Browser, shop: Client
) -> None:
    """In the trial and later; the user can try again, and failed runs are retried, too."""
    bank = Bank(shop, "relapse")
    page = open_page(f"repair?workflow={bank.workflow}&status=ERROR")
    page.get_by_role("button", name="Try it with one").click()
    page.get_by_text("The trial run did not continue. No other run was changed.").wait_for()
    page.get_by_text("same error", exact=True).wait_for()
    # The server may take the last run before it has the result of the previous one.
    bank.declines = {2, 3}
    page.get_by_role("button", name="Try one again").click()
    page.get_by_label("Speed").select_option("1")
    page.get_by_role("button", name=f"Rescue the other {RUNS - 1}").click()
    page.get_by_text("Stopped: a run failed with the same error again.").wait_for()
    id = parse_qs(page.url.partition("?")[2])["id"][0]
    eventually(lambda: browser.view("repair", id=id)["open"] == 0, "all results are known")
    assert [shop.stub.GetWfRun(run.id).status for run in bank.runs] == [COMPLETED, COMPLETED, ERROR, ERROR]
    bank.declines.clear()
    page.get_by_role("button", name="Try one again").click()
    page.get_by_role("button", name=re.compile("^Rescue the other")).click()
    page.get_by_role("heading", name=f"{RUNS} runs rescued").wait_for()
    for run in bank.runs:
        shop.wait(run, COMPLETED)
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


@pytest.mark.slow
def test_many_are_stopped_and_resumed(open_page: Callable[..., Any], shop: Client) -> None:
    """From the list of runs; the start page shows all users the repairs in progress."""
    workflow = shop.deploy("idle", lambda thread: thread.sleep(100_000))
    runs = [shop.start(workflow, id=f"idle-{number}") for number in range(RUNS)]
    for status, act, done, becomes in (
        ("RUNNING", "Stop", "stopped", HALTED),
        ("HALTED", "Resume", "resumed", RUNNING),
    ):
        page = open_page(f"runs?workflow={workflow}&status={status}")
        page.get_by_role("link", name=f"{act} all that match").click()
        page.get_by_role("heading", name=f"{act} {RUNS} runs").wait_for()
        page.get_by_role("button", name="Try it with one").click()
        page.get_by_role("button", name=f"{act} the other {RUNS - 1}").wait_for()
        open_page("now").get_by_role("link", name=workflow).first.wait_for()
        page.get_by_role("button", name=f"{act} the other {RUNS - 1}").click()
        page.get_by_role("heading", name=f"{RUNS} runs {done}").wait_for()
        assert {shop.stub.GetWfRun(run.id).status for run in runs} == {becomes}
    select_and_stop_by_keys(page, workflow)
    assert {shop.stub.GetWfRun(run.id).status for run in runs[1:]} == {HALTED}
    assert shop.stub.GetWfRun(runs[0].id).status == RUNNING
    page = open_page(f"repair?workflow={workflow}&status=RUNNING")
    page.get_by_label("What to do").select_option("cancel")
    page.get_by_role("button", name="Cancel it").click()
    page.get_by_role("heading", name="1 run cancelled").wait_for()
    assert [shop.stub.GetWfRun(run.id).status for run in runs[:2]] == [EXCEPTION, HALTED]
    for run in runs:
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


def select_and_stop_by_keys(page: Any, workflow: str) -> None:
    """Selects all runs in the list except the last one, which is the oldest."""
    page.goto(f"{page.url.partition('#')[0]}#/runs?workflow={workflow}")
    page.locator("tbody tr", has_text="running").nth(RUNS - 1).wait_for()
    for key in ("j", "x", "j", "j", "Shift+X"):
        page.keyboard.press(key)
    page.get_by_role("status").get_by_text(f"{RUNS - 1} selected").wait_for()
    assert page.get_by_role("checkbox", checked=True).count() == RUNS - 1
    page.keyboard.press(".")
    assert page.evaluate("document.activeElement.textContent") == f"Stop {RUNS - 1}"
    page.keyboard.press("Enter")
    page.get_by_text(f"Stop {RUNS - 1} runs?").wait_for()
    page.keyboard.press("Enter")
    page.get_by_role("heading", name=f"{RUNS - 1} runs stopped").wait_for()


@pytest.mark.slow
def test_all_results_are_listed(open_page: Callable[..., Any], shop: Client) -> None:
    """The page begins with the latest results of a long repair, and shows all on request."""
    number = RESULTS_MAX + 1
    workflow = shop.deploy("long-list", lambda thread: thread.sleep(100_000))
    runs = [shop.start(workflow, id=f"long-list-{index:03}") for index in range(number)]
    page = open_page(f"repair?workflow={workflow}&status=RUNNING")
    page.get_by_role("button", name="Try it with one").click()
    page.get_by_label("Speed").select_option("100")
    page.get_by_role("button", name=f"Stop the other {number - 1}").click()
    page.get_by_role("heading", name=f"{number} runs stopped").wait_for()
    results = page.get_by_role("list", name="Results")
    page.get_by_text(f"the last {LATEST_RESULTS} of {number}").wait_for()
    assert results.get_by_role("link", name=runs[0].id.id).count() == 0
    page.get_by_role("button", name="Show all").click()
    page.locator(f"[aria-setsize='{number}']").first.wait_for()
    assert page.get_by_role("button", name="Show all").count() == 0
    results.evaluate("list => list.scrollTo(0, list.scrollHeight)")
    results.get_by_role("link", name=runs[0].id.id).wait_for()
    for run in runs:
        shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


def test_values_of_filters_are_not_logged(browser: Browser, caplog: pytest.LogCaptureFixture) -> None:
    """The value may be masked on other pages; the log has the user and the request without it."""
    caplog.set_level(logging.INFO)
    wanted = {"does": "rescue", "filter": {"workflow": "order", "status": "ERROR", "var.item": "hush"}}
    assert browser.change("CreateRepair", wanted).status == 200
    assert "asks for CreateRepair of" in caplog.text
    assert "wf_spec=order" in caplog.text
    assert "hush" not in caplog.text
