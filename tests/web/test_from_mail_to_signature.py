"""From an e-mail to the signed form, in Chromium, with a real SMTP server and a real OpenID provider."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import pytest
import requests

from tests.server.people import loans
from tests.server.people.post import Post, post_office
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.company import Company, company
from tests.web.dashboard.chromium import chromium

pytestmark = pytest.mark.timeout(400)

DEVICES = ("desk", "phone")
MAIL_SECONDS = 120
"""A second message to a person follows the first after a minute."""


@dataclass(frozen=True)
class Office:
    """The company, and its mail server."""

    company: Company
    post: Post

    def link_to(self, run: str, user: str) -> str:
        """Waits for the e-mail with which a user is told about the form of a run."""

        def links() -> list[str]:
            return [link for mail in self.post.to(user) for link in mail.links if f"run={run}&" in link]

        return eventually(links, "the e-mail arrives", MAIL_SECONDS, pause=0.1)[0]

    def start(self, run: str, user: str) -> None:
        """Asks a user to sign."""
        self.company.lh("rita", f"runs start loan --id {run} --var holder={user} --var customer=Acme --var hours=48")

    def http(self, user: str, path: str, body: object = None) -> requests.Response:
        """Calls the HTTP API."""
        token = self.company.provider.tokens(user)["id_token"]
        with requests.Session() as session:
            session.trust_env, session.headers["Authorization"] = False, f"Bearer {token}"
            url = f"{self.company.url}v1/{path}"
            return session.request("GET" if body is None else "POST", url, json=body, timeout=DEADLINE_SECONDS)


@pytest.fixture(scope="module")
def office(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Office]:
    """An admin has set up the messages with one command."""
    groups = {f"{name}-{device}": ["staff"] for name in ("ann", "bob", "cem") for device in (*DEVICES, "api")}
    rights = {"staff": "inbox", "applicants": "requester:loan"}
    with (
        post_office() as post,
        company(tmp_path_factory.mktemp("office"), groups | {"rita": ["applicants"]}, rights) as found,
        found.working(Path(loans.__file__)),
    ):
        found.lh(
            "admin", f"notifications put staff ops@example.com --smtp {post.url} --about people --dashboard {found.url}"
        )
        yield Office(found, post)


class Visitor:
    """A new window. At a phone's width, it uses only the keyboard."""

    def __init__(self, browser: Any, device: str, user: str, link: str) -> None:
        self._is_phone = device == "phone"
        size = {"width": 360, "height": 740} if self._is_phone else {"width": 1280, "height": 800}
        self.page = browser.new_context(viewport=size, locale="en-US").new_page()
        self.page.goto(link)
        self.press(self.page.get_by_role("button", name=re.compile("^Log in at")))
        self.type(self.page.get_by_label("Account"), user)
        self.press(self.page.get_by_role("button", name="Sign in"))
        self.page.get_by_role("button", name="Log out", include_hidden=True).wait_for(state="attached")

    def _focus(self, target: Any) -> None:
        target.wait_for()
        assert self.page.evaluate("document.documentElement.scrollWidth <= innerWidth"), "nothing is cut off"
        for _ in range(60):
            if target.evaluate("element => element === document.activeElement"):
                return
            self.page.keyboard.press("Tab")
        raise AssertionError(f"the keyboard does not reach {target}")

    def press(self, target: Any) -> None:
        """Presses a button, or follows a link."""
        if self._is_phone:
            self._focus(target)
            self.page.keyboard.press("Enter")
        else:
            target.click()

    def type(self, target: Any, text: str) -> None:
        """Types into a field."""
        if self._is_phone:
            self._focus(target)
        else:
            target.focus()
        self.page.keyboard.type(text)

    def require_accessible(self) -> None:
        """Checks the page with axe."""
        axe = pytest.importorskip(
            "axe_playwright_python.sync_playwright", reason="needs the package axe-playwright-python"
        )
        result = axe.Axe().run(self.page)
        assert not result.violations_count, result.generate_report()

    def sign(self, words: str) -> None:
        """Checks what the form says, and approves."""
        article = self.page.locator("article")
        article.get_by_text(words).wait_for()
        assert "Acme" in article.inner_text()
        self.press(article.get_by_role("button", name="Approve and sign"))
        self.page.locator(".news .saved").wait_for()


