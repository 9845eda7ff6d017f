"""The start page counts every failure, by its cause."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import CallerProfile, CountWfRunsRequest
from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.rpc_table import RPC
from littlehorse._web.dashboard.permitted import closed_actions
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse._web.dashboard.views import inbox, overview
from littlehorse._web.dashboard.views.tasks import failing_tasks
from littlehorse.model import ERROR, EXCEPTION, DeleteWfRunRequest, RescueThreadRunRequest
from littlehorse.workflow import WorkflowThread
from tests.support.driver import DEADLINE_SECONDS, Client, eventually
from tests.web.dashboard.conftest import Browser


def causes(browser: Browser, workflow: str, kind: str = "failures") -> dict[str, Any]:
    """Returns the causes of a workflow's failures by their text."""
    return {cause["cause"]: cause for cause in browser.view("now")[kind] if cause["workflow"] == workflow}


def numbers(browser: Browser, workflow: str) -> dict[str, int]:
    """Returns the number of runs by cause."""
    return {name: cause["count"] for name, cause in causes(browser, workflow).items()}


def test_every_cause_has_its_exact_number(browser: Browser, shop: Client) -> None:
    """Also those that are older than many failures of another cause. Each class of exceptions is one."""
    is_well = [False]
    classes = {401: PermissionError, 429: BlockingIOError, 503: ConnectionError}

    async def call_bank(code: int) -> None:
        if not is_well[0]:
            raise classes[code](f"HTTP {code} for payment {id(object())}")

    task = shop.work("call-bank", call_bank)
    name = shop.deploy("paying", lambda thread: thread.execute(task, thread.declare_int("code").required()) and None)
    runs = [shop.start(name, code=code) for code in [401] * 3 + [429] * 2 + [503] * 40]
    for run in runs:
        shop.wait(run, ERROR)
    expected = {"PermissionError": 3, "BlockingIOError": 2, "ConnectionError": 40}
    eventually(lambda: numbers(browser, name) == expected, "all failures are counted")
    found = causes(browser, name)["PermissionError"]
    ends = [shop.stub.GetWfRun(run.id).end_time.ToMilliseconds() for run in runs[:3]]
    assert (found["first"], found["last"]) == (min(ends), max(ends))
    listed = browser.view("runs", workflow=name, status="ERROR", step=task, cause=found["cause"])["rows"]
    assert {row["id"] for row in listed} == {run.id.id for run in runs[:3]}
    is_well[0] = True
    shop.stub.RescueThreadRun(RescueThreadRunRequest(wf_run_id=runs[0].id, thread_run_number=0))
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=runs[1].id))
    expected["PermissionError"] = 1
    eventually(lambda: numbers(browser, name) == expected, "repaired and deleted runs are not counted")


def test_exceptions_of_a_workflow_are_no_incident(browser: Browser, shop: Client) -> None:
    """They are results that the workflow declares; the headline counts errors only."""
    before = browser.view("now")["failed"]

    def refuse(thread: WorkflowThread) -> None:
        thread.fail("too-young", "The customer is 17")

    name = shop.deploy("refusing", refuse)
    shop.run(name, EXCEPTION)
    eventually(lambda: causes(browser, name, "exceptions"), "the exception is listed")
    now = browser.view("now")
    assert now["failed"] == before
    assert name not in {cause["workflow"] for cause in now["failures"]}


@pytest.mark.parametrize("is_repaired", [True, False])
def test_an_acknowledgement_ends_with_its_outage(browser: Browser, shop: Client, is_repaired: bool) -> None:
    """07/E-7902, 08/E-8270: also if nobody repairs the runs that it has failed."""
    is_down = [True]

    async def charge() -> None:
        if is_down[0]:
            raise ConnectionError("the bank is down")

    task = shop.work(f"outages-{is_repaired:d}", charge)
    name = shop.deploy(f"outages-{is_repaired:d}", lambda thread: thread.execute(task) and None)
    runs = [shop.run(name, ERROR)]
    eventually(lambda: causes(browser, name), "the failure is listed")
    call = calls_on(shop.config.channel(), DEADLINE_SECONDS)
    [counted] = call(RPC.CountWfRuns, CountWfRunsRequest(wf_spec=name, by_cause=True)).failures
    request = {"wf_spec": name, "status": "ERROR"} | {
        it: getattr(counted, it) for it in ("step", "failure_name", "cause")
    }
    assert browser.change("AcknowledgeCause", request).status == 200
    assert [it["hasFailedSince"] for it in causes(browser, name, "known").values()] == [False]
    runs.append(shop.run(name, ERROR))
    assert [it["hasFailedSince"] for it in causes(browser, name, "known").values()] == [True]
    assert browser.view("now")["needsPerson"]
    assert ([it["count"] for it in causes(browser, name, "known").values()], numbers(browser, name)) == ([2], {})
    is_down[0] = False
    for run in runs if is_repaired else ():
        shop.stub.RescueThreadRun(RescueThreadRunRequest(wf_run_id=run.id))
        shop.wait(run)
    if not is_repaired:
        shop.run(name)
    assert not numbers(browser, name)
    is_down[0] = True
    shop.run(name, ERROR)
    assert (causes(browser, name, "known"), list(numbers(browser, name).values())) == ({}, [1 if is_repaired else 3])


