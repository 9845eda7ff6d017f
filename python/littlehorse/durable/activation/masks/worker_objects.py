"""Keeps the secrets in a worker's own objects out of a run's Variables, which show only their classes (03/E-4501).

    settings = get_settings()       is shown as     "<Settings>"
    job = Job(order, CONFIG)        is shown as     {"order": 7, "config": "<dict>"}

An activation recognises the worker's objects by their identity. But a run stores data by value, so the next worker
loads a copy of `CONFIG`, which is no longer identical to a global. Its own `CONFIG` may even have another API key by
then. The run therefore also notes a short digest, or *mark*, of each such object that it holds, by which later
activations recognise the copy.
"""

from __future__ import annotations

import enum
import itertools
import logging
import zlib
from collections import deque
from collections.abc import Iterable, Mapping
from types import FunctionType, MappingProxyType, MethodType, ModuleType, SimpleNamespace
from typing import cast

from littlehorse._text.class_names import cached_by_class
from littlehorse._values.classes import is_installed, is_pydantic_model, is_record_type
from littlehorse._values.notes.messages import passed_encoding
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.activation.worker_supplied import is_settings_class
from littlehorse.durable.machine.tracking import Tracked
from littlehorse.durable.state.instances import INSTANCE

_SEARCHED_MAX = 5_000
"""Number of the members of one global that an activation looks at, the outermost first. It takes about 2 ms."""

_NEWEST_MAX = 1_000
"""Number of the newest members that are searched in addition, in a container that exceeds `_SEARCHED_MAX`."""

_EXACT_MARKS_MAX = 64
"""Number of marks per class that cover the values of an object. Further marks cover only its keys, so that one mark
serves many objects, because every change of the run stores all marks."""

_SCANNED_ROWS_MAX = 200
"""Number of rows from which a run is taken to hold every tuple of the worker, instead of being searched for them."""

_DEPTH_MAX = 40
"""Number of the levels of a variable that are shown."""

_SCALARS = (type(None), bool, int, float, str, bytes)
_COLLECTIONS = (list, tuple, deque, set, frozenset)
_INLINE = (tuple, frozenset)
"""The containers that may be written inside the row of their owner, without a row of their own."""
_PLAIN = (*_SCALARS, enum.Enum, type, FunctionType, MethodType, ModuleType, BaseException, Tracked, logging.Logger)
"""The types whose members are never searched."""

_Members = list[tuple[object, object]]


class _Kind(enum.Enum):
    PLAIN = "a single value, or an object whose members no Variable shows"
    MAPPING = "a dict"
    COLLECTION = "another container"
    RECORD = "a record, or any object of the program"
    SETTINGS = "an object that has read the environment by itself"
    FOREIGN = "an object of a library, such as a client"


@cached_by_class
def _kind_of(cls: type) -> _Kind:
    if issubclass(cls, (dict, MappingProxyType)):
        return _Kind.MAPPING
    if issubclass(cls, _COLLECTIONS):
        return _Kind.COLLECTION
    if is_settings_class(cls):
        return _Kind.SETTINGS
    if issubclass(cls, _PLAIN):
        return _Kind.PLAIN
    if cls is SimpleNamespace or is_record_type(cls) or not is_installed(cls):
        return _Kind.RECORD
    return _Kind.FOREIGN if issubclass(cls, Mapping) or passed_encoding(cls) is None else _Kind.PLAIN


def _members(value: object, limit: int | None = None) -> _Members:
    """Returns keys with their values. It executes no code of the object, which may be a lazy proxy."""
    cls = type(value)
    pairs: Iterable[tuple[object, object]]
    if type(value) is MappingProxyType:
        pairs = value.items()
    elif issubclass(cls, dict):
        pairs = dict.items(cast("dict[object, object]", value))
    elif issubclass(cls, _COLLECTIONS):
        base = next(base for base in _COLLECTIONS if issubclass(cls, base))
        pairs = zip(itertools.repeat(None), vars(base)["__iter__"](value))
    else:
        try:
            _, *parts = INSTANCE.parts(value)
        except AttributeError, RuntimeError:  # a proxy hides its `__dict__`, or another thread is changing it
            return []
        pairs = zip(parts[::2], parts[1::2], strict=True)
    return list(itertools.islice(pairs, limit))


def _add_objects(root: object, found: dict[int, object]) -> bool:
    """Adds an object and the objects inside it to `found`. Returns False if there are too many to search.

    Inside the object of a library, the search enters no further objects of libraries, because these may lead anywhere.
    """
    pending = [(root, False)]
    remaining = _SEARCHED_MAX
    for value, is_in_library in pending:
        kind = _kind_of(type(value))
        if kind is _Kind.PLAIN or id(value) in found:
            continue
        found[id(value)] = value
        if remaining and not (is_in_library and kind is _Kind.FOREIGN):
            members = _members(value, remaining)
            remaining -= len(members)
            is_inside = is_in_library or kind is _Kind.FOREIGN
            pending += [(member, is_inside) for _, member in members if type(member) not in _SCALARS]
            if not remaining:  # a run usually holds the entry that it has just added to a table
                pending += [(member, is_inside) for member in _newest_members(value)]
    return bool(remaining)


