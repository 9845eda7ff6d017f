"""Shows whether a step has changed a value, without asking whether that value can be recorded (11/E-6622).

A *fingerprint* is a tree with everything that a value holds. A library's object is taken apart as `copy` would do it.
If that is impossible, or if the object has a resource among its parts, it is a resource itself
(`_integrations/resources.py`).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Container, Iterator
from contextlib import suppress
from copyreg import dispatch_table
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from types import BuiltinFunctionType, FunctionType, MethodType, ModuleType, NoneType, SimpleNamespace
from typing import Any

from pydantic import BaseModel

from littlehorse._integrations.resources import Resource, as_resource, changes_of_row, resource_around
from littlehorse._text.class_names import cached_by_class
from littlehorse._values.classes import attributes_of, has_declared_fields, is_installed, is_row_class
from littlehorse._values.registry.encodings import encoding_of

_SCALARS = frozenset((str, bytes, int, float, bool, NoneType))


@dataclass(slots=True)
class Fingerprint:
    """An object with the fingerprints of its parts. Those of equal values are equal."""

    kind: type
    parts: list[object]
    source: object = field(compare=False)
    resource: Resource | None = field(default=None, compare=False)


class Reader:
    """Takes the fingerprint of one value. The objects with an id in `opaque` count only by their identity."""

    def __init__(self, opaque: Container[int] = ()) -> None:
        self._opaque = opaque
        self.objects: dict[int, object] = {}
        """All objects in the value by their ids, apart from scalars and tuples."""
        self.resource_count = 0
        self._service_count = 0
        """Number of resources without contents, such as locks. An iterator does not make a client of its holder."""

    def read(self, value: object) -> object:
        """Returns the fingerprint. That of a value which is nested too deeply differs from all others."""
        try:
            return self._read(value)
        except RecursionError:
            return object()

    def _read(self, value: Any) -> object:
        kind = type(value)
        if kind in _SCALARS:
            return kind, value
        if id(value) in self.objects or id(value) in self._opaque or _is_constant(value):
            return Fingerprint(kind, [id(value)], value)
        if kind is not tuple:
            self.objects[id(value)] = value
        if (resource := as_resource(value)) is None:
            count = self._service_count
            if (parts := _parts_of(value)) is not None:
                found = [self._read(part) for part in parts]
                if self._service_count == count or _shows_parts(kind):
                    return Fingerprint(kind, found, value)
                for part in filter(lambda it: isinstance(it, Fingerprint), found):
                    self._forget(part)
            resource = resource_around(value)
        self.resource_count += 1
        self._service_count += not resource.contents
        return Fingerprint(kind, [self._read(part) for part in resource], value, resource)

    def _forget(self, fingerprint: Any) -> None:
        """Lets the parts of an object be read again, once it has turned out to be a resource."""
        if fingerprint.parts != [id(fingerprint.source)]:
            self.objects.pop(id(fingerprint.source), None)
            for part in fingerprint.parts:
                if isinstance(part, Fingerprint):
                    self._forget(part)


def is_unchanged(old: object, new: object, is_shared: Callable[[object], bool]) -> bool:
    """Compares two fingerprints, apart from the objects that all runs share."""
    if old == new or not (isinstance(old, Fingerprint) and isinstance(new, Fingerprint)):
        return old == new
    has_connected = new.resource is not None and old.resource is None and not new.resource.contents
    if old.source is new.source and (has_connected or is_shared(new.source)):
        return True
    is_alike = old.kind is new.kind and len(old.parts) == len(new.parts)
    return is_alike and all(is_unchanged(*pair, is_shared) for pair in zip(old.parts, new.parts, strict=True))


def all_fields_of(value: object) -> dict[str, object]:
    """Returns the attributes of an object, with its slots and with the extra and private ones of a model."""
    found = attributes_of(value)
    if isinstance(value, BaseModel):
        found |= (value.__pydantic_extra__ or {}) | (value.__pydantic_private__ or {})
    return found


def fields_of(value: object) -> dict[str, object]:
    """Returns the attributes that are the state of an object. The private ones of a library's record are its caches."""
    found = all_fields_of(value)
    if type(value) is SimpleNamespace or not is_installed(type(value)):
        return found
    return {name: item for name, item in found.items() if not name.startswith("_")}


@cached_by_class
def has_only_fields(kind: type) -> bool:
    """Returns whether `fields_of` has all state of a record, or of a plain object of the program."""
    is_native = any(isinstance(vars(each).get("__new__"), BuiltinFunctionType) for each in kind.__mro__[:-1])
    is_plain = not (is_installed(kind) or is_native or issubclass(kind, Enum))
    return (kind is SimpleNamespace or has_declared_fields(kind) or is_plain) and not is_row_class(kind)


def objects_in(value: object) -> list[object]:
    """Returns a value, and all that its containers and records have."""
    found: dict[int, object] = {}
    pending: list[Any] = [value]
    while pending:
        if id(each := pending.pop()) not in found:
            found[id(each)] = each
            if isinstance(each, list | tuple | set | frozenset | deque | dict):
                pending += [*each, *each.values()] if isinstance(each, dict) else each
            elif has_only_fields(type(each)):
                pending += fields_of(each).values()
    return list(found.values())


def _is_constant(value: object) -> bool:
    kind = type(value)
    return issubclass(kind, type | ModuleType | Enum) or (kind is FunctionType and is_installed(value))  # type: ignore[arg-type]


@cached_by_class
def _shows_parts(kind: type) -> bool:
    """Returns whether the program reaches the parts of an object directly, so that one resource does not hide all."""
    is_container = issubclass(kind, Collection | FunctionType | MethodType | partial)
    return is_container or not is_installed(kind) or has_only_fields(kind)


def _parts_of(value: Any) -> list[object] | None:
    """Returns None for an object that cannot be copied. Another thread may be changing a container meanwhile."""
    kind = type(value)
    if kind in (list, tuple):
        return list(value)
    if kind is dict:
        return [part for pair in value.copy().items() for part in pair]
    if kind is FunctionType:
        return [id(value.__code__), value.__defaults__, value.__kwdefaults__, vars(value), *closure_of(value)]
    if kind is MethodType:
        return [value.__func__, value.__self__]
    if is_row_class(kind):
        return changes_of_row(value)
    if has_only_fields(kind):
        return [fields_of(value)]
    try:
        reduced = dispatch_table[kind](value) if kind in dispatch_table else value.__reduce_ex__(4)
    except Exception:  # a class refuses to be copied with an exception of its choice
        encoding = encoding_of(kind)
        return None if encoding is None else [encoding.to_data(value), encoding.details(value)]
    if isinstance(reduced, str):
        return [reduced]
    _, arguments, *others = reduced
    return [arguments, *others[:1], *(list(items or ()) for items in others[1:3])]


def closure_of(function: FunctionType) -> Iterator[object]:
    """Yields the values that a function has from the functions around it."""
    for cell in function.__closure__ or ():
        with suppress(ValueError):  # the variable has no value yet
            yield cell.cell_contents
