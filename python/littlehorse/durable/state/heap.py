"""Implements the heap in Python: keeps the objects of a run with their rows, and writes the rows that have changed.

A row is a tag followed by the object's *parts*, such as the items of a list. Here an `Entry` is an object with its row.

The heap remembers the parts that each object had when it was last stored. After an activation, it asks the objects for
their parts again, and compares by identity. If `items = [1, 2]` has row 7, and the activation appends a new dict:

    {"7": ["~", 2, 2, [8]], "8": ["dict", "key", "value"]}

Row 7 is now a *patch*, which replaces the parts from index 2 up to index 2 by a reference to the new row 8.

A large heap compares only the objects that the activation may have reached (`machine/tracking.py`). `heaps.py`
describes the methods, and `parts.py` the rows. The extension has the same heap in `lh_python/src/heap/`.
"""

from __future__ import annotations

import itertools
import json
import operator
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from types import CellType, FunctionType, MethodType
from typing import Any

from littlehorse.durable.machine.tracking import Reads, Tracked, reports_receiver
from littlehorse.durable.state.loading import Entry, Loader
from littlehorse.durable.state.parts import (
    INLINE_TEXT_MAX,
    LONG_TEXT_MIN,
    PATCH,
    SHORT_LIVED,
    UNCHANGING_TAGS,
    Row,
    Rows,
    describe_row,
    is_inline,
    is_same,
    is_scalar,
    part_without_row,
)
from littlehorse.durable.state.placeholders import LOST, LOST_SHAPE
from littlehorse.durable.state.shapes import BY_CLASS, NotStorable
from littlehorse.durable.state.table import Table

_encode_json = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode
_number_of = operator.attrgetter("number")


def _references(entry: Entry) -> int:
    return sys.getrefcount(entry.value)


_OWN_REFERENCES = _references(_probe := Entry(0, object(), LOST_SHAPE))
"""Number of references to an object that only its entry has. It depends on the interpreter."""


