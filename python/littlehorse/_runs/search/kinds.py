"""Compares values by their declared type, because amounts, times and durations are stored as texts (07/E-5202)."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import StrEnum
from typing import Any
from uuid import UUID

Comparable = Decimal | datetime | date | time | timedelta | UUID
Comparison = Callable[[Any, Any], bool]

MASK = "*****"


class Kind(StrEnum):
    """The type of a searched value. Those that are stored as texts have the name of their format in a schema."""

    UNKNOWN = ""
    TEXT = "string"
    BOOLEAN = "boolean"
    RECORD = "object"
    NUMBER = "number"
    DECIMAL = "decimal"
    TIME = "date-time"
    DATE = "date"
    TIME_OF_DAY = "time-of-day"
    DURATION = "day-duration"
    UUID = "uuid"


KINDS_BY_NAME = {kind.value: kind for kind in Kind}
NUMBERS = (Kind.NUMBER, Kind.DECIMAL)
ORDERED = (*NUMBERS, Kind.TIME, Kind.DATE, Kind.TIME_OF_DAY, Kind.DURATION)
DESCRIPTIONS = {
    Kind.UNKNOWN: "a single value",
    Kind.TEXT: "a text",
    Kind.BOOLEAN: "true or false",
    Kind.RECORD: "a record",
    Kind.NUMBER: "a number",
    Kind.DECIMAL: "a number",
    Kind.TIME: "a time with a zone, such as 2026-12-20T14:30:00Z",
    Kind.DATE: "a date such as 2026-12-20",
    Kind.TIME_OF_DAY: "a time of day such as 14:30:00",
    Kind.DURATION: "a duration such as PT90S",
    Kind.UUID: "a UUID",
}

_NUMBER = re.compile(r"[+-]?(?:(?:\d{1,400}(?:\.\d{0,400})?|\.\d{1,400})(?:[eE][+-]?\d{1,3})?|Infinity|inf)", re.ASCII)
_COUNT = r"(\d{1,20}(?:\.\d{1,20})?)"
_ISO_DURATION = re.compile(
    "P(?:#Y)?(?:#M)?(?:#W)?(?:#D)?(?:T(?:#H)?(?:#M)?(?:#S)?)?".replace("#", _COUNT),
)
_CLOCK_DURATION = re.compile("(?:# ?(?i:days?|d),? ?)?(?:#:#(?::#)?)?".replace("#", _COUNT))
_UNIT_SECONDS = (365 * 86400, 30 * 86400, 7 * 86400, 86400, 3600, 60, 1)


def comparable(content: object, kind: Kind) -> Comparable | None:
    """Returns the object that a stored or searched value stands for; None if it is no value of an interpreted kind."""
    if isinstance(content, datetime):
        return content if kind is Kind.TIME else None
    if kind in NUMBERS and isinstance(content, int | float):
        content = str(content)
    if not isinstance(content, str) or kind not in _PARSERS:
        return None
    try:
        return _PARSERS[kind](content)
    except ValueError, OverflowError:
        return None


def evident_kind(content: object) -> Kind:
    """Returns the kind that a number, a date or a time has by its appearance."""
    candidates = Kind.NUMBER, Kind.DATE, Kind.TIME
    return next((kind for kind in candidates if comparable(content, kind) is not None), Kind.UNKNOWN)


def compare(stored: Comparable, comparison: Comparison, searched: Comparable) -> bool:
    """Compares two values of one kind. A time without a zone is read in the zone of the other time."""
    if isinstance(stored, datetime) and isinstance(searched, datetime) and searched.tzinfo is None:
        return comparison(stored.replace(tzinfo=None), searched)
    if isinstance(stored, datetime | time) and isinstance(searched, datetime | time):
        zone = searched.tzinfo or UTC
        return comparison(stored.replace(tzinfo=stored.tzinfo or zone), searched.replace(tzinfo=zone))
    return comparison(stored, searched)


def _number(text: str) -> Decimal | None:
    return Decimal(text) if _NUMBER.fullmatch(text) else None


def _duration(text: str) -> timedelta | None:
    """Also reads the formats of Pydantic, in which the fields of its models are stored."""
    unsigned = text.lstrip("+-")
    found = _ISO_DURATION.fullmatch(unsigned.replace(",", ".")) or _CLOCK_DURATION.fullmatch(unsigned)
    if found is None or not any(found.groups()):
        return None
    parts = zip(reversed(found.groups("0")), reversed(_UNIT_SECONDS), strict=False)
    seconds = sum(Decimal(count) * unit for count, unit in parts)
    duration = timedelta(microseconds=round(seconds * 1_000_000))
    return -duration if text.startswith("-") else duration


_PARSERS: dict[Kind, Callable[[str], Comparable | None]] = {
    Kind.NUMBER: _number,
    Kind.DECIMAL: _number,
    Kind.TIME: datetime.fromisoformat,
    Kind.DATE: date.fromisoformat,
    Kind.TIME_OF_DAY: time.fromisoformat,
    Kind.DURATION: _duration,
    Kind.UUID: UUID,
}
