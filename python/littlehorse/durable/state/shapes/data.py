"""Describes how the values and containers of the standard library are stored.

Each class gets a `Shape` (`registry.py`): a tag, a function that returns the parts of an object, and functions that
build it again. An immutable value is made from its parts at once. A mutable container is made empty and filled later,
so that it can be part of a cycle. `format/rows.py` lists the parts for each tag.
"""

from __future__ import annotations

import array
import collections
import datetime as dt
import decimal
import fractions
import functools
import gc
import io
import logging
import pathlib
import random
import re
import types
import uuid
import zoneinfo
from collections.abc import Callable
from typing import Any

from littlehorse.durable.state.shapes.registry import NotStorable, Shape, add, attributes, flat, pairs


def _leaf(classes: Any, tag: str, parts: Callable[[Any], list[Any]], make: Callable[..., Any]) -> None:
    """Registers an immutable class whose values are small enough to be written in place, without a row."""
    add(classes, Shape(tag, parts, make), is_leaf=True)


def _datetime(text: str, zone: dt.tzinfo | None, fold: int) -> dt.datetime:
    return dt.datetime.fromisoformat(text).replace(tzinfo=zone, fold=fold)


def _datetime_parts(value: Any) -> list[object]:
    return [value.replace(tzinfo=None).isoformat(), value.tzinfo, value.fold]


def _timezone(offset: dt.timedelta, name: str | None = None) -> dt.timezone:
    return dt.timezone(offset) if name is None else dt.timezone(offset, name)


def _zone_parts(zone: zoneinfo.ZoneInfo) -> list[object]:
    if zone.key is None:
        raise NotStorable("a ZoneInfo without a key")
    return [zone.key]


add(int, Shape("int", lambda value: [hex(value)], lambda text: int(text, 16)))
add(bytes, Shape("bytes", lambda value: [value.hex()], bytes.fromhex))
add(str, Shape("str", lambda value: [value], lambda *pieces: "".join(pieces)))
add(tuple, Shape("tuple", list, lambda *items: items))
add(frozenset, Shape("frozenset", list, lambda *items: frozenset(items)))
add(slice, Shape("slice", attributes("start", "stop", "step"), slice))
add(dt.datetime, Shape("datetime", _datetime_parts, _datetime))
add(dt.time, Shape("time", _datetime_parts, lambda t, z, f: dt.time.fromisoformat(t).replace(tzinfo=z, fold=f)))
_leaf(decimal.Decimal, "decimal", lambda value: [str(value)], decimal.Decimal)
_leaf(dt.date, "date", lambda value: [value.isoformat()], dt.date.fromisoformat)
_leaf(dt.timedelta, "timedelta", attributes("days", "seconds", "microseconds"), dt.timedelta)
_leaf(dt.timezone, "timezone", lambda value: list(value.__getinitargs__()), _timezone)
_leaf(zoneinfo.ZoneInfo, "zone", _zone_parts, zoneinfo.ZoneInfo)
_leaf(uuid.UUID, "uuid", lambda value: [value.hex], uuid.UUID)
_leaf(complex, "complex", attributes("real", "imag"), complex)
_leaf(range, "range", attributes("start", "stop", "step"), range)
_leaf(
    fractions.Fraction, "fraction", attributes("numerator", "denominator"), lambda a, b: fractions.Fraction(a, int(b))
)
_leaf(type(pathlib.Path()), "path", lambda value: [str(value)], pathlib.Path)
_leaf(pathlib.PurePosixPath, "posix-path", lambda value: [str(value)], pathlib.PurePosixPath)
_leaf(pathlib.PureWindowsPath, "windows-path", lambda value: [str(value)], pathlib.PureWindowsPath)
_leaf(types.EllipsisType, "ellipsis", lambda _: [], lambda: ...)
add(re.Pattern, Shape("pattern", attributes("pattern", "flags"), re.compile))


def _match(pattern: re.Pattern[Any], text: Any, start: int, end: int, spans: Any) -> re.Match[Any]:
    """Rebuilds a match, which has no constructor, by repeating the search in each way that could have found it."""
    attempts = (
        pattern.match(text, spans[0][0], end),
        pattern.fullmatch(text, *spans[0]),
        pattern.search(text, start, end),
    )
    return next(found for found in attempts if found is not None and found.regs == spans)


add(re.Match, Shape("match", attributes("re", "string", "pos", "endpos", "regs"), _match))


def _fill_list(value: Any, parts: list[Any]) -> None:
    list.__setitem__(value, slice(None), parts)


def _fill_set(value: Any, parts: list[Any]) -> None:
    set.clear(value)
    set.update(value, parts)


def _fill_dict(value: Any, parts: list[Any]) -> None:
    keys = list(dict.keys(value))
    # A dict whose keys are unchanged is not cleared, so that its iterators stay valid.
    if keys != parts[::2] or list(map(type, keys)) != list(map(type, parts[::2])):
        dict.clear(value)
    dict.update(value, pairs(parts))


