"""Describes how the classes of the standard library are stored: as a tag and a flat list of parts."""

from __future__ import annotations

import array
import collections
import datetime as dt
import decimal
import fractions
import functools
import gc
import io
import itertools
import logging
import operator
import pathlib
import random
import re
import types
import typing
import uuid
import zoneinfo
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from littlehorse.durable.machine.cursors import VIEWS, Selections


class NotStorable(Exception):
    """An object has no stored form. The text describes it, as in "a hashlib.sha256"."""


class Shape(NamedTuple):
    """A stored form. `make` creates an object from the first `head` parts (None: all), and `fill` sets all of them.

    An object without `fill` never changes, or is replaced by loading the run again.
    """

    tag: str
    parts: Callable[[Any], list[Any]]
    make: Callable[..., Any]
    fill: Callable[[Any, list[Any]], None] | None = None
    head: int | None = None
    is_hashing: bool = False


BY_CLASS: dict[type, Shape] = {}
BY_TAG: dict[str, Shape] = {}
LEAVES: set[type] = set()
"""Immutable classes whose parts are leaves, so that they need no row."""


def _add(classes: Any, shape: Shape, is_leaf: bool = False) -> None:
    BY_TAG[shape.tag] = shape
    for cls in classes if isinstance(classes, list) else [classes]:
        BY_CLASS[cls] = shape
        if is_leaf:
            LEAVES.add(cls)


def _leaf(classes: Any, tag: str, parts: Callable[[Any], list[Any]], make: Callable[..., Any]) -> None:
    _add(classes, Shape(tag, parts, make), is_leaf=True)


def _attributes(*names: str) -> Callable[[Any], list[Any]]:
    return lambda value: [getattr(value, name) for name in names]


def flat(mapping: Mapping[Any, Any]) -> list[Any]:
    """Returns keys and values in turn."""
    return list(itertools.chain.from_iterable(mapping.items()))


def pairs(parts: list[Any], start: int = 0) -> Iterator[tuple[Any, Any]]:
    """Reverses `flat`."""
    return zip(parts[start::2], parts[start + 1 :: 2], strict=True)


def _datetime(text: str, zone: dt.tzinfo | None, fold: int) -> dt.datetime:
    return dt.datetime.fromisoformat(text).replace(tzinfo=zone, fold=fold)


def _datetime_parts(value: Any) -> list[Any]:
    return [value.replace(tzinfo=None).isoformat(), value.tzinfo, value.fold]


def _timezone(offset: dt.timedelta, name: str | None = None) -> dt.timezone:
    return dt.timezone(offset) if name is None else dt.timezone(offset, name)


def _zone_parts(zone: zoneinfo.ZoneInfo) -> list[Any]:
    if zone.key is None:
        raise NotStorable("a ZoneInfo without a key")
    return [zone.key]


_add(int, Shape("int", lambda value: [hex(value)], lambda text: int(text, 16)))
_add(bytes, Shape("bytes", lambda value: [value.hex()], bytes.fromhex))
_add(str, Shape("str", lambda value: [value], str))
_add(tuple, Shape("tuple", list, lambda *items: items))
_add(frozenset, Shape("frozenset", list, lambda *items: frozenset(items)))
_add(slice, Shape("slice", _attributes("start", "stop", "step"), slice))
_add(dt.datetime, Shape("datetime", _datetime_parts, _datetime))
_add(dt.time, Shape("time", _datetime_parts, lambda t, z, f: dt.time.fromisoformat(t).replace(tzinfo=z, fold=f)))
_leaf(decimal.Decimal, "decimal", lambda value: [str(value)], decimal.Decimal)
_leaf(dt.date, "date", lambda value: [value.isoformat()], dt.date.fromisoformat)
_leaf(dt.timedelta, "timedelta", _attributes("days", "seconds", "microseconds"), dt.timedelta)
_leaf(dt.timezone, "timezone", lambda value: list(value.__getinitargs__()), _timezone)
_leaf(zoneinfo.ZoneInfo, "zone", _zone_parts, zoneinfo.ZoneInfo)
_leaf(uuid.UUID, "uuid", lambda value: [value.hex], uuid.UUID)
_leaf(complex, "complex", _attributes("real", "imag"), complex)
_leaf(range, "range", _attributes("start", "stop", "step"), range)
_leaf(
    fractions.Fraction, "fraction", _attributes("numerator", "denominator"), lambda a, b: fractions.Fraction(a, int(b))
)
_leaf(type(pathlib.Path()), "path", lambda value: [str(value)], pathlib.Path)
_leaf(pathlib.PurePosixPath, "posix-path", lambda value: [str(value)], pathlib.PurePosixPath)
_leaf(pathlib.PureWindowsPath, "windows-path", lambda value: [str(value)], pathlib.PureWindowsPath)
_leaf(types.EllipsisType, "ellipsis", lambda _: [], lambda: ...)
_add(re.Pattern, Shape("pattern", _attributes("pattern", "flags"), re.compile))


