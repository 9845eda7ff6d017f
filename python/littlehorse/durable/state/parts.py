"""Decides how an object appears in a row: in place, by its name, or as a reference to a row of its own.

A row is `[tag, *parts]`, or `["~", start, stop, *parts]` to replace some parts of its previous form. A part is one of:

| Part | Stands for |
|---|---|
| `null`, `true`, `7`, `"text"` | itself |
| `["decimal", "1.50"]` | a small immutable value, which needs no identity |
| `["@", "u:3"]` | an entry of the version's table, such as a class |
| `[12]` | the object of row 12 |

Each other object has exactly one row, so sharing and cycles need no analysis. Both heaps ask this module about every
class that they do not handle themselves.

A *shape* takes the objects of one class apart into parts (`shapes/registry.py`), and the *table* has the names of the
version's own objects (`table.py`).
"""

from __future__ import annotations

import datetime as dt
import enum
from types import CellType, NoneType
from typing import Any

from littlehorse.durable.machine.frames import Coroutine
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.loop import Loop
from littlehorse.durable.machine.operations import Call, Operation
from littlehorse.durable.state.placeholders import LOST, LOST_SHAPE, Lost
from littlehorse.durable.state.shapes import LEAVES, NotStorable, Shape
from littlehorse.durable.state.table import Table

Row = list[Any]
Rows = dict[int, Row]

PATCH = "~"
NAME = "@"

INLINE_TEXT_MAX = 256
"""Length up to which a text needs no row of its own. A longer one is stored once, however many objects have it."""
LONG_TEXT_MIN = 16 << 10
"""Length from which a text may be stored outside the JSON of its change (`long_texts.py`)."""
INLINE_ITEMS_MAX = 16
"""Number of items up to which a tuple needs no row of its own."""
INLINE_DEPTH_MAX = 3
"""Depth to which such tuples may be nested."""

UNCHANGING_TAGS = frozenset((LOST, "str", "tuple", "method"))
"""Tags of the objects whose parts are never compared again."""

ITERATOR_TAGS = frozenset(("dict-iterator", "iterator"))
"""Tags of the objects whose positions refer to their first part, which must be complete before they are built."""

SHORT_LIVED: tuple[type, ...] = (Call, Operation)
"""The classes of which each `await` leaves an instance as garbage. The order matters: a `Call` refers to its
`Operation`, so the heap must drop the call first."""

_NAMELESS = frozenset((CellType, Loop, Task, Operation, Coroutine, Call))
"""The classes whose instances always belong to a run, so that the table need not be asked for their names."""

_ATOMS = frozenset((NoneType, bool, float, int))


def is_scalar(value: Any) -> bool:
    """Returns whether a row contains a value as it is."""
    cls = type(value)
    if cls is str:
        return len(value) <= INLINE_TEXT_MAX
    if cls is int:
        return bool(value.bit_length() < 64)
    return cls in _ATOMS


def is_inline(value: Any, depth: int = INLINE_DEPTH_MAX) -> bool:
    """Returns whether a value is small and immutable, so that it needs no row."""
    cls = type(value)
    if cls in _NAMELESS:
        return False
    if cls is str or cls is bytes:
        return len(value) <= INLINE_TEXT_MAX
    if cls is tuple:
        return len(value) <= INLINE_ITEMS_MAX and depth > 0 and all(is_inline(item, depth - 1) for item in value)
    if cls is dt.datetime or cls is dt.time:
        zone = value.tzinfo  # `TzInfo` is Pydantic's class for a fixed offset
        return zone is None or type(zone).__name__ == "TzInfo" or is_inline(zone)
    return cls in _ATOMS or cls in LEAVES or isinstance(value, enum.Enum)


def part_without_row(table: Table, value: Any) -> Row | None:
    """Returns the part for a value that is no scalar: its inline form or its name. Returns None if it needs a row."""
    cls = type(value)
    try:
        if not issubclass(cls, type) and is_inline(value):
            return _inline_encoding(table, value)
        name = None if cls in _NAMELESS else table.name_of(value)
    except NotStorable:
        return None  # it gets a row, which records why it cannot be stored
    if name is None:
        return None
    if id(value) in table.names:
        table.named_parts[id(value)] = [NAME, name]
    return [NAME, name]


def _inline_encoding(table: Table, value: Any) -> Row:
    """Raises NotStorable if a part of the value needs a row."""
    shape = table.shape_of(type(value))
    form: Row = [shape.tag]
    for part in shape.parts(value):
        if type(part) is str or is_scalar(part):
            form.append(part)
        elif isinstance(part, type):
            form.append([NAME, table.name_of(part)])
        elif type(part).__name__ == "TzInfo" or is_inline(part):
            form.append(_inline_encoding(table, part))
        else:
            raise NotStorable(f"a {type(part).__name__} inside a small value")
    return form


def describe_row(table: Table, value: Any) -> tuple[Shape, list[Any]]:
    """Returns the shape and the parts of an object that gets a row. Raises NotStorable.

    If all instances of its class are stored alike, the table remembers the shape, so that the heap need not ask again.
    """
    cls = type(value)
    if cls is Lost:
        return LOST_SHAPE, [value.description]
    if isinstance(value, type):
        table.name_of(value)  # raises for a class that rows cannot name
    shape = table.shape_of(cls) if cls in _NAMELESS else table.shape_for(value)
    parts = shape.parts(value)
    if parts and parts[0] is cls:
        table.name_of(cls)
    if cls in _NAMELESS or table.is_plain(cls):
        table.plain_shapes[cls] = shape
    return shape, parts


def is_same(old: Any, new: Any) -> bool:
    """Returns whether two parts are stored alike. Identity is not enough, since a shape may compute new parts."""
    if old is new:
        return True
    cls = type(old)
    if cls is not type(new):
        return False
    if cls is tuple:
        return len(old) == len(new) and all(map(is_same, old, new))
    if cls is int or cls is str or cls is bytes:
        return bool(old == new)
    return (cls is float or cls is range) and repr(old) == repr(new)
