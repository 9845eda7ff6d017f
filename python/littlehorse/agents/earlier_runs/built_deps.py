"""Finds the state of a run in dependencies that a function has built (11/E-6601).

Such dependencies mix three things: data of the run, such as a cart or a token; resources, such as a connection; and
objects that all runs share, such as a cache. Only changes of the first kind are stored and restored. Nothing tells a
token from other data, so the journal keeps all these changes as secrets.
"""

from __future__ import annotations

import hashlib
import json
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum
from functools import cached_property
from types import BuiltinFunctionType, MethodType, SimpleNamespace
from typing import Any

from pydantic import BaseModel

from littlehorse._values.classes import is_installed
from littlehorse.agents import run_data
from littlehorse.agents.earlier_runs.client_settings import (
    SETTINGS,
    has_settings,
    is_http_client,
    own_settings,
    settings_of,
)
from littlehorse.agents.earlier_runs.database_rows import (
    discard_change,
    is_django_row,
    is_loaded_relation,
    is_mapped,
    is_query_set,
    is_row,
    is_tracked_row,
    loaded_rows,
    uncommitted_fields,
)
from littlehorse.agents.earlier_runs.library_data import (
    Surroundings,
    can_be_closed,
    encode_data,
    has_declared_fields,
    holds_data,
    ids_of_parts,
    is_connection,
    is_data,
    is_table,
    slots_of,
)
from littlehorse.agents.earlier_runs.memory_state import encode_position, trace_of
from littlehorse.agents.recorded_values import SECRETS, attributes_of, encode_exactly
from littlehorse.agents.run_data import holders_of, names_in
from littlehorse.agents.same_objects import Link, join, links_in

DEPTH_MAX = 4
"""Levels of objects whose fields are compared one by one. A deeper object is compared as a whole."""

ENTRIES_MAX = 256
"""Size up to which the entries of a dict are compared one by one. A larger one is a table rather than a record."""

SHARED_BYTES_MAX = 64 * 1024
"""Size beyond which a field is compared in each step only if it belongs to the run. A shared cache may be huge."""

UNRECORDABLE = "unrecordable"
"""The only key of what stands for data that has no JSON form."""

NEW_CLIENT = {UNRECORDABLE: "new client"}
"""Stands for a library's bare client, pool or connection that a step has put into a field."""

_IDENTITY = "resource"
"""The first key of what stands for a resource. It shows whether a step has replaced that object."""

_POOL_METHODS = ("dispose", "shutdown", "disconnect")
_CLIENT_NAMES = ("Client", "Pool", "PoolManager")

_HOLDER = "holder"
"""The only key of what stands for an object whose fields have their own paths."""

_ENCODING_ERRORS = (TypeError, ValueError, RuntimeError)  # the last also if another thread changes a shared object
_COLLECTIONS = (list, set, dict, deque)
_FUNCTIONS = (MethodType, BuiltinFunctionType)
_RESOURCE = object()

_WHOLE = "deps"
"""The path of dependencies that are a collection themselves."""

_DOT = "\0"
"""Stands for a dot within a name of a path."""

Snapshot = dict[str, object]


class Part(run_data.Part):
    """A field of the dependencies, or of an object in them. It may be a column of a database row."""

    def delete(self) -> None:
        """Removes the field, if it exists."""
        if self._dict() is not None:
            super().delete()
        elif is_mapped(self.holder, self.name):
            discard_change(self.holder, self.name)
        elif self.name in _fields_of(self.holder):
            object.__delattr__(self.holder, self.name)


