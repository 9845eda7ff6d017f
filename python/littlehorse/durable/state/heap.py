"""Keeps the objects of a run with their row numbers, and writes the rows that have changed.

A row is `[tag, *parts]`, or `["~", start, stop, *parts]` to replace some parts of the row before. A part is a JSON
scalar, `[number]` for another row, `["@", name]` for an entry of the table, or `[tag, *parts]` for a small immutable
value. An object has one row, so sharing and cycles need no analysis.
"""

from __future__ import annotations

import datetime as dt
import enum
import itertools
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from types import CellType, FunctionType, MethodType
from typing import Any

from littlehorse.durable.machine.frames import Coroutine
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.loop import Loop
from littlehorse.durable.machine.operations import Call, Operation
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.tracking import Tracked, reports_receiver
from littlehorse.durable.state.scanning import (
    INLINE_DEPTH_MAX,
    INLINE_ITEMS_MAX,
    INLINE_TEXT_MAX,
    LOST,
    SCALARS,
    new_scanner,
)
from littlehorse.durable.state.shapes import LEAVES, NotStorable, Shape
from littlehorse.durable.state.table import Table

Rows = dict[int, list[Any]]

PATCH = "~"

CHECKED_ROWS_MAX = 200
"""Number of rows up to which all are compared after an activation, whatever it has touched."""

_ATOMS = SCALARS | {int, str}

_NAMELESS = frozenset((CellType, Loop, Task, Operation, Coroutine, Call))
"""Classes of which every run has instances, and a table has none."""
SHORT_LIVED: tuple[type, ...] = (Call, Operation)
"""Classes of which each `await` leaves an instance as garbage. One of the first refers to one of the second."""


class Lost:
    """Stands for an object that could not be stored, and that the workflow was not expected to read again."""

    def __init__(self, description: str) -> None:
        self.description = description

    def __getattr__(self, name: str = "", *_: Any) -> Any:
        raise Fault(f"A run cannot keep {self.description} across an await")

    __bool__ = __call__ = __iter__ = __next__ = __getitem__ = __str__ = __len__ = __getattr__


class Absent:
    """Stands for an object of another worker's program. A run that may read it does not continue here."""

    def __init__(self, name: str, description: str) -> None:
        self.name, self.description = name, description


class Entry:
    """An object with its row, and its parts as they were last stored."""

    __slots__ = ("number", "parts", "positions", "shape", "value")

    def __init__(self, number: int, value: Any, shape: Shape) -> None:
        self.number, self.value, self.shape = number, value, shape
        self.parts: list[Any] = []
        self.positions: dict[Any, int] | None = None
        """Where the keys of a dict were among its parts when they were last looked up."""

    def position(self, key: Any, first: int) -> int:
        """Returns the index of a dict's key among the parts, in which the items begin at `first`."""
        parts, found = self.parts, self.positions.get(key) if self.positions else None
        if found is None or found >= len(parts) or not (parts[found] is key or parts[found] == key):
            self.positions = dict(zip(parts[first::2], itertools.count(first, 2)))
            return self.positions[key]
        return found


LOST_SHAPE = Shape(LOST, lambda it: [it.description], Lost)


def _references(entry: Entry) -> int:
    return sys.getrefcount(entry.value)


_OWN_REFERENCES = _references(_probe := Entry(0, object(), LOST_SHAPE))
"""Number of references to an object that only its entry has. It depends on the interpreter."""


def _is_inline(value: Any, depth: int = INLINE_DEPTH_MAX) -> bool:
    cls = type(value)
    if cls in _NAMELESS:
        return False
    if cls is str or cls is bytes:
        return len(value) <= INLINE_TEXT_MAX
    if cls is tuple:
        return len(value) <= INLINE_ITEMS_MAX and depth > 0 and all(map(_is_inline, value, itertools.repeat(depth - 1)))
    if cls is dt.datetime or cls is dt.time:
        return value.tzinfo is None or _is_inline(value.tzinfo) or type(value.tzinfo).__name__ == "TzInfo"
    return cls in _ATOMS or cls in LEAVES or isinstance(value, enum.Enum)


