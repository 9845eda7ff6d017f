"""Registers the types of Python's library. Each has the JSON that Pydantic gives it."""

from __future__ import annotations

import base64
import collections
import io
import ipaddress
import os
import pathlib
import re
import types
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone, tzinfo
from decimal import Decimal
from fractions import Fraction
from time import struct_time
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

from littlehorse._values.converter.json_values import base64_text, duration_of, duration_text
from littlehorse._values.registry.encodings import TypeEncoding, add_encoding

DICT_SUBCLASSES = (collections.Counter, collections.defaultdict, collections.OrderedDict)
"""The subclasses that keep their class where `dict` is declared, because they look up or compare differently."""

_FACTORIES: dict[str, type] = {
    cls.__name__: cls for cls in (list, set, dict, int, float, str, bool, tuple, Decimal, collections.Counter)
}
"""The factories that a `defaultdict` keeps."""


def _add_text(name: str, cls: type, parse: Callable[[str], Any], write: Callable[[Any], str] = str) -> None:
    add_encoding(TypeEncoding(name, cls, write, parse, str))


def _decode_base64(text: str) -> bytes:
    return base64.b64decode(text, validate=True)


def _parse_fraction(text: str) -> Fraction:
    return Fraction(*map(int, str(text).split("/")))  # its own parser would compute 1e999999999


_add_text("decimal", Decimal, lambda text: Decimal(str(text)), Decimal.__str__)
_add_text("uuid", UUID, UUID)
_add_text("date", date, date.fromisoformat, date.isoformat)
_add_text("timedelta", timedelta, duration_of, duration_text)
_add_text("bytes", bytes, _decode_base64, base64_text)
_add_text("bytearray", bytearray, lambda text: bytearray(_decode_base64(text)), base64_text)
_add_text("fraction", Fraction, _parse_fraction)
_add_text("complex", complex, complex, lambda number: repr(complex(number)).strip("()"))
_add_text("pure-path", pathlib.PurePath, pathlib.PurePath)
_add_text("posix-path", pathlib.PurePosixPath, pathlib.PurePosixPath)
_add_text("windows-path", pathlib.PureWindowsPath, pathlib.PureWindowsPath)
_add_text("path", pathlib.Path, pathlib.Path)
for _cls in (
    ipaddress.IPv4Address,
    ipaddress.IPv4Interface,
    ipaddress.IPv4Network,
    ipaddress.IPv6Address,
    ipaddress.IPv6Interface,
    ipaddress.IPv6Network,
):
    _add_text(_cls.__name__.lower(), _cls, _cls)


# ---- Times


def is_plain_zone(zone: tzinfo | None) -> bool:
    """Returns whether the text of a time says all about its zone: there is none, or only an offset of whole minutes."""
    if type(zone) is timezone:
        has_name = len(zone.__getinitargs__()) > 1  # type: ignore[attr-defined]
        return not has_name and not zone.utcoffset(None) % timedelta(minutes=1)
    return zone is None or (type(zone).__name__ == "TzInfo" and type(zone).__module__.startswith("pydantic_core"))


def local_offset(value: datetime) -> timedelta:
    """Returns the offset of a time. One without a zone is local time, unless it is too extreme to be a real moment."""
    offset = value.utcoffset()
    if offset is not None or not datetime.min.year < value.year < datetime.max.year:
        return offset or timedelta(0)
    try:
        return value.astimezone().utcoffset() or timedelta(0)
    except OSError:  # Windows has no local time before 1970
        return datetime.now().astimezone().utcoffset() or timedelta(0)


def _datetime_details(value: datetime) -> list[Any]:
    return [local_offset(value).total_seconds(), value.tzinfo, value.fold]


def _datetime(text: str, details: list[Any] | None = None) -> datetime:
    """Restores a datetime with its original wall-clock time, zone and fold.

    The text has either that wall-clock time, or the same instant in another zone, such as UTC.
    """
    parsed = datetime.fromisoformat(text)
    if details is None:
        return parsed
    offset_seconds, zone, fold = details
    shift = timedelta(0) if parsed.tzinfo is None else timedelta(seconds=offset_seconds) - local_offset(parsed)
    return (parsed.replace(tzinfo=None) + shift).replace(tzinfo=zone, fold=fold)


def _time(text: str, details: list[Any] | None = None) -> time:
    parsed = time.fromisoformat(text)
    return parsed if details is None else parsed.replace(tzinfo=details[0], fold=details[1])


