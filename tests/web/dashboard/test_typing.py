"""Typing in a real browser: no letter is lost, and none is a shortcut."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse import create_workflow_spec
from littlehorse.model import (
    AssignUserTaskRunRequest,
    DeleteWfRunRequest,
    ListUserTaskRunRequest,
    PutUserTaskDefRequest,
    SaveUserTaskRunProgressRequest,
    UserTaskField,
    UserTaskRunId,
    VariableType,
)
from littlehorse.utils import to_variable_value
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import Client, eventually
from tests.web.dashboard.shop import INSPECTION, post

# A hundred characters: first the letters and signs that are shortcuts outside of forms, then ordinary text.
SHORTCUTS = "g a n r x j k / ? . "
HALF = f"""{SHORTCUTS}Boiler 7: 0.4 bar (too low!) - "topped up" & checked; again 9 a.m., ask O'Neill."""
NO_DRAFTS = "[type='radio'], [type='password'], [aria-hidden]"
FORM_TYPES = [VariableType.STR, VariableType.INT, VariableType.DOUBLE, VariableType.BOOL, VariableType.TIMESTAMP]
INPUT_TYPES = [
    *FORM_TYPES, VariableType.BYTES, VariableType.JSON_OBJ, VariableType.JSON_ARR, VariableType.WF_RUN_ID
]  # fmt: skip


def every_input(thread: WorkflowThread) -> None:
    """Declares an input of every type."""
    for kind in INPUT_TYPES:
        thread.add_variable(f"a-{VariableType.Name(kind).lower()}", kind).required()
    thread.declare_array("an-array", str)
    thread.declare_map("a-map", str, int)
    thread.declare_str("a-text").searchable()


@pytest.fixture
def task(shop: Client) -> UserTaskRunId:
    """A user task of `ida` with a field of every type."""
    fields = [UserTaskField(name=VariableType.Name(kind).lower(), type=kind) for kind in FORM_TYPES]
    form = shop.name("every-type")
    shop.stub.PutUserTaskDef(PutUserTaskDefRequest(name=form, fields=fields))
    run = shop.start(shop.deploy("every-form", lambda thread: thread.assign_user_task(form, "ida") and None))
    listed = eventually(lambda: shop.stub.ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id=run.id)).results, "a task")
    return listed[0].id


def unfold(page: Any) -> None:
    """Opens everything that hides a field."""
    folded = page.locator("main details:not([open]):has(.field) > summary")
    while folded.count():
        folded.first.click()


def type_everywhere(page: Any) -> int:
    """Types 200 characters into every field of the page, with a reload in the middle; returns the number of fields.

    A yes or no is chosen, and gets the same characters, which must not change it.
    """
    fields = page.locator(f"main :is(.field, .moment) > :is(textarea, input:not({NO_DRAFTS}))")
    choices = page.locator("main input[type='radio'][value='true']")
    fields.first.wait_for()
    url = page.url
    for half in (1, 2):
        unfold(page)
        # Input may reveal further fields, also folded ones.
        for index in itertools.takewhile(lambda index: index < fields.count(), itertools.count()):
            field = fields.nth(index)
            field.press("Control+End")
            page.keyboard.type(HALF)
            assert page.evaluate("document.activeElement.id") == field.get_attribute("id")
            unfold(page)
        for choice in choices.all():
            choice.check()
            choice.focus()
            page.keyboard.type(HALF)
        # The focus is outside of all fields, as after a click beside them.
        page.locator("main h1, main h2").first.click()
        page.keyboard.type(SHORTCUTS)
        assert [field.input_value() for field in fields.all()] == [HALF * half] * fields.count()
        assert all(choice.is_checked() for choice in choices.all())
        assert page.url == url
        if half == 1:
            number = fields.count()
            page.reload()
            fields.nth(number - 1).wait_for()
    return int(fields.count() + choices.count())


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_user_task_takes_every_letter(open_page: Callable[..., Any], task: UserTaskRunId) -> None:
    """All types of fields, and the comment."""
    page = open_page(f"inbox?run={task.wf_run_id.id}&task={task.user_task_guid}", user="ida")
    assert type_everywhere(page) == len(FORM_TYPES) + 1


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_start_form_takes_every_letter(open_page: Callable[..., Any], shop: Client) -> None:
    """All types of inputs, also optional and composite ones, and the id, zone, dates and replacement of a schedule."""
    name = shop.name("inputs")
    create_workflow_spec(Workflow(name, every_input), shop.config)
    page = open_page(f"workflow?name={name}")
    unfold(page)
    for add in page.locator("main form").get_by_role("button", name="Add").all():
        add.click()  # an item of the array, and a key and a value of the map
    files = page.locator("main input[type='file']").count()  # bytes are uploaded, not typed
    assert (files, type_everywhere(page) + files) == (1, len(INPUT_TYPES) + 4 + 6)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("address", "fields"), [("events", 2), ("run?id=back-4714", 1), ("inbox", 2), ("notifications", 9)]
)
@pytest.mark.timeout(600)
def test_other_forms_take_every_letter(open_page: Callable[..., Any], address: str, fields: int) -> None:
    """Events with and without a key, the name of the user, and receivers of notifications."""
    page = open_page(address)
    if address.startswith("run"):
        page.get_by_role("button", name="Send the event").click()
    assert type_everywhere(page) == fields


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_corrections_take_every_letter(open_page: Callable[..., Any], shop: Client) -> None:
    """A variable of the run, and one of a new run from its step."""
    name = shop.deploy("mistyped", lambda thread: thread.wait_for_condition(thread.declare_str("note").is_equal_to("")))
    run = shop.start(name)
    page = open_page(f"run?id={run.id.id}")
    page.get_by_role("combobox", name=re.compile("^Correct")).select_option("note")
    page.get_by_role("button", name="Rerun from here").click()
    page.get_by_label("Change").select_option("note")
    assert type_everywhere(page) == 2
    page.close()
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=run.id))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("address", "label"),
    [
        ("login", "Your token"),
        ("now", "Find a run, a workflow, a task or a value"),
        ("runs?workflow=order", "order-id is"),
        ("definitions", "Name begins with"),
    ],
)
def test_searches_and_secrets_take_every_letter(open_page: Callable[..., Any], address: str, label: str) -> None:
    """They are no drafts: a secret is never stored, and a search begins empty, unless it is part of the address."""
    page = open_page(address)
    field = page.get_by_label(label)
    field.focus()
    page.keyboard.type(2 * HALF)
    assert field.input_value() == 2 * HALF
    assert page.url.partition("#/")[2].startswith(address)
    page.reload()
    field.wait_for()
    assert field.input_value() == (2 * HALF if address == "definitions" else "")