class BuiltDeps:
    """The data in the dependencies, by dotted paths. `rebuild` calls their function again, if they have one."""

    def __init__(self, value: object, rebuild: Callable[[], object] | None) -> None:
        self.value = value
        self._rebuild = rebuild
        self._ignored: set[str] | None = None
        is_collection = isinstance(value, _COLLECTIONS) or is_data(type(value))
        is_whole = is_collection and not isinstance(value, dict)
        self._is_whole = is_whole or _is_http_client_of_library(type(value))
        self._root = self._as_root(value)
        self._shared_parts: dict[str, frozenset[int]] = {}

    def snapshot(self) -> Snapshot:
        """Returns what `change_since` compares. It is valid only in this process."""
        found = dict(self._walk(self._root, "", DEPTH_MAX))
        if self._ignored is None:
            large = (path for path, data in found.items() if len(json.dumps(data)) > SHARED_BYTES_MAX)
            self._ignored = {path for path in large if not self.is_own(path)}
        return {path: data for path, data in found.items() if path not in self._ignored}

    def change_since(self, old: Mapping[str, object]) -> tuple[dict[str, object], list[str]]:
        """Returns the JSON of the run's fields that have changed, and the paths of those that were deleted."""
        new = self.snapshot()
        differing = [path for path in new | dict(old) if new.get(path, _RESOURCE) != old.get(path, _RESOURCE)]
        # The change of an object covers its fields.
        known = set(differing)
        outermost = [path for path in differing if known.isdisjoint(holders_of(path)) and self.is_own(path)]
        changed: dict[str, object] = {}
        deleted = []
        for path in outermost:
            part = self.find(path)
            assert part is not None  # `is_own` has found it
            if part.name not in _fields_of(part.holder):
                deleted.append(path)
                continue
            data: Any = recorded_form(old.get(path), self._data_of_field(path, part.value), part.value)
            if has_settings(data):
                own = own_settings(data.pop(SETTINGS), part.value, _holder_in(self._twin, f"{path}."))
                data |= {SETTINGS: own} if own else {}
            if data != {}:
                changed[path] = data
        return changed, sorted(deleted)

    def links(self, paths: Iterable[str]) -> list[Link]:
        """Returns the objects in these changed fields that are in another place too."""
        return links_in(self._root, set(map(names_in, paths)))

    def join(self, links: Iterable[Link], paths: Iterable[str]) -> None:
        """Replaces the copies in these restored fields."""
        join(self._root, links, set(map(names_in, paths)))

    def field_of(self, path: str) -> str:
        """Returns a path without the keys of inner dicts, which may be secret."""
        holders = (each for each in holders_of(path) if not self._has_fields(_holder_in(self._root, f"{each}.")))
        return next(holders, path)

    def find(self, path: str) -> Part | None:
        """Returns a field, also one that a step has added to an object. It loads the related rows on the way."""
        holder, name = _holder_in(self._root, path, may_load=True), path.rpartition(".")[2].replace(_DOT, ".")
        can_have_it = isinstance(holder, dict) or self._has_fields(holder)
        return Part(holder, name, _fields_of(holder).get(name)) if can_have_it else None

    def is_own(self, path: str) -> bool:
        """Returns whether a field belongs to this run. A second call of the function shows which objects are shared."""
        part = self.find(path)
        if part is None or self._rebuild is None:
            return part is not None
        is_shared = self._is_same(part.value, _fields_of(_holder_in(self._twin, path)).get(part.name))
        return not is_shared and id(part.holder) not in self._shared

    def surroundings(self, path: str) -> Surroundings:
        """Returns the objects that a second call of the function has in a field, and the rows around that field."""
        if path not in self._shared_parts:
            name = path.rpartition(".")[2].replace(_DOT, ".")
            self._shared_parts[path] = ids_of_parts(_fields_of(_holder_in(self._twin, path)).get(name))
        holders = [self._root, *(_holder_in(self._root, f"{each}.") for each in holders_of(path))]
        return Surroundings(self._shared_parts[path], [each for each in holders if is_django_row(type(each))])

    @cached_property
    def _twin(self) -> object:
        """Kept, so that no new object gets the id of one of its parts."""
        return self._rebuild and self._as_root(self._rebuild())

    def _as_root(self, value: object) -> object:
        return {_WHOLE: value} if self._is_whole else value

    @cached_property
    def _shared(self) -> set[int]:
        found: set[int] = set()
        pending = [self._twin]
        while pending:
            value = pending.pop()
            if isinstance(value, tuple):
                pending += value
            elif id(value) not in found and (isinstance(value, _COLLECTIONS) or self._has_fields(value)):
                found.add(id(value))
                pending += _items_of(value) if isinstance(value, _COLLECTIONS) else attributes_of(value).values()
        return found

    def _is_same(self, value: object, other: object) -> bool:
        """Returns whether two runs have the same mutable object, or their own lists of such objects."""
        if value is other and not isinstance(value, tuple):
            return isinstance(value, _COLLECTIONS) or self._has_fields(value) or _has_state(value)
        if not (isinstance(value, (*_COLLECTIONS, tuple)) and type(other) is type(value)):
            return False
        items, others = _items_of(value), _items_of(other)
        return len(items) == len(others) > 0 and all(map(self._is_same, items, others))

    def _walk(self, holder: object, prefix: str, depth: int) -> Iterator[tuple[str, object]]:
        for name, value in self._own_fields(holder).items():
            path = prefix + name.replace(".", _DOT)
            if path in (self._ignored or ()) or (_may_be_large(value) and not self.is_own(path)):
                continue
            if is_loaded_relation(holder, name):
                yield from self._walk(value, f"{path}.", depth - 1) if depth else ()
            elif depth and (self._has_fields(value) or self._is_record(value)):
                yield path, {_HOLDER: id(value)}
                yield from self._walk(value, f"{path}.", depth - 1)
            else:
                yield path, self._data_of_field(path, value)

    def _is_record(self, value: object) -> bool:
        return type(value) is dict and len(value) <= ENTRIES_MAX and all(isinstance(key, str) for key in value)

    def _own_fields(self, holder: object) -> dict[str, object]:
        """Leaves out the private attributes of a library's classes, such as the caches of its clients."""
        is_open = (
            isinstance(holder, dict)
            or not is_installed(type(holder))
            or (is_row(holder) and not is_tracked_row(holder))
        )
        return {name: value for name, value in _fields_of(holder).items() if is_open or not name.startswith("_")}

    def _data_of_field(self, path: str, value: object) -> object:
        """Returns the record of a library's data, or of a value with such data; otherwise like `_data_of`."""
        if _is_http_client_of_library(type(value)):
            return with_settings(_RESOURCE, value)
        if (position := encode_position(value)) is not None:
            return position
        if not (is_data(type(value)) or (self._is_whole and value is self.value)):
            data = self._data_of(value)
            if not ((data is _RESOURCE or is_unrecordable(data)) and holds_data(value)):
                return with_settings(data, value) if data is _RESOURCE or is_unrecordable(data) else data
        return with_settings(encode_data(value, self.surroundings(path)), value)

    def _data_of(self, value: object, depth: int = DEPTH_MAX) -> object:
        """Returns the JSON of a value, or else what shows its changes, or _RESOURCE."""
        if is_data(type(value)):
            return encode_data(value)
        try:
            return encode_exactly(value)
        except _ENCODING_ERRORS:
            if (trace := trace_of(value)) is not None:
                return {UNRECORDABLE: trace}
            if not depth or _has_close_of_library(type(value)):
                return _RESOURCE
        if isinstance(value, (*_COLLECTIONS, tuple, frozenset)):
            parts = [self._data_of(item, depth - 1) for item in _items_of(value)]
            has_data = any(part is not _RESOURCE for part in parts)
        elif self._has_fields(value):
            parts = [self._data_of(item, depth - 1) for item in self._own_fields(value).values()]
            has_data = not is_installed(type(value)) or isinstance(value, SimpleNamespace) or is_row(value)
        else:  # a table or an image is compared by its content, and a client by its identity
            parts = [id(value), _digest_of_table(value) if is_table(type(value)) else None]
            has_data = type(value).__eq__ is not object.__eq__ and not isinstance(value, _FUNCTIONS)
        return {UNRECORDABLE: [None if part is _RESOURCE else part for part in parts]} if has_data else _RESOURCE

    def _has_fields(self, value: object) -> bool:
        """Returns whether a value has declared fields, or is a row or an object of the application's classes."""
        kind = type(value)
        if isinstance(value, (type, Enum, str, int, tuple, *_COLLECTIONS, *SECRETS)):
            return False
        if _is_http_client_of_library(kind):
            return False
        if is_data(kind) and (self._is_whole or value is not self._root):
            return False
        has_attributes = hasattr(value, "__dict__") or (not is_installed(kind) and hasattr(kind, "__slots__"))
        is_open = kind is type(self.value) or not is_installed(kind) or is_row(value)
        return has_declared_fields(kind) or (is_open and has_attributes)


