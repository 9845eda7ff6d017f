"""Pages show what is true, where the user expects it."""

from __future__ import annotations

import re
import signal
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._web.dashboard.views import VIEWS
from littlehorse._web.in_process import serve
from littlehorse.model import DeleteWfRunRequest, WfRun
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, ServerProcess

ORDINARY = "👩‍💻 می‌خواهم 🏳️‍🌈 क्‍ष"


def test_ordinary_text_is_shown_as_it_is(open_page: Callable[..., Any], shop: Client) -> None:
    """Emoji and Persian words contain joiners, and texts of Windows have two characters per line end."""
    name = shop.deploy("polyglot", lambda thread: thread.declare_str("text").searchable() and None)
    run = shop.run(name, text=f"{ORDINARY}\r\nsecond line")
    page = open_page(f"run?id={run.id.id}")
    text = page.get_by_role("definition").filter(has_text="second line").last
    assert text.inner_text() == f"{ORDINARY}\nsecond line"
    assert "U+" not in page.locator("main").inner_text()


def test_a_run_links_to_its_trace(open_page: Callable[..., Any], monkeypatch: pytest.MonkeyPatch) -> None:
    """Without an address for traces, the page has the id."""
    trace, view = {"id": "4bf92f3577b34da6a3ce929d0e0e4736", "url": None}, VIEWS["run"]
    monkeypatch.setitem(VIEWS, "run", lambda *arguments: view(*arguments) | {"trace": trace})
    page = open_page("run?id=back-4714")
    page.get_by_text(f"trace {trace['id']}").wait_for()
    trace["url"] = "https://traces.example/4bf9"
    assert page.get_by_role("link", name="Trace", exact=True).get_attribute("href") == trace["url"]


def test_a_stopped_run_says_how_it_continues(open_page: Callable[..., Any]) -> None:
    """In the same words as `lh describe`."""
    page = open_page("runs?status=HALTED")
    row = page.get_by_role("row").filter(has_text="back-4717")
    row.get_by_role("cell", name="stopped until it is resumed").wait_for()


@pytest.mark.slow
def test_rows_stay_under_the_pointer(open_page: Callable[..., Any], shop: Client) -> None:
    """A new run appears on top as soon as the pointer has left the list; until then, the page announces it."""
    page = open_page("runs")
    rows = page.locator("tbody tr")
    first = rows.first.locator("a").first.get_attribute("href")
    rows.first.hover()
    run = shop.start("newsletter", subject="Pointed at")
    page.get_by_role("status").get_by_text("newer row").wait_for()
    assert rows.first.locator("a").first.get_attribute("href") == first
    page.get_by_role("heading", name="Runs").hover()
    rows.first.get_by_text("Pointed at").first.wait_for()
    page.close()
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


@pytest.mark.slow
@pytest.mark.parametrize("width", [1280, 800])
def test_long_names_do_not_overlap(open_page: Callable[..., Any], shop: Client, width: int) -> None:
    """Tables stay within their column, and each child run within its row."""
    inner = shop.deploy(
        "check-of-the-identity-and-the-credit-of-a-customer", lambda thread: thread.declare_int("number") and None
    )

    def outer(thread: WorkflowThread) -> None:
        children = [thread.run_wf(inner) for _ in range(2)]
        for child in children:
            thread.wait_for_child_wf(child)

    outer_name = shop.deploy(f"onboarding-of-customers-with-a-check-of-their-identity-{width}", outer)
    run: WfRun = shop.wait(shop.start(outer_name, id=f"onboarding-of-the-customer-4711-from-december-{width}"))
    page = open_page("metrics", viewport={"width": width, "height": 900})
    page.get_by_role("link", name=outer_name).first.wait_for()
    overlaps = """tables => tables.filter(table => table.getBoundingClientRect().right >
        table.parentElement.getBoundingClientRect().right + 1).length"""
    assert page.locator("main table").evaluate_all(overlaps) == 0
    page.goto(f"{page.url.partition('#')[0]}#/run?id={run.id.id}")
    page.get_by_role("heading", name="Child runs").wait_for()
    cells = """cells => cells.filter(cell => cell.scrollWidth > cell.clientWidth + 1 && cell.clientWidth > 0).length"""
    assert page.locator(".waits > li > *").evaluate_all(cells) == 0


@pytest.mark.slow
def test_a_silent_server_is_reported(running: Any, tmp_path_factory: pytest.TempPathFactory) -> None:
    """It accepts connections but does not respond. The page keeps its data, and shows how old they are."""
    server = ServerProcess(tmp_path_factory.mktemp("silent") / "data", "--shards", "1", "--memory-limit", "64MiB")
    server.start()
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    page = running.new_page()
    page.goto(f"{dashboard.url}#/now")
    page.get_by_role("heading", name="Everything is fine").wait_for()
    server.process.send_signal(signal.SIGSTOP)
    notice = page.get_by_role("status").get_by_text(re.compile(r"^No response from the server since (\S+ )?\d\d:\d\d"))
    notice.wait_for()
    assert page.get_by_role("heading", name="Everything is fine").is_visible()
    server.process.send_signal(signal.SIGCONT)
    notice.wait_for(state="detached")
    page.close()
    dashboard.close()
    server.terminate()


def test_only_loops_are_drawn_as_loops(open_page: Callable[..., Any], shop: Client) -> None:
    """A branch that joins the other one is none, although its last edge leads to a node that is declared earlier."""

    def repeat(thread: WorkflowThread) -> None:
        number = thread.declare_int("number", 0)
        thread.do_while(number.is_less_than(3), lambda body: body.execute("ship", "order-1", "tea") and None)

    for name, loops in (("order", 0), (shop.deploy("repeating", repeat), 1)):
        page = open_page(f"workflow?name={name}")
        page.locator(".diagram .node").first.wait_for()
        assert page.locator(".diagram .frame.is-loop").count() == loops
