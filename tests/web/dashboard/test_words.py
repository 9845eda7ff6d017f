"""Pages put cron expressions and the names of fields into words, and name rights as `lh` does."""

from __future__ import annotations

import random
from datetime import datetime
from itertools import islice, pairwise

import pytest
from cronsim import CronSim

from littlehorse._definitions.rights import ACTIONS, RESOURCES
from littlehorse._values.converter.json_schema import record_schema
from littlehorse._web.dashboard.cron_words import cron_words
from littlehorse._web.dashboard.forms.fields import fields_of
from littlehorse._web.dashboard.response import _with_names_of_rights
from littlehorse.model import ACLAction, ACLResource


@pytest.mark.parametrize(
    ("expression", "words"),
    [
        ("* * * * *", "every minute"),
        ("*/15 9-17 * * MON-FRI", "every 15 minutes from 09:00 to 17:59 on Monday to Friday"),
        ("5 */6 * * *", "every 6 hours at minute 5"),
        ("30 8-10 * * *", "every hour from 08:30 to 10:30"),
        ("0 9,17 * jan,7 *", "at 09:00 and 17:00 every day in January and July"),
        ("0 9 1 * 7", "at 09:00 on day 1 of the month, and also on Sunday"),
        ("0 9 LW * *", "at 09:00 on the last weekday of the month"),
        ("0 9 * * FRIL,1#2", "at 09:00 on the last Friday of the month and the second Monday of the month"),
        ("*/7 * * * *", ""),
        ("0 9 */2 * MON", ""),
        ("", ""),
    ],
)
def test_a_cron_expression_in_words(expression: str, words: str) -> None:
    """No words are better than wrong ones: `*/7` is not every seven minutes."""
    assert cron_words(expression) == words


def test_an_interval_in_words_is_that_of_another_cron() -> None:
    """For every step of minutes and hours."""
    for unit, seconds, pattern, steps in (("minute", 60, "*/{} * * * *", 60), ("hour", 3600, "0 */{} * * *", 24)):
        for step in range(2, steps):
            times = list(islice(CronSim(pattern.format(step), datetime(2027, 1, 1)), 70))
            is_regular = {(later - earlier).total_seconds() for earlier, later in pairwise(times)} == {step * seconds}
            assert cron_words(pattern.format(step)) == (f"every {step} {unit}s" if is_regular else "")


def test_no_expression_breaks_the_page() -> None:
    """Some have words, and the others have none."""
    parts = ["*", "0", "5", "1-3", "1-2-3", "*/0", "*/5", "1,2", "L", "5#9", "MON", "99", "-", ",", "#", "²"]
    chance = random.Random(0)
    assert {bool(cron_words(" ".join(chance.choices(parts, k=5)))) for _ in range(5000)} == {False, True}


def test_a_refusal_names_the_right_as_lh_takes_it() -> None:
    """For every resource and action."""
    for resource, number in RESOURCES.items():
        for action, action_number in ACTIONS.items():
            grant = f"{ACLAction.Name(action_number)} over {ACLResource.Name(number)}"
            need = "is needed; you have it for certain names only, and"
            refusal = f"{grant} {need} ListSchedules names no definition"
            assert _with_names_of_rights(refusal) == (f"the right {resource}:{action} {need} this needs it for all")


@pytest.mark.parametrize(
    ("name", "given", "label"),
    [
        ("iban", {}, "iban"),
        ("iban", {"title": "Iban"}, "IBAN"),
        ("order_id", {"title": "Order Id"}, "Order ID"),
        ("video", {"title": "Video"}, "Video"),
        ("container", {"title": "Wine vat"}, "Wine vat"),
    ],
)
def test_a_label_has_its_abbreviations_in_capitals(name: str, given: dict[str, str], label: str) -> None:
    """An input that is shown under its name stays as it is, and so does the author's own title."""
    fields = fields_of(record_schema({name: {"type": "string", **given}}))
    assert fields[name].title == label
