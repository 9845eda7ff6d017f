"""Parses dates and times of the command line, and formats those that `lh` prints.

Text without a time zone is local time: that of the machine, or of TZ, unless `local_zone` sets another zone. Text that
may mean two moments is rejected, and the message shows how to write each.
"""

from __future__ import annotations

import argparse
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from typing import NamedTuple
from zoneinfo import ZoneInfo, available_timezones

from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse._text.typed_text import plain, quoted

EXAMPLES = "2026-12-20, '2026-12-20 14:30', 2026-12-20T14:30:00+01:00 or 1797777000 (seconds since 1970)"

_SECOND_NS = 10**9
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
# The latest moment of a Timestamp: the end of the year 9999.
_LAST_NS = 253402300800 * _SECOND_NS - 1
# Nanoseconds per unit of a number since the epoch, by its number of digits. Shorter numbers are ambiguous: they may be
# a year, a time of the day or the day number of a spreadsheet.
_EPOCH_UNIT_NS = {9: 10**9, 10: 10**9, 11: 10**6, 12: 10**6, 13: 10**6, 16: 10**3, 19: 1}
# The largest offset from UTC that is in use.
_OFFSET_HOURS_MAX = 14

_AGO = re.compile(
    r"(\d+) ?(?!(?-i:M)\b)"  # a capital M may mean months
    r"(s(?:ec(?:ond)?s?)?|m(?:in(?:ute)?s?)?|h(?:(?:ou)?rs?)?|d(?:ays?)?|w(?:eeks?)?)(?: ago)?",
    re.IGNORECASE,
)
# Larger numbers would lead to times before 1970 in every unit.
_AGO_DIGITS_MAX = 10
_AGO_SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400, "w": 604800}
_EPOCH_WITH_FRACTION = re.compile(r"(\d{9,10})\.(\d{1,9})")
_ZONE = r"Z|(?:UTC|GMT)?[+-]\d{1,2}(?::?\d{2})?|[A-Z]+/[\w/+-]+|[A-Z]{3,5}"
_CLOCK = re.compile(
    rf"""
    (?:
        (?:^|[ ,]|(?<=\d)T) (?P<hour>\d{{1,2}}) : (?P<minute>\d{{2}}) (?: : (?P<second>\d{{2}}))?
      | (?:(?<=\d)T|(?<=\d{{4}}-\d{{2}}-\d{{2}})[ ]) (?P<hour_>\d{{2}}) (?:(?P<minute_>\d{{2}}) (?P<second_>\d{{2}})?)?
    )
    (?:[.,](?P<fraction>\d+))?
    (?:[ ]?(?P<half>[AP])\.?M\.?)?
    # Some programs append the name of the zone: Java [Europe/Berlin], browsers (Central European Standard Time).
    (?:[ ]?(?P<zone>{_ZONE}) (?:\[[\w/+-]+\] | [ ]\([\w ]+\))?)?
    (?=$|[ ,])
    """,
    re.IGNORECASE | re.VERBOSE,
)
_ZONE_OF_DAY = re.compile(r"(?:(?<=\d)| )(Z|UTC|GMT)$| ([A-Z]+/[\w/+-]+)$", re.IGNORECASE)
# Some languages write a space after each point, and a point at the end.
_YEAR_FIRST = re.compile(r"(\d{4})([-/.]) ?(\d{1,2})\2 ?(\d{1,2})\.?")
_YEAR_LAST = re.compile(r"(\d{1,2})([-/.]) ?(\d{1,2})\2 ?(\d{4})\.?")
_WEEKDAY = re.compile(r"^(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun)[a-z]*[., ]+", re.IGNORECASE)
_ORDINAL = re.compile(r"(?<=\d)(?:st|nd|rd|th)\b", re.IGNORECASE)
_WITH_MONTH_NAME = ("%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y", "%Y %b %d", "%Y %B %d")


# The zone of text that names none; None = that of the machine.
_local_zone: ContextVar[tzinfo | None] = ContextVar("local_zone", default=None)


@contextmanager
def local_zone(zone: tzinfo) -> Iterator[None]:
    """Reads text without a time zone as local time of this zone, in this thread, as long as the block runs."""
    token = _local_zone.set(zone)
    try:
        yield
    finally:
        _local_zone.reset(token)


_first_in_date: ContextVar[str] = ContextVar("first_in_date", default="")


@contextmanager
def date_order(first: str) -> Iterator[None]:
    """Reads a date such as 01/02/2026 with the "day" or the "month" first, as long as the block runs in this thread."""
    token = _first_in_date.set(first)
    try:
        yield
    finally:
        _first_in_date.reset(token)


