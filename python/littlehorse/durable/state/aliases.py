"""Preserves the identity of objects that a run shares with its worker's globals across an `await` (03/E-5150).

    mine = USAGE[user]              # an alias: the run and the table now hold one dict
    count(await complete(prompt))   # changes USAGE[user]
    return mine["tokens"]

Rows store that dict by value, because the next worker may not have it. Loading them would make a copy, and the result
would depend on whether the worker's cache still had the run. So the process also records which rows of each state are
its own objects, and loads these objects in place of the rows.

That is right only for the first activation from a state. A repeated activation must not see the changes of the first
try, and another process has other objects. Both use an object only if it has exactly the stored content, and otherwise
make a copy. For another process, the header of a change names the rows that are whole globals or constants.
"""

from __future__ import annotations

import os
import threading
from collections import OrderedDict, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from types import CellType, FunctionType

from littlehorse._values.notes.records import objects_in
from littlehorse.durable.machine.tracking import Tracked
from littlehorse.durable.state.heaps import RunHeap, new_heap
from littlehorse.durable.state.parts import Rows, describe_row, is_inline, is_same
from littlehorse.durable.state.placeholders import LOST
from littlehorse.durable.state.shapes import BY_TAG, NotStorable, Shape
from littlehorse.durable.state.table import Table

RECORDED_BYTES_MAX = 128 << 20
"""Total size of the states whose aliases a process remembers: about 50,000 small runs. No worker learns of a run that
has continued on another worker, so the oldest records must be dropped."""

_RUN_OBJECTS = (Tracked, FunctionType, CellType)
"""Futures, frames and closures. Loading creates them again, so an object that holds one of them cannot be kept."""

ObjectsByRow = dict[int, object]
GlobalsByRow = Mapping[str, str]
"""The names of whole globals and constants, by the numbers of their rows, as in the header of a change."""


@dataclass(slots=True)
class _Record:
    """The aliases of one state. `table` belongs to the version that has written it, and `size` is the state's size."""

    table: Table
    objects: ObjectsByRow
    size: int
    is_used: bool = False
    """Whether an activation has begun from its state."""


class _Records:
    """The aliases of the states that this process has written, by the ids of the states, oldest first."""

    def __init__(self) -> None:
        self.by_state: OrderedDict[bytes, _Record] = OrderedDict()
        self._bytes = 0
        self._lock = threading.Lock()

    def add(self, state_id: bytes, record: _Record) -> None:
        dropped = []  # freeing an object may execute its code, which must not hold the lock
        with self._lock:
            while self._bytes > RECORDED_BYTES_MAX:
                dropped.append(self.by_state.popitem(last=False)[1])
                self._bytes -= dropped[-1].size
            self.by_state[state_id] = record
            self._bytes += record.size

    def remove(self, state_id: bytes) -> None:
        with self._lock:
            if (record := self.by_state.pop(state_id, None)) is not None:
                self._bytes -= record.size

    def claim(self, state_id: bytes) -> bool:
        """Marks a state's record as used. Returns False if it is missing, or if an activation has used it already."""
        with self._lock:
            record = self.by_state.get(state_id)
            if record is None or record.is_used:
                return False
            record.is_used = True
            return True


RECORDS = _Records()

if hasattr(os, "register_at_fork"):  # a child is another worker
    os.register_at_fork(after_in_child=RECORDS.__init__)  # type: ignore[misc]


