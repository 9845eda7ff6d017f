"""Registers the time zones of pytz, each of which also stands for one of its offsets."""

from __future__ import annotations

from typing import Any

import pytz

from littlehorse._values.registry.encodings import TypeEncoding, add_encoding, register_type


def _offset_of(zone: Any) -> list[Any] | None:
    """Returns the offset, the shift of summer time and the abbreviation, as pytz pickles them."""
    return list(zone.__reduce__()[1][1:]) or None


def _zone(name: str, offset: list[Any] | None = None) -> Any:
    return pytz.tzinfo.unpickler(name, *offset or ())


def _minutes(zone: Any) -> int:
    return int(zone.utcoffset(None).total_seconds() // 60)


add_encoding(TypeEncoding("pytz.timezone", pytz.BaseTzInfo, lambda zone: zone.zone, _zone, str, _offset_of))
register_type(type(pytz.FixedOffset(1)), _minutes, pytz.FixedOffset, name="pytz.FixedOffset")
