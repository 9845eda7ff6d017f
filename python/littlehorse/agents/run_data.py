"""Finds what has changed in the objects of a run, such as its dependencies, by dotted paths (11/E-6601).

Such objects mix three things: data of the run, such as a cart; resources, such as a connection; and objects that all
runs share, such as a cache. The paths lead through *holders*: records, plain objects and small dicts. A replay sets
only the changed fields of a holder, so the others keep what the program has just given them.
"""

from __future__ import annotations

import io
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cached_property
from typing import Any, NamedTuple

from pydantic import BaseModel

from littlehorse._integrations.resources import as_resource
from littlehorse.agents.fingerprints import Fingerprint, Reader, fields_of, has_only_fields, is_unchanged
from littlehorse.agents.paths import digest_of
from littlehorse.agents.recorded_values import encode_exactly
from littlehorse.agents.same_objects import Link, Names, join, links_in

DEPTH_MAX = 4
"""Levels of holders below the outermost one. A deeper object is compared as a whole."""

ENTRIES_MAX = 256
"""Size up to which a dict is a holder. A larger one is a table rather than a record."""

SHARED_OBJECTS_MAX = 1000
"""Number of objects beyond which a snapshot leaves out those that all runs share. A shared cache may be huge."""

WHOLE = ""
"""The path of a value that is no holder, such as a list."""

_DOT = "\0"
"""Stands for a dot within a name of a path."""

_MISSING: Any = object()


class Part(NamedTuple):
    """A field of a holder."""

    holder: Any
    name: str
    value: object

    def assign(self, value: object) -> None:
        """Replaces the value."""
        if (fields := self._dict()) is not None:
            fields[self.name] = value
        else:
            object.__setattr__(self.holder, self.name, value)  # a frozen dataclass can have a list that grows

    def delete(self) -> None:
        """Removes the field, if it exists."""
        if (fields := self._dict()) is not None:
            fields.pop(self.name, None)
        elif self.name in fields_of(self.holder):
            object.__delattr__(self.holder, self.name)

    def _dict(self) -> dict[str, object] | None:
        if isinstance(self.holder, BaseModel) and self.name not in type(self.holder).model_fields:
            is_private = self.name in self.holder.__private_attributes__
            return self.holder.__pydantic_private__ if is_private else self.holder.__pydantic_extra__
        return self.holder if isinstance(self.holder, dict) else None


class Field(NamedTuple):
    """A field at one moment."""

    part: Part
    fingerprint: object
    has_resource: bool = False
    names: list[str] | None = None
    """The names of its own fields, if its value is a holder."""

    @property
    def is_unused_resource(self) -> bool:
        """Whether its value is a resource that the program could create again without a loss."""
        resource = self.fingerprint.resource if isinstance(self.fingerprint, Fingerprint) else None
        return resource is not None and not resource.contents


class Snapshot(NamedTuple):
    """The fields by their paths, and the ids of the shared objects that were not read."""

    fields: dict[str, Field]
    skipped: frozenset[int]


class Difference(NamedTuple):
    """The outermost paths that have changed."""

    changed: dict[str, Field]
    deleted: list[str]
    order: list[str]
    """The keys of an outermost dict, if a step has moved one of them."""


