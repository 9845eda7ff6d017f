"""Parses the durations that people type, and formats durations with few significant digits."""

from __future__ import annotations

import argparse
import re

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._text.typed_text import plain, quoted
from littlehorse._values.readers.timestamps import time_text
from littlehorse._values.readers.variables import seconds_between

_UNITS = ((86400, "d"), (3600, "h"), (60, "min"), (1, "s"))
_PART = re.compile(r"(\d{1,9}) ?(seconds?|secs?|s|minutes?|mins?|m|hours?|hrs?|h|days?|d|weeks?|w)\b ?")
_SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400, "w": 604800}


def parse_duration(text: str) -> int:
    """Parses a duration such as 30s, 10m, 2h or '1h 30min', as seconds. Raises ArgumentTypeError."""
    try:
        return read_seconds(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{quoted(text)} is not a duration: {error}") from error


def read_seconds(text: str) -> int:
    """Parses a duration as `parse_duration` does, but raises a ValueError that contains only the reason."""
    written = re.sub(r"(?<=[a-z])(?=\d)", " ", plain(text))
    parts = _PART.findall(written)
    # A number without a unit is ambiguous, and a capital M may mean months.
    if not parts or _PART.sub("", written):
        raise ValueError("write a unit, e.g. 30s, 10m, 2h or 1d")
    return sum(int(number) * _SECONDS[unit[0]] for number, unit in parts)


def interval_ms(text: str) -> int | None:
    """Parses the interval of a schedule, such as `every 15m`. Raises ValueError.

    Returns None if the text does not begin with `every`.
    """
    word, _, duration = text.strip().partition(" ")
    try:
        # The cap keeps an absurdly long interval within a field of 64 bits.
        return min(read_seconds(duration) * 1000, 1 << 62) if word.lower() == "every" else None
    except ValueError as error:
        raise ValueError(f"{text[:100]!r} is not an interval such as 'every 15m'") from error


def duration_text(seconds: float) -> str:
    """Formats a duration, e.g. "0.4 ms", "19 ms", "1.25 s", "12.3 s", "3 min 5 s", "2 d 4 h"."""
    sign, seconds = ("-", -seconds) if seconds < 0 else ("", seconds)
    if round(seconds * 1000) < 1000:
        return f"{sign}{_short(seconds * 1000, 1)} ms"
    if round(seconds, 1) < 60:
        return f"{sign}{_short(seconds, 2)} s"
    remaining, parts = round(seconds), list[str]()
    for size, unit in _UNITS:
        if remaining >= size or parts:
            parts.append(f"{remaining // size} {unit}" if remaining >= size else "")
            remaining %= size
    return sign + " ".join(part for part in parts[:2] if part)


def _short(number: float, decimals: int) -> str:
    """Formats a number without trailing zeros. Numbers from 10 on get one decimal less."""
    text = f"{number:.{decimals if round(number, decimals) < 10 else decimals - 1}f}"
    return text.rstrip("0").rstrip(".") if "." in text else text


def between(start: Timestamp, end: Timestamp) -> str:
    """Formats the time between two moments."""
    return duration_text(seconds_between(start, end))


def second_text(moment: Timestamp) -> str:
    """Formats a moment to the second, to save space in tables."""
    return re.sub(r"(:\d\d)\.\d+", r"\1", time_text(moment))


def after(start: Timestamp, moment: Timestamp) -> str:
    """Formats a moment relative to the start of a run. It is negative for events that arrived earlier (05/E-19)."""
    text = between(start, moment)
    return text if text.startswith("-") else f"+{text}"