def test_a_draft_survives_other_pages(open_page: Callable[..., Any], shop: Client) -> None:
    """Also the way back, and until it is sent."""
    page = open_page("workflow?name=newsletter")
    page.get_by_label("subject").fill("Half a")
    page.get_by_role("link", name="Runs", exact=True).click()
    page.get_by_role("table", name="Runs, newest first").wait_for()
    page.go_back()
    page.get_by_label("subject").press("End")
    page.keyboard.type(" thought")
    page.get_by_role("button", name="Start", exact=True).click()
    page.get_by_role("heading", name=re.compile("[Nn]o worker polls send-mail")).wait_for()
    run = page.url.partition("id=")[2]
    page.goto(f"{page.url.partition('#')[0]}#/workflow?name=newsletter")
    assert page.get_by_label("subject").input_value() == ""
    page.close()
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id={"id": run}))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("address", "label"),
    [
        ("events", "Key"),
        ("events", "Content"),
        ("run?id=back-4714", "Content of parcel-arrived"),
        ("inbox", "Your name"),
    ],
)
def test_every_form_has_a_draft(open_page: Callable[..., Any], address: str, label: str) -> None:
    """It survives another page, the way back, and a reload."""
    page = open_page(address)
    if address.startswith("run"):
        page.get_by_role("button", name="Send the event").click()
    field = page.get_by_role("textbox", name=label)
    field.fill("Half a thought")
    page.get_by_role("link", name="Definitions", exact=True).click()
    page.get_by_role("heading", name="Definitions", exact=True).wait_for()
    page.go_back()
    field.wait_for()
    assert field.input_value() == "Half a thought"
    page.reload()
    field.wait_for()
    assert field.input_value() == "Half a thought"


def test_a_draft_is_not_folded_away(open_page: Callable[..., Any]) -> None:
    """The form would send it unseen. A field also stays open when its text is deleted."""
    page = open_page("notifications")
    page.get_by_label("E-mail addresses or a URL").fill("ann@example.com")
    unfold(page)
    field = page.get_by_label("Client id")
    field.fill("mailer")
    page.reload()
    page.get_by_label("SMTP server").wait_for()
    assert (field.input_value(), field.is_visible()) == ("mailer", True)
    field.fill("")
    page.keyboard.type("other")
    assert (field.input_value(), field.is_visible()) == ("other", True)


@pytest.mark.slow
def test_a_text_area_grows(open_page: Callable[..., Any]) -> None:
    """The user sees all of a long text, without scrolling in it."""
    page = open_page("workflow?name=newsletter")
    field = page.get_by_label("subject")
    field.focus()
    before = field.bounding_box()["height"]
    for line in range(8):
        page.keyboard.type(f"line {line}")
        page.keyboard.press("Enter")
    assert field.input_value().count("\n") == 8
    assert field.bounding_box()["height"] > 3 * before
    assert field.evaluate("field => field.scrollHeight <= field.clientHeight")