class RunData:
    """An object of a run. `rebuild` creates it again, which shows the parts that all runs share.

    Nothing tells a token from other data in an object that `is_built` by a function, so its changes are secrets.
    """

    def __init__(
        self,
        value: Any,
        rebuild: Callable[[], object] | None = None,
        *,
        is_built: bool = False,
        entries_max: int = ENTRIES_MAX,
    ) -> None:
        self.value = value
        self.rebuild = rebuild
        self.is_built = is_built
        self._entries_max = entries_max
        self._skipped = frozenset[int]()

    def with_whole_dicts(self) -> RunData:
        """Returns the same object, in which only fields with an annotation have paths."""
        return RunData(self.value, self.rebuild, is_built=self.is_built, entries_max=-1)

    def snapshot(self, skipped: frozenset[int] | None = None) -> Snapshot:
        """Returns what `difference` compares. It is valid only in this process."""
        skipped = self._skipped if skipped is None else skipped
        parts, holders = self._parts(skipped)
        opaque = skipped.union(holders)
        fields, count = {}, 0
        for path, part in parts.items():
            if holders.get(id(part.value)) == path:
                fields[path] = Field(part, None, names=list(_entries_of(part.value)))
            else:
                reader = Reader(opaque)
                fields[path] = Field(part, reader.read(part.value), reader.resource_count > 0)
                count += len(reader.objects)
        if count > SHARED_OBJECTS_MAX and not self._skipped:
            self._skipped = frozenset(self._shared)
        return Snapshot(fields, skipped)

    def difference(self, old: Snapshot) -> Difference:
        """Returns what has changed since a snapshot, apart from the objects that all runs share."""
        before, now = old.fields, self.snapshot(old.skipped).fields
        differing = {path for path in now | before if not self._is_unchanged(before.get(path), now.get(path))}
        paths = [path for path in now | before if path in differing and differing.isdisjoint(holders_of(path))]
        own = [path for path in paths if not self.is_shared((now.get(path) or before[path]).part.holder)]
        old_names, names = (
            [it.part.name for it in each.values() if it.part.holder is self.value] for each in (before, now)
        )
        is_moved = type(self.value) is dict and not _keeps_order(old_names, names) and not self.is_shared(self.value)
        changed = {path: now[path] for path in own if path in now}
        return Difference(changed, [path for path in own if path not in now], names if is_moved else [])

    def find(self, path: str) -> Part | None:
        """Returns a field, also one that its holder lacks so far; None if there is no such holder."""
        if path == WHOLE and not self._is_holder(self.value, is_root=True):
            return Part(None, WHOLE, self.value)
        *outer, name = names_in(path)
        holder = self.value
        for each in outer:
            holder = _entries_of(holder).get(each)
        is_found = isinstance(holder, dict) or has_only_fields(type(holder))
        return Part(holder, name, _entries_of(holder).get(name)) if is_found else None

    def is_shared(self, value: object) -> bool:
        """Returns whether all runs have this object."""
        return id(value) in self._shared

    def shown_name(self, path: str) -> str:
        """Returns a path for a message, without the keys of inner dicts, which may be secret."""
        dicts = (each for each in holders_of(path) if (part := self.find(each)) and isinstance(part.value, dict))
        return next(dicts, path).replace(_DOT, ".") or "an item"

    def links(self, paths: Iterable[str]) -> list[Link]:
        """Returns the objects in these changed fields that are in another place too."""
        return links_in(self.value, set(map(self._names_of, paths)))

    def join(self, links: Iterable[Link], paths: Iterable[str]) -> None:
        """Replaces the copies in these restored fields."""
        join(self.value, links, set(map(self._names_of, paths)))

    def _names_of(self, path: str) -> Names:
        return names_in(path) if self._is_holder(self.value, is_root=True) else ()

    @cached_property
    def _shared(self) -> dict[int, object]:
        """The objects are kept, so that no new one gets the id of one of them."""
        reader = Reader()
        if self.rebuild is not None:
            reader.read(self.rebuild())
        return reader.objects

    def _parts(self, skipped: frozenset[int]) -> tuple[dict[str, Part], dict[int, str | None]]:
        """Returns the fields, the outer ones first, and the first path of each holder by its id."""
        if not self._is_holder(self.value, is_root=True):
            return {WHOLE: Part(None, WHOLE, self.value)}, {}
        parts: dict[str, Part] = {}
        holders: dict[int, str | None] = {id(self.value): None}
        pending = deque([("", self.value)])
        while pending:
            prefix, holder = pending.popleft()
            for name, value in _entries_of(holder).items():
                parts[path := prefix + name.replace(".", _DOT)] = Part(holder, name, value)
                is_new = id(value) not in holders and id(value) not in skipped
                if is_new and path.count(".") < DEPTH_MAX and self._is_holder(value):
                    holders[id(value)] = path
                    pending.append((f"{path}.", value))
        return parts, holders

    def _is_holder(self, value: Any, *, is_root: bool = False) -> bool:
        if type(value) is dict:
            return (is_root or len(value) <= self._entries_max) and all(type(key) is str for key in list(value))
        return has_only_fields(type(value)) and as_resource(value) is None

    def _is_unchanged(self, old: Field | None, new: Field | None) -> bool:
        if old is None or new is None or (old.names is None) != (new.names is None):
            return False
        if old.names is None or new.names is None:
            return is_unchanged(old.fingerprint, new.fingerprint, self.is_shared)
        is_moved = type(new.part.value) is dict and not _keeps_order(old.names, new.names)
        return old.part.value is new.part.value and not is_moved


class StartValues:
    """The JSON of the fields with which an object has begun. It is the same in every process."""

    def __init__(self, data: RunData, snapshot: Snapshot) -> None:
        self._json: dict[str, object] = {}
        for path, field in snapshot.fields.items():
            if field.names is None:
                self._json[path] = _MISSING
                with suppress(TypeError, ValueError, RuntimeError):  # also if another thread changes a shared object
                    if not (field.has_resource or id(field.part.value) in data._skipped):
                        self._json[path] = encode_exactly(field.part.value)

    def digest(self, path: str, former_path: str | None = None) -> str:
        """Returns the digest of a field and of the fields in it, as it was when that field had its former path."""
        below = {each: data for each, data in self._below(path).items() if data is not _MISSING}
        return digest_of({(former_path or path) + each.removeprefix(path): data for each, data in below.items()})

    def is_known(self, path: str) -> bool:
        """Returns whether `digest` covers all of a field."""
        return all(data is not _MISSING for data in self._below(path).values())

    def _below(self, path: str) -> dict[str, object]:
        return {each: data for each, data in self._json.items() if path in (each, *holders_of(each))}


def names_in(path: str) -> tuple[str, ...]:
    """Returns the names of a path."""
    return tuple(name.replace(_DOT, ".") for name in path.split("."))


def holders_of(path: str) -> list[str]:
    """Returns the paths through which a path leads."""
    return [path[:index] for index, character in enumerate(path) if character == "."]


def can_refill(value: object) -> bool:
    """Returns whether a replay can give new content to the very object that a step has changed."""
    return isinstance(value, list | bytearray | deque | set | dict | io.StringIO | io.BytesIO)


def refill(present: Any, value: Any) -> None:
    """Gives an object the content of another of its class, so that code which has a reference to it sees the change."""
    if isinstance(present, io.IOBase):
        present.__setstate__(value.__getstate__())  # type: ignore[attr-defined]
        return
    present.clear()
    if isinstance(present, dict):
        for key, item in value.items():  # `update` of a Counter would count
            present[key] = item
    else:
        (present.update if isinstance(present, set) else present.extend)(value)


def _keeps_order(old: list[str], new: list[str]) -> bool:
    """Returns whether a dict gets its new order if a replay only deletes and appends keys."""
    present = set(new)
    return [name for name in dict.fromkeys([*old, *new]) if name in present] == new


def _entries_of(holder: object) -> dict[str, object]:
    if isinstance(holder, dict):
        return holder.copy()
    return fields_of(holder) if has_only_fields(type(holder)) else {}
