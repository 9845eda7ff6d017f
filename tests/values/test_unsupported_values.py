"""Values that the contract cannot represent are refused with their position, before they reach the server."""

from __future__ import annotations

import dataclasses
import json
import time
from collections.abc import Iterator
from datetime import UTC, date, datetime
from typing import Any

import pytest

from littlehorse._values.converter.type_hints import to_typed_value, value_writer
from littlehorse.exceptions import SerdeException
from littlehorse.model import TypeDefinition
from littlehorse.utils import extract_value, to_variable_value


@dataclasses.dataclass
class Order:
    day: date
    price: Any


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        (float("nan"), "nan, which JSON does not have"),
        (float("-inf"), "-inf, which JSON does not have"),
        (2**63, "9223372036854775808, which has more than 64 bits"),
        (-(2**63) - 1, "-9223372036854775809, which has more than 64 bits"),
        ("x\ud800", r"'x\\ud800', which contains half a character"),
    ],
)
def test_json_names_what_it_cannot_represent(value: Any, problem: str) -> None:
    """The server would report a malformed object after the task has done its work, or round the number."""
    for convert in (to_variable_value, lambda value: to_typed_value(value, TypeDefinition())):
        with pytest.raises(SerdeException, match=f"rows.1.price is {problem}"):
            convert({"rows": [{}, {"price": value}]})
        with pytest.raises(SerdeException, match=f"price is {problem}"):
            convert(Order(date(2026, 1, 2), value))


def test_json_accepts_what_only_looks_like_that() -> None:
    """Texts with digits, escapes and names of numbers stay unchanged."""
    data = {"NaN": "Infinity", "digits": "1" * 40, "emoji": "😀", "escaped": "\\ud800", "ids": [2**63 - 1, -(2**63)]}
    assert json.loads(to_variable_value(data).json_obj) == data


@pytest.fixture
def in_berlin(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Sets the local time zone."""
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "Europe/Berlin")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.usefixtures("in_berlin")
def test_a_datetime_needs_its_time_zone() -> None:
    """Python means local time, published clients read it as UTC: the value would be an hour off."""
    for value in (datetime(2030, 1, 1, 12), datetime(2030, 7, 1, 12)):
        for convert in (to_variable_value, lambda value: to_typed_value(value, TypeDefinition())):
            with pytest.raises(SerdeException, match=f"{value} has no time zone"):
                convert(value)
        assert to_variable_value(value.astimezone()).utc_timestamp.seconds == value.timestamp()
        assert extract_value(to_variable_value(value.replace(tzinfo=UTC))) == value


def test_local_time_may_be_utc(monkeypatch: pytest.MonkeyPatch) -> None:
    """As in most containers: both readings are the same, so programs for the published client continue to work."""
    monkeypatch.setenv("TZ", "UTC")
    time.tzset()
    for value in (datetime.min, datetime(2030, 1, 1, 12), datetime.max):
        assert extract_value(to_variable_value(value)) == value


def test_an_error_quotes_the_text_with_a_lone_surrogate() -> None:
    """protobuf's error names only the character."""
    write = value_writer(str, TypeDefinition())
    for convert in (to_variable_value, write):
        with pytest.raises(UnicodeEncodeError, match=r"in the text 'caf\\udce9'"):
            convert("caf\udce9")
