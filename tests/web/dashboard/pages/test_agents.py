"""People read conversations, and correct the calls of agents."""

from __future__ import annotations

import json
import random
from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._text.agent_notes import format_call, format_question
from littlehorse._web.dashboard.conversation import last_page
from littlehorse.agents.agent_workflow import approval_form, question_form
from littlehorse.model import PutUserTaskDefRequest, UserTaskRunId, UserTaskRunStatus, VariableValue
from tests.support.driver import Client, eventually

LETTER = "Dear Ms Müller,\n\n" + "We are sorry about the <b>delay</b>. " * 70 + "\n\nWe will pay you 9000 euros.\n"


def test_a_conversation_opens_at_its_end(open_page: Callable[..., Any], shop: Client) -> None:
    """11/E-5640: all 300 turns can be reached, and markup stays text."""
    messages = []
    for turn in range(1, 301):
        messages.append({"role": "user", "content": f"Where is <i>parcel</i> {turn}?"})
        messages.append({"role": "assistant", "content": "It left our store on time. " * 20 + f"\n\nEnd of {turn}."})
    name = shop.deploy("chat", lambda thread: thread.declare_json_arr("messages") and None)
    page = open_page(f"run?id={shop.run(name, messages=messages).id.id}")
    chat = page.get_by_role("region", name="Conversation in messages")
    chat.get_by_text("End of 300.").wait_for()
    assert chat.locator("ol").evaluate("list => list.scrollHeight - list.scrollTop - list.clientHeight") < 2
    for button, first in (("Earlier", 561), ("First", 1), ("Later", 21), ("Latest", 581)):
        chat.get_by_role("button", name=button, exact=True).click()
        chat.get_by_text(f"Messages {first} to {first + 19} of 600").wait_for()
        assert chat.locator("li p[dir]").all_text_contents() == [each["content"] for each in messages[first - 1 :][:20]]


def open_form(shop: Client, form: PutUserTaskDefRequest, notes: str) -> UserTaskRunId:
    """Returns a user task like that of an agent."""
    shop.stub.PutUserTaskDef(form)
    name = shop.deploy(
        form.name,
        lambda thread: thread.assign_user_task(form.name, "editor").with_notes(thread.declare_str("text")) and None,
    )
    return UserTaskRunId(wf_run_id=shop.start(name, text=notes).id, user_task_guid="0-1")


def finish(page: Any, shop: Client, id: UserTaskRunId, field: str) -> object:
    """Sends a form, and returns the JSON in one of its results."""
    page.get_by_role("article").get_by_role("button", name="Done", exact=True).click()
    eventually(lambda: shop.stub.GetUserTaskRun(id).status == UserTaskRunStatus.DONE, "the answer has arrived")
    return json.loads(shop.stub.GetUserTaskRun(id).results[field].str or "null")


@pytest.mark.parametrize(
    "changes", [{"to": "ada@example.com", "cents": 90}, pytest.param(None, marks=pytest.mark.slow)]
)
def test_an_approver_edits_arguments(open_page: Callable[..., Any], shop: Client, changes: Any) -> None:
    """11/E-5623: only changed arguments are sent."""
    arguments = {
        "body": LETTER,
        "to": "press@example.com",
        "cents": 900,
        "rate": 0.1,
        "copy": None,
        "note": "",
        "tags": ["a"],
    }
    id = open_form(shop, approval_form("clerk"), format_call("send_letter", arguments))
    page = open_page(f"inbox?run={id.wf_run_id.id}&task=0-1", user="editor")
    assert page.get_by_label("Body").input_value() == LETTER
    assert page.get_by_label("Body").evaluate("field => field.scrollHeight - field.clientHeight") < 2
    for name, value in (changes or {}).items():
        page.get_by_role("textbox", name=name.title(), exact=True).fill(str(value))
    page.get_by_label("Yes").check()
    assert repr(finish(page, shop, id, "arguments")) == repr(changes)


@pytest.mark.slow
def test_a_question_has_the_fields_of_its_schema(open_page: Callable[..., Any], shop: Client) -> None:
    """11/E-5623."""
    id = open_form(shop, question_form("clerk"), format_question("Publish?", {"type": "boolean"}))
    page = open_page(f"inbox?run={id.wf_run_id.id}&task=0-1", user="editor")
    page.get_by_label("No", exact=True).check()
    assert finish(page, shop, id, "answer") is False


def test_any_json_is_either_a_conversation_or_left_alone() -> None:
    """11/E-5640: a list of people with roles is not a conversation."""
    assert last_page(VariableValue(json_arr='[{"role": "user", "name": "ada"}]')) is None
    assert last_page(VariableValue(json_arr="[{")) is None
    dice = random.Random(1)
    words = ["role", "type", "content", "parts", "tool_calls", "function", "arguments", "tool", "tool_use", "name"]

    def generate(depth: int) -> object:
        items = [generate(depth - 1) for _ in range(3)] if depth else []
        return dice.choice([None, 1, dice.choice(words), items, {dice.choice(words): each for each in items}])

    for _ in range(1000):
        page = last_page(VariableValue(json_arr=json.dumps([{"role": "user", "content": generate(3)}])))
        assert page is not None
        assert all(isinstance(text, str) for part in page["messages"][0] for text in part.values())
