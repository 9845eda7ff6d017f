"""An answer arrives as its author saw it, and a page's change counts once, in a real browser (06/E-7900, 06/E-7901)."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse.client import Client, Run
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.forms import workflows
from tests.web.dashboard.forms.conftest import open_task

OpenPage = Callable[..., Any]
SAVE = "**/api/form/SaveUserTaskRunProgress*"
CHANGED = "The saved answer has changed since you began."


class Clerk:
    """A person with the form of `count_delivery` on the screen."""

    def __init__(self, open_page: OpenPage, run: Run[str], name: str) -> None:
        self.page = open_page("inbox?run={}&task={}".format(*open_task(run).id.split("/")), user=name)
        self.form = self.page.locator("article form").first
        self.form.get_by_label("Quantity").first.wait_for()

    def lines(self) -> list[str]:
        """Returns the lines on the screen, as the workflow reports them."""
        texts = self.form.locator(".item :is(input[type=text], textarea)").evaluate_all(
            "all => all.map(it => it.value)"
        )
        return [f"{item}={quantity}" for item, quantity in zip(texts[::3], texts[2::3], strict=True)]

    def remove(self, position: int) -> None:
        self.form.get_by_role("button", name=f"Remove Item {position + 1} of Lines").click()

    def enter(self, position: int, quantity: int) -> None:
        self.form.get_by_label("Quantity").nth(position).fill(str(quantity))

    def press(self, button: str) -> None:
        self.page.locator("article").get_by_role("button", name=button, exact=True).last.click()

    def save(self) -> None:
        self.press("Save for later")
        self.form.get_by_text("Saved.").wait_for()


def lose_response(page: Any, address: str, act: Callable[[], object]) -> None:
    """Lets one request arrive, and drops the connection before its response."""

    def drop(route: Any) -> None:
        route.fetch()
        route.abort()

    page.route(address, drop, times=1)
    act()
    page.get_by_text("There is no connection to the server. It may have made the change").wait_for()


def test_a_repeated_save_moves_no_quantity(open_page: OpenPage, client: Client) -> None:
    run = client.start(workflows.count_delivery, "lost save")
    ann = Clerk(open_page, run, "ann")
    ann.remove(0)
    ann.enter(0, 20)
    lose_response(ann.page, SAVE, lambda: ann.press("Save for later"))
    ann.press("Done")
    assert run.result(timeout=DEADLINE_SECONDS) == "B=20 C=3 D=4"


def test_typing_during_a_save_stays_in_its_line(open_page: OpenPage, client: Client) -> None:
    run = client.start(workflows.count_delivery, "slow save")
    ann = Clerk(open_page, run, "ann")
    held: list[Any] = []
    ann.page.route(SAVE, lambda route: held.append(route), times=1)
    ann.remove(0)
    ann.press("Save for later")
    ann.enter(0, 20)
    eventually(lambda: ann.page.evaluate("true") and held, "the request is on its way")
    held[0].continue_()
    ann.form.get_by_text("Saved.").wait_for()
    assert (ann.lines(), ann.page.get_by_text(CHANGED).count()) == (["B=20", "C=3", "D=4"], 0)
    ann.press("Done")
    assert run.result(timeout=DEADLINE_SECONDS) == "B=20 C=3 D=4"


@pytest.mark.parametrize(
    ("choice", "expected"), [("Keep mine", "A=1 B=20 C=3 D=4"), ("Use the saved answer", "B=2 C=3 D=4 torn box")]
)
def test_an_offline_answer_does_not_mix_with_a_colleagues(
    open_page: OpenPage, client: Client, choice: str, expected: str
) -> None:
    run = client.start(workflows.count_delivery, choice)
    ann, bob = Clerk(open_page, run, "ann"), Clerk(open_page, run, "bob")
    ann.page.route("**/api/**", lambda route: route.abort())
    ann.enter(1, 20)
    ann.press("Done")
    ann.page.get_by_text("waits for the connection").wait_for()
    bob.remove(0)
    bob.form.get_by_label("Remark").fill("torn box")
    bob.save()
    bob.press("Give it back")
    bob.press("Give it back")
    bob.form.get_by_role("button", name="Take it").wait_for()
    ann.page.unroute("**/api/**")
    ann.page.get_by_role("button", name="Open it").click()
    assert ann.page.get_by_role("region", name="The saved answer").get_by_label("Remark").input_value() == "torn box"
    assert ann.lines() == ["A=1", "B=20", "C=3", "D=4"]
    ann.press(choice)
    ann.press("Done")
    assert run.result(timeout=DEADLINE_SECONDS) == expected


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 5))])
def test_the_workflow_gets_what_was_on_the_screen(open_page: OpenPage, client: Client, seed: int) -> None:
    """Two tabs of one person edit and save in turn, without seeing each other's saves in time."""
    chance = random.Random(seed)
    run = client.start(workflows.count_delivery, f"generated {seed}")
    clerks = [Clerk(open_page, run, "ann") for _ in range(2)]
    for step in range(6):
        clerk = chance.choice(clerks)
        clerk.enter(chance.randrange(len(clerk.lines()) - 1), 10 + step)
        if len(clerk.lines()) > 2 and chance.random() < 0.5:
            clerk.remove(chance.randrange(len(clerk.lines())))
        if chance.random() < 0.5:
            lose_response(clerk.page, SAVE, lambda clerk=clerk: clerk.press("Save for later"))
    last = chance.choice(clerks)
    last.enter(0, 99)
    shown = last.lines()
    with last.page.expect_response("**/api/form/CompleteUserTaskRun*") as sent:
        last.press("Done")
    if not sent.value.ok:
        last.press("Keep mine")
        last.press("Done")
    assert run.result(timeout=DEADLINE_SECONDS).split() == shown


