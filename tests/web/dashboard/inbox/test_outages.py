"""The inbox without a connection, behind a proxy without its backend, and after a login has expired."""

from __future__ import annotations

import re
from typing import Any

import pytest

from littlehorse.model import DONE, CancelUserTaskRunRequest, UserTaskRunId
from tests.server.security.callers import ADMIN, acls
from tests.support.driver import eventually
from tests.web.dashboard.inbox.office import Team, finish, link_to

HTML, JSON = "text/html", "application/json"
# Responses that are not the dashboard's: of nginx, a gateway, a proxy without a route, and the network of a hotel.
OUTAGES = [
    (502, HTML, "<h1>502 Bad Gateway</h1>"),
    (502, JSON, '{"error": "Bad Gateway", "message": "no upstream"}'),
    (404, "text/plain", "404 page not found"),
    (200, HTML, "<h1>Accept our terms</h1>"),
]


def note_of(team: Team, task: UserTaskRunId) -> str:
    """Waits until a task is done, and returns its note."""
    eventually(lambda: team.office.call("GetUserTaskRun", task).status == DONE, "the answer arrives")
    return str(team.office.call("GetUserTaskRun", task).results["note"].str)


@pytest.mark.slow
def test_a_response_of_a_proxy_is_an_outage(team: Team) -> None:
    """Neither a refusal nor a confirmation: the answer is sent again after each of them."""
    task = team.add_task("Acme")
    page = team.open(address=link_to(task))
    page.get_by_label("Note", exact=True).wait_for()
    responses = list(OUTAGES)

    def answer(route: Any) -> None:
        status, content_type, body = responses[0] if responses else OUTAGES[0]
        route.fulfill(status=status, content_type=content_type, body=body)
        if route.request.method == "POST" and responses:
            responses.pop(0)

    page.route("**/api/**", answer)
    finish(page, "fine")
    page.get_by_text("is saved on this device.").wait_for()
    page.get_by_text("The server is not available.").wait_for()
    eventually(lambda: page.evaluate("dispatchEvent(new Event('online'))") and not responses, "it is sent again")
    page.get_by_text("waits for the connection").wait_for()
    page.unroute("**/api/**")
    page.locator(".saved").get_by_text("is done.").wait_for()
    assert note_of(team, task) == "fine"


def test_the_page_says_that_it_is_offline_and_claims_nothing(team: Team) -> None:
    """An incomplete form is not queued. An answer that is refused later is shown, with what was entered."""
    task = team.add_task("Acme")
    page = team.open(address=link_to(task))
    page.get_by_label("Note", exact=True).wait_for()
    page.context.set_offline(True)
    page.get_by_text("You are offline.").wait_for()
    page.locator("article").get_by_role("button", name="Done").click()
    page.get_by_text("“Note” is needed.").wait_for()
    finish(page, "too late")
    page.locator(".saved").get_by_text("There may be more tasks").wait_for()
    team.office.call("CancelUserTaskRun", CancelUserTaskRunRequest(user_task_run_id=task))
    page.context.set_offline(False)
    page.get_by_role("alert").get_by_text("This task was cancelled.").wait_for()
    assert page.locator(".saved").count() == 0
    page.get_by_text("You are offline.").wait_for(state="detached")
    page.get_by_role("button", name="Open it").click()
    page.locator(".unsent").get_by_text("too late").wait_for()
    assert page.locator(".saved").count() == 0


def test_input_outlasts_its_tab_but_not_the_logout(team: Team) -> None:
    """Phones close tabs at any time."""
    task = team.add_task("Acme")
    first = team.open(address=link_to(task))
    first.get_by_label("Note", exact=True).fill("Half a thought")
    page = first.context.new_page()
    first.close()
    page.goto(f"{team.office.url}{link_to(task)}")
    assert page.get_by_label("Note", exact=True).input_value() == "Half a thought"
    page.get_by_role("button", name="Log out").click()
    page.get_by_role("heading", name="Log in").wait_for()
    assert "thought" not in page.evaluate("JSON.stringify([localStorage, sessionStorage])")


@pytest.mark.slow
def test_an_answer_waits_for_the_next_login_of_its_user(team: Team) -> None:
    """The login of a colleague on this device neither shows nor sends it."""
    task = team.add_task("Acme")
    page = team.open(address=link_to(task))
    page.get_by_label("Note", exact=True).wait_for()
    page.route("**/api/view/**", lambda route: route.abort())
    page.context.clear_cookies()
    finish(page, "from Ann")
    page.get_by_text("This device has 1 unsent answer.").wait_for()
    page.unroute("**/api/view/**")
    team.log_in(page, "bob")
    page.goto(f"{team.office.url}{link_to(task)}")
    assert page.get_by_label("Note", exact=True).input_value() == ""
    assert not re.search("from Ann|waits for the connection", page.locator("#app").text_content())
    page.get_by_role("button", name="Log out").click()
    team.log_in(page, "ann")
    assert note_of(team, task) == "from Ann"
    assert team.office.call("GetUserTaskRun", task).user_id == team.user("ann")


def test_a_tab_does_not_act_for_the_login_of_another_tab(team: Team) -> None:
    """Ann's form is still open when Bob logs in. The answer waits for Ann, and the tab names the new login."""
    task = team.add_task("Acme")
    page = team.open(address=link_to(task))
    page.get_by_label("Note", exact=True).wait_for()
    page.route("**/api/view/**", lambda route: route.abort())
    other = page.context.new_page()
    other.goto(team.office.url)
    other.get_by_role("button", name="Log out").click()
    team.log_in(other, "bob")
    other.close()
    finish(page, "from Ann")
    page.get_by_text(f"{team.user('bob')} has logged in from another tab").wait_for()
    page.get_by_text("This device has 1 unsent answer.").wait_for()
    page.unroute("**/api/view/**")
    page.get_by_role("button", name="Continue with that login").click()
    page.locator(".me").get_by_text(team.user("bob")).wait_for()
    page.goto(f"{team.office.url}{link_to(task)}")
    assert page.get_by_label("Note", exact=True).input_value() == ""
    assert team.office.call("GetUserTaskRun", task).status != DONE


def test_the_next_supervisor_answers_under_the_own_name(team: Team) -> None:
    """Although the previous one in this browser has opened the inbox of somebody else."""
    team.office.callers.put(ADMIN, f"group:{team.group}", acls(("ACL_USER_TASK", "ALL_ACTIONS")))
    task = team.add_task("Acme")
    page = team.open(address="#/inbox")
    page.locator("main").get_by_role("button", name=team.user("ann")).click()
    page.get_by_label("Your name").fill("fay")
    page.get_by_role("button", name="Show my tasks").click()
    page.get_by_role("button", name="fay").wait_for()
    page.get_by_role("button", name="Log out").click()
    team.log_in(page, "bob")
    page.goto(f"{team.office.url}{link_to(task)}")
    finish(page, "checked")
    assert note_of(team, task) == "checked"
    assert team.office.call("GetUserTaskRun", task).user_id == team.user("bob")
