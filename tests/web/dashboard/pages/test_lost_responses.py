"""An event and a bulk action count once if their response is lost, in a real browser (06/E-7901)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from littlehorse.client import Client
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.forms.test_bad_connections import lose_response
from tests.web.dashboard.pages.test_repair_choices import Program, program

__all__ = ["program"]

OpenPage = Callable[..., Any]

TAB = """
@workflow
async def main_N() -> list[int]:
    amounts: list[int] = []

    @on("ordered-N")
    async def ordered(amount: int) -> None:
        amounts.append(amount)

    await receive("closed-N", bool)
    return amounts
"""


def test_a_repeated_event_counts_once(open_page: OpenPage, program: Program) -> None:
    with program.released(TAB), Client() as client:
        run = client.start(program.workflow)
        eventually(lambda: run.waits_for(f"closed-{program.number}"), "it waits")
        page = open_page(f"run?id={run.id}")
        page.get_by_role("button", name="Send ordered").click()
        page.get_by_label("Content of ordered").fill("7")
        send = page.get_by_role("button", name="Send it")
        lose_response(page, "**/api/form/PutExternalEvent*", send.click)
        send.click()
        send.wait_for(state="detached")
        run.send_event(f"closed-{program.number}", True)
        assert run.result(timeout=DEADLINE_SECONDS) == [7]


def test_a_repeated_bulk_action_counts_once(open_page: OpenPage, browser: Browser, program: Program) -> None:
    with program.released(TAB), Client() as client:
        runs = [client.start(program.workflow) for _ in range(2)]
        page = open_page(f"repair?workflow={program.workflow}&status=RUNNING")
        begin = page.get_by_role("button", name="Try it with one")
        # The page keeps the plan that its user is looking at.
        page.route("**/api/view/repair-plan*", lambda route: route.abort())
        lose_response(page, "**/api/rpc/CreateRepair*", begin.click)
        begin.click()
        page.wait_for_url("**/repair?id=*")
        [repair] = [it for it in browser.view("repairs")["repairs"] if it["workflow"] == program.workflow]
        assert browser.change("ChangeRepair", {"id": repair["id"], "state": "done"}).status == 200
        for run in runs:
            run.cancel(force=True)