def _zone_key(zone: ZoneInfo) -> str:
    if zone.key is None:
        raise ValueError("a ZoneInfo from a file has no name")
    return zone.key


def _timezone(seconds: float, name: str | None = None) -> timezone:
    offset = timedelta(seconds=seconds)
    return timezone(offset) if name is None else timezone(offset, name)


def _timezone_name(zone: Any) -> str | None:
    return next(iter(zone.__getinitargs__()[1:]), None)


add_encoding(TypeEncoding("datetime", datetime, datetime.isoformat, _datetime, str, _datetime_details))
add_encoding(TypeEncoding("time", time, time.isoformat, _time, str, lambda value: [value.tzinfo, value.fold]))
_add_text("zone", ZoneInfo, ZoneInfo, _zone_key)
add_encoding(
    TypeEncoding(
        "timezone", timezone, lambda zone: zone.utcoffset(None).total_seconds(), _timezone, float, _timezone_name
    )
)


# ---- Containers


def _factory_name(mapping: collections.defaultdict[Any, Any]) -> str | None:
    return next((name for name, cls in _FACTORIES.items() if cls is mapping.default_factory), None)


def loses_factory(value: object) -> bool:
    """Returns whether a value is a `defaultdict` whose factory cannot be passed."""
    return type(value) is collections.defaultdict and value.default_factory is not None and not _factory_name(value)


def _defaultdict(items: dict[Any, Any], factory: str | None = None) -> collections.defaultdict[Any, Any]:
    return collections.defaultdict(None if factory is None else _FACTORIES[factory], items)


def _pattern_flags(pattern: re.Pattern[str]) -> int | None:
    return None if pattern.flags == re.UNICODE else int(pattern.flags)


def _pattern(text: str, flags: int = 0) -> re.Pattern[str]:
    # The flags may come from any client, and `re.DEBUG` would print to the worker's output.
    return re.compile(text, flags & ~re.DEBUG)


add_encoding(TypeEncoding("deque", collections.deque, list, collections.deque, list, lambda items: items.maxlen))
add_encoding(TypeEncoding("ordered-dict", collections.OrderedDict, dict, collections.OrderedDict, dict))
add_encoding(TypeEncoding("counter", collections.Counter, dict, lambda counts: collections.Counter(dict(counts)), dict))
add_encoding(TypeEncoding("defaultdict", collections.defaultdict, dict, _defaultdict, dict, _factory_name))
add_encoding(
    TypeEncoding("namespace", types.SimpleNamespace, vars, lambda fields: types.SimpleNamespace(**fields), dict)
)
add_encoding(
    TypeEncoding("range", range, lambda span: [span.start, span.stop, span.step], lambda ends: range(*ends), list)
)
add_encoding(TypeEncoding("pattern", re.Pattern, lambda pattern: pattern.pattern, _pattern, str, _pattern_flags))


# ---- Buffers and native tuples


def _at_position(buffer: io.IOBase, position: int) -> io.IOBase:
    buffer.seek(position)
    return buffer


def _bytes_buffer(text: str, position: int = 0) -> io.IOBase:
    return _at_position(io.BytesIO(_decode_base64(text)), position)


def _text_buffer(text: str, position: int = 0) -> io.IOBase:
    return _at_position(io.StringIO(text), position)


def _named_only_fields(value: Any) -> dict[str, Any]:
    """Returns the fields of a native tuple that have a name but no index, such as `tm_zone` of a `struct_time`."""
    return dict(value.__reduce__()[1][1])


add_encoding(
    TypeEncoding(
        "bytes-buffer",
        io.BytesIO,
        lambda buffer: base64_text(buffer.getvalue()),
        _bytes_buffer,
        str,
        io.BytesIO.tell,
        is_working_object=True,
    )
)
add_encoding(
    TypeEncoding(
        "text-buffer", io.StringIO, io.StringIO.getvalue, _text_buffer, str, io.StringIO.tell, is_working_object=True
    )
)
add_encoding(TypeEncoding("memoryview", memoryview, bytes, None, bytes, is_working_object=True))
add_encoding(
    TypeEncoding("time.struct_time", struct_time, list, struct_time, list, _named_only_fields, is_working_object=True)
)
add_encoding(
    TypeEncoding(
        "os.stat_result", os.stat_result, list, os.stat_result, list, _named_only_fields, is_working_object=True
    )
)