class Heap:
    """Implements `RunHeap`. Its methods that write also return the rows."""

    def __init__(self, table: Table) -> None:
        self.table = table
        self.by_id: dict[int, Entry] = {}
        self.by_number: dict[int, Entry] = {}
        self.count = 0
        self.lost: dict[int, str] = {}
        self.long_texts: list[tuple[int, str]] = []
        self.has_absent = False
        self.visited_parts = 0
        self._rows: Rows = {}
        """The rows of the latest write."""
        self._unwritten: list[Entry] = []
        """The entries that have got a number in the current write, but no row yet."""
        self._reach: dict[int, set[int]] = {}
        """A cache of the rows that the data of a cell consists of, by the row of the cell."""

    def __len__(self) -> int:
        return len(self.by_number)

    def objects(self) -> dict[int, Any]:
        """See `RunHeap`."""
        return {number: entry.value for number, entry in self.by_number.items()}

    def parts_of(self, value: object) -> list[Any] | None:
        """See `RunHeap`."""
        entry = self.by_id.get(id(value))
        return None if entry is None else entry.parts

    def encode(self, header: object) -> bytes:
        """See `RunHeap`."""
        for number, _ in self.long_texts:  # they come last, as in the extension
            self._rows[number] = self._rows.pop(number)
        text = _encode_json([header, self._rows])
        self._rows = {}
        self.long_texts = []
        return text.encode()

    def omit_long_texts(self) -> None:
        """See `RunHeap`."""
        for number, _ in self.long_texts:
            del self._rows[number]
        self.long_texts = []

    def forget_text(self, number: int) -> None:
        """See `RunHeap`."""
        if (entry := self.by_number.pop(number, None)) is not None:
            del self.by_id[id(entry.value)]

    # ---- reading

    def load(self, rows: Rows) -> Any:
        """See `RunHeap`."""
        loader = Loader(self.table, self.by_id, self.by_number)
        root = loader.load(rows)
        self.has_absent |= loader.has_absent
        return root

    def update(self, change: Rows) -> bool:
        """See `RunHeap`."""
        loader = Loader(self.table, self.by_id, self.by_number)
        if not loader.update(change):
            return False
        self.has_absent |= loader.has_absent
        self._reach = {cell: rows for cell, rows in self._reach.items() if rows.isdisjoint(change)}
        return True

    # ---- writing

    def write_all(self, root: object) -> Rows:
        """See `RunHeap`."""
        self.by_id = {}
        self.by_number = {}
        self.count = 0
        self.lost = {}
        self._rows = {}
        self._reach = {}
        self._register(root)
        self._write_new_rows()
        return self._rows

    def write_changes(self, reads: Reads | None) -> Rows:
        """See `RunHeap`."""
        self.lost = {}
        self._rows = {}
        compared = dict(self.by_number) if reads is None else self._candidates(reads)
        # An object that gets its row below may have the id of a container that was edited and then freed.
        edits = [(self.by_id[key], keys) for key, keys in reads.edited.items() if key in self.by_id] if reads else []
        short_lived: dict[type, list[Entry]] = {cls: [] for cls in SHORT_LIVED}
        for entry in sorted(compared.values(), key=_number_of):
            if type(entry.value) in short_lived:
                short_lived[type(entry.value)].append(entry)
            else:
                self._write_patch(entry)
        for entry, keys in edits:
            if entry.number not in compared:
                self._write_edits(entry, keys)
        # Finished calls and operations come last, when no stored parts refer to them any more, so that they can be
        # dropped as garbage instead of being written.
        for entry in itertools.chain(*short_lived.values()):
            if not self._forget_if_garbage(entry):
                self._write_patch(entry)
        self._write_new_rows()
        return self._rows

    def _candidates(self, reads: Reads) -> dict[int, Entry]:
        """Returns what the workflow may have changed: all that it could reach from what it has touched."""
        found = {entry.number: entry for entry in self.reached(reads.touched, self._exposed_parts)}
        functions = [entry.value for entry in found.values() if type(entry.value) is FunctionType]
        cells = [id(cell) for function in functions for cell in function.__closure__ or ()]
        for key in itertools.chain(reads.changed, cells):
            if (entry := self.by_id.get(key)) is not None:
                found[entry.number] = entry
        return found

    def _exposed_parts(self, entry: Entry) -> list[Any]:
        """Returns the parts of an object that code can reach without reporting them to `machine/tracking.py`.

        Frozen functions and the machine's objects report their own uses, so the search need not go through them.
        """
        value = entry.value
        if type(value) is FunctionType and id(value.__code__) in self.table.tracked_codes:
            return entry.parts[2:]  # skips its number and its closure
        if type(value) is MethodType and reports_receiver(value.__func__):
            return [value.__func__]
        if isinstance(value, Tracked) and not type(value).__dictoffset__:
            return []
        return entry.parts

    def reached(self, ids: Iterable[int], parts_of: Callable[[Entry], list[Any]]) -> Iterator[Entry]:
        """Yields the entries of some objects, and of all that they led to when they were last stored."""
        by_id = self.by_id
        seen = by_id.keys() & ids
        pending = list(seen)
        while pending:
            entry = by_id[pending.pop()]
            yield entry
            for key in filter(by_id.__contains__, map(id, parts_of(entry))):
                if key not in seen:
                    seen.add(key)
                    pending.append(key)

    def _write_patch(self, entry: Entry) -> None:
        """Writes the range of an object's parts that differs from the stored ones, if any does."""
        if entry.shape.tag in UNCHANGING_TAGS:
            return
        old = entry.parts
        new = entry.shape.parts(entry.value)
        self.visited_parts += len(old)
        if len(old) == len(new) and all(map(operator.is_, old, new)):
            return
        start = _common_length(old, new)
        if len(old) == len(new) and all(map(is_same, old[start:], new[start:])):
            return
        kept_at_end = _common_length(old[start:][::-1], new[start:][::-1])
        entry.parts = new
        self._write_row(entry, [PATCH, start, len(old) - kept_at_end], new[start : len(new) - kept_at_end])

    def _write_edits(self, entry: Entry, keys: list[Any]) -> None:
        """Writes the change of a container that has only grown, or has got other values under some keys.

        Tracking has recorded these `keys`, so the other items of the container need not be compared.
        """
        value = entry.value
        parts = entry.parts
        length = len(parts)
        replaced: dict[int, Any] = {}
        if type(value) is set:
            parts += keys
        elif type(value) is list:
            parts += value[length:]
            replaced = {index: value[index] for index in keys if index < length}
        else:
            first = 2 if type(value) is defaultdict else 0  # its factory precedes the items
            added = dict(itertools.islice(reversed(value.items()), len(value) - (length - first) // 2))
            parts += itertools.chain.from_iterable(reversed(added.items()))
            if entry.positions is not None:
                entry.positions.update(zip(parts[length::2], itertools.count(length, 2)))
            replaced = {entry.position(key, first) + 1: value[key] for key in keys if key not in added}
        if not replaced and len(parts) == length:
            return
        for index, part in replaced.items():
            parts[index] = part
        start = min(replaced, default=length)
        stop = len(parts) if len(parts) > length else max(replaced) + 1
        self._write_row(entry, [PATCH, start, min(stop, length)], parts[start:stop])

    def _forget_if_garbage(self, entry: Entry) -> bool:
        """Drops an object that only its entry refers to, and returns whether it did. No load will reach its row.

        An object with an exception stays, since freeing a traceback may execute `finally` blocks after the comparison.
        """
        if _references(entry) > _OWN_REFERENCES or getattr(entry.value, "error", None) is not None:
            return False
        del self.by_id[id(entry.value)]
        del self.by_number[entry.number]
        entry.parts = []
        entry.value = None
        return True

    def _write_new_rows(self) -> None:
        self.long_texts = []
        while self._unwritten:
            entry = self._unwritten.pop()
            value = entry.value
            if type(value) is str:
                entry.shape = BY_CLASS[str]
                self._rows[entry.number] = [entry.shape.tag, value]
                if len(value) >= LONG_TEXT_MIN:
                    self.long_texts.append((entry.number, value))
                continue
            try:
                if (shape := self.table.plain_shapes.get(type(value))) is not None:
                    entry.shape, entry.parts = shape, shape.parts(value)
                else:
                    entry.shape, entry.parts = describe_row(self.table, value)
            except NotStorable as error:
                self.lost[id(value)] = str(error)
                self._rows[entry.number] = [LOST, str(error)]
            else:
                self._write_row(entry, [entry.shape.tag], entry.parts)

    def _write_row(self, entry: Entry, row: Row, parts: list[Any]) -> None:
        """Encodes parts and appends them to `row`, which has the tag or the range of a patch, and stores that row."""
        self.visited_parts += len(parts)
        by_id = self.by_id
        for part in parts:
            # Half of all parts are names of attributes, which are not worth a call.
            if (type(part) is str and len(part) <= INLINE_TEXT_MAX) or part is None or is_scalar(part):
                row.append(part)
            elif (known := by_id.get(id(part))) is not None:
                row.append([known.number])
            else:
                row.append(self.table.named_parts.get(id(part)) or self._new_part(part))
        self._rows[entry.number] = row

    def _new_part(self, value: Any) -> Row:
        """Returns the part for an object that has no row yet, and gives it one if it needs it."""
        cls = type(value)
        is_plain = cls in self.table.plain_shapes and id(value) not in self.table.names
        if is_plain and not (cls is tuple and is_inline(value)):
            return self._register(value)
        return part_without_row(self.table, value) or self._register(value)

    def _register(self, value: Any) -> Row:
        self.count += 1
        entry = Entry(self.count, value, LOST_SHAPE)
        self.by_id[id(value)] = self.by_number[entry.number] = entry
        self._unwritten.append(entry)
        return [entry.number]

    # ---- the data of variables

    def changed_cells(self, cells: Sequence[CellType | None]) -> list[int]:
        """See `RunHeap`."""
        changed = []
        for position, cell in enumerate(cells):
            if cell is None or (entry := self.by_id.get(id(cell))) is None:
                continue
            is_assigned = entry.number in self._rows
            if not is_assigned and entry.number not in self._reach:
                self.measure(cell, None)
            if is_assigned or not self._rows.keys().isdisjoint(self._reach[entry.number]):
                self._reach.pop(entry.number, None)
                changed.append(position)
        return changed

    def is_written(self, value: object) -> bool:
        """See `RunHeap`."""
        entry = self.by_id.get(id(value))
        return entry is not None and entry.number in self._rows

    def measure(self, cell: CellType, limit: int | None) -> int | None:
        """See `RunHeap`."""
        size = 0
        rows = set()
        for entry in self.reached([id(cell)], _data_parts):
            size += len(entry.parts)
            rows.add(entry.number)
            if limit is not None and size > limit:
                return None
        if rows:
            self._reach[self.by_id[id(cell)].number] = rows
        return size


def _data_parts(entry: Entry) -> list[Any]:
    """Returns the parts that a variable shows of an object: none for code and for the objects of the machine."""
    return [] if callable(entry.value) or isinstance(entry.value, Tracked) else entry.parts


def _common_length(first: list[Any], second: list[Any]) -> int:
    """Returns the number of identical objects with which two lists begin."""
    differs = bytes(map(operator.is_not, first, second))
    position = differs.find(1)
    return len(differs) if position < 0 else position