class Aliases:
    """The objects in the heap of one run that belong to its worker too."""

    def __init__(self, table: Table, heap: RunHeap) -> None:
        self._table = table
        self._heap = heap
        self.by_row: ObjectsByRow = {}
        self._by_id: dict[int, object] = {}
        self._recorded_state = b""
        self._needs_claim = False
        """Whether the objects are used without comparing them with their rows, which only one activation may do."""

    # ---- reading

    def load(self, rows: Rows, state_ids: Sequence[bytes], named: GlobalsByRow) -> object:
        """Fills the empty heap, using the worker's own objects where that is right, and returns the root.

        `state_ids` are the ids of the changes that make up the rows, oldest first. `named` comes from the header of the
        latest change.
        """
        candidates: ObjectsByRow = {}
        for state_id in state_ids:
            record = RECORDS.by_state.get(state_id)
            if record is not None and record.table is self._table:
                candidates = record.objects
                self._recorded_state = state_id
                self._needs_claim = state_id == state_ids[-1] and not record.is_used
        if (candidates or named) and not self._needs_claim:
            copies = new_heap(self._table)
            copies.load(rows)
            candidates = _unchanged(self._table, copies, candidates, named)
        root = self._heap.load(_with_objects(self._table, rows, candidates) if candidates else rows)
        self._set_objects(self._with_rows(candidates.values()))
        return root

    def catch_up(self, named: GlobalsByRow) -> bool:
        """Returns whether the aliases are still right after the heap has applied the changes of other workers.

        They are right if loading the run again would give the same aliases.
        """
        self._needs_claim = False
        found = _unchanged(self._table, self._heap, self.by_row, named)
        return found.keys() == self.by_row.keys()

    def claim(self) -> bool:
        """Begins an activation. Returns False if another activation was first, so that the run must be loaded again."""
        return not self._needs_claim or RECORDS.claim(self._recorded_state)

    # ---- writing

    def update(self, worker_objects: Iterable[object]) -> bool:
        """Finds the aliases after a write: the worker's objects that have rows, and the objects inside them.

        An object that leads to a future, a frame or a closure of the run cannot be an alias, because loading creates
        these again. Returns False if there is such an object.
        """
        new = [value for value in worker_objects if id(value) not in self._by_id]
        if not new and not any(map(self._heap.is_written, self._by_id.values())):
            return True
        shared = {id(value): value for value in self._with_rows([*self._by_id.values(), *new])}
        holders = defaultdict[int, list[int]](list)
        excluded = []
        pending = list(shared.values())
        for value in pending:
            if issubclass(type(value), _RUN_OBJECTS):
                excluded.append(id(value))
                continue
            for part in self._with_rows(self._heap.parts_of(value) or ()):
                holders[id(part)].append(id(value))
                if id(part) not in shared:
                    shared[id(part)] = part
                    pending.append(part)
        for key in excluded:
            shared.pop(key, None)
            excluded += holders.pop(key, ())
        self._set_objects(shared.values())
        return not excluded

    def are_in(self, value: object) -> bool:
        """Returns whether a value is an alias, or contains an alias."""
        return any(id(part) in self._by_id for part in objects_in(value))

    def renumber(self) -> None:
        """Updates the row numbers after a write of the whole heap, which drops garbage and renumbers all rows."""
        self._set_objects(self._with_rows(self._by_id.values()))

    def globals_by_row(self) -> GlobalsByRow:
        """Returns the names of the aliases that are whole globals or constants, for other processes to look up."""
        names = self._table.names_of_globals()
        return {str(number): names[id(value)] for number, value in self.by_row.items() if id(value) in names}

    def record(self, state_id: bytes, size: int) -> None:
        """Remembers the aliases of a new state instead of those of its predecessor."""
        self.forget()
        self._recorded_state = state_id
        self._needs_claim = bool(self.by_row)
        if self.by_row:
            RECORDS.add(state_id, _Record(self._table, self.by_row, size))

    def forget(self) -> None:
        """Drops the record of a state that no activation will continue."""
        RECORDS.remove(self._recorded_state)

    def _with_rows(self, values: Iterable[object]) -> list[object]:
        return [value for value in values if type(value) is not str and self._heap.parts_of(value) is not None]

    def _set_objects(self, values: Iterable[object]) -> None:
        self._by_id = {id(value): value for value in values}
        rows = self._heap.objects().items() if self._by_id else ()
        self.by_row = {number: value for number, value in rows if id(value) in self._by_id}