def _newest_members(value: object) -> list[object]:
    members: Iterable[object] = ()
    if issubclass(type(value), dict):
        members = reversed(dict.values(cast("dict[object, object]", value)))
    elif type(value) is list or type(value) is deque:
        members = reversed(value)
    try:
        return list(itertools.islice(members, _NEWEST_MAX))
    except RuntimeError:  # another thread has just changed its size
        return _newest_members(value)


def _mark(value: object, members: _Members, is_exact: bool) -> int:
    """Returns a digest of the class and the keys of an object; if it `is_exact`, of its texts and numbers too."""
    parts = (member if is_exact else member[:1] for member in members[:_SEARCHED_MAX])
    texts = sorted(ascii([_comparable(item) for item in part]) for part in parts)
    return zlib.crc32(f"{type(value).__name__}{texts}".encode())


def _comparable(item: object) -> object:
    """Returns a scalar in a form that can be printed for a mark, and None for any other object."""
    if type(item) is int:
        return hex(item)  # Python refuses to print a huge integer in decimal
    return item if type(item) in _SCALARS else None


class WorkerObjects:
    """The objects of the worker's program, as they are after the code of one activation has run."""

    def __init__(self, state: RunState) -> None:
        self._state = state
        self._marks = {name: set(marks) for name, marks in state.notes.get("taken", {}).items()}
        self._objects: dict[int, object] = {}
        self.is_complete = True
        """Whether all members of the globals were searched."""
        for root in state.program.worker_objects():
            self.is_complete &= _add_objects(root, self._objects)
        self.with_rows = [value for value in self._objects.values() if state.heap.parts_of(value) is not None]
        """The objects that have rows in the run's state."""
        for value in self._retained():  # even if no Variable shows it yet: a helper may return it days later
            self._remember(value)

    def _retained(self) -> list[object]:
        """Returns the worker's objects that the run may store by value."""
        heap = self._state.heap
        held = self.with_rows
        inline = [value for value in self._objects.values() if issubclass(type(value), _INLINE)]
        if not inline or len(heap) > _SCANNED_ROWS_MAX:
            return held + inline
        parts = [part for owner in heap.objects().values() for part in heap.parts_of(owner) or ()]
        for part in parts:
            if issubclass(type(part), _INLINE) and heap.parts_of(part) is None:
                parts += part
        return held + [part for part in parts if id(part) in self._objects and issubclass(type(part), _INLINE)]

    def _remember(self, value: object) -> None:
        """Adds the mark of an object to the notes of the run."""
        members = _members(value, _SEARCHED_MAX)
        if all(key is None and type(member) not in _SCALARS for key, member in members):
            return  # its mark would fit any list of this length, and its members have their own
        if not self._is_marked(value, members):
            name = type(value).__name__
            marks = self._marks.setdefault(name, set())
            marks.add(_mark(value, members, is_exact=len(marks) < _EXACT_MARKS_MAX))
            self._state.notes.setdefault("taken", {})[name] = sorted(marks)

    def _is_marked(self, value: object, members: _Members) -> bool:
        marks = self._marks.get(type(value).__name__, set())
        if len(marks) > _EXACT_MARKS_MAX and _mark(value, members, is_exact=False) in marks:
            return True
        return bool(marks) and _mark(value, members, is_exact=True) in marks

    def named_in(self, value: object) -> object:
        """Returns the data of a value, with a text like "<Settings>" in place of each of the worker's objects.

        If the value contains no such object, it is returned itself.
        """
        if not (self._objects or self._marks or self._state.program.has_settings_class):
            return value
        named, holders = self._search(value)
        copies: dict[int, object] = {}

        def shown(part: object, depth: int) -> object:
            if id(part) not in holders:
                return part
            # Only the serializer of a model or a library knows which other fields may be shown.
            has_serializer = is_pydantic_model(type(part)) or _kind_of(type(part)) is _Kind.FOREIGN
            if id(part) in named or has_serializer or depth > _DEPTH_MAX:
                return f"<{type(part).__name__}>"
            if id(part) not in copies:
                copies[id(part)] = "..."  # a member may refer back to it
                copies[id(part)] = _as_data(part, [(key, shown(member, depth + 1)) for key, member in _members(part)])
            return copies[id(part)]

        return shown(value, 0)

    def _search(self, value: object) -> tuple[set[int], set[int]]:
        """Returns the ids of the worker's objects in a value, and a second set that also has their containers."""
        named = set()
        owners: dict[int, list[int]] = {id(value): []}
        pending = [value]
        for part in pending:
            kind = _kind_of(type(part))
            members = [] if kind is _Kind.PLAIN else _members(part)
            if members and (id(part) in self._objects or kind is _Kind.SETTINGS or self._is_marked(part, members)):
                named.add(id(part))
                continue
            for _, member in members:
                if type(member) in _SCALARS or (kind is _Kind.FOREIGN and _kind_of(type(member)) is kind):
                    continue
                if id(member) not in owners:
                    pending.append(member)
                owners.setdefault(id(member), []).append(id(part))
        holders = list(named)
        for holder in holders:
            holders += owners.pop(holder, ())
        return named, set(holders)


def _as_data(original: object, members: _Members) -> object:
    kind = _kind_of(type(original))
    if kind is _Kind.COLLECTION:
        return [member for _, member in members]
    return {key: member for key, member in members if kind is _Kind.MAPPING or not str(key).startswith("_")}
