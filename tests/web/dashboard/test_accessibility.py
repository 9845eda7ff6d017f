"""Accessibility of every page: light and dark, wide and narrow, by mouse, keyboard and screen reader."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from littlehorse.model import PutTenantRequest
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client
from tests.web.dashboard.conftest import wait_until_loaded

EMPTY = "newcomers"
"""A tenant in which nothing has run."""
PAGES = [
    "now",
    f"now?tenant={EMPTY}",
    "runs",
    "runs?workflow=order&columns=item",
    "runs?span=custom&error=bank",
    "runs?title=tea",
    "notifications",
    "run?id=order-4713",
    "run?id=order-4713&view=diagram",
    "run?id=order-4713&view=log",
    "run?id=back-4711",
    "run?id=back-4714&view=text",
    "compare?one=order-4713",
    "compare?workflow=order&one=0.0&other=0.0",
    "repair?workflow=order&status=ERROR",
    "repair?workflow=order&status=COMPLETED",
    "repair",
    "login",
    "tasks?name=send-mail",
    "servers",
    "events",
    "workflows",
    "workflow?name=newsletter",
    "workflow?name=order",
    "definitions?kind=form&name=inspect-parcel&version=0",
    "access",
    "metrics",
    "inbox?list=free&run=back-4711&task=0-2",
    "run?id=no-such-run",
    "found?text=order&all=1",
    "nowhere",
]
# The short words in tables that are spread over several lines, because their column is too narrow.
BROKEN_WORDS = """() => [...document.querySelectorAll("td")].flatMap((cell) => {
  const [texts, range, broken] = [document.createTreeWalker(cell, NodeFilter.SHOW_TEXT), new Range(), []];
  for (let text; (text = texts.nextNode()); ) {
    for (const { 0: word, index } of text.data.matchAll(/\\b[a-z]{2,10}\\b/gi)) {
      range.setStart(text, index);
      range.setEnd(text, index + word.length);
      if (new Set([...range.getClientRects()].map(({ top }) => top)).size > 1) broken.push(word);
    }
  }
  return broken;
})"""


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("width", [1280, 390])
@pytest.mark.parametrize("theme", ["light", "dark"])
def test_axe_finds_nothing(open_page: Callable[..., Any], shop: Client, theme: str, width: int) -> None:
    """No page has violations or is wider than the screen. Dark pages differ in colour only, so only that is checked."""
    axe = pytest.importorskip("axe_playwright_python.sync_playwright", reason="needs the package axe-playwright-python")
    shop.stub.PutTenant(PutTenantRequest(id=EMPTY))
    options: dict[str, Any] = {
        "resultTypes": ["violations"],
        "rules": {"label-content-name-mismatch": {"enabled": True}},
    }
    if theme == "dark":
        options["runOnly"] = {"type": "rule", "values": ["color-contrast", "link-in-text-block"]}
    page = open_page("now", user="ada", color_scheme=theme, viewport={"width": width, "height": 900})
    findings = {}
    for address in PAGES:
        page.goto(f"{page.url.partition('#')[0]}#/{address}")
        page.reload()
        wait_until_loaded(page)
        result = axe.Axe().run(page, options=options)
        if result.violations_count:
            findings[address] = result.generate_report()
        if page.evaluate("document.documentElement.scrollWidth > innerWidth"):
            findings[address] = findings.get(address, "") + f"{address} is wider than the screen"
    assert not findings, "\n".join(findings.values())


@pytest.mark.slow
def test_tables_keep_words_whole_on_a_phone(open_page: Callable[..., Any], shop: Client) -> None:
    """Also beside generated ids. The pages show only this test's data: other tests have texts that must be broken."""
    task = shop.work("reserve-stock", nothing)

    def entrypoint(thread: WorkflowThread) -> None:
        thread.declare_str("name-of-the-business-customer-as-registered", "").searchable()
        thread.execute(task)

    name = shop.deploy("narrow", entrypoint)
    one, other = (shop.run(name).id.id for _ in range(2))
    versions = f"compare?workflow={name}&one=0.0&other=0.0"
    for address in (f"compare?one={one}&other={other}", versions, f"workflow?name={name}"):
        page = open_page(address, viewport={"width": 390, "height": 800})
        page.locator("td").first.wait_for()
        assert page.evaluate(BROKEN_WORDS) == [], address
        assert not page.evaluate("document.documentElement.scrollWidth > innerWidth"), address


async def nothing() -> None:
    """A task."""


def test_the_menu_leads_to_all_pages_on_a_phone(open_page: Callable[..., Any]) -> None:
    """By keyboard, too: Enter opens the menu and a page, Escape closes it."""
    page = open_page("now", viewport={"width": 390, "height": 800})
    menu = page.get_by_role("button", name="Menu", exact=True)
    menu.press("Enter")
    page.get_by_role("link", name="Access").wait_for()
    menu.press("Escape")
    page.get_by_role("link", name="Access").wait_for(state="hidden")
    menu.press("Enter")
    page.get_by_role("link", name="Access").press("Enter")
    page.get_by_role("table", name="Permissions").wait_for()
    assert menu.get_attribute("aria-expanded") == "false"


def test_a_failed_run_is_repaired_by_keyboard(open_page: Callable[..., Any]) -> None:
    """The first row is the first cause; its page begins with the error and the button to retry."""
    page = open_page("now")
    page.keyboard.press("j")
    page.keyboard.press("Enter")
    page.get_by_role("heading", name="Failed at").wait_for()
    page.get_by_role("button", name="Rescue the run").wait_for()
    for _ in range(10):
        page.keyboard.press("Tab")
        if page.evaluate("document.activeElement.textContent") == "Rescue the run":
            return
    raise AssertionError("the button is not among the first ten things on the page")