def _match(pattern: re.Pattern[Any], text: Any, start: int, end: int, spans: Any) -> re.Match[Any]:
    attempts = (
        pattern.match(text, spans[0][0], end),
        pattern.fullmatch(text, *spans[0]),
        pattern.search(text, start, end),
    )
    return next(found for found in attempts if found is not None and found.regs == spans)


_add(re.Match, Shape("match", _attributes("re", "string", "pos", "endpos", "regs"), _match))


def _fill_list(value: Any, parts: list[Any]) -> None:
    list.__setitem__(value, slice(None), parts)


def _fill_set(value: Any, parts: list[Any]) -> None:
    set.clear(value)
    set.update(value, parts)


def _fill_dict(value: Any, parts: list[Any]) -> None:
    keys = list(dict.keys(value))
    if keys != parts[::2] or list(map(type, keys)) != list(map(type, parts[::2])):  # else its iterators stay valid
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


def _dict_parts(value: Any) -> list[Any]:
    return list(itertools.chain.from_iterable(dict.items(value)))


def _fill_cell(cell: types.CellType, parts: list[Any]) -> None:
    cell.cell_contents = parts[0] if parts else None
    if not parts:
        del cell.cell_contents


def _fill_random(value: random.Random, parts: list[Any]) -> None:
    value.setstate((3, tuple(int(word, 16) for word in parts[0].split()), parts[1]))


def _random_parts(value: random.Random) -> list[Any]:
    _, words, gauss = value.getstate()
    return [" ".join(f"{word:x}" for word in words), gauss]


_CONTEXT_FIELDS = ("prec", "rounding", "Emin", "Emax", "capitals", "clamp")


def _decimal_context_parts(value: decimal.Context) -> list[Any]:
    signals = (" ".join(sorted(it.__name__ for it in each if each[it])) for each in (value.traps, value.flags))
    return [*_attributes(*_CONTEXT_FIELDS)(value), *signals]


def _fill_decimal_context(value: decimal.Context, parts: list[Any]) -> None:
    for name, part in zip(_CONTEXT_FIELDS, parts, strict=False):
        setattr(value, name, part)
    for signals, names in zip((value.traps, value.flags), parts[-2:], strict=True):
        signals.update({signal: signal.__name__ in names.split() for signal in signals})


def _mutable(cls: Any, tag: str, parts: Any, fill: Any, is_hashing: bool = False) -> None:
    _add(cls, Shape(tag, parts, cls, fill, 0, is_hashing))


_mutable(list, "list", list.copy, _fill_list)
_mutable(set, "set", lambda value: list(set.__iter__(value)), _fill_set, True)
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
_add(array.array, Shape("array", lambda it: [it.typecode, *it], lambda code, *items: array.array(code, items)))


def _buffer_parts(buffer: Any) -> list[Any]:
    """Returns the content, for a text the kind of newlines, and the position; nothing for a closed buffer."""
    return [] if buffer.closed else list(buffer.__getstate__()[:-1])


