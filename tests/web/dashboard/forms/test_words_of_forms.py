"""A form speaks of its fields by their titles, and asks before a hand-over to an unknown name."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from datetime import date
from typing import Annotated, Any

import pytest
from pydantic import AfterValidator, BaseModel, model_validator

from littlehorse._values.passing.entrances import read_entering_content
from littlehorse._web.dashboard.forms.fields import fields_of
from littlehorse._web.dashboard.forms.refused_answers import refusal_of_answer
from littlehorse.client import Client, Run
from littlehorse.exceptions import SerdeException
from tests.support.driver import DEADLINE_SECONDS
from tests.web.dashboard.forms import workflows
from tests.web.dashboard.forms.conftest import open_task
from tests.web.dashboard.forms.workflows import Offer, Position

OpenPage = Callable[..., Any]
ROUND = "round it to 5 cents; the till has no others."


def even(number: int) -> int:
    if number % 2:
        raise ValueError("it must be even")
    return number


class Whole(BaseModel):
    pairs: int

    @model_validator(mode="after")
    def _refuse(self) -> Whole:
        raise ValueError("Note: ask the buyer first!")


@dataclass
class Checked:
    pairs: int

    def __post_init__(self) -> None:
        even(self.pairs)


@dataclass
class Marked:
    pairs: Annotated[int, AfterValidator(even)]


FIELDS = fields_of(
    {
        "properties": {
            "pairs": {"type": "integer"},
            "positions": {"type": "array", "items": Position.model_json_schema()},
        }
    },
    in_words=True,
)


@pytest.mark.parametrize(
    ("form", "answer", "text", "paths"),
    [
        (Whole, {"pairs": 1}, "Note: ask the buyer first!", []),
        (Checked, {"pairs": 1}, "It must be even.", []),
        (Marked, {"pairs": 1}, "“Pairs”: it must be even.", ["pairs"]),
        (
            Offer,
            {"positions": [{"unit_price": price} for price in (1, 5, 2)]},
            f"“Unit Price”: {ROUND}\n“Unit Price”: {ROUND}",
            ["positions/0/unit_price", "positions/2/unit_price"],
        ),
    ],
)
def test_a_refusal_has_only_the_words_of_its_validator(form: type, answer: object, text: str, paths: list[str]) -> None:
    """06/E-8281: for the errors that the workflow gets when it reads an answer."""
    with pytest.raises(SerdeException) as raised:
        read_entering_content(answer, form, "The previous answer")
    refusal = refusal_of_answer(str(raised.value), FIELDS)
    assert (refusal.text, list(refusal.problems)) == (text, paths)


@pytest.mark.parametrize(
    ("remark", "text"),
    [
        ("The previous answer was refused at pairs: *****", "“Pairs”: it is not valid."),
        ("The previous answer was refused: *****", "It is not valid."),
        ("The previous answer was refused: PermissionError('over the budget')", "Over the budget."),
    ],
)
def test_masked_answers_and_other_exceptions_get_a_sentence(remark: str, text: str) -> None:
    """06/E-8281"""
    assert refusal_of_answer(remark, FIELDS).text == text


def page_of_form(open_page: OpenPage, run: Run[Any], user: str) -> Any:
    return open_page("inbox?run={}&task={}".format(*open_task(run).id.split("/")), user=user)


def test_a_refused_field_is_named_and_marked(open_page: OpenPage, client: Client) -> None:
    """06/E-8281: until the user changes it."""
    run = client.start(workflows.buy, date(2030, 1, 1), Position(unit_price=5))
    page = page_of_form(open_page, run, "ann")
    page.get_by_label("Unit price").nth(1).fill("7")
    page.get_by_role("button", name="Done", exact=True).last.click()
    returned = page.locator(".returned").inner_text()
    assert returned == f"Your answer was not accepted.\n“Unit price”: {ROUND}"
    marked = page.locator("[aria-invalid]")
    assert marked.input_value() == "7"
    marked.fill("10")
    marked.wait_for(state="detached")
    page.get_by_role("button", name="Done", exact=True).last.click()
    assert run.result(timeout=DEADLINE_SECONDS) == [5, 10]


def test_the_inputs_of_a_start_have_titles(open_page: OpenPage, client: Client) -> None:
    form = open_page("workflow?name=buy").locator("form.start")
    form.get_by_role("button", name="Start", exact=True).click()
    assert form.get_by_role("alert").inner_text() == "“Needed by” and “Unit price” are needed."
    assert "needed_by" not in form.inner_text()


def test_a_hand_over_to_an_unknown_name_asks_first(open_page: OpenPage, client: Client) -> None:
    """06/E-8282: also for a user who has answered only the tasks of another group."""
    for group, user in (("stores", "will"), ("sales", "eve")):
        open_task(client.start(workflows.release, group, 1)).complete(user, {})
    run = client.start(workflows.release, "stores", 2)
    page = page_of_form(open_page, run, "ann")

    def hand_over(name: str) -> None:
        page.get_by_label("Colleague").fill(name)
        page.get_by_role("button", name="Hand it over").click()

    page.get_by_role("button", name="Hand over").click()
    hand_over("eve")
    page.get_by_text("Nobody named “eve” has answered a task of stores lately. If that is not").wait_for()
    hand_over("Will")
    page.get_by_text("Do you mean “will”?").wait_for()
    assert open_task(run).user == ""
    page.get_by_role("button", name="Hand it to will", exact=True).click()
    page.get_by_text("You have handed it to will.").wait_for()
    page.get_by_role("button", name="Take it back").click()
    page.get_by_role("button", name="Hand over").click()
    hand_over("will")
    page.get_by_text("You have handed it to will.").wait_for()
    run.cancel()
