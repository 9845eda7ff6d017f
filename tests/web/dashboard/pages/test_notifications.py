"""The page "Notifications" sets up the receivers of new problems."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import date, timedelta
from typing import Any

from tests.server.notifications.receiver import endpoint


def test_a_channel_is_set_up_on_the_page(open_page: Callable[..., Any]) -> None:
    """From the start page in one click. The page shows the secret once, and whether the first message was accepted."""
    page = open_page("now")
    page.get_by_role("link", name="Notify me").click()
    page.get_by_role("heading", name="Add a recipient").wait_for()
    with endpoint() as chat:
        page.get_by_label("Name").fill("on-call")
        page.get_by_label("E-mail addresses or a URL").fill(chat.url)
        page.get_by_label("an unusually long wait").uncheck()
        page.get_by_label("Quiet hours").fill("25:00")
        page.get_by_role("button", name="Add the recipient").click()
        page.get_by_text("write it as 22:00-07:00").wait_for()
        page.get_by_label("Quiet hours").fill("")
        page.get_by_role("button", name="Add the recipient").click()
        page.get_by_text("signs every message with this secret").wait_for()
        card = page.get_by_role("listitem").filter(has_text="on-call")
        card.get_by_text(re.compile(r"\d+ messages?, the last")).wait_for()
        card.get_by_text(
            "a new cause of failures, tasks that no worker takes, a form that nobody can answer, "
            "a schedule that has not started a run, a full disk or a silent server"
        ).wait_for()
        assert page.url.partition("#")[0] in chat.messages[0]["text"]
        card.get_by_role("button", name="Send a trial message").click()
        card.get_by_text("The trial message was accepted.").wait_for()
        assert any("trial message" in message["text"] for message in chat.messages)
        chat.answers = [(403, {})] * 5
        card.get_by_role("button", name="Send a trial message").click()
        card.get_by_text(re.compile("The trial message to on-call failed: .* answered 403")).wait_for()
        chat.answers = []
        card.get_by_role("button", name="Change").click()
        page.get_by_label("Quiet hours").fill("22:00-07:00")
        page.get_by_role("button", name="Save", exact=True).click()
        card.get_by_text("quiet 22:00-07:00 UTC").wait_for()
        card.get_by_role("button", name="Delete").click()
        card.get_by_role("button", name="Delete").click()
        card.wait_for(state="detached")


def test_an_admin_gives_an_address_and_a_deputy(open_page: Callable[..., Any]) -> None:
    """06/E-9101, E-9102: for a person who has never signed in."""
    page = open_page("notifications")
    page.get_by_role("link", name="People and their addresses").click()
    page.get_by_label("The name of a person").fill("on-holiday")
    page.get_by_role("button", name="Give an address or a deputy").click()
    page.get_by_label("Address").fill("holiday@example.com")
    page.get_by_label("A daily summary").check()
    page.get_by_role("button", name="Save", exact=True).click()
    page.get_by_text("Saved.").wait_for()
    page.get_by_label("Last day").fill(str(date.today() + timedelta(days=30)))
    page.get_by_label("Deputy").fill("stand-in")
    page.get_by_role("button", name="Save the absence").click()
    page.get_by_text("with stand-in as the deputy").wait_for()
    page.get_by_role("button", name="End the absence").click()
    page.get_by_text("with stand-in as the deputy").wait_for(state="detached")
    page.go_back()
    page.get_by_text("holiday@example.com. Messages: a daily summary.").wait_for()
