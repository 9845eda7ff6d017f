"""Builds objects from rows, and brings loaded ones up to date. It does not recurse along the objects of a run."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from typing import Any

from littlehorse.durable.state.heap import LOST_SHAPE, PATCH, Absent, Entry, Heap, Rows
from littlehorse.durable.state.scanning import LOST

_ITERATORS = ("dict-iterator", "iterator")


class DamagedRows(Exception):
    """Rows are not what a worker has written, or name something that this one lacks."""


@contextlib.contextmanager
def _reading() -> Iterator[None]:
    try:
        yield
    except Exception as error:  # the constructors of the standard library raise many kinds
        raise DamagedRows(str(error) or type(error).__name__) from error


@_reading()
def merge(changes: Iterable[Rows]) -> Rows:
    """Returns the rows of a whole state after later changes, oldest first. Raises DamagedRows."""
    rows: Rows = {}
    for change in changes:
        for number, row in change.items():
            if row[0] == PATCH:
                rows[number][1 + row[1] : 1 + row[2]] = row[3:]
            else:
                rows[number] = row
    return rows


@_reading()
def load(heap: Heap, rows: Rows) -> Any:
    """Fills an empty heap, and returns its root. Raises DamagedRows."""
    _Loader(heap, rows).run([[1]])
    return heap.by_number[1].value


@_reading()
def update(heap: Heap, change: Rows) -> bool:
    """Applies the change of another worker to loaded objects. Returns False, at once, if that is impossible.

    Raises DamagedRows.
    """
    changed = [(heap.by_number[number], row) for number, row in change.items() if number in heap.by_number]
    if any(row[0] in _ITERATORS for row in change.values()):  # their positions refer to the changed containers
        return False
    for entry, row in changed:
        if row[0] != PATCH or entry.shape.fill is None or row[1] < (entry.shape.head or 0):
            return False
        if entry.shape.tag == "shared":  # it may be the worker's own object
            return False
    loader = _Loader(heap, {number: row for number, row in change.items() if row[0] != PATCH})
    patches = [loader.run(row[3:]) for _, row in changed]
    for (entry, row), parts in zip(changed, patches, strict=True):
        entry.parts[row[1] : row[2]] = parts
    for entry, _ in sorted(changed, key=lambda each: each[0].shape.is_hashing):
        assert entry.shape.fill is not None
        entry.shape.fill(entry.value, entry.parts)
    return True


def _references(parts: Iterable[Any]) -> list[int]:
    return [part[0] for part in parts if type(part) is list and type(part[0]) is int]


class _Loader:
    """Builds the objects of rows, each after those that it refers to. In a cycle, one of them is still empty then."""

    def __init__(self, heap: Heap, rows: Rows) -> None:
        self._heap, self._rows = heap, rows
        self._unfilled: dict[int, Entry] = {}

    def run(self, parts: list[Any]) -> list[Any]:
        """Returns the values of parts."""
        for number in self._in_order(_references(parts)):
            entry = self._made(number)
            keys = _references(self._rows[number][1:]) if entry.shape.is_hashing else ()
            if not any(key in self._unfilled or key not in self._heap.by_number for key in keys):
                self._fill(entry)
        for entry in list(self._unfilled.values()):
            self._fill(entry)
        return list(map(self._decode, parts))

    def _in_order(self, numbers: list[int]) -> list[int]:
        order: list[int] = []
        seen, stack = set[int](), [(0, iter(numbers))]
        while stack:
            for number in stack[-1][1]:
                if number not in seen and number not in self._heap.by_number:
                    seen.add(number)
                    stack.append((number, iter(_references(self._rows[number][1:]))))
                    break
            else:
                order.append(stack.pop()[0])
        return order[:-1]

    def _made(self, number: int) -> Entry:
        if (entry := self._heap.by_number.get(number)) is not None:
            return entry
        tag, *parts = self._rows[number]
        shape = LOST_SHAPE if tag == LOST else self._heap.table.shape_with(tag)
        for owner in _references(parts[:1]) if tag in _ITERATORS else ():
            self._fill(self._made(owner))
        head = list(map(self._decode, parts[: shape.head]))
        self._heap.add(entry := Entry(number, shape.make(*head), shape))
        if shape.fill is None:
            entry.parts = [] if tag in ("str", LOST) else head
            entry.shape = LOST_SHAPE if tag == "str" else shape
        else:
            self._unfilled[number] = entry
        return entry

    def _fill(self, entry: Entry) -> None:
        if self._unfilled.pop(entry.number, None) is not None:
            assert entry.shape.fill is not None
            entry.parts = list(map(self._decode, self._rows[entry.number][1:]))
            entry.shape.fill(entry.value, entry.parts)

    def _decode(self, part: Any) -> Any:
        if type(part) is not list:
            if type(part) is dict:
                raise TypeError("a part is an object")
            return part
        first = part[0]
        if type(first) is int:
            return self._made(first).value
        if first == "@":
            found = self._heap.table.entry(part[1])
            self._heap.has_absent |= type(found) is Absent
            return found
        shape = self._heap.table.shape_with(first)
        if shape.fill is not None:
            raise TypeError(f"a {first} needs a row")
        return shape.make(*map(self._decode, part[1:]))