def _fill_attributes(value: Any, parts: list[Any]) -> None:
    _fill_dict(vars(value), parts)


def _fill_ordered(value: Any, parts: list[Any]) -> None:
    collections.OrderedDict.clear(value)
    for key, item in pairs(parts):
        collections.OrderedDict.__setitem__(value, key, item)


def _fill_defaultdict(value: Any, parts: list[Any]) -> None:
    value.default_factory = parts[1]
    _fill_dict(value, parts[2:])


def _fill_deque(value: Any, parts: list[Any]) -> None:
    collections.deque.__init__(value, parts[1:], parts[0])


def _dict_parts(value: Any) -> list[object]:
    parts: list[Any] = []
    for item in dict.items(value):
        parts += item
    return parts


def _fill_cell(cell: types.CellType, parts: list[Any]) -> None:
    cell.cell_contents = parts[0] if parts else None
    if not parts:
        del cell.cell_contents


def _fill_random(value: random.Random, parts: list[Any]) -> None:
    # 3 is the version of the state format of `random.Random`.
    value.setstate((3, tuple(int(word, 16) for word in parts[0].split()), parts[1]))


def _random_parts(value: random.Random) -> list[object]:
    _, words, gauss = value.getstate()
    return [" ".join(f"{word:x}" for word in words), gauss]


_CONTEXT_FIELDS = ("prec", "rounding", "Emin", "Emax", "capitals", "clamp")


def _decimal_context_parts(value: decimal.Context) -> list[object]:
    signals = (" ".join(sorted(it.__name__ for it in each if each[it])) for each in (value.traps, value.flags))
    return [*attributes(*_CONTEXT_FIELDS)(value), *signals]


def _fill_decimal_context(value: decimal.Context, parts: list[Any]) -> None:
    for name, part in zip(_CONTEXT_FIELDS, parts, strict=False):
        setattr(value, name, part)
    for signals, names in zip((value.traps, value.flags), parts[-2:], strict=True):
        signals.update({signal: signal.__name__ in names.split() for signal in signals})


def _mutable(cls: Any, tag: str, parts: Any, fill: Any, is_hashing: bool = False) -> None:
    """Registers a class whose objects are made empty and then filled. `is_hashing` says that `fill` hashes parts."""
    add(cls, Shape(tag, parts, cls, fill, 0, is_hashing))


_mutable(list, "list", list.copy, _fill_list)
_mutable(set, "set", lambda value: [*set.__iter__(value)], _fill_set, True)
_mutable(dict, "dict", _dict_parts, _fill_dict, True)
_mutable(collections.Counter, "counter", _dict_parts, _fill_dict, True)
_mutable(collections.OrderedDict, "ordered-dict", flat, _fill_ordered, True)
_mutable(
    collections.defaultdict,
    "defaultdict",
    lambda it: [None, it.default_factory, *_dict_parts(it)],
    _fill_defaultdict,
    True,
)
_mutable(collections.deque, "deque", lambda it: [it.maxlen, *collections.deque.__iter__(it)], _fill_deque)
_mutable(bytearray, "bytearray", lambda it: [it.hex()], lambda it, parts: it.__init__(bytes.fromhex(parts[0])))
_mutable(types.CellType, "cell", gc.get_referents, _fill_cell)
_mutable(object, "object", lambda _: [], lambda *_: None)
_mutable(types.SimpleNamespace, "namespace", lambda it: flat(vars(it)), _fill_attributes)
_mutable(random.Random, "random", _random_parts, _fill_random)
_mutable(decimal.Context, "decimal-context", _decimal_context_parts, _fill_decimal_context)
add(array.array, Shape("array", lambda it: [it.typecode, *it], lambda code, *items: array.array(code, items)))


def _buffer_parts(buffer: Any) -> list[object]:
    """Returns the content, for a text the kind of newlines, and the position; nothing for a closed buffer."""
    return [] if buffer.closed else list(buffer.__getstate__()[:-1])


def _buffer(cls: Any, *state: Any) -> Any:
    buffer = cls()
    if state:
        buffer.__setstate__((*state, None))
    else:
        buffer.close()
    return buffer


add(io.StringIO, Shape("text-buffer", _buffer_parts, functools.partial(_buffer, io.StringIO)))
add(io.BytesIO, Shape("bytes-buffer", _buffer_parts, functools.partial(_buffer, io.BytesIO)))


def _logger_parts(logger: logging.Logger) -> list[object]:
    if logging.getLogger(logger.name) is not logger:
        raise NotStorable("a Logger that is not from getLogger")
    return [logger.name]


add([logging.Logger, logging.RootLogger], Shape("logger", _logger_parts, logging.getLogger))
add(
    logging.LoggerAdapter,
    Shape("log-adapter", lambda it: flat(vars(it)), lambda: object.__new__(logging.LoggerAdapter), _fill_attributes, 0),
)
