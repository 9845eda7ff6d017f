"""Finds the state of a run in dependencies that a function has built (11/E-6601).

Such dependencies mix three things: data of the run, such as a cart; resources, such as a connection or a token; and
objects that all runs share, such as a cache. Only the first may be stored and restored.
"""

from __future__ import annotations

import json
import re
import sys
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import is_dataclass
from enum import Enum
from functools import cached_property
from typing import Any, NamedTuple

from pydantic import BaseModel

from littlehorse.agents.recorded_values import SECRETS, attributes_of, encode_exactly
from littlehorse.text.installed import is_in_library_folder

DEPTH_MAX = 4
"""Levels of objects whose fields are searched for data. Deeper levels are the insides of services."""

SHARED_BYTES_MAX = 64 * 1024
"""Size beyond which a field is compared in each step only if it belongs to the run. A shared cache may be huge."""

UNRECORDABLE = "unrecordable"
"""The only key of what stands for a collection of the application's objects that have no JSON form."""

_CREDENTIAL = re.compile("token|secret|password|credential|api_?key", re.IGNORECASE)
_ENCODING_ERRORS = (TypeError, ValueError, RuntimeError)  # the last also if another thread changes a shared object
_COLLECTIONS = (list, set, dict, deque)


class Part(NamedTuple):
    """A field of the dependencies, or of an object in them."""

    holder: Any
    name: str
    value: object

    def assign(self, value: object) -> None:
        """Replaces the value."""
        if isinstance(self.holder, dict):
            self.holder[self.name] = value
        else:
            object.__setattr__(self.holder, self.name, value)  # a frozen dataclass can have a list that grows


class _Field(NamedTuple):
    """A field of the dependencies, at any depth."""

    path: str
    part: Part
    data: object


class BuiltDeps:
    """The data in the dependencies, by dotted paths. `rebuild` calls their function again, if they have one."""

    def __init__(self, value: object, rebuild: Callable[[], object] | None) -> None:
        self.value = value
        self._rebuild = rebuild
        self._ignored: set[str] | None = None

    def parts(self) -> dict[str, Part]:
        """Returns the fields that are neither private nor credentials."""
        return {path: part for path, part, _ in self._walk(self.value, "", DEPTH_MAX)}

    def snapshot(self) -> dict[str, object]:
        """Returns the JSON of the fields that have data."""
        found = {path: data for path, _, data in self._walk(self.value, "", DEPTH_MAX) if data is not _RESOURCE}
        if self._ignored is None:
            large = (path for path, data in found.items() if len(json.dumps(data)) > SHARED_BYTES_MAX)
            self._ignored = {path for path in large if not self.is_own(path)}
        return {path: data for path, data in found.items() if path not in self._ignored}

    def find(self, path: str) -> Part | None:
        """Returns a field, also one that a step has added to an object."""
        holder, (*steps, name) = self.value, path.split(".")
        for step in steps:
            holder = _fields_of(holder).get(step)
        can_have_it = isinstance(holder, dict) or self._is_applications(holder)
        return Part(holder, name, _fields_of(holder).get(name)) if can_have_it else None

    def is_own(self, path: str) -> bool:
        """Returns whether a field belongs to this run. A second call of the function shows which objects are shared."""
        part = self.find(path)
        if part is None or self._rebuild is None:
            return part is not None
        return self._shared.isdisjoint([id(part.holder), *map(id, self._mutable_objects(part.value))])

    @cached_property
    def _twin(self) -> object:
        """Kept, so that no new object gets the id of one of its parts."""
        return self._rebuild and self._rebuild()

    @cached_property
    def _shared(self) -> set[int]:
        return set(map(id, self._mutable_objects(self._twin)))

    def _mutable_objects(self, root: object) -> list[object]:
        found: dict[int, object] = {}
        pending = [root]
        while pending:
            value = pending.pop()
            if isinstance(value, tuple):
                pending += value
            elif id(value) not in found and (isinstance(value, _COLLECTIONS) or self._is_applications(value)):
                found[id(value)] = value
                pending += _items_of(value) if isinstance(value, _COLLECTIONS) else attributes_of(value).values()
        return list(found.values())

    def _walk(self, holder: object, prefix: str, depth: int) -> Iterator[_Field]:
        for name, value in _fields_of(holder).items():
            is_credential = isinstance(value, str | bytes) and _CREDENTIAL.search(name)
            if name.startswith("_") or "." in name or is_credential or isinstance(value, SECRETS):
                continue
            if prefix + name in (self._ignored or ()):
                continue
            if not self._is_applications(value):
                yield _Field(prefix + name, Part(holder, name, value), self._data_of(value))
                continue
            try:
                data = encode_exactly(value)
            except _ENCODING_ERRORS:  # it may have data beside its resources
                yield from self._walk(value, f"{prefix}{name}.", depth - 1) if depth else ()
            else:
                yield _Field(prefix + name, Part(holder, name, value), data)

    def _data_of(self, value: object) -> object:
        try:
            return encode_exactly(value)
        except _ENCODING_ERRORS:
            items = _items_of(value) if isinstance(value, _COLLECTIONS) else []
            return {UNRECORDABLE: len(items)} if any(map(self._is_applications, items)) else _RESOURCE

    def _is_applications(self, value: object) -> bool:
        """Returns whether a value is an object with fields that the application has declared."""
        kind = type(value)
        if isinstance(value, type | Enum | str | int | tuple):
            return False
        if kind is type(self.value) or isinstance(value, BaseModel) or is_dataclass(kind):
            return hasattr(value, "__dict__") or is_dataclass(kind)
        file = getattr(sys.modules.get(kind.__module__), "__file__", None)
        return hasattr(value, "__dict__") and file is not None and not is_in_library_folder(file)


_RESOURCE = object()


def _fields_of(holder: object) -> dict[str, object]:
    fields = holder if isinstance(holder, dict) else attributes_of(holder)
    return {name: value for name, value in fields.items() if isinstance(name, str)}


def _items_of(collection: Any) -> list[object]:
    return list(collection.values() if isinstance(collection, dict) else collection)