def data_below(snapshot: Mapping[str, object], path: str) -> Snapshot:
    """Returns the JSON of a field and of the fields in it, which is the same in every process."""
    below = {each: data for each, data in snapshot.items() if path in (each, *holders_of(each))}
    return {each: data for each, data in below.items() if not _has_only_key(data, _HOLDER, _IDENTITY, UNRECORDABLE)}


def is_unrecordable(data: object) -> bool:
    """Returns whether JSON only stands for data that has no JSON form."""
    return _has_only_key(data, UNRECORDABLE)


def is_resource(data: object) -> bool:
    """Returns whether JSON only stands for a resource."""
    return _has_only_key(data, _IDENTITY)


def stand_in_for(value: object) -> object:
    """Returns what shows the changes of a value that has no JSON form."""
    data = BuiltDeps({"": value}, None)._data_of(value)
    return with_settings(data if is_unrecordable(data) else _RESOURCE, value)


def recorded_form(old: Any, new: Any, value: object) -> object:
    """Returns what a record has for a changed field, from its two snapshots."""
    is_stand_in = is_resource(new) or is_unrecordable(new)
    if not (is_stand_in or has_settings(new)):
        return new
    before, after = old[SETTINGS] if has_settings(old) else {}, new.get(SETTINGS, {})
    settings = {name: after.get(name) for name in before | after if before.get(name) != after.get(name)}
    if isinstance(old, dict) and _without_settings(old) == _without_settings(new):
        return {SETTINGS: settings}
    if not is_stand_in:
        return _without_settings(new) | ({SETTINGS: settings} if settings else {})
    # A replay has the client that was replaced, so the program may never notice that its credentials are missing.
    is_replaced = is_resource(old) and not (isinstance(value, _COLLECTIONS) or settings.keys().isdisjoint(after))
    return NEW_CLIENT if _is_bare_client(value) and not is_replaced else {UNRECORDABLE: True}