def test_a_run_that_fails_while_the_page_is_read_is_not_old(
    browser: Browser, shop: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail() -> None:
        raise ValueError("just now")

    task = shop.work("meanwhile", fail)
    name = shop.deploy("meanwhile", lambda thread: thread.execute(task) and None)
    call = calls_on(shop.config.channel(), DEADLINE_SECONDS)

    def read_after_a_failure(client: ServerClient) -> Any:
        shop.run(name, ERROR)
        request = CountWfRunsRequest(wf_spec=name)
        eventually(lambda: any("ERROR" in it.runs for it in call(RPC.CountWfRuns, request).counts), "it is counted")
        return failing_tasks(client)

    monkeypatch.setattr(overview, "failing_tasks", read_after_a_failure)
    assert browser.view("now")["failedEarlier"] == 0
    assert call(RPC.CountWfRuns, CountWfRunsRequest(wf_spec=name)).counts


def test_a_reader_is_offered_no_change(
    open_page: Callable[..., Any], shop: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """08/E-6214"""

    async def fail() -> None:
        raise ValueError("for reading only")

    task = shop.work("audited", fail)
    name = shop.deploy("audited", lambda thread: thread.execute(task) and None)
    run = shop.run(name, ERROR)
    buttons = {
        "now": ["Acknowledge"],
        f"run?id={run.id.id}": ["Rescue the run", "Cancel the run", "Place a legal hold"],
        f"workflow?name={name}": ["Start"],
    }
    pages = {address: open_page(address) for address in buttons}
    offered = [pages[at].get_by_role("button", name=it, exact=True).first for at in buttons for it in buttons[at]]
    for button in offered:
        button.wait_for()
    monkeypatch.setattr(inbox, "closed_actions", lambda _profile, _acls: closed_actions(CallerProfile(), []))
    for page in pages.values():
        page.evaluate("() => document.dispatchEvent(new Event('visibilitychange'))")  # reads the profile again
    for button in offered:
        button.wait_for(state="detached")


@pytest.mark.slow
def test_an_acknowledged_cause_is_no_news(browser: Browser, open_page: Callable[..., Any], shop: Client) -> None:
    """For all users: it leaves the headline, but stays on the page. It can be withdrawn."""

    async def fail() -> None:
        raise ValueError("known since Monday")

    task = shop.work("known", fail)
    name = shop.deploy("known", lambda thread: thread.execute(task) and None)
    shop.run(name, ERROR)
    eventually(lambda: causes(browser, name), "the failure is listed")
    failed = browser.view("now")["failed"]
    page = open_page("now")
    card = page.get_by_role("listitem").filter(has_text=f"{task} in {name}")
    # The server is slow, and the pointer stays on the row, which otherwise keeps it in its place.
    held: list[Any] = []
    page.route("**/api/view/now*", lambda route: held.append(route))
    with page.expect_response("**/api/rpc/AcknowledgeCause*"):
        card.get_by_role("button", name="Acknowledge").click()
    card.locator("button:enabled", has_text="Acknowledge").wait_for()
    eventually(lambda: card.count() and held, "the page requests the list")
    page.evaluate("() => { const now = Date.now; Date.now = () => now() + 4000; }")
    for route in held:
        route.continue_()
    page.unroute("**/api/view/now*")
    card.get_by_text("acknowledged by anonymous").wait_for()
    assert causes(browser, name, "known")
    assert browser.view("now")["failed"] == failed - 1
    card.get_by_role("button", name="Undo").click()
    card.get_by_role("button", name="Acknowledge").wait_for()
    assert browser.view("now")["failed"] == failed
