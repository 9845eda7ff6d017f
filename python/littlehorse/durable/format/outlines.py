"""Describes annotations by the names of their classes, so that a migration can check the values in helpers.

Frozen code lacks the annotations of helpers, so a bundle stores their *outlines* (03/E-1391). An outline maps each
class that a value may have to the outline of its items. An empty outline allows any value.

    list[int | None]        {"list": {"int": {}, "NoneType": {}}}
"""

from __future__ import annotations

import types
import typing
from collections.abc import Iterable, Iterator
from typing import Any, Final, Protocol, TypeGuard, get_args, get_origin

Outline = dict[str, "Outline"]

HELPER_TYPES: Final = "helper_types"
"""The key in a bundle's `lines` that has the outlines, each under a description such as `total of price()`."""

_CONTAINERS = (list, tuple, set, frozenset, dict)
_DEPTH_MAX = 8
"""Number of levels of containers that are described and tested."""


def _union(outlines: Iterable[Outline]) -> Outline:
    """Merges outlines so that the result allows any of their values. An empty outline makes the result empty."""
    merged: Outline = {}
    for outline in outlines:
        if not outline:
            return {}
        for name, items in outline.items():
            merged[name] = _union([merged[name], items]) if name in merged else items
    return merged


def outline_of(annotation: object, depth: int = 0) -> Outline:
    """Returns the outline of an annotation."""
    origin = get_origin(annotation)
    arguments = get_args(annotation)
    if origin in (typing.Annotated, typing.Final):
        return outline_of(arguments[0], depth)
    if origin in (typing.Union, types.UnionType):
        return _union(outline_of(member, depth) for member in arguments)
    if origin is typing.Literal:
        return {type(value).__name__: {} for value in arguments}
    if isinstance(annotation, typing.NewType):
        return outline_of(annotation.__supertype__, depth)
    if is_type_alias(annotation) and depth < _DEPTH_MAX:
        return outline_of(annotation.__value__, depth + 1)
    cls = type(None) if annotation is None else origin or annotation
    if not isinstance(cls, type) or cls in (Any, object) or getattr(cls, "_is_protocol", False):
        return {}
    if typing.is_typeddict(cls):
        return {"dict": {}}
    items = _union(outline_of(argument, depth + 1) for argument in arguments if argument is not ...)
    return {allowed.__name__: items for allowed in _classes_for(cls)}


class TypeAlias(Protocol):
    """The object of a `type` statement, or its equivalent from `typing_extensions`."""

    __value__: object


def is_type_alias(annotation: object) -> TypeGuard[TypeAlias]:
    """Returns whether an annotation was defined by a `type` statement."""
    return type(annotation).__name__ == "TypeAliasType"


def _classes_for(cls: type) -> list[type]:
    """Returns the classes whose instances a type checker accepts for a class, apart from its subclasses."""
    if cls.__module__ == "collections.abc":
        return [concrete for concrete in (*_CONTAINERS, str) if issubclass(concrete, cls)]
    return [float, int] if cls is float else [cls]


def _items(value: object) -> list[object]:
    if isinstance(value, dict):
        return [*value, *value.values()]
    return list(value) if isinstance(value, _CONTAINERS) else []


def has_outline(value: object, outline: Outline) -> bool:
    """Returns whether a value has a class that the outline allows, and its items match that class's outline."""
    if not outline:
        return True
    allowed = [outline[cls.__name__] for cls in type(value).__mro__ if cls.__name__ in outline]
    return any(all(has_outline(item, of_items) for item in _items(value)) for of_items in allowed)


def with_items(value: object, depth: int = 0) -> Iterator[object]:
    """Yields a value and, recursively, the items of its containers."""
    yield value
    if depth < _DEPTH_MAX:
        for item in _items(value):
            yield from with_items(item, depth + 1)