def with_settings(data: Any, value: object) -> dict[str, object]:
    """Adds the settings of the clients in a value to its snapshot."""
    snapshot: dict[str, object] = {_IDENTITY: id(value)} if data is _RESOURCE else data
    return snapshot | {SETTINGS: settings} if (settings := settings_of(value)) else snapshot


def _without_settings(data: Mapping[str, object]) -> dict[str, object]:
    return {key: part for key, part in data.items() if key != SETTINGS}


def _is_http_client_of_library(kind: type) -> bool:
    return is_http_client(kind) and not (not is_installed(kind) or has_declared_fields(kind))


def _has_only_key(data: object, *keys: str) -> bool:
    return isinstance(data, dict) and next(iter(data), None) in keys


def _may_be_large(value: object) -> bool:
    """Returns whether a value is read only if it belongs to the run."""
    return is_table(type(value)) or is_data(type(value))


def _has_state(value: object) -> bool:
    """Returns whether changes are seen in an object that is no collection and has no fields."""
    return _may_be_large(value) or trace_of(value) is not None


def _is_bare_client(value: object) -> bool:
    """Returns whether a value is a library's client, pool or connection, or a collection of nothing else."""
    kind = type(value)
    if isinstance(value, _COLLECTIONS):
        return bool(value) and all(not isinstance(it, _COLLECTIONS) and _is_bare_client(it) for it in _items_of(value))
    if not is_installed(kind) or kind is SimpleNamespace or is_row(value) or trace_of(value):
        return False
    return any(map(_is_service, (value, *_fields_of(value).values())))


def _is_service(value: object) -> bool:
    """Returns whether an object is a connection, or a client or a pool without `close`."""
    kind = type(value)
    is_pool = any(callable(getattr(kind, name, None)) for name in _POOL_METHODS)
    return is_connection(value) or is_pool or kind.__name__.endswith(_CLIENT_NAMES)


def _has_close_of_library(kind: type) -> bool:
    """An application's own `close` does not show that its object has no data."""
    return any(can_be_closed(each) and is_installed(each) for each in kind.__mro__)


def _digest_of_table(table: Any) -> str:
    """Returns what shows a change of a cell or a label."""
    digest = hashlib.sha256(repr(list(getattr(table, "columns", ()))).encode())
    for part in (table, *getattr(table, "axes", ())):
        cells = part.__array__()
        digest.update(repr(cells.tolist()).encode() if cells.dtype.hasobject else cells.tobytes())
    return digest.hexdigest()


def _holder_in(root: object, path: str, *, may_load: bool = False) -> object:
    for part in path.split(".")[:-1]:
        name = part.replace(_DOT, ".")
        root = getattr(root, name) if may_load and is_mapped(root, name) else _fields_of(root).get(name)
    return root


def _fields_of(holder: object) -> dict[str, object]:
    if is_tracked_row(holder):
        return uncommitted_fields(holder)
    if is_query_set(type(holder)):
        return loaded_rows(holder)
    fields = dict(holder) if isinstance(holder, dict) else attributes_of(holder)
    if not isinstance(holder, dict | BaseModel) and (
        has_declared_fields(type(holder)) or not is_installed(type(holder))
    ):
        fields |= slots_of(holder)
    return {name: value for name, value in fields.items() if isinstance(name, str)}


def _items_of(collection: Any) -> list[object]:
    return list(collection.values() if isinstance(collection, dict) else collection)
