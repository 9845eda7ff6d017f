"""A clerk on a phone, with the right `inbox` and no other."""

from __future__ import annotations

import itertools
import re

import pytest

from littlehorse._web.dashboard.views import inbox
from littlehorse.model import DONE, AssignUserTaskRunRequest
from tests.web.dashboard.inbox.office import Team, finish, link_to


def test_a_clerk_sees_only_the_inbox_and_finishes_a_task_without_a_claim(team: Team) -> None:
    """Whatever page the address names. The task of another group is neither listed nor opened by its link."""
    task, foreign = team.add_task("Acme"), team.add_task("Salaries", group="payroll")
    page = team.open(address="#/servers")
    page.get_by_text("1 task", exact=True).wait_for()
    assert page.url.endswith("#/inbox")
    pages = {link.get_attribute("href").partition("?")[0] for link in page.locator("a").all()}
    assert pages == {"#/inbox", "#/personal"}
    page.get_by_role("link", name=re.compile("Acme")).click()
    page.get_by_label("Note", exact=True).wait_for()
    assert not re.search("run|workflow|thread|json", page.locator("#app").text_content(), re.IGNORECASE)
    finish(page, "fine")
    page.locator(".saved").get_by_text("That was your last task.").wait_for()
    done = team.office.call("GetUserTaskRun", task)
    assert (done.status, done.user_id, done.results["note"].str) == (DONE, team.user("ann"), "fine")
    team.add_task("Latecomer")
    page.locator(".saved").get_by_text("1 task is still to do.").wait_for()
    page.goto(f"{team.office.url}{link_to(foreign)}")
    page.get_by_role("heading", name="This task is not for you").wait_for()
    assert "Salaries" not in page.locator("#app").text_content()


@pytest.mark.slow
def test_a_deadline_is_not_rounded_down_by_a_day(team: Team) -> None:
    team.add_task("Acme", "urgent")
    team.add_task("Bolt", "patient")
    page = team.open()
    page.get_by_text("Bolt").wait_for()
    assert page.locator(".tasks .due time").all_inner_texts() == ["in 59 min", "in 2 d 23 h"]


@pytest.mark.slow
def test_the_most_urgent_task_is_on_top_of_all_pages(team: Team, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each task is on one page, the search covers all of them, and the numbers are those of the whole list."""
    monkeypatch.setattr(inbox, "TASKS_MAX", 4)
    suppliers = [f"Supplier {letter}" for letter in "ABCDEFGHIJ"]
    for supplier in suppliers:
        team.add_task(supplier, "urgent" if supplier.endswith("G") else "routine")
    page = team.open()
    page.get_by_text("4 of 10 tasks, most urgent first").wait_for()
    page.get_by_role("button", name="To do 10").wait_for()
    listed = page.locator(".tasks .about").all_inner_texts()
    for first, summary in (("Supplier D", "4 of 10 tasks, continued"), ("Supplier I", "2 of 10 tasks, continued")):
        page.get_by_role("link", name="Next page").click()
        page.get_by_text(first).wait_for()
        page.get_by_text(summary).wait_for()
        listed += page.locator(".tasks .about").all_inner_texts()
    assert (listed[0], sorted(listed)) == ("Supplier G", suppliers)
    assert page.get_by_role("link", name="Next page").count() == 0
    page.get_by_label("Search tasks").press_sequentially("supplier j")
    page.get_by_text("1 match", exact=True).wait_for()
    page.get_by_role("link", name=re.compile("Supplier J")).click()
    finish(page, "fine")
    page.locator(".saved").get_by_text("9 tasks are still to do.").wait_for()
    page.get_by_text("No task in this list matches supplier j.").wait_for()


@pytest.mark.slow
def test_the_input_stays_when_a_colleague_was_faster(team: Team) -> None:
    """The colleague keeps the task."""
    task = team.add_task("Acme")
    page = team.open(address=link_to(task))
    page.get_by_label("Note", exact=True).wait_for()
    page.route("**/api/view/**", lambda route: route.abort())
    claim = AssignUserTaskRunRequest(user_task_run_id=task, user_id="bob", user_group=team.group)
    team.office.call("AssignUserTaskRun", claim)
    finish(page, "a long thought")
    page.get_by_text("This task was taken by bob. Your input was not accepted.").wait_for()
    page.unroute("**/api/view/**")
    # After a slow response, the page has gone on to the list.
    page.goto(f"{team.office.url}{link_to(task)}")
    page.get_by_text("bob is working on it.").wait_for()
    page.locator(".unsent").get_by_text("a long thought").wait_for()
    assert page.get_by_role("button", name="Take it over").count() == 0
    assert team.office.call("GetUserTaskRun", task).user_id == "bob"


def test_a_clerk_takes_comments_and_returns_a_task(team: Team) -> None:
    """All with the one right."""
    task = team.add_task("Acme")
    page = team.open(address=link_to(task))
    page.get_by_role("button", name="Take it").click()
    page.get_by_role("button", name="Give it back").wait_for()
    assert team.office.call("GetUserTaskRun", task).user_id == team.user("ann")
    page.get_by_label("Your comment").fill("Ask the driver")
    page.get_by_role("button", name="Comment").click()
    page.locator(".comments").get_by_text("Ask the driver").wait_for()
    for _ in ("asks", "confirms"):
        page.get_by_role("button", name="Give it back").click()
    page.get_by_role("button", name="Take it").wait_for()


def test_a_person_without_rights_learns_what_to_ask_for(team: Team) -> None:
    """Instead of the errors of the operators' pages."""
    page = team.open(groups=["visitors"])
    page.get_by_text(f"logged in as {team.user('ann')} with the groups visitors").wait_for()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_axe_finds_nothing(team: Team) -> None:
    """In the list, in a task and without a connection; wide and narrow, light and dark."""
    axe = pytest.importorskip("axe_playwright_python.sync_playwright", reason="needs the package axe-playwright-python")
    task = team.add_task("Unbreakable" * 12, "urgent")
    page = team.open()
    findings = []
    for address, text in (("#/inbox", "1 task"), (link_to(task), "Save for later"), (link_to(task), "You are offline")):
        page.goto(f"{team.office.url}{address}")
        page.context.set_offline("offline" in text)
        page.locator("main :visible").get_by_text(text).first.wait_for()
        for theme, width in itertools.product(("light", "dark"), (1280, 320)):
            page.emulate_media(color_scheme=theme)
            page.set_viewport_size({"width": width, "height": 800})
            result = axe.Axe().run(page, options={"resultTypes": ["violations"]})
            findings += [result.generate_report()] if result.violations_count else []
            assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), (text, width)
    assert not findings, "\n".join(findings)