def _buffer(cls: Any, *state: Any) -> Any:
    buffer = cls()
    if state:
        buffer.__setstate__((*state, None))
    else:
        buffer.close()
    return buffer


_add(io.StringIO, Shape("text-buffer", _buffer_parts, functools.partial(_buffer, io.StringIO)))
_add(io.BytesIO, Shape("bytes-buffer", _buffer_parts, functools.partial(_buffer, io.BytesIO)))


def _owner(value: Any) -> Any:
    return next((each for each in gc.get_referents(value) if isinstance(each, dict)), {})


def _dict_iterator_parts(value: Any) -> list[Any]:
    view, step = _DICT_ITERATORS[type(value)]
    owner, left = _owner(value), operator.length_hint(value)
    try:
        _ = left or value.__reduce__()
    except RuntimeError:
        return [{}, view, step, -1]
    return [owner, view, step, len(owner) - left]


def _dict_iterator(owner: dict[Any, Any], view: str, step: int, consumed: int) -> Iterator[Any]:
    items = _view(owner, view)
    iterator: Iterator[Any] = iter(items) if step > 0 else reversed(items)
    if consumed < 0:  # the size has changed, so `next` raises RuntimeError
        owner[None] = None
    collections.deque(itertools.islice(iterator, max(consumed, 0)), 0)
    return iterator


def _view(owner: dict[Any, Any], name: str) -> Any:
    cls = collections.OrderedDict if isinstance(owner, collections.OrderedDict) else dict
    return {"keys": cls.keys, "values": cls.values, "items": cls.items}[name](owner)


_add(list(VIEWS), Shape("view", lambda it: [_owner(it), VIEWS[type(it)]], _view))
_DICT_ITERATORS = {
    type(direction(_view({}, name))): (name, step)
    for name in VIEWS.values()
    for step, direction in ((1, iter), (-1, reversed))
}
_add(list(_DICT_ITERATORS), Shape("dict-iterator", _dict_iterator_parts, _dict_iterator))
_add(types.MappingProxyType, Shape("mapping-proxy", gc.get_referents, types.MappingProxyType))


def _iterator_parts(value: Any) -> list[Any]:
    """Returns the sequence and the position of a built-in iterator."""
    make, (items, *skipped), *position = value.__reduce__()[:3]
    index = next(iter((*position, *skipped)), None)
    return [items, make is reversed, index]


def _iterator(items: Any, is_reversed: bool, index: int | None) -> Iterator[Any]:
    if type(items) not in (list, tuple, str, bytes, bytearray, range, collections.deque):
        raise ValueError("an iterator needs a built-in sequence")
    if type(items) is range:
        return iter(items[:: -1 if is_reversed else 1][index:])
    iterator: Any = reversed(items) if is_reversed else iter(items)
    if type(items) is collections.deque:
        collections.deque(itertools.islice(iterator, index or 0), 0)
    elif index is not None:
        iterator.__setstate__(index)
    return typing.cast(Iterator[Any], iterator)


_SEQUENCES: Iterable[Any] = ([], (), "", "\xe4", b"", bytearray(), range(0), range(2**64), collections.deque())
_COPIED: Iterable[Any] = (set(), collections.OrderedDict())
"""Containers whose iterators are stored as those of lists of their remaining items."""

_ITERATORS = [reversed, type(reversed([])), *(type(iter(each)) for each in (*_SEQUENCES, *_COPIED))]
_add(_ITERATORS, Shape("iterator", _iterator_parts, _iterator))


def _arguments(value: Any) -> list[Any]:
    return list(value.__reduce__()[1])


def _strict_arguments(value: Any) -> list[Any]:
    return [value.__reduce__()[2:] == (True,), *_arguments(value)]


def _lazy(cls: Any) -> Callable[..., Any]:
    return lambda is_strict, *arguments: cls(*arguments, strict=True) if is_strict else cls(*arguments)


