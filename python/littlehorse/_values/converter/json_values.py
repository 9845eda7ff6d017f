"""Converts any Python value to JSON data, according to its own type."""

from __future__ import annotations

import base64
import dataclasses
import functools
import json
import math
import re
from collections.abc import Callable, Iterator
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from google.protobuf.json_format import MessageToDict

from littlehorse._values.classes import is_pydantic_model, record_fields
from littlehorse._values.files.content import stored_field
from littlehorse.model.object_id_pb2 import WfRunId

_DIGITS_AS_ZEROS = bytes.maketrans(b"123456789", b"0" * 9)
_LONG_NUMBER = b"0" * 19

_INTS = range(-(2**63), 2**63)
"""Whole numbers that the server stores exactly inside JSON. It rounds others to a DOUBLE (01/VAL-2)."""

_DURATION = re.compile(
    r"(?P<sign>[-+]?)P(?:(?P<weeks>\d+)W)?(?:(?P<days>\d+)D)?"
    r"(?:T(?:(?P<hours>\d+)H)?(?:(?P<minutes>\d+)M)?(?:(?P<seconds>\d+)(?:[.,](?P<fraction>\d{1,6})\d*)?S)?)?"
)


class UnsupportedJson(ValueError):
    """Data that JSON cannot represent; the message names its position and the value."""


def require_supported(text: str) -> None:
    """Raises UnsupportedJson if the JSON text contains NaN, an infinity, a lone surrogate or an int beyond 64 bits."""
    # With all digits replaced by zeros, one search finds any run of 19 digits, which a number beyond 64 bits has.
    has_long_number = _LONG_NUMBER in text.encode(errors="replace").translate(_DIGITS_AS_ZEROS)
    if has_long_number or "\\ud" in text or "NaN" in text or "Infinity" in text:  # most texts have none of them
        for path, what in _unsupported_parts(json.loads(text), ()):
            raise UnsupportedJson(f"{'.'.join(path) or 'the value'} is {what}")


def _unsupported_parts(data: object, path: tuple[str, ...]) -> Iterator[tuple[tuple[str, ...], str]]:
    if isinstance(data, dict):
        for name, item in data.items():
            yield from _unsupported_parts(name, (*path, ascii(name)))
            yield from _unsupported_parts(item, (*path, name))
    elif isinstance(data, list):
        for index, item in enumerate(data):
            yield from _unsupported_parts(item, (*path, str(index)))
    elif isinstance(data, float) and not math.isfinite(data):
        yield path, f"{data}, which JSON does not have: use None"
    elif isinstance(data, int) and data not in _INTS:
        yield path, f"{data}, which has more than 64 bits: use text"
    elif isinstance(data, str) and any("\ud800" <= character <= "\udfff" for character in data):
        yield path, f"{data!a}, which contains half a character (a lone surrogate)"


def duration_text(value: timedelta) -> str:
    """Formats a duration by ISO 8601 with microseconds, e.g. `P1DT2.5S`."""
    if value < timedelta(0):
        return f"-{duration_text(-value)}"
    fraction = f".{value.microseconds:06}".rstrip("0") if value.microseconds else ""
    days = f"{value.days}D" if value.days else ""
    clock = f"T{value.seconds}{fraction}S" if value.seconds or fraction or not days else ""
    return f"P{days}{clock}"


def duration_of(text: str) -> timedelta:
    """Parses ISO 8601 durations without months and years. Raises ValueError."""
    match = _DURATION.fullmatch(text)
    if match is None or text[-1] in "PT":
        raise ValueError(f"{text!r} is not a duration such as PT90S")
    parts = match.groupdict(default="0")
    value = timedelta(
        weeks=int(parts["weeks"]),
        days=int(parts["days"]),
        hours=int(parts["hours"]),
        minutes=int(parts["minutes"]),
        seconds=int(parts["seconds"]),
        microseconds=int(parts["fraction"].ljust(6, "0")),
    )
    return -value if parts["sign"] == "-" else value


def base64_text(value: bytes) -> str:
    """Encodes bytes for JSON."""
    return base64.b64encode(value).decode()


# Types whose values are represented by text, also inside JSON.
TEXT_WRITERS: dict[type, Callable[[Any], str]] = {
    date: date.isoformat,
    time: time.isoformat,
    timedelta: duration_text,
    Decimal: str,
    UUID: str,
}

_JSON_WRITERS: tuple[tuple[type, Callable[[Any], Any]], ...] = (
    (datetime, datetime.isoformat),  # before `date`, its base class
    *TEXT_WRITERS.items(),
    (bytes, base64_text),
    (set, list),
    (frozenset, list),
    (Enum, lambda member: member.value),
    (WfRunId, MessageToDict),
)


def is_record(value: object) -> bool:
    """Returns whether this is an instance of a dataclass or of a pydantic model."""
    return is_pydantic_model(type(value)) or (dataclasses.is_dataclass(value) and not isinstance(value, type))


def to_json_step(value: Any) -> Any:
    """Converts a value by one step towards a type that JSON supports. Raises TypeError if it cannot be converted."""
    return _step_of(value.__class__)(value)


@functools.lru_cache(maxsize=1024)
def _step_of(cls: type) -> Callable[[Any], Any]:
    for kind, write in _JSON_WRITERS:
        if issubclass(cls, kind):
            return write
    if is_pydantic_model(cls):
        return lambda value: value.model_dump(mode="json", round_trip=True)
    if dataclasses.is_dataclass(cls):
        names = list(record_fields(cls))
        return lambda value: {name: stored_field(value, name) for name in names}
    return _attributes


def _attributes(value: object) -> dict[str, object]:
    if not isinstance(value, type) and isinstance(attributes := getattr(value, "__dict__", None), dict):
        return attributes
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


def _key_text(key: object) -> str:
    """Returns the key of a JSON object. Raises TypeError for composite values."""
    while not isinstance(key, (str, int, float, type(None))):
        key = to_json_step(key)
        if isinstance(key, (dict, list)):
            raise TypeError(f"keys must be single values, not {key!r}")
    return key if isinstance(key, str) else json.dumps(key)


def to_json_value(value: object) -> Any:
    """Converts a value recursively. Raises TypeError as `to_json_step`, RecursionError for a circular reference."""
    if isinstance(value, dict):
        return {_key_text(key): to_json_value(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [to_json_value(item) for item in value]
    if value is None or isinstance(value, (str, int, float)):
        return value
    return to_json_value(to_json_step(value))


@functools.lru_cache(maxsize=16)
def _encoder(default: Callable[[Any], Any] | None) -> Callable[[Any], str]:
    return json.JSONEncoder(default=default, ensure_ascii=False).encode


def dump_json(data: object, default: Callable[[Any], Any] | None = None) -> str:
    """Returns JSON text that UTF-8 can encode. Only surrogates are escaped, as an escape has six bytes or twelve."""
    text = _encoder(default)(data)
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()


def storable_json(value: object, to_step: Callable[[Any], Any]) -> str:
    """Returns the JSON text of a value; `to_step` converts what `json.dumps` does not support.

    Raises TypeError, ValueError or RecursionError if there is none, and UnsupportedJson as `require_supported`.
    """
    text = dump_json(value, to_step)
    require_supported(text)
    return text


def json_text(value: object) -> str:
    """Returns the JSON text of any value. Raises the exceptions of `storable_json`."""
    try:
        return storable_json(value, to_json_step)
    except TypeError:  # `json.dumps` does not use `default` for keys
        return storable_json(to_json_value(value), to_json_step)
