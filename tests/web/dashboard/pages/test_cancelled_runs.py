"""An operator follows the cleanup of a cancelled run, and finishes it or gives it up, in a real browser."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from littlehorse.client import Client, Run
from tests.durable.changes.company import WORLD
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.pages.test_repair_choices import Program, program

__all__ = ["program"]

OpenPage = Callable[..., Any]

TRIP = """
@task(retries=0)
async def free_hotel_N() -> None:
    WORLD.call("hotel")

@workflow
async def main_N() -> None:
    try:
        await receive("paid-N", bool)
    finally:
        await receive("confirmed-N", bool)
        await free_hotel_N()
"""


@pytest.fixture
def trip(program: Program) -> Iterator[Run[Any]]:
    """A run whose hotel is booked."""
    with program.released(TRIP), Client() as client:
        run = client.start(program.workflow)
        eventually(lambda: run.waits_for(f"paid-{program.number}"), "it waits for the payment")
        yield run


def press_and_confirm(page: Any, button: str) -> None:
    page.get_by_role("button", name=button).click()
    page.locator(".question").get_by_role("button", name=button).click()


def wait_for_status(page: Any, word: str) -> None:
    page.locator(".run-head .status", has_text=word).wait_for()


def test_a_cleanup_is_shown_and_can_be_given_up(open_page: OpenPage, trip: Run[Any]) -> None:
    page = open_page(f"run?id={trip.id}")
    page.get_by_role("button", name="Cancel the run").click()
    page.get_by_role("button", name="Cancel it for good").click()
    wait_for_status(page, "cancelling")
    assert page.get_by_role("button", name="Cancel the run").count() == 0
    press_and_confirm(page, "Give up the cleanup")
    wait_for_status(page, "cancelled")
    assert (WORLD.calls, page.get_by_role("button", name="Give up the cleanup").count()) == ([], 0)


def test_a_run_is_cancelled_without_its_cleanup(open_page: OpenPage, trip: Run[Any]) -> None:
    page = open_page(f"run?id={trip.id}")
    page.get_by_role("button", name="Cancel the run").click()
    page.get_by_label("without its cleanup").check()
    page.get_by_role("button", name="Cancel it for good").click()
    assert (trip.wait(DEADLINE_SECONDS), WORLD.calls) == ("EXCEPTION", [])


@pytest.mark.parametrize("is_given_up", [False, True])
def test_a_failed_cleanup_needs_a_person(
    open_page: OpenPage, browser: Browser, program: Program, trip: Run[Any], is_given_up: bool
) -> None:
    """03/E-8000: the start page and the filter by error have it."""
    WORLD.down.add("hotel")
    trip.cancel()
    trip.send_event(f"confirmed-{program.number}", True)
    assert trip.wait(DEADLINE_SECONDS) == "ERROR"
    [cause] = [it for it in browser.view("now")["failures"] if it["workflow"] == program.workflow]
    listed = browser.view("runs", workflow=program.workflow, error="hotel does not answer")["rows"]
    assert (cause["count"], [row["id"] for row in listed]) == (1, [trip.id])
    card = open_page("now").get_by_role("listitem").filter(has_text=f"in {program.workflow}")
    card.get_by_text("A cancelled run has not undone its work. ConnectionError: hotel does not answer").wait_for()
    WORLD.down.clear()
    page = open_page(f"run?id={trip.id}")
    page.get_by_text("The run was cancelled, but its cleanup has failed").wait_for()
    assert page.get_by_role("button", name="Cancel the run").count() == 0
    if is_given_up:
        press_and_confirm(page, "Give up the cleanup")
    else:
        page.get_by_role("button", name="Rescue the run").click()
    wait_for_status(page, "cancelled")
    assert len(WORLD.subjects("hotel")) == (1 if is_given_up else 2)
