"""A requester reaches the start form, and an operator reads what a skip leaves out (08/E-6201, E-6211, E-6213)."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from littlehorse._definitions.rights import requester_acl
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings
from littlehorse.model import ServerACLs
from littlehorse.testing import Server
from littlehorse.workflow import Workflow
from tests.durable.background_workers import served
from tests.operations.orders import CALLS, WORKFLOWS
from tests.server.security.callers import ALL_PERMISSIONS, Callers
from tests.support.driver import ServerProcess, eventually
from tests.web.dashboard.chromium import chromium

pytestmark = pytest.mark.slow


@pytest.fixture
def page() -> Iterator[Any]:
    with chromium() as browser:
        yield browser.new_page()


def test_a_requester_starts_a_run(page: Any, tmp_path: Path) -> None:
    server = ServerProcess(tmp_path / "data", "--shards", "1")
    try:
        with Callers(server.start()) as callers:
            for name in ("purchase", "payroll"):
                callers.call("", "PutWfSpec", Workflow(name, lambda it: it.declare_int("euros").required()).compile())
            callers.put("", "root", ALL_PERMISSIONS)
            callers.put("", "anonymous", ServerACLs(acls=[requester_acl("purchase")]))
        with closing(serve_with(WebSettings(ServerTarget(server.address), "127.0.0.1:0"))) as web:
            page.goto(web.url)
            page.get_by_role("link", name="purchase").click()
            assert page.locator("nav[aria-label=Pages] li a").all_inner_texts() == ["Workflows", "Definitions"]
            page.get_by_label("euros").fill("12")
            page.get_by_role("button", name="Start", exact=True).click()
            page.get_by_text("has started.").wait_for()
            page.get_by_label("euros").fill("many")
            page.get_by_role("button", name="Start", exact=True).click()
            page.locator("form.start").get_by_role("alert").wait_for()
            assert page.get_by_text("has started.").count() == 0
            # No link leads to a page that a requester may not open.
            assert page.locator("a[href^='#/run']").count() == 0
    finally:
        server.kill()


def test_the_button_skips_the_step_where_the_failure_began(lh_server_of_session: Server) -> None:
    target = ServerTarget(lh_server_of_session.address)
    with (
        served(lh_server_of_session, *WORKFLOWS) as client,
        closing(serve_with(WebSettings(target, "127.0.0.1:0"))) as web,
        chromium() as browser,
    ):
        run = client.start("order", key="clicked", inputs={"name": "clicked"})
        eventually(lambda: run.status() == "ERROR", "it has failed")
        page = browser.new_page()
        page.goto(f"{web.url}#/run?id=clicked")
        page.get_by_role("button", name="Skip all of").wait_for()
        page.get_by_role("button", name="Skip the step").click()
        page.get_by_text("This step will not run: notify.").wait_for()
        page.get_by_role("button", name="Skip the step").or_(page.get_by_role("button", name="Yes")).first.click()
        eventually(lambda: CALLS["clicked"] == ["ship", "bill"], "the parcel is shipped")
