"""Pages tell the truth about Python workflows, whose branches, children and forms are compiled."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse._web.in_process import Dashboard, serve
from littlehorse.client import Client
from littlehorse.durable import CONTEXT, Backoff, ask, each, receive, task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext
from tests.durable.source.conftest import server
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.conftest import Browser, wait_until_loaded

__all__ = ["server"]
CHILDREN = 12


@dataclass
class Consent:
    """A form."""

    given: bool


@task
async def rate(currency: str) -> str:
    """Returns its input."""
    return currency


@task(retries=2, backoff=Backoff(initial=1))
async def transfer(failures: int, context: WorkerContext = CONTEXT) -> None:
    """Fails in its first attempts."""
    logging.getLogger("bank").warning("calling the bank")
    if context.attempt_number < failures:
        raise ConnectionError("the bank is busy")


@task
async def screen(is_declined: bool) -> None:
    """May raise a business exception."""
    if is_declined:
        raise LHTaskException("declined", "the customer is on a list")


screen_again = task(name="screen-again")(screen.function)


@workflow
async def quote(currency: str) -> None:
    """A child workflow, with a further step for pounds."""
    await rate(currency)
    if currency == "GBP":
        await transfer(0)


@workflow
async def exchange(currency: str, failures: int) -> None:
    """Has a child, and a task that is retried."""
    await quote(currency)
    await transfer(failures)


@workflow
async def screened(is_declined: bool) -> None:
    """Has a branch that still waits when the other one ends the run."""
    await asyncio.gather(screen(is_declined), receive("cleared"))


@workflow
async def consenting() -> None:
    """Asks a group."""
    await ask(Consent, group="office")


@workflow
async def late_failure() -> None:
    """Fails at the last of many steps."""
    await rate("a")
    await rate("b")
    await rate("c")
    await rate("d")
    await rate("e")
    await rate("f")
    await transfer(9)


@workflow(masked=["pin"])
async def stay(nights: int = 2, pin: str = "0000", guests: int = 1) -> int:
    """Changes an input before its first step, and one after it."""
    guests += 1
    await rate("EUR")
    nights += 1
    return nights * guests


@workflow
async def tolerant(is_declined: bool) -> None:
    """Completes in spite of an exception."""
    try:
        await screen_again(is_declined)
    except LHTaskException:
        await rate("EUR")


@workflow
async def quotes() -> None:
    """Has more children than the start page has lines."""
    await each([quote("EUR") for _ in range(CHILDREN)], at_once=CHILDREN)


@pytest.fixture(scope="module")
def served(server: Server) -> Iterator[Dashboard]:
    """The dashboard of a server with the runs."""
    loop = EventLoopThread()
    workers = server.workers(exchange, screened, consenting, late_failure, quotes, stay, tolerant)
    loop.run(workers.__aenter__())
    with Client() as client:
        client.start(consenting)
        early = [client.start(tolerant, is_declined, key=f"tolerant-{is_declined:d}") for is_declined in (False, True)]
        for run in (*early, client.start(stay, 10, "4711", key="stay")):
            run.wait(DEADLINE_SECONDS)
        stopped = client.start(screened, False)
        client.start(exchange, "USD", 0, key="dollars").wait(DEADLINE_SECONDS)
        for run in (
            client.start(exchange, "EUR", 0, key="quick"),
            client.start(exchange, "EUR", 2, key="retried"),
            client.start(exchange, "GBP", 0, key="pounds"),
            client.start(screened, True, key="declined"),
            client.start(late_failure, key="late"),
        ):
            run.wait(DEADLINE_SECONDS)
        eventually(lambda: [it.subject for it in stopped.waits_for()] == ["cleared"], "only one branch is left")
        stopped.stop()
        client.start(quotes, key="many").wait(DEADLINE_SECONDS)
    loop.run(workers.__aexit__(None, None, None))
    loop.close()
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    yield dashboard
    dashboard.close()


@pytest.fixture(scope="module")
def page(served: Dashboard) -> Iterator[Any]:
    """A window of a laptop's size."""
    with chromium() as browser:
        yield browser.new_page(viewport={"width": 1440, "height": 900})


def show(page: Any, served: Dashboard, address: str) -> None:
    """Loads a page."""
    page.goto(f"{served.url}#/{address}")
    page.reload()
    wait_until_loaded(page)


@pytest.mark.slow
def test_the_steps_of_child_runs_are_compared(served: Dashboard) -> None:
    """The step that starts a child is the compiler's, and hidden."""
    parting = Browser(served.url).view("compare", one="quick", other="pounds")["parting"]
    assert (parting["after"], parting["one"]["does"], parting["other"]["step"]) == ("rate", "ended", "transfer")
    assert parting["other"]["run"].startswith("pounds_")