@pytest.mark.parametrize("device", [pytest.param("desk", marks=pytest.mark.slow), "phone"])
def test_the_assignee_and_a_deputy_follow_their_mails_and_sign(office: Office, device: str) -> None:
    """06/E-9100, E-9110, E-9120, E-9121, E-9140."""
    ann, bob, cem = (f"{name}-{device}" for name in ("ann", "bob", "cem"))
    with chromium() as browser:
        *_, leaving = [Visitor(browser, device, user, f"{office.company.url}#/inbox") for user in (ann, bob, cem)]
        office.start(f"own-{device}", ann)
        office.start(f"other-{device}", cem)
        leaving.press(leaving.page.get_by_role("link", name="Messages and absence"))
        leaving.type(leaving.page.get_by_label("Last day"), f"{date.today() + timedelta(days=7):%m%d%Y}")
        leaving.type(leaving.page.get_by_label("Deputy"), bob)
        leaving.press(leaving.page.get_by_role("button", name="Save the absence"))
        leaving.page.get_by_text(f"with {bob} as the deputy").wait_for()
        leaving.require_accessible()
        requester = Visitor(browser, device, "rita", f"{office.company.url}#/cases")
        requester.page.get_by_text(f"Sign off is with {bob}, the deputy of {cem}").wait_for()
        requester.require_accessible()

        Visitor(browser, device, ann, office.link_to(f"own-{device}", ann)).sign(f"You sign as {ann}.")
        Visitor(browser, device, bob, office.link_to(f"other-{device}", bob)).sign(f"as {bob} on behalf of {cem}.")
        requester.page.get_by_text(f"granted by {bob}").wait_for()
    exported = json.loads(office.company.lh("admin", "signatures export --output json"))["signatures"]
    signatures = {it["run"]: (it["signer"], it["actor"]) for it in exported}
    assert (signatures[f"own-{device}"], signatures[f"other-{device}"]) == ((ann, None), (cem, bob))


def test_the_command_line_and_the_http_api_do_the_same(office: Office) -> None:
    """06/E-9102, E-9120, E-9140."""
    lh, last_day = office.company.lh, date.today() + timedelta(days=7)
    assert "bob-api@example.com" in lh("bob-api", "people put --messages none")
    assert "bob-api" in lh("admin", f"people put ann-api --deputy bob-api --away-until {last_day}")
    assert "PERMISSION_DENIED" in office.company.refusal("cem-api", "people put ann-api --back")
    assert office.http("cem-api", "person", {"name": "ann-api", "absence": None}).status_code == 403
    assert re.search(r"ann-api .* bob-api", lh("admin", "people list"))
    assert [it["person"] for it in office.http("bob-api", "person").json()["deputy_for"]] == ["ann-api"]
    for run in ("by-lh", "by-http"):
        office.start(run, "ann-api")
    eventually(lambda: office.http("bob-api", "user-tasks").json()["matches"] == 2, "both forms open")
    forms = {it["run"]: it["user_task"] for it in office.http("bob-api", "user-tasks").json()["user_tasks"]}
    assert lh("rita", "cases list").count("bob-api, the deputy of ann-api") == 2
    assert "did not accept" not in lh(
        "bob-api", f"user-tasks complete {forms['by-lh']} --user bob-api --result approved=true"
    )
    answer = {"answers": {"approved": False}}
    assert office.http("bob-api", f"user-tasks/{forms['by-http']}/complete", answer).status_code == 204

    def outcomes() -> list[str]:
        return [it["outcome"] for it in office.http("rita", "cases").json()["cases"] if it["run"] in forms]

    eventually(lambda: set(outcomes()) == {"granted by bob-api", "rejected by bob-api"}, "both cases end")
    change = {"messages": "daily", "absence": {"until": f"{last_day}T12:00:00Z", "deputy": "cem-api"}}
    changed = office.http("ann-api", "person", change).json()
    assert (changed["messages"], changed["absence"]["deputy"]) == ("daily", "cem-api")
    assert "cem-api" not in lh("ann-api", "people put --back")
