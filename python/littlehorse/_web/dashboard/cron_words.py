"""Puts a cron expression into words (07/SC-4, E-2510, E-2511)."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

_DAYS = ("Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday")
_MONTHS = (
    "", "January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November",
    "December",
)  # fmt: skip
_POSITIONS = ("", "first", "second", "third", "fourth", "fifth")
_LAST_DAYS = {"L": "the last day", "LW": "the last weekday"}
_TIMES_MAX = 6
_NUMBERS = re.compile(r"[0-9]{1,2}(?:,[0-9]{1,2}){0,59}")
_STEP = re.compile(r"\*/([0-9]{1,2})")


def cron_words(expression: str) -> str:
    """Returns a phrase such as `at 09:00 on Monday to Friday`; empty for an expression that has no short one."""
    try:
        minute, hour, day, month, weekday = expression.upper().split()
        parts = [_times(minute, hour), _days(day, weekday)]
        parts += [] if month == "*" else ["in " + _listed(month, lambda it: _named(it, _MONTHS))]
    except ValueError, IndexError:
        return ""
    if parts[0].startswith("at") and not parts[1]:
        parts[1] = "every day"
    return " ".join(filter(None, parts))


def _times(minute: str, hour: str) -> str:
    if _NUMBERS.fullmatch(minute) and _NUMBERS.fullmatch(hour):
        times = sorted({f"{int(h):02}:{int(m):02}" for h in hour.split(",") for m in minute.split(",")})
        if len(times) <= _TIMES_MAX:
            return f"at {_joined(times)}"
    past = "" if minute == "0" else f" at minute {_listed(minute, _number)}" if _NUMBERS.fullmatch(minute) else None
    if past is not None and (hours := _interval(hour, 24, "hour")):
        return hours + past
    often = _interval(minute, 60, "minute")
    if often and hour == "*":
        return often
    first, last = map(int, hour.split("-") if "-" in hour else (hour, hour))
    if often:
        return f"{often} from {first:02}:00 to {last:02}:59"
    return f"every hour from {first:02}:{int(minute):02} to {last:02}:{int(minute):02}"


def _interval(field: str, period: int, unit: str) -> str:
    """A step that does not divide its period is no interval: `*/7` fires at minute 56 and again at minute 0."""
    step = 1 if field == "*" else int(found[1]) if (found := _STEP.fullmatch(field)) else 0
    if not step or period % step:
        return ""
    return f"every {unit}" if step == 1 else f"every {step} {unit}s"


def _days(day: str, weekday: str) -> str:
    parts = []
    if day != "*":
        days = _LAST_DAYS.get(day) or f"day {_listed(day, _number)}"
        parts.append(f"on {days} of the month")
    if weekday != "*":
        parts.append(f"on {_listed(weekday, _weekday)}")
    return ", and also ".join(parts)


def _weekday(text: str) -> str:
    name, _, position = text.partition("#")
    if position:
        return f"the {_POSITIONS[int(position)]} {_named(name, _DAYS)} of the month"
    return f"the last {_named(text[:-1], _DAYS)} of the month" if text.endswith("L") else _named(text, _DAYS)


def _named(text: str, names: Sequence[str]) -> str:
    return names[int(text) if text.isdecimal() else [it[:3].upper() for it in names].index(text)]


def _number(text: str) -> str:
    return str(int(text))


def _listed(field: str, word: Callable[[str], str]) -> str:
    """Words a list of values and ranges. Raises ValueError if it has a step."""
    return _joined([" to ".join(map(word, item.split("-"))) for item in field.split(",")])


def _joined(words: Sequence[str]) -> str:
    return " and ".join(filter(None, [", ".join(words[:-1]), words[-1]]))