def test_results_in_child_runs_are_compared(served: Dashboard) -> None:
    """The parents themselves have no task with different results."""
    result = Browser(served.url).view("compare", one="quick", other="dollars")["result"]
    assert (result["step"], result["one"]["text"], result["other"]["text"]) == ("rate", "EUR", "USD")


@pytest.mark.slow
def test_the_slower_run_is_named_on_either_side(page: Any, served: Dashboard) -> None:
    """With the retries that have delayed it."""
    headlines = set()
    for runs in ("one=quick&other=retried", "one=retried&other=quick"):
        show(page, served, f"compare?{runs}")
        page.get_by_role("row").filter(has_text="transfer").get_by_text("2 retries").wait_for()
        headlines.add(page.locator("h1").inner_text())
    [headline] = headlines
    assert "longer in" in headline


def test_the_group_of_a_form_is_named(served: Dashboard) -> None:
    """The compiler wraps it in an operation."""
    expected = [{"form": "consent", "who": "office", "open": 1}]
    eventually(lambda: Browser(served.url).view("numbers")["people"] == expected, "the office has one task")


def test_the_branch_of_an_ended_run_is_not_stopped(served: Dashboard) -> None:
    """Two threads are halted at the event, but only one belongs to a stopped run."""

    def counts() -> dict[str, tuple[int, int]]:
        steps = Browser(served.url).view("steps", name="screened")["steps"]
        return {it["title"]: (it["stopped"], it["exceptions"]) for it in steps}

    eventually(lambda: counts() == {"screen": (0, 1), "cleared": (1, 0)}, "one run is stopped")


def test_a_business_exception_is_not_a_failure(page: Any, served: Dashboard) -> None:
    """Neither of its run nor of its task."""
    show(page, served, "run?id=declined")
    assert page.locator("h1").inner_text() == "Ended with an exception at screen"

    def attempts() -> list[tuple[int, int]]:
        queues = Browser(served.url).view("tasks")["queues"]
        return [(it["lately"]["done"], it["lately"]["failed"]) for it in queues if it["name"] == "screen"]

    eventually(lambda: attempts() == [(2, 0)], "both attempts are done")


def test_children_do_not_push_their_parent_off_the_start_page(served: Dashboard) -> None:
    """Nor the runs before it."""
    latest = {"many", "late", "declined"}
    eventually(lambda: latest <= {it["id"] for it in Browser(served.url).view("now")["recent"]}, "they are listed")


def test_each_attempt_shows_its_log(page: Any, served: Dashboard) -> None:
    """That of the latest one is open; equal failed ones share theirs."""
    show(page, served, "run?id=retried&view=diagram")
    page.get_by_role("button", name="transfer, task").click()
    page.locator(".attempts summary", has_text="Log").click()
    eventually(lambda: page.locator("pre:visible", has_text="WARNING calling the bank").count() == 2, "both are shown")


def test_the_failed_step_is_on_the_screen(page: Any, served: Dashboard) -> None:
    """Although it is the last step, and the traceback pushes the end of the diagram below the screen."""
    show(page, served, "run?id=late&view=diagram")
    step = page.get_by_role("button", name="transfer, failed")
    eventually(lambda: (box := step.bounding_box())["y"] + box["height"] <= 900, "the step is above the edge")
    assert page.evaluate("scrollY") == 0


def test_a_complete_list_has_its_total(page: Any, served: Dashboard) -> None:
    """Also with a filter that the server does not count by. A reversed range says what is wrong."""
    show(page, served, "runs?workflow=exchange&since=1")
    page.get_by_role("heading", name="Runs 4").wait_for()
    show(page, served, "runs?since=120000&until=60000")
    page.get_by_text("The time range ends before it begins.").wait_for()


def test_a_completed_run_has_not_ended_with_an_exception(served: Dashboard) -> None:
    """It has caught it."""
    parting = Browser(served.url).view("compare", one="tolerant-1", other="tolerant-0")["parting"]
    assert (parting["one"]["does"], parting["other"]["does"]) == ("had an exception at", "passed")


def test_the_same_input_is_that_of_the_start(page: Any, served: Dashboard) -> None:
    """Although the workflow has changed it since. The form names the inputs that it cannot copy."""
    show(page, served, "workflow?name=stay&like=stay")
    page.get_by_text("so they were not copied: Pin.").wait_for()
    assert page.get_by_label("nights").input_value() == "10"
    assert "4711" not in page.content()
