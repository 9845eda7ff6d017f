"""Builds objects from rows, and brings loaded ones up to date, for the heap in Python.

An object is built in two steps: its shape *makes* it from the first parts, and then *fills* it with all of them.
(A row is a tag followed by *parts*, and the tag names the *shape*: see `shapes/registry.py`.) Each object is built
after the objects that it refers to. In a cycle, one of these is made but still empty at that time. The order comes
from a loop with a stack, because a linked list may be longer than Python can recurse.
"""

from __future__ import annotations

import contextlib
import itertools
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from littlehorse.durable.format.rows import EXTENDED
from littlehorse.durable.state.instances import INSTANCE
from littlehorse.durable.state.parts import ITERATOR_TAGS, NAME, PATCH, Row, Rows
from littlehorse.durable.state.placeholders import LOST, LOST_SHAPE, Absent
from littlehorse.durable.state.shapes import Shape
from littlehorse.durable.state.table import Table


class DamagedRows(Exception):
    """The rows are not what a worker has written, or they name something that this worker lacks."""


@contextlib.contextmanager
def reading_rows() -> Iterator[None]:
    """Converts any exception to DamagedRows. The constructors of the standard library raise many kinds."""
    try:
        yield
    except Exception as error:
        raise DamagedRows(str(error) or type(error).__name__) from error


class Entry:
    """An object with its row, and its parts as they were last stored."""

    __slots__ = ("number", "parts", "positions", "shape", "value")

    def __init__(self, number: int, value: Any, shape: Shape) -> None:
        self.number = number
        self.value = value
        self.shape = shape
        self.parts: list[Any] = []
        self.positions: dict[Any, int] | None = None
        """Where the keys of a dict were among its parts when they were last looked up."""

    def position(self, key: Any, first: int) -> int:
        """Returns the index of a dict's key among the parts, in which the items begin at `first`."""
        parts = self.parts
        found = self.positions.get(key) if self.positions else None
        if found is not None and found < len(parts) and (parts[found] is key or parts[found] == key):
            return found
        self.positions = dict(zip(parts[first::2], itertools.count(first, 2)))
        return self.positions[key]


def merge(changes: Sequence[Rows]) -> Rows:
    """Returns the rows of a whole state after later changes, oldest first. Damaged rows may raise any Exception."""
    rows = changes[0]
    for change in changes[1:]:
        for number, row in change.items():
            if row[0] == PATCH:
                rows[number][1 + row[1] : 1 + row[2]] = row[3:]
            elif row[0] == EXTENDED:
                rows[number] = _extended(rows[row[1]], row[2])
            else:
                rows[number] = row
    return rows


def _extended(base: Row, end: str) -> Row:
    """Returns the row of a text that consists of an earlier text and an end.

    Most versions of a growing text are never loaded, so they share their pieces instead of being joined. Pieces of
    similar lengths are joined, which keeps their number logarithmic.
    """
    row = base[:]
    while len(row) > 1 and len(row[-1]) <= 2 * len(end):
        end = row.pop() + end
    return [*row, end]


def _references(parts: Iterable[Any]) -> list[int]:
    """Returns the numbers of the rows to which some parts refer, as in `[12]`."""
    return [part[0] for part in parts if type(part) is list and type(part[0]) is int]


class Loader:
    """Adds the objects of rows to the entries of a heap."""

    def __init__(self, table: Table, by_id: dict[int, Entry], by_number: dict[int, Entry]) -> None:
        self._table = table
        self._by_id = by_id
        self._by_number = by_number
        self._rows: Rows = {}
        self._unfilled: dict[int, Entry] = {}
        self.has_absent = False

    def load(self, rows: Rows) -> Any:
        """See `RunHeap.load`."""
        self._rows = rows
        return self._build([[1]])[0]  # row 1 is the root

    def update(self, change: Rows) -> bool:
        """See `RunHeap.update`."""
        if any(row[0] in ITERATOR_TAGS for row in change.values()):
            return False
        patches = [(self._by_number[number], row) for number, row in change.items() if number in self._by_number]
        if not all(row[0] == PATCH and _can_patch(entry.shape, row[1]) for entry, row in patches):
            return False
        self._rows = {number: row for number, row in change.items() if row[0] != PATCH}
        new_parts = [self._build(row[3:]) for _, row in patches]
        for (entry, row), parts in zip(patches, new_parts, strict=True):
            entry.parts[row[1] : row[2]] = parts
        # Dicts and sets are filled last, because their keys must have their final hashes by then.
        for entry, _ in sorted(patches, key=lambda patch: patch[0].shape.is_hashing):
            assert entry.shape.fill is not None
            entry.shape.fill(entry.value, entry.parts)
        return True

    def _build(self, parts: list[Any]) -> list[Any]:
        """Returns the values of parts, after building all objects that they lead to."""
        for number in self._in_order(_references(parts)):
            entry = self._make(number)
            keys = _references(self._rows[number][1:]) if entry.shape.is_hashing else ()
            if all(key in self._by_number and key not in self._unfilled for key in keys):
                self._fill(entry)
        for entry in list(self._unfilled.values()):
            self._fill(entry)
        return list(map(self._decode, parts))

    def _in_order(self, numbers: list[int]) -> list[int]:
        """Returns the new rows that some rows lead to, each after those that it refers to."""
        order: list[int] = []
        seen = set[int]()
        stack = [(0, iter(numbers))]
        while stack:
            for number in stack[-1][1]:
                if number not in seen and number not in self._by_number:
                    seen.add(number)
                    stack.append((number, iter(_references(self._rows[number][1:]))))
                    break
            else:
                order.append(stack.pop()[0])
        return order[:-1]  # without the 0 with which the stack began

    def _make(self, number: int) -> Entry:
        if (entry := self._by_number.get(number)) is not None:
            return entry
        tag, *parts = self._rows[number]
        shape = LOST_SHAPE if tag == LOST else self._table.shape_with(tag)
        if tag in ITERATOR_TAGS:
            for container in _references(parts[:1]):
                self._fill(self._make(container))
        head = list(map(self._decode, parts[: shape.head]))
        entry = Entry(number, shape.make(*head), shape)
        self._by_id[id(entry.value)] = self._by_number[number] = entry
        if shape.fill is not None:
            self._unfilled[number] = entry
        elif tag != "str":  # a text is its own part
            entry.parts = head
        return entry

    def _fill(self, entry: Entry) -> None:
        if self._unfilled.pop(entry.number, None) is not None:
            assert entry.shape.fill is not None
            entry.parts = list(map(self._decode, self._rows[entry.number][1:]))
            if entry.shape is INSTANCE:  # so that the names are identical to those of the instance
                entry.parts[1::2] = map(sys.intern, entry.parts[1::2])
            entry.shape.fill(entry.value, entry.parts)

    def _decode(self, part: Any) -> Any:
        if type(part) is dict:
            raise TypeError("a part is an object")
        if type(part) is not list:
            return part
        first = part[0]
        if type(first) is int:
            return self._make(first).value
        if first == NAME:
            found = self._table.entry(part[1])
            self.has_absent |= type(found) is Absent
            return found
        shape = self._table.shape_with(first)
        if shape.fill is not None:
            raise TypeError(f"a {first} needs a row")
        return shape.make(*map(self._decode, part[1:]))


def _can_patch(shape: Shape, start: int) -> bool:
    """Returns whether a loaded object can be updated in place with other parts from the index `start` on.

    The parts from which it was made cannot change. Nor can a "shared" instance, which may be the worker's own object.
    """
    return shape.fill is not None and start >= (shape.head or 0) and shape.tag != "shared"
