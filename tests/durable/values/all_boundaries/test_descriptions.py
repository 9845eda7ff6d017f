"""All writers and readers agree about the fields of a record, and about the parts of an exception."""

from __future__ import annotations

from datetime import date
from typing import NotRequired, TypedDict

import pytest
from pydantic import BaseModel

from littlehorse._values.classes import declared_fields
from littlehorse._values.passing.contents import read_data
from tests.durable.values.boundaries import arrivals


class Refund(TypedDict):
    day: date
    reason: NotRequired[str]


class Payment(TypedDict, total=False):
    cents: int


class Declined(Exception):
    __slots__ = ("code",)

    def __init__(self, code: int) -> None:
        self.code = code


def test_a_union_knows_the_optional_keys_that_its_schema_has() -> None:
    assert read_data({"day": "2026-01-02"}, Refund | Payment, "the event") == {"day": date(2026, 1, 2)}


def test_the_fields_of_a_model_follow_its_resolved_annotations() -> None:
    class Order(BaseModel):
        line: Line

    assert list(declared_fields(Order)) == ["line"]

    class Line(BaseModel):
        count: int

    Order.model_rebuild()
    assert declared_fields(Order)["line"].annotation is Line


@pytest.mark.parametrize(
    ("error", "attribute"),
    [
        (UnicodeDecodeError("utf-8", b"a\xff", 1, 2, "invalid start byte"), "start"),
        (SyntaxError("unexpected", ("rules.py", 3, 1, "?")), "lineno"),
        (ModuleNotFoundError("missing", name="plugin"), "name"),
        (Declined(51), "code"),
    ],
)
def test_a_passed_exception_has_its_slots_like_a_raised_one(error: Exception, attribute: str) -> None:
    """03/E-2216"""
    for arrived in arrivals(Exception, error):
        assert getattr(arrived, attribute) == getattr(error, attribute)
        assert type(arrived) is type(error)
