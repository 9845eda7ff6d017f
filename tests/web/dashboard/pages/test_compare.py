"""Two runs and two versions of a workflow, side by side."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse import create_workflow_spec
from littlehorse._cli.main import main
from littlehorse._web.dashboard.views import compare
from littlehorse.exceptions import LHTaskException
from littlehorse.model import ERROR, PutExternalEventRequest
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import Client, ServerProcess, eventually
from tests.web.dashboard.conftest import Browser


@pytest.mark.slow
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
    page.get_by_role("heading", name="order-4713 failed at charge-card, but the other passed it.").wait_for()
    row = page.get_by_role("table", name="Steps").get_by_role("row").filter(has_text="charge-card")
    row.get_by_text("1 failed").wait_for()


def test_runs_that_took_the_same_way_do_not_part(browser: Browser) -> None:
    """Different ids in results are no difference."""
    found = browser.view("compare", one="order-4712", other="order-4715")
    assert (found["parting"], found["result"]) == (None, None)
    assert {variable["name"] for variable in found["variables"]} == {"order-id"}


@pytest.fixture(scope="module")
def basket(shop: Client) -> str:
    """A workflow with a thread for each item, in which a handler orders what is out of stock."""

    async def reserve(item: str) -> None:
        if item == "grinder":
            raise LHTaskException("out-of-stock", "none left")

    async def backorder() -> None:
        pass

    tasks = shop.work("reserve", reserve), shop.work("backorder", backorder)

    def line(thread: WorkflowThread) -> None:
        item = thread.declare_str("INPUT")
        reserved = thread.execute(tasks[0], item)
        thread.handle_exception(reserved, lambda handler: handler.execute(tasks[1]), "out-of-stock")
        thread.do_if(item.is_equal_to("gift"), lambda then: then.execute(tasks[1]))

    def entrypoint(thread: WorkflowThread) -> None:
        thread.wait_for_threads(thread.spawn_thread_for_each(thread.declare_json_arr("items"), line, "line"))

    return shop.deploy("basket", entrypoint)


@pytest.mark.parametrize(
    ("items", "expected"),
    [
        (["tea", "pot"], None),
        (["mug", "grinder"], [("had an exception at", "reserve", 2), ("passed", "reserve", 2)]),
        (["gift", "mug"], [("went to", "backorder", 1), ("had no further step in thread 1", "", 1)]),
        (["mug", "tea", "pot"], [("started a further thread with", "reserve", 3), ("went to", "threads", 0)]),
    ],
)
def test_the_steps_of_all_threads_are_compared(
    browser: Browser, shop: Client, basket: str, items: list[str], expected: list[tuple[str, str, int]] | None
) -> None:
    """The first threads of these runs take the same steps."""
    one, other = (shop.run(basket, items=it).id.id for it in (items, ["mug", "kettle"]))
    parting = browser.view("compare", one=one, other=other)["parting"]
    if expected is None:
        assert parting is None
        return
    for side, (does, step, thread) in zip((parting["one"], parting["other"]), expected, strict=True):
        assert (side["does"], side["thread"]) == (does, thread)
        assert step in side["step"]
    assert ("gift" in parting["one"]["when"]) == ("gift" in items)


def test_the_steps_of_child_runs_are_compared(
    shop: Client,
    basket: str,
    server: ServerProcess,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """`lh runs diff` names the child runs that part, or says that it has not compared them."""

    def parent(thread: WorkflowThread) -> None:
        thread.wait_for_child_wf(thread.run_wf(basket, {"items": thread.declare_json_arr("items")}))

    name = shop.deploy("baskets", parent)
    one, other = (shop.run(name, items=[item]).id.id for item in ("grinder", "mug"))
    host, _, port = server.address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    assert main(["runs", "diff", one, other]) == 0
    assert re.search(rf"{one}_\S+\s+had\s+an\s+exception", capsys.readouterr().out)
    monkeypatch.setattr(compare, "CHILD_RUNS_MAX", 0)
    assert main(["runs", "diff", one, other]) == 0
    output = capsys.readouterr().out
    assert "as far as they were compared" in output
    assert "1 of the child runs were not compared" in output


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
    row.get_by_text("not in this version").wait_for()
    row.get_by_text("1 failed").wait_for()


def test_a_failure_of_an_old_run_is_not_blamed_on_a_new_version(shop: Client, browser: Browser) -> None:
    """The run fails after the deployment, as one does that is rescued in vain."""

    async def fail() -> None:
        raise ValueError("only in the old version")

    step = shop.work("old-step", fail)

    def old(thread: WorkflowThread) -> None:
        thread.wait_for_event("parcel-arrived")
        thread.execute(step, retries=0)

    name = shop.deploy("aging", old)
    run = shop.start(name)
    create_workflow_spec(Workflow(name, lambda thread: thread.sleep(1)), shop.config)
    event = PutExternalEventRequest(wf_run_id=run.id, external_event_def_id={"name": "parcel-arrived"})
    shop.stub.PutExternalEvent(event)
    shop.wait(run, ERROR)

    def versions() -> list[list[str]]:
        return [it["versions"] for it in browser.view("now")["failures"] if it["workflow"] == name]

    eventually(lambda: versions() == [["0.0"]], "the start page knows the version of the failure")
    assert browser.view("compare-versions", workflow=name, one="0.1", other="0.0")["causes"] == []
