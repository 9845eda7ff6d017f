"""The tree of calls in a browser, here for workflows of the builder. `tests/runs/calls` has those in Python."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._runs.calls import reader
from littlehorse._web.dashboard import run_calls
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client

ROUNDS = 40


def counting(shop: Client, rounds: int) -> str:
    """Runs a loop, then a thread and a child run at the same time; returns the id."""

    async def count(number: int) -> int:
        return number + 1

    task = shop.work("count", count)
    inner = shop.deploy("inner", lambda thread: thread.execute(task, 0) and None)

    def outer(thread: WorkflowThread) -> None:
        number = thread.declare_int("number", 0)
        thread.do_while(number.is_less_than(rounds), lambda body: number.assign(body.execute(task, number)))
        thread.spawn_thread(lambda side: side.execute(task, 1) and None, "at-the-side")
        thread.wait_for_child_wf(thread.run_wf(inner))

    return str(shop.run(shop.deploy("outer", outer)).id.id)


def test_a_tree_has_folded_loops_threads_and_child_runs(
    open_page: Callable[..., Any], shop: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It arrives in portions. A gap and a child run open in place."""
    monkeypatch.setattr(run_calls, "PORTION_SECONDS", 0)
    monkeypatch.setattr(reader, "PAGE_SIZE", 50)
    page = open_page(f"run?id={counting(shop, ROUNDS)}")
    rows, panel = page.get_by_role("treeitem"), page.locator(".panel")
    rows.filter(has_text="at-the-side").wait_for()
    rows.filter(has_text=f"Show {ROUNDS - 5} ×").click()
    rows.filter(has_text="(number=6)").click()
    panel.locator("dd").first.get_by_text("6", exact=True).wait_for()
    child = rows.filter(has_text="inner")
    child.press("ArrowRight")
    child.locator("xpath=following-sibling::*[1]").filter(has_text="(number=0)").click()
    panel.locator("dd").first.get_by_text("0", exact=True).wait_for()
    assert "of=" in page.url


def test_a_link_to_the_former_list_of_steps_selects_its_step(open_page: Callable[..., Any]) -> None:
    """By thread and position."""
    page = open_page("run?id=order-4712&view=steps&step=0-1")
    page.get_by_role("treeitem", name="reserve-stock", selected=True).wait_for()
