"""Passes JSON on to a person or a program with the digits of its numbers, and with texts for NaN and the infinities."""

from __future__ import annotations

import json
import re
import uuid
from dataclasses import dataclass
from decimal import Decimal
from typing import Any


@dataclass(frozen=True, slots=True)
class _LongNumber:
    """A number that a float would round. It is no float, so that no other encoder writes it without a word."""

    text: str


def _number(text: str) -> float | _LongNumber:
    rounded = float(text)
    is_kept = repr(rounded) == text or Decimal(repr(rounded)) == Decimal(text)
    return rounded if is_kept else _LongNumber(text)


def read_with_digits(text: str) -> Any:
    """Parses JSON for `dump_with_digits`. Raises ValueError."""
    try:
        return json.loads(text, parse_float=_number, parse_constant=str)
    except ArithmeticError as error:
        raise ValueError("the exponent of a number is too large") from error


def dump_with_digits(content: object, **options: Any) -> str:
    """Like `json.dumps`, for data that may come from `read_with_digits` or have NaN."""
    mark = uuid.uuid4().hex

    def marked(number: object) -> str:
        if not isinstance(number, _LongNumber):
            raise TypeError(f"Object of type {type(number).__name__} is not JSON serializable")
        return mark + number.text

    finite = json.loads(json.dumps(content, default=marked), parse_constant=str)
    return re.sub(f'"{mark}([^"]*)"', r"\1", json.dumps(finite, **options))


def with_long_numbers_as_text(content: object) -> Any:
    """Returns data from `read_with_digits` for any encoder. A number that a float would round becomes its text."""
    if isinstance(content, dict):
        return {key: with_long_numbers_as_text(item) for key, item in content.items()}
    if isinstance(content, list):
        return [with_long_numbers_as_text(item) for item in content]
    return content.text if isinstance(content, _LongNumber) else content
