"""Registers the time zones, the `relativedelta` and the recurrence rules of dateutil."""

from __future__ import annotations

import re
from typing import Any

from dateutil import relativedelta, rrule, tz

from littlehorse._values.registry.encodings import register_type

_ZONE_NAME = re.compile(r"[A-Za-z0-9_+-]{1,40}(/[A-Za-z0-9_+-]{1,40}){0,2}")
_RELATIVE_FIELDS = ("years", "months", "days", "leapdays", "hours", "minutes", "seconds", "microseconds")
_ABSOLUTE_FIELDS = ("year", "month", "day", "hour", "minute", "second", "microsecond")
_RULE_FIELDS = ("freq", "dtstart", "interval", "wkst", "count", "until")


def _zone_name(zone: Any) -> str:
    name: str = zone._filename.rpartition("zoneinfo/")[2]
    # For the empty name, `gettz` returns the local zone of the receiving machine.
    if name == "/etc/localtime":
        return ""
    if not _ZONE_NAME.fullmatch(name):
        raise ValueError("a time zone from a file has no name")
    return name


def _named_zone(name: str) -> Any:
    if name and not _ZONE_NAME.fullmatch(name):  # `gettz` would open any path
        raise ValueError("this is not the name of a time zone")
    if (zone := tz.gettz(name)) is None:
        raise ValueError(f"this machine has no time zone {name}")
    return zone


def _offset_data(zone: Any) -> list[Any]:
    return [zone.tzname(None), zone.utcoffset(None).total_seconds()]


def _weekday_data(day: Any) -> list[int | None]:
    return [day.weekday, day.n]


def _delta_data(delta: Any) -> dict[str, Any]:
    fields = {name: getattr(delta, name) for name in _RELATIVE_FIELDS if getattr(delta, name)}
    return fields | {
        name: getattr(delta, name) for name in (*_ABSOLUTE_FIELDS, "weekday") if getattr(delta, name) is not None
    }


def _rule_data(rule: Any) -> dict[str, Any]:
    return {name: getattr(rule, f"_{name}") for name in _RULE_FIELDS} | dict(rule._original_rule)


register_type(tz.tzutc, lambda zone: "UTC", lambda _: tz.UTC, name="dateutil.tzutc")
register_type(tz.tzlocal, lambda zone: "local", lambda _: tz.tzlocal(), name="dateutil.tzlocal")
register_type(tz.tzoffset, _offset_data, lambda data: tz.tzoffset(*data), name="dateutil.tzoffset")
register_type(tz.tzfile, _zone_name, _named_zone, name="dateutil.tzfile")
register_type(type(relativedelta.MO), _weekday_data, lambda data: rrule.weekday(*data), name="dateutil.weekday")
register_type(
    relativedelta.relativedelta,
    _delta_data,
    lambda fields: relativedelta.relativedelta(**fields),
    name="dateutil.relativedelta",
)
register_type(rrule.rrule, _rule_data, lambda fields: rrule.rrule(**fields), name="dateutil.rrule")