@dataclass(frozen=True, slots=True)
class TimeSpan:
    """The period that a date or time names, in nanoseconds since the epoch. Even a second is more than one moment."""

    first_ns: int
    last_ns: int
    zone: tzinfo | None = field(default=UTC, compare=False)
    """The zone in which it was written; None for that of the machine."""
    is_naive: bool = field(default=False, compare=False)
    """Whether the text names no zone."""


class WrittenTime(NamedTuple):
    """An instant with the offset of its text. If the text `is_naive`, the offset is that of local time."""

    instant: datetime
    is_naive: bool = False

    @property
    def as_written(self) -> datetime:
        """The value that Python reads from the text."""
        return self.instant.replace(tzinfo=None) if self.is_naive else self.instant


def parse_time(text: str) -> Timestamp:
    """Returns the moment that the text names; for a day, its beginning. Raises ValueError with an explanation."""
    return _timestamp(parse_span(text).first_ns)


def parse_datetime(text: str, needs_zone: bool = False) -> WrittenTime:
    """Like `parse_time`, with the offset of the zone that the text names, or else with that of local time.

    A number of seconds since 1970 is in UTC. With `needs_zone`, the result is never naive.
    """
    span = parse_span(text)
    instant = _timestamp(span.first_ns).ToDatetime(tzinfo=UTC)
    local = _in_zone(instant, span.zone)
    is_naive = span.is_naive and not needs_zone
    if is_naive:  # it needs the time on the clock, even if the offset has seconds
        with suppress(OverflowError, OSError):  # as in `_in_zone`
            local = instant.astimezone(span.zone)
    return WrittenTime(local.replace(tzinfo=timezone(local.utcoffset() or timedelta(0)), fold=0), is_naive)


def parse_date(text: str) -> date:
    """Returns the day that the text names. Raises ValueError with an explanation."""
    try:
        return _date(plain(text))
    except _AmbiguousTime as error:
        raise ValueError(f"it {error}") from error
    except ValueError as error:
        raise ValueError("it is not a date: write e.g. 2026-12-20") from error


def earliest(text: str) -> Timestamp:
    """Parses the value of `--earliest`: the beginning of a period, or an age. Raises ArgumentTypeError."""
    return _timestamp(_parse_bound(text).first_ns)


def latest(text: str) -> Timestamp:
    """Parses the value of `--latest`: the end of a period, e.g. of a day, or an age. Raises ArgumentTypeError."""
    return _timestamp(_parse_bound(text).last_ns)