_add(enumerate, Shape("enumerate", _arguments, enumerate))
_add(filter, Shape("filter", _arguments, filter))
_add(zip, Shape("zip", _strict_arguments, _lazy(zip)))
_add(map, Shape("map", _strict_arguments, _lazy(map)))
_add(Selections, Shape("selections", _attributes("name", "arguments", "count"), Selections))
_add(property, Shape("property", _attributes("fget", "fset", "fdel"), property))
_add(classmethod, Shape("classmethod", _attributes("__func__"), classmethod))
_add(staticmethod, Shape("staticmethod", _attributes("__func__"), staticmethod))
_add(operator.itemgetter, Shape("itemgetter", _arguments, operator.itemgetter))
_add(operator.attrgetter, Shape("attrgetter", _arguments, operator.attrgetter))


def _logger_parts(logger: logging.Logger) -> list[Any]:
    if logging.getLogger(logger.name) is not logger:
        raise NotStorable("a Logger that is not from getLogger")
    return [logger.name]


def _key_parts(key: Any) -> list[Any]:
    return [each for each in gc.get_referents(key) if each is not type(key)]


def _key(compare: Any, *item: Any) -> Any:
    return functools.cmp_to_key(compare)(*item) if item else functools.cmp_to_key(compare)


_add([logging.Logger, logging.RootLogger], Shape("logger", _logger_parts, logging.getLogger))
_add(
    logging.LoggerAdapter,
    Shape("log-adapter", lambda it: flat(vars(it)), lambda: object.__new__(logging.LoggerAdapter), _fill_attributes, 0),
)
_add(type(_key(max)), Shape("sort-key", _key_parts, _key))


def _partial(function: Any, arguments: tuple[Any, ...], *keywords: Any) -> functools.partial[Any]:
    return functools.partial(function, *arguments, **dict(pairs(list(keywords))))


_add(functools.partial, Shape("partial", lambda it: [it.func, it.args, *flat(it.keywords)], _partial))


def _method_parts(method: Any) -> list[Any]:
    """Returns the object of a method with the name, or with the function if the name leads to another one."""
    owner, name = method.__self__, method.__name__
    if owner is None or isinstance(owner, types.ModuleType):
        raise NotStorable(f"the function {name}")
    if getattr(type(owner), name, None) is not None and getattr(owner, name) == method:
        return [owner, name]
    return [owner, name if isinstance(owner, type) else getattr(method, "__func__", name)]


def _method(owner: Any, function: Any) -> Any:
    if not isinstance(function, str):
        return types.MethodType(function, owner)
    method = getattr(owner, function)
    if getattr(method, "__self__", None) is not owner or isinstance(owner, types.ModuleType):
        raise ValueError(f"{function} is no method")
    return method


_add([types.MethodType, types.BuiltinMethodType, types.MethodWrapperType], Shape("method", _method_parts, _method))


def _descriptor(cls: type, name: str) -> Any:
    if type(found := vars(cls)[name]) is not types.MethodDescriptorType or name.startswith("_"):
        raise ValueError(f"{name} is no built-in method")
    return found


_add(types.MethodDescriptorType, Shape("descriptor", _attributes("__objclass__", "__name__"), _descriptor))

_FORMS: dict[str, Any] = {
    name: getattr(typing, name) for name in ("Annotated", "Literal", "Union", "Final", "ClassVar")
}


def _annotation_parts(annotation: Any) -> list[Any]:
    origin = typing.Union if isinstance(annotation, types.UnionType) else typing.get_origin(annotation)
    return [next((name for name, form in _FORMS.items() if form is origin), origin), *typing.get_args(annotation)]


def _annotation(origin: Any, *arguments: Any) -> Any:
    if not isinstance(origin, str):
        return types.GenericAlias(origin, arguments) if arguments else origin
    return _FORMS[origin][arguments[0] if origin in ("Final", "ClassVar") else arguments]


_ANNOTATIONS = (
    list[int],
    int | str,
    *(_FORMS[name][int, str] for name in ("Annotated", "Union")),
    _FORMS["Literal"][1],
)
_add(
    [*map(type, _ANNOTATIONS), type(typing.Iterable[int]), type(typing.Iterable)],
    Shape("annotation", _annotation_parts, _annotation),
)
