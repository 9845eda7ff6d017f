"""Saved views lead to a page with all its filters, from every page."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


def test_a_view_is_saved_for_oneself_or_the_team(open_page: Callable[..., Any]) -> None:
    """That of the team is in the browser of a colleague, too. Both can be deleted."""
    page = open_page("runs?workflow=order&status=ERROR&columns=item")
    for name, choice in (("Declined cards", "the team"), ("Mine", "me, in this browser")):
        page.get_by_role("button", name="Save view").click()
        dialog = page.get_by_role("dialog", name="Save this view")
        dialog.get_by_role("textbox", name="Name").fill(name)
        dialog.get_by_label(choice).check()
        dialog.get_by_role("button", name="Save", exact=True).click()
        page.get_by_role("link", name=name).wait_for()
    other = open_page("numbers")
    other.get_by_role("link", name="Declined cards").click()
    other.get_by_role("columnheader", name="item").wait_for()
    assert other.get_by_role("link", name="Mine").count() == 0
    page.get_by_role("button", name="Save view").click()
    views = page.get_by_role("list", name="All saved views").get_by_role("listitem")
    views.filter(has_text="Mine").get_by_role("button", name="Delete").click()
    shared = views.filter(has_text="Declined cards")
    shared.get_by_role("button", name="Delete").click()
    shared.get_by_role("button", name="Delete").click()
    views.first.wait_for(state="detached")
    page.get_by_role("link", name="Declined cards").wait_for(state="detached")