class Heap:
    """The stored objects of one run."""

    def __init__(self, table: Table) -> None:
        self.table, self.scanner = table, new_scanner()
        self.by_id: dict[int, Entry] = {}
        self.by_number: dict[int, Entry] = {}
        self.count = 0
        """The highest row number so far. The root has number 1."""
        self.lost: dict[int, str] = {}
        """The ids and descriptions of the objects that the latest write could not store."""
        self.has_absent = False
        """Whether an Absent was loaded."""
        self._new: list[Entry] = []

    def add(self, entry: Entry) -> None:
        """Registers an object that was loaded."""
        self.by_id[id(entry.value)] = self.by_number[entry.number] = entry

    def write_all(self, root: Any) -> Rows:
        """Returns the rows of everything that an object leads to, under new numbers."""
        self.by_id, self.by_number, self.count, self.lost = {}, {}, 0, {}
        self._register(root)
        return self._write_new({})

    def write_changes(self) -> Rows:
        """Returns the rows that the current activation has changed or added."""
        self.lost, rows = {}, Rows()
        # An object that gets its row below may have the id of a container that was edited and then freed.
        edited = {key: keys for key, keys in scope.edited.items() if key in self.by_id}
        postponed: dict[type, list[Entry]] = {cls: [] for cls in SHORT_LIVED}
        entries = list(self.by_number.values()) if len(self.by_number) <= CHECKED_ROWS_MAX else self._candidates()
        for entry in entries if edited else ():
            edited.pop(id(entry.value), None)
        self._write_patches(entries, postponed, rows)
        for entry in [self.by_id[key] for key in edited]:
            if row := self._edited_row(entry, edited[id(entry.value)]):
                rows[entry.number] = row
        for entry in itertools.chain(*postponed.values()):
            if not self._forget_if_garbage(entry):
                self._write_patches([entry], {}, rows)
        return self._write_new(rows)

    def _write_patches(self, entries: list[Entry], postponed: dict[type, list[Entry]], rows: Rows) -> None:
        for entry, start, stop, parts in self.scanner.patches(entries, postponed):
            rows[entry.number] = self._row([PATCH, start, stop], parts)

    def _forget_if_garbage(self, entry: Entry) -> bool:
        """Forgets an object that nothing refers to, not even the stored parts of another. No load reaches its row.

        One with an exception stays, since freeing a traceback may execute `finally` blocks after the comparison.
        """
        if _references(entry) > _OWN_REFERENCES or getattr(entry.value, "error", None) is not None:
            return False
        del self.by_id[id(entry.value)], self.by_number[entry.number]
        entry.parts = []
        return True

    def _candidates(self) -> list[Entry]:
        """Returns what the workflow may have changed: all that it could reach from what it has touched."""
        found = {entry.number: entry for entry in self.reached(scope.touched, self._exposed_parts)}
        cells = [cell for it in found.values() if type(it.value) is FunctionType for cell in it.value.__closure__ or ()]
        others = map(self.by_id.get, itertools.chain(scope.changed, map(id, cells)))
        found.update((entry.number, entry) for entry in others if entry is not None)
        return list(found.values())

    def _exposed_parts(self, entry: Entry) -> list[Any]:
        value = entry.value
        if type(value) is FunctionType and scope.host.is_tracked(value.__code__):
            return entry.parts[2:]
        if type(value) is MethodType and reports_receiver(value.__func__):
            return [value.__func__]
        return [] if isinstance(value, Tracked) and not type(value).__dictoffset__ else entry.parts

    def reached(self, ids: Iterable[int], parts_of: Callable[[Entry], list[Any]]) -> Iterator[Entry]:
        """Yields the entries of some objects, and of all that they led to when they were last stored."""
        by_id = self.by_id
        seen = by_id.keys() & ids
        pending = list(seen)
        while pending:
            yield (entry := by_id[pending.pop()])
            for key in filter(by_id.__contains__, map(id, parts_of(entry))):
                if key not in seen:
                    seen.add(key)
                    pending.append(key)

    def _edited_row(self, entry: Entry, keys: list[Any]) -> list[Any] | None:
        """Returns the change of a container that has only grown, or got other values under some keys."""
        value, parts, length = entry.value, entry.parts, len(entry.parts)
        if type(value) is set:
            parts += keys
            replaced = {}
        elif type(value) is list:
            parts += value[length:]
            replaced = {index: value[index] for index in keys if index < length}
        else:
            first = 2 * (type(value) is defaultdict)
            newest = dict(itertools.islice(reversed(value.items()), len(value) - (length - first) // 2))
            parts += itertools.chain.from_iterable(reversed(newest.items()))
            if entry.positions is not None:
                entry.positions.update(zip(parts[length::2], itertools.count(length, 2)))
            replaced = {entry.position(key, first) + 1: value[key] for key in keys if key not in newest}
        for index, part in replaced.items():
            parts[index] = part
        start = min(replaced, default=length)
        stop = len(parts) if len(parts) > length else max(replaced, default=0) + 1
        is_changed = replaced or len(parts) > length
        return self._row([PATCH, start, min(stop, length)], parts[start:stop]) if is_changed else None

    def _row(self, start: list[Any], parts: list[Any]) -> list[Any]:
        return self.scanner.row(start, parts, self.by_id, self.table.named_parts, self._reference)

    def _write_new(self, rows: Rows) -> Rows:
        while self._new:
            entry = self._new.pop()
            try:
                if (shape := self.table.plain_shapes.get(type(entry.value))) is None:
                    rows[entry.number] = self._new_row(entry)
                else:
                    entry.shape, entry.parts = shape, self.scanner.parts(shape, entry.value)
                    rows[entry.number] = self._row([shape.tag], entry.parts)
            except NotStorable as error:
                entry.shape, entry.parts = LOST_SHAPE, []
                rows[entry.number] = [LOST, self.lost.setdefault(id(entry.value), str(error))]
        return rows

    def _new_row(self, entry: Entry) -> list[Any]:
        value, cls = entry.value, type(entry.value)
        if cls is str:
            return ["str", value]
        if cls is Lost:
            return [LOST, value.description]
        if isinstance(value, type):
            self.table.name_of(value)  # raises for a class that rows cannot name
        entry.shape = shape = self.table.shape_of(cls) if cls in _NAMELESS else self.table.shape_for(value)
        entry.parts = shape.parts(value)
        if entry.parts and entry.parts[0] is cls:
            self.table.name_of(cls)
        if cls in _NAMELESS or self.table.is_plain(cls):
            self.table.plain_shapes[cls] = shape
        return self._row([shape.tag], entry.parts)

    def _register(self, value: Any) -> list[int]:
        """Gives an object a row, and returns the part that refers to it."""
        self.count = number = self.count + 1
        entry = self.by_id[id(value)] = self.by_number[number] = Entry(number, value, LOST_SHAPE)
        self._new.append(entry)
        return [number]

    def encode(self, value: Any) -> Any:
        """Returns the part that stands for a value."""
        return self._row([], [value])[0]

    def _reference(self, value: Any) -> Any:
        """Does the same for a value that is no JSON scalar, has no row, and is not among the `named_parts`."""
        cls, table = type(value), self.table
        if cls in table.plain_shapes and id(value) not in table.names and not (cls is tuple and _is_inline(value)):
            return self._register(value)
        try:
            if cls is not type and _is_inline(value):
                shape = table.shape_of(cls)
                return [shape.tag, *map(self._encode_inline, shape.parts(value))]
            if cls not in _NAMELESS and (name := table.name_of(value)) is not None:
                if id(value) in table.names:
                    table.named_parts[id(value)] = ["@", name]
                return ["@", name]
        except NotStorable:
            pass  # its row says so
        return self._register(value)

    def _encode_inline(self, part: Any) -> Any:
        if type(part) is str:
            return part
        if isinstance(part, type):
            return ["@", self.table.name_of(part)]
        if type(part).__name__ == "TzInfo":
            return ["timezone", self.encode(part.utcoffset(None))]
        return self.encode(part)