def save_badly(clerk: Clerk, chance: random.Random) -> None:
    """Saves with a lost request, a lost response, or a delay during which the person keeps typing."""
    mishap = chance.choice(["request", "response", "delay"])
    if mishap == "response":
        lose_response(clerk.page, SAVE, lambda: clerk.press("Save for later"))
        return
    held: list[Any] = []
    clerk.page.route(SAVE, lambda route: held.append(route), times=1)
    clerk.press("Save for later")
    eventually(lambda: clerk.page.evaluate("true") and held, "the request is on its way")
    clerk.enter(chance.randrange(len(clerk.lines())), chance.randint(50, 90))
    held[0].abort() if mishap == "request" else held[0].continue_()
    clerk.form.locator("button:enabled", has_text="Save for later").wait_for()


def press_until_accepted(clerk: Clerk, chance: random.Random, button: str, rpc: str) -> list[str]:
    """Presses a button, and decides at random if the page shows a conflict. Returns the lines that it has shown."""
    for _ in range(2):
        shown = clerk.lines()
        with clerk.page.expect_response(f"**/api/form/{rpc}*") as sent:
            clerk.press(button)
        if sent.value.ok:
            return shown
        clerk.press(chance.choice(["Keep mine", "Use the saved answer"]))
        clerk.page.get_by_role("region", name="The saved answer").wait_for(state="detached")
    raise AssertionError("the page refuses the answer again")


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 5))])
def test_two_people_hand_in_what_they_see(open_page: OpenPage, client: Client, seed: int) -> None:
    """Both have begun to edit. They hand the form to each other, while requests and responses are delayed and lost."""
    chance = random.Random(seed)
    run = client.start(workflows.count_delivery, f"handed over {seed}")
    clerks = {name: Clerk(open_page, run, name) for name in ("ann", "bob")}
    clerks["bob"].enter(chance.randrange(4), 42)
    holder, colleague = "ann", "bob"
    for turn in range(chance.randint(2, 3)):
        clerk = clerks[holder]
        clerk.enter(chance.randrange(len(clerk.lines())), 10 + turn)
        if len(clerk.lines()) > 2 and chance.random() < 0.7:
            clerk.remove(chance.randrange(len(clerk.lines())))
        save_badly(clerk, chance)
        clerk.enter(0, 20 + turn)
        press_until_accepted(clerk, chance, "Save for later", "SaveUserTaskRunProgress")
        clerk.form.get_by_text("Saved.").wait_for()
        clerk.press("Hand over")
        clerk.page.get_by_label("Colleague").fill(colleague)
        clerk.press("Hand it over")
        clerk.press(f"Hand it to {colleague} anyway")  # the group is new, so nobody has answered one of its tasks
        clerk.page.get_by_text("You have handed it to").wait_for()
        clerks[colleague].page.evaluate("dispatchEvent(new Event('online'))")  # refreshes the page's views
        clerks[colleague].page.get_by_text(f"{holder} has handed this task to you.").wait_for()
        holder, colleague = colleague, holder
    clerks[holder].enter(0, 99)
    shown = press_until_accepted(clerks[holder], chance, "Done", "CompleteUserTaskRun")
    assert run.result(timeout=DEADLINE_SECONDS).split() == shown


def test_a_refusal_of_an_earlier_queued_answer_is_shown(open_page: OpenPage, client: Client) -> None:
    """The page has moved on by the time that the workflow refuses it."""
    run = client.start(workflows.review, "queued refusal")
    page = open_page("inbox?run={}&task={}".format(*open_task(run).id.split("/")), user="ann")
    page.get_by_label("reject").check()
    page.route("**/api/**", lambda route: route.abort())
    page.get_by_role("button", name="Done", exact=True).last.click()
    page.get_by_text("waits for the connection").wait_for()
    page.evaluate("location.hash = '#/workflows'")
    page.get_by_role("heading", name="Your tasks").wait_for(state="detached")
    page.unroute("**/api/**")
    page.evaluate("location.hash = '#/inbox'")
    page.get_by_role("alert").filter(has_text="was not accepted").get_by_role("link", name="Open it").click()
    page.get_by_text("Your answer was not accepted.").wait_for()
    run.cancel()