def _with_objects(table: Table, rows: Rows, objects: ObjectsByRow) -> Rows:
    """Returns rows in which the given rows load as existing `objects` instead of as copies.

    These rows keep their stored parts, so the next write stores whatever has changed in the objects since.
    """
    replaced = dict(rows)
    for number, value in objects.items():
        tag, *parts = rows[number]
        if tag != LOST:
            replaced[number] = [_existing(table.shape_with(tag), value), *parts]
    # A stored loop may iterate over a shared dict whose size has changed since. Its iterator then gets the impossible
    # size -1.
    iterator = BY_TAG["dict-iterator"]
    for number, row in rows.items():
        if row[0] == iterator.tag and number not in objects and (owner := row[1][0]) in objects:
            has_same_size = len(table.shape_with(rows[owner][0]).parts(objects[owner])) == len(rows[owner]) - 1
            if not has_same_size:  # as in CPython, the next step of the loop raises RuntimeError
                replaced[number] = [_existing(iterator, iterator.make({}, *row[2:4], -1)), *row[1:]]
    return replaced


def _existing(shape: Shape, value: object) -> Shape:
    """Returns a shape that loads a row as this existing object, and leaves the object's content alone."""
    return shape._replace(make=lambda *_: value, fill=None if shape.fill is None else lambda *_: None)


def _unchanged(table: Table, heap: RunHeap, candidates: ObjectsByRow, named: GlobalsByRow) -> ObjectsByRow:
    """Returns the worker's objects that still have exactly the content of their rows, by the numbers of the rows.

    It tests the `candidates` and the `named` globals against the copies in `heap`. The result includes the objects
    inside those that pass.
    """
    stored = heap.objects()
    pairs = [(stored[number], value) for number, value in candidates.items() if number in stored]
    for number, name in named.items():
        copy = stored.get(int(number))
        if copy is not None and (original := table.global_named(name, copy)) is not None:
            pairs.append((copy, original))
    originals: dict[int, object] = {}
    taken: set[int] = set()
    for copy, original in pairs:
        matched = _match(table, heap, copy, original, originals)
        ids = set(map(id, matched.values()))
        if len(ids) == len(matched) and taken.isdisjoint(ids):  # two objects of the run must not become one
            originals |= matched
            taken |= ids
    return {number: originals[id(copy)] for number, copy in stored.items() if id(copy) in originals}


def _match(
    table: Table, heap: RunHeap, copy: object, original: object, known: Mapping[int, object]
) -> dict[int, object]:
    """Compares a stored copy with a worker's object, part by part.

    Returns the worker's objects by the ids of their copies, or an empty dict if any content differs. `known` has the
    pairs that earlier comparisons have established.
    """
    matched: dict[int, object] = {}
    pending = [(copy, original)]
    for stored, present in pending:
        parts = None if type(stored) is str else heap.parts_of(stored)
        if type(stored) is not type(present):
            return {}
        if parts is None:
            if not (is_same(stored, present) or (is_inline(stored) and repr(stored) == repr(present))):
                return {}
        elif id(stored) in matched or id(stored) in known:
            if matched.get(id(stored), known.get(id(stored))) is not present:
                return {}
        else:
            present_parts = _comparable_parts(table, present, parts)
            if present_parts is None or len(parts) != len(present_parts):
                return {}
            matched[id(stored)] = present
            pending += zip(parts, present_parts, strict=True)
    return matched


def _comparable_parts(table: Table, value: object, stored_parts: list[object]) -> list[object] | None:
    """Returns the parts of a worker's object in the order of the stored parts; None if a run cannot share it."""
    if issubclass(type(value), _RUN_OBJECTS):
        return None
    if type(value) is set or type(value) is frozenset:
        members = {member: member for member in list(value)}
        return [members[part] for part in stored_parts] if members.keys() == set(stored_parts) else None
    try:
        return describe_row(table, value)[1]
    except NotStorable:
        return None
