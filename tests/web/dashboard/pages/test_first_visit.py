"""New users find the answers to usual questions from the first page, and what to do if nothing has run yet."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from littlehorse.model import PutTenantRequest
from tests.support.driver import Client


def see_since_when_payments_fail(page: Any) -> None:
    """No click."""
    card = page.get_by_role("listitem").filter(has_text="charge-card in order")
    card.get_by_text(re.compile(r"began (\S+ )?\d\d:\d\d")).wait_for()


def find_the_slowest_step(page: Any) -> None:
    """Two clicks."""
    page.get_by_role("link", name="Workflows", exact=True).click()
    page.get_by_role("link", name="order", exact=True).first.click()
    page.get_by_text(re.compile("^Slowest step")).wait_for()


def find_an_order(page: Any) -> None:
    """Two clicks, without the exact id."""
    page.get_by_role("combobox", name="Find a run").click()
    page.keyboard.type("order 4711")
    page.get_by_role("option", name="order-4711 · tea").click()
    page.get_by_text("order-4711").first.wait_for()


@pytest.mark.slow
@pytest.mark.parametrize("answer", [see_since_when_payments_fail, find_the_slowest_step, find_an_order])
def test_usual_questions_take_few_clicks(open_page: Callable[..., Any], answer: Callable[[Any], None]) -> None:
    """Each function has the clicks of one question."""
    answer(open_page("now"))


def test_the_first_page_leads_to_the_first_run(open_page: Callable[..., Any], shop: Client, repository: Path) -> None:
    """Its program is that of the guide, which is tested there."""
    shop.stub.PutTenant(PutTenantRequest(id="newcomers"))
    page = open_page("now?tenant=newcomers")
    program = page.get_by_label("cafe.py", exact=True).text_content()
    guide = (repository / "docs/start/tutorial.md").read_text()
    assert guide.partition("```python\n")[2].partition("```")[0] == program
    for command in page.get_by_label("Commands that deploy").text_content().splitlines():
        assert f"\n{command}\n" in guide