def from_milliseconds(milliseconds: int) -> Timestamp:
    """Converts a time in milliseconds since the epoch."""
    return Timestamp(seconds=milliseconds // 1000, nanos=milliseconds % 1000 * 1_000_000)


def time_text(moment: Timestamp) -> str:
    """Formats a moment as local time with milliseconds and UTC offset. `parse_time` accepts this format."""
    instant = to_local(moment.ToDatetime(tzinfo=UTC))
    text = instant.isoformat(" ", "milliseconds")
    return f"{text[:23]} {'UTC' if instant.tzname() == 'UTC' else text[23:]}"


def parse_span(text: str, otherwise: str = "is not a date or time") -> TimeSpan:
    """Returns the period that the text names. Raises ValueError that explains the problem and shows examples.

    `otherwise` is the explanation for text that resembles no date.
    """
    written = plain(text)
    try:
        if written.isdecimal():
            return _number(written)
        if found := _EPOCH_WITH_FRACTION.fullmatch(written):
            return _from(int(found[1]) * _SECOND_NS, found[2], UTC)
        return _date_and_time(written)
    except _AmbiguousTime as error:
        raise ValueError(f"{quoted(written)} {error}") from error
    except OverflowError as error:
        raise ValueError(f"{quoted(written)} is not within the years 1 to 9999 of UTC") from error
    except ValueError as error:
        raise ValueError(f"{quoted(written)} {otherwise}: write e.g. {EXAMPLES}") from error


class _AmbiguousTime(Exception):
    """The format is known, but the text does not name one moment. The message continues a sentence."""


def to_local(instant: datetime) -> datetime:
    """Converts to local time; returns UTC if the local time cannot be represented."""
    return _in_zone(instant, _local_zone.get())


def _in_zone(instant: datetime, zone: tzinfo | None) -> datetime:
    """Converts to a zone (None: the machine's); returns UTC if the local time cannot be represented."""
    try:
        local = instant.astimezone(zone)
    # The first or last day of the calendar, which programs use for "never"; on Windows, all times before 1970.
    except OverflowError, OSError:
        return instant
    # Before standard time zones, offsets had seconds, which the format cannot represent.
    return instant if local.strftime("%z")[5:] else local


def _parse_bound(text: str) -> TimeSpan:
    ago = _AGO.fullmatch(plain(text))
    if ago and len(ago[1]) <= _AGO_DIGITS_MAX:
        moment = max(0, time.time_ns() - int(ago[1]) * _AGO_SECONDS[ago[2][0].lower()] * _SECOND_NS)
        return TimeSpan(moment, moment)
    try:
        return parse_span(text, otherwise="is neither an ISO time nor an age like 10m")
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def _timestamp(nanoseconds: int) -> Timestamp:
    moment = Timestamp()
    moment.FromNanoseconds(nanoseconds)
    return moment


def _number(digits: str) -> TimeSpan:
    """Parses digits: a compact date (and time), or a number of seconds, milliseconds and so on since the epoch."""
    if len(digits) == 8:
        return replace(_day(datetime.strptime(digits, "%Y%m%d").date(), _local_zone.get()), is_naive=True)
    if len(digits) == 14:
        zone = _local_zone.get()
        return replace(_from(_instant_ns(datetime.strptime(digits, "%Y%m%d%H%M%S"), zone), "", zone), is_naive=True)
    if len(digits) == 12 and (compact := _compact(digits)) is not None:
        raise _AmbiguousTime(
            f"is either {compact:%Y-%m-%dT%H:%M} or a number of milliseconds since 1970, "
            f"{time_text(_timestamp(int(digits) * 10**6))}: write one of these two forms"
        )
    if int(digits) == 0:
        return TimeSpan(0, 0)
    if len(digits) not in _EPOCH_UNIT_NS:
        raise _AmbiguousTime(f"has several possible meanings: write e.g. {EXAMPLES}")
    unit = _EPOCH_UNIT_NS[len(digits)]
    return TimeSpan(int(digits) * unit, (int(digits) + 1) * unit - 1)


def _compact(digits: str) -> datetime | None:
    """Parses a date and time of 12 digits in the 20th or 21st century; returns None for others."""
    try:
        return datetime.strptime(digits, "%Y%m%d%H%M") if digits[:2] in ("19", "20") else None
    except ValueError:
        return None


def _date_and_time(text: str) -> TimeSpan:
    clock = _CLOCK.search(text)
    if clock is None:
        named = _ZONE_OF_DAY.search(text)
        zone = _zone((named[1] or named[2]).upper() if named else "")
        return replace(_day(_date(text[: named.start()] if named else text), zone), is_naive=not named)
    rest = f"{text[: clock.start()]} {text[clock.end() :]}".strip(" ,")
    if not rest:
        raise _AmbiguousTime("has no date: write e.g. '2026-12-20 14:30'")
    if clock["fraction"] and not (clock["second"] or clock["second_"]):
        raise ValueError(text)  # 14.30 more probably means 14:30 than 14 hours and some milliseconds
    hour, minute, second = (int(clock[name] or clock[f"{name}_"] or 0) for name in ("hour", "minute", "second"))
    if clock["half"]:
        if not 1 <= hour <= 12:
            raise ValueError(text)
        hour = hour % 12 + (12 if clock["half"].upper() == "P" else 0)
    day = _date(rest)
    local = datetime(day.year, day.month, day.day, hour, minute, second)
    name = (clock["zone"] or "").upper()
    is_short_name = name.isalpha() and name not in ("Z", "UTC", "GMT")
    zone = _zone("" if is_short_name else name)
    first = _named_instant_ns(local, name) if is_short_name else _instant_ns(local, zone)
    return replace(_from(first, clock["fraction"] or "", zone), is_naive=not name)


def _from(second_ns: int, fraction: str, zone: tzinfo | None) -> TimeSpan:
    """Returns the period of one unit of the last digit: a second without fraction, a millisecond with three digits."""
    digits = fraction[:9]
    first = second_ns + int(digits.ljust(9, "0"))
    return TimeSpan(first, first + 10 ** (9 - len(digits)) - 1, zone)


def _date(text: str) -> date:
    """Parses a date. Raises _AmbiguousTime if day and month may be exchanged, ValueError for anything else."""
    if found := _YEAR_FIRST.fullmatch(text):
        return date(int(found[1]), int(found[3]), int(found[4]))
    if found := _YEAR_LAST.fullmatch(text):
        first, second, year = int(found[1]), int(found[3]), int(found[4])
        if first <= 12 and second <= 12 and first != second:
            if _first_in_date.get() == "day":
                return date(year, second, first)
            # No country writes the month first with points, so such a date was copied from another one.
            if _first_in_date.get() == "month" and found[2] != ".":
                return date(year, first, second)
            one, other = date(year, second, first), date(year, first, second)
            raise _AmbiguousTime(f"is either {one:%d %B} or {other:%d %B}: write {one} or {other}")
        return date(year, first, second) if second > 12 else date(year, second, first)
    if re.fullmatch(r"\d{8}|\d{4}-?W\d{2}(-?\d)?", text, re.IGNORECASE):
        return date.fromisoformat(text.upper())
    words = " ".join(_ORDINAL.sub("", re.sub(r"[-,./]", " ", _WEEKDAY.sub("", text))).split())
    for form in _WITH_MONTH_NAME:
        try:
            return datetime.strptime(words, form).date()
        except ValueError:
            continue
    raise ValueError(text)


def _zone(name: str) -> tzinfo | None:
    """Returns the zone of an offset or a name like EUROPE/BERLIN; without one, the local zone (None: the machine's).

    Raises _AmbiguousTime.
    """
    if not name:
        return _local_zone.get()
    if name in ("Z", "UTC", "GMT"):
        return UTC
    if "/" in name:
        known = {zone.upper(): zone for zone in available_timezones()}
        if name not in known:
            raise _AmbiguousTime(f"names the unknown time zone {name}: write the offset from UTC, e.g. +01:00")
        return ZoneInfo(known[name])
    digits = re.sub(r"[^\d]", "", name)
    hours, minutes = (int(digits[:-2]), int(digits[-2:])) if len(digits) > 2 else (int(digits), 0)
    if hours > _OFFSET_HOURS_MAX or minutes > 59:
        raise ValueError(name)
    distance = timedelta(hours=hours, minutes=minutes)
    return timezone(-distance if "-" in name else distance)


def _utc(local: datetime, zone: tzinfo | None, fold: int) -> datetime:
    """Returns the moment at which clocks of the zone (None: local) show `local`; `fold` chooses if there are two."""
    if zone is None:  # `astimezone` would use the wrong offset for a local time that clocks skip
        try:
            return _EPOCH + timedelta(seconds=round(local.replace(fold=fold).timestamp()))
        # The first day of the calendar, east of Greenwich; on Windows, all times before 1970.
        except (ValueError, OSError) as error:
            raise OverflowError(local) from error
    return local.replace(tzinfo=zone, fold=fold).astimezone(UTC)


def _ns(moment: datetime) -> int:
    return (moment - _EPOCH) // timedelta(microseconds=1) * 1000


def _day(day: date, zone: tzinfo | None) -> TimeSpan:
    """Returns the period of a day. Where clocks change at midnight, the day begins at another time."""
    midnight = datetime(day.year, day.month, day.day)
    first = _ns(_utc(midnight, zone, fold=0))
    last = _LAST_NS if day == date.max else _ns(_utc(midnight + timedelta(days=1), zone, fold=0)) - 1
    return TimeSpan(first, last, zone)


def _instant_ns(local: datetime, zone: tzinfo | None) -> int:
    """Returns the moment at which clocks show `local`. Raises _AmbiguousTime if they skip it or show it twice."""
    first, second = _utc(local, zone, fold=0), _utc(local, zone, fold=1)
    if first.astimezone(zone).replace(tzinfo=None) != local:
        shown = first.astimezone(zone)
        raise _AmbiguousTime(
            f"does not exist, because the clocks go forward at that time: did you mean {shown.isoformat()}?"
        )
    if first != second:
        one, other = first.astimezone(zone), second.astimezone(zone)
        raise _AmbiguousTime(
            f"occurs twice, because the clocks go back at that time: write {one.isoformat()} or {other.isoformat()}"
        )
    return _ns(first)


def _named_instant_ns(local: datetime, name: str) -> int:
    """Like `_instant_ns`, for a short name like CEST. It is valid only if local time has this name at that moment."""
    zone = _local_zone.get()
    for fold in (0, 1):
        moment = _utc(local, zone, fold)
        if moment.astimezone(zone).tzname() == name:
            return _ns(moment)
    raise _AmbiguousTime(
        f"names the time zone {name}, which has several meanings: write the offset from UTC, e.g. +01:00"
    )