def test_a_name_for_the_inbox_ends_with_its_login(open_page: OpenPage, client: Client) -> None:
    page = open_page("inbox", user="fay")
    page.get_by_role("button", name="fay").wait_for()
    page.evaluate("localStorage.setItem('who-chosen-by', 'another login')")
    page.reload()
    page.locator("main form").wait_for()
    assert page.get_by_role("button", name="fay").count() == 0


def test_either_of_two_awaited_events_can_be_sent(open_page: OpenPage, client: Client) -> None:
    run = client.start(workflows.await_both)
    eventually(lambda: run.waits_for("opinion") and run.waits_for("verdict"), "both waits")
    page = open_page(f"run?id={run.id}")
    page.get_by_role("button", name="Send verdict").click()
    page.get_by_label("Content of verdict").fill("second")
    page.get_by_role("button", name="Send it").click()
    run.send_event("opinion", "first")
    assert run.result(timeout=DEADLINE_SECONDS) == ["first", "second"]


def test_the_form_of_a_schedule_takes_enter_and_has_its_dates(open_page: OpenPage, client: Client) -> None:
    schedule = client.schedule(workflows.approve_twice, cron="0 0 1 1 *", key="entered")
    page = open_page("workflow?name=approve-twice")
    card = page.get_by_role("listitem").filter(has_text="entered")
    card.get_by_role("button", name="Change").click()
    card.get_by_role("button", name="Cancel").click()
    card.get_by_role("button", name="Change").click()
    card.get_by_label("Last date").fill("2020-01-31")
    card.get_by_label("Last date").press("Enter")
    card.get_by_text("It has ended. It applied until 2020-01-31.").wait_for()
    schedule.delete()


def test_a_draft_that_the_browser_cannot_store_says_so(open_page: OpenPage, client: Client) -> None:
    ann = Clerk(open_page, client.start(workflows.count_delivery, "full storage"), "ann")
    ann.page.evaluate(
        "for (let size = 1 << 22, n = 0; size; ) "
        "try { localStorage.setItem(n++, 'x'.repeat(size)) } catch { size >>= 1 }"
    )
    ann.enter(0, 20)
    ann.form.get_by_text("This browser cannot store what you have entered.").wait_for()


def test_a_repeated_comment_counts_once(open_page: OpenPage, client: Client) -> None:
    run = client.start(workflows.count_delivery, "comment")
    ann = Clerk(open_page, run, "ann")
    box = ann.page.get_by_label("Your comment")
    box.fill("Two boxes are wet")
    lose_response(ann.page, "**/api/rpc/ChangeInboxTask*", lambda: ann.press("Comment"))
    ann.press("Comment")
    eventually(lambda: not box.input_value(), "the comment is confirmed")
    ann.page.reload()
    ann.page.get_by_text("Two boxes are wet").first.wait_for()
    assert ann.page.get_by_text("Two boxes are wet").count() == 1


def test_a_repeated_start_counts_once(open_page: OpenPage, client: Client) -> None:
    page = open_page("workflow?name=sign")
    page.get_by_role("textbox", name="group").fill("started twice")
    start = page.locator("form.start").get_by_role("button", name="Start")
    lose_response(page, "**/api/form/RunWf*", start.click)
    start.click()
    page.wait_for_url("**/run?id=*")
    open_task(client.run_by_id(page.url.rpartition("id=")[2]))
    assert len(list(client.user_tasks(group="started twice"))) == 1


def test_an_event_does_not_answer_the_next_wait(open_page: OpenPage, client: Client) -> None:
    run = client.start(workflows.approve_twice)
    eventually(lambda: run.waits_for("opinion"), "the wait")
    page = open_page(f"run?id={run.id}")
    page.get_by_role("button", name="Send the event").click()
    page.get_by_label("Content of opinion").fill("meant for the first")
    page.route("**/api/view/**", lambda route: route.abort())
    run.send_event("opinion", "first")
    page.get_by_role("button", name="Send it").click()
    page.get_by_text("This wait has ended meanwhile").wait_for()
    page.unroute("**/api/view/**")
    page.get_by_role("button", name="Send the event").click()
    page.get_by_label("Content of opinion").fill("second")
    page.get_by_role("button", name="Send it").click()
    assert run.result(timeout=DEADLINE_SECONDS) == ["first", "second"]
