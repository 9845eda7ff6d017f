"""The forms of Python workflows in a real browser."""

from __future__ import annotations

import json
from collections.abc import Callable
from decimal import Decimal
from typing import Any

import pytest

from littlehorse.client import Client
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.forms import workflows
from tests.web.dashboard.forms.conftest import open_task
from tests.web.dashboard.forms.workflows import Line, Review


def test_a_clerk_corrects_a_form_with_the_keyboard(open_page: Callable[..., Any], client: Client) -> None:
    """03/E-1275, 03/E-1276: the refused field has the focus and the reason, and all input stays."""
    run = client.start(workflows.review, "keyboard")
    page = open_page("inbox?run={}&task={}".format(*open_task(run).id.split("/")), user="eva", locale="de-DE")
    assert page.get_by_label("Amount in euros").input_value() == "1,125"
    assert page.get_by_role("radio", name="Yes").is_checked()
    page.get_by_role("radio", name="approve").press("Space")
    page.get_by_role("button", name="Add to Lines").press("Enter")
    second = page.get_by_role("group", name="Item 2")
    second.wait_for()
    for text in ("cocoa", "1,500", "100"):
        page.keyboard.type(text)
        page.keyboard.press("Tab")
    done = page.get_by_role("button", name="Done", exact=True).last
    done.press("Enter")
    second.get_by_text("It must be at most 99.").wait_for()
    assert page.locator(":focus[aria-invalid=true]").input_value() == "100"
    page.keyboard.press("End")
    page.keyboard.press("Backspace")
    second.get_by_text("It must be at most 99.").wait_for(state="detached")
    page.get_by_role("button", name="Remove Item 1 of Lines").press("Enter")
    done.press("Enter")
    expected = Review(decision="approve", amount=Decimal("1.125"), lines=[Line("cocoa", Decimal("1.500"), 10)])
    assert run.result(timeout=DEADLINE_SECONDS) == repr(expected)


@pytest.mark.parametrize(("locale", "day"), [("en-GB", "2026-02-01"), ("en-US", "2026-01-02")])
@pytest.mark.slow
def test_enter_submits_a_date_in_the_order_of_the_browser(
    open_page: Callable[..., Any], client: Client, locale: str, day: str
) -> None:
    """06/E-2620: the form has the docstring of its class."""
    run = client.start(workflows.visit)
    page = open_page("inbox?run={}&task={}".format(*open_task(run).id.split("/")), user="eva", locale=locale)
    page.locator("article").get_by_text("Agree on the day with the customer.").wait_for()
    page.get_by_role("textbox", name="Day").fill("01/02/2026")
    page.keyboard.press("Enter")
    assert run.result(timeout=DEADLINE_SECONDS) == day


@pytest.mark.slow
def test_json_and_fields_show_the_same_input(open_page: Callable[..., Any], client: Client) -> None:
    """03/E-1388"""
    run = client.start(workflows.amend)
    eventually(lambda: run.waits_for("amended"), "the wait")
    page = open_page(f"run?id={run.id}", locale="de-DE")
    page.get_by_role("button", name="Send the event").click()
    page.get_by_role("button", name="Add to Content").click()
    page.get_by_label("Price").fill("1,500")
    page.get_by_role("button", name="Use JSON").click()
    page.get_by_role("button", name="Use fields").wait_for()
    box = page.get_by_label("Content of amended")
    assert json.loads(box.input_value()) == [{"price": "1.500"}]
    box.fill('[{"item": "tea", "prise": 9.90}]')
    page.get_by_role("button", name="Use fields").click()
    page.get_by_text("There is no field 'prise'").wait_for()
    box.fill(box.input_value().replace("prise", "price"))
    page.get_by_role("button", name="Use fields").click()
    assert page.get_by_label("Price").input_value() == "9,90"
    page.get_by_role("button", name="Send it").click()
    assert run.result(timeout=DEADLINE_SECONDS) == repr([Line("tea", Decimal("9.90"))])


@pytest.mark.slow
def test_a_double_click_completes_one_task(open_page: Callable[..., Any], client: Client) -> None:
    """03/E-1277: its second half arrives when the next task is open."""
    tasks = [open_task(client.start(workflows.release, "hasty", number)) for number in range(2)]
    page = open_page("inbox?group=hasty&run={}&task={}".format(*tasks[0].id.split("/")), user="eva")
    page.get_by_text("Default: 15").wait_for()
    done = page.locator("article").get_by_role("button", name="Done")
    done.click()
    page.locator("article").get_by_text("Payment 1").wait_for()
    done.hover()
    page.mouse.down(click_count=2)
    page.mouse.up(click_count=2)
    page.get_by_role("button", name="Save for later").click()
    page.get_by_text("Saved.").wait_for()
    tasks[1].refresh()
    assert tasks[1].is_open
    tasks[1].cancel()


@pytest.mark.slow
def test_forms_are_accessible(open_page: Callable[..., Any], client: Client) -> None:
    """With open containers and with problems, as axe sees them."""
    axe = pytest.importorskip("axe_playwright_python.sync_playwright", reason="needs the package axe-playwright-python")
    page = open_page("workflow?name=ship")
    page.get_by_role("button", name="Add to Lines").click()
    page.get_by_role("button", name="Add to Labels").click()
    page.get_by_label("Kind of Payment").select_option(label="Card")
    page.get_by_text("More:").click()
    page.get_by_role("button", name="Start", exact=True).click()
    page.get_by_text("This is needed.").first.wait_for()
    found = axe.Axe().run(page)
    assert not found.violations_count, found.generate_report()