def saved_task(shop: Client, user: str, **results: Any) -> UserTaskRunId:
    """Returns a parcel that waits for `user`, with saved answers."""
    run = shop.start("parcel-back", **{"order-id": f"order-of-{user}"})
    post(shop, run.id.id)
    listed = eventually(lambda: shop.stub.ListUserTaskRuns(ListUserTaskRunRequest(wf_run_id=run.id)).results, "a task")
    shop.stub.AssignUserTaskRun(AssignUserTaskRunRequest(user_task_run_id=listed[0].id, user_id=user))
    values = {name: to_variable_value(value) for name, value in results.items()}
    save = SaveUserTaskRunProgressRequest(user_task_run_id=listed[0].id, user_id=user, results=values)
    shop.stub.SaveUserTaskRunProgress(save)
    return listed[0].id


@pytest.mark.slow
def test_line_ends_of_an_edited_text_stay(open_page: Callable[..., Any], shop: Client) -> None:
    """Browsers convert those of Windows."""
    task = saved_task(shop, "gil", condition="dented\r\nwet", tins=1)
    page = open_page(f"inbox?run={task.wf_run_id.id}&task={task.user_task_guid}", user="gil")
    page.get_by_label("What does it look like?").press("Control+End")
    page.keyboard.type("!")
    page.get_by_role("button", name="Done", exact=True).last.click()
    page.get_by_role("status").get_by_text("is done.").wait_for()
    assert shop.stub.GetUserTaskRun(task).results["condition"].str == "dented\r\nwet!"


@pytest.mark.slow
def test_an_answer_can_be_cleared(open_page: Callable[..., Any], shop: Client) -> None:
    """A yes or no as well; an empty text is another answer than none."""
    task = saved_task(shop, "hal", **{"condition": "", "tins": 1, "pay-back": True})
    page = open_page(f"inbox?run={task.wf_run_id.id}&task={task.user_task_guid}", user="hal")
    page.get_by_role("button", name="Clear").click()
    empty_text = page.get_by_role("button", name="Empty text")
    assert empty_text.get_attribute("aria-pressed") == "true"
    page.get_by_role("button", name="Save for later").click()
    page.get_by_text("Saved.").wait_for()
    assert set(shop.stub.GetUserTaskRun(task).results) == {"condition", "tins"}
    empty_text.click()
    page.get_by_role("button", name="Done", exact=True).last.click()
    page.get_by_text("“What does it look like?” is needed.").wait_for()
    page.close()
    shop.stub.DeleteWfRun(DeleteWfRunRequest(id=task.wf_run_id))


def test_a_time_is_shown_as_it_was_entered(open_page: Callable[..., Any], shop: Client, task: UserTaskRunId) -> None:
    """In the time zone of the page, which is the browser's or UTC."""
    page = open_page(
        f"inbox?run={task.wf_run_id.id}&task={task.user_task_guid}", user="ida", timezone_id="America/New_York"
    )
    when = page.get_by_label("timestamp")
    when.fill("24 Dec 2026 2:30 pm")
    page.get_by_role("button", name="Save for later").click()
    page.get_by_text("Saved.").wait_for()
    results = eventually(lambda: shop.stub.GetUserTaskRun(task).results, "it is saved")
    assert results["timestamp"].utc_timestamp.ToJsonString() == "2026-12-24T19:30:00Z"
    page.reload()
    page.get_by_label("timestamp").wait_for()
    assert when.input_value() == "2026-12-24 14:30"
    page.get_by_role("combobox", name="Times").select_option("utc")
    assert when.input_value() == "2026-12-24 19:30"


@pytest.mark.slow
def test_the_next_form_says_what_was_saved(open_page: Callable[..., Any], shop: Client) -> None:
    """Quick users never open a task that is finished, although the list on the page still has it."""
    tasks = [saved_task(shop, "kim", condition=f"case {number}", tins=number) for number in range(3)]
    page = open_page("inbox?list=mine", user="kim")
    page.get_by_role("link", name=re.compile(INSPECTION.replace("-", " "), re.IGNORECASE)).first.click()
    answer = page.get_by_label("What does it look like?")
    for number in range(3):
        answer.wait_for()
        assert (answer.input_value(), answer.is_enabled()) == (f"case {number}", True)
        page.get_by_role("button", name="Done", exact=True).last.click()
        page.get_by_role("status").get_by_text(f"Saved: case {number}").wait_for()
    page.get_by_text("No task is assigned to you.").wait_for()
    for task in tasks:
        shop.wait(task.wf_run_id)
