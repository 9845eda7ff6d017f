"""Registers the times, durations and zones of pendulum."""

from __future__ import annotations

from datetime import date, datetime, time, timedelta
from typing import Any

import pendulum

from littlehorse._values.registry.encodings import TypeEncoding, add_encoding, register_type


def _clock(value: datetime | time) -> dict[str, Any]:
    return {name: getattr(value, name) for name in ("hour", "minute", "second", "microsecond", "tzinfo", "fold")}


def _plain_datetime(value: datetime) -> datetime:
    return datetime(value.year, value.month, value.day, **_clock(value))


def _plain_date(value: date) -> date:
    return date(value.year, value.month, value.day)


def _plain_time(value: time) -> time:
    return time(**_clock(value))


def _plain_timedelta(value: timedelta) -> timedelta:
    # The method of the base class returns a plain timedelta, whereas `+` would return a Duration.
    return timedelta.__add__(timedelta(0), value)


def _calendar_part(duration: pendulum.Duration) -> list[int] | None:
    return [duration.years, duration.months] if duration.years or duration.months else None


def _duration(span: timedelta, calendar_part: list[int] | None = None) -> pendulum.Duration:
    years, months = calendar_part or (0, 0)
    # pendulum counts a year as 365 days and a month as 30, and adds them to the days again.
    days = span.days - 365 * years - 30 * months
    return pendulum.Duration(days, span.seconds, span.microseconds, years=years, months=months)


def _ends(interval: Any) -> list[Any]:
    return [interval.start, interval.end]


def _offset_data(zone: pendulum.FixedTimezone) -> list[Any]:
    return [zone.offset, zone.name]


register_type(
    pendulum.DateTime,
    _plain_datetime,
    lambda value: pendulum.DateTime(value.year, value.month, value.day, **_clock(value)),
    name="pendulum.DateTime",
)
register_type(
    pendulum.Date, _plain_date, lambda value: pendulum.Date(value.year, value.month, value.day), name="pendulum.Date"
)
register_type(pendulum.Time, _plain_time, lambda value: pendulum.Time(**_clock(value)), name="pendulum.Time")
add_encoding(
    TypeEncoding("pendulum.Duration", pendulum.Duration, _plain_timedelta, _duration, timedelta, _calendar_part)
)
register_type(pendulum.Interval, _ends, lambda ends: pendulum.Interval(*ends), name="pendulum.Interval")
add_encoding(TypeEncoding("pendulum.Timezone", pendulum.Timezone, lambda zone: zone.name, pendulum.Timezone, str))
register_type(
    pendulum.FixedTimezone, _offset_data, lambda data: pendulum.FixedTimezone(*data), name="pendulum.FixedTimezone"
)
