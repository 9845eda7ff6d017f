"""A reader of the diagram sees which department holds the runs, and for how long it has held them."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import timedelta
from typing import Any

import pytest

from littlehorse._web.in_process import serve
from littlehorse.client import Client
from littlehorse.testing import Server
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually
from tests.web.dashboard.chromium import chromium
from tests.web.dashboard.diagram.test_statistics import Approval, bill

PAID, WAITING = 20, 300
IS_CUT_OFF = "(line) => line.scrollHeight > line.clientHeight + 2"


def start_bills(client: Client, number: int) -> None:
    """Starts runs, and waits for the forms of both departments."""
    client.start_many(client.workflow(bill).prepare() for _ in range(number))
    is_open = lambda: len(list(client.user_tasks(status="UNASSIGNED"))) == 2 * number  # noqa: E731
    eventually(is_open, "all forms are open", 3 * DEADLINE_SECONDS)


def approve_all(client: Client, group: str) -> None:
    """Answers the open forms of a department."""
    for form in list(client.user_tasks(group=group, status="UNASSIGNED")):
        form.complete("clerk", Approval(True))


@pytest.fixture
def page_address(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """The page of a workflow. Legal used to answer within 22 hours, but has answered nothing for three days."""
    monkeypatch.setattr("time.time_ns", lambda: int(lh_server.now().timestamp() * 1e9))
    loop, workers = EventLoopThread(), lh_server.workers(bill)
    loop.run(workers.__aenter__())
    with Client() as client:
        start_bills(client, PAID)
        lh_server.skip(timedelta(hours=22))
        approve_all(client, "finance")
        approve_all(client, "legal")
        eventually(lambda: client.count_runs(bill, status="COMPLETED") == PAID, "the first bills are paid")
        start_bills(client, WAITING)
        lh_server.skip(timedelta(minutes=5))
        approve_all(client, "finance")
        eventually(lambda: client.count_runs(bill, status="RUNNING") == WAITING, "the others are counted")
        lh_server.skip(timedelta(days=3))
    dashboard = serve("127.0.0.1:0", lh_server.address)
    assert dashboard is not None
    yield f"{dashboard.url}#/workflow?name=bill"
    dashboard.close()
    loop.run(workers.__aexit__(None, None, None))
    loop.close()


def check_step(page: Any) -> None:
    """Checks the words on the step of legal."""
    step = page.locator(".node.slowest")
    step.wait_for()
    lines = step.locator(".about")
    assert lines.all_inner_texts() == ["waits for legal", "finished: usually 22 h, slow 22 h"]
    assert not any(line.evaluate(IS_CUT_OFF) for line in lines.all())
    assert step.locator(".count.busy").inner_text() == f"{WAITING} still waiting, 3 d so far"


@pytest.mark.slow
def test_a_step_tells_finished_waits_from_open_ones(lh_server: Server, page_address: str) -> None:
    """08/E-6800. The two times differ, so each needs its own words."""
    with chromium() as browser:
        page = browser.new_page()
        page.clock.set_fixed_time(lh_server.now())
        page.goto(page_address)
        check_step(page)
        page.get_by_text(f"{WAITING} runs are waiting for legal").wait_for()
