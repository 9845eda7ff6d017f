"""Parses and writes JSON so that its numbers keep all their digits."""

from __future__ import annotations

import json
import math
from decimal import Decimal
from typing import Any

from littlehorse._text.typed_text import quoted


class WrittenFloat(float):
    """A JSON number with a fraction or an exponent. `exact` has all its digits, of which a float keeps about 16."""

    exact: Decimal


def written_float(text: str) -> WrittenFloat:
    """Parses a JSON number. Raises ValueError if it is beyond the range of a float."""
    number = WrittenFloat(text)
    # A number such as 1e-999 also becomes the float 0.0. Only the digits tell it from a real zero.
    is_zero = not text.lower().partition("e")[0].strip("-0.")
    if math.isinf(number) or not (number or is_zero):
        raise ValueError(f"the number {quoted(text)} is too {'large' if number else 'small'}")
    number.exact = Decimal(0 if is_zero else text)
    return number


def read_stored_json(text: str) -> Any:
    """Parses whatever `json.loads` accepts, such as NaN. Floats in range are WrittenFloats. Raises ValueError."""
    return _DECODER.decode(text)


def write_json(content: object) -> str:
    """Returns the JSON text of parsed data. WrittenFloats keep all their digits."""
    if isinstance(content, dict):
        return "{" + ", ".join(f"{write_json(str(name))}: {write_json(it)}" for name, it in content.items()) + "}"
    if isinstance(content, list):
        return "[" + ", ".join(map(write_json, content)) + "]"
    if isinstance(content, WrittenFloat) and not str(content.exact).lstrip("-").isdigit():
        return str(content.exact)
    # Only a lone surrogate is escaped, because UTF-8 cannot encode it.
    return _ENCODER.encode(content).encode(errors="backslashreplace").decode()


def _stored_float(text: str) -> float:
    try:
        return written_float(text)
    except ValueError:
        return float(text)


_ENCODER = json.JSONEncoder(ensure_ascii=False)
_DECODER = json.JSONDecoder(parse_float=_stored_float)
